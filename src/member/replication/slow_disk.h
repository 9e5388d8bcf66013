// SlowDiskDetector tells a leader when to hand over leadership because its disk is slow.
//
// The leader measures one WAL write at a time. The write counts as slow if the followers commit its
// entries long before the leader's own sync ends. This comparison needs no absolute idea of a good
// disk. It never fires if all disks are slow, or if the cluster needs this member for its quorum. In
// both cases another leader would be no faster.
//
// Threads     The class is not thread-safe.
// Sources     Decision D109.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>

#include "base/common/types.h"
#include "base/env/clock.h"

namespace mainstay::member {

class SlowDiskDetector {
 public:
  // The times that the latest slow write took.
  struct Finding {
    std::chrono::nanoseconds own_sync;
    std::chrono::nanoseconds followers_commit;
  };

  // Reports that the leader has queued WAL write number `seq`, whose last entry is `last`.
  void OnWrite(uint64_t seq, Index last, MonoTime now);
  // Reports the progress of the WAL and of the commit index. Returns a Finding if a write has just
  // shown that the disk is slow.
  std::optional<Finding> Observe(uint64_t persisted_seq, Index committed, MonoTime now);
  // Discards the measurements. Call this method when the member's role changes.
  void Reset();
  // Returns true if Observe() has a write to follow.
  bool measuring() const { return probe_.has_value(); }

 private:
  struct Probe {
    uint64_t seq;
    Index last;
    MonoTime started;
    std::optional<MonoTime> committed = {};
  };
  std::optional<Probe> probe_;
  int slow_writes_ = 0;  // The number of consecutive slow writes.
  MonoTime slow_since_{0};
};

}  // namespace mainstay::member
