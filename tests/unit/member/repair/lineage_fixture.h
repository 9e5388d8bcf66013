// The fixture for the tests of LineageGuard.
#pragma once

#include "member/repair/lineage_guard.h"
#include "tests/support/log_recorder.h"
#include "tests/support/wakeups.h"
#include "tests/unit/member/repair/repair_fixture.h"

namespace mainstay::member {

inline const Lineage kNewCluster{.start = LineageStart::kBootstrapped};
inline const Lineage kFreshRestore{.start = LineageStart::kRestored};

class LineageGuardTest : public RepairFixture {
 protected:
  void Start(const StoredLineage& stored, Index commit = Index(0)) {
    guard_.emplace(own_, stored, kOwnDirectory, commit);
  }
  void StartNew(const StoredLineage& stored = {kNewCluster}) {
    List({Initial(1), Initial(2), Initial(3)});
    Start(stored);
  }
  void StartRestored() { StartNew({.lineage = kFreshRestore, .unused = true}); }
  // Ticks without advancing the clock.
  void Tick(bool ready = true) {
    guard_->Tick(clock_.Now(), ready);
    Settle();
  }
  void Pass(int count, bool ready = true) {
    for (int second = 0; second < count; ++second) {
      clock_.Advance(std::chrono::seconds(1));
      Tick(ready);
    }
  }
  Status Admit(const LineageClaim& claim) {
    return guard_->Admit(claim.member, EncodeClaim(claim));
  }
  Status AdmitEtcd(uint64_t id) { return guard_->Admit(MemberId(id), ""); }
  bool Refuses(uint64_t id) { return guard_->Refuses(MemberId(id)); }
  LineageClaim ClaimFor(uint64_t id) { return DecodeClaim(guard_->ClaimFor(MemberId(id))).value(); }
  LineageClaim Respond(uint64_t id) { return DecodeClaim(guard_->Respond(MemberId(id))).value(); }
  StoredLineage OnDisk() { return ReadLineage(disk_, own_.member_dir).value().value(); }
  uint64_t OwnLineageId() { return guard_->lineage().id; }
  double RefusedPeers() { return MetricValue(metrics_, "mainstay_history_refused_peers"); }

  std::optional<LineageGuard> guard_;
};

// Returns the claim of a member with an empty data directory.
inline LineageClaim EmptyClaimOf(uint64_t id) {
  LineageClaim claim = ClaimOf(id, {});
  claim.served = false;
  return claim;
}

}  // namespace mainstay::member
