// The tables in repair_state.h list the phases, and the reasons for their order.
#include "member/state/repair_state.h"

#include "base/common/check.h"

namespace mainstay::member {

void RepairState::Advance(RepairEvent event) {
  using enum RepairEvent;
  using enum StorePhase;
  using enum LogPhase;
  const auto move = [](auto& phase, auto from, auto to) {
    return phase.compare_exchange_strong(from, to);
  };
  MutexLock lock(mu_);
  switch (event) {
    case kStoreDiverged:
    case kStoreUnreadable:
      // The cause is stored first, because readers take no lock and look at the phase first. In the
      // other order, store_diverged() could return the cause of an earlier repair.
      diverged_.store(event == kStoreDiverged);
      MS_CHECK(move(store_, kServing, kFenced));
      break;
    case kLeadershipEnded:
      // A snapshot from the leader may already have ended the repair.
      MS_CHECK(store_ok() || move(store_, kFenced, kParking));
      break;
    case kApplyStopped:
      MS_CHECK(move(store_, kParking, kParked));
      break;
    case kStoreLoaded:
      MS_CHECK(move(store_, kParked, kSwitching));
      break;
    case kStoreSwitched:
      MS_CHECK(move(store_, kSwitching, kSwitched));
      break;
    case kStoreInstalled:
      // A snapshot from the leader can end the repair early. In kSwitching, however, the wal thread
      // is making the fetched store current on disk, and the member would serve another store than
      // the one that it restarts from.
      MS_CHECK(store() != kServing && store() != kSwitching);
      store_.store(kServing);
      break;
    case kLogLost:
      MS_CHECK(move(log_, kComplete, kMissing));
      break;
    case kLogCaughtUp:
      MS_CHECK(move(log_, kMissing, kCaughtUp));
      break;
    case kLogMarkerRemoved:
      MS_CHECK(move(log_, kCaughtUp, kComplete));
      break;
  }
}

}  // namespace mainstay::member
