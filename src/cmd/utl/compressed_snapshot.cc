#include "cmd/utl/compressed_snapshot.h"

#include <zlib.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/env/file_system.h"
#include "store/snapshot/bolt_format.h"

namespace mainstay::cli {
namespace {

constexpr std::string_view kGzipMagic = "\x1f\x8b";
constexpr std::string_view kZipFileMagic = "PK\x03\x04";
constexpr size_t kUnpackChunkBytes = 1 << 20;
// Allowance for unused space at the end of a snapshot, because bbolt grows its file in advance.
constexpr uint64_t kDatabaseSlackBytes = 64 << 20;
constexpr uint64_t kZipDirectoryBytesMax = 64 << 10;

Status DamagedArchive(std::string_view why) {
  return DataLoss(fmt::format("the file is damaged or incomplete ({}); copy it again", why));
}

// Reads `length` bytes at `offset`. Returns DataLoss if the file is too short.
StatusOr<std::string> ReadExactly(const File& file, uint64_t offset, size_t length) {
  MS_ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  std::string bytes;
  if (offset <= size) {
    MS_RETURN_IF_ERROR(file.ReadAt(offset, length, &bytes));
  }
  return bytes.size() == length ? StatusOr<std::string>(bytes) : DamagedArchive("it ends early");
}

// The location and encoding of one file inside a gzip or zip archive.
struct ArchiveEntry {
  enum class Encoding { kStored, kDeflate, kGzip } encoding = Encoding::kGzip;
  uint64_t offset = 0;
  uint64_t compressed_bytes = 0;
  // The expected CRC-32 of a zip entry's uncompressed content. It is unset for a gzip file, because
  // zlib verifies the gzip checksum during decompression.
  std::optional<uint32_t> crc = std::nullopt;
};

// Decompresses one archive entry in chunks.
class Unpacker {
 public:
  Unpacker(const File& file, const ArchiveEntry& packed)
      : file_(file),
        encoding_(packed.encoding),
        offset_(packed.offset),
        left_(packed.compressed_bytes) {
    const int window = encoding_ == ArchiveEntry::Encoding::kGzip ? MAX_WBITS + 16 : -MAX_WBITS;
    MS_CHECK(inflateInit2(&stream_, window) == Z_OK);
  }
  ~Unpacker() { inflateEnd(&stream_); }
  Unpacker(const Unpacker&) = delete;
  Unpacker& operator=(const Unpacker&) = delete;

  // Returns the next kUnpackChunkBytes of uncompressed content. The last chunk may be shorter, and
  // an empty chunk means that the content has ended.
  StatusOr<std::string> Next() {
    if (encoding_ == ArchiveEntry::Encoding::kStored) {
      return ReadInput();
    }
    std::string chunk(kUnpackChunkBytes, '\0');
    stream_.next_out = reinterpret_cast<Bytef*>(chunk.data());
    stream_.avail_out = kUnpackChunkBytes;
    while (stream_.avail_out > 0) {
      if (stream_.avail_in == 0) {
        MS_ASSIGN_OR_RETURN(input_, ReadInput());
        stream_.next_in = reinterpret_cast<Bytef*>(input_.data());
        stream_.avail_in = static_cast<uInt>(input_.size());
      }
      if (stream_ended_ && stream_.avail_in == 0) {
        break;
      }
      if (stream_ended_) {
        // More input follows the end of the stream. A gzip file may consist of several concatenated
        // streams, so start decoding the next one.
        inflateReset(&stream_);
      }
      const int result = inflate(&stream_, Z_NO_FLUSH);
      stream_ended_ = result == Z_STREAM_END;
      if (result != Z_OK && !stream_ended_) {
        return DamagedArchive(stream_.msg != nullptr ? stream_.msg : "it ends early");
      }
    }
    chunk.resize(kUnpackChunkBytes - stream_.avail_out);
    return chunk;
  }

 private:
  StatusOr<std::string> ReadInput() {
    const size_t length = std::min<uint64_t>(left_, kUnpackChunkBytes);
    offset_ += length;
    left_ -= length;
    return ReadExactly(file_, offset_ - length, length);
  }

  const File& file_;
  const ArchiveEntry::Encoding encoding_;
  uint64_t offset_, left_;
  z_stream stream_{};
  std::string input_;
  bool stream_ended_ = false;
};

// Returns the size in bytes of a bbolt database according to its meta pages. `head` is the start of
// the database file. If the two meta pages disagree, the larger size is returned. Returns nullopt
// if `head` is not the start of a bbolt database.
std::optional<uint64_t> DeclaredDatabaseBytes(std::string_view head) {
  constexpr size_t kPageSizeAt = 8, kPageCountAt = 40;
  constexpr uint64_t kPagesMax = uint64_t{1} << 30;  // Prevents overflow in pages * page_bytes.
  std::optional<uint64_t> bytes;
  uint64_t page_bytes = 0;
  for (int page = 0; page < 2; ++page) {
    const uint64_t at = page_bytes + snapshot::kHeaderBytes;
    if (head.size() < at + snapshot::kMetaBytes ||
        LoadLE<uint32_t>(head.data() + at) != snapshot::kMagic) {
      break;
    }
    page_bytes = LoadLE<uint32_t>(head.data() + at + kPageSizeAt);
    const uint64_t pages = std::min(LoadLE<uint64_t>(head.data() + at + kPageCountAt), kPagesMax);
    bytes = std::max(bytes.value_or(0), pages * page_bytes);
  }
  return bytes;
}

// Returns the central directory, which lists the files of a zip archive.
StatusOr<std::string> ReadZipDirectory(const File& file) {
  constexpr size_t kEndBytes = 22, kLocatorBytes = 20, kEnd64Bytes = 56;
  MS_ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  // Search backward for the "end of central directory" record, because a comment of up to 64 KiB
  // may follow it.
  const size_t tail_bytes = std::min<uint64_t>(size, kLocatorBytes + kEndBytes + UINT16_MAX);
  MS_ASSIGN_OR_RETURN(const std::string tail, ReadExactly(file, size - tail_bytes, tail_bytes));
  const size_t end =
      tail.size() < kEndBytes ? tail.npos : tail.rfind("PK\x05\x06", tail.size() - kEndBytes);
  if (end == tail.npos) {
    return DamagedArchive("the zip directory is missing");
  }
  uint64_t length = LoadLE<uint32_t>(tail.data() + end + 12);
  uint64_t offset = LoadLE<uint32_t>(tail.data() + end + 16);
  if (end >= kLocatorBytes && tail.compare(end - kLocatorBytes, 4, "PK\x06\x07") == 0) {
    const uint64_t end64_at = LoadLE<uint64_t>(tail.data() + end - kLocatorBytes + 8);
    MS_ASSIGN_OR_RETURN(const std::string end64, ReadExactly(file, end64_at, kEnd64Bytes));
    length = LoadLE<uint64_t>(end64.data() + 40);
    offset = LoadLE<uint64_t>(end64.data() + 48);
  }
  if (length > kZipDirectoryBytesMax) {
    return InvalidArgument("the zip file holds too many files; unpack the snapshot with unzip");
  }
  return ReadExactly(file, offset, length);
}

// Replaces each of `fields` that equals UINT32_MAX with its 64-bit value from the zip64 block in
// `extra`. Zip stores sizes and offsets in that block if they do not fit into 32 bits. `fields`
// must be in the order in which the block stores them.
void ReadZip64Fields(std::string_view extra, std::initializer_list<uint64_t*> fields) {
  constexpr uint16_t kZip64Block = 1;
  while (extra.size() >= 4) {
    std::string_view block = extra.substr(4, LoadLE<uint16_t>(extra.data() + 2));
    const bool is_zip64 = LoadLE<uint16_t>(extra.data()) == kZip64Block;
    extra.remove_prefix(4 + block.size());
    for (uint64_t* const field : fields) {
      if (is_zip64 && *field == UINT32_MAX && block.size() >= sizeof *field) {
        *field = LoadLE<uint64_t>(block.data());
        block.remove_prefix(sizeof *field);
      }
    }
  }
}

// Parses the first entry of the zip central directory, and advances `directory` past that entry.
StatusOr<ArchiveEntry> TakeZipEntry(const File& file, std::string_view* directory) {
  constexpr size_t kEntryBytes = 46, kLocalHeaderBytes = 30;
  constexpr uint16_t kEncryptedFlag = 1, kStoredMethod = 0;
  if (directory->size() < kEntryBytes || !directory->starts_with("PK\x01\x02")) {
    return DamagedArchive("the zip directory is malformed");
  }
  const char* const entry = directory->data();
  const uint16_t method = LoadLE<uint16_t>(entry + 10);
  if ((LoadLE<uint16_t>(entry + 8) & kEncryptedFlag) != 0 ||
      (method != kStoredMethod && method != Z_DEFLATED)) {
    return InvalidArgument(
        "the zip file is encrypted or uses a method other than deflate; unpack it with unzip");
  }
  const size_t extra_at = kEntryBytes + LoadLE<uint16_t>(entry + 28);
  const size_t extra_bytes = LoadLE<uint16_t>(entry + 30);
  const size_t entry_bytes = extra_at + extra_bytes + LoadLE<uint16_t>(entry + 32);
  if (entry_bytes > directory->size()) {
    return DamagedArchive("the zip directory is malformed");
  }
  ArchiveEntry packed{.encoding = method == kStoredMethod ? ArchiveEntry::Encoding::kStored
                                                          : ArchiveEntry::Encoding::kDeflate,
                      .offset = LoadLE<uint32_t>(entry + 42),
                      .compressed_bytes = LoadLE<uint32_t>(entry + 20),
                      .crc = LoadLE<uint32_t>(entry + 16)};
  uint64_t content_bytes = LoadLE<uint32_t>(entry + 24);
  ReadZip64Fields(directory->substr(extra_at, extra_bytes),
                  {&content_bytes, &packed.compressed_bytes, &packed.offset});
  directory->remove_prefix(entry_bytes);
  MS_ASSIGN_OR_RETURN(const std::string local, ReadExactly(file, packed.offset, kLocalHeaderBytes));
  packed.offset +=
      kLocalHeaderBytes + LoadLE<uint16_t>(local.data() + 26) + LoadLE<uint16_t>(local.data() + 28);
  return packed;
}

StatusOr<std::vector<ArchiveEntry>> ListArchiveEntries(const File& file) {
  std::vector<ArchiveEntry> files;
  MS_ASSIGN_OR_RETURN(const std::string magic, ReadExactly(file, 0, kGzipMagic.size()));
  if (magic == kGzipMagic) {
    MS_ASSIGN_OR_RETURN(files.emplace_back().compressed_bytes, file.Size());
    return files;
  }
  MS_ASSIGN_OR_RETURN(const std::string directory, ReadZipDirectory(file));
  for (std::string_view rest = directory; !rest.empty();) {
    MS_ASSIGN_OR_RETURN(files.emplace_back(), TakeZipEntry(file, &rest));
  }
  return files;
}

Status CheckScratchSpace(const std::string& output, uint64_t bytes) {
  const Status space = CheckFreeSpace(PosixFileSystem(), output, bytes);
  return space.ok() ? space
                    : ResourceExhausted(fmt::format("{}; choose another disk with --scratch-dir",
                                                    Message(space)));
}

Status WriteUnpacked(const File& file,
                     const ArchiveEntry& packed,
                     uint64_t declared_bytes,
                     const std::string& output) {
  MS_ASSIGN_OR_RETURN(const auto to, PosixFileSystem().Open(output, OpenMode::kCreate));
  MS_RETURN_IF_ERROR(CheckScratchSpace(output, declared_bytes));
  Unpacker unpacker(file, packed);
  uLong crc = 0;
  for (uint64_t written = 0;;) {
    MS_ASSIGN_OR_RETURN(const std::string chunk, unpacker.Next());
    if (chunk.empty()) {
      return packed.crc.value_or(crc) == crc ? Status() : DamagedArchive("its CRC is wrong");
    }
    if (written > 2 * declared_bytes + kDatabaseSlackBytes) {
      return ResourceExhausted(
          fmt::format("it holds far more than its database of {} bytes, so it is not a snapshot",
                      declared_bytes));
    }
    MS_RETURN_IF_ERROR(CheckScratchSpace(output, chunk.size()));
    MS_RETURN_IF_ERROR(to->WriteAt(written, chunk));
    crc = crc32_z(crc, reinterpret_cast<const Bytef*>(chunk.data()), chunk.size());
    written += chunk.size();
  }
}

}  // namespace

bool IsCompressedSnapshot(const std::string& path) {
  const auto file = PosixFileSystem().Open(path, OpenMode::kRead);
  std::string magic;
  // Return false if the file cannot be read. The caller then opens it as an uncompressed snapshot,
  // and reports the read error at that point.
  return file.ok() && (*file)->ReadAt(0, kZipFileMagic.size(), &magic).ok() &&
         (magic.starts_with(kGzipMagic) || magic == kZipFileMagic);
}

Status UnpackSnapshot(const std::string& path, const std::string& output) {
  MS_ASSIGN_OR_RETURN(const auto file, PosixFileSystem().Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(const std::vector<ArchiveEntry> files, ListArchiveEntries(*file));
  std::vector<std::pair<ArchiveEntry, uint64_t>> databases;
  for (const ArchiveEntry& packed : files) {
    if (packed.compressed_bytes == 0) {
      continue;  // Skip directories and empty files.
    }
    MS_ASSIGN_OR_RETURN(const std::string head, Unpacker(*file, packed).Next());
    if (const std::optional<uint64_t> bytes = DeclaredDatabaseBytes(head)) {
      databases.emplace_back(packed, *bytes);
    }
  }
  if (databases.size() != 1) {
    return InvalidArgument(databases.empty()
                               ? "it holds no snapshot; if it is a tar archive, unpack it with tar"
                               : "it holds several snapshots; unpack one of them with unzip");
  }
  return WriteUnpacked(*file, databases[0].first, databases[0].second, output);
}

}  // namespace mainstay::cli
