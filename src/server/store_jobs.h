// server::StoreJobs: requests whose work grows with the store: defragmentation and hashes.
//
// Threads  Any; the work runs on the pool. Stop(): the owner.
// Errors   kTooManyRequests if the pool is full, kStopped, kInternal if the engine fails.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>

#include "absl/functional/any_invocable.h"

#include "apply/compaction_hashes.h"
#include "common/metrics.h"
#include "request/reply.h"
#include "request/shared_state.h"
#include "request/tracked_pool.h"
#include "storage/store_registry.h"

namespace mainstay::server {

class StoreJobs {
 public:
  struct Params {
    Clock& clock;
    MetricRegistry& metrics;
    const SharedState& shared;
    StoreRegistry& stores;
    const mvcc::Store& store;
    WorkPool& pool;  // must drop its work before this object goes
  };
  explicit StoreJobs(Params params);

  void Defragment(Responder responder);
  void Hash(Responder responder);
  void HashKv(int64_t revision, Responder responder);
  // Keeps the hash at a compaction for later comparisons. No row is removed until that is done.
  void HashCompaction(CompactionBegun begun);
  // Waits for the requests that run, and answers the others with kStopped.
  void Stop();

  bool defragmenting() const { return defragmenting_.load() > 0; }
  CompactionHashes& compaction_hashes() { return compaction_hashes_; }

 private:
  void Run(Responder responder, absl::AnyInvocable<Reply()> work);
  Responder TakeResponder(uint64_t job);

  const Params p_;
  Gauge& defrag_inflight_;
  Histogram& defrag_seconds_;
  Histogram& hash_seconds_;
  Histogram& hash_rev_seconds_;
  CompactionHashes compaction_hashes_;
  std::atomic<int> defragmenting_{0};
  std::atomic<bool> stops_{false};
  Mutex mu_;
  uint64_t last_job_ ABSL_GUARDED_BY(mu_) = 0;
  std::map<uint64_t, Responder> waiting_ ABSL_GUARDED_BY(mu_);
  TrackedPool pool_;
};

}  // namespace mainstay::server
