#include "member/replication/slow_disk.h"

namespace mainstay::member {
namespace {

// A write is slow if its sync takes at least kSlowSyncMin, and kSlowerBy times as long as the commit.
constexpr std::chrono::milliseconds kSlowSyncMin{50};
constexpr int kSlowerBy = 4;
// A disk is slow after this many consecutive slow writes that span at least kSlowDiskSpan. A single
// stall is not worth a leader change.
constexpr int kSlowWritesMin = 4;
constexpr std::chrono::seconds kSlowDiskSpan{1};

}  // namespace

void SlowDiskDetector::OnWrite(uint64_t seq, Index last, MonoTime now) {
  if (!probe_) {
    probe_ = {seq, last, now};
  }
}

std::optional<SlowDiskDetector::Finding> SlowDiskDetector::Observe(uint64_t persisted_seq,
                                                                   Index committed,
                                                                   MonoTime now) {
  if (!probe_) {
    return std::nullopt;
  }
  if (!probe_->committed && committed >= probe_->last) {
    probe_->committed = now;
  }
  if (persisted_seq < probe_->seq) {
    return std::nullopt;
  }
  const Probe probe = *probe_;
  probe_.reset();
  const Finding finding{now - probe.started, probe.committed.value_or(now) - probe.started};
  if (finding.own_sync < kSlowSyncMin || finding.own_sync < kSlowerBy * finding.followers_commit) {
    slow_writes_ = 0;
    return std::nullopt;
  }
  if (slow_writes_++ == 0) {
    slow_since_ = probe.started;
  }
  if (slow_writes_ < kSlowWritesMin || now - slow_since_ < kSlowDiskSpan) {
    return std::nullopt;
  }
  return finding;
}

void SlowDiskDetector::Reset() {
  probe_.reset();
  slow_writes_ = 0;
}

}  // namespace mainstay::member
