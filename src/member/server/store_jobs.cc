#include "member/server/store_jobs.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/common/log.h"
#include "member/server/sequence.h"

namespace mainstay::server {
namespace {

// The index is saved when this part of it has changed. That bounds what a start replays, and costs
// each write the same at any size.
constexpr int64_t kIndexPart = 8;
constexpr int64_t kIndexChangesMin = 200'000;
constexpr int64_t kIndexPartAtStop = 64;
// Supervisors kill a member that takes ten seconds to stop.
constexpr std::chrono::seconds kShutdownCheckpointTimeMax(5);
// Less dead space is left alone.
constexpr int64_t kGarbageBytesMin = 64 << 20;
constexpr std::chrono::minutes kBackgroundJobRetry(1);
// Each hash at a compaction reads all rows, and delays the removal of rows. A follower that
// catches up meets compactions faster than it can hash a large store.
constexpr int64_t kEntriesToHashMax = 1'000'000;

}  // namespace

StoreJobs::StoreJobs(Params params)
    : p_(params),
      defrag_inflight_(p_.metrics.AddGauge(
          "etcd_disk_defrag_inflight",
          "Whether or not defrag is active on the member. 1 means active, 0 means not.")),
      defrag_seconds_(
          p_.metrics.AddHistogram("etcd_disk_backend_defrag_duration_seconds",
                                  "The latency distribution of backend defragmentation.",
                                  ExponentialBuckets(0.1, 2, 13))),
      hash_seconds_(p_.metrics.AddHistogram("etcd_mvcc_hash_duration_seconds",
                                            "The latency distribution of storage hash operation.",
                                            ExponentialBuckets(0.01, 2, 15))),
      hash_rev_seconds_(
          p_.metrics.AddHistogram("etcd_mvcc_hash_rev_duration_seconds",
                                  "The latency distribution of storage hash by revision operation.",
                                  ExponentialBuckets(0.01, 2, 15))),
      pool_(p_.pool) {}

std::shared_ptr<StoreJobs::Canceled> StoreJobs::FollowStore() {
  MutexLock lock(mu_);
  const uint64_t installs = p_.shared.installs.load();
  const bool usable = !stopping_.load() && p_.shared.repair.store_ok();
  if (std::exchange(installs_, installs) != installs || !usable) {
    canceled_->store(true);  // I1
  }
  if (usable && canceled_->load()) {
    canceled_ = std::make_shared<Canceled>(false);
  }
  return canceled_;
}

Reply StoreJobs::RunOnHealthyStore(ClientJob& work) {
  for (auto canceled = FollowStore(); !canceled->load(); canceled = FollowStore()) {
    Reply reply = work(*canceled);
    FollowStore();  // what has come to its end on a faulty store is no answer either
    if (!canceled->load()) {
      return reply;
    }
  }
  return {.error = stopping_.load() ? Error::kStopped : Error::kStoreFault};
}

// The responder stays here, because a pool drops its work without a word when it is closed.
void StoreJobs::Run(Responder responder, ClientJob work) {
  uint64_t job = 0;
  {
    MutexLock lock(mu_);
    job = ++last_job_;
    waiting_.emplace(job, std::move(responder));
  }
  auto run_and_respond = [this, job, work = std::move(work)]() mutable {
    TakeResponder(job).Send(RunOnHealthyStore(work));
  };
  if (stopping_.load() || !pool_.TrySubmit(std::move(run_and_respond))) {
    TakeResponder(job).Send(stopping_.load() ? Error::kStopped : Error::kTooManyRequests);
  }
}

Responder StoreJobs::TakeResponder(uint64_t job) {
  MutexLock lock(mu_);
  auto node = waiting_.extract(job);
  return node.empty() ? Responder() : std::move(node.mapped());
}

void StoreJobs::Stop() {
  stopping_.store(true);
  FollowStore();  // what runs ends early
  pool_.Close();
  std::map<uint64_t, Responder> dropped;
  {
    MutexLock lock(mu_);
    dropped.swap(waiting_);
  }
  for (auto& [job, responder] : dropped) {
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
    next = failed ? p_.clock.Now() + kBackgroundJobRetry : MonoTime(0);
  });
  if (!taken) {
    next = now;
  }
}

void StoreJobs::Tick(MonoTime now) {
  if (FollowStore()->load()) {
    return;
  }
  if (const mvcc::Store::IndexLag lag = p_.store.index_lag();
      lag.changes >= std::max(kIndexChangesMin, lag.size / kIndexPart)) {
    StartBackgroundJob(next_index_checkpoint_, now, "failed to save the key index; a start would take longer",
               [this](Canceled& canceled) {
                 return p_.store.WriteIndexCheckpoint([&] { return !canceled.load(); });
               });
  }
  // Records are copied less often if a compaction that is under way is waited for.
  const auto stored = static_cast<int64_t>(p_.stores.backend()->ValueLogBytes());
  const int64_t live = p_.store.published_logical_bytes();
  if (stored - live >=
      std::max(kGarbageBytesMin, live / 4 * (p_.store.published_compacting() ? 3 : 2))) {
    StartBackgroundJob(next_garbage_collection_, now, "failed to give back the space of compacted records",
               [this](Canceled& canceled) {
                 return mvcc::CollectGarbage(*p_.stores.backend(), /*everything=*/false, &canceled);
               });
  }
}

void StoreJobs::CheckpointIndexAtShutdown() {
  if (const mvcc::Store::IndexLag lag = p_.store.index_lag();
      lag.changes <= lag.size / kIndexPartAtStop) {
    return;
  }
  const MonoTime end = p_.clock.Now() + kShutdownCheckpointTimeMax;
  if (const Status saved = p_.store.WriteIndexCheckpoint([&] { return p_.clock.Now() < end; }); !saved.ok()) {
    MS_LOG(kInfo, "the next start takes longer: the key index was not saved").Error(Message(saved));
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
    const MonoTime start = p_.clock.Now();
    defragmenting_.fetch_add(1);
    defrag_inflight_.Set(1);
    const std::string dir = p_.stores.dir();
    MS_LOG(kInfo, "defragmenting").Str("path", dir);
    const Status status = mvcc::CollectGarbage(*p_.stores.backend(), /*everything=*/true, &canceled);
    if (defragmenting_.fetch_sub(1) == 1) {
      defrag_inflight_.Set(0);
    }
    const auto took = p_.clock.Now() - start;
    defrag_seconds_.Observe(Seconds(took));
    if (status.ok()) {
      MS_LOG(kInfo, "finished defragmenting").Str("path", dir).Duration("took", took);
      return CurrentReply(p_.shared);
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
    const MonoTime start = p_.clock.Now();
    StatusOr<uint32_t> hash = p_.store.View().HashAll(&canceled);
    hash_seconds_.Observe(Seconds(p_.clock.Now() - start));
    if (!hash.ok()) {
      return HashFailed(hash.status());
    }
    Reply reply = CurrentReply(p_.shared);
    reply.body = HashResult{*hash};
    return reply;
  });
}

// Where no hash is kept, HashKV computes one with the new watermark.
void StoreJobs::HashCompaction(CompactionBegun begun) {
  if (entries_to_hash_.load() >= kEntriesToHashMax) {
    MS_LOG(kInfo, "the store is not hashed at a compaction: an earlier hash is still under way")
        .Num("compact-revision", begun.revision);
    return;
  }
  const uint64_t generation = compaction_hashes_.generation();
  const int64_t entries = p_.store.index_lag().size;
  entries_to_hash_ += entries;
  // Clients can fill the pool with long jobs, so the view is put aside until this job's turn.
  const bool taken = p_.pool.TrySubmit(
      [this, generation, entries, canceled = FollowStore(), held = begun.after.Hold(begun.previous),
       revision = begun.revision, previous = begun.previous]() mutable {
        StatusOr<mvcc::ReadView> view = std::exchange(held, {}).Resume();
        if (!view.ok()) {
          entries_to_hash_ -= entries;
          MS_LOG(kInfo, "the store is not hashed at a compaction: the hash waited for too long")
              .Num("compact-revision", revision);
          return;
        }
        const std::shared_ptr<const void> delay = view->DelayRemoval();
        const StatusOr<mvcc::ReadView::KvHash> hash =
            std::move(*view).HashKvWith(revision, previous, canceled.get());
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
    MS_LOG(kWarn, "the store is not hashed at a compaction: the pool is full");
  }
}

void StoreJobs::HashKv(int64_t revision, Responder responder) {
  Run(std::move(responder), [this, revision](Canceled& canceled) {
    if (const auto stored = compaction_hashes_.Find(revision)) {
      Reply reply = CurrentReply(p_.shared);
      reply.revision = p_.store.View().revision();
      reply.body = HashKvResult{stored->hash, stored->compact_revision, stored->hash_revision};
      return reply;
    }
    const MonoTime start = p_.clock.Now();
    mvcc::ReadView view = p_.store.View();
    const int64_t newest = view.revision();
    StatusOr<ErrorOr<mvcc::ReadView::KvHash>> hash = std::move(view).HashKv(revision, &canceled);
    hash_rev_seconds_.Observe(Seconds(p_.clock.Now() - start));
    if (!hash.ok()) {
      return HashFailed(hash.status());
    }
    Reply reply = Reply{.error = hash->error()};
    reply.revision = newest;
    if (hash->ok()) {
      reply.body = HashKvResult{(*hash)->hash, (*hash)->compact_revision, (*hash)->hash_revision};
    }
    return reply;
  });
}

}  // namespace mainstay::server
