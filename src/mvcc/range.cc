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

// After the cache or the scan has failed repeatedly, it is left alone for so many records.
constexpr int kPauseRecords = 256;

// Looks a range's records up in the record cache, many for each hold of its locks.
class CacheLookahead {
 public:
  explicit CacheLookahead(const Shared& shared) : shared_(shared) {}

  // Returns the record of items.front(), or nothing on a miss.
  Buffer Next(std::span<const Item> items, bool cacheable) {
    if (paused_for_ > 0) {
      --paused_for_;
      return {};
    }
    if (next_ == records_.size()) {
      LookUp(items);
      admits_ = cacheable && SeededRandom(shared_.looks.fetch_add(1)).Below(kAdmitOneIn) == 0;
    }
    Buffer record = std::move(records_[next_++]);
    misses_ = record.empty() ? misses_ + 1 : 0;
    if (cold() && next_ == records_.size()) {
      paused_for_ = kPauseRecords;
      batch_size_ = kFirstBatch;
    }
    return record;
  }
  bool cold() const { return misses_ >= kMissesMax; }
  // True if scanned records are to be put into the cache until the next lookup.
  bool admits() const { return admits_; }

 private:
  static constexpr int kMissesMax = 4;
  // A repeated list is soon cached, and then costs 0.17 us a key instead of 0.37. A list that is
  // read once pays for only an eighth of the copies.
  static constexpr uint64_t kAdmitOneIn = 8;
  // Each further batch is four times as large, up to the cache's limit.
  static constexpr size_t kFirstBatch = 16;

  void LookUp(std::span<const Item> items) {
    std::array<Revision, RecordCache::kBatchMax> revisions;
    const size_t n = std::min(items.size(), batch_size_);
    for (size_t i = 0; i < n; ++i) {
      revisions[i] = {items[i].version->mod, items[i].version->sub};
    }
    records_.clear();
    records_.resize(n);
    next_ = 0;
    shared_.cache.GetAll({revisions.data(), n}, records_.data(), RecordCache::Recent::kPromote);
    batch_size_ = std::min(batch_size_ * 4, RecordCache::kBatchMax);
  }

  const Shared& shared_;
  std::vector<Buffer> records_;
  size_t next_ = 0;
  size_t batch_size_ = kFirstBatch;
  int misses_ = 0;  // consecutive
  int paused_for_ = 0;
  bool admits_ = false;
};

// Follows a range's records with one backend iterator.
class RowScan {
 public:
  explicit RowScan(const backend::Backend& backend) : backend_(backend) {}

  // Returns false if the row is too costly to reach, or was written after the scan began.
  bool MoveTo(std::string_view key, Revision revision, bool cacheable) {
    if (paused_for_ > 0) {
      --paused_for_;
      return false;
    }
    if (rows_ != nullptr && skipped_ == 0 && rows_->Valid()) {
      rows_->Next();
      if (rows_->Valid() && IsRecordRow(rows_->key(), key, revision)) {
        seeks_ = 0;
        return true;
      }
    }
    const std::string row = RecordRowKey(key, revision);
    if (rows_ == nullptr) {
      rows_ =
          cacheable ? backend_.NewListing(nullptr, row, "l") : backend_.NewWalk(nullptr, row, "l");
      return Arrived(row);
    }
    for (int step = 0; skipped_ <= kStepsMax && step < kStepsMax; ++step, rows_->Next()) {
      if (!rows_->Valid() || rows_->key() >= row) {
        seeks_ = 0;
        return Arrived(row);
      }
    }
    if (++seeks_ > kSeeksMax) {
      // The keys have many versions each, so point reads are cheaper.
      seeks_ = 0;
      paused_for_ = kPauseRecords;
      return false;
    }
    rows_->Seek(row);
    return Arrived(row);
  }
  std::string_view record() const { return rows_->value(); }
  // Counts a record that was read in another way.
  void Skip() { ++skipped_; }

 private:
  // A seek costs about as much as this many steps.
  static constexpr int kStepsMax = 8;
  static constexpr int kSeeksMax = 3;

  bool Arrived(std::string_view row) {
    if (!rows_->Valid() || rows_->key() != row) {
      return false;
    }
    skipped_ = 0;
    return true;
  }

  const backend::Backend& backend_;
  std::unique_ptr<backend::Iterator> rows_;  // at the last record that it returned
  int skipped_ = 0;                          // records since then
  int seeks_ = 0;                            // consecutive
  int paused_for_ = 0;
};

// Reads the records of a range in key order, each in the cheapest way.
class RecordSource {
 public:
  explicit RecordSource(const Shared& shared)
      : shared_(shared), cache_(shared), scan_(shared.backend) {}
  // Sets the size of the whole range, before the first Next().
  void set_bytes(uint64_t bytes) { cacheable_ = bytes <= kCacheableBytesMax; }

  // Returns the record of items.front(), valid until the next call or while a non-empty `owner`
  // lives. REQUIRES: the following calls ask for the rest of `items`, in order.
  StatusOr<std::string_view> Next(std::span<const Item> items, Buffer* owner) {
    const Item& item = items.front();
    const Revision revision{item.version->mod, item.version->sub};
    switch (Choose(items, revision, owner)) {
      case Strategy::kScan:
        if (scan_.record().size() != item.version->bytes) {
          return DataLoss("store: a record is cut");
        }
        if (cache_.admits()) {
          shared_.cache.Put(revision, Buffer::Copy(scan_.record()));
        }
        return scan_.record();
      case Strategy::kPointRead: {
        MS_ASSIGN_OR_RETURN(*owner, FetchRecord(shared_, item.key->key(), *item.version));
        break;
      }
      case Strategy::kCache:
        break;
    }
    scan_.Skip();
    return owner->view();
  }

 private:
  enum class Strategy : uint8_t { kCache, kScan, kPointRead };
  // A larger range would push everything else out of our cache and the engine's.
  static constexpr uint64_t kCacheableBytesMax = 8 << 20;

  // The cache comes first. An iterator pays off only after several misses in a row.
  Strategy Choose(std::span<const Item> items, Revision revision, Buffer* cached) {
    *cached = cache_.Next(items, cacheable_);
    if (!cached->empty()) {
      return Strategy::kCache;
    }
    const bool scans =
        cache_.cold() && scan_.MoveTo(items.front().key->key(), revision, cacheable_);
    return scans ? Strategy::kScan : Strategy::kPointRead;
  }

  const Shared& shared_;
  bool cacheable_ = true;
  CacheLookahead cache_;
  RowScan scan_;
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
  StatusOr<Buffer> ReadNext(size_t end) {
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
  return state_->ReadNext(state_->at + 1);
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
      MS_ASSIGN_OR_RETURN(Buffer record, s.ReadNext(end));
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
