// ClientNetwork carries requests from simulated clients to members, and responses back, with random
// delays. A response is lost if the member crashes or the request times out. The class replaces
// gRPC and the handlers in src/api/rpc, and calls member::Server directly.
//
// Threads     Everything runs on the simulator's only thread. A callback never runs inside the call
//             that registered it.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "member/request/proposal.h"
#include "member/request/reply.h"
#include "store/mvcc/request.h"
#include "tests/sim/node.h"
#include "tests/sim/request_checker.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// The result of a client request.
struct Response {
  // kResponded: a member sent a response, which may be an error.
  // kRefused: no member accepted the request, so it will never be applied.
  // kLost: the connection broke or the request timed out. The request may or may not be applied.
  enum class Outcome : uint8_t { kResponded, kRefused, kLost };
  Outcome outcome = Outcome::kResponded;
  int node = 0;
  Error error = Error::kOk;
  int64_t revision = 0;  // The revision in the response header.
  member::ReplyBody body = {};
  mvcc::RangeResult range = {};
  bool ok() const { return outcome == Outcome::kResponded && error == Error::kOk; }
};

class ClientNetwork {
 public:
  using Done = absl::AnyInvocable<void(Response)>;
  static constexpr Span kDelayMin = std::chrono::microseconds(50);
  static constexpr Span kDelayMax = std::chrono::microseconds(500);

  ClientNetwork(World& world, std::vector<std::unique_ptr<Node>>& nodes, RequestChecker& requests);

  // Proposes an encoded write request through the member on `node`. As with all requests below,
  // `done` is called exactly once, after `timeout` at the latest.
  // Writes with the same `connection` share one turn when the member is overloaded.
  void Write(int node,
             member::RequestKind kind,
             std::string request,
             Span timeout,
             Done done,
             std::string connection = "");
  // Reads from the member on `node`. `request` is an encoded RangeRequest.
  void Range(int node, std::string request, Span timeout, Done done);
  // Renews `lease` through the member on `node`.
  void KeepAlive(int node, LeaseId lease, Span timeout, Done done);
  // Sends a membership change to the member on `node`.
  void ChangeMembers(int node, member::MemberChange change, Span timeout, Done done);
  // Asks the member on `node` to transfer its leadership to the member `to`.
  void MoveLeader(int node, MemberId to, Span timeout, Done done);
  // Requests the HashKV of the member on `node` at `revision`.
  void HashKv(int node, int64_t revision, Span timeout, Done done);

  // Sets the longest one-way delay between a client and a member, and the percentage of messages
  // that are lost. By default the longest delay is kDelayMax, and no messages are lost.
  void SetDelays(Span max, double lost_percent) {
    delay_max_ = max;
    lost_percent_ = lost_percent;
  }
  // Returns a random one-way delay between a client and a member.
  Span Delay() { return world_.Between(kDelayMin, delay_max_); }
  // Returns the server that runs on `node`. Returns null if that server is not ready, if its
  // machine has lost power, or if the member has restarted since startup number `incarnation`.
  member::Server* Serving(int node, uint64_t incarnation) const;
  // Runs a callback after the given delay. If the member on `node` is paused at that time, the
  // callback waits until the member resumes.
  void WhenAwake(int node, Span after, std::function<void()> what);
  const Node& node(int number) const { return *nodes_[static_cast<size_t>(number)]; }

 private:
  struct Call {
    int node;
    uint64_t incarnation;
    Done done;
    Span timeout;
    std::string request;  // The encoded request, for writes and ranges.
  };
  // Delivers a request to the member on `node` after a network delay, and then calls `start`. The
  // request is refused if the member is not ready. A learner also refuses it unless
  // `also_by_learner` is true.
  void Begin(int node,
             bool also_by_learner,
             Span timeout,
             std::string request,
             Done done,
             std::function<void(uint64_t call, member::Server&)> start);
  member::Responder ResponderOf(uint64_t call, bool barrier = false);
  member::Responder WriteResponderOf(uint64_t call, RequestChecker::Key key);
  void OnReply(uint64_t call, member::Reply&& reply, bool barrier);
  void ServeRange(uint64_t call);
  // Sends a response from the member to the client.
  void Respond(uint64_t call, Response response);
  void Refuse(uint64_t call, Error error);
  void Complete(uint64_t call, Response response);
  void OnProcessExit(int node, bool reset);

  World& world_;
  std::vector<std::unique_ptr<Node>>& nodes_;
  RequestChecker& requests_;
  // The call number of the request that is being submitted to the server right now, or 0. A reply
  // that arrives during the submission is a refusal, so the request will never be applied.
  uint64_t refusable_ = 0;
  uint64_t next_call_ = 1;
  std::map<uint64_t, Call> calls_;
  Span delay_max_ = kDelayMax;
  double lost_percent_ = 0;
};

}  // namespace mainstay::sim
