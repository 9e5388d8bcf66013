// sim::Gate: what clients see of the cluster: calls to one member each, over a network that may
// lose the answer. Does what rpc's handlers do between the wire and server::Server.
//
// Threads  One. No callback comes from inside the call that asked for it.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "member/request/proposal.h"
#include "member/request/reply.h"
#include "store/mvcc/request.h"
#include "tests/sim/node.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

struct Response {
  // kLost: the connection broke or the client gave up; the request may have been carried out, or
  // may yet be. kRefused: nobody took it.
  enum class Outcome : uint8_t { kResponded, kRefused, kLost };
  Outcome outcome = Outcome::kResponded;
  int node = 0;
  Error error = Error::kOk;
  int64_t revision = 0;  // of the header
  server::ReplyBody body = {};
  mvcc::RangeResult range = {};
  bool ok() const { return outcome == Outcome::kResponded && error == Error::kOk; }
};

class ClientNetwork {
 public:
  using Done = absl::AnyInvocable<void(Response)>;

  ClientNetwork(World& world, std::vector<std::unique_ptr<Node>>& nodes);

  // `done` is called once, `patience` from now at the latest.
  void Write(int node, server::RequestKind kind, std::string request, Span timeout, Done done);
  // `request`: an encoded RangeRequest.
  void Range(int node, std::string request, Span timeout, Done done);
  void KeepAlive(int node, LeaseId lease, Span timeout, Done done);
  void ChangeMembers(int node, server::MemberChange change, Span timeout, Done done);
  void MoveLeader(int node, MemberId to, Span timeout, Done done);
  void HashKv(int node, int64_t revision, Span timeout, Done done);

  void SetDelays(Span min, Span max, double lost_percent) {
    delay_min_ = min;
    delay_max_ = max;
    lost_percent_ = lost_percent;
  }
  Span Delay() { return world_.Between(delay_min_, delay_max_); }
  // Null: it does not run, or does not serve clients yet.
  server::Server* Serving(int node, uint64_t incarnation) const;
  // Runs `what` on a thread of the member that serves clients.
  void WhenAwake(int node, Span after, std::function<void()> what);
  const Node& node(int number) const { return *nodes_[static_cast<size_t>(number)]; }

 private:
  struct Call {
    int node;
    uint64_t incarnation;
    Done done;
    Span timeout;
    std::string request;  // of a range: its bytes
  };
  // Reaches the member after a while: `start` gets the server, or the call is refused. Learners
  // take some calls only.
  void Begin(int node,
             bool also_by_learner,
             Span timeout,
             std::string request,
             Done done,
             std::function<void(uint64_t call, server::Server&)> start);
  server::Responder ResponderOf(uint64_t call, bool barrier = false);
  void OnReply(uint64_t call, server::Reply&& reply, bool barrier);
  void ServeRange(uint64_t call);
  // The answer leaves the member.
  void Respond(uint64_t call, Response response);
  void Refuse(uint64_t call, Error error);
  void Complete(uint64_t call, Response response);
  void OnProcessExit(int node, bool reset);

  World& world_;
  std::vector<std::unique_ptr<Node>>& nodes_;
  uint64_t refusable_ = 0;  // an answer to this call means that it was never taken
  uint64_t next_call_ = 1;
  std::map<uint64_t, Call> calls_;
  Span delay_min_ = std::chrono::microseconds(50);
  Span delay_max_ = std::chrono::microseconds(500);
  double lost_percent_ = 0;
};

}  // namespace mainstay::sim
