// RepairState tracks the progress of replacing a faulty store or recovering a lost Raft log. The
// classes in member/repair drive the repair. The state is declared here because the raft, wal and
// apply threads all take part.
//
// Each row of the tables below shows a phase and the event that ends it. The repair then enters the
// phase in the next row. After the last row, it returns to the first.
//
//    Store phase  Event             Raised by     Effect
//    kServing     kStoreDiverged,   StoreRepair   Client requests fail. A leader steps down.
//                 kStoreUnreadable
//    kFenced      kLeadershipEnded  StoreRepair   The member cannot lead. The applier must stop.
//    kParking     kApplyStopped     apply thread  Another member's store is fetched and loaded.
//    kParked      kStoreLoaded      raft thread   The new store is made current on disk.
//    kSwitching   kStoreSwitched    wal thread    Raft and the applier resume from the new store.
//    kSwitched    kStoreInstalled   apply thread  The member serves clients again.
//
//    Log phase    Event              Raised by    Effect
//    kComplete    kLogLost           LogRepair    Its votes and acknowledgments do not count.
//    kMissing     kLogCaughtUp       raft thread  The member holds its place again.
//    kCaughtUp    kLogMarkerRemoved  LogRepair    The member may serve clients.
//
// The order of the store phases matters. Clients are refused first, so that none reads wrong data.
// The leadership ends before the applier stops, because a leader that applies nothing could not
// expire leases. The applier stops before the new store is loaded, so that the old store cannot
// move past the index of its replacement. A marker file keeps a lost log known across a restart,
// and kLogMarkerRemoved reports its deletion.
//
// An ordinary Raft snapshot from the leader also replaces the store, so kStoreInstalled may occur
// before kSwitched.
//
// Invariants  Advance() checks that each event occurs in the phase listed above. An event out of
//             order would mean that two threads disagree about which store is current.
// Threads     All methods are thread-safe. The getters take no lock.
#pragma once

#include <atomic>
#include <cstdint>

#include "base/common/mutex.h"

namespace mainstay::member {

enum class StorePhase : uint8_t { kServing, kFenced, kParking, kParked, kSwitching, kSwitched };
enum class LogPhase : uint8_t { kComplete, kMissing, kCaughtUp };

enum class RepairEvent : uint8_t {
  kStoreDiverged,    // The store is readable, but its contents differ from the majority's.
  kStoreUnreadable,  // The backend found damaged data in the store.
  kLeadershipEnded,
  kApplyStopped,
  kStoreLoaded,
  kStoreSwitched,
  kStoreInstalled,
  kLogLost,
  kLogCaughtUp,
  kLogMarkerRemoved,
};

class RepairState {
 public:
  // Moves the repair to its next phase. kLeadershipEnded has no effect if a snapshot has replaced
  // the store in the meantime.
  void Advance(RepairEvent event);

  StorePhase store() const { return store_.load(std::memory_order_acquire); }
  LogPhase log() const { return log_.load(std::memory_order_acquire); }
  // Returns true if the store has no known fault.
  bool store_ok() const { return store() == StorePhase::kServing; }
  // Returns true if the store's contents were found to differ from those of a majority of the
  // members.
  bool store_diverged() const { return !store_ok() && diverged_.load(); }
  // Returns true if this member may be the leader and may apply entries. Both are forbidden from
  // phase kParking on, while a damaged or diverged store is being replaced.
  bool may_lead_and_apply() const { return store() < StorePhase::kParking; }
  // Returns true if the applier has stopped and waits for a faulty store to be replaced.
  bool apply_stopped() const { return store() >= StorePhase::kParked; }

 private:
  // Serializes calls to Advance(). Some events test the phase and then change it, and another
  // thread must not move it in between.
  Mutex mu_;
  std::atomic<StorePhase> store_{StorePhase::kServing};
  std::atomic<LogPhase> log_{LogPhase::kComplete};
  std::atomic<bool> diverged_{false};
};

}  // namespace mainstay::member
