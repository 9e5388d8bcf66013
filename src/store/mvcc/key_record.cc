#include "store/mvcc/key_record.h"

#include <algorithm>
#include <cstdlib>
#include <new>
#include <utility>

#include "base/common/check.h"

namespace mainstay::mvcc {

// Up to kVersionsPerBlock consecutive versions of one key, newest first. Their differences follow the
// struct in memory. The first one is relative to an empty KeyVersion.
struct HistoryBlock {
  std::string_view differences() const { return {reinterpret_cast<const char*>(this + 1), size}; }

  const HistoryBlock* older = nullptr;
  // A skip link. It points to the block whose depth is `depth` with its lowest set bit cleared, as in a
  // Fenwick tree.
  const HistoryBlock* jump = nullptr;
  int64_t total_memory = 0;  // The size of this block and all older ones.
  uint32_t depth = 0;        // The number of older blocks.
  uint32_t size = 0;
};

namespace {

constexpr uint64_t kAddressMax = (uint64_t{1} << 56) - 1;

// ---- Differences
//
// A difference begins with a byte of these flags, and with short_crc. Then follow varints: the changes
// of `mod` and `address`, and the fields that the flags announce.
enum DifferenceFlag : uint8_t {
  kIsTombstone = 1,
  kHasSub = 2,         // `sub` is not 0.
  kHasOtherSize = 4,   // `bytes` differs from that of the newer version.
  kHasOtherLease = 8,  // So does `lease`.
  // The newer version did not simply update this one, so `create` and `version` do not follow from it.
  kHasOtherOrigin = 16,
};
constexpr size_t kDifferenceBytesMax = 3 + 7 * kVarintMax;
static_assert(kVersionsPerBlock * kDifferenceBytesMax <= UINT16_MAX);

// Returns a - b. It wraps around instead of overflowing.
int64_t WrappingMinus(int64_t a, int64_t b) {
  return static_cast<int64_t>(static_cast<uint64_t>(a) - static_cast<uint64_t>(b));
}

// Encodes a step from `from` to `to`, so that a short step in either direction is a small number.
uint64_t EncodeStep(uint64_t from, uint64_t to) {
  const uint64_t step = to - from;
  return step >> 63 != 0 ? ~(step << 1) : step << 1;
}

uint64_t TakeStep(uint64_t from, uint64_t encoded) {
  return from + ((encoded & 1) != 0 ? ~(encoded >> 1) : encoded >> 1);
}

// Reads a varint that this file has written, so it needs no checks.
uint64_t TakeNumber(const char*& at) {
  uint64_t number = 0;
  for (int shift = 0;; shift += 7) {
    const auto byte = static_cast<uint8_t>(*at++);
    number |= uint64_t{byte & 0x7FU} << shift;
    if (byte < 0x80) {
      return number;
    }
  }
}

// The difference that turns the version `newer` into `older`.
class Difference {
 public:
  Difference(const KeyVersion& newer, const KeyVersion& older) {
    uint8_t flags = older.tombstone ? kIsTombstone : 0;
    std::memcpy(bytes_ + 1, &older.short_crc, sizeof older.short_crc);
    char* to = bytes_ + 1 + sizeof older.short_crc;
    to = PutVarint(to,
                   EncodeStep(static_cast<uint64_t>(newer.mod), static_cast<uint64_t>(older.mod)));
    to = PutVarint(to, EncodeStep(newer.address, older.address));
    if (older.sub != 0) {
      flags |= kHasSub;
      to = PutVarint(to, older.sub);
    }
    if (older.bytes != newer.bytes) {
      flags |= kHasOtherSize;
      to = PutVarint(to, older.bytes);
    }
    if (older.lease != newer.lease) {
      flags |= kHasOtherLease;
      to = PutVarint(to, static_cast<uint64_t>(older.lease));
    }
    if (older.create != newer.create || older.version != WrappingMinus(newer.version, 1)) {
      flags |= kHasOtherOrigin;
      to = PutVarint(to, static_cast<uint64_t>(WrappingMinus(older.mod, older.create)));
      to = PutVarint(to, static_cast<uint64_t>(older.version));
    }
    bytes_[0] = static_cast<char>(flags);
    size_ = static_cast<size_t>(to - bytes_);
  }
  std::string_view view() const { return {bytes_, size_}; }

 private:
  char bytes_[kDifferenceBytesMax];
  size_t size_;
};

// Applies the first of `differences` to `v`, and returns the others.
std::string_view ApplyDifference(std::string_view differences, KeyVersion& v) {
  const auto flags = static_cast<uint8_t>(differences.front());
  std::memcpy(&v.short_crc, differences.data() + 1, sizeof v.short_crc);
  const char* at = differences.data() + 1 + sizeof v.short_crc;
  v.tombstone = (flags & kIsTombstone) != 0;
  v.mod = static_cast<int64_t>(TakeStep(static_cast<uint64_t>(v.mod), TakeNumber(at)));
  v.address = TakeStep(v.address, TakeNumber(at));
  v.sub = (flags & kHasSub) != 0 ? static_cast<uint32_t>(TakeNumber(at)) : 0;
  if ((flags & kHasOtherSize) != 0) {
    v.bytes = static_cast<uint32_t>(TakeNumber(at));
  }
  if ((flags & kHasOtherLease) != 0) {
    v.lease = static_cast<int64_t>(TakeNumber(at));
  }
  if ((flags & kHasOtherOrigin) != 0) {
    v.create = WrappingMinus(v.mod, static_cast<int64_t>(TakeNumber(at)));
    v.version = static_cast<int64_t>(TakeNumber(at));
  } else {
    v.version = WrappingMinus(v.version, 1);
  }
  differences.remove_prefix(static_cast<size_t>(at - differences.data()));
  return differences;
}

// ---- Blocks

// Allocates a block with the differences `first` and `rest`. It is not linked yet.
HistoryBlock* NewBlock(std::string_view first, std::string_view rest = {}) {
  const size_t size = first.size() + rest.size();
  char* const memory = static_cast<char*>(std::malloc(sizeof(HistoryBlock) + size));
  MS_CHECK(memory != nullptr);
  std::ranges::copy(rest, std::ranges::copy(first, memory + sizeof(HistoryBlock)).out);
  return new (memory) HistoryBlock{.size = static_cast<uint32_t>(size)};
}

// Puts `block` in front of the list `older`, which may be null. Returns `block`.
const HistoryBlock* LinkBlock(HistoryBlock* block, const HistoryBlock* older) {
  block->total_memory = static_cast<int64_t>(sizeof(HistoryBlock) + block->size);
  if (older != nullptr) {
    block->total_memory += older->total_memory;
    block->depth = older->depth + 1;
    block->older = block->jump = older;
    while (block->jump->depth > (block->depth & (block->depth - 1))) {
      block->jump = block->jump->jump;
    }
  }
  return block;
}

// Returns true if there is a `block`, and its newest version is later than `revision`.
bool BeginsAfter(const HistoryBlock* block, Revision revision) {
  if (block == nullptr) {
    return false;
  }
  KeyVersion first;
  ApplyDifference(block->differences(), first);
  return first.revision() > revision;
}

// ---- KeyRecords

// The older versions of a KeyRecord.
struct OlderVersions {
  int64_t logical_bytes = 0;  // Of all of them. It is 0 if there are none.
  size_t recent_count = 0;
  std::string_view recent = {};  // The differences in the KeyRecord itself.
  const HistoryBlock* block = nullptr;
};
// If there are older versions, this struct follows the key without alignment. After it come the pointer
// to the newest block, if there is one, and the recent differences.
struct [[gnu::packed]] OlderHeader {
  int64_t logical_bytes;
  uint16_t recent_bytes;
  uint8_t recent_count;
  bool has_block;
};

OlderVersions OlderVersionsOf(const KeyRecord& record) {
  if (!record.newest.has_older) {
    return {};
  }
  const char* at = record.key().data() + record.key().size();
  OlderHeader header{};
  std::memcpy(&header, at, sizeof header);
  at += sizeof header;
  const HistoryBlock* block = nullptr;
  if (header.has_block) {
    std::memcpy(static_cast<void*>(&block), at, sizeof(void*));
    at += sizeof(void*);
  }
  return {header.logical_bytes, header.recent_count, {at, header.recent_bytes}, block};
}

// Returns the bytes that `older` takes in its KeyRecord.
size_t PackedSizeOf(const OlderVersions& older) {
  if (older.logical_bytes == 0) {
    return 0;
  }
  return sizeof(OlderHeader) + (older.block != nullptr ? sizeof(void*) : 0) + older.recent.size();
}

KeyRecord* PackRecord(std::string_view key, const KeyVersion& v, const OlderVersions& older) {
  MS_CHECK_LE(v.address, kAddressMax);
  const uint64_t numbers[] = {v.sub, static_cast<uint64_t>(WrappingMinus(v.mod, v.create)),
                              static_cast<uint64_t>(v.version), static_cast<uint64_t>(v.lease)};
  size_t tail_bytes = sizeof v.short_crc;
  for (const uint64_t number : numbers) {
    tail_bytes += VarintSize(number);
  }
  char* const memory = static_cast<char*>(
      std::malloc(sizeof(KeyRecord) + tail_bytes + key.size() + PackedSizeOf(older)));
  MS_CHECK(memory != nullptr);
  auto* const record = new (memory) KeyRecord;
  VersionInfo& packed = record->newest;
  packed.mod = v.mod;
  packed.address = v.address & kAddressMax;
  packed.tail_bytes = tail_bytes & 63;
  packed.tombstone = v.tombstone;
  packed.has_older = older.logical_bytes > 0;
  packed.bytes = v.bytes;
  packed.key_bytes = static_cast<uint32_t>(key.size());
  char* to = memory + sizeof(KeyRecord);
  std::memcpy(to, &v.short_crc, sizeof v.short_crc);
  to += sizeof v.short_crc;
  for (const uint64_t number : numbers) {
    to = PutVarint(to, number);
  }
  to = std::ranges::copy(key, to).out;
  if (packed.has_older) {
    const OlderHeader header{older.logical_bytes, static_cast<uint16_t>(older.recent.size()),
                             static_cast<uint8_t>(older.recent_count), older.block != nullptr};
    std::memcpy(to, &header, sizeof header);
    to += sizeof header;
    if (header.has_block) {
      std::memcpy(to, static_cast<const void*>(&older.block), sizeof(void*));
      to += sizeof(void*);
    }
    std::ranges::copy(older.recent, to);
  }
  return record;
}

}  // namespace

KeyVersion VersionInfo::Unpack() const {
  KeyVersion out{.mod = mod, .address = address, .bytes = bytes, .tombstone = tombstone};
  out.short_crc = short_crc();
  const char* at = numbers();
  out.sub = static_cast<uint32_t>(TakeNumber(at));
  out.create = WrappingMinus(mod, static_cast<int64_t>(TakeNumber(at)));
  out.version = static_cast<int64_t>(TakeNumber(at));
  out.lease = static_cast<int64_t>(TakeNumber(at));
  return out;
}

void VersionCursor::Next() {
  if (differences_.empty() && block_ != nullptr) {
    version_ = {};
    differences_ = block_->differences();
    block_ = block_->older;
  }
  valid_ = !differences_.empty();
  if (valid_) {
    differences_ = ApplyDifference(differences_, version_);
  }
}

size_t KeyRecord::block_bytes() const {
  return sizeof(KeyRecord) + newest.tail_bytes + newest.key_bytes +
         PackedSizeOf(OlderVersionsOf(*this));
}

int64_t KeyRecord::history_memory() const {
  const OlderVersions older = OlderVersionsOf(*this);
  return static_cast<int64_t>(PackedSizeOf(older)) +
         (older.block != nullptr ? older.block->total_memory : 0);
}

VersionCursor KeyRecord::Versions() const {
  const OlderVersions older = OlderVersionsOf(*this);
  VersionCursor out;
  out.version_ = newest.Unpack();
  out.differences_ = older.recent;
  out.block_ = older.block;
  out.valid_ = true;
  return out;
}

VersionCursor KeyRecord::UpTo(Revision revision) const {
  VersionCursor v = Versions();
  if (v->revision() > revision && BeginsAfter(v.block_, revision)) {
    // Skip to the oldest block that begins too late. The result is in it, or comes right after it.
    v.differences_ = {};
    while (BeginsAfter(v.block_->older, revision)) {
      v.block_ = BeginsAfter(v.block_->jump, revision) ? v.block_->jump : v.block_->older;
    }
  }
  while (v && v->revision() > revision) {
    v.Next();
  }
  return v;
}

KeyRecord* KeyRecord::Make(std::string_view key,
                           const KeyVersion& newest,
                           const KeyRecord* before) {
  if (before == nullptr) {
    return PackRecord(key, newest, {});
  }
  const KeyVersion replaced = before->newest.Unpack();
  const OlderVersions older = OlderVersionsOf(*before);
  const int64_t logical_bytes = before->usage().bytes();
  if (older.recent_count + 1 == kVersionsPerBlock) {
    HistoryBlock* const block = NewBlock(Difference({}, replaced).view(), older.recent);
    return PackRecord(key, newest, {logical_bytes, 0, {}, LinkBlock(block, older.block)});
  }
  char recent[kVersionsPerBlock * kDifferenceBytesMax];
  const Difference added(newest, replaced);
  char* const end =
      std::ranges::copy(older.recent, std::ranges::copy(added.view(), recent).out).out;
  return PackRecord(key, newest,
                    {logical_bytes, older.recent_count + 1, {recent, end}, older.block});
}

void KeyRecord::ForEachBlock(absl::FunctionRef<void(const void*, size_t)> visit) const {
  for (const HistoryBlock* next = OlderVersionsOf(*this).block; next != nullptr;) {
    const HistoryBlock* const block = std::exchange(next, next->older);
    visit(block, sizeof(HistoryBlock) + block->size);
  }
}

void KeyRecord::Destroy(const KeyRecord* record) {
  record->ForEachBlock([](const void* block, size_t) { std::free(const_cast<void*>(block)); });
  std::free(const_cast<KeyRecord*>(record));
}

KeyRecordBuilder::~KeyRecordBuilder() {
  for (HistoryBlock* const block : blocks_) {
    std::free(block);
  }
}

// The first kVersionsPerBlock versions go into the KeyRecord, and each further such group into a block.
void KeyRecordBuilder::Add(const KeyVersion& version) {
  if (count_ == 0) {
    newest_ = version;
  } else {
    if (count_ % kVersionsPerBlock == 0) {
      EndBlock();
      last_added_ = {};
    }
    (count_ < kVersionsPerBlock ? recent_ : open_block_) += Difference(last_added_, version).view();
    older_bytes_ += LogicalBytes(version);
  }
  last_added_ = version;
  ++count_;
}

void KeyRecordBuilder::EndBlock() {
  if (!open_block_.empty()) {
    blocks_.push_back(NewBlock(open_block_));
    open_block_.clear();
  }
}

KeyRecord* KeyRecordBuilder::Finish(std::string_view key) {
  if (count_ == 0) {
    return nullptr;
  }
  EndBlock();
  OlderVersions older{older_bytes_, std::min(count_, kVersionsPerBlock) - 1, recent_};
  for (; !blocks_.empty(); blocks_.pop_back()) {
    older.block = LinkBlock(blocks_.back(), older.block);
  }
  KeyRecord* const record = PackRecord(key, newest_, older);
  count_ = 0;
  older_bytes_ = 0;
  recent_.clear();
  return record;
}

}  // namespace mainstay::mvcc
