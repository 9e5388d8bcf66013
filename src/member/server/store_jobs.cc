#include "member/server/store_jobs.h"

#include <algorithm>
#include <bit>
#include <string>
#include <utility>

#include "base/common/failpoint.h"
#include "base/common/log.h"
#include "member/context/sequence.h"

namespace mainstay::member {
namespace {

// The in-memory key index is saved to disk (checkpointed) once its number of unsaved changes
// reaches both Options::index_changes_min and (index size / kIndexPart). This bounds the work at
// startup, and keeps the checkpoint cost per write independent of the store's size. A larger
// divisor would shorten startup, and write the whole index more often.
constexpr int64_t kIndexPart = 8;
// At shutdown, the in-memory key index is saved to disk if it has more than (index size /
// kIndexPartAtStop) unsaved changes. With fewer changes, saving would barely speed up the next
// startup.
constexpr int64_t kIndexPartAtStop = 64;
// Time limit for saving the key index at shutdown. Supervisors commonly kill a process that takes
// ten seconds to stop.
constexpr std::chrono::seconds kShutdownCheckpointTimeMax(5);
// The pause after a failed background job. The jobs are costly, so they are rarely retried, unless
// disk space is short. Writes may then be waiting for the space that the job frees.
constexpr std::chrono::minutes kBackgroundJobRetry(1);
constexpr std::chrono::seconds kBackgroundJobRetryInShortage(2);
// Limits the backlog of hashes that are computed at compactions for the corruption check. The
// backlog is measured in entries of the in-memory key index that remain to be read. At this limit,
// HashCompaction() skips new hashes. Otherwise jobs would pile up on a follower that applies
// compactions faster than it can hash, and each job delays the deletion of compacted data.
constexpr int64_t kEntriesToHashMax = 1'000'000;

}  // namespace

// The histograms have etcd's buckets, so that its dashboards keep working.
StoreJobs::StoreJobs(const Context& context, StoreRegistry& stores, const mvcc::Store& store)
    : c_(context),
      stores_(stores),
      store_(store),
      defrag_inflight_(c_.metrics.AddGauge(
          "etcd_disk_defrag_inflight",
          "Whether or not defrag is active on the member. 1 means active, 0 means not.")),
      defrag_seconds_(
          c_.metrics.AddHistogram("etcd_disk_backend_defrag_duration_seconds",
                                  "The latency distribution of backend defragmentation.",
                                  ExponentialBuckets(0.1, 2, 13))),
      hash_seconds_(c_.metrics.AddHistogram("etcd_mvcc_hash_duration_seconds",
                                            "The latency distribution of storage hash operation.",
                                            ExponentialBuckets(0.01, 2, 15))),
      hash_rev_seconds_(
          c_.metrics.AddHistogram("etcd_mvcc_hash_rev_duration_seconds",
                                  "The latency distribution of storage hash by revision operation.",
                                  ExponentialBuckets(0.01, 2, 15))),
      pool_(c_.maintenance_pool) {}

std::shared_ptr<StoreJobs::Canceled> StoreJobs::FollowStore() {
  MutexLock lock(mu_);
  const uint64_t installs = c_.shared.installs.load();
  const bool usable = !stopping_.load() && c_.shared.repair.store_ok();
  if (std::exchange(installs_, installs) != installs || !usable) {
    canceled_->store(true);  // Cancel the jobs that use the old or faulty store.
  }
  if (usable && canceled_->load()) {
    canceled_ = std::make_shared<Canceled>(false);
  }
  return canceled_;
}

Reply StoreJobs::RunOnHealthyStore(ClientJob& work) {
  for (auto canceled = FollowStore(); !canceled->load(); canceled = FollowStore()) {
    Reply reply = work(*canceled);
    // FollowStore() sets `canceled` if the store became faulty or was replaced during the job. The
    // reply may then be based on bad data, so discard it. The loop reruns the job if there is a new
    // store.
    FollowStore();
    if (!canceled->load()) {
      return reply;
    }
  }
  return {.error = stopping_.load() ? Error::kStopped : Error::kStoreFault};
}

// Runs a client's job on the pool. The responder is kept in `waiting_` instead of in the job, so
// that Stop() can still respond after the pool has dropped its queued jobs.
void StoreJobs::Run(Responder responder, ClientJob work) {
  const uint64_t job = waiting_.Add(std::move(responder));
  auto run_and_respond = [this, job, work = std::move(work)]() mutable {
    waiting_.Take(job).Send(RunOnHealthyStore(work));
  };
  if (stopping_.load() || !pool_.TrySubmit(std::move(run_and_respond))) {
    waiting_.Take(job).Send(stopping_.load() ? Error::kStopped : Error::kTooManyRequests);
  }
}

void StoreJobs::Stop() {
  stopping_.store(true);
  FollowStore();  // Cancels the running jobs.
  pool_.Close();
  for (auto& [job, responder] : waiting_.TakeAll()) {
    responder.Send(Error::kStopped);
  }
}

void StoreJobs::StartBackgroundJob(std::atomic<MonoTime>& next,
                                   MonoTime now,
                                   std::string_view failure,
                                   absl::AnyInvocable<Status(Canceled&)> work) {
  if (now < next.load()) {
    return;
  }
  next = kNever;
  const bool taken = pool_.TrySubmit([this, &next, failure, work = std::move(work)]() mutable {
    const std::shared_ptr<Canceled> canceled = FollowStore();
    const Status status = canceled->load() ? Status() : work(*canceled);
    const bool failed = !status.ok() && !canceled->load();
    if (failed) {
      MS_LOG(kWarn, failure).Error(Message(status));
    }
    const auto pause =
        c_.shared.disk.short_of_space() ? kBackgroundJobRetryInShortage : kBackgroundJobRetry;
    next = failed ? c_.clock.Now() + pause : MonoTime(0);
  });
  if (!taken) {
    // The pool is full, so try again at the next tick.
    next = now;
  }
}

void StoreJobs::Tick(MonoTime now) {
  if (FollowStore()->load()) {
    return;
  }
  // RocksDB keeps the compacted keys until the next checkpoint, so a checkpoint also frees space.
  // While space is short, a much lower minimum therefore trades more writing for that space. The
  // factor 16 is a round choice.
  const int64_t changes_min =
      c_.options.index_changes_min / (c_.shared.disk.short_of_space() ? 16 : 1);
  if (const mvcc::Store::IndexLag lag = store_.index_lag();
      lag.changes > 0 && lag.changes >= std::max(changes_min, lag.size / kIndexPart)) {
    StartBackgroundJob(next_index_checkpoint_, now,
                       "failed to write the index checkpoint; startup will be slower",
                       [this](Canceled& canceled) {
                         return store_.WriteIndexCheckpoint(WorkControl(canceled), c_.random);
                       });
  }
  // The disk plan asks for all garbage to be freed, so the thresholds below do not apply.
  if (c_.shared.disk.collecting.load()) {
    return StartBackgroundJob(
        next_garbage_collection_, now,
        "failed to free disk space; delete keys and compact, or enlarge the disk",
        [this](Canceled& canceled) { return CollectForSpace(canceled); });
  }
  if (IsCollectionDue()) {
    StartBackgroundJob(next_garbage_collection_, now, "failed to garbage collect the value log",
                       [this](Canceled& canceled) {
                         // Rewrite only segments with a lot of garbage, to copy little.
                         return mvcc::CollectGarbage(*stores_.backend(), /*everything=*/false,
                                                     WorkControl(canceled));
                       });
  }
}

bool StoreJobs::IsCollectionDue() {
  const auto stored = static_cast<int64_t>(stores_.backend()->ValueLogBytes());
  const int64_t live = store_.published_record_bytes();
  // A collection during a compaction would copy values that are about to become garbage, so it
  // waits. That takes no further space, except for new writes. Without a limit on those,
  // compactions that follow each other without a pause would let the value log grow forever.
  const bool compacting = store_.published_compacting();
  stored_before_compaction_ = compacting ? std::min(stored_before_compaction_, stored) : stored;
  if (compacting && stored - stored_before_compaction_ <= stored_before_compaction_ / 8) {
    return false;
  }
  // A lower share would save disk space, but copy the live values more often. The minimum keeps a
  // small store from being rewritten again and again for a few bytes.
  return stored - live >= std::max(c_.options.garbage_bytes_min, live / 2);
}

// Space now matters more than the cost of copying, so `everything` also rewrites the segments with
// little garbage. Defragment() does the same, because its caller expects all space back.
Status StoreJobs::CollectForSpace(Canceled& canceled) {
  Status status =
      mvcc::CollectGarbage(*stores_.backend(), /*everything=*/true, WorkControl(canceled));
  if (absl::IsResourceExhausted(status)) {
    // A collection copies the live values before it frees anything. On a full disk it can therefore
    // proceed only with the ballast's space.
    c_.shared.disk.needs_ballast.store(true);
  }
  c_.shared.disk.collecting.store(false);
  return status;
}

void StoreJobs::CheckpointIndexAtShutdown() {
  if (const mvcc::Store::IndexLag lag = store_.index_lag();
      lag.changes <= lag.size / kIndexPartAtStop) {
    return;
  }
  const MonoTime end = c_.clock.Now() + kShutdownCheckpointTimeMax;
  const WorkControl in_time = WorkControl::While([&] { return c_.clock.Now() < end; });
  if (const Status saved = store_.WriteIndexCheckpoint(in_time, c_.random); !saved.ok()) {
    MS_LOG(kInfo, "did not write the index checkpoint; the next startup will be slower")
        .Error(Message(saved));
  }
}

Reply StoreJobs::HashFailed(const Status& status) const {
  if (absl::IsCancelled(status)) {
    return {.error = Error::kCanceled};
  }
  MS_LOG(kError, "failed to hash the store").Error(Message(status));
  return {.error = Error::kInternal};
}

void StoreJobs::Defragment(Responder responder) {
  Run(std::move(responder), [this](Canceled& canceled) {
    const MonoTime start = c_.clock.Now();
    defragmenting_.fetch_add(1);
    defrag_inflight_.Set(1);
    const std::string dir = stores_.dir();
    MS_LOG(kInfo, "defragmenting").Str("path", dir);
    MS_FAILPOINT(defragBeforeCopy);
    const Status status =
        mvcc::CollectGarbage(*stores_.backend(), /*everything=*/true, WorkControl(canceled));
    // Several requests can run at once, and only the last one may clear the gauge.
    if (defragmenting_.fetch_sub(1) == 1) {
      defrag_inflight_.Set(0);
    }
    const auto took = c_.clock.Now() - start;
    defrag_seconds_.Observe(Seconds(took));
    if (status.ok()) {
      MS_LOG(kInfo, "finished defragmenting directory").Str("path", dir).Duration("took", took);
      return CurrentReply(c_.shared);
    }
    if (canceled.load()) {
      MS_LOG(kInfo, "stopped defragmenting: this store is no longer in use").Str("path", dir);
      return Reply{.error = Error::kCanceled};
    }
    MS_LOG(kError, "failed to defragment").Error(Message(status));
    return Reply{.error = Error::kInternal};
  });
}

void StoreJobs::Hash(Responder responder) {
  Run(std::move(responder), [this](Canceled& canceled) {
    const MonoTime start = c_.clock.Now();
    StatusOr<uint32_t> hash = store_.View().HashAll(WorkControl(canceled));
    hash_seconds_.Observe(Seconds(c_.clock.Now() - start));
    return hash.ok() ? CurrentReply(c_.shared, HashResult{*hash}) : HashFailed(hash.status());
  });
}

bool IsHashDue(int64_t keys, int64_t previous, int64_t revision) {
  // Hash when the revision crosses a multiple of the period. Rounding to a power of two keeps those
  // multiples in place while the number of keys changes. A store with up to about kEntriesToHashMax
  // keys is cheap enough to hash at every compaction.
  const auto period = static_cast<int64_t>(std::bit_floor(static_cast<uint64_t>(keys)));
  return period <= kEntriesToHashMax || revision / period != previous / period;
}

// Starts a job that hashes the store at a compaction, for the corruption check between members.
// Skips the hash if too many such jobs are pending, which cannot cause a false alarm. If a peer
// later requests the missing hash, HashKv() computes a new one with a different compact revision.
// The peer never compares hashes whose compact revisions differ.
void StoreJobs::HashCompaction(CompactionBegun begun) {
  // With the feature gate CompactHashCheck, every compaction is hashed, as in etcd.
  if (!c_.options.compact_hash_check &&
      !IsHashDue(begun.after.UsageOfPrefix("").keys, begun.previous, begun.revision)) {
    return;
  }
  if (entries_to_hash_.load() >= kEntriesToHashMax) {
    MS_LOG(kInfo, "skipped the hash for a compaction because an earlier hash is still running")
        .Num("compact-revision", begun.revision);
    return;
  }
  // The generation keeps a hash of a faulty store from being saved after that store's replacement.
  const uint64_t generation = compaction_hashes_.generation();
  const int64_t entries = store_.index_lag().size;
  entries_to_hash_ += entries;
  // Suspend the read view with Hold() while the job is queued, possibly behind long client jobs. An
  // active ReadView would keep outdated parts of the key index in memory for that whole time.
  const bool taken = c_.maintenance_pool.TrySubmit(
      [this, generation, entries, canceled = FollowStore(), held = begun.after.Hold(begun.previous),
       revision = begun.revision, previous = begun.previous]() mutable {
        StatusOr<mvcc::ReadView> view = std::exchange(held, {}).Resume();
        if (!view.ok()) {
          entries_to_hash_ -= entries;
          MS_LOG(kInfo, "skipped the hash for a compaction because it was queued for too long")
              .Num("compact-revision", revision);
          return;
        }
        // The hash covers the versions that this compaction deletes, so the deletion must wait.
        const std::shared_ptr<const void> delay = view->DelayRemoval();
        const StatusOr<mvcc::ReadView::KvHash> hash =
            std::move(*view).HashKvWith(revision, previous, WorkControl(*canceled));
        entries_to_hash_ -= entries;
        if (!hash.ok()) {
          HashFailed(hash.status());
          return;
        }
        compaction_hashes_.Store(*hash, generation);
        MS_LOG(kInfo, "storing new hash")
            .Unsigned("hash", hash->hash)
            .Num("compact-revision", revision)
            .Num("revision", hash->hash_revision);
      });
  if (!taken) {
    entries_to_hash_ -= entries;
    MS_LOG(kWarn, "skipped the hash for a compaction because the maintenance pool is full");
  }
}

void StoreJobs::HashKv(int64_t revision, Responder responder) {
  Run(std::move(responder), [this, revision](Canceled& canceled) {
    // As in etcd, a hash that was computed at a compaction is reused, which saves reading the
    // store.
    if (const auto stored = compaction_hashes_.Find(revision)) {
      Reply reply = CurrentReply(c_.shared, *stored);
      // The revision in SharedState is updated after the hash job has been started, so it could
      // still be below the hashed revision.
      reply.revision = store_.View().revision();
      return reply;
    }
    const MonoTime start = c_.clock.Now();
    mvcc::ReadView view = store_.View();
    const int64_t newest = view.revision();
    StatusOr<ErrorOr<mvcc::ReadView::KvHash>> hash =
        std::move(view).HashKv(revision, WorkControl(canceled));
    hash_rev_seconds_.Observe(Seconds(c_.clock.Now() - start));
    if (!hash.ok()) {
      return HashFailed(hash.status());
    }
    Reply reply{.error = hash->error(), .revision = newest};
    if (hash->ok()) {
      reply.body = **hash;
    }
    return reply;
  });
}

}  // namespace mainstay::member
