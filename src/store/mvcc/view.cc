// Implements the methods of ReadView (store.h) for point reads, counts and the event history.
#include "base/common/coding.h"
#include "base/common/keys.h"
#include "base/common/limits.h"
#include "store/backend/compressed_file.h"
#include "store/mvcc/record_source.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

// Limits for reads that run directly on an event loop, where a slow read would delay other
// connections. A read that exceeds one of them has to run on another thread.
constexpr int64_t kInlineRecordsMax = 64;
constexpr int64_t kInlineTombstonesMax = 256;
constexpr size_t kInlineKeyBytesMax = 256 << 10;
constexpr uint32_t kInlineReadBytesMax = 32 << 10;

// Returns the most memory with which the value log finds `versions` versions that have `bytes` in total. Only
// a large record has a compressed block of its own.
int64_t BlockTableMemoryOf(int64_t versions, int64_t bytes) {
  constexpr int64_t kTableEntryBytes = 12;
  return kTableEntryBytes * std::min(versions, bytes / int64_t{backend::kLargePieceBytes});
}

// Returns the memory of some keys of the index, with their share of the tree but without old versions.
int64_t MemoryOfKeys(const IndexTotals& all, int64_t keys, int64_t key_bytes) {
  return IndexMemoryOf(keys, key_bytes) +
         all.structure_bytes / std::max<int64_t>(all.keys, 1) * keys;
}

// Calls `visit` for each key from `from` on that has `lease` in `state`, until it returns false.
void ScanForLease(const PublishedState& state,
                  LeaseId lease,
                  std::string_view from,
                  absl::FunctionRef<bool(std::string_view)> visit) {
  TreeCursor cursor(state.root);
  for (cursor.Seek(from); cursor.Valid(); cursor.Next()) {
    const std::optional<KeyVersion> v = cursor.record()->LiveAt(state.revision);
    if (v && v->lease != 0 && LeaseId(v->lease) == lease && !visit(cursor.record()->key())) {
      return;
    }
  }
}

}  // namespace

Usage UsageOfRange(const Node* root, KeyRange range) {
  if (range.single()) {
    const KeyRecord* record = FindKey(root, range.key);
    return record != nullptr ? record->usage() : Usage();
  }
  if (!range.open_ended() && range.key >= range.end) {
    return {};
  }
  return (range.open_ended() ? TotalUsage(root) : UsageBefore(root, range.end)) -
         UsageBefore(root, range.key);
}

int64_t ReadView::revision() const {
  return published_->revision;
}
int64_t ReadView::compact_revision() const {
  return published_->compact_revision;
}

Error ReadView::CheckRevision(int64_t at) const {
  if (at <= 0) {
    return Error::kOk;
  }
  if (at > published_->revision) {
    return Error::kFutureRev;
  }
  return at < published_->compact_revision ? Error::kCompacted : Error::kOk;
}

bool ReadView::CanServeFromMemory(const RangeRequest& request) const {
  const bool newest = published_->CountsApply(request.revision);
  const KeyRange range{request.key, request.range_end};
  if (request.count_only) {
    return newest || range.single();
  }
  if (request.sorts() || request.has_filters()) {
    return false;
  }
  if (CheckRevision(request.revision) != Error::kOk) {
    return true;
  }
  const int64_t at = published_->ReadPoint(request.revision).main;
  if (range.single()) {
    const KeyRecord* record = FindKey(published_->root, request.key);
    const std::optional<KeyVersion> v = record != nullptr ? record->LiveAt(at) : std::nullopt;
    return !v || request.keys_only || published_->shared->cache.Contains(v->revision());
  }
  if (!newest) {
    return false;
  }
  int64_t seen = 0;
  int64_t tombstones = 0;
  // Total size of the keys seen so far. The loop limits it, because even a keys_only response has
  // to copy every key.
  size_t key_bytes = 0;
  TreeCursor cursor(published_->root);
  for (cursor.Seek(range.key); cursor.Valid(); cursor.Next()) {
    const KeyRecord* record = cursor.record();
    if (!range.open_ended() && record->key() >= range.end) {
      return true;
    }
    if (!record->live()) {
      if (++tombstones > kInlineTombstonesMax) {
        return false;
      }
      continue;
    }
    if (request.limit > 0 && seen >= request.limit) {
      return true;
    }
    key_bytes += record->key().size();
    if (++seen > kInlineRecordsMax || key_bytes > kInlineKeyBytesMax) {
      return false;
    }
    if (!request.keys_only && !published_->shared->cache.Contains(record->newest.revision())) {
      return false;
    }
  }
  return true;
}

std::optional<RangeResult> ReadView::TryPointRead(const RangeRequest& request) const {
  if (!request.range_end.empty() || request.count_only || request.keys_only ||
      request.has_filters() || CheckRevision(request.revision) != Error::kOk) {
    return std::nullopt;
  }
  RangeResult out;
  out.revision = published_->revision;
  const KeyRecord* const key = FindKey(published_->root, request.key);
  const std::optional<KeyVersion> v =
      key != nullptr ? key->LiveAt(request.revision > 0 ? request.revision : out.revision)
                     : std::nullopt;
  if (!v) {
    return out;
  }
  const Shared& shared = *published_->shared;
  Buffer record = shared.cache.Get(v->revision());
  if (record.empty() && v->bytes <= kInlineReadBytesMax) {
    record = shared.backend.ReadCachedRecord(v->ref());
    shared.cache.Offer(v->revision(), record);
  }
  if (record.empty()) {
    return std::nullopt;
  }
  out.count = 1;
  out.kvs.push_back(std::move(record));
  return out;
}

std::shared_ptr<const void> ReadView::DelayRemoval() const {
  return published_->shared->removal_delays;
}

bool ReadView::sort_budget_half_used() const {
  return published_->shared->sort_bytes > published_->shared->sort_bytes_max / 2;
}

int64_t ReadView::Count(KeyRange range) const {
  const RangeRequest request{.key = range.key, .range_end = range.end, .count_only = true};
  return Select(*published_, request, nullptr)->count;
}

IndexSize ReadView::index_size() const {
  const IndexTotals& all = published_->totals;
  const Usage live = TotalUsage(published_->root);
  // The allocator rounds sizes up by an eighth on average.
  const int64_t old_versions = all.history_memory + all.history_memory / 8 +
                               BlockTableMemoryOf(all.versions - live.keys, live.history_bytes);
  return {
      .keys = all.keys,
      .key_bytes = all.key_bytes,
      .memory_bytes = IndexMemoryOf(all.keys, all.key_bytes) + all.structure_bytes + old_versions +
                      kDeleteMemoryBytes * live.keys,
      .history_memory_bytes =
          MemoryOfKeys(all, all.keys - live.keys, all.key_bytes - live.key_bytes) + old_versions};
}

Leftover ReadView::leftover() const {
  const IndexTotals& all = published_->totals;
  return {all.leftover.logical_bytes,
          MemoryOfKeys(all, all.leftover.count, all.leftover.key_bytes)};
}

int64_t CountLive(const PublishedState& version, KeyRange range) {
  return UsageOfRange(version.root, range).keys;
}

Usage ReadView::UsageOf(KeyRange range) const {
  return UsageOfRange(published_->root, range);
}

Usage ReadView::UsageOfPrefix(std::string_view prefix) const {
  return UsageOf({prefix, RangeEndOfPrefix(prefix)});
}

Usage ReadView::UsageOfLease(LeaseId lease) const {
  const LeasedKeys& newest = published_->shared->leased_keys;
  Usage usage = newest.UsageOf(lease);
  if (newest.ChangedAfter(lease, revision())) {
    usage = {};
    ScanForLease(*published_, lease, "", [&usage](std::string_view key) {
      usage += {.keys = 1, .key_bytes = std::ssize(key)};
      return true;
    });
  }
  return usage;
}

std::vector<std::string> ReadView::KeysOfLease(LeaseId lease,
                                               std::string_view from,
                                               size_t bytes_max) const {
  const LeasedKeys& newest = published_->shared->leased_keys;
  std::vector<std::string> keys = newest.List(lease, from, bytes_max);
  if (bytes_max > 0 && newest.ChangedAfter(lease, revision())) {
    keys.clear();
    size_t bytes = 0;
    ScanForLease(*published_, lease, from, [&](std::string_view key) {
      bytes += sizeof(std::string) + keys.emplace_back(key).size();
      return bytes < bytes_max;
    });
  }
  return keys;
}

std::optional<std::string_view> ReadView::FirstKeyFrom(std::string_view key) const {
  TreeCursor cursor(published_->root);
  cursor.Seek(key);
  return cursor.Valid() ? std::optional(cursor.record()->key()) : std::nullopt;
}

std::optional<std::string_view> ReadView::KeyAtByteOffset(int64_t offset) const {
  const KeyRecord* const record = FindByteOffset(published_->root, offset);
  return record != nullptr ? std::optional(record->key()) : std::nullopt;
}

int64_t ReadView::ByteOffsetOf(std::string_view key) const {
  return UsageBefore(published_->root, key).bytes();
}

std::vector<std::string_view> ReadView::LargestKeys(std::string_view prefix, size_t count) const {
  std::vector<std::string_view> keys;
  for (const KeyRecord* record : FindLargest(published_->root, prefix, count)) {
    keys.push_back(record->key());
  }
  return keys;
}

Status ReadView::ForEachWrite(int64_t from,
                              int64_t to,
                              const std::function<bool(const Write&)>& visit) const {
  const auto scan = published_->shared->backend.NewIterator(nullptr, RevisionEntryLowerBound(from),
                                                            RevisionEntryLowerBound(to + 1));
  for (; scan->Valid(); scan->Next()) {
    MS_ASSIGN_OR_RETURN(const RevisionEntry entry, DecodeRevisionEntry(scan->key(), scan->value()));
    const KeyVersion& version = entry.version;
    if (!visit({entry.user_key, version.mod, LogicalBytes(version), version.tombstone})) {
      break;
    }
  }
  return scan->status();
}

StatusOr<ReadView::Freed> ReadView::PlanCompaction(int64_t bytes,
                                                   int64_t revision_max,
                                                   bool counts_leftover) const {
  Freed freed;
  int64_t scanned = 0;
  int64_t tombstones = 0;  // Those of the revision `scanned`. Only a later compaction frees them.
  const auto visit = [&](const Write& write) {
    int64_t gain = 0;
    if (std::exchange(scanned, write.revision) != write.revision) {
      if (freed.bytes >= bytes) {
        return false;
      }
      gain = std::exchange(tombstones, 0);
    }
    const KeyRecord* const record = FindKey(published_->root, write.key);
    const std::optional<KeyVersion> replaced =
        record != nullptr ? record->LiveAt(scanned - 1) : std::nullopt;
    gain += replaced ? LogicalBytes(*replaced) : 0;
    if (write.is_delete && counts_leftover) {
      tombstones += write.bytes;
    } else if (write.is_delete && scanned > compact_revision()) {
      gain += write.bytes;
    }
    if (gain > 0) {
      freed = {scanned, freed.bytes + gain};
    }
    return true;
  };
  if (revision_max > compact_revision()) {
    MS_RETURN_IF_ERROR(ForEachWrite(std::max<int64_t>(compact_revision(), 0),
                                    std::min(revision_max, revision()), visit));
  }
  return freed;
}

std::optional<KeyVersion> ReadView::LiveVersion(std::string_view key) const {
  const KeyRecord* const record = FindKey(published_->root, key);
  return record != nullptr ? record->LiveAt(revision()) : std::nullopt;
}

StatusOr<Buffer> ReadView::Get(std::string_view key, int64_t at) const {
  const KeyRecord* record = FindKey(published_->root, key);
  const std::optional<KeyVersion> v = record != nullptr ? record->LiveAt(at) : std::nullopt;
  if (!v) {
    return Buffer();
  }
  return FetchRecord(*published_->shared, *v);
}

namespace {

// Returns the version of `record` at exactly `revision`, or none if compaction has removed it.
VersionCursor Exactly(const KeyRecord* record, Revision revision) {
  const VersionCursor v = record != nullptr ? record->UpTo(revision) : VersionCursor();
  return v && v->revision() == revision ? v : VersionCursor();
}

Event::Type EventTypeOf(const KeyVersion& v) {
  return v.tombstone ? Event::Type::kDelete : Event::Type::kPut;
}

// Returns the version that `v` replaced, or none if `v` created the key or that version is
// compacted.
VersionCursor Replaced(const VersionCursor& v) {
  const VersionCursor before = v.older();
  const bool creates = !v->tombstone && v->version == 1;
  return before && !before->tombstone && !creates ? before : VersionCursor();
}

// Builds past events from the index, and then reads all their key-values in one pass.
class EventReader {
 public:
  EventReader(const PublishedState& state, bool prev_kv, std::vector<EventBatch>& batches)
      : state_(state), prev_kv_(prev_kv), batches_(batches) {}

  // Appends the event that created the version `at` of `key` to the last batch. Returns the size of
  // its key-values, or kCompacted if it needs a previous version that is gone.
  ErrorOr<size_t> Add(std::string_view key, const VersionCursor& at) {
    const KeyVersion& v = *at;
    const size_t batch = batches_.size() - 1;
    const size_t place = batches_[batch].events.size();
    const VersionCursor before = Replaced(at);
    Event& event = batches_[batch].events.emplace_back();
    event.type = EventTypeOf(v);
    event.is_create = !v.tombstone && v.version == 1;
    event.prev_revision = before ? before->mod : 0;
    size_t bytes = v.bytes;
    if (v.tombstone) {
      const Record fields{.key = key, .mod_revision = v.mod};
      bytes = EncodedSize(fields);
      EncodeRecord(fields, arena_.Reserve(bytes));
      event.kv = arena_.Commit(bytes);
    } else {
      needed_.push_back({v, batch, place, &Event::kv});
    }
    const bool at_compaction = v.mod <= state_.compact_revision;
    if (prev_kv_ && before) {
      (at_compaction ? optional_ : needed_).push_back({*before, batch, place, &Event::prev_kv});
      bytes += before->bytes;
    } else if (prev_kv_ && !event.is_create && !at_compaction) {
      return Error::kCompacted;
    }
    return bytes;
  }

  // Sets the key-values and the keys of the events that were added.
  Status Finish() {
    MS_RETURN_IF_ERROR(Fetch(needed_));
    for (const Wanted& wanted : optional_) {
      if (const Status fetched = Fetch({&wanted, 1}); !absl::IsNotFound(fetched)) {
        MS_RETURN_IF_ERROR(fetched);
      }
    }
    for (EventBatch& batch : batches_) {
      for (Event& event : batch.events) {
        Record inside;
        if (!DecodeRecord(event.kv.view(), &inside)) {
          return DataLoss("store: a record does not decode");
        }
        event.key = inside.key;
      }
    }
    return absl::OkStatus();
  }

 private:
  // A key-value to read, and the field of the event that receives it.
  struct Wanted {
    KeyVersion version;
    size_t batch, event;
    Buffer Event::* field;
  };
  Status Fetch(std::span<const Wanted> wanted) {
    const auto take = [&](size_t i, std::string_view record, const Buffer& owner) {
      Event& event = batches_[wanted[i].batch].events[wanted[i].event];
      // A queued response refers to a large record, and must not keep a whole block alive.
      event.*wanted[i].field = !owner.empty()                       ? owner
                               : record.size() < kReferenceBytesMin ? arena_.Copy(record)
                                                                    : Buffer::Copy(record);
    };
    return RecordSource(*state_.shared).Read(wanted, take);
  }

  const PublishedState& state_;
  const bool prev_kv_;
  std::vector<EventBatch>& batches_;
  std::vector<Wanted> needed_;
  // The previous key-values of events at the compaction revision, which may have been deleted.
  std::vector<Wanted> optional_;
  BufferArena arena_;
};

// Adds the event that EventReader would build to `rest`, without reading any value.
void MeasureEvent(std::string_view key, const VersionCursor& at, bool prev_kv, RevisionRest* rest) {
  const KeyVersion& v = *at;
  if (rest->encoded_bytes == 0 || key < rest->min_key) {
    rest->min_key = key;
  }
  if (key > rest->max_key) {
    rest->max_key = key;
  }
  const VersionCursor before = prev_kv ? Replaced(at) : VersionCursor();
  const size_t kv_bytes = v.tombstone ? EncodedSize({.key = key, .mod_revision = v.mod}) : v.bytes;
  rest->encoded_bytes +=
      BytesFieldSize(field::watch_response::kEvents,
                     VarintFieldSize(field::event::kType, static_cast<uint64_t>(EventTypeOf(v))) +
                         BytesFieldSize(field::event::kKv, kv_bytes) +
                         BytesFieldSize(field::event::kPrevKv, before ? before->bytes : 0));
}

}  // namespace

StatusOr<ErrorOr<ReadView::History>> ReadView::ReadHistory(int64_t from,
                                                           int64_t to,
                                                           size_t bytes_max,
                                                           size_t revisions_max,
                                                           bool prev_kv,
                                                           const RevisionPart& part) const {
  if (from < published_->compact_revision) {
    return ErrorOr<History>(Error::kCompacted);
  }
  History out;
  to = out.last_revision = std::min(to, published_->revision);
  const auto scan = published_->shared->backend.NewIterator(
      nullptr, RevisionEntryKey({from, part.first_sub}, false), RevisionEntryLowerBound(to + 1));
  EventReader events(*published_, prev_kv, out.batches);
  size_t bytes = 0;
  size_t revision_bytes = 0;
  for (; scan->Valid(); scan->Next()) {
    MS_ASSIGN_OR_RETURN(const RevisionEntry entry, DecodeRevisionEntry(scan->key(), scan->value()));
    const Revision at = entry.version.revision();
    if (out.batches.empty() || out.batches.back().revision != at.main) {
      if (!out.batches.empty() &&
          (out.rest.first_sub != 0 || bytes >= bytes_max || out.batches.size() >= revisions_max)) {
        out.last_revision = std::min(out.last_revision, at.main - 1);
        break;
      }
      out.batches.push_back({at.main, {}});
      revision_bytes = 0;
    }
    if (part.wanted && !part.wanted(entry.user_key, entry.version.tombstone ? Event::Type::kDelete
                                                                            : Event::Type::kPut)) {
      bytes += entry.user_key.size();  // Bounds the time of a read that finds nothing.
      continue;
    }
    const VersionCursor v = Exactly(FindKey(published_->root, entry.user_key), at);
    if (!v) {
      continue;  // Compaction has already removed this version from the index.
    }
    if (revision_bytes > part.bytes_max) {
      out.rest.first_sub = out.rest.first_sub != 0 ? out.rest.first_sub : at.sub;
      out.last_revision = at.main - 1;
      if (at.main != from || part.first_sub != 0) {
        break;
      }
      MeasureEvent(entry.user_key, v, prev_kv, &out.rest);
      continue;
    }
    const ErrorOr<size_t> added = events.Add(entry.user_key, v);
    if (!added.ok()) {
      return ErrorOr<History>(added.error());
    }
    bytes += *added;
    revision_bytes += sizeof(Event) + *added;
  }
  MS_RETURN_IF_ERROR(scan->status());
  MS_RETURN_IF_ERROR(events.Finish());
  std::erase_if(out.batches, [](const EventBatch& b) { return b.events.empty(); });
  return ErrorOr<History>(std::move(out));
}

}  // namespace mainstay::mvcc
