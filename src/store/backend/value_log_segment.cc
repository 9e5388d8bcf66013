#include "store/backend/value_log_segment.h"

#include <algorithm>
#include <charconv>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"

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

std::string NameOf(Extent named) {
  return named.end == 0 ? fmt::format("{:016x}.rec", named.begin)
                        : fmt::format("{:016x}-{:016x}.rec", named.begin, named.end);
}

// A read-ahead buffer. It serves many small reads at ascending offsets from a few large reads.
class ReadWindow {
 public:
  explicit ReadWindow(const ValueLogSegment& file) : file_(file) {}
  // Returns `length` bytes at `offset`. The result is valid until the next call.
  StatusOr<std::string_view> Read(uint64_t offset, size_t length) {
    if (offset + length > offset_ + bytes_.size()) {
      offset_ = offset;
      if (length >= kWindowBytes || !file_.file().ReadAt(offset, kWindowBytes, &bytes_).ok() ||
          bytes_.size() < length) {
        // Read-ahead was not possible or has failed, so read only the requested bytes.
        // ReadExactly() reports the error if even those cannot be read.
        MS_RETURN_IF_ERROR(file_.ReadExactly(offset, length, &bytes_));
      }
    }
    return std::string_view(bytes_).substr(offset - offset_, length);
  }

 private:
  const ValueLogSegment& file_;
  uint64_t offset_ = 0;
  std::string bytes_;
};

}  // namespace

std::optional<Extent> ValueLogSegment::ParseName(std::string_view name) {
  Extent out;
  const char* const end = name.data() + name.size();
  const char* const dash = std::from_chars(name.data(), end, out.begin, 16).ptr;
  if (dash != end && *dash == '-') {
    std::from_chars(dash + 1, end, out.end, 16);
  }
  return NameOf(out) == name ? std::optional(out) : std::nullopt;
}

ValueLogSegment::ValueLogSegment(const ValueLogDir& dir, Extent named)
    : dir_(dir), named_(named), path_(dir.path + "/" + NameOf(named)) {}

// Returns a value that is XORed into the checksum of the record at `address`. An intact record at
// the wrong address, or from another store, therefore fails its checksum.
uint32_t ValueLogSegment::Salt(uint64_t address) const {
  return static_cast<uint32_t>((address ^ dir_.store_id) * 0x9E3779B97F4A7C15 >> 32);
}

Status ValueLogSegment::Damaged(std::string_view how) const {
  // Drop the file from the page cache, so that a retry reads from the disk. The data on the disk
  // may be intact even though the cached copy is corrupt.
  dir_.files.Evict(path_);
  return DataLoss(fmt::format("store: {} {}", path_, how));
}

StatusOr<uint64_t> ValueLogSegment::Open(Index applied) {
  StatusOr<std::unique_ptr<File>> opened =
      dir_.files.Open(path_, compacted() ? OpenMode::kRead : OpenMode::kReadWrite);
  if (!opened.ok()) {
    // Return Internal for every failure to open the file, even if the file is missing. Internal is
    // the status code that the backend uses for I/O errors.
    return Internal("store: " + std::string(Message(opened.status())));
  }
  file_ = *std::move(opened);
  MS_ASSIGN_OR_RETURN(const uint64_t bytes, file_->Size());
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
  const Index flushed(LoadLE<uint64_t>(table.data() + 8));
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
  if (EncodeTable(flushed) != table || offsets_.back() != file_bytes - table_bytes) {
    return Damaged("has a table that does not match its checksum");
  }
  return flushed <= applied ? absl::OkStatus()
                            : Damaged(fmt::format("was written at index {}, but the store is at {}",
                                                  flushed.value(), applied.value()));
}

std::string ValueLogSegment::EncodeTable(Index flushed) const {
  std::string out(addresses_.size() * kTableEntryBytes + kTableEndBytes, '\0');
  char* at = out.data();
  for (size_t i = 0; i < addresses_.size(); ++i, at += kTableEntryBytes) {
    StoreLE(at, addresses_[i]);
    StoreLE(at + 8, offsets_[i + 1] - offsets_[i]);
  }
  StoreLE<uint64_t>(at, addresses_.size());
  StoreLE(at + 8, flushed.value());
  StoreLE(at + 16, Crc32c({out.data(), out.size() - 4}) ^ Salt(named_.begin + named_.end));
  return out;
}

Status ValueLogSegment::CutAt(uint64_t address) {
  MS_ASSIGN_OR_RETURN(const uint64_t bytes, file_->Size());
  MS_CHECK_MSG(!compacted() && begin() < address && address < begin() + bytes, path_);
  MS_RETURN_IF_ERROR(file_->Truncate(address - begin()));
  // Sync the truncation. Otherwise a crash could bring back the removed bytes, and this segment
  // would then overlap the next segment's addresses.
  return Sync();
}

Status ValueLogSegment::Append(std::span<const NewRecord* const> records, std::string* scratch) {
  MS_CHECK(!compacted() && records.front()->address >= begin());
  if (file_ == nullptr) {
    MS_ASSIGN_OR_RETURN(file_, dir_.files.Open(path_, OpenMode::kCreate));
  }
  scratch->clear();
  for (const NewRecord* record : records) {
    char head[kRecordHeaderBytes];
    StoreLE(head, record->ref().bytes);
    StoreLE(head + 4, record->crc ^ Salt(record->address));
    scratch->append(head, sizeof head).append(record->bytes.view());
  }
  return file_->WriteAt(records.front()->address - begin(), *scratch);
}

// Copies the address ranges `live` from `sources` to the file `to`, and fills in addresses_ and
// offsets_. The record headers are copied unchanged, so that WriteCompacted() can verify the copy
// against their checksums.
Status ValueLogSegment::Copy(std::span<const std::shared_ptr<ValueLogSegment>> sources,
                             std::span<const Extent> live,
                             File& to,
                             const WorkControl& control) {
  std::string chunk;
  uint64_t written = 0;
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
    for (uint64_t done = 0; done < extent.bytes(); done += kWindowBytes) {
      MS_ASSIGN_OR_RETURN(
          const std::string_view bytes,
          window->Read(*offset + done, std::min(kWindowBytes, extent.bytes() - done)));
      if (chunk.append(bytes).size() >= kWindowBytes) {
        MS_RETURN_IF_ERROR(to.WriteAt(written, chunk));
        MS_RETURN_IF_ERROR(control.Check(chunk.size()));
        written += chunk.size();
        chunk.clear();
      }
    }
    // Add this extent to the table that maps addresses to file offsets. If the extent directly
    // follows the previous one, extend the last table entry instead of adding a new one. OffsetOf()
    // expects contiguous addresses to be in a single entry.
    if (addresses_.empty() || extent.begin != (&extent - 1)->end) {
      addresses_.push_back(extent.begin);
      offsets_.push_back(0);
    }
    MS_CHECK_LE(written + chunk.size(), uint64_t{UINT32_MAX});
    offsets_.back() = static_cast<uint32_t>(written + chunk.size());
  }
  return chunk.empty() ? absl::OkStatus() : to.WriteAt(written, chunk);
}

Status ValueLogSegment::WriteCompacted(std::span<const std::shared_ptr<ValueLogSegment>> sources,
                                       std::span<const Extent> live,
                                       Index flushed,
                                       const WorkControl& control) {
  MS_CHECK(compacted() && file_ == nullptr);
  addresses_.reserve(live.size());
  offsets_.reserve(live.size() + 1);
  const std::string unfinished = dir_.path + "/" + kUnfinishedName;
  MS_ASSIGN_OR_RETURN(file_, dir_.files.Open(unfinished, OpenMode::kCreateOrOpen));
  Status made = [&] {
    MS_RETURN_IF_ERROR(file_->Truncate(0));
    MS_RETURN_IF_ERROR(Copy(sources, live, *file_, control));
    MS_RETURN_IF_ERROR(file_->WriteAt(offsets_.back(), EncodeTable(flushed)));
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

Status ValueLogSegment::ReadExactly(uint64_t offset, size_t length, std::string* out) const {
  if (const Status read = file_->ReadAt(offset, length, out); !read.ok()) {
    return Internal(
        fmt::format("store: {} cannot be read at offset {}: {}", path_, offset, Message(read)));
  }
  return out->size() == length ? absl::OkStatus()
                               : Damaged(fmt::format("ends before offset {}", offset + length));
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

Status ValueLogSegment::VerifyCompacted(const WorkControl& control) const {
  const uint64_t bytes = offsets_.back();
  ReadWindow window(*this);
  size_t extent = 0;
  uint64_t paced = 0;
  for (uint64_t offset = 0, address = begin(); offset < bytes;) {
    if (offset == offsets_[extent]) {
      address = addresses_[extent++];
    }
    MS_ASSIGN_OR_RETURN(std::string_view stored, window.Read(offset, kRecordHeaderBytes));
    const RecordRef ref{address, LoadLE<uint32_t>(stored.data())};
    if (ref.end() - address > bytes - offset) {
      return Damaged(fmt::format("has no valid length at offset {}", offset));
    }
    MS_ASSIGN_OR_RETURN(stored, window.Read(offset, ref.end() - address));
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
