// Simulated clients: each does one thing after another, moves to another member when one fails it,
// and checks every answer.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "tests/sim/client_network.h"
#include "tests/sim/client_checker.h"
#include "tests/sim/load_pattern.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

struct ClientContext {
  World& world;
  ClientNetwork& client_network;
  History& history;
  ClientChecker& checker;
  LoadPattern& load;
  int members;
  int64_t clock_error_ppm = 0;        // of any member's clock
  size_t fragment_bytes = 2'000'000;  // of a watch message, where a client allows fragments
};

class Client {
 public:
  Client(ClientContext context, Span pause_max) : c_(context), pause_max_(pause_max) {}
  virtual ~Client() = default;
  void Start() { Pause(); }
  // Ends after what is under way.
  void Stop() { stopped_ = true; }
  // Answers that were a success.
  uint64_t successes() const { return successes_; }
  virtual std::string_view name() const = 0;
  // The cluster is whole, nobody writes, and time has passed: nothing may be missing now.
  virtual void CheckSettled() {}

 protected:
  // Begins the next thing; it ends with Done() or Failed().
  virtual void Next() = 0;
  void Done() {
    ++successes_;
    Pause();
  }
  // Another member may do better.
  void Failed() {
    node_ = AnyNode();
    Pause();
  }
  int node() const { return node_; }
  int AnyNode() const {
    return static_cast<int>(c_.world.random().Below(static_cast<uint64_t>(c_.members)));
  }
  // How long to wait before the next thing.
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

// Puts, deletes and reads of few keys, as an etcd client that knows nothing of transactions.
std::unique_ptr<Client> NewKvClient(ClientContext context, Span pause_max);
// Reads an object, writes it back if nobody else did meanwhile, and lists: a kube-apiserver.
std::unique_ptr<Client> NewObjectClient(ClientContext context, Span pause_max);
// Lists and watches, from member to member.
std::unique_ptr<Client> NewWatchClient(ClientContext context, Span pause_max);
// Holds a lease with a key on it, and then does not.
std::unique_ptr<Client> NewLeaseClient(ClientContext context);
// Compares the hashes of members at one revision, while others write.
std::unique_ptr<Client> NewAuditor(ClientContext context, Span pause_max);
// Moves the compaction watermark to a little behind the newest revision.
std::unique_ptr<Client> NewCompactor(ClientContext context, Span pause_max);

}  // namespace mainstay::sim
