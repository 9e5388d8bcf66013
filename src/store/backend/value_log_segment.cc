#include "store/backend/value_log_segment.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"

namespace mainstay::backend {
namespace {

constexpr size_t kWindowBytes = 256 << 10;
// Garbage collection ends each segment that it writes with a table of the address ranges in the
// file. This is the size of one table entry: the range's address (8 bytes) and its length (4
// bytes).
constexpr size_t kTableEntryBytes = 12;
// Size of the footer of a segment that garbage collection wrote. The footer holds the number of
// address ranges (8 bytes), the Raft index up to which the store was durable at that time (8
// bytes), and a checksum (4 bytes).
constexpr size_t kTableEndBytes = 20;
// Garbage collection reads across this much garbage to get the next live records in the same call.
constexpr uint64_t kCopyGapMax = 4 << 10;
constexpr std::string_view kSuffix = ".z.rec";

std::string NameOf(SegmentName named) {
  return named.end == 0 ? fmt::format("{:016x}{}", named.begin, kSuffix)
                        : fmt::format("{:016x}-{:016x}{}", named.begin, named.end, kSuffix);
}

// Returns the address up to which it pays to read ahead from the start of `live`.
uint64_t ReadAheadEnd(std::span<const Extent> live) {
  const auto last = std::ranges::adjacent_find(
      live, [](const Extent& a, const Extent& b) { return b.begin - a.end > kCopyGapMax; });
  return last != live.end() ? last->end : live.back().end;
}

// A read-ahead buffer. It serves many small reads at ascending offsets from a few large reads.
class ReadWindow {
 public:
  explicit ReadWindow(const ValueLogSegment& file) : file_(file) {}
  // Returns the record at `offset` with its header, or nothing if the length in that header exceeds
  // `bytes_max`. Reads ahead by at most `ahead` bytes. The result is valid until the next call.
  StatusOr<std::string_view> ReadRecord(uint64_t offset, uint64_t bytes_max, uint64_t ahead) {
    MS_ASSIGN_OR_RETURN(const std::string_view header, Read(offset, kRecordHeaderBytes, ahead));
    const uint64_t bytes = kRecordHeaderBytes + LoadLE<uint32_t>(header.data());
    return bytes <= bytes_max ? Read(offset, bytes, ahead) : std::string_view();
  }

 private:
  StatusOr<std::string_view> Read(uint64_t offset, size_t length, uint64_t ahead) {
    if (offset + length > offset_ + bytes_.size()) {
      offset_ = offset;
      ahead = std::min(ahead, kWindowBytes);
      if (length >= ahead || !file_.ReadAt(offset, ahead, &bytes_).ok() || bytes_.size() < length) {
        // Read-ahead was not possible or has failed, so read only the requested bytes.
        // ReadExactly() reports the error if even those cannot be read.
        MS_RETURN_IF_ERROR(file_.ReadExactly(offset, length, &bytes_));
      }
    }
    return std::string_view(bytes_).substr(offset - offset_, length);
  }

  const ValueLogSegment& file_;
  uint64_t offset_ = 0;
  std::string bytes_;
};

}  // namespace

std::optional<SegmentName> ValueLogSegment::ParseName(std::string_view name) {
  SegmentName out;
  const char* const end = name.data() + name.size();
  const char* const dash = std::from_chars(name.data(), end, out.begin, 16).ptr;
  if (dash != end && *dash == '-') {
    std::from_chars(dash + 1, end, out.end, 16);
  }
  return NameOf(out) == name ? std::optional(out) : std::nullopt;
}

bool ValueLogSegment::IsUncompressedName(std::string_view name) {
  const std::string_view addresses = name.substr(0, name.find('.'));
  return name.substr(addresses.size()) == ".rec" &&
         ParseName(fmt::format("{}{}", addresses, kSuffix)).has_value();
}

ValueLogSegment::ValueLogSegment(const ValueLogDir& dir, SegmentName named)
    : dir_(dir), named_(named), path_(dir.path + "/" + NameOf(named)) {}

// Returns a value that is XORed into the checksum of the record at `address`. An intact record at
// the wrong address, or from an unrelated store, therefore fails its checksum.
uint32_t ValueLogSegment::Salt(uint64_t address) const {
  return static_cast<uint32_t>((address ^ dir_.store_id) * 0x9E3779B97F4A7C15 >> 32);
}

Status ValueLogSegment::Damaged(std::string_view how) const {
  // Drop the file from the page cache, so that a retry reads from the disk. The data on the disk
  // may be intact even though the cached copy is corrupt.
  dir_.files.Evict(path_);
  suspect_ = true;
  return DataLoss(fmt::format("store: {} {}", path_, how));
}

Status ValueLogSegment::OpenFile(const std::string& path, OpenMode mode) {
  MS_ASSIGN_OR_RETURN(file_, dir_.files.Open(path, mode));
  content_.emplace(*file_, Salt(named_.begin + named_.end), dir_.large_record_bytes);
  return absl::OkStatus();
}

StatusOr<uint64_t> ValueLogSegment::Open(Index applied) {
  Status opened = OpenFile(path_, compacted() ? OpenMode::kRead : OpenMode::kReadWrite);
  if (opened.ok()) {
    opened = content_->Load();
  }
  if (!opened.ok()) {
    // Return Internal for every failure to open the file, even if the file is missing. Internal is
    // the status code that the backend uses for I/O errors.
    return Annotate(absl::StatusCode::kInternal, opened, "store: ");
  }
  const uint64_t bytes = content_->size();
  if (!compacted()) {
    return begin() + bytes;
  }
  MS_RETURN_IF_ERROR(LoadTable(bytes, applied));
  return named_.end;
}

Status ValueLogSegment::LoadTable(uint64_t file_bytes, Index applied) {
  std::string table;
  MS_RETURN_IF_ERROR(
      ReadExactly(file_bytes - std::min(file_bytes, kTableEndBytes), kTableEndBytes, &table));
  const auto entries = LoadLE<uint64_t>(table.data());
  flushed_ = Index(LoadLE<uint64_t>(table.data() + 8));
  if (entries > (file_bytes - kTableEndBytes) / kTableEntryBytes) {
    return Damaged("has no valid table");
  }
  const size_t table_bytes = entries * kTableEntryBytes + kTableEndBytes;
  MS_RETURN_IF_ERROR(ReadExactly(file_bytes - table_bytes, table_bytes, &table));
  addresses_.reserve(entries);
  offsets_.reserve(entries + 1);
  for (const char* at = table.data(); addresses_.size() < entries; at += kTableEntryBytes) {
    addresses_.push_back(LoadLE<uint64_t>(at));
    offsets_.push_back(offsets_.back() + LoadLE<uint32_t>(at + 8));
  }
  if (EncodeTable() != table || offsets_.back() != file_bytes - table_bytes) {
    return Damaged("has a table that does not match its checksum");
  }
  return flushed_ <= applied
             ? absl::OkStatus()
             : Damaged(fmt::format("was written at index {}, but the store is at {}",
                                   flushed_.value(), applied.value()));
}

Status ValueLogSegment::VerifyTable() const {
  const std::string expected = EncodeTable();
  std::string table;
  MS_RETURN_IF_ERROR(ReadExactly(offsets_.back(), expected.size(), &table));
  return table == expected ? absl::OkStatus()
                           : Damaged("has a table that does not match its checksum");
}

std::string ValueLogSegment::EncodeTable() const {
  std::string out(addresses_.size() * kTableEntryBytes + kTableEndBytes, '\0');
  char* at = out.data();
  for (size_t i = 0; i < addresses_.size(); ++i, at += kTableEntryBytes) {
    StoreLE(at, addresses_[i]);
    StoreLE(at + 8, offsets_[i + 1] - offsets_[i]);
  }
  StoreLE<uint64_t>(at, addresses_.size());
  StoreLE(at + 8, flushed_.value());
  StoreLE(at + 16, Crc32c({out.data(), out.size() - 4}) ^ Salt(named_.begin + named_.end));
  return out;
}

Status ValueLogSegment::CutAt(uint64_t address) {
  MS_CHECK_MSG(!compacted() && begin() < address, path_);
  MS_RETURN_IF_ERROR(content_->Truncate(address - begin()));
  // Sync the truncation. Otherwise a crash could bring back the removed bytes, and this segment
  // would then overlap the next segment's addresses.
  return Sync();
}

Status ValueLogSegment::Append(std::span<const NewRecord* const> records, std::string* scratch) {
  MS_CHECK(!compacted());
  if (file_ == nullptr) {
    MS_RETURN_IF_ERROR(OpenFile(path_, OpenMode::kCreate));
  }
  MS_CHECK_EQ(records.front()->address, begin() + content_->size());
  scratch->clear();
  std::vector<size_t> sizes;
  sizes.reserve(records.size());
  for (const NewRecord* record : records) {
    char head[kRecordHeaderBytes];
    StoreLE(head, record->ref().bytes);
    StoreLE(head + 4, record->crc ^ Salt(record->address));
    scratch->append(head, sizeof head).append(record->bytes.view());
    sizes.push_back(sizeof head + record->bytes.size());
  }
  return content_->Append(*scratch, sizes);
}

// Copies the address ranges `live` from `sources` to this segment, and fills in addresses_ and
// offsets_. The record headers are copied unchanged, so that WriteCompacted() can verify the copy
// against their checksums.
Status ValueLogSegment::Copy(std::span<const std::shared_ptr<ValueLogSegment>> sources,
                             std::span<const Extent> live,
                             const WorkControl& control) {
  std::string chunk;
  std::vector<size_t> sizes;  // The sizes of the records in `chunk`.
  uint64_t ahead_end = 0;
  std::optional<ReadWindow> window(*sources.front());
  for (const Extent& extent : live) {
    while (sources.size() > 1 && sources[1]->begin() <= extent.begin) {
      sources = sources.subspan(1);
      window.emplace(*sources.front());
    }
    const std::optional<uint64_t> offset = sources.front()->OffsetOf(extent);
    if (!offset) {
      return sources.front()->Damaged("lacks a record that is in use");
    }
    if (ahead_end < extent.end) {
      ahead_end = ReadAheadEnd({&extent, live.data() + live.size()});
    }
    for (uint64_t done = 0; done < extent.bytes();) {
      MS_ASSIGN_OR_RETURN(const std::string_view stored,
                          window->ReadRecord(*offset + done, extent.bytes() - done,
                                             ahead_end - extent.begin - done));
      if (stored.empty()) {
        return sources.front()->Damaged(
            fmt::format("has no valid length at offset {}", *offset + done));
      }
      done += sizes.emplace_back(stored.size());
      if (chunk.append(stored).size() >= kWindowBytes) {
        MS_RETURN_IF_ERROR(content_->Append(chunk, sizes));
        MS_RETURN_IF_ERROR(control.Check(chunk.size()));
        chunk.clear();
        sizes.clear();
      }
    }
    // Add this extent to the table that maps addresses to file offsets. If the extent directly
    // follows the previous one, extend the last table entry instead of adding a new one. OffsetOf()
    // expects contiguous addresses to be in a single entry.
    if (addresses_.empty() || extent.begin != (&extent - 1)->end) {
      addresses_.push_back(extent.begin);
      offsets_.push_back(0);
    }
    const uint64_t copied = content_->size() + chunk.size();
    MS_CHECK_LE(copied, uint64_t{UINT32_MAX});
    offsets_.back() = static_cast<uint32_t>(copied);
  }
  return chunk.empty() ? absl::OkStatus() : content_->Append(chunk, sizes);
}

Status ValueLogSegment::WriteCompacted(std::span<const std::shared_ptr<ValueLogSegment>> sources,
                                       std::span<const Extent> live,
                                       Index flushed,
                                       const WorkControl& control) {
  MS_CHECK(compacted() && file_ == nullptr);
  flushed_ = flushed;
  addresses_.reserve(live.size());
  offsets_.reserve(live.size() + 1);
  const std::string unfinished = dir_.path + "/" + kUnfinishedName;
  MS_RETURN_IF_ERROR(OpenFile(unfinished, OpenMode::kCreateOrOpen));
  Status made = [&] {
    MS_RETURN_IF_ERROR(file_->Truncate(0));
    MS_RETURN_IF_ERROR(Copy(sources, live, control));
    const std::string table = EncodeTable();
    MS_RETURN_IF_ERROR(content_->Append(table, std::array{table.size()}));
    MS_RETURN_IF_ERROR(content_->Finish());
    // Verify the copy, because the source segments are deleted next. Without this check, one faulty
    // read during the copy would damage the store permanently.
    MS_RETURN_IF_ERROR(VerifyCompacted(control));
    MS_RETURN_IF_ERROR(Sync());
    // The rename makes the source segments obsolete, so this segment must hold every live range.
    for (const Extent& extent : live) {
      MS_CHECK_MSG(named_.begin <= extent.begin && extent.end <= named_.end && OffsetOf(extent),
                   path_);
    }
    return dir_.files.Rename(unfinished, path_);
  }();
  if (!made.ok()) {
    made.Update(dir_.files.Remove(unfinished));
  }
  return made;
}

std::optional<uint64_t> ValueLogSegment::OffsetOf(Extent extent) const {
  if (!compacted()) {
    return extent.begin - begin();
  }
  const auto after = static_cast<size_t>(
      std::upper_bound(addresses_.begin(), addresses_.end(), extent.begin) - addresses_.begin());
  if (after == 0) {
    return std::nullopt;
  }
  const uint64_t offset = offsets_[after - 1] + (extent.begin - addresses_[after - 1]);
  return offset + extent.bytes() <= offsets_[after] ? std::optional(offset) : std::nullopt;
}

Status ValueLogSegment::ReadAt(uint64_t offset, size_t length, std::string* out) const {
  return content_->ReadAt(offset, length, out);
}

void ValueLogSegment::Prefetch(uint64_t offset, size_t length) const {
  content_->Prefetch(offset, length);
}

StatusOr<std::string_view> ValueLogSegment::Read(uint64_t offset,
                                                 size_t length,
                                                 CompressedFile::Reader& reader) const {
  StatusOr<std::string_view> read = reader.Read(*content_, offset, length);
  if (read.ok() || reader.cached_only()) {
    return read;
  }
  if (absl::IsDataLoss(read.status())) {
    return Damaged(Message(read.status()));
  }
  return Annotate(absl::StatusCode::kInternal, read.status(),
                  fmt::format("store: {} cannot be read at offset {}: ", path_, offset));
}

Status ValueLogSegment::ReadExactly(uint64_t offset, size_t length, std::string* out) const {
  CompressedFile::Reader reader;
  MS_ASSIGN_OR_RETURN(*out, Read(offset, length, reader));
  return absl::OkStatus();
}

Status ValueLogSegment::Verify(RecordRef ref, const char* stored) const {
  const uint32_t crc = Crc32c({stored + kRecordHeaderBytes, ref.bytes});
  const bool intact = LoadLE<uint32_t>(stored) == ref.bytes &&
                      LoadLE<uint32_t>(stored + 4) == (crc ^ Salt(ref.address));
  if (intact && (crc & ref.crc_mask) == ref.crc) [[likely]] {
    return absl::OkStatus();
  }
  const uint64_t offset = OffsetOf({ref.address, ref.address}).value_or(0);
  return Damaged(intact ? fmt::format("holds another value at offset {} than this store wrote; it "
                                      "may be from a copy of the data directory",
                                      offset)
                        : fmt::format("does not match its checksum at offset {}", offset));
}

Status ValueLogSegment::ReadStoredBlocks(CompressedFile::BlockRange* blocks,
                                         std::string* out) const {
  const Status read = content_->ReadStoredBlocks(blocks, out);
  if (read.ok()) {
    return read;
  }
  suspect_ = true;
  return absl::IsDataLoss(read) ? Damaged(Message(read))
                                : Annotate(absl::StatusCode::kInternal, read, "store: ");
}

Status ValueLogSegment::CheckBlocks(Extent addresses, const WorkControl& control) const {
  // Garbage collection may have dropped the first address. The check then starts at the beginning.
  const uint64_t from = OffsetOf({addresses.begin, addresses.begin}).value_or(0);
  const uint64_t to = OffsetOf({addresses.end, addresses.end}).value_or(0);
  if (to > content_->size()) {
    suspect_ = true;
    return absl::OkStatus();
  }
  CompressedFile::BlockRange blocks = content_->BlocksBetween(from, to);
  std::string stored;
  for (content_->SkipRawBlocks(&blocks); !blocks.empty() && !suspect();
       content_->SkipRawBlocks(&blocks)) {
    if (const Status read = ReadStoredBlocks(&blocks, &stored); !read.ok()) {
      MS_LOG(kWarn,
             "a block of the value log is damaged or unreadable; checking if a value needs it")
          .Error(Message(read));
    }
    MS_RETURN_IF_ERROR(control.Check(stored.size()));
  }
  return absl::OkStatus();
}

bool ValueLogSegment::IsCompressedBlock(RecordRef ref) const {
  const std::optional<uint64_t> offset = OffsetOf({ref.address, ref.end()});
  return offset && content_->IsCompressedBlock(*offset, ref.end() - ref.address);
}

class ValueLogSegment::FileCopy : public PiecewiseStream {
 public:
  FileCopy(const ValueLogSegment& segment, CompressedFile::BlockRange blocks)
      : PiecewiseStream(segment.content_->FinishedBytes(blocks.end)),
        segment_(segment),
        blocks_(blocks) {}

 private:
  Status AppendPiece(std::string* out) override {
    if (!blocks_.empty()) {
      MS_RETURN_IF_ERROR(segment_.ReadStoredBlocks(&blocks_, &stored_));
      out->append(stored_);
      return absl::OkStatus();
    }
    // The table of addresses may be in a raw block, which has no checksum of its own. This check
    // follows the copy, so it finds any lasting damage that the copy has.
    if (segment_.compacted()) {
      MS_RETURN_IF_ERROR(segment_.VerifyTable());
    }
    // The block table comes from memory, because the active segment has none on disk.
    out->append(segment_.content_->EncodeTable(blocks_.end));
    return absl::OkStatus();
  }

  const ValueLogSegment& segment_;
  CompressedFile::BlockRange blocks_;  // Those that have yet to be read.
  std::string stored_;
};

std::unique_ptr<ByteStream> ValueLogSegment::OpenCopy(uint64_t* end) const {
  const uint64_t bytes = content_->size();
  *end = compacted() ? named_.end : begin() + bytes;
  return std::make_unique<FileCopy>(*this, content_->BlocksBetween(0, bytes));
}

std::string ValueLogSegment::name() const {
  return NameOf(named_);
}

Status ValueLogSegment::VerifyCompacted(const WorkControl& control) const {
  const uint64_t bytes = offsets_.back();
  ReadWindow window(*this);
  size_t extent = 0;
  uint64_t paced = 0;
  for (uint64_t offset = 0, address = begin(); offset < bytes;) {
    if (offset == offsets_[extent]) {
      address = addresses_[extent++];
    }
    MS_ASSIGN_OR_RETURN(const std::string_view stored,
                        window.ReadRecord(offset, bytes - offset, bytes - offset));
    if (stored.empty()) {
      return Damaged(fmt::format("has no valid length at offset {}", offset));
    }
    const RecordRef ref{address, LoadLE<uint32_t>(stored.data())};
    MS_RETURN_IF_ERROR(Verify(ref, stored.data()));
    offset += stored.size();
    address = ref.end();
    if (offset - paced >= kWindowBytes) {
      // Stop if garbage collection was canceled.
      MS_RETURN_IF_ERROR(control.Check());
      paced = offset;
    }
  }
  return absl::OkStatus();
}

}  // namespace mainstay::backend
