// PacedClient imitates etcd's Go client under a steady load, and checks what that client notices.
//
// It sends puts and linearizable reads at a fixed rate to its members in turn, and never waits for
// a response. It retries only what the Go client retries. On each of its members it also begins a
// watch and keeps a lease alive. These streams move to another member only when theirs ends them.
//
// The simulator has no gRPC layer, so this class also imitates how api::StallGuard sends calls away.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/sim/client.h"
#include "tests/sim/watch_stream.h"

namespace mainstay::sim {

// What a client may notice before the run fails. It may never lose a lease.
struct Tolerance {
  int failures = 0;
  Span latency = std::chrono::seconds(5);  // Of a request that succeeds.
  Span event_delay = std::chrono::seconds(4);
};

class PacedClient {
 public:
  // Starts a client of the members on `nodes`, which sends one put and one read in each `interval`.
  PacedClient(ClientContext context, std::vector<int> nodes, Span interval);
  // Replaces the default Tolerance. With nullopt, only safety is checked.
  void Tolerate(std::optional<Tolerance> tolerance) { tolerance_ = tolerance; }
  // Sends no new requests. The responses to earlier ones are still checked.
  void Stop() { stopped_ = true; }

 private:
  struct Request {
    std::string key;
    std::string value;  // Empty for a read.
    MonoTime began;
    int64_t seen_before;
    int attempts = 0;
    std::map<int, int> refusals{};  // By node.
  };
  // The watch and the lease that began on one member.
  struct Session {
    int watch_node = 0, lease_node = 0;
    std::unique_ptr<WatchStream> watch;
    bool watch_broken = false;
    int64_t next_revision = 0;
    LeaseId lease;
    MonoTime renewed{0}, renew_at = kNever;
  };

  void Tick();
  void Send(Request request);
  void Read(const Request& request, int node);
  void SendAway(const Request& request, int node, Span after);
  void OnResponse(const Request& request, const Response& response);
  void CheckResult(const Request& request, const Response& response);
  void Grant(Session& session);
  void TendLease(Session& session);
  void TendWatch(Session& session);
  int NextNode();
  bool SendsAway(int node) const;
  void Complain(std::string_view what);

  const ClientContext c_;
  const std::vector<int> nodes_;
  const Span interval_;
  std::optional<Tolerance> tolerance_ = Tolerance();
  std::deque<Session> sessions_;
  // The reads that wait for a response, with their nodes.
  std::map<uint64_t, std::pair<Request, int>> reads_;
  uint64_t next_read_ = 0;
  size_t turn_ = 0;
  int failures_ = 0;
  bool stopped_ = false;
};

}  // namespace mainstay::sim
