// ApiClient calls the real RPC handlers of the member in a MemberRig. It takes the place of the gRPC
// server and its event loop. It aborts if a response is malformed, or if a unary call gets no response.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "api/rpc/services.h"
#include "tests/fuzz/input.h"
#include "tests/fuzz/member/member_rig.h"

namespace mainstay::fuzzing {

// One call, with everything that the client has received on it.
class ClientCall : public api::Call {
 public:
  // The call carries the auth token `token`, unless that is empty.
  ClientCall(api::Loop& loop, const api::Method& method, const net::Peer& peer, std::string token)
      : Call(loop, method, peer), token_(std::move(token)) {}

  // Sends a request message. Nullopt closes the client's side of the call.
  void Write(std::optional<std::string> message);
  // Tells the handler that the client has read all output. Returns true if there was any.
  bool Read();
  bool succeeded() const { return ended() && status.ok(); }

  std::optional<std::string_view> Metadata(std::string_view key) const override;
  std::string_view client_address() const override { return "10.0.0.1:1"; }
  std::optional<std::string_view> certificate_name() const override { return std::nullopt; }
  void SetInputPaused(bool paused) override;
  net::ResponseMemory& memory() override { return account; }

  std::vector<std::string> responses;
  api::GrpcStatus status{api::Code::kCancelled, ""};
  bool stalled = false;   // True while the client does not read.
  bool discards = false;  // True if the client only counts the responses.
  size_t received_bytes = 0;

  // Grants whatever the handler asks for, and reports each increase to `on_payment`.
  struct Account : net::ResponseMemory {
    bool Reserve(size_t bytes) override {
      Expect(bytes);
      return true;
    }
    void Expect(size_t bytes) override {
      if (bytes > paid_bytes && on_payment != nullptr) {
        on_payment(bytes - std::exchange(paid_bytes, bytes));
      }
    }
    void WhenPermitted(absl::AnyInvocable<void()> produce) override {
      Expect(api::ServicesOptions().read_ahead_bytes_max);
      produce();
    }
    size_t paid_bytes = 0;
    void (*on_payment)(size_t) = nullptr;
  } account;

 private:
  void DoSend(BufferChain message) override;
  void DoSendBegin(uint64_t length) override;
  void DoSendPart(BufferChain part) override;
  void DoFinish(const api::GrpcStatus& with) override;
  void DoFinishUnread(const api::GrpcStatus& with) override { status = with; }
  void DeliverInput();

  const std::string token_;
  std::deque<std::optional<std::string>> input_;
  bool paused_ = false;
  bool closed_ = false;
  std::string partial_;  // The received part of the current response message.
  size_t missing_bytes_ = 0;
  size_t unread_bytes_ = 0;
};

class ApiClient : private api::LoopHost {
 public:
  // The member must be running.
  explicit ApiClient(MemberRig& rig);
  // Cancels all calls and stops the member, because the member may still refer to this object.
  ~ApiClient() override;

  // Returns a method. Puts, transactions and other common methods are chosen more often than the rest.
  const api::Method& PickMethod(Input& in) const;
  const api::Services& services() const { return services_; }
  // Starts a call with its first request message. The member handles it in Settle().
  std::shared_ptr<ClientCall> Begin(const api::Method& method,
                                    std::string request,
                                    std::string token);
  // Runs the member and the handlers until they are idle, without advancing the clock.
  void Settle();
  // Advances the clock by `span`, and calls Settle() after each heartbeat interval.
  void Pass(std::chrono::nanoseconds span);
  // Returns the calls that had not ended by the last Settle(), and those that have begun since.
  const std::vector<std::shared_ptr<ClientCall>>& open_calls() const { return calls_; }

  // New calls copy these settings.
  bool discards = false;
  void (*on_payment)(size_t) = nullptr;

 private:
  using Work = absl::AnyInvocable<void()>;
  void Post(Work work) override { posted_.push_back(std::move(work)); }
  void PostShort(Work work) override { Post(std::move(work)); }
  uint64_t After(std::chrono::nanoseconds delay, Work work) override;
  void Cancel(uint64_t timer) override { timers_.erase(timer); }
  MonoTime woke_at() const override { return rig_.clock.Now(); }
  // Runs one iteration of the event loop. Returns true if there was any work.
  bool RunLoop();

  MemberRig& rig_;
  api::Services& services_;
  api::Loop loop_{services_, *this};
  const net::Peer peer_{.address = "10.0.0.1:1", .common_name = ""};
  std::vector<std::shared_ptr<ClientCall>> calls_;
  std::vector<Work> posted_;
  std::map<uint64_t, std::pair<MonoTime, Work>> timers_;
  uint64_t last_timer_ = 0;
};

}  // namespace mainstay::fuzzing
