// Links between members of one process: queues that a test empties by Step(). Nothing is lost but
// by Cut(); a frozen member hears nothing until it thaws, and its peers do not notice.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "base/env/clock.h"
#include "member/transport/peers.h"
#include "raft/types.h"

namespace mainstay::testing {

class MemoryNetwork {
 public:
  explicit MemoryNetwork(const Clock& clock) : clock_(clock) {}
  // One member's end. Must not outlive the network.
  std::unique_ptr<transport::Peers> NewPeers() { return std::make_unique<End>(*this); }

  void Cut(MemberId a, MemberId b) {
    cut_.insert(Link(a, b));
    up_since_.erase(Link(a, b));
  }
  void Isolate(MemberId a) {
    for (const auto& [id, end] : ends_) {
      if (id != a) {
        Cut(a, id);
      }
    }
  }
  // The others hear at once that `a` is gone, and `a` hears nothing.
  void HangUp(MemberId a) {
    Isolate(a);
    for (const auto& [id, end] : ends_) {
      if (id != a) {
        end->host_->OnDisconnected(a);
      }
    }
  }
  void Heal() {
    cut_.clear();
    for (const auto& [a, end] : ends_) {
      Connect(a);
    }
  }
  // The next `count` forwarded proposals vanish without notice.
  void LoseProposals(int count) { proposals_to_lose_ = count; }
  // Delivers a message that no member sent.
  void Inject(raft::Message message) { messages_.push_back(std::move(message)); }
  void Freeze(MemberId id) { frozen_.insert(id); }
  void Thaw(MemberId id) { frozen_.erase(id); }

  // Delivers what was under way when it was called; true if there was anything.
  bool Step() {
    bool any = false;
    for (size_t left = messages_.size(); left > 0; --left) {
      raft::Message message = std::move(messages_.front());
      messages_.pop_front();
      if (frozen_.contains(message.to)) {
        messages_.push_back(std::move(message));
        continue;
      }
      any = true;
      if (message.type == raft::MessageType::kProp && proposals_to_lose_ > 0) {
        --proposals_to_lose_;
        continue;
      }
      Deliver(std::move(message));
    }
    for (size_t left = calls_.size(); left > 0; --left) {
      const std::shared_ptr<OpenCall> call = std::move(calls_.front());
      calls_.pop_front();
      any = StepCall(call) || any;
    }
    return any;
  }
  // When the next call is given up.
  MonoTime NextWake() const {
    MonoTime next = kNever;
    for (const auto& call : calls_) {
      next = std::min(next, call->deadline);
    }
    return next;
  }
  int calls_answered() const { return calls_answered_; }

 private:
  class End;
  using Pair = std::pair<MemberId, MemberId>;
  static Pair Link(MemberId a, MemberId b) { return a < b ? Pair(a, b) : Pair(b, a); }
  struct OpenCall {
    MemberId from;
    MemberId to;
    transport::Call call;
    MonoTime deadline{0};
    transport::CallDone done;
    bool asked = false;
    std::optional<transport::CallResponse> answer;
  };

  class End : public transport::Peers {
   public:
    explicit End(MemoryNetwork& network) : network_(network) {}
    ~End() override { Stop(); }
    void Start(transport::Host& host,
               ClusterId,
               MemberId self,
               transport::Members members) override {
      host_ = &host;
      self_ = self;
      members_ = std::move(members);
      network_.ends_[self] = this;
      network_.Connect(self);
    }
    void Stop() override {
      if (host_ == nullptr) {
        return;
      }
      network_.Leave(self_);
      host_ = nullptr;
    }
    void SetMembers(transport::Members members) override { members_ = std::move(members); }
    void Send(std::vector<raft::Message> messages) override {
      for (raft::Message& message : messages) {
        network_.messages_.push_back(std::move(message));
      }
    }
    void SendSnapshot(raft::Message, transport::SnapshotSource) override {
      MS_CHECK_MSG(false, "no test of this network needs snapshots");
    }
    void SendCall(MemberId to,
             transport::Call call,
             std::chrono::nanoseconds timeout,
             transport::CallDone done) override {
      network_.calls_.push_back(std::make_shared<OpenCall>(OpenCall{self_,
                                                                    to,
                                                                    std::move(call),
                                                                    network_.clock_.Now() + timeout,
                                                                    std::move(done),
                                                                    false,
                                                                    {}}));
    }
    MonoTime ActiveSince(MemberId peer) const override {
      const auto at = network_.up_since_.find(Link(self_, peer));
      return at == network_.up_since_.end() ? kNever : at->second;
    }

    MemoryNetwork& network_;
    transport::Host* host_ = nullptr;
    MemberId self_;
    transport::Members members_;
  };

  bool Reaches(MemberId from, MemberId to) const {
    return ends_.contains(from) && ends_.contains(to) && !cut_.contains(Link(from, to));
  }
  void Connect(MemberId id) {
    for (const auto& [other, end] : ends_) {
      if (other != id && Reaches(id, other) &&
          up_since_.emplace(Link(id, other), clock_.Now()).second) {
        ends_.at(id)->host_->OnConnected(other);
        end->host_->OnConnected(id);
      }
    }
  }
  void Leave(MemberId id) {
    ends_.erase(id);
    std::erase_if(up_since_, [&](const auto& link) {
      return link.first.first == id || link.first.second == id;
    });
    std::deque<std::shared_ptr<OpenCall>> own;
    for (auto at = calls_.begin(); at != calls_.end();) {
      const bool is_own = (*at)->from == id;
      if (is_own) {
        own.push_back(*at);
      }
      at = is_own ? calls_.erase(at) : std::next(at);
    }
    for (const auto& call : own) {
      call->done(Unavailable("the links are closed"));
    }
  }
  void Deliver(raft::Message message) {
    if (!Reaches(message.from, message.to)) {
      if (const auto from = ends_.find(message.from); from != ends_.end()) {
        from->second->host_->OnUnreachable(message.to);
      }
      return;
    }
    const std::vector<MemberId>& removed = ends_.at(message.to)->members_.removed;
    if (std::find(removed.begin(), removed.end(), message.from) != removed.end()) {
      return ends_.at(message.from)->host_->OnRemoved(message.to);
    }
    ends_.at(message.to)->host_->OnMessage(std::move(message));
  }
  bool StepCall(const std::shared_ptr<OpenCall>& call) {
    if (frozen_.contains(call->from)) {
      calls_.push_back(call);
      return false;
    }
    if (call->answer) {
      ++calls_answered_;
      call->done(*std::move(call->answer));
      return true;
    }
    if (!Reaches(call->from, call->to) || call->deadline <= clock_.Now()) {
      call->done(Unavailable("nobody answers"));
      return true;
    }
    calls_.push_back(call);
    if (call->asked || frozen_.contains(call->to)) {
      return false;
    }
    call->asked = true;
    ends_.at(call->to)->host_->OnCall(call->from, call->call, [call](transport::CallResponse answer) {
      call->answer = std::move(answer);
    });
    return true;
  }

  const Clock& clock_;
  std::map<MemberId, End*> ends_;
  std::set<Pair> cut_;
  std::map<Pair, MonoTime> up_since_;
  std::set<MemberId> frozen_;
  std::deque<raft::Message> messages_;
  std::deque<std::shared_ptr<OpenCall>> calls_;
  int proposals_to_lose_ = 0;
  int calls_answered_ = 0;
};

}  // namespace mainstay::testing
