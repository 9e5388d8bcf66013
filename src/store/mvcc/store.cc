#include <algorithm>
#include <array>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

// FillPredecessors() reads at most this many uncached key-values for one batch, with at most this
// many bytes. That covers the small batches of Kubernetes, and costs a busy applier little.
constexpr size_t kPredecessorReadsMax = 16;
constexpr size_t kPredecessorReadBytesMax = 256 << 10;
// A range delete looks up this many keys at a time.
constexpr size_t kDeletedKeysPerScan = 1024;

}  // namespace

StatusOr<Buffer> FetchRecord(const Shared& shared, const KeyVersion& version) {
  Buffer record = shared.cache.Get(version.revision());
  if (record.empty()) {
    const backend::RecordRef ref = version.ref();
    MS_RETURN_IF_ERROR(shared.backend.ReadRecords(
        nullptr, {&ref, 1}, [&](size_t, std::string_view bytes) { record = Buffer::Copy(bytes); }));
    shared.cache.Offer(version.revision(), record);
  }
  return record;
}

void Store::Impl::Replace(const Position& position, const KeyRecord* record) {
  shared->leased_keys.Replace(position.record, record);
  totals.history_memory -= position.record != nullptr ? position.record->history_memory() : 0;
  totals.history_memory += record != nullptr ? record->history_memory() : 0;
  if (record == nullptr) {
    --totals.keys;
    totals.key_bytes -= std::ssize(position.record->key());
    return tree.Remove(position, &garbage);
  }
  if (position.record == nullptr) {
    ++totals.keys;
    totals.key_bytes += std::ssize(record->key());
  }
  tree.Set(position, record, &garbage);
}

void Store::Impl::AddVersion(const Position& position,
                             std::string_view key,
                             const KeyVersion& version) {
  totals.logical_bytes += LogicalBytes(version);
  totals.size += IndexWeight(key);
  totals.changes += IndexWeight(key);
  ++totals.versions;
  Replace(position, KeyRecord::Make(key, version, position.record));
}

// Existing ReadViews may still be reading the key's history, so the surviving versions are copied. The
// old blocks go to `garbage`, and are freed when those views are gone.
void Store::Impl::DropVersions(const Position& position, const VersionCursor& first) {
  const KeyRecord& record = *position.record;
  KeyRecordBuilder kept;
  for (VersionCursor v = record.Versions(); v->revision() != first->revision(); v.Next()) {
    kept.Add(*v);
  }
  for (VersionCursor v = first; v; v.Next()) {
    totals.logical_bytes -= LogicalBytes(*v);
    totals.size -= IndexWeight(record.key());
    --totals.versions;
    if (v->tombstone && v->mod == finished) {
      totals.leftover.Add(record.key(), *v, -1);
    }
  }
  record.ForEachBlock([this](const void* block, size_t bytes) { garbage.Add(block, bytes); });
  Replace(position, kept.Finish(record.key()));
}

std::shared_ptr<PublishedState> Store::Impl::State() const {
  auto out = std::make_shared<PublishedState>();
  out->shared = shared;
  out->root = tree.root();
  out->replaced_before = shared->ever_replaced_bytes;
  out->revision = revision;
  out->compact_revision = compact_revision;
  out->compacting = finished < compact_revision;
  out->totals = totals;
  out->totals.structure_bytes = tree.node_bytes() + shared->leased_keys.memory_bytes();
  return out;
}

Revision Store::Impl::NextRevision(Txn* txn) {
  if (txn->main == 0) {
    txn->main = revision + 1;
    if (collects_events()) {
      events.push_back({txn->main, {}});
    }
  }
  return {txn->main, txn->sub++};
}

void Store::Impl::Finish(Txn* txn, WriteContext& context) {
  if (!read_failure.ok()) {
    context.batch.Invalidate(read_failure);
  }
  if (txn->main != 0) {
    // A write advances the revision by exactly one (I1 in store.h).
    MS_CHECK(txn->main == revision + 1);
    revision = txn->main;
    revision_changes = txn->sub;
  }
}

void Store::Impl::RecordEvent(Event::Type type, Buffer kv, const KeyRecord* old) {
  // The events of a delete hold no values, so they get more room. Watchers then need not read a
  // large delete from the store, which would delay the compaction that often follows it.
  constexpr size_t kDeleteAllowance = 8;
  event_bytes +=
      (sizeof(Event) + kv.size()) / (type == Event::Type::kDelete ? kDeleteAllowance : 1);
  if (!collects_events()) {
    events.clear();
    predecessors.clear();
    return;
  }
  mvcc::Record inside;
  MS_CHECK(DecodeRecord(kv.view(), &inside));
  const bool replaces = old != nullptr && old->live();
  Event event;
  event.type = type;
  event.kv = std::move(kv);
  event.key = inside.key;
  event.is_create = !replaces;
  event.prev_revision = replaces ? old->newest.mod : 0;
  predecessors.push_back(replaces ? Predecessor{old->newest.revision(), old->newest.ref()}
                                  : Predecessor{});
  events.back().events.push_back(std::move(event));
}

void Store::Impl::FillPredecessors() {
  std::array<Revision, RecordCache::kBatchMax> wanted;
  std::array<Event*, RecordCache::kBatchMax> events_of;
  std::array<backend::RecordRef, RecordCache::kBatchMax> refs;
  std::array<Buffer, RecordCache::kBatchMax> records;
  size_t count = 0;
  size_t reads = 0;
  size_t read_bytes = 0;
  const auto fill = [&] {
    shared->cache.GetAll({wanted.data(), count}, records.data(), RecordCache::Use::kLast);
    for (size_t i = 0; i < count; ++i) {
      if (records[i].empty() && reads < kPredecessorReadsMax &&
          read_bytes + refs[i].bytes <= kPredecessorReadBytesMax) {
        ++reads;
        read_bytes += refs[i].bytes;
        records[i] = shared->backend.ReadCachedRecord(refs[i]);
      }
      events_of[i]->prev_kv = std::move(records[i]);
    }
    count = 0;
  };
  size_t next = 0;
  for (EventBatch& batch : events) {
    for (Event& event : batch.events) {
      const Predecessor& predecessor = predecessors[next++];
      if (predecessor.revision.main == 0) {
        continue;
      }
      wanted[count] = predecessor.revision;
      refs[count] = predecessor.ref;
      events_of[count] = &event;
      if (++count == wanted.size()) {
        fill();
      }
    }
  }
  fill();
  predecessors.clear();
}

Buffer Store::Impl::Record(const KeyVersion& version) {
  if (const Buffer* own = batch_records.Find(version.revision()); own != nullptr) {
    return *own;
  }
  StatusOr<Buffer> record = FetchRecord(*shared, version);
  if (!record.ok()) {
    // Record the failure in read_failure, which makes the member stop even if the error is
    // transient. The Raft entry that is being applied needs this value. Skipping the entry would
    // make this member diverge from the others. Retrying the entry is impossible, because its batch
    // has already modified the in-memory index.
    const Status& why = record.status();
    read_failure.Update(absl::IsDataLoss(why) || absl::IsNotFound(why)
                            ? Annotate(absl::StatusCode::kDataLoss, why)
                            : RestartNeeded(why));
    return {};
  }
  return *std::move(record);
}

void Store::Impl::Push(const Position& position,
                       std::string_view key,
                       KeyVersion version,
                       Buffer record,
                       WriteContext& context) {
  EndStepIfDue(context);
  version.address = totals.next_address;
  version.bytes = static_cast<uint32_t>(record.size());
  totals.next_address = version.ref().end();
  version.short_crc = static_cast<uint16_t>(AddRecord(context.batch, key, version, record));
  AddVersion(position, key, version);
  batch_records.Add(version.revision(), std::move(record));
}

void Store::Impl::PutKey(Txn* txn,
                         const Position& position,
                         std::string_view key,
                         std::string_view value,
                         LeaseId lease,
                         WriteContext& context) {
  const KeyRecord* const old = position.record;
  const bool lives = old != nullptr && old->live();
  const Revision at = NextRevision(txn);
  const KeyVersion last = lives ? old->newest.Unpack() : KeyVersion{.create = at.main};
  KeyVersion next;
  next.mod = at.main;
  next.sub = static_cast<uint32_t>(at.sub);
  next.create = last.create;
  next.version = last.version + 1;
  next.lease = lease.value();
  const mvcc::Record fields{key, value, next.create, next.mod, next.version, lease};
  const size_t size = EncodedSize(fields);
  EncodeRecord(fields, arena.Reserve(size));
  Buffer record = arena.Commit(size);

  if (collects_events()) {
    RecordEvent(Event::Type::kPut, record, old);
  } else if (old != nullptr) {
    shared->cache.Erase(old->newest.revision());  // With events, FillPredecessors() does this.
  }
  Push(position, key, next, std::move(record), context);
}

void Store::Impl::DeleteKey(Txn* txn, const KeyRecord* record, WriteContext& context) {
  MS_CHECK(record->live());  // Only an existing key can be deleted.
  const Revision at = NextRevision(txn);
  KeyVersion next;
  next.mod = at.main;
  next.sub = static_cast<uint32_t>(at.sub);
  next.tombstone = true;
  const mvcc::Record stored{.key = record->key()};
  const size_t stored_size = EncodedSize(stored);
  EncodeRecord(stored, arena.Reserve(stored_size));
  Buffer tombstone = arena.Commit(stored_size);

  if (collects_events()) {
    const mvcc::Record event_fields{.key = record->key(), .mod_revision = at.main};
    const size_t event_size = EncodedSize(event_fields);
    EncodeRecord(event_fields, arena.Reserve(event_size));
    RecordEvent(Event::Type::kDelete, arena.Commit(event_size), record);
  } else {
    shared->cache.Erase(record->newest.revision());
  }
  Push(Find(record->key()), record->key(), next, std::move(tombstone), context);
}

void Store::Impl::ForEachLive(KeyRange range, absl::FunctionRef<bool(const KeyRecord*)> visit) {
  if (range.single()) {
    if (const KeyRecord* record = Find(range.key).record; record != nullptr && record->live()) {
      visit(record);
    }
    return;
  }
  TreeCursor cursor(tree.root());
  for (cursor.Seek(range.key); cursor.SkipDeleted(); cursor.Next()) {
    const KeyRecord* record = cursor.record();
    if ((!range.open_ended() && record->key() >= range.end) || !visit(record)) {
      break;
    }
  }
}

PutResult Store::Impl::PutIn(Txn* txn,
                             const Position& position,
                             const PutRequest& request,
                             WriteContext& context) {
  const KeyRecord* const old = position.record;
  const bool lives = old != nullptr && old->live();
  PutResult out;
  LeaseId lease = request.lease;
  Buffer held;  // Keeps the previous key-value alive, because `value` may point into it.
  std::string_view value = request.value;
  if (lives && request.prev_kv) {
    out.deferred = DeferPrevious(*txn, {request.key, {}});
    if (out.deferred == nullptr) {
      out.prev_kv = Record(old->newest.Unpack());
      txn->record_bytes += out.prev_kv.size();
    }
  }
  // For ignore_value or ignore_lease, reuse the key's current value or lease. Check `lives` (the
  // key exists) first, even though the request was validated. An earlier delete with range_end "\0"
  // in the same transaction may have removed the key.
  if (request.ignore_value && lives) {
    held = Record(old->newest.Unpack());
    mvcc::Record fields;
    MS_CHECK(DecodeRecord(held.view(), &fields));
    value = fields.value;
  }
  if (request.ignore_lease && lives) {
    lease = LeaseId(old->newest.Unpack().lease);
  }
  PutKey(txn, position, request.key, value, lease, context);
  ++counts.puts;
  counts.put_bytes += static_cast<int64_t>(request.key.size() + value.size());
  out.revision = txn->main;
  return out;
}

DeleteResult Store::Impl::DeleteRangeIn(Txn* txn,
                                        const DeleteRangeRequest& request,
                                        WriteContext& context) {
  DeleteResult out;
  ++counts.deletes;
  const KeyRange range{request.key, request.range_end};
  std::vector<const KeyRecord*> records;
  do {
    // The scan skips the keys that are already deleted.
    records.clear();
    ForEachLive(range, [&records](const KeyRecord* record) {
      records.push_back(record);
      return records.size() < kDeletedKeysPerScan;
    });
    if (request.prev_kv && out.deleted == 0 && !records.empty()) {
      out.deferred = DeferPrevious(*txn, range);
    }
    for (const KeyRecord* record : records) {
      if (request.prev_kv && out.deferred == nullptr) {
        txn->record_bytes += out.prev_kvs.emplace_back(Record(record->newest.Unpack())).size();
      }
      DeleteKey(txn, record, context);
      ++out.deleted;
    }
  } while (records.size() == kDeletedKeysPerScan);
  out.revision = Seen(*txn);
  return out;
}

namespace {

// Performs the checks of a put that depend on the store's state. The lease, if any, must exist. If
// ignore_value or ignore_lease is set, the key must exist.
Error ValidatePut(const PutRequest& request, const KeyRecord* old, const WriteContext& context) {
  if (request.lease.value() != 0 && !context.leases.Exists(request.lease)) {
    return Error::kLeaseNotFound;
  }
  if ((request.ignore_value || request.ignore_lease) && (old == nullptr || !old->live())) {
    return Error::kKeyNotFound;
  }
  return Error::kOk;
}

}  // namespace

Store::Store(std::unique_ptr<Impl> impl) : impl_(std::move(impl)), current_(impl_->State()) {
  impl_->owner = this;
  impl_->published = current_;
  impl_->shared->held_views.SetNewest(current_);
  impl_->tree.NextVersion();
}

Store::~Store() = default;

ErrorOr<PutResult> Store::Put(const PutRequest& request, WriteContext& context) {
  const Position position = impl_->tree.Find(request.key);
  if (const Error error = ValidatePut(request, position.record, context); error != Error::kOk) {
    return error;
  }
  Impl::Txn txn;
  PutResult out = impl_->PutIn(&txn, position, request, context);
  impl_->Finish(&txn, context);
  return out;
}

DeleteResult Store::DeleteRange(const DeleteRangeRequest& request, WriteContext& context) {
  Impl::Txn txn;
  DeleteResult out = impl_->DeleteRangeIn(&txn, request, context);
  impl_->Finish(&txn, context);
  return out;
}

void Store::DeleteLeasedKeys(LeaseId lease, WriteContext& context) {
  Impl::Txn txn;
  while (const KeyRecord* record = impl_->shared->leased_keys.First(lease)) {
    MS_PLANT_IF(kLeaveLastKey, UsageOfLease(lease).keys == 1, break);
    ++impl_->counts.deletes;
    impl_->DeleteKey(&txn, record, context);
  }
  impl_->Finish(&txn, context);
}

void Store::RecordOrigin(const WriteOrigin& origin) {
  impl_->journal.Add({impl_->revision, impl_->revision_changes, origin});
}

void Store::WriteOrigins(backend::WriteBatch& batch) {
  impl_->journal.MoveTo(batch);
}

void Store::Publish(const std::function<void(std::vector<EventBatch>&&)>& before_visible) {
  Impl& s = *impl_;
  s.shared->cache.recent().Add(s.batch_records.all());
  s.batch_records.clear();
  // Do not reset s.arena, which allocates the encoded key-values in large blocks. The next batch
  // thus keeps filling the same block. A new block per batch would waste memory, because even one
  // small watch event keeps its whole block allocated.
  s.FillPredecessors();
  s.event_bytes = s.step_began_at = 0;
  std::vector<EventBatch> events = std::exchange(s.events, {});
  if (before_visible) {
    before_visible(std::move(events));
  }
  MakeCurrent(s.State());
}

void Store::MakeCurrent(std::shared_ptr<PublishedState> next) {
  Impl& s = *impl_;
  s.tree.NextVersion();
  s.shared->replaced_bytes.fetch_add(s.garbage.bytes(), std::memory_order_relaxed);
  next->replaced_before = s.shared->ever_replaced_bytes += s.garbage.bytes();
  s.shared->held_views.SetNewest(next);
  // Count the memory that this batch makes obsolete: the old copies of index nodes and the previous
  // PublishedState. Readers that wait for a slow client (HeldViews) may still pin this memory. Once
  // the total exceeds a limit, ReleaseStates() below makes them release it.
  s.replaced_since_drop += s.garbage.bytes() + sizeof(PublishedState);
  std::shared_ptr<PublishedState> before;
  {
    MutexLock lock(mu_);
    // The revision never decreases (I1 in store.h).
    MS_CHECK_GE(next->revision, current_->revision);
    // The compaction revision never decreases (I2 in store.h).
    MS_CHECK_GE(next->compact_revision, current_->compact_revision);
    before = std::move(current_);
    before->next = next;
    before->replaced = std::move(s.garbage);
    current_ = std::move(next);
    s.published = current_;
  }
  s.garbage = Garbage();
  if (s.replaced_since_drop > s.options.held_view_bytes_max) {
    s.replaced_since_drop = 0;
    s.shared->held_views.ReleaseStates();
  }
}

std::unique_ptr<Store> Store::Exchange(
    std::unique_ptr<Store> next, const std::function<void(int64_t revision)>& before_visible) {
  MS_CHECK_MSG(impl_->events.empty() && impl_->batch_records.empty(), "inside a batch");
  std::shared_ptr<PublishedState> version;
  {
    MutexLock lock(next->mu_);
    version = std::move(next->current_);
  }
  before_visible(version->revision);
  impl_.swap(next->impl_);
  std::swap(impl_->owner, next->impl_->owner);
  {
    MutexLock lock(mu_);
    current_.swap(version);
  }
  MutexLock lock(next->mu_);
  next->current_ = std::move(version);
  return next;
}

void Store::KeepEvents(bool keep) {
  MS_CHECK_MSG(impl_->batch_records.empty(), "inside a batch");
  impl_->keeps_events = keep;
}

Store::Counts Store::DrainCounts() {
  return std::exchange(impl_->counts, Counts());
}
int64_t Store::entries_removed() const {
  return impl_->entries_removed;
}
int64_t Store::revision() const {
  return impl_->revision;
}
int64_t Store::compact_revision() const {
  return impl_->compact_revision;
}
void Store::CheckInvariants() const {
  const Impl& s = *impl_;
  MS_CHECK_LE(s.finished, s.compact_revision);
  MS_CHECK_LE(s.compact_revision, s.revision);
  MS_CHECK_LE(View().revision(), s.revision);
  Usage usage;
  int64_t size = 0, versions = 0, key_bytes = 0, history_memory = 0;
  const KeyRecord* previous = nullptr;
  TreeCursor cursor(s.tree.root());
  for (cursor.Seek(""); cursor.Valid(); cursor.Next()) {
    const KeyRecord* const record = cursor.record();
    MS_CHECK(previous == nullptr || previous->key() < record->key());
    MS_CHECK(FindKey(s.tree.root(), record->key()) == record);
    MS_CHECK(UsageBefore(s.tree.root(), record->key()) == usage);
    MS_CHECK_LE(record->newest.mod, s.revision);
    for (VersionCursor at = record->Versions(); at; at.Next()) {
      const KeyVersion& v = *at;
      // A put must have a valid version and create revision. The empty key is exempt, because a
      // restore with --bump-revision writes a placeholder with an empty key and version 0.
      MS_CHECK(v.tombstone || record->key().empty() || (v.version >= 1 && v.create <= v.mod));
      MS_CHECK(!at.older() || at.older()->revision() < v.revision());
      MS_CHECK_LE(v.ref().end(), s.totals.next_address);
      const bool is_current = record->live() && v.revision() == record->newest.revision();
      (is_current ? usage.live_bytes : usage.history_bytes) += LogicalBytes(v);
      size += IndexWeight(record->key());
      ++versions;
    }
    usage.keys += record->live() ? 1 : 0;
    usage.key_bytes += record->live() ? std::ssize(record->key()) : 0;
    key_bytes += std::ssize(record->key());
    history_memory += record->history_memory();
    previous = record;
  }
  MS_CHECK(usage == TotalUsage(s.tree.root()));
  MS_CHECK_EQ(usage.bytes(), s.totals.logical_bytes);
  MS_CHECK_EQ(size, s.totals.size);
  MS_CHECK_EQ(s.FindLeftover().logical_bytes, s.totals.leftover.logical_bytes);
  MS_CHECK_EQ(history_memory, s.totals.history_memory);
  MS_CHECK(versions == s.totals.versions && key_bytes == s.totals.key_bytes);
  MS_CHECK((s.totals.keys == 0) == (s.tree.node_bytes() == 0));
}

int64_t Store::logical_bytes() const {
  return impl_->totals.logical_bytes;
}
int64_t Store::leftover_bytes() const {
  return impl_->totals.leftover.logical_bytes;
}
int64_t Store::key_count() const {
  return TotalUsage(impl_->tree.root()).keys;
}

ReadView Store::View() const {
  MutexLock lock(mu_);
  return ReadView(current_);
}

int64_t Store::published_logical_bytes() const {
  MutexLock lock(mu_);
  return current_->totals.logical_bytes;
}

int64_t Store::published_record_bytes() const {
  constexpr int64_t kSavedBytes = kEtcdVersionOverheadBytes - int64_t{backend::kRecordHeaderBytes};
  MutexLock lock(mu_);
  return current_->totals.logical_bytes - kSavedBytes * current_->totals.versions;
}

int64_t Store::open_views() const {
  MutexLock lock(mu_);
  // Read the number of views first, and the number of background jobs (`workers`) second. A job
  // such as a hash starts with a view, then registers in `workers`, and then drops the view.
  // Reading the counts in the opposite order could miss that job in both.
  const int64_t views = current_.use_count();
  return views + current_->shared->workers.use_count() - 1;
}

Store::ReaderCosts Store::reader_costs() const {
  MutexLock lock(mu_);
  const Shared& shared = *current_->shared;
  return {shared.held_views.size(), shared.replaced_bytes.load(std::memory_order_relaxed),
          shared.compaction_wait_bytes.load(std::memory_order_relaxed)};
}

bool Store::published_compacting() const {
  MutexLock lock(mu_);
  return current_->compacting;
}

Store::IndexLag Store::index_lag() const {
  MutexLock lock(mu_);
  return {current_->totals.changes - current_->shared->saved_changes, current_->totals.size};
}

Usage Store::UsageOfLease(LeaseId lease) const {
  return View().published_->shared->leased_keys.UsageOf(lease);
}

std::vector<std::string> Store::KeysOfLease(LeaseId lease,
                                            std::string_view from,
                                            size_t bytes_max) const {
  return View().published_->shared->leased_keys.List(lease, from, bytes_max);
}

}  // namespace mainstay::mvcc
