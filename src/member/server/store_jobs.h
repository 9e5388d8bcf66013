// member::StoreJobs runs operations whose duration grows with the size of the store. Clients
// request defragmentation and hashes. Two other jobs start automatically: saving the in-memory key
// index to disk, and garbage collecting the value log.
//
// Invariants  I1 A job is canceled when the store is found damaged or diverged ("faulty"), or when
//                a snapshot replaces the store. A client's job then restarts on the new store, if
//                there is one.
// Threads     The jobs run on a worker pool. Tick() runs on the timer thread, and only the owner
//             calls Stop(). The other methods are thread-safe.
// Errors      A client's job fails with kTooManyRequests if the pool is full, with kStopped during
//             shutdown, with kStoreFault if the store is faulty, and with kInternal if the backend
//             fails.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string_view>

#include "absl/functional/any_invocable.h"

#include "base/env/tracked_pool.h"
#include "member/apply/compaction_hashes.h"
#include "member/context/context.h"
#include "member/datadir/store_registry.h"
#include "member/request/reply.h"
#include "member/server/waiting_responders.h"

namespace mainstay::member {

// Returns true if a store with `keys` keys is hashed at the compaction from `previous` to
// `revision`. A hash reads every key and delays the compaction, so a large store takes one only
// after about as many revisions as it has keys. The result depends only on replicated state,
// because members can compare their hashes only if they choose the same compactions.
bool IsHashDue(int64_t keys, int64_t previous, int64_t revision);

class StoreJobs {
 public:
  StoreJobs(const Context& context, StoreRegistry& stores, const mvcc::Store& store);

  // These implement the Server methods of the same names.
  void Defragment(Responder responder);
  void Hash(Responder responder);
  void HashKv(int64_t revision, Responder responder);
  // Computes the hash of the store at a compaction, and saves it for later comparison with other
  // members. The compaction deletes no data until the hash is done. Does nothing if no hash is due
  // (see IsHashDue()), or if too much hashing for earlier compactions is still pending.
  void HashCompaction(CompactionBegun begun);
  // Starts the background jobs that are due. One job saves the key index to disk, and the other
  // garbage collects the files that hold values. Called about once per second.
  void Tick(MonoTime now);
  // Cancels the running jobs, waits for them to exit, and fails all pending requests with kStopped.
  // A job of HashCompaction() is canceled too, but only the owner of the pool waits for it.
  void Stop();
  // Saves the in-memory key index to disk to speed up the next startup. Does nothing if the saved
  // index is nearly current. Blocks the calling thread, and gives up after five seconds.
  void CheckpointIndexAtShutdown();

  CompactionHashes& compaction_hashes() { return compaction_hashes_; }

 private:
  // A cancellation flag that is shared by all jobs on the same store.
  using Canceled = std::atomic<bool>;
  using ClientJob = absl::AnyInvocable<Reply(Canceled&)>;

  // Cancels the running jobs if the store was replaced or is faulty, or if the member is stopping.
  // Returns the cancellation flag for a new job, which is already set if there is no usable store.
  std::shared_ptr<Canceled> FollowStore();
  // Submits `work` to the pool, unless the same job is still running or failed recently. `next`
  // holds the earliest time at which the job may start again. `failure` is the message to log if
  // the job fails.
  void StartBackgroundJob(std::atomic<MonoTime>& next,
                          MonoTime now,
                          std::string_view failure,
                          absl::AnyInvocable<Status(Canceled&)> work);
  // Returns true if the value log has enough garbage for an ordinary collection. Tick() calls it.
  bool IsCollectionDue();
  // Frees all garbage of the store, as DiskState::collecting requests.
  Status CollectForSpace(Canceled& canceled);
  Reply HashFailed(const Status& status) const;
  void Run(Responder responder, ClientJob work);
  Reply RunOnHealthyStore(ClientJob& work);

  const Context& c_;
  StoreRegistry& stores_;
  const mvcc::Store& store_;
  Gauge& defrag_inflight_;
  Histogram& defrag_seconds_;
  Histogram& hash_seconds_;
  Histogram& hash_rev_seconds_;
  CompactionHashes compaction_hashes_;
  // The total number of key index entries that the pending HashCompaction() jobs have to hash.
  std::atomic<int64_t> entries_to_hash_{0};
  std::atomic<int> defragmenting_{0};
  std::atomic<bool> stopping_{false};
  // The earliest times at which the two background jobs may start again. While a job is running,
  // its time is kNever, which prevents a second start.
  std::atomic<MonoTime> next_index_checkpoint_{MonoTime(0)}, next_garbage_collection_{MonoTime(0)};
  // The smallest size of the value log since Tick() last saw no compaction.
  int64_t stored_before_compaction_ = INT64_MAX;
  Mutex mu_;
  std::shared_ptr<Canceled> canceled_ ABSL_GUARDED_BY(mu_) = std::make_shared<Canceled>(false);
  // The number of installed snapshots (SharedState::installs) at the last FollowStore() call. If
  // the number has changed, a snapshot has replaced the store since that call.
  uint64_t installs_ ABSL_GUARDED_BY(mu_) = 0;
  WaitingResponders waiting_;
  TrackedPool pool_;
};

}  // namespace mainstay::member
