// server::StoreJobs: work that grows with the store. Clients ask for defragmentation and hashes;
// saving the index and giving back space begin by themselves.
//
// Invariants  I1 no job goes on with a store that is faulty or has been replaced. A client's job
//                begins again on the new store.
// Threads     Any; the work runs on the pool. Tick(): "timer". Stop(): the owner.
// Errors      kTooManyRequests if the pool is full, kStopped, kStoreFault, kInternal if the engine
//             fails.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string_view>

#include "absl/functional/any_invocable.h"

#include "base/common/metrics.h"
#include "member/apply/compaction_hashes.h"
#include "member/datadir/store_registry.h"
#include "member/request/reply.h"
#include "member/state/shared_state.h"
#include "member/state/tracked_pool.h"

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
  // Does nothing while the hashes of earlier compactions have many rows left to read.
  void HashCompaction(CompactionBegun begun);
  // About once a second.
  void Tick(MonoTime now);
  // Waits for the requests that run, and answers the others with kStopped.
  void Stop();
  // On the caller's thread, for some seconds at the most.
  void CheckpointIndexAtShutdown();

  bool defragmenting() const { return defragmenting_.load() > 0; }
  CompactionHashes& compaction_hashes() { return compaction_hashes_; }

 private:
  // Is set when the jobs that share it are to end early.
  using Canceled = std::atomic<bool>;
  using ClientJob = absl::AnyInvocable<Reply(Canceled&)>;

  // Cancels the jobs of a store that is no longer of use, and returns the flag for a job that is
  // about to begin. That is set already if there is no store to work on.
  std::shared_ptr<Canceled> FollowStore();
  // Runs `work` unless that chore is under way or has just failed.
  void StartBackgroundJob(std::atomic<MonoTime>& next,
                  MonoTime now,
                  std::string_view failure,
                  absl::AnyInvocable<Status(Canceled&)> work);
  Reply HashFailed(const Status& status) const;
  void Run(Responder responder, ClientJob work);
  Reply RunOnHealthyStore(ClientJob& work);
  Responder TakeResponder(uint64_t job);

  const Params p_;
  Gauge& defrag_inflight_;
  Histogram& defrag_seconds_;
  Histogram& hash_seconds_;
  Histogram& hash_rev_seconds_;
  CompactionHashes compaction_hashes_;
  std::atomic<int64_t> entries_to_hash_{0};  // by HashCompaction()'s jobs that have not ended
  std::atomic<int> defragmenting_{0};
  std::atomic<bool> stopping_{false};
  // When each chore may begin again; kNever while it runs.
  std::atomic<MonoTime> next_index_checkpoint_{MonoTime(0)}, next_garbage_collection_{MonoTime(0)};
  Mutex mu_;
  std::shared_ptr<Canceled> canceled_ ABSL_GUARDED_BY(mu_) = std::make_shared<Canceled>(false);
  uint64_t installs_ ABSL_GUARDED_BY(mu_) = 0;  // SharedState::installs when `canceled_` was made
  uint64_t last_job_ ABSL_GUARDED_BY(mu_) = 0;
  std::map<uint64_t, Responder> waiting_ ABSL_GUARDED_BY(mu_);
  TrackedPool pool_;
};

}  // namespace mainstay::server
