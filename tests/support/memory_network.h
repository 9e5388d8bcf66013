// An in-memory peer network for members that run in one process. Messages wait in a queue until the
// test calls Step(). They are lost only if the test injects a fault, for example with Cut().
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
  // Returns the transport for one member. The transport must not outlive the network.
  std::unique_ptr<transport::Peers> NewPeers() { return std::make_unique<Endpoint>(*this); }

  // Drops all traffic between `a` and `b` until Heal() is called.
  void Cut(MemberId a, MemberId b) {
    cut_.insert(Link(a, b));
    up_since_.erase(Link(a, b));
  }
  // Cuts the links between `a` and all other members.
  void Isolate(MemberId a) {
    for (const auto& [id, endpoint] : endpoints_) {
      if (id != a) {
        Cut(a, id);
      }
    }
  }
  // Cuts member `a` off from all other members, and tells them at once that `a` has disconnected.
  // Member `a` itself is not notified.
  void HangUp(MemberId a) {
    Isolate(a);
    for (const auto& [id, endpoint] : endpoints_) {
      if (id != a) {
        endpoint->host_->OnDisconnected(a);
      }
    }
  }
  // Restores all links that were cut.
  void Heal() {
    cut_.clear();
    for (const auto& [a, endpoint] : endpoints_) {
      Connect(a);
    }
  }
  // Silently drops the next `count` forwarded proposals.
  void LoseProposals(int count) { proposals_to_lose_ = count; }
  // Silently drops all messages that would append entries to the log of member `id`.
  void LoseAppendsTo(MemberId id) { loses_appends_ = id; }
  // Queues a forged message for delivery.
  void Inject(raft::Message message) { messages_.push_back(std::move(message)); }
  // Freeze() holds back all traffic to a member until Thaw(), as if its process had received
  // SIGSTOP. Its peers are not notified.
  void Freeze(MemberId id) { frozen_.insert(id); }
  void Thaw(MemberId id) { frozen_.erase(id); }

  // Delivers the messages and calls that are queued now. Returns true if it processed any.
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
      if (message.type != raft::MessageType::kApp || message.to != loses_appends_) {
        Deliver(std::move(message));
      }
    }
    for (size_t left = calls_.size(); left > 0; --left) {
      const std::shared_ptr<OpenCall> call = std::move(calls_.front());
      calls_.pop_front();
      any = StepCall(call) || any;
    }
    return any;
  }
  // Returns the earliest deadline of the pending calls.
  MonoTime NextWake() const {
    MonoTime next = kNever;
    for (const auto& call : calls_) {
      next = std::min(next, call->deadline);
    }
    return next;
  }

 private:
  class Endpoint;
  using Pair = std::pair<MemberId, MemberId>;
  static Pair Link(MemberId a, MemberId b) { return a < b ? Pair(a, b) : Pair(b, a); }
  struct OpenCall {
    MemberId from;
    MemberId to;
    transport::Call call;
    MonoTime deadline{0};
    transport::CallDone done;
    bool delivered = false;
    std::optional<transport::CallResponse> response;
  };

  class Endpoint : public transport::Peers {
   public:
    explicit Endpoint(MemoryNetwork& network) : network_(network) {}
    ~Endpoint() override { Stop(); }
    void Start(transport::Host& host,
               ClusterId,
               MemberId self,
               transport::Members members) override {
      host_ = &host;
      self_ = self;
      members_ = std::move(members);
      network_.endpoints_[self] = this;
      network_.Connect(self);
    }
    void Stop() override {
      if (host_ == nullptr) {
        return;
      }
      network_.Detach(self_);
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
    return endpoints_.contains(from) && endpoints_.contains(to) && !cut_.contains(Link(from, to));
  }
  void Connect(MemberId id) {
    for (const auto& [other, endpoint] : endpoints_) {
      if (other != id && Reaches(id, other) &&
          up_since_.emplace(Link(id, other), clock_.Now()).second) {
        endpoints_.at(id)->host_->OnConnected(other);
        endpoint->host_->OnConnected(id);
      }
    }
  }
  void Detach(MemberId id) {
    endpoints_.erase(id);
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
      if (const auto from = endpoints_.find(message.from); from != endpoints_.end()) {
        from->second->host_->OnUnreachable(message.to);
      }
      return;
    }
    const std::vector<MemberId>& removed = endpoints_.at(message.to)->members_.removed;
    if (std::find(removed.begin(), removed.end(), message.from) != removed.end()) {
      return endpoints_.at(message.from)->host_->OnRemoved(message.to);
    }
    endpoints_.at(message.to)->host_->OnMessage(std::move(message));
  }
  bool StepCall(const std::shared_ptr<OpenCall>& call) {
    if (frozen_.contains(call->from)) {
      calls_.push_back(call);
      return false;
    }
    if (call->response) {
      call->done(*std::move(call->response));
      return true;
    }
    if (!Reaches(call->from, call->to) || call->deadline <= clock_.Now()) {
      call->done(Unavailable("nobody answers"));
      return true;
    }
    calls_.push_back(call);
    if (call->delivered || frozen_.contains(call->to)) {
      return false;
    }
    call->delivered = true;
    endpoints_.at(call->to)->host_->OnCall(
        call->from, call->call,
        [call](transport::CallResponse response) { call->response = std::move(response); });
    return true;
  }

  const Clock& clock_;
  std::map<MemberId, Endpoint*> endpoints_;
  std::set<Pair> cut_;
  std::map<Pair, MonoTime> up_since_;
  std::set<MemberId> frozen_;
  std::deque<raft::Message> messages_;
  std::deque<std::shared_ptr<OpenCall>> calls_;
  int proposals_to_lose_ = 0;
  MemberId loses_appends_;
};

}  // namespace mainstay::testing
