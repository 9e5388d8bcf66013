// A leader's snapshot takes the place of the store, while clients and watchers stay.
#include <iterator>
#include <utility>

#include "base/common/check.h"
#include "base/common/log.h"
#include "member/apply/applier.h"
#include "member/replication/snapshot_file.h"

namespace mainstay::server {

// Keeps the entries and fails their waiters: only the next store shows whether they took effect.
bool Applier::Park() {
  bool any = !p_.shared.repair.apply_stopped();
  if (any) {
    MS_CHECK_EQ(last_.index.value(), p_.shared.applied_index.load());  // no batch is open
    p_.shared.repair.Advance(RepairEvent::kApplyStopped);
    p_.shared.timer.Wake();
    // A large store takes minutes to arrive. Meanwhile watches are to go on at another member, but
    // not from events that may be wrong.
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

// Goes on behind the store that has come.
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
    Commit();  // what is applied may be answered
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
    // Permissions go first, so that old ones never grant access to new data. Tokens are dropped,
    // because the snapshot may skip an entry that revoked one.
    p_.state.users.Adopt(std::move(prepared.users));
    p_.state.logins.Clear();
    // The hub learns the revision first, as in Publish(), so that a watch created after a read
    // starts behind it. Watchers continue from their cursors in the new store's history.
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
  // A revision that goes back also shows a divergence, which no comparison had found yet.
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
  Announce();
  if (was_faulty) {
    p_.faulty_store_replaced();
    Unpark();
  }
  AnswerBatch();
  p_.shared.installs.fetch_add(1, std::memory_order_release);
  p_.shared.timer.Wake();
  MS_LOG(kInfo, "applied snapshot")
      .Unsigned("applied-index", last_.index.value())
      .Num("revision", p_.state.store.revision());
}

}  // namespace mainstay::server
