// SpaceModel computes the size of the store at any revision from the History. It uses none of the
// store's own sums. Sizes are the bytes that an etcd database would use in its leaf pages.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "tests/sim/history.h"

namespace mainstay::sim {

class SpaceModel {
 public:
  static constexpr int64_t kBytesPerLease = 40;

  // REQUIRES: `history` has no commit yet.
  explicit SpaceModel(History& history);

  // Returns the size of a put or a tombstone.
  static int64_t BytesOf(const History::Version& version);
  // Returns the size of all versions up to `revision` that a compaction at `compacted` keeps. If
  // `compacted` is the later revision, the result is a lower bound for the time in between.
  int64_t Size(int64_t revision, int64_t compacted) const {
    return At(revision).written - At(compacted).replaced - At(compacted - 1).tombstones;
  }
  // The same, without the tombstones of the revision `compacted`, which the quota ignores.
  int64_t SizeForQuota(int64_t revision, int64_t compacted) const {
    return At(revision).written - At(compacted).replaced - At(compacted).tombstones;
  }
  // Returns the size of the versions that `revision` has written.
  int64_t Written(int64_t revision) const {
    return At(revision).written - At(revision - 1).written;
  }
  // Returns how much live data deletes and smaller values have removed after `revision`.
  int64_t ShrunkSince(int64_t revision) const { return sums_.back().shrunk - At(revision).shrunk; }

 private:
  // Totals in bytes over all revisions up to a certain one.
  struct Sums {
    int64_t written = 0;
    int64_t replaced = 0;  // The puts that were overwritten or deleted.
    int64_t tombstones = 0;
    int64_t shrunk = 0;
  };
  const Sums& At(int64_t revision) const {
    return sums_.at(static_cast<size_t>(std::max<int64_t>(revision, 0)));
  }

  std::vector<Sums> sums_;  // By revision.
};

}  // namespace mainstay::sim
