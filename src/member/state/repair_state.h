// server::RepairState: how far a member has come with replacing a faulty store or a lost log. All
// tasks take part, so it lies here beside their queues; repair/ drives it.
//
//   store       event             by           then
//   kServing    kStoreDiverged,   StoreRepair  no client is answered; a leader hands over
//               kStoreUnreadable
//   kFenced     kLeadershipEnded  StoreRepair  the core does not lead; apply is to stop
//   kParking    kApplyStopped     "apply"      another member's store is fetched and loaded
//   kParked     kStoreLoaded      "raft"       the new store is made the current one on disk
//   kSwitching  kStoreSwitched    "wal"        core and apply go on behind it
//   kSwitched   kStoreInstalled   "apply"      kServing; a leader's snapshot gets there sooner
//
//   log
//   kWhole      kLogLost          LogRepair    the member does not vote (raft/recovery.cc)
//   kMissing    kLogCaughtUp      "raft"       it votes again; the mark on disk is to go
//   kCaughtUp   kLogUnmarked      LogRepair    kWhole
//
// Invariants  Each event leads to the next row. Advance() checks that it comes in its state.
// Threads     Any. Reading is one atomic load.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/common/mutex.h"

namespace mainstay::server {

enum class StorePhase : uint8_t { kServing, kFenced, kParking, kParked, kSwitching, kSwitched };
enum class LogPhase : uint8_t { kWhole, kMissing, kCaughtUp };

enum class RepairEvent : uint8_t {
  kStoreDiverged,    // it is whole, and not what the majority has
  kStoreUnreadable,  // the engine finds damage in it
  kLeadershipEnded,
  kApplyStopped,
  kStoreLoaded,
  kStoreSwitched,
  kStoreInstalled,
  kLogLost,
  kLogCaughtUp,
  kLogUnmarked,
};

class RepairState {
 public:
  // False, and no effect, for a fault that is known already and for a hand-over that ends late.
  bool Advance(RepairEvent event);

  StorePhase store() const { return store_.load(std::memory_order_acquire); }
  LogPhase log() const { return log_.load(std::memory_order_acquire); }
  bool store_ok() const { return store() == StorePhase::kServing; }
  bool store_diverged() const { return !store_ok() && diverged_.load(); }
  bool may_lead_and_apply() const { return store() < StorePhase::kParking; }
  bool apply_stopped() const { return store() >= StorePhase::kParked; }

 private:
  Mutex mu_;  // one event at a time
  std::atomic<StorePhase> store_{StorePhase::kServing};
  std::atomic<LogPhase> log_{LogPhase::kWhole};
  std::atomic<bool> diverged_{false};
};

}  // namespace mainstay::server
