// server::Applier: the one writer of the store. Takes committed entries in order, does what each
// says, writes whole batches, shows them, and answers who waits.
//
// Role        Fed by RaftDriver. Writes mvcc, lease, membership and alarms; feeds the watch hub;
//             answers.
// Invariants  I1 entries are applied once each, in order, without a gap.
//             I2 what an entry does depends on it and on the state before it only.
//             I3 per batch, in this order: backend, watch hub, published view, applied index,
//                answers.
//             I4 every kind of entry moves the applied index in the store, with or without a change
//                (case C48).
// Threads     RunOnce(), NextWake(): "apply". FailAll(): the owner, when no thread runs this task.
//             All else: any.
// Errors      A malformed entry has no effect. A request that this version does not know, or a
//             failing backend, is fatal: nothing after it is applied. While
//             a faulty store is replaced nothing is applied either, and waiters fail: entries
//             are kept for the store that is to come.
// Limits      One batch: kBatchBytesMax and kBatchEntriesMax. Compaction works in steps that take
//             at most a fifth of the time.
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
#include "member/apply/state_hash.h"
#include "member/apply/state_machine.h"
#include "member/datadir/pinned_state.h"
#include "member/datadir/store_registry.h"
#include "member/replication/raft_driver.h"
#include "member/state/shared_state.h"
#include "store/watch/hub.h"

namespace mainstay::server {

class Applier : public Task {
 public:
  struct Params {
    const Options& options;
    Clock& clock;
    MetricRegistry& metrics;
    SharedState& shared;
    RaftDriver& driver;
    StoreRegistry& stores;
    StateMachine state;
    watch::Hub& hub;
    raft::EntryId applied;       // found in the store
    raft::ConfState conf_state;  // at `applied`
    std::function<void()> raise_no_space;
    std::function<void(CompactionBegun)> compaction_begun;
    // Is given the payload of an entry that publishes a member's client URLs, before it is applied.
    std::function<void(std::string_view)> before_publish;
    std::function<void()> members_changed;
    std::function<void()> removed;                    // this member itself
    std::function<void(const Status&)> store_failed;  // called before that is raised as fatal
    std::function<void()> faulty_store_replaced;
  };
  explicit Applier(Params params);

  bool RunOnce() override;
  MonoTime NextWake() const override;
  bool HasMore() const override { return !pending_.empty() && !conf_wait_; }
  Cost cost() const override;

  PinnedState Pin() const;
  bool is_learner() const { return is_learner_.load(std::memory_order_relaxed); }
  // Term and configuration at an index between the one given last and the applied one; nullopt if a
  // snapshot has replaced the store since. Any thread, but one at a time.
  std::optional<raft::SnapshotMeta> MetaAt(Index index);
  // How the state hash has grown (state_hash.h), as of the published state.
  HashSamples hash_samples() const;
  // Answers everything that still waits here.
  void FailAll(Error error);

  static constexpr size_t kBatchBytesMax = 1 << 20;
  // Answers wait for the end of their batch: with more the loops, and clients, have nothing to do
  // meanwhile.
  static constexpr size_t kBatchEntriesMax = 128;

 private:
  struct Answer {
    Waiter waiter;
    Reply reply;
  };
  // A conf-change entry whose effect on Raft the driver is working out.
  struct ConfWait {
    ApplyItem item;
    raft::ConfChangeV2 effect;
    membership::Change change;
    bool has_change = false;
    Error refusal = Error::kOk;
  };

  void HandleItem(ApplyItem&& item);
  void HandleReads(std::unique_ptr<ReadBatch> reads);
  void HandleLeadership(bool leads, Term term);
  void HandleEntry(ApplyItem&& item);
  void StartOfTerm(Term term);
  // True if the state hash starts over after this entry.
  bool ApplyRequest(ApplyItem& item);
  void AfterMigrationStep(const ApplyEffects& effects, Term term, MonoTime now);
  void WarnOfSlowApply(const DecodedEntry& entry, Index index, std::chrono::nanoseconds took);
  void StopAt(ApplyItem& item, Status why);

  // applier_conf.cc
  void BeginConf(ApplyItem&& item);
  bool FinishConf();
  void ApplyMembership(const ConfWait& wait, const raft::ConfState& state);

  // applier_install.cc
  void Install(PreparedStore& prepared);
  bool Park();
  void Unpark();

  void Commit();
  bool Write(raft::EntryId at);
  void Publish();
  // Tells the other tasks how far the store is.
  void Announce();
  void AnswerBatch();
  void AnswerReads(std::vector<PendingRead>& reads);
  void FailWaiting(Error error);
  void CompactStep(MonoTime now);
  bool Full() const;
  // Updates everything derived from the membership, after a start, an entry or a snapshot.
  void OnClusterChanged();

  // ---- constant, or self-locking
  Params p_;
  std::atomic<bool> is_learner_{false};
  ApplyMetrics metrics_;

  // ---- "apply"
  std::shared_ptr<backend::Backend> backend_;  // of the store in use
  std::vector<ApplyItem> popped_;
  std::deque<ApplyItem> pending_;
  std::optional<ConfWait> conf_wait_;
  raft::EntryId last_;             // the last entry processed, committed to the backend or not
  raft::EntryId written_;          // the last one in the backend
  StateHash hash_;                 // at last_
  std::deque<ApplyItem> parked_;   // entries behind last_, while a store is awaited
  Term leads_term_;                // 0 = this member does not lead
  bool saw_other_voters_ = false;  // since the start; if not, no other leader can be running
  backend::WriteBatch batch_;
  size_t batch_entries_ = 0;
  std::vector<Answer> answers_;
  std::vector<PendingRead> reads_ready_;
  std::multimap<uint64_t, std::vector<PendingRead>> reads_waiting_;  // by index
  std::vector<Answer> physical_waiting_;  // compactions that wait for the removal
  raft::ConfState conf_state_;
  bool conf_state_changed_ = false;
  MonoTime next_compaction_step_{0};
  MonoTime compaction_began_{0};
  std::vector<CompactionBegun> compactions_begun_;  // in the running batch
  bool compacting_ = false;
  ReplyBatch replies_;

  // ---- guarded
  mutable Mutex pin_mu_;
  raft::EntryId pinned_applied_ ABSL_GUARDED_BY(pin_mu_);
  StateHash pinned_hash_ ABSL_GUARDED_BY(pin_mu_);
  std::shared_ptr<const raft::ConfState> pinned_conf_ ABSL_GUARDED_BY(pin_mu_);
  // From which batch's last index on which term, and which configuration, holds. Never empty.
  std::map<uint64_t, Term> term_starts_ ABSL_GUARDED_BY(pin_mu_);
  std::map<uint64_t, std::shared_ptr<const raft::ConfState>> conf_history_ ABSL_GUARDED_BY(pin_mu_);
};

}  // namespace mainstay::server
