// The part of Applier that replaces the store with one built from a snapshot. Client connections
// stay open, and watchers continue on the new store unless the old store was faulty.
#include <iterator>
#include <utility>

#include "base/common/check.h"
#include "base/common/log.h"
#include "member/apply/applier.h"
#include "member/replication/snapshot_file.h"

namespace mainstay::server {

// Runs instead of normal applying while a faulty store awaits replacement. It keeps the committed
// entries for the new store and fails their waiters, because the results are not known yet. Returns
// true if it did any work.
bool Applier::Park() {
  bool any = !p_.shared.repair.apply_stopped();
  if (any) {
    MS_CHECK_EQ(last_.index.value(), p_.shared.applied_index.load());  // No batch may be open.
    p_.shared.repair.Advance(RepairEvent::kApplyStopped);
    p_.shared.timer.Wake();
    // A large store takes minutes to arrive, so end the watch streams and let the clients move to
    // another member. If this store has diverged, the events already sent may be wrong. Cancel the
    // watches as compacted in that case, so that the clients do not resume from those events.
    if (p_.shared.repair.store_diverged()) {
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
        reads_waiting_.emplace(item.reads->index.value(), std::move(item.reads->reads));
        break;
      case ApplyItem::Kind::kLeadership:
        HandleLeadership(item.leads, item.term);
        break;
      case ApplyItem::Kind::kInstall:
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

// Resumes applying after a faulty store was replaced. Drops the kept entries that the new store
// already contains.
void Applier::Unpark() {
  std::erase_if(parked_, [this](const ApplyItem& item) { return item.entry.index <= last_.index; });
  parked_.insert(parked_.end(), std::make_move_iterator(pending_.begin()),
                 std::make_move_iterator(pending_.end()));
  pending_ = std::exchange(parked_, {});
  p_.shared.repair.Advance(RepairEvent::kStoreInstalled);
}

void Applier::Install(PreparedStore& prepared) {
  const bool was_parked = p_.shared.repair.apply_stopped();
  if (!was_parked) {
    Commit();  // Reply to the entries that were applied to the old store.
  }
  if (p_.shared.fatal.raised()) {
    return;
  }
  const bool was_faulty = !p_.shared.repair.store_ok();
  const int64_t old_revision = p_.state.store.revision();
  const raft::SnapshotMeta& meta = prepared.meta;
  MS_CHECK(meta.index > last_.index || (was_parked && meta.index == last_.index));
  MS_LOG(kInfo, "applying snapshot")
      .Unsigned("current-applied-index", last_.index.value())
      .Unsigned("incoming-leader-snapshot-index", meta.index.value())
      .Unsigned("incoming-leader-snapshot-term", meta.term.value());
  {
    MutexLock lock(pin_mu_);
    // Replace the permissions first, so that old permissions never grant access to new data. Drop
    // all tokens, because the snapshot may skip an entry that revoked one.
    p_.state.users.Adopt(std::move(prepared.users));
    p_.state.logins.Clear();
    // As in Publish(), the watch hub learns the new revision before readers do, so that a watch
    // created after a read starts after that read's revision. Existing watchers continue from their
    // positions in the new store's history.
    std::unique_ptr<mvcc::Store> old = p_.state.store.Exchange(
        std::move(prepared.store), [this](int64_t revision) { p_.hub.Reset(revision); });
    backend_ = std::move(prepared.backend);
    p_.state.lessor.Adopt(*prepared.lessor);
    p_.stores.Replace(prepared.dir, backend_, std::move(old), std::move(prepared.lessor));
    p_.state.cluster.Adopt(*prepared.cluster->view());
    pinned_applied_ = meta.id();
    hash_ = pinned_hash_ = StateHash(backend_->applied());
    pinned_conf_ = std::make_shared<raft::ConfState>(meta.conf_state);
    term_starts_ = {{meta.index.value(), meta.term}};
    conf_history_ = {{meta.index.value(), pinned_conf_}};
  }
  // If the revision went backward, the old store had diverged even though no hash comparison had
  // detected it.
  if (p_.shared.repair.store_diverged() || p_.state.store.revision() < old_revision) {
    p_.hub.CancelAllAsCompacted(p_.state.store.revision());
  }
  p_.state.alarms.Clear();
  for (const std::string& key : prepared.alarm_keys) {
    if (const Status status = p_.state.alarms.Load(key); !status.ok()) {
      p_.shared.fatal.Raise(status);
      return;
    }
  }
  last_ = written_ = meta.id();
  conf_state_ = meta.conf_state;
  conf_state_changed_ = false;
  compacting_ = p_.state.store.compacting();
  OnClusterChanged();
  p_.members_changed();
  PublishProgress();
  if (was_faulty) {
    p_.faulty_store_replaced();
    Unpark();
  }
  SendReplies();
  p_.shared.installs.fetch_add(1, std::memory_order_release);
  p_.shared.timer.Wake();
  MS_LOG(kInfo, "applied snapshot")
      .Unsigned("applied-index", last_.index.value())
      .Num("revision", p_.state.store.revision());
}

}  // namespace mainstay::server
