// Implements range reads. RangeCursor produces a response in bounded chunks, so that a large range
// is never in memory all at once.
#include <algorithm>
#include <cstring>
#include <map>
#include <optional>
#include <span>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/limits.h"
#include "store/mvcc/record_source.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

// Returns OK if a read of `state` may go on. A running read keeps alive all parts of the index that writes
// replace meanwhile. They may take as much memory as the sorted ranges.
Status CheckRead(const PublishedState& state, const WorkControl& control = {}) {
  constexpr size_t kPinnedBytesMin = 16 << 20;
  const Shared& shared = *state.shared;
  if (shared.ever_replaced_bytes - state.replaced_before >
      std::max(shared.sort_bytes_max, kPinnedBytesMin)) {
    return ResourceExhausted(
        "mainstay: the read took too long while the store was changing; split it into smaller "
        "requests");
  }
  return control.Check();
}

// Iterates in key order over the keys that exist at revision `at`, starting at `from`.
class LiveWalk {
 public:
  LiveWalk(const PublishedState& version, std::string_view from, Revision at)
      : cursor_(version.root), at_(at) {
    cursor_.Seek(from);
  }
  // Returns the next key that exists at the revision being read, together with its version.
  // REQUIRES: there is such a key.
  RangeItem Next() {
    while (true) {
      MS_CHECK(cursor_.Valid());
      const KeyRecord* const key = cursor_.record();
      cursor_.Next();
      if (const std::optional<KeyVersion> version = key->LiveUpTo(at_)) {
        return {key, *version};
      }
    }
  }
  // Returns the key at the current position. A new LiveWalk that starts from that key continues
  // where this one stopped. REQUIRES: there is another live key.
  std::string_view position() const { return cursor_.record()->key(); }

 private:
  TreeCursor cursor_;
  Revision at_;
};

// Tracks the memory of one range request, and counts it against the budget that all ranges share
// (Options::sort_bytes_max). The destructor returns the memory to the budget.
class SortCharge {
 public:
  explicit SortCharge(const Shared& shared) : shared_(shared) {}
  SortCharge(const SortCharge&) = delete;
  SortCharge& operator=(const SortCharge&) = delete;
  ~SortCharge() { Clear(); }
  void Clear() {
    if (charged_ > 0) {
      shared_.sort_bytes -= charged_;
    }
    held_ = charged_ = 0;
  }
  bool charged() const { return charged_ > 0; }
  Status Add(size_t bytes) {
    held_ += bytes;
    if (held_ <= kFreeBytes) {
      return absl::OkStatus();
    }
    const size_t total = shared_.sort_bytes += held_ - std::exchange(charged_, held_);
    return total <= shared_.sort_bytes_max
               ? absl::OkStatus()
               : ResourceExhausted("mainstay: the memory budget for sorted ranges is used up");
  }

 private:
  // A request that uses at most this much memory is exempt from the shared memory budget. So small
  // reads, such as point reads, never fail for lack of budget and do not contend on the shared
  // counter.
  static constexpr size_t kFreeBytes = 1 << 10;
  const Shared& shared_;
  size_t held_ = 0;
  size_t charged_ = 0;
};

// Implements RecordReader for a ReadView. It passes the size of the key-values to `pay` before it
// reads them.
Status ReadForSort(const Shared& shared,
                   const WorkControl& pay,
                   std::span<const RangeItem> items,
                   std::span<Buffer> records) {
  size_t bytes = 0;
  for (const RangeItem& item : items) {
    bytes += item.version.bytes;
  }
  MS_RETURN_IF_ERROR(pay.Check(bytes));
  return RecordSource(shared).Read(items,
                                   [&](size_t i, std::string_view record, const Buffer& owner) {
                                     records[i] = owner.empty() ? Buffer::Copy(record) : owner;
                                   });
}

}  // namespace

struct RangeCursor::State {
  State(std::shared_ptr<const PublishedState> seen, const RangeRequest& requested)
      : version(std::move(seen)),
        request(requested),
        read_point(version->ReadPoint(requested.revision)),
        oldest_needed(version->OldestNeeded(requested.revision)),
        source(*version->shared),
        charge(*version->shared) {
    // Clear the key and range_end in our copy of the request. They point into the caller's message,
    // which may be freed before this cursor is.
    request.key = {};
    request.range_end = {};
  }
  uint64_t EncodedBytes(const RangeItem& item) const {
    const size_t size = SizeOf(item);
    return 1 + VarintSize(size) + size;
  }
  size_t SizeOf(const RangeItem& item) const {
    return request.keys_only ? EncodedSize(KeyFields(item)) : item.version.bytes;
  }
  // Returns the next key of the range. REQUIRES: unread > 0.
  RangeItem Next() {
    --unread;
    if (walk) {
      return walk->Next();
    }
    return ItemAt(selected.empty() ? NextSavedKey() : selected[selected.size() - 1 - unread],
                  read_point);
  }
  const KeyRecord* NextSavedKey() {
    const size_t size = saved_key_sizes[saved_key_sizes.size() - 1 - unread];
    saved_offset += size;
    return FindKey(version->root, {saved_keys.data() + saved_offset - size, size});
  }
  // Copies the unread keys into `saved_keys`, so that the cursor can look them up again later.
  // `selected` cannot be kept for that purpose. It points into index memory, which may be freed while
  // the detached cursor waits for its client.
  Status SaveSelection() {
    const std::span<const KeyRecord*> rest = std::span(selected).last(unread);
    size_t bytes = 0;
    for (const KeyRecord* record : rest) {
      bytes += record->key().size();
    }
    charge.Clear();
    MS_RETURN_IF_ERROR(charge.Add(bytes + rest.size() * sizeof(uint32_t)));
    saved_keys.reserve(bytes);
    saved_key_sizes.reserve(rest.size());
    for (const KeyRecord* record : rest) {
      saved_keys += record->key();
      saved_key_sizes.push_back(record->newest.key_bytes);
    }
    return absl::OkStatus();
  }
  // Drops the cursor's PublishedState and all pointers into the index, so that old index nodes can
  // be freed while the cursor waits. Resume() prepares the cursor for the next read.
  Status Suspend() {
    selected = std::vector<const KeyRecord*>();
    source.ReleaseMemory();
    Status status;
    if (walk) {
      walk_from = std::string(unread > 0 ? walk->position() : "");
      walk.reset();
      charge.Clear();
      status = charge.Add(walk_from->size());
    }
    version = nullptr;
    if (unread == 0) {
      held = {};
    }
    return status;
  }
  Status Resume() {
    MS_ASSIGN_OR_RETURN(ReadView view, held.Resume());
    version = std::move(view.published_);
    if (walk_from) {
      walk.emplace(*version, *walk_from, read_point);
    }
    return absl::OkStatus();
  }
  // Keeps the store's cache and memory budget alive for `source` and `charge`. Normally `version`
  // does that, and this pointer is null. Detach() sets this pointer, because it drops `version`.
  std::shared_ptr<const Shared> shared;
  // The store state that the cursor reads. After Detach(), this pointer is set only during Read(),
  // so that a waiting cursor does not pin old index nodes in memory.
  std::shared_ptr<const PublishedState> version;
  RangeRequest request;
  const Revision read_point;
  const int64_t oldest_needed;
  size_t unread = 0;  // The number of keys that Next() has not returned yet.
  // A range in key order without filters walks the index, so that a long range needs little memory.
  std::optional<LiveWalk> walk;
  std::vector<const KeyRecord*> selected;  // All keys of any other range.
  RecordSource source;
  // Counts this cursor's memory against Options::sort_bytes_max, a budget that all range requests
  // share. The counted memory is `selected` for a sorted or filtered range, and the keys that
  // Detach() copies.
  SortCharge charge;

  // Detach() drops all pointers into the index while the cursor waits for its client. The remaining
  // fields let the cursor find its place again. A range in key order without filters continues at
  // the key `walk_from`. For any other range, `saved_keys` holds all unread keys, concatenated, and
  // the cursor looks them up one by one.
  HeldView held;
  std::optional<std::string> walk_from;
  std::string saved_keys;
  std::vector<uint32_t> saved_key_sizes;
  size_t saved_offset = 0;  // Offset of the next key in `saved_keys`.
};

RangeCursor::RangeCursor() = default;
RangeCursor::~RangeCursor() = default;
RangeCursor::RangeCursor(RangeCursor&&) noexcept = default;
RangeCursor& RangeCursor::operator=(RangeCursor&&) noexcept = default;
int64_t RangeCursor::read_revision() const {
  return state_->oldest_needed;
}
bool RangeCursor::uses_sort_budget() const {
  return state_->charge.charged();
}
size_t RangeCursor::kv_count() const {
  return state_->unread;
}
bool RangeCursor::done() const {
  return kv_count() == 0;
}

Status RangeCursor::Detach() {
  State& s = *state_;
  s.shared = s.version->shared;
  if (!s.walk) {
    MS_RETURN_IF_ERROR(s.SaveSelection());
  }
  s.held = HeldView(s.shared->held_views.Add(s.version, read_revision(), /*keep_state=*/false));
  return s.Suspend();
}

StatusOr<Buffer> RangeCursor::ReadOne() {
  MS_CHECK(state_->version != nullptr);
  MS_RETURN_IF_ERROR(CheckRead(*state_->version));
  MS_CHECK(!done());
  const RangeItem item = state_->Next();
  return state_->request.keys_only ? WithoutValue(item)
                                   : FetchRecord(*state_->version->shared, item.version);
}

Status RangeCursor::Read(size_t bytes_max, BufferChain* out, uint32_t number) {
  if (state_->version != nullptr) {
    return ReadChunk(bytes_max, out, number);
  }
  if (done()) {
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(state_->Resume());
  Status status = ReadChunk(bytes_max, out, number);
  status.Update(state_->Suspend());
  return status;
}

Status RangeCursor::ReadChunk(size_t bytes_max, BufferChain* out, uint32_t number) {
  State& s = *state_;
  // Decide which key-values to copy. Small ones are copied into a single buffer, `block`, together
  // with all protobuf field headers. Large ones are appended to `out` by reference, which saves the
  // copy.
  const auto copied = [&s](size_t size) {
    return s.request.keys_only || size < kReferenceBytesMin;
  };
  size_t bytes = 0;
  size_t block_bytes = 0;
  std::vector<RangeItem> items;
  while ((bytes == 0 || bytes < bytes_max) && s.unread > 0) {
    const size_t size = s.SizeOf(items.emplace_back(s.Next()));
    const size_t head = 1 + VarintSize(size);
    bytes += head + size;
    block_bytes += head + (copied(size) ? size : 0);
  }
  MutableBuffer block(block_bytes);
  std::vector<size_t> places;  // For each item, the offset in `block` where its key-value belongs.
  places.reserve(items.size());
  char* to = block.data();
  for (const RangeItem& item : items) {
    const size_t size = s.SizeOf(item);
    to = PutBytesHead(to, number, size);
    places.push_back(static_cast<size_t>(to - block.data()));
    to = s.request.keys_only ? EncodeRecord(KeyFields(item), to) : to + (copied(size) ? size : 0);
  }
  // The key-values that are too large to copy into `block`. The map key is the offset in `block` at
  // which the key-value will be spliced into the output.
  std::map<size_t, Buffer> references;
  BufferArena uncached(bytes - block_bytes);
  const auto take = [&](size_t i, std::string_view record, const Buffer& owner) {
    if (copied(record.size())) {
      std::memcpy(block.data() + places[i], record.data(), record.size());
    } else {
      references.emplace(places[i], owner.empty() ? uncached.Copy(record) : owner);
    }
  };
  if (!s.request.keys_only) {
    MS_RETURN_IF_ERROR(s.source.Read(std::span<const RangeItem>(items), take));
  }
  const Buffer whole = std::move(block).Finish(block_bytes);
  size_t from = 0;
  for (auto& [place, record] : references) {
    out->Append(whole.Slice(from, place - from));
    out->Append(std::move(record));
    from = place;
  }
  out->Append(whole.Slice(from, block_bytes - from));
  return absl::OkStatus();
}

StatusOr<ErrorOr<RangeCursor>> ReadView::OpenRange(const RangeRequest& request,
                                                   const WorkControl& control) const {
  MS_RETURN_IF_ERROR(CheckRead(*published_, control));
  if (const Error error = CheckRevision(request.revision); error != Error::kOk) {
    return ErrorOr<RangeCursor>(error);
  }
  RangeCursor cursor;
  cursor.revision_ = published_->revision;
  cursor.state_ = std::make_unique<RangeCursor::State>(published_, request);
  RangeCursor::State& state = *cursor.state_;
  const KeyRange range{request.key, request.range_end};
  if (!range.single() && !request.count_only && !request.has_filters() && !request.sorts()) {
    MS_RETURN_IF_ERROR(cursor.Measure(range, request, control));
  } else {
    // The list of keys, and the values if the range is sorted by value, count against the shared
    // memory budget (Options::sort_bytes_max) until the sort is done.
    SortCharge sorting(*published_->shared);
    const WorkControl pay([&](size_t bytes) {
      MS_RETURN_IF_ERROR(CheckRead(*published_, control));
      return sorting.Add(bytes);
    });
    const RecordReader read = [&](std::span<const RangeItem> items, std::span<Buffer> records) {
      return ReadForSort(*published_->shared, pay, items, records);
    };
    MS_ASSIGN_OR_RETURN(Selection selection, Select(*published_, request, read, pay));
    cursor.count_ = selection.count;
    cursor.more_ = selection.more;
    state.selected = std::move(selection.keys);
    state.selected.shrink_to_fit();
    state.unread = state.selected.size();
    sorting.Clear();
    MS_RETURN_IF_ERROR(state.charge.Add(state.selected.size() * sizeof(void*)));
    for (const KeyRecord* key : state.selected) {
      cursor.encoded_bytes_ += state.EncodedBytes(ItemAt(key, state.read_point));
    }
  }
  if (cursor.encoded_bytes_ <= published_->shared->cache.reuse_bytes_max()) {
    // A Kubernetes API server pages through a resource twice when it starts, for its watch cache
    // and for its own informers. That should not fill the cache.
    state.source.CacheAfter(/*misses_min=*/request.limit > 0 ? 3 : 2);
  }
  return ErrorOr<RangeCursor>(std::move(cursor));
}

// Computes count_, more_ and encoded_bytes_ for a range in key order without filters. It needs only
// the index and reads no values.
Status RangeCursor::Measure(KeyRange range,
                            const RangeRequest& request,
                            const WorkControl& control) {
  State& s = *state_;
  const int64_t limit = request.limit > 0 ? request.limit : INT64_MAX;
  LiveWalk walk(*s.version, range.key, s.read_point);
  s.walk = walk;
  const WorkControl checked([&](size_t) { return CheckRead(*s.version, control); });
  MS_ASSIGN_OR_RETURN(count_, CountAt(*s.version, range, request.revision, checked));
  more_ = count_ > limit;
  s.unread = static_cast<size_t>(std::min(count_, limit));
  for (size_t seen = 1; seen <= s.unread; ++seen) {
    encoded_bytes_ += s.EncodedBytes(walk.Next());
    if (seen % kKeysPerCheck == 0) {
      MS_RETURN_IF_ERROR(checked.Check());
    }
  }
  return absl::OkStatus();
}

StatusOr<ErrorOr<RangeResult>> ReadView::Range(const RangeRequest& request) const {
  MS_ASSIGN_OR_RETURN(ErrorOr<RangeCursor> opened, OpenRange(request));
  if (!opened.ok()) {
    return ErrorOr<RangeResult>(opened.error());
  }
  RangeCursor& cursor = *opened;
  RangeResult out;
  out.count = cursor.count();
  out.more = cursor.more();
  out.revision = cursor.revision();
  out.kvs.reserve(cursor.kv_count());
  while (!cursor.done()) {
    MS_ASSIGN_OR_RETURN(Buffer record, cursor.ReadOne());
    out.kvs.push_back(std::move(record));
  }
  return ErrorOr<RangeResult>(std::move(out));
}

}  // namespace mainstay::mvcc
