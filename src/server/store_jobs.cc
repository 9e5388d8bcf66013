#include "server/store_jobs.h"

#include <string>
#include <utility>

#include "common/log.h"
#include "server/sequence.h"

namespace mainstay::server {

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

// The responder stays here, because a pool drops its work without a word when it is closed.
void StoreJobs::Run(Responder responder, absl::AnyInvocable<Reply()> work) {
  uint64_t job = 0;
  {
    MutexLock lock(mu_);
    job = ++last_job_;
    waiting_.emplace(job, std::move(responder));
  }
  auto answer = [this, job, work = std::move(work)]() mutable { TakeResponder(job).Send(work()); };
  if (stops_.load() || !pool_.TrySubmit(std::move(answer))) {
    TakeResponder(job).Send(stops_.load() ? Error::kStopped : Error::kTooManyRequests);
  }
}

Responder StoreJobs::TakeResponder(uint64_t job) {
  MutexLock lock(mu_);
  auto node = waiting_.extract(job);
  return node.empty() ? Responder() : std::move(node.mapped());
}

void StoreJobs::Stop() {
  stops_.store(true);  // a running defragmentation ends early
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

void StoreJobs::Defragment(Responder responder) {
  Run(std::move(responder), [this] {
    const MonoTime start = p_.clock.Now();
    defragmenting_.fetch_add(1);
    defrag_inflight_.Set(1);
    const std::string dir = p_.stores.dir();
    MS_LOG(kInfo, "defragmenting").Str("path", dir);
    // A snapshot may replace the store meanwhile: this one then stays until it is done.
    const Status status = p_.stores.backend()->CompactAll(&stops_);
    if (defragmenting_.fetch_sub(1) == 1) {
      defrag_inflight_.Set(0);
    }
    const auto took = p_.clock.Now() - start;
    defrag_seconds_.Observe(Seconds(took));
    if (status.ok()) {
      MS_LOG(kInfo, "finished defragmenting").Str("path", dir).Duration("took", took);
      return CurrentReply(p_.shared);
    }
    if (stops_.load()) {
      MS_LOG(kInfo, "stopped defragmenting: this member ends").Str("path", dir);
      return Reply{.error = Error::kStopped};
    }
    MS_LOG(kError, "failed to defragment").Error(Message(status));
    return Reply{.error = Error::kInternal};
  });
}

void StoreJobs::Hash(Responder responder) {
  Run(std::move(responder), [this] {
    const MonoTime start = p_.clock.Now();
    StatusOr<uint32_t> hash = p_.store.View().HashAll();
    hash_seconds_.Observe(Seconds(p_.clock.Now() - start));
    if (!hash.ok()) {
      MS_LOG(kError, "failed to hash the store").Error(Message(hash.status()));
      return Reply{.error = Error::kInternal};
    }
    Reply reply = CurrentReply(p_.shared);
    reply.body = HashResult{*hash};
    return reply;
  });
}

// If the pool is full no hash is kept, and HashKV computes one with the new watermark.
void StoreJobs::HashCompaction(CompactionBegun begun) {
  const uint64_t generation = compaction_hashes_.generation();
  const bool taken = p_.pool.TrySubmit([this, generation, begun = std::move(begun)] {
    const StatusOr<mvcc::ReadView::KvHash> hash =
        begun.after.HashKvWith(begun.revision, begun.previous);
    if (!hash.ok()) {
      MS_LOG(kError, "failed to hash the store at a compaction").Error(Message(hash.status()));
      return;
    }
    compaction_hashes_.Store(*hash, generation);
    MS_LOG(kInfo, "storing new hash")
        .Unsigned("hash", hash->hash)
        .Num("compact-revision", begun.revision)
        .Num("revision", hash->hash_revision);
  });
  if (!taken) {
    MS_LOG(kWarn, "the store is not hashed at a compaction: the pool is full");
  }
}

void StoreJobs::HashKv(int64_t revision, Responder responder) {
  Run(std::move(responder), [this, revision] {
    if (const auto stored = compaction_hashes_.Find(revision)) {
      Reply reply = CurrentReply(p_.shared);
      reply.revision = p_.store.View().revision();
      reply.body = HashKvResult{stored->hash, stored->compact_revision, stored->hash_revision};
      return reply;
    }
    const MonoTime start = p_.clock.Now();
    const mvcc::ReadView view = p_.store.View();
    StatusOr<ErrorOr<mvcc::ReadView::KvHash>> hash = view.HashKv(revision);
    hash_rev_seconds_.Observe(Seconds(p_.clock.Now() - start));
    if (!hash.ok()) {
      MS_LOG(kError, "failed to hash the store").Error(Message(hash.status()));
      return Reply{.error = Error::kInternal};
    }
    Reply reply = Reply{.error = hash->error()};
    reply.revision = view.revision();
    if (hash->ok()) {
      reply.body = HashKvResult{(*hash)->hash, (*hash)->compact_revision, (*hash)->hash_revision};
    }
    return reply;
  });
}

}  // namespace mainstay::server
