// Compaction: the watermark moves at once; the rows that it supersedes are found through the
// revision rows between the old and the new watermark and go in small steps. Work in proportion to
// what changed, not to the store.
#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {

namespace {
constexpr std::string_view kMetaBucket = "meta";
constexpr std::string_view kScheduled = "scheduledCompactRev";
// Of a step, in rows looked at, about a microsecond each: other writes wait for it.
constexpr size_t kStepCostMax = 400;
constexpr size_t kRemovalCost = 4;
// A step adds one removal row, and deletes up to so many that the saved index does not need.
constexpr int kRemovalEntriesDeletedMax = 16;
constexpr std::string_view kFinished = "finishedCompactRev";
}  // namespace

Error Store::Compact(int64_t revision, backend::WriteBatch& batch) {
  Impl& s = *impl_;
  if (revision <= s.compact_revision) {
    return Error::kCompacted;
  }
  if (revision > s.revision) {
    return Error::kFutureRev;
  }
  s.compact_revision = revision;
  backend::PutBucketEntry(batch, kMetaBucket, kScheduled, RevisionKey({revision, 0}, false));
  MutexLock lock(mu_);
  s.gate = current_;
  return Error::kOk;
}

bool Store::compacting() const {
  return impl_->finished < impl_->compact_revision;
}

void Store::Impl::CompactKey(std::string_view key,
                             int64_t at,
                             backend::WriteBatch& batch,
                             std::string* removals) {
  const Position position = tree.Find(key);
  // Kept: everything after `at`, and the newest up to it if that is a put, or a delete at exactly
  // `at`.
  const VersionInfo* first = position.record != nullptr ? position.record->At(at) : nullptr;
  if (first != nullptr && !MS_FAULT(kLoseBoundary) &&
      (!first->tombstone || (first->mod == at && !MS_FAULT(kLoseTombstone)))) {
    first = first->older();
  }
  if (first == nullptr) {
    return;
  }
  for (const VersionInfo* v = first; v != nullptr; v = v->older()) {
    batch.Delete(RevisionEntryKey(v->revision(), v->tombstone));
    ++entries_removed;
  }
  AppendRemoval(removals, {key, first->revision()});
  totals.changes += IndexWeight(key);
  DropVersions(position, first);
}

// The newest row always stays: the next start learns the next number from it.
void Store::Impl::AddRemovalEntry(std::string_view removals, backend::WriteBatch& batch) {
  const uint64_t needed =
      std::min(shared->removals_needed_from.load(), published.lock()->totals.next_removal);
  for (int i = 0; i < kRemovalEntriesDeletedMax && first_removal < needed; ++i) {
    batch.Delete(RemovalEntryKey(first_removal++));
  }
  batch.Put(RemovalEntryKey(totals.next_removal++), removals);
}

// Returns true if no reader needs the rows that `waiting_job` would remove.
bool Store::Impl::ReadersAllowRemoval() {
  HeldViews& held = shared->held_views;
  held.DropVersions();
  const int64_t growth = totals.logical_bytes - waiting_job->logical_bytes;
  if (growth > options.reader_growth_bytes_max) {
    if (const size_t revoked = held.RevokeBelow(waiting_job->to); revoked > 0) {
      MS_LOG(kWarn, "canceled reads that delayed a compaction for too long")
          .Unsigned("reads", revoked)
          .Num("compact-revision", waiting_job->to)
          .Num("store-growth-bytes", growth)
          .Num("limit-bytes", options.reader_growth_bytes_max);
    }
  }
  // The order matters. A reader turns a view into a hold, and a hold into a removal delay, and it
  // takes the new one before it drops the old one.
  const bool allowed = waiting_job->gate.expired() && !held.AnyBelow(waiting_job->to) &&
                       shared->removal_delays.use_count() == 1;
  shared->compaction_wait_bytes.store(allowed ? 0 : growth, std::memory_order_relaxed);
  return allowed;
}

bool Store::CompactSome(backend::WriteBatch& batch) {
  Impl& s = *impl_;
  if (s.finished >= s.compact_revision) {
    return false;
  }
  if (s.job_to < 0) {
    if (!s.waiting_job) {
      s.waiting_job = Impl::WaitingJob{s.compact_revision, s.gate, s.totals.logical_bytes};
    }
    if (!s.ReadersAllowRemoval()) {
      return false;
    }
    s.job_to = s.waiting_job->to;
    s.waiting_job.reset();
  }
  if (s.job == nullptr) {
    // Only this job changes these rows, so one iterator serves all steps.
    s.job = s.backend.NewIterator(nullptr, RevisionEntryLowerBound(s.finished < 0 ? 0 : s.finished),
                                  RevisionEntryLowerBound(s.job_to + 1));
  }
  backend::Iterator& scan = *s.job;
  std::string removals;
  const int64_t removed_before = s.entries_removed;
  for (size_t looked_at = 0; scan.Valid(); scan.Next(), ++looked_at) {
    const auto removed = static_cast<size_t>(s.entries_removed - removed_before);
    if (removed >= s.options.compaction_batch ||
        looked_at + kRemovalCost * removed >= kStepCostMax) {
      break;
    }
    const StatusOr<RevisionEntry> entry = DecodeRevisionEntry(scan.key(), scan.value());
    if (!entry.ok()) {
      batch.Invalidate(entry.status());
      break;
    }
    s.CompactKey(entry->user_key, s.job_to, batch, &removals);
  }
  if (!removals.empty()) {
    s.AddRemovalEntry(removals, batch);
  }
  if (!scan.status().ok()) {
    // The backend finds out whether this is damage. Until then, each step starts the scan again.
    s.job = nullptr;
    return !removals.empty();
  }
  if (scan.Valid() || !batch.status().ok()) {
    return true;
  }
  s.job = nullptr;
  s.finished = s.job_to;
  s.job_to = -1;
  backend::PutBucketEntry(batch, kMetaBucket, kFinished, RevisionKey({s.finished, 0}, false));
  MS_LOG(kInfo, "finished scheduled compaction").Num("compact-revision", s.finished);
  return true;
}

Status CollectGarbage(backend::Backend& backend, bool everything, std::atomic<bool>* canceled) {
  return backend.CollectGarbage(
      {kRevisionEntries, kRevisionEntriesEnd, RecordOfRevisionEntry, everything, canceled});
}

}  // namespace mainstay::mvcc
