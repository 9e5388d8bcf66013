#include "member/state/repair_state.h"

#include "base/common/check.h"

namespace mainstay::server {

bool RepairState::Advance(RepairEvent event) {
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
      if (store_ok()) {
        diverged_.store(event == kStoreDiverged);
      }
      return move(store_, kServing, kFenced);
    case kLeadershipEnded:
      return move(store_, kFenced, kParking);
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
      MS_CHECK(store() != kServing && store() != kSwitching);
      store_.store(kServing);
      break;
    case kLogLost:
      return move(log_, kComplete, kMissing);
    case kLogCaughtUp:
      MS_CHECK(move(log_, kMissing, kCaughtUp));
      break;
    case kLogMarkerRemoved:
      MS_CHECK(move(log_, kCaughtUp, kComplete));
      break;
  }
  return true;
}

}  // namespace mainstay::server
