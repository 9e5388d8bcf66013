// The simulated clients, which generate the workload of a run. Each client sends one request at a
// time and checks every response against the History. After a failure it picks a random member.
#pragma once

#include <cstdint>
#include <memory>

#include "tests/sim/client_checker.h"
#include "tests/sim/client_network.h"
#include "tests/sim/load_pattern.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// The parts of a run that all clients share.
struct ClientContext {
  World& world;
  ClientNetwork& client_network;
  History& history;
  ClientChecker& checker;
  LoadPattern& load;
  int members;
  int64_t clock_error_ppm = 0;        // The largest clock drift of any member.
  size_t fragment_bytes = 2'000'000;  // The size at which watch responses are fragmented.
};

// The base class of all clients. It calls Next() repeatedly, with a random pause between calls.
class Client {
 public:
  Client(ClientContext context, Span pause_max) : c_(context), pause_max_(pause_max) {}
  virtual ~Client() = default;
  // Schedules the client's first operation. A stopped client can start again once its last
  // operation and the following pause have ended.
  void Start() {
    stopped_ = false;
    Pause();
  }
  // Stops the client once its current operation has finished.
  void Stop() { stopped_ = true; }
  // Returns the number of operations that have succeeded.
  uint64_t successes() const { return successes_; }
  virtual std::string_view name() const = 0;
  // Runs the client's final checks. It is called after all faults have been healed and the cluster
  // has been idle for a while.
  virtual void CheckSettled() {}

 protected:
  // Starts the next operation. The operation must finish by calling Done() or Failed().
  virtual void Next() = 0;
  void Done() {
    ++successes_;
    Pause();
  }
  // Finishes a failed operation and picks a random member for the next one.
  void Failed() {
    node_ = AnyNode();
    Pause();
  }
  int node() const { return node_; }
  int AnyNode() const {
    return static_cast<int>(c_.world.random().Below(static_cast<uint64_t>(c_.members)));
  }
  // Returns how long to wait before the next operation.
  virtual Span NextPause() { return c_.load.Pause(pause_max_); }

  static constexpr Span kClientTimeout = std::chrono::seconds(10);
  const ClientContext c_;

 private:
  void Pause() {
    c_.world.After(NextPause(), [this] {
      if (!stopped_) {
        Next();
      }
    });
  }
  const Span pause_max_;
  int node_ = AnyNode();
  bool stopped_ = false;
  uint64_t successes_ = 0;
};

// Returns a client that puts, deletes and reads a small set of keys.
std::unique_ptr<Client> NewKvClient(ClientContext context, Span pause_max);
// Returns a client that acts like a kube-apiserver. It lists objects, reads pages, and writes with
// transactions that compare the mod revision.
std::unique_ptr<Client> NewObjectClient(ClientContext context, Span pause_max);
// Returns a client that lists keys and then watches them, reconnecting to random members.
std::unique_ptr<Client> NewWatchClient(ClientContext context, Span pause_max);
// Returns a client that attaches a key to a lease, renews the lease, and later revokes or abandons
// it.
std::unique_ptr<Client> NewLeaseClient(ClientContext context);
// Returns a client that compares the members' HashKV results for one revision.
std::unique_ptr<Client> NewAuditor(ClientContext context, Span pause_max);
// Returns a client that compacts the store to a recent revision.
std::unique_ptr<Client> NewCompactor(ClientContext context, Span pause_max);

}  // namespace mainstay::sim
