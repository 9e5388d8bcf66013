// RecoveryChecker is the client and the judge of the workload "recovery". It writes through every
// host, and keeps the acknowledged writes of each lineage. The lineage with which the run begins is
// the "original". A host that serves another lineage is a "newcomer".
//
// Sources     The checks and their exceptions are those of docs/concepts/one-cluster.md.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/cluster.h"

namespace mainstay::sim {

// What has last happened to a host's data directory.
enum class DataState : uint8_t {
  kUnused,     // The host is switched off.
  kSound,      // The directory holds a member's place in the original.
  kEmptied,    // The member must get its place without help. That includes a rolled-back directory.
  kCopied,     // The directory is a copy of a peer's.
  kMovedAway,  // The member has taken its directory to another host, but the service still starts.
  kGaveWay,    // The member has stopped in favor of a recovered cluster.
  kRecovered,  // The directory was restored, or the member was given --force-new-cluster.
};

struct RecoveryHost {
  Node* node = nullptr;

  // The operator sets these fields.
  DataState state = DataState::kUnused;
  MonoTime changed_at{0};  // When the operator set `state`.
  MonoTime down_until{0};
  bool joins = false;         // True if the flags have --initial-cluster-state existing.
  bool overrides = false;     // True if the recovery had --force-new-cluster-despite-quorum.
  int64_t kept_revision = 0;  // The recovery must keep the original's writes up to this revision.

  // The checker sets these fields.
  Lineage lineage{};  // The lineage of the last acknowledged write.
  MonoTime served_at{0};
  MonoTime serving_since = kNever;  // Every write since then was acknowledged promptly.
};

class RecoveryChecker {
 public:
  RecoveryChecker(Cluster& cluster, std::vector<RecoveryHost>& hosts)
      : cluster_(cluster), world_(cluster.world), hosts_(hosts) {}

  // Starts to write and to check. `original` is the ID of the lineage that serves now.
  void Start(uint64_t original);
  // Checks that `host` may exit, or refuse to start, with `status`.
  void CheckExit(const RecoveryHost& host, const Status& status);
  // Checks that `host` has all writes that its lineage has acknowledged or inherited.
  // REQUIRES: The host is serving.
  void CheckWrites(const RecoveryHost& host);

  uint64_t original() const { return original_; }
  uint64_t acknowledged() const { return acknowledged_; }

 private:
  void Tick();
  void Write(RecoveryHost& host);
  // Checks whether `newcomer` may have served beside `old`, which has just served the original.
  void CheckBothServe(const RecoveryHost& old, const RecoveryHost& newcomer);

  Cluster& cluster_;
  World& world_;
  std::vector<RecoveryHost>& hosts_;
  uint64_t original_ = 0;
  uint64_t sent_ = 0, acknowledged_ = 0;
  // When the original last acknowledged a write, and the last long period in which it did not.
  MonoTime original_served_at_{0}, outage_began_{0}, outage_ended_{0};
  // For each lineage ID, the key of the write that was acknowledged at each revision.
  std::map<uint64_t, std::map<int64_t, std::string>> writes_;
  // When each pair of hosts was last kept apart by a broken link, a pause or a member list.
  std::map<std::pair<int, int>, MonoTime> apart_at_;
};

// Returns the member that `view` lists at the address of `node`, or null.
const membership::Member* MemberAt(const membership::View& view, const Node& node);

}  // namespace mainstay::sim
