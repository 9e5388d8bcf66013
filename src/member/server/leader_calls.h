// member::LeaderCalls forwards requests that only the leader can serve, namely lease keep-alives
// and time-to-live queries, from a follower to the leader over the peer transport.
//
// Role        A request is sent to the current leader immediately. It is sent again when the leader
//             changes, fails or does not respond in time, and the first usable response wins.
//             Requests must therefore be safe to execute twice.
// Invariants  Every request gets exactly one reply.
// Threads     SendCall() is thread-safe. Run() and NextWake() run on the timer thread. The owner
//             calls FailAll() after the peer transport has stopped.
// Errors      At its deadline a request fails with kNoLeader if no leader is known, and otherwise
//             with kTimeout. kLeaderChanged means that this member has become the leader, so the
//             caller must serve the request locally.
// Limits      At most kRequestsMax requests are pending, each for at most
//             Options::request_timeout().
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/common/mutex.h"
#include "member/context/context.h"
#include "member/request/reply.h"

namespace mainstay::member {

class LeaderCalls {
 public:
  explicit LeaderCalls(const Context& context) : c_(context) {}

  // An HTTP call to the leader, together with the parser for its response.
  struct Request {
    transport::Call call;
    // Converts the leader's response to a Reply, or returns nullopt to retry the call. It may run
    // on any thread and must have no side effects.
    std::function<std::optional<Reply>(const transport::CallResponse&)> read;
  };
  // Sends the request to the leader. `responder` receives the reply or an error.
  void SendCall(Request request, Responder responder);
  // Resends the requests that are due for a retry and fails those that have expired. Returns true
  // if it did either.
  bool Run(MonoTime now);
  // Returns the time at which Run() next has work to do, or kNever.
  MonoTime NextWake() const;
  // Fails all pending requests with `error`.
  void FailAll(Error error);

  // Bounds the memory of the requests that pile up while there is no leader. Further requests fail
  // with kTooManyRequests.
  static constexpr size_t kRequestsMax = 100'000;

 private:
  struct Open {
    std::shared_ptr<Request> request;
    Responder responder;
    MonoTime deadline{0};
    MonoTime retry_at{0};
    MemberId sent_to;  // The leader to which the request was last sent, or 0 if there is none.
  };
  struct Due {
    uint64_t id;
    std::shared_ptr<Request> request;
  };
  // Records that the request is being sent to `leader`, and schedules its next retry.
  Due MarkSent(uint64_t id, Open& open, MemberId leader, MonoTime now);
  void Send(const Due& due, MemberId leader);
  void OnResponse(const Due& due, MemberId from, const StatusOr<transport::CallResponse>& response);

  const Context& c_;
  mutable Mutex mu_;
  uint64_t next_id_ ABSL_GUARDED_BY(mu_) = 1;
  std::map<uint64_t, Open> open_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
