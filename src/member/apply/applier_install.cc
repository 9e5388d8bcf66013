// The part of Applier that replaces the store with one built from a snapshot. Client connections
// stay open. Watchers continue on the new store, unless the old store was damaged or had diverged.
// applier.h states the invariants.
#include <iterator>
#include <utility>

#include "absl/cleanup/cleanup.h"

#include "base/common/check.h"
#include "base/common/failpoint.h"
#include "base/common/log.h"
#include "member/apply/applier.h"
#include "member/replication/snapshot_file.h"
#include "member/space/quota_table.h"

namespace mainstay::member {

// Runs instead of the normal apply loop while a damaged or diverged store waits to be replaced.
// Committed entries are saved in `parked_`, and are applied to the new store later. Clients that
// wait for those entries get a timeout error, because the results are not known yet. Returns true
// if any work was done.
bool Applier::Park() {
  bool any = !c_.shared.repair.apply_stopped();
  if (any) {
    // Check that no applied entry is still waiting in the write batch. The applied index that other
    // threads see must already equal the index of the last applied entry.
    MS_CHECK_EQ(last_.index.value(), c_.shared.applied_index.load());
    c_.shared.repair.Advance(RepairEvent::kApplyStopped);
    c_.shared.timer.Wake();
    // End all watch streams, so that the clients reconnect to another member. This member will
    // deliver no events until it has copied a new store from a peer, which can take minutes.
    //
    // If this store has diverged from the other members, the watchers may have received wrong
    // events. In that case, first cancel the watches with a "compacted" error. That error makes
    // clients reread the current state instead of resuming. It must come first, because an ended
    // stream sends no further responses.
    if (c_.shared.repair.store_diverged()) {
      p_.hub.CancelAllAsCompacted(p_.state.store.revision());
    }
    p_.hub.EndAllStreams(Error::kStoreFault);
  }
  while (!pending_.empty()) {
    any = true;
    ApplyItem item = std::move(pending_.front());
    pending_.pop_front();
    switch (item.kind) {
      case ApplyItem::Kind::kEntry:
        if (item.waiter) {
          replies_.Add(item.waiter->responder, Error::kTimeout);
          item.waiter.reset();
        }
        parked_.push_back(std::move(item));
        break;
      case ApplyItem::Kind::kReads:
        // FailWaiting() fails these reads, because a faulty store must not answer them.
        reads_waiting_.emplace(item.reads->index.value(), std::move(item.reads->reads));
        break;
      case ApplyItem::Kind::kLeadership:
        // A member that has stepped down must stop expiring leases, even now.
        HandleLeadership(item.leads, item.term);
        break;
      case ApplyItem::Kind::kInstall:
        // The remaining items belong after the new store, and are left to the normal loop.
        FailWaiting(Error::kStoreFault);
        Install(*item.prepared);
        return true;
    }
  }
  if (any) {
    FailWaiting(Error::kStoreFault);
  }
  return any;
}

// Resumes applying entries after a damaged or diverged store was replaced. Requeues the entries
// that Park() saved, except for those that the new store already includes.
void Applier::Unpark() {
  std::erase_if(parked_, [this](const ApplyItem& item) { return item.entry.index <= last_.index; });
  parked_.insert(parked_.end(), std::make_move_iterator(pending_.begin()),
                 std::make_move_iterator(pending_.end()));
  pending_ = std::exchange(parked_, {});
  c_.shared.repair.Advance(RepairEvent::kStoreInstalled);
}

namespace {

// Returns true if `installed` lacks quota changes that `old` has, as a snapshot from etcd may.
bool LacksQuotaChanges(const membership::View& installed, const membership::View& old) {
  const auto version_in = [](const membership::View& view) {
    return DecodeQuotaTable(view.quota_table).value_or(QuotaTable()).version;
  };
  return version_in(installed) < version_in(old);
}

void LogApplyingSnapshot(Index applied, const raft::SnapshotMeta& meta) {
  MS_LOG(kInfo, "applying snapshot")
      .Unsigned("current-applied-index", applied.value())
      .Unsigned("incoming-leader-snapshot-index", meta.index.value())
      .Unsigned("incoming-leader-snapshot-term", meta.term.value());
}

void LogAppliedSnapshot(raft::EntryId last, int64_t revision) {
  MS_LOG(kInfo, "applied snapshot")
      .Unsigned("incoming-leader-snapshot-index", last.index.value())
      .Unsigned("incoming-leader-snapshot-term", last.term.value())
      .Unsigned("applied-index", last.index.value())
      .Num("revision", revision);
}

}  // namespace

void Applier::AdoptState(PreparedStore& prepared) {
  const raft::SnapshotMeta& meta = prepared.meta;
  // The lock keeps Pin() from combining parts of the old and the new state.
  MutexLock lock(pin_mu_);
  // Replace the users and roles before the data, so that old permissions never grant access to
  // new data. Also drop all simple auth tokens. The snapshot skips over Raft entries, and a
  // skipped entry may have invalidated a token, for example by changing a password.
  p_.state.users.Adopt(std::move(prepared.users));
  p_.state.logins.Clear();
  // Switch to the new store. The callback passes the new revision to the watch subsystem
  // (`p_.hub`) before readers can see that revision. Otherwise a client could read at the new
  // revision, then start a watch from "now", and receive events that are older than its read.
  std::unique_ptr<mvcc::Store> old = p_.state.store.Exchange(
      std::move(prepared.store), [this](int64_t revision) { p_.hub.Reset(revision); });
  backend_ = std::move(prepared.backend);
  p_.state.lessor.Adopt(*prepared.lessor);
  p_.stores.Replace(prepared.dir, backend_, std::move(old), std::move(prepared.lessor));
  p_.state.cluster.Adopt(*prepared.cluster->view());
  // The `pinned_` fields are the copies that other threads read. The state hash continues from the
  // new store's record, and the histories of terms and configurations begin again, because those of
  // the old store do not cover the entries that the snapshot skips.
  pinned_applied_ = meta.id();
  hash_ = pinned_hash_ = StateHash(backend_->applied());
  pinned_conf_ = std::make_shared<raft::ConfState>(meta.conf_state);
  term_starts_ = {{meta.index.value(), meta.term}};
  conf_history_ = {{meta.index.value(), pinned_conf_}};
}

// The installation may wait long for other threads, so the health check allows it more time. It
// first writes the current batch to the old store and sends its replies. A parked applier skips
// that step, because it has no batch and must not answer reads from its faulty store.
void Applier::Install(PreparedStore& prepared) {
  c_.shared.health.installing = true;
  const absl::Cleanup installed = [this] { c_.shared.health.installing = false; };
  const bool was_parked = c_.shared.repair.apply_stopped();
  if (!was_parked) {
    Commit();
  }
  // After a fatal error, such as a failed write in Commit(), the member is stopping.
  if (c_.shared.fatal.raised()) {
    return;
  }
  MS_FAILPOINT(applyBeforeOpenSnapshot);
  const bool was_faulty = !c_.shared.repair.store_ok();
  const int64_t old_revision = p_.state.store.revision();
  const auto old_cluster = p_.state.cluster.view();
  const raft::SnapshotMeta& meta = prepared.meta;
  // The applied index never goes back (I1). Only the copy that replaces a faulty store may be at
  // the same index, as it is in an idle cluster.
  MS_CHECK(meta.index > last_.index || (was_parked && meta.index == last_.index));
  LogApplyingSnapshot(last_.index, meta);
  AdoptState(prepared);
  // Cancel all watches if the old store had diverged from the other members, because the watchers
  // may have received wrong events. The "compacted" error makes clients reread their data. A drop
  // in the revision also proves divergence, since a later snapshot of the same data cannot have a
  // lower revision.
  if (c_.shared.repair.store_diverged() || p_.state.store.revision() < old_revision) {
    p_.hub.CancelAllAsCompacted(p_.state.store.revision());
  }
  // Alarms are replicated state, and a skipped entry may have raised or disarmed one.
  p_.state.alarms.Clear();
  for (const std::string& key : prepared.alarm_keys) {
    if (const Status status = p_.state.alarms.Load(key); !status.ok()) {
      c_.shared.fatal.Raise(status);
      return;
    }
  }
  MS_FAILPOINT(applyAfterOpenSnapshot);
  last_ = written_ = meta.id();
  last_request_ = {};
  conf_state_ = meta.conf_state;
  conf_state_changed_ = false;
  // The new store may have a compaction to finish, and that of the old store is void.
  TrackCompaction(c_.clock.Now());
  // etcd skips the entries that change the prefix quotas (member/space/quota_table.h). Let the
  // leader A run etcd, and let it send a snapshot to B. B would lose the quotas that it has
  // applied, so it keeps its own table if that is newer. It does not trust the table of a store
  // that was faulty, or that the drop in the revision has shown to have diverged.
  const bool trusts_old_store = !was_faulty && p_.state.store.revision() >= old_revision;
  if (trusts_old_store && LacksQuotaChanges(*p_.state.cluster.view(), *old_cluster)) {
    p_.state.cluster.SetQuotaTable(old_cluster->quota_table, batch_);
    if (!Write(last_)) {
      return;
    }
    batch_.Clear();
  }
  OnClusterChanged();
  listener_.OnMembersChanged();
  PublishProgress();
  if (was_faulty) {
    // Discard the compaction hashes of the faulty store, or the new one would seem to differ too.
    listener_.OnFaultyStoreReplaced();
    Unpark();
  }
  // The snapshot may cover the index of a waiting read, and no further entry need follow.
  SendReplies();
  // A proposal that the snapshot contains gets no reply. The timer thread sees this count change,
  // and repeats the proposal of this member's client URLs without waiting for its timeout.
  c_.shared.installs.fetch_add(1, std::memory_order_release);
  c_.shared.timer.Wake();
  LogAppliedSnapshot(last_, p_.state.store.revision());
}

}  // namespace mainstay::member
