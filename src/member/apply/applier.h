// Applier is the only writer of the store. It applies committed Raft entries in order, writes their
// changes to the backend in batches, publishes each batch to readers and watchers, and replies to
// the waiting requests.
//
// Role        RaftDriver supplies the committed entries. The applier updates the MVCC store,
//             leases, auth state, membership and alarms. StateMachine defines the effect of each
//             request.
// Invariants  I1 Each entry is applied exactly once, in order and without gaps.
//             I2 The effect of an entry depends only on the entry and on the state before it.
//             I3 Each batch goes through these steps in order: write to the backend, pass the watch
//                events to watch::Hub, make the changes visible to readers, advance the applied
//                index, send the replies. A client that has its reply can therefore read its write,
//                and a client that has read a revision can watch from it.
//             I4 Every entry advances the applied index in the backend, even if it changes nothing
//                else. A flush then covers it, so that the WAL before it can be deleted.
//             I5 No client learns of a revocation, or of a change to users, alarms or members,
//                before readers see the keys as of that entry.
// Threads     RunOnce(), HasMore() and NextWake() run on the apply thread. The owner calls
//             FailAll() after that thread has stopped. The other methods are thread-safe, unless
//             they say otherwise.
// Errors      A malformed entry has no effect. An unknown request type or a backend failure is
//             fatal, and no later entry is applied.
//             While a damaged or diverged store is being replaced, the applier fails all waiting
//             requests. It saves the committed entries and later applies them to the new store.
// Limits      A batch is bounded by kBatchBytesMax and kBatchEntriesMax. Compaction runs in steps
//             between the batches, at the pace that CompactionPace sets.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/executor.h"
#include "member/apply/apply_metrics.h"
#include "member/apply/compaction_hashes.h"
#include "member/apply/expansion_guard.h"
#include "member/apply/revocation_barrier.h"
#include "member/apply/state_hash.h"
#include "member/apply/state_machine.h"
#include "member/context/context.h"
#include "member/control/compaction_pace.h"
#include "member/datadir/pinned_state.h"
#include "member/datadir/store_registry.h"
#include "member/replication/raft_driver.h"
#include "member/space/space_state.h"
#include "member/state/shared_state.h"
#include "store/watch/hub.h"

namespace mainstay::member {

// What the applier reports to the rest of the member. All methods run on the apply thread.
class ApplyEvents {
 public:
  virtual ~ApplyEvents() = default;
  // A write has taken the store beyond its quota.
  virtual void OnOverQuota() = 0;
  virtual void OnCompactionBegun(CompactionBegun begun) = 0;
  // The applier is about to apply `entry`, which publishes a member's client URLs. The first such
  // entry determines the lineage ID, which should be on disk before the entry takes effect. A
  // restart does not apply a flushed entry again, so the member could no longer compute the ID
  // after a crash. It could not tell its lineage from another until it had copied the ID from a
  // peer, or had made up a new one.
  virtual void BeforePublish(std::string_view entry) = 0;
  virtual void OnMembersChanged() = 0;
  // This member has been removed from the cluster.
  virtual void OnRemoved() = 0;
  // A write to the backend has failed, and the member is about to stop with `error`.
  virtual void OnStoreFailed(const Status& error) = 0;
  virtual void OnFaultyStoreReplaced() = 0;
};

class Applier : public Task {
 public:
  struct Params {
    RaftDriver& driver;
    StoreRegistry& stores;
    StateMachine state;
    watch::Hub& hub;
    raft::EntryId applied;       // The last applied entry, as recorded in the store at startup.
    RequestMark last_request;    // The last request up to `applied`, if it is known.
    raft::ConfState conf_state;  // The Raft configuration as of `applied`.
    SpaceState& space;
  };
  Applier(const Context& context, ApplyEvents& events, Params params);

  bool RunOnce() override;
  MonoTime NextWake() const override;
  bool HasMore() const override {
    return !pending_.empty() && !conf_wait_ && !expansion_.waiting() && !RepliesPileUp();
  }

  // Returns a consistent view of the member's whole state, as readers currently see it. The view
  // stays valid and unchanged while later entries are applied.
  PinnedState Pin() const;
  RevocationBarrier& revocations() { return revocations_; }
  bool is_learner() const { return is_learner_.load(std::memory_order_relaxed); }
  // Returns the term and the Raft configuration as of `index`. Returns nullopt if a snapshot with a
  // higher index has replaced the store. `index` must not exceed the applied index, and must not be
  // lower than in the previous call. Only one thread may call this at a time.
  std::optional<raft::SnapshotMeta> MetaAt(Index index);
  // Returns the checksums of this member's state at recent Raft indexes, which members compare to
  // detect divergence (see state_hash.h). The result covers all changes that are visible to
  // readers.
  HashSamples hash_samples() const;
  // Fails all requests that are waiting in the applier with `error`.
  void FailAll(Error error);

  // A batch ends once its changes have this size. A larger batch would need fewer writes to the
  // backend, but would take more memory and delay its first reply.
  static constexpr size_t kBatchBytesMax = 1 << 20;
  // Maximum number of Raft entries in one batch. Replies are sent only at the end of a batch, so a
  // larger batch would leave the network threads and the clients idle for too long.
  static constexpr size_t kBatchEntriesMax = 128;

 private:
  struct PendingReply {
    Waiter waiter;
    Reply reply;
  };
  // A configuration change that the applier has passed to RaftDriver. The applier pauses until the
  // Raft core has applied the change.
  struct ConfWait {
    ApplyItem item;
    raft::ConfChange effect;
    membership::Change change;
    Error refusal = Error::kOk;
  };

  void HandleItem(ApplyItem&& item);
  void HandleReads(std::unique_ptr<ReadBatch> reads);
  void HandleLeadership(bool leads, Term term);
  void HandleEntry(ApplyItem&& item);
  void StartOfTerm(Term term);
  // Applies a normal, non-empty Raft entry. Returns true if the entry disarmed a CORRUPT alarm. The
  // caller must then discard the past state checksums with StateHash::Forget(). Otherwise the
  // members would find the old mismatch again and raise a new alarm.
  bool ApplyRequest(ApplyItem& item);
  // Does the work that `effects` asks for. Applying the request began at `start` and lasted `took`.
  void FollowUp(ApplyEffects& effects, MonoTime start, std::chrono::nanoseconds took);
  // Keeps `reply`, the result of a request of `kind`, until the batch is published. If
  // `awaits_removal` is true, keeps it until the compaction has ended. REQUIRES: item.waiter.
  void QueueReply(ApplyItem& item, uint32_t kind, Reply&& reply, bool awaits_removal);
  // Keeps clients from seeing the effect of a request of `kind` before they can see the keys that
  // go with it.
  void OrderBehindKeys(uint32_t kind);
  void TrackCompaction(MonoTime now);
  void WarnOfSlowApply(const DecodedEntry& entry, Index index, std::chrono::nanoseconds took);
  void StopAt(ApplyItem& item, Status why);

  // Defined in applier_conf.cc.
  void BeginConf(ApplyItem&& item);
  bool FinishConf();
  void ApplyMembership(const ConfWait& wait, const raft::ConfState& state);

  // Defined in applier_install.cc.
  void Install(PreparedStore& prepared);
  // Moves the store, users, leases and members out of `prepared`, and makes them visible to
  // readers.
  void AdoptState(PreparedStore& prepared);
  // Park() replaces the main loop while a faulty store waits for its replacement, and moves the
  // committed entries to `parked_`. Unpark() queues them again for the new store.
  bool Park();
  void Unpark();

  // Writes the current batch to the backend, makes its changes visible to readers and watchers, and
  // sends its replies.
  void Commit();
  bool Write(raft::EntryId at);
  void Publish();
  // Publishes the applied index, term, revision and store size to the other threads.
  void PublishProgress();
  void SendReplies();
  void CompleteReads(std::vector<PendingRead>& reads);
  void FailWaiting(Error error);
  // Returns true if the step has made progress.
  bool CompactStep(MonoTime now);
  // Counts a large result in `reply_bytes_` until an event loop has taken it over.
  void ChargeReply(Reply& reply);
  bool RepliesPileUp() const { return *reply_bytes_ > c_.options.budgets.reply_bytes; }
  // Returns true if the current batch must take no further entry.
  bool Full() const;
  // Updates the learner flag, the metrics and other state that is derived from the membership.
  // Called at startup, after a membership change, and after a snapshot is installed.
  void OnClusterChanged();

  // ---- Constant or thread-safe
  const Context& c_;
  ApplyEvents& listener_;
  Params p_;
  std::atomic<bool> is_learner_{false};
  ApplyMetrics metrics_;
  // Delays the news that a lease is gone until readers see that its keys are gone too (I5). A
  // client could otherwise hear that a lock's lease has ended, and still find the lock held.
  RevocationBarrier revocations_;

  // ---- Used only on the apply thread
  std::shared_ptr<backend::Backend> backend_;  // The backend of the current store.
  std::vector<ApplyItem> popped_;
  std::deque<ApplyItem> pending_;
  std::optional<ConfWait> conf_wait_;
  // Holds back an entry that writes far more than its own size, such as a range delete, until the
  // disk has space for it. A committed entry cannot be refused, so the failed write would otherwise
  // stop the member, and again after every restart.
  ExpansionGuard expansion_{c_, p_.stores, p_.state.store};
  // The last entry applied. Its changes may still be in `batch_` and not yet in the backend.
  raft::EntryId last_;
  RequestMark last_request_ = p_.last_request;
  raft::EntryId written_;  // The last entry written to the backend.
  StateHash hash_;  // The running checksum of all changes up to and including the entry `last_`.
  // Committed entries that arrived while the store was damaged or diverged. They are applied once
  // the store has been replaced by a peer's copy.
  std::deque<ApplyItem> parked_;
  Term leads_term_;  // The term in which this member is the leader, or 0 if it is not the leader.
  // True if the cluster has had more than one voter at any time since startup. Only then can a
  // deposed leader still be renewing leases. So only then does a new leader add a grace period
  // before it expires leases (see StartOfTerm()).
  bool saw_other_voters_ = false;
  backend::WriteBatch batch_;
  size_t batch_entries_ = 0;
  // The entry that is being applied, and its first change in `batch_` that `hash_` lacks.
  raft::EntryId applying_;
  size_t unhashed_from_ = 0;
  // The memory of the results that no event loop has taken over yet, and when to look at it again.
  const std::shared_ptr<std::atomic<size_t>> reply_bytes_ =
      std::make_shared<std::atomic<size_t>>(0);
  MonoTime recheck_replies_at_ = kNever;
  std::vector<PendingReply> pending_replies_;
  std::vector<PendingRead> reads_ready_;
  std::multimap<uint64_t, std::vector<PendingRead>> reads_waiting_;  // Keyed by read index.
  // Replies to Compact requests that have `physical` set. They are held until the compaction has
  // removed the old revisions.
  std::vector<PendingReply> physical_waiting_;
  raft::ConfState conf_state_;
  bool conf_state_changed_ = false;
  CompactionPace compaction_pace_;
  MonoTime next_compaction_step_{0};
  MonoTime compaction_began_{0};
  int64_t compaction_memory_max_ = 0;  // Entries wait for the compaction while the index is larger.
  std::vector<CompactionBegun> compactions_begun_;  // The compactions started by the current batch.
  bool compacting_ = false;
  ReplyBatch replies_;

  // ---- Shared with other threads under `pin_mu_`
  mutable Mutex pin_mu_;
  raft::EntryId pinned_applied_ ABSL_GUARDED_BY(pin_mu_);
  StateHash pinned_hash_ ABSL_GUARDED_BY(pin_mu_);
  std::shared_ptr<const raft::ConfState> pinned_conf_ ABSL_GUARDED_BY(pin_mu_);
  // The term as of recent Raft indexes, for MetaAt(). Each key is the last index of a write batch
  // that changed the term. That is exact enough, because MetaAt() is asked only for flushed
  // indexes, which end a batch. The map is never empty.
  std::map<uint64_t, Term> term_starts_ ABSL_GUARDED_BY(pin_mu_);
  // The Raft configuration as of recent Raft indexes, for MetaAt(). Each key is the last index of a
  // write batch that changed the configuration. The map is never empty.
  std::map<uint64_t, std::shared_ptr<const raft::ConfState>> conf_history_ ABSL_GUARDED_BY(pin_mu_);
};

}  // namespace mainstay::member
