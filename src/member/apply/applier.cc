// The main loop of Applier. applier.h states the invariants I1 to I5.
#include "member/apply/applier.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "base/common/check.h"
#include "base/common/crc32c.h"
#include "base/common/failpoint.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "base/wire/describe.h"
#include "member/apply/write_origin.h"
#include "member/datadir/etcd_v2.h"
#include "member/request/request_kinds.h"

namespace mainstay::member {
namespace {

// The delay before retrying a compaction step that made no progress. A step makes no progress while
// a reader still needs the revisions that the step would remove. A shorter delay would mostly poll
// in vain, and a longer one would free the space later.
constexpr std::chrono::nanoseconds kCompactionRetry = std::chrono::milliseconds(20);
// The key index may grow by this fraction of its budget while a compaction takes its pauses. Beyond
// that, entries wait for the compaction. Without any slack, every compaction of a store at its
// memory limit would stop all writes.
constexpr int64_t kBudgetToCompactionSlackRatio = 8;
// A smaller result takes hardly more memory than the client's request, which is already charged to
// the client's connection.
constexpr size_t kUnchargedReplyBytesMax = 4 << 10;
// How often the applier looks whether the event loops have taken over the results that hold it up.
// An event loop needs only a moment for that, so a longer interval would mostly add latency.
constexpr std::chrono::milliseconds kReplyRecheck{1};

}  // namespace

Applier::Applier(const Context& context, ApplyEvents& events, Params params)
    : c_(context),
      listener_(events),
      p_(std::move(params)),
      metrics_(c_.metrics),
      backend_(p_.stores.backend()),
      last_(p_.applied),
      written_(p_.applied),
      hash_(backend_->applied()),
      conf_state_(p_.conf_state),
      pinned_applied_(p_.applied),
      pinned_hash_(hash_),
      pinned_conf_(std::make_shared<raft::ConfState>(p_.conf_state)) {
  p_.state.expansion = &expansion_;
  // A large write, such as a range delete, moves its changes to the backend in steps. Each step is
  // hashed now, because its changes will have left `batch_` when the entry ends.
  p_.state.on_step = [this](const backend::WriteBatch& before) {
    hash_.AddStep(applying_, before, std::exchange(unhashed_from_, batch_.count()));
    // End the batch with this entry. The step has shrunk `batch_`, so Full() would take the batch
    // for a small one. Further entries would delay its replies and pile up its watch events. Until
    // it is published, readers must also count keys by scanning, and a crash undoes all steps.
    batch_entries_ = kBatchEntriesMax;
  };
  TrackCompaction(c_.clock.Now());
  PublishProgress();
  OnClusterChanged();
  term_starts_[last_.index.value()] = last_.term;
  conf_history_[last_.index.value()] = pinned_conf_;
}

MonoTime Applier::NextWake() const {
  // A stopped applier takes no compaction step, so an overdue timer would make its thread spin.
  if (!c_.shared.repair.may_lead_and_apply() || c_.shared.fatal.raised()) {
    return kNever;
  }
  return std::min(
      {compacting_ ? next_compaction_step_ : kNever, expansion_.retry_at(), recheck_replies_at_});
}

// Applies at most one batch of entries per call, so that replies go out promptly.
bool Applier::RunOnce() {
  if (c_.shared.fatal.raised()) {
    return false;
  }
  const Activity::Scope working(c_.shared.health.applier);
  bool any = conf_wait_ && FinishConf();
  if (c_.shared.apply_queue.PopAll(&popped_)) {
    std::move(popped_.begin(), popped_.end(), std::back_inserter(pending_));
    popped_.clear();
    any = true;
  }
  // The applier stops for a faulty store, but only with nothing half done. A configuration change
  // that the Raft core already has must be finished first. After a fatal error, the last batch may
  // be unwritten.
  if (!c_.shared.repair.may_lead_and_apply() && !conf_wait_ && !c_.shared.fatal.raised()) {
    // An entry that waits for disk space is parked too. If it kept asking for that space, the
    // member would keep reporting a full disk.
    expansion_.StopWaiting();
    return Park() || any;
  }
  if (compacting_) {
    // Let A and B compact, and then accept writes into the freed memory. C catches up later, and
    // gets the compaction and those writes at once. If C applied them during the pauses of its
    // compaction, it would hold both the old and the new versions, and could run out of memory.
    const bool lacks_memory =
        HasMore() && p_.state.store.View().index_size().memory_bytes > compaction_memory_max_;
    const MonoTime now = c_.clock.Now();
    const bool step_is_due = lacks_memory || now >= next_compaction_step_;
    if (step_is_due && CompactStep(now)) {
      // If the next step is due already, the compaction is behind (see CompactionPace). With only
      // one step for each batch, it would fall further behind under a steady load.
      const bool is_behind = now > next_compaction_step_ && HasMore();
      if (lacks_memory || is_behind) {
        return true;  // The next step goes before the waiting entries.
      }
    }
  }
  // No item may overtake a configuration change, or an entry that waits for disk space (I1).
  const auto is_paused = [this] {
    return conf_wait_ || (expansion_.waiting() && c_.clock.Now() < expansion_.retry_at());
  };
  while (!pending_.empty() && !Full() && !c_.shared.fatal.raised() && !is_paused()) {
    ApplyItem item = std::move(pending_.front());
    pending_.pop_front();
    HandleItem(std::move(item));
    any = true;
  }
  // The remaining items may wait for RepliesPileUp() to end. Nothing wakes this task when an event
  // loop has taken over the replies, so it sets a timer.
  const bool held_up = !pending_.empty() && !conf_wait_ && !expansion_.waiting();
  recheck_replies_at_ = held_up ? c_.clock.Now() + kReplyRecheck : kNever;
  Commit();
  return any;
}

bool Applier::Full() const {
  return batch_.bytes() >= kBatchBytesMax || batch_entries_ >= kBatchEntriesMax || RepliesPileUp();
}

// A small request can have a large result, such as a delete with prev_kv. An applier that is faster
// than the event loops would pile up such results until the memory is exhausted, so it waits while
// they exceed their budget. The event loops take over results whether or not the clients read them.
// A slow client therefore cannot stop the applier.
void Applier::ChargeReply(Reply& reply) {
  const size_t bytes = std::visit(
      [](const auto& result) -> size_t {
        if constexpr (requires { mvcc::MemoryOf(result); }) {
          return mvcc::MemoryOf(result);
        }
        return 0;
      },
      reply.body);
  if (bytes > kUnchargedReplyBytesMax) {
    *reply_bytes_ += bytes;
    reply.charge = {nullptr, [total = reply_bytes_, bytes](std::nullptr_t) { *total -= bytes; }};
  }
}

void Applier::HandleItem(ApplyItem&& item) {
  switch (item.kind) {
    case ApplyItem::Kind::kEntry:
      HandleEntry(std::move(item));
      break;
    case ApplyItem::Kind::kReads:
      HandleReads(std::move(item.reads));
      break;
    case ApplyItem::Kind::kLeadership:
      HandleLeadership(item.leads, item.term);
      break;
    case ApplyItem::Kind::kInstall:
      Install(*item.prepared);
      break;
  }
}

void Applier::HandleReads(std::unique_ptr<ReadBatch> reads) {
  // Even a read whose index is applied waits for SendReplies(), because the entry at that index may
  // be in the current batch, which readers cannot see yet.
  bool is_applied = reads->index <= last_.index;
  MS_PLANT(kReadBeforeApply, is_applied = true);
  if (is_applied) {
    std::move(reads->reads.begin(), reads->reads.end(), std::back_inserter(reads_ready_));
  } else {
    reads_waiting_.emplace(reads->index.value(), std::move(reads->reads));
  }
}

void Applier::HandleLeadership(bool leads, Term term) {
  leads_term_ = leads ? term : Term(0);
  if (!leads) {
    p_.state.lessor.Demote();
  }
}

// Starts the lease expiry timers if this member is the leader of `term`. It is called when the
// term's first (empty) entry is applied. All entries of earlier terms have been applied by then.
//
// The timers get a grace period, because the previous leader may keep renewing leases until it
// notices that it was deposed. Without the grace period, a lease could expire although its client
// has just renewed it. The grace period covers the time that a leader needs to notice a lost
// quorum. It is at least kSilenceMax, for which a leader renews leases without hearing from a
// quorum, whatever its flags.
void Applier::StartOfTerm(Term term) {
  // A term can have several empty entries, because Raft replaces a configuration change by one
  // while an earlier change is pending. Promoting again would restart the TTLs of all leases.
  const bool is_new_term = p_.state.lessor.primary_term() != std::optional(term);
  // A shadow sees no renewals. Its leases end when etcd has deleted their keys.
  if (term == leads_term_ && is_new_term && !c_.options.shadow) {
    const lease::Time grace = std::max(c_.options.deposed_leader_max(), Leadership::kSilenceMax);
    p_.state.lessor.Promote(term, saw_other_voters_ ? grace : lease::Time(0), c_.clock.Now());
  }
  // A hint is the remaining TTL of a lease, which a leader passes to its followers so that a leader
  // change does not restart the TTL (docs/dev/requests.md#leases). The new leader renews leases
  // without clearing the hints of its predecessor. If this member kept them and became the leader
  // later, it would expire a renewed lease too early.
  p_.state.lessor.DropHints();
}

void Applier::HandleEntry(ApplyItem&& item) {
  MS_CHECK_EQ(item.entry.index, last_.index.Next());
  if (batch_entries_ == 0) {
    // Watch events are built only if somebody watches. The choice is made once for each batch,
    // because watchers would otherwise get only a part of its events.
    p_.state.store.KeepEvents(p_.hub.has_open_streams());
  }
  applying_ = item.entry.id();
  unhashed_from_ = batch_.count();
  // A configuration change pauses the applier, and readers see the new members at once. So the
  // earlier entries are published first (I5).
  if (item.entry.is_conf_change()) {
    Commit();
    MS_FAILPOINT(beforeApplyOneConfChange);
    BeginConf(std::move(item));
    return;
  }
  MS_FAILPOINT(beforeApplyOneEntryNormal);
  bool forget_hash = false;
  if (item.entry.data.empty()) {
    StartOfTerm(item.entry.term);
  } else {
    forget_hash = ApplyRequest(item);
    if (expansion_.waiting()) {
      // The entry lacks disk space and has had no effect. It is tried again before any other.
      return pending_.push_front(std::move(item));
    }
    // Startup compares this checksum with the WAL, to notice a store and a WAL of different logs.
    batch_.set_last_entry({item.entry.index, Crc32c(item.entry.data.view())});
  }
  if (c_.shared.fatal.raised()) {
    // Applying the entry caused a fatal error, for example because the request type is unknown. Do
    // not advance the applied index, so that a newer Mainstay version can apply the entry after a
    // restart.
    return;
  }
  last_ = item.entry.id();
  ++batch_entries_;
  hash_.Add(last_, batch_, unhashed_from_);
  if (forget_hash) {
    hash_.Forget();
  }
}

// Stops the member with the fatal error `why`, because the entry in `item` cannot be applied.
// Skipping the entry would make this member diverge from the members that do apply it.
void Applier::StopAt(ApplyItem& item, Status why) {
  c_.shared.fatal.Raise(std::move(why));
  if (item.waiter) {
    item.waiter->responder.Send(Error::kStopped);
  }
}

bool Applier::ApplyRequest(ApplyItem& item) {
  const Index index = item.entry.index;
  DecodedEntry entry;
  const bool decoded = DecodeAnyEntry(item.entry.data.view(), &entry);
  if (decoded && !entry.supported) {
    StopAt(item, FailedPrecondition("Raft entry " + std::to_string(index.value()) +
                                    " carries request field " + std::to_string(entry.kind) +
                                    ", which this version cannot apply; start a version that can"));
    return false;
  }
  if (decoded && entry.kind == static_cast<uint32_t>(RequestKind::kClusterMemberAttrSet)) {
    // The lineage ID must be saved before this entry takes effect (see ApplyEvents).
    listener_.BeforePublish(item.entry.data.view());
  }
  if (decoded) {
    OrderBehindKeys(entry.kind);
  }
  // OrderBehindKeys() can write the batch. If that has failed, the earlier entries are not
  // published, and this one must not show its effect before them (I5).
  if (c_.shared.fatal.raised()) {
    if (item.waiter) {
      item.waiter->responder.Send(Error::kStopped);
    }
    return false;
  }
  const MonoTime start = c_.clock.Now();
  ApplyEffects effects;
  const int64_t revision_before = p_.state.store.revision();
  // A malformed entry is skipped. All members have the same bytes, so a fatal error would stop them
  // all, and again after every restart.
  Reply reply =
      decoded ? p_.state.Apply(entry, index, start, batch_, &effects) : SkipMalformed(entry, index);
  if (expansion_.waiting()) {
    return false;
  }
  last_request_ = decoded ? MarkOf(index, entry.header) : RequestMark();
  // Record who wrote the new revision. A request that changed no key has no revision of its own.
  if (p_.state.store.revision() != revision_before) {
    if (const std::optional<mvcc::WriteOrigin> origin = OriginOfWrite(entry)) {
      p_.state.store.RecordOrigin(*origin);
    }
  }
  const auto took = c_.clock.Now() - start;
  FollowUp(effects, start, took);
  metrics_.ObserveApply(entry.kind, reply.error == Error::kOk, Seconds(took));
  metrics_.Count(p_.state.store.DrainCounts());
  if (took > c_.options.warning_apply_duration) {
    WarnOfSlowApply(entry, index, took);
  }
  if (item.waiter) {
    reply.times = {item.waiter->appended, item.waiter->committed, start, took};
    QueueReply(item, entry.kind, std::move(reply), effects.awaits_removal);
  }
  return effects.corruption_cleared;
}

void Applier::FollowUp(ApplyEffects& effects, MonoTime start, std::chrono::nanoseconds took) {
  // The alarm is needed only if the quota works as in etcd. Otherwise vital writes exceed the quota
  // on purpose, and the alarm would stop them.
  bool needs_alarm = effects.over_quota && p_.space.quota_raises_alarm();
  MS_PLANT(kStoreFullAlarm, needs_alarm = effects.over_quota);
  // A member that is catching up can be behind with its compactions, and only seems to be full. Its
  // alarm would stop the puts of the whole cluster.
  if (needs_alarm && !compacting_) {
    // The write itself succeeds. etcd reports kNoSpace for it, which hides from the client that the
    // write was applied.
    listener_.OnOverQuota();
  }
  if (effects.cluster_changed) {
    OnClusterChanged();
  }
  if (effects.compaction) {
    compactions_begun_.push_back(*std::move(effects.compaction));
    metrics_.index_compaction_pause_ms.Observe(Seconds(took) * 1000);
    // A request that finds the previous compaction still running shows that compactions are behind.
    // They then get more of the applier's time, or the store would fill up.
    compaction_pace_.OnRequest(start, compacting_);
    TrackCompaction(start);
  }
}

void Applier::QueueReply(ApplyItem& item, uint32_t kind, Reply&& reply, bool awaits_removal) {
  if (item.waiter->kind != kind) {
    // Committed entries are matched to waiting requests by request ID. This entry has the right
    // ID but the wrong request type, so another member generated the same ID by coincidence. The
    // waiting request may still commit later, so report a timeout, which means "outcome unknown".
    reply = {.error = Error::kTimeout};
  }
  reply.raft_term = item.entry.term.value();
  ChargeReply(reply);
  (awaits_removal ? physical_waiting_ : pending_replies_)
      .push_back({*std::move(item.waiter), std::move(reply)});
}

// Keeps I5. Readers see the keys through a view, which changes at the end of a batch. They see all
// other state as soon as it changes. Let one entry delete a secret, and let the next one allow a
// user to read that key. If both were in one batch, the user could read the deleted secret. So the
// keys are published first. A revocation deletes keys itself, and uses RevocationBarrier instead.
void Applier::OrderBehindKeys(uint32_t kind) {
  if (kind == static_cast<uint32_t>(RequestKind::kLeaseRevoke)) {
    return revocations_.Close();
  }
  const RequestScope scope = FindRequestKind(kind)->scope;
  const bool shows_at_once = scope == RequestScope::kAuth || scope == RequestScope::kCluster;
  if (shows_at_once && p_.state.store.View().revision() != p_.state.store.revision()) {
    Commit();
    unhashed_from_ = batch_.count();
  }
}

// Notes whether the store has a compaction to finish. If it had none before, one has begun `now`.
void Applier::TrackCompaction(MonoTime now) {
  if (!std::exchange(compacting_, p_.state.store.compacting())) {
    compaction_began_ = now;
    const int64_t budget = c_.options.budgets.index_bytes;
    // An index that is already above its budget gets the same slack. Otherwise all entries would
    // wait from the first step on.
    compaction_memory_max_ = std::max(budget, p_.state.store.View().index_size().memory_bytes) +
                             budget / kBudgetToCompactionSlackRatio;
  }
}

void Applier::WarnOfSlowApply(const DecodedEntry& entry,
                              Index index,
                              std::chrono::nanoseconds took) {
  // A client can choose a long name, which must not flood the log.
  constexpr size_t kNameBytesMax = 64;
  metrics_.slow_applies.Add();
  const std::optional<uint64_t> suppressed = metrics_.slow_lines.Admit(c_.clock.Now(), took);
  if (!suppressed) {
    return;
  }
  const wire::Schema* const schema = EntrySchema().Child(entry.kind);
  MS_LOG(kWarn, "apply request took too long")
      .Duration("took", took)
      .Duration("expected-duration", c_.options.warning_apply_duration)
      .Str("prefix", "")
      .Str("request", schema != nullptr ? wire::Describe(*schema, entry.request) : "")
      .Str("method", RequestTypeName(entry.kind))
      .Unsigned("size", entry.request.size())
      .Str("remote", entry.header.client_address.substr(0, kNameBytesMax))
      .Str("user", entry.header.username.substr(0, kNameBytesMax))
      .Num("revision", p_.state.store.revision())
      .Unsigned("index", index.value())
      .Unsigned("suppressed-lines", *suppressed);
}

// ---- Finishing a batch

void Applier::Commit() {
  // An entry without changes is written too (I4).
  if (last_.index != written_.index || !batch_.empty()) {
    if (!compactions_begun_.empty()) {
      MS_FAILPOINT(compactBeforeCommitScheduledCompact);
    }
    p_.state.store.WriteOrigins(batch_);
    MS_FAILPOINT(beforeCommit);
    if (!Write(last_)) {
      return;
    }
    MS_FAILPOINT(afterCommit);
    if (!compactions_begun_.empty()) {
      MS_FAILPOINT(compactAfterCommitScheduledCompact);
    }
    batch_.Clear();
    batch_entries_ = 0;
    written_ = last_;
    Publish();
  }
  revocations_.Open(Error::kOk);  // Readers now see that the keys of the revoked leases are gone.
  SendReplies();
}

bool Applier::Write(raft::EntryId at) {
  const Status status = backend_->Write(batch_, {at.index, at.term, hash_.metadata()});
  if (!status.ok()) {
    listener_.OnStoreFailed(status);
    c_.shared.fatal.Raise(status);
  }
  return status.ok();
}

void Applier::Publish() {
  MS_FAILPOINT(beforeWritebackBuf);
  {
    MutexLock lock(pin_mu_);
    // The callback runs before readers see the batch (I3). It also announces a compaction, so that
    // watchers that are a little behind can still get the compacted events.
    p_.state.store.Publish([this](std::vector<mvcc::EventBatch>&& events) {
      p_.hub.Publish(std::move(events), p_.state.store.revision());
      if (!compactions_begun_.empty()) {
        p_.hub.BeforeCompaction(p_.state.store.compact_revision());
      }
    });
    pinned_applied_ = last_;
    pinned_hash_ = hash_;
    if (term_starts_.rbegin()->second != last_.term) {
      term_starts_[last_.index.value()] = last_.term;
    }
    if (conf_state_changed_) {
      pinned_conf_ = std::make_shared<raft::ConfState>(conf_state_);
      conf_history_[last_.index.value()] = pinned_conf_;
      conf_state_changed_ = false;
    }
  }
  MS_FAILPOINT(afterWritebackBuf);
  for (CompactionBegun& begun : compactions_begun_) {
    begun.after = p_.state.store.View();
    listener_.OnCompactionBegun(std::move(begun));
  }
  compactions_begun_.clear();
  PublishProgress();
}

void Applier::PublishProgress() {
  c_.shared.store_used_bytes.store(p_.state.store.published_logical_bytes());
  p_.space.Measure(p_.state.store, p_.state.lessor.size(), p_.state.users.stored_bytes());
  int64_t revision = p_.state.store.revision();
  MS_PLANT(kEarlyRevision, ++revision);
  c_.shared.revision.store(revision, std::memory_order_release);
  if (c_.shared.applied_term.load() != last_.term.value()) {
    c_.shared.applied_term.store(last_.term.value(), std::memory_order_release);
    // Wake the timer thread, which decides the cluster version on a leader. A new leader postpones
    // that decision until it has applied an entry of its own term, as may just have happened.
    c_.shared.timer.Wake();
  }
  // The applied index comes after the revision and the term. A thread that has waited for an index
  // must not then read the revision of an earlier one.
  c_.shared.applied_index.store(last_.index.value(), std::memory_order_release);
  // The raft thread holds writes back until the applied index advances.
  c_.shared.raft.Wake();
  metrics_.applied_total.Set(static_cast<double>(last_.index.value()));
  metrics_.ShowLastRequest(last_request_);
  metrics_.keys.Set(static_cast<double>(p_.state.store.key_count()));
}

void Applier::SendReplies() {
  if (pending_replies_.empty() && reads_ready_.empty() && reads_waiting_.empty() &&
      physical_waiting_.empty()) {
    return;
  }
  if (!physical_waiting_.empty() && !p_.state.store.compacting()) {
    std::move(physical_waiting_.begin(), physical_waiting_.end(),
              std::back_inserter(pending_replies_));
    physical_waiting_.clear();
  }
  const MonoTime now = c_.clock.Now();
  for (PendingReply& pending : pending_replies_) {
    metrics_.ObserveRequest(pending.waiter.kind, pending.reply.error == Error::kOk,
                            Seconds(now - pending.waiter.started));
    pending.reply.times.replied = now;
    replies_.Add(pending.waiter.responder, std::move(pending.reply));
  }
  pending_replies_.clear();
  CompleteReads(reads_ready_);
  while (!reads_waiting_.empty() && reads_waiting_.begin()->first <= last_.index.value()) {
    CompleteReads(reads_waiting_.begin()->second);
    reads_waiting_.erase(reads_waiting_.begin());
  }
  replies_.Flush();
}

void Applier::CompleteReads(std::vector<PendingRead>& reads) {
  if (reads.empty()) {
    return;
  }
  c_.shared.reads_pending.fetch_sub(reads.size());
  for (PendingRead& read : reads) {
    replies_.Add(read.responder,
                 Reply{.revision = p_.state.store.revision(), .raft_term = last_.term.value()});
  }
  reads.clear();
}

// ---- Compaction

bool Applier::CompactStep(MonoTime now) {
  const int64_t removed_before = p_.state.store.entries_removed();
  const bool done_something = p_.state.store.CompactSome(batch_);
  metrics_.compaction_keys.Add(
      static_cast<double>(p_.state.store.entries_removed() - removed_before));
  if (done_something) {
    if (!p_.state.store.compacting()) {
      MS_FAILPOINT(compactBeforeSetFinishedCompact);
    }
    MS_FAILPOINT(compactBeforeCommitBatch);
    // A step is not a Raft entry, so it leaves the applied index as it is.
    if (!Write(written_)) {
      return false;
    }
    MS_FAILPOINT(compactAfterCommitBatch);
    if (!p_.state.store.compacting()) {
      MS_FAILPOINT(compactAfterSetFinishedCompact);
    }
    batch_.Clear();
    Publish();
  }
  const MonoTime end = c_.clock.Now();
  if (done_something) {
    metrics_.compaction_pause_ms.Observe(Seconds(end - now) * 1000);
    next_compaction_step_ = compaction_pace_.NextStep(next_compaction_step_, now, end);
  } else {
    next_compaction_step_ = end + kCompactionRetry;
  }
  compacting_ = p_.state.store.compacting();
  // --compaction-sleep-interval adds a pause after every --compaction-batch-limit removed versions.
  // It lets an operator slow the compaction down further. etcd has the same flags, but counts the
  // revisions that it scans, including those that it keeps.
  if (const int64_t limit = c_.options.compaction_batch_limit;
      compacting_ && c_.options.compaction_sleep_interval.count() > 0 &&
      p_.state.store.entries_removed() / limit != removed_before / limit) {
    next_compaction_step_ =
        std::max(next_compaction_step_, end + c_.options.compaction_sleep_interval);
  }
  if (!compacting_) {
    MS_LOG(kInfo, "finished scheduled compaction")
        .Num("compact-revision", p_.state.store.compact_revision())
        .Duration("took", end - compaction_began_);
    ++c_.shared.compactions;
    c_.shared.last_compaction.store(end);
    metrics_.compaction_total_ms.Observe(Seconds(end - compaction_began_) * 1000);
    metrics_.compaction_last.Set(static_cast<double>(
        std::chrono::duration_cast<std::chrono::seconds>(c_.clock.WallNow()).count()));
    SendReplies();  // Physical compactions have waited for this, and no batch may follow.
  }
  return done_something;
}

// ---- Called from other threads

PinnedState Applier::Pin() const {
  while (true) {
    {
      MutexLock lock(pin_mu_);
      const std::shared_ptr<backend::Backend> backend = p_.stores.backend();
      PinnedState out{p_.state.store.View(), pinned_applied_.index,   pinned_applied_.term,
                      *pinned_conf_,         p_.state.cluster.view(), backend,
                      backend->NewSnapshot()};
      // Return the state only if its two parts, the backend snapshot and the MVCC view, are at the
      // same Raft index. The applier writes each batch to the backend before it updates the MVCC
      // view, so the backend is briefly ahead. In that case, try again.
      if (backend->applied().index == pinned_applied_.index) {
        return out;
      }
    }
    std::this_thread::yield();
  }
}

std::optional<raft::SnapshotMeta> Applier::MetaAt(Index index) {
  MutexLock lock(pin_mu_);
  if (index.value() < term_starts_.begin()->first) {
    return std::nullopt;
  }
  const auto term = std::prev(term_starts_.upper_bound(index.value()));
  const auto conf = std::prev(conf_history_.upper_bound(index.value()));
  raft::SnapshotMeta meta{*conf->second, index, term->second};
  // No later call asks for a lower index. Without this, the two maps would grow forever.
  term_starts_.erase(term_starts_.begin(), term);
  conf_history_.erase(conf_history_.begin(), conf);
  return meta;
}

HashSamples Applier::hash_samples() const {
  StateHash hash;
  {
    MutexLock lock(pin_mu_);
    hash = pinned_hash_;
  }
  return hash.samples();
}

void Applier::OnClusterChanged() {
  const std::shared_ptr<const membership::View> view = p_.state.cluster.view();
  const membership::Member* self = view->Find(p_.state.self);
  saw_other_voters_ = saw_other_voters_ || view->Voters().size() > 1;
  is_learner_.store(self != nullptr && self->is_learner);
  p_.space.LoadQuotas(view->quota_table);
  metrics_.ShowCluster(view, p_.state.self);
  metrics_.is_learner.Set(self != nullptr && self->is_learner ? 1 : 0);
}

void Applier::FailAll(Error error) {
  c_.shared.apply_queue.PopAll(&popped_);
  std::move(popped_.begin(), popped_.end(), std::back_inserter(pending_));
  for (ApplyItem& item : pending_) {
    if (item.waiter) {
      replies_.Add(item.waiter->responder, error);
    }
    if (item.reads) {
      // The index does not matter, because FailWaiting() fails all of these reads.
      reads_waiting_.emplace(0, std::move(item.reads->reads));
    }
  }
  pending_.clear();
  parked_.clear();
  if (conf_wait_ && conf_wait_->item.waiter) {
    replies_.Add(conf_wait_->item.waiter->responder, error);
  }
  conf_wait_.reset();
  FailWaiting(error);
}

// Fails the waiting requests with `error`: writes whose batch is not written yet, physical
// compactions that are still running, linearizable reads, and those at the RevocationBarrier.
void Applier::FailWaiting(Error error) {
  revocations_.Open(error);
  for (std::vector<PendingReply>* replies : {&pending_replies_, &physical_waiting_}) {
    for (PendingReply& pending : *replies) {
      replies_.Add(pending.waiter.responder, error);
    }
    replies->clear();
  }
  reads_waiting_.emplace(0, std::move(reads_ready_));
  for (auto& [index, reads] : reads_waiting_) {
    for (PendingRead& read : reads) {
      replies_.Add(read.responder, error);
    }
    c_.shared.reads_pending.fetch_sub(reads.size());
  }
  reads_waiting_.clear();
  replies_.Flush();
}

}  // namespace mainstay::member
