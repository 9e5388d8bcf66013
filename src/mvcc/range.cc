// Reading a range in pieces.
#include <array>
#include <cstring>
#include <optional>
#include <span>

#include "common/check.h"
#include "common/coding.h"
#include "common/field_numbers.h"
#include "common/limits.h"
#include "env/random.h"
#include "mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

using Item = Selection::Item;

// Reads the records of a range in key order: from the cache, from the backend one by one, or by a
// walk over its rows once several in a row were not in the cache.
class RecordSource {
 public:
  explicit RecordSource(const Shared& shared) : shared_(shared) {}
  // Of all records that will be asked for. Before the first Next().
  void set_bytes(uint64_t bytes) { bytes_ = bytes; }
  // The record of items.front(), valid until the next call; `owner` is its bytes' if they have one.
  // REQUIRES: the calls that follow ask for the rest of `items`, in order. The cache is asked for
  // many of them at once.
  StatusOr<std::string_view> Next(std::span<const Item> items, Buffer* owner) {
    const Item& item = items.front();
    if (uncached_ > 0) {
      --uncached_;
    } else {
      if (next_ahead_ == ahead_.size()) {
        LookAhead(items);
      }
      *owner = std::move(ahead_[next_ahead_++]);
      if (!owner->empty()) {
        misses_ = 0;
        ++passed_;
        return owner->view();
      }
      if (++misses_ >= kMissesMax && next_ahead_ == ahead_.size()) {
        uncached_ = kUncachedRun;
        look_ahead_ = kFirstLook;
      }
    }
    const Revision revision{item.version->mod, item.version->sub};
    if (misses_ >= kMissesMax && WalkTo(item.key->key(), revision)) {
      if (walk_->value().size() != item.version->bytes) {
        return DataLoss("store: a record is cut");
      }
      if (keeps_) {
        shared_.cache.Put(revision, Buffer::Copy(walk_->value()));
      }
      return walk_->value();
    }
    ++passed_;
    MS_ASSIGN_OR_RETURN(*owner, FetchRecord(shared_, item.key->key(), *item.version));
    return owner->view();
  }

 private:
  // More would push everything else out of the engine's cache.
  static constexpr uint64_t kListingBytesMax = 8 << 20;
  // A search costs about as much as this many steps.
  static constexpr int kStepsMax = 8;
  static constexpr int kSearchesMax = 3;
  static constexpr int kMissesMax = 4;
  // Records that are read without a look into the cache, or without a walk, before it is tried
  // again.
  static constexpr int kUncachedRun = 256;
  // One time in eight the cache is given all records from a look to the next: a list that comes
  // again and again is soon there, one that is read once costs little more.
  static constexpr uint64_t kKeepOneIn = 8;
  // Of so many records at first; of four times as many after each time that it was worth it.
  static constexpr size_t kFirstLook = 16;

  void LookAhead(std::span<const Item> items) {
    keeps_ = bytes_ <= kListingBytesMax &&
             SeededRandom(shared_.looks.fetch_add(1)).Below(kKeepOneIn) == 0;
    std::array<Revision, RecordCache::kBatchMax> revisions;
    const size_t n = std::min(items.size(), look_ahead_);
    for (size_t i = 0; i < n; ++i) {
      revisions[i] = {items[i].version->mod, items[i].version->sub};
    }
    ahead_.clear();
    ahead_.resize(n);
    next_ahead_ = 0;
    shared_.cache.GetAll({revisions.data(), n}, ahead_.data(), RecordCache::Recent::kTaken);
    look_ahead_ = std::min(look_ahead_ * 4, RecordCache::kBatchMax);
  }

  // False: the walk does not meet it soon, or it was written after the walk began.
  bool WalkTo(std::string_view key, Revision revision) {
    if (unwalked_ > 0) {
      --unwalked_;
      return false;
    }
    if (walk_ != nullptr && passed_ == 0 && walk_->Valid()) {
      walk_->Next();
      if (walk_->Valid() && IsRecordRow(walk_->key(), key, revision)) {
        searches_ = 0;
        return true;
      }
    }
    const std::string row = RecordRowKey(key, revision);
    if (walk_ == nullptr) {
      walk_ = bytes_ <= kListingBytesMax ? shared_.backend.NewListing(nullptr, row, "l")
                                         : shared_.backend.NewWalk(nullptr, row, "l");
      return Arrived(row);
    }
    for (int step = 0; passed_ <= kStepsMax && step < kStepsMax; ++step, walk_->Next()) {
      if (!walk_->Valid() || walk_->key() >= row) {
        searches_ = 0;
        return Arrived(row);
      }
    }
    if (++searches_ > kSearchesMax) {
      // Keys with many versions each: the walk would pass most rows in vain.
      searches_ = 0;
      unwalked_ = kUncachedRun;
      return false;
    }
    walk_->Seek(row);
    return Arrived(row);
  }
  bool Arrived(std::string_view row) {
    if (!walk_->Valid() || walk_->key() != row) {
      return false;
    }
    passed_ = 0;
    return true;
  }

  const Shared& shared_;
  uint64_t bytes_ = 0;
  std::unique_ptr<backend::Iterator> walk_;  // stands at the last record that it gave
  std::vector<Buffer> ahead_;                // what the cache had of the next records
  size_t next_ahead_ = 0;
  size_t look_ahead_ = kFirstLook;
  bool keeps_ = false;
  int passed_ = 0;  // records since then that came from elsewhere
  int misses_ = 0;  // of the cache, in a row
  int uncached_ = 0;
  int unwalked_ = 0;
  int searches_ = 0;  // in a row
};

// The live keys from `from` on, in order.
class LiveWalk {
 public:
  LiveWalk(const PublishedState& version, std::string_view from, int64_t at)
      : cursor_(version.root), at_(at) {
    cursor_.Seek(from);
    SkipTombstones();
  }
  bool Valid() const { return cursor_.Valid(); }
  // Of the next one. REQUIRES: Valid().
  std::string_view key() const { return cursor_.record()->key(); }
  Item Next() {
    MS_CHECK(Valid());
    const Item item{cursor_.record(), live_};
    cursor_.Next();
    SkipTombstones();
    return item;
  }

 private:
  void SkipTombstones() {
    for (; cursor_.Valid(); cursor_.Next()) {
      live_ = cursor_.record()->LiveAt(at_);
      if (live_ != nullptr) {
        return;
      }
    }
  }
  TreeCursor cursor_;
  int64_t at_;
  const VersionInfo* live_ = nullptr;  // of the key at the cursor
};

// A range's part of Options::sort_bytes_max, given back when it is destroyed.
class SortCharge {
 public:
  explicit SortCharge(const Shared& shared) : shared_(shared) {}
  SortCharge(const SortCharge&) = delete;
  SortCharge& operator=(const SortCharge&) = delete;
  ~SortCharge() {
    if (charged_ > 0) {
      shared_.sort_bytes -= charged_;
    }
  }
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
  // Point reads and the lookups of locks are always served, and write no shared counter.
  static constexpr size_t kFreeBytes = 1 << 10;
  const Shared& shared_;
  size_t held_ = 0;
  size_t charged_ = 0;
};

}  // namespace

struct RangeCursor::State {
  State(std::shared_ptr<const PublishedState> seen, const RangeRequest& asked)
      : version(std::move(seen)),
        request(asked),
        source(*version->shared),
        charge(*version->shared) {
    // What these point at may be gone.
    request.key = {};
    request.range_end = {};
  }
  uint64_t EncodedBytes(const Item& item) const {
    const size_t size = SizeOf(item);
    return 1 + VarintSize(size) + size;
  }
  size_t SizeOf(const Item& item) const {
    return request.keys_only ? EncodedSize(KeyFields(item)) : item.version->bytes;
  }
  // Whether there is an item `i`; takes it from the index if need be.
  bool Has(size_t i) {
    if (i == items.size() && unwalked > 0) {
      --unwalked;
      items.push_back(walk->Next());
    }
    return i < items.size();
  }
  // Moves no more items than were read, so that a long selection is read in linear time.
  void Forget() {
    if (2 * at >= items.size()) {
      items.erase(items.begin(), items.begin() + static_cast<ptrdiff_t>(at));
      at = 0;
    }
  }
  // The next record. `end` says how many of those after it are read next, before anything else.
  StatusOr<Buffer> Take(size_t end) {
    if (request.keys_only) {
      return WithoutValue(items[at++]);
    }
    Buffer owner;
    MS_ASSIGN_OR_RETURN(const std::string_view record, source.Next({&items[at], end - at}, &owner));
    ++at;
    return owner.empty() ? Buffer::Copy(record) : std::move(owner);
  }
  std::shared_ptr<const PublishedState> version;
  RangeRequest request;
  std::vector<Item> items;  // [at, end): selected and not read yet
  size_t at = 0;
  // An answer in the index's order selects as it goes: however long, it holds one piece.
  std::optional<LiveWalk> walk;
  size_t unwalked = 0;
  RecordSource source;
  SortCharge charge;  // for `items`, where they are selected all at once
};

RangeCursor::RangeCursor() = default;
RangeCursor::~RangeCursor() = default;
RangeCursor::RangeCursor(RangeCursor&&) noexcept = default;
RangeCursor& RangeCursor::operator=(RangeCursor&&) noexcept = default;
int64_t RangeCursor::compact_revision() const {
  return state_->version->compact_revision;
}
size_t RangeCursor::kv_count() const {
  return state_->items.size() - state_->at + state_->unwalked;
}
bool RangeCursor::done() const {
  return kv_count() == 0;
}

StatusOr<Buffer> RangeCursor::ReadOne() {
  state_->Forget();
  MS_CHECK(state_->Has(state_->at));
  return state_->Take(state_->at + 1);
}

Status RangeCursor::Read(size_t bytes_max, BufferChain* out) {
  State& s = *state_;
  // Sizes are known, so that one block takes all that is not worth a reference.
  const auto copied = [](size_t size) { return size < kReferenceBytesMin; };
  size_t bytes = 0;
  size_t block_bytes = 0;
  s.Forget();
  size_t end = s.at;
  for (; (bytes == 0 || bytes < bytes_max) && s.Has(end); ++end) {
    const size_t size = s.SizeOf(s.items[end]);
    const size_t head = 1 + VarintSize(size);
    bytes += head + size;
    block_bytes += head + (copied(size) ? size : 0);
  }
  MutableBuffer block(block_bytes);
  struct Reference {
    size_t at;  // in the block
    Buffer record;
  };
  std::vector<Reference> references;
  char* to = block.data();
  while (s.at < end) {
    const Item& item = s.items[s.at];
    const size_t size = s.SizeOf(item);
    to = PutBytesHead(to, field::range_response::kKvs, size);
    if (!copied(size)) {
      MS_ASSIGN_OR_RETURN(Buffer record, s.Take(end));
      references.push_back({static_cast<size_t>(to - block.data()), std::move(record)});
      continue;
    }
    if (s.request.keys_only) {
      to = EncodeRecord(KeyFields(item), to);
      ++s.at;
      continue;
    }
    Buffer owner;
    MS_ASSIGN_OR_RETURN(const std::string_view record, s.source.Next({&item, end - s.at}, &owner));
    std::memcpy(to, record.data(), size);
    to += size;
    ++s.at;
  }
  const Buffer whole = std::move(block).Finish(block_bytes);
  size_t from = 0;
  for (Reference& reference : references) {
    out->Append(whole.Slice(from, reference.at - from));
    out->Append(std::move(reference.record));
    from = reference.at;
  }
  out->Append(whole.Slice(from, block_bytes - from));
  return absl::OkStatus();
}

StatusOr<ErrorOr<RangeCursor>> ReadView::OpenRange(const RangeRequest& request) const {
  if (const Error error = CheckRevision(request.revision); error != Error::kOk) {
    return ErrorOr<RangeCursor>(error);
  }
  RangeCursor cursor;
  cursor.revision_ = version_->revision;
  cursor.state_ = std::make_unique<RangeCursor::State>(version_, request);
  RangeCursor::State& state = *cursor.state_;
  const KeyRange range{request.key, request.range_end};
  if (!range.single() && !request.count_only && !request.has_filters() && !request.sorts() &&
      request.sort_target == SortTarget::kKey) {
    cursor.Measure(range, request);
  } else {
    SortCharge values(*version_->shared);  // held only while they are sorted
    const RecordReader read = [this, &values](std::string_view key,
                                              const VersionInfo& v) -> StatusOr<Buffer> {
      MS_RETURN_IF_ERROR(values.Add(v.bytes));
      return FetchRecord(*version_->shared, key, v);
    };
    MS_ASSIGN_OR_RETURN(Selection selection, Select(*version_, request, read));
    cursor.count_ = selection.count;
    cursor.more_ = selection.more;
    state.items = std::move(selection.items);
    state.items.shrink_to_fit();
    MS_RETURN_IF_ERROR(state.charge.Add(state.items.size() * sizeof(Item)));
    for (const Item& item : state.items) {
      cursor.encoded_bytes_ += state.EncodedBytes(item);
    }
  }
  state.source.set_bytes(cursor.encoded_bytes_);
  return ErrorOr<RangeCursor>(std::move(cursor));
}

// Walks over what will be read, for its length.
void RangeCursor::Measure(KeyRange range, const RangeRequest& request) {
  State& s = *state_;
  const int64_t newest = s.version->revision;
  const int64_t at = request.revision <= 0 ? newest : request.revision;
  const int64_t limit = request.limit > 0 ? request.limit : INT64_MAX;
  LiveWalk walk(*s.version, range.key, at);
  s.walk = walk;
  int64_t kvs = 0;
  if (at == newest) {  // the index knows the count
    count_ = CountLive(*s.version, range);
    for (; kvs < std::min(count_, limit); ++kvs) {
      encoded_bytes_ += s.EncodedBytes(walk.Next());
    }
  } else {
    for (; walk.Valid() && (range.open_ended() || walk.key() < range.end); ++count_) {
      const Item item = walk.Next();
      if (kvs < limit) {
        ++kvs;
        encoded_bytes_ += s.EncodedBytes(item);
      }
    }
  }
  more_ = count_ > kvs;
  s.unwalked = static_cast<size_t>(kvs);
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
