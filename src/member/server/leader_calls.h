// server::LeaderCalls: questions that only the leader can answer, asked of it over the links when
// they reach another member: keep-alives and times to live.
//
// Role        A question goes to the leader at once, to its successor as soon as
//             that is known, and again after a moment where no answer came; the first usable answer
//             counts. So all of them may be carried out twice.
// Invariants  Each question that was taken is answered once.
// Threads     SendCall(): any. Run(), NextWake(): "timer". FailAll(): the owner, after the links
//             stopped.
// Errors      At its deadline: kNoLeader where none is known, else kTimeout.
//             kLeaderChanged: this member leads by now, so the caller must answer the question itself.
// Limits      kRequestsMax at a time, each for Options::request_timeout() at most.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "member/request/reply.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"

namespace mainstay::server {

class LeaderCalls {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    SharedState& shared;
    transport::Peers* peers;
    MemberId self;
  };
  explicit LeaderCalls(Params params) : p_(params) {}

  struct Request {
    transport::Call call;
    // What an answer of the leader means; nullopt: ask again. Pure; any thread.
    std::function<std::optional<Reply>(const transport::CallResponse&)> read;
  };
  void SendCall(Request request, Responder responder);
  bool Run(MonoTime now);
  MonoTime NextWake() const;
  void FailAll(Error error);

  static constexpr size_t kRequestsMax = 100'000;

 private:
  struct Open {
    std::shared_ptr<Request> request;
    Responder responder;
    MonoTime deadline{0};
    MonoTime retry_at{0};
    MemberId sent_to;  // the leader that has the question; 0 = none
  };
  struct Due {
    uint64_t id;
    std::shared_ptr<Request> request;
  };
  // Marks the question as with `leader`.
  Due MarkSent(uint64_t id, Open& open, MemberId leader, MonoTime now);
  void Send(const Due& due, MemberId leader);
  void OnResponse(uint64_t id, MemberId from, const StatusOr<transport::CallResponse>& response);

  const Params p_;
  mutable Mutex mu_;
  uint64_t next_id_ ABSL_GUARDED_BY(mu_) = 1;
  std::map<uint64_t, Open> open_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
