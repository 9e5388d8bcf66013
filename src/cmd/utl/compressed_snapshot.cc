#include "cmd/utl/compressed_snapshot.h"

#include <zip.h>
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/env/file_system.h"
#include "store/snapshot/bolt_format.h"

namespace mainstay::cmd {
namespace {

constexpr std::string_view kGzipMagic = "\x1f\x8b";
constexpr std::string_view kZipFileMagic = "PK\x03\x04";
constexpr std::string_view kZstdMagic = "\x28\xb5\x2f\xfd";
constexpr std::string_view kZstdSkippableMagic = "\x50\x2a\x4d\x18";  // pzstd writes this first.
constexpr size_t kMagicBytesMax = 512;
constexpr size_t kUnpackChunkBytes = 1 << 20;
// Allowance for unused space at the end of a snapshot, because bbolt grows its file in advance.
constexpr uint64_t kDatabaseSlackBytes = 64 << 20;
constexpr zip_int64_t kZipEntriesMax = 1000;

// Each call returns the next kUnpackChunkBytes of one file's uncompressed content. The last chunk
// may be shorter, and an empty chunk means that the content has ended.
using ChunkReader = std::function<StatusOr<std::string>()>;

Status DamagedArchive(std::string_view why) {
  return DataLoss(fmt::format("the file is damaged or incomplete ({}); copy it again", why));
}

// Returns the first bytes of the file, or "" if it cannot be read.
std::string MagicOf(const std::string& path) {
  const auto file = PosixFileSystem().Open(path, OpenMode::kRead);
  std::string magic;
  return file.ok() && (*file)->ReadAt(0, kMagicBytesMax, &magic).ok() ? magic : "";
}

StatusOr<ChunkReader> OpenGzipFile(const std::string& path) {
  const gzFile opened = gzopen(path.c_str(), "rbe");
  if (opened == nullptr) {
    return ErrnoStatus("open " + path, errno);
  }
  return [file = std::shared_ptr<gzFile_s>(opened, gzclose)]() -> StatusOr<std::string> {
    std::string chunk(kUnpackChunkBytes, '\0');
    chunk.resize(gzfread(chunk.data(), 1, chunk.size(), file.get()));
    int code = Z_OK;
    const char* const why = gzerror(file.get(), &code);
    return code == Z_OK ? StatusOr<std::string>(std::move(chunk)) : DamagedArchive(why);
  };
}

bool IsZstd(std::string_view magic) {
  return magic.starts_with(kZstdMagic) || magic.starts_with(kZstdSkippableMagic);
}

// Returns the program that unpacks a file of a format that is not supported here, or "".
std::string_view OtherUnpackerFor(std::string_view magic) {
  struct Format {
    size_t offset;
    std::string_view magic, program;
  };
  constexpr Format kFormats[] = {{1, "7zXZ", "xz"},
                                 {0, "BZh", "bzip2"},
                                 {0, "\x04\x22\x4d\x18", "lz4"},
                                 {0, "7z\xbc\xaf", "7z"},
                                 {257, "ustar", "tar"}};
  for (const Format& format : kFormats) {
    if (magic.substr(std::min(format.offset, magic.size())).starts_with(format.magic)) {
      return format.program;
    }
  }
  return {};
}

// Decompresses a zstd file, which may have several frames.
class ZstdFileReader {
 public:
  explicit ZstdFileReader(std::unique_ptr<File> file) : file_(std::move(file)) {}

  // Returns the next chunk, as a ChunkReader does.
  StatusOr<std::string> Next() {
    std::string chunk(kUnpackChunkBytes, '\0');
    ZSTD_outBuffer out{chunk.data(), chunk.size(), 0};
    while (out.pos < out.size) {
      if (in_.pos == in_.size) {
        MS_RETURN_IF_ERROR(file_->ReadAt(offset_, kUnpackChunkBytes, &input_));
        offset_ += input_.size();
        in_ = {input_.data(), input_.size(), 0};
      }
      if (input_.empty() && !inside_frame_) {
        break;
      }
      const size_t before = out.pos;
      const size_t result = ZSTD_decompressStream(context_.get(), &out, &in_);
      if (ZSTD_isError(result) != 0) {
        return DamagedArchive(fmt::format("zstd: {}", ZSTD_getErrorName(result)));
      }
      inside_frame_ = result != 0;
      if (input_.empty() && inside_frame_ && out.pos == before) {
        return DamagedArchive("zstd: unexpected end of file");
      }
    }
    chunk.resize(out.pos);
    return chunk;
  }

 private:
  const std::unique_ptr<File> file_;
  const std::unique_ptr<ZSTD_DCtx, size_t (*)(ZSTD_DCtx*)> context_{ZSTD_createDCtx(),
                                                                    ZSTD_freeDCtx};
  uint64_t offset_ = 0;
  std::string input_;
  ZSTD_inBuffer in_{};
  bool inside_frame_ = false;
};

StatusOr<ChunkReader> OpenZstdFile(const std::string& path) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file, PosixFileSystem().Open(path, OpenMode::kRead));
  return [reader = std::make_shared<ZstdFileReader>(std::move(file))] { return reader->Next(); };
}

// Converts an error of libzip to a Status.
Status ZipError(zip_error_t* error) {
  const int code = zip_error_code_zip(error);
  const std::string why = zip_error_strerror(error);
  if (code == ZIP_ER_COMPNOTSUPP || code == ZIP_ER_ENCRNOTSUPP || code == ZIP_ER_NOPASSWD) {
    return InvalidArgument(
        fmt::format("the zip file is encrypted or uses an unknown compression method ({}); unpack "
                    "it with unzip",
                    why));
  }
  return DamagedArchive(why);
}

StatusOr<std::shared_ptr<zip_t>> OpenZipArchive(const std::string& path) {
  int code = 0;
  if (zip_t* const archive = zip_open(path.c_str(), ZIP_RDONLY, &code)) {
    return std::shared_ptr<zip_t>(archive, zip_discard);
  }
  zip_error_t error;
  zip_error_init_with_code(&error, code);
  const Status status = ZipError(&error);
  zip_error_fini(&error);
  return status;
}

StatusOr<ChunkReader> OpenZipEntry(const std::shared_ptr<zip_t>& archive, zip_uint64_t index) {
  zip_file_t* const opened = zip_fopen_index(archive.get(), index, 0);
  if (opened == nullptr) {
    return ZipError(zip_get_error(archive.get()));
  }
  // The deleter keeps the archive open for as long as the entry.
  const std::shared_ptr<zip_file_t> entry(opened, [archive](zip_file_t* e) { zip_fclose(e); });
  return [entry]() -> StatusOr<std::string> {
    std::string chunk(kUnpackChunkBytes, '\0');
    const zip_int64_t size = zip_fread(entry.get(), chunk.data(), chunk.size());
    if (size < 0) {
      return ZipError(zip_file_get_error(entry.get()));
    }
    chunk.resize(static_cast<size_t>(size));
    return chunk;
  };
}

// Returns a function for each file in the archive, which opens that file at its beginning.
StatusOr<std::vector<std::function<StatusOr<ChunkReader>()>>> ListArchiveEntries(
    const std::string& path) {
  std::vector<std::function<StatusOr<ChunkReader>()>> entries;
  const std::string magic = MagicOf(path);
  if (magic.starts_with(kGzipMagic) || IsZstd(magic)) {
    entries.emplace_back(std::bind_front(IsZstd(magic) ? OpenZstdFile : OpenGzipFile, path));
    return entries;
  }
  if (!magic.starts_with(kZipFileMagic)) {
    return InvalidArgument(
        fmt::format("it is compressed or archived with {0}; unpack it with {0} first",
                    OtherUnpackerFor(magic)));
  }
  MS_ASSIGN_OR_RETURN(const std::shared_ptr<zip_t> archive, OpenZipArchive(path));
  const zip_int64_t count = zip_get_num_entries(archive.get(), 0);
  if (count > kZipEntriesMax) {
    return InvalidArgument("the zip file holds too many files; unpack the snapshot with unzip");
  }
  for (zip_uint64_t i = 0; i < static_cast<zip_uint64_t>(count); ++i) {
    entries.emplace_back([archive, i] { return OpenZipEntry(archive, i); });
  }
  return entries;
}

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

Status CheckScratchSpace(const std::string& output, uint64_t bytes) {
  const Status space = CheckFreeSpace(PosixFileSystem(), output, bytes);
  return space.ok() ? space
                    : Annotate(absl::StatusCode::kResourceExhausted, space, "",
                               "; choose another disk with --scratch-dir");
}

Status WriteUnpacked(const ChunkReader& next, uint64_t declared_bytes, const std::string& output) {
  MS_ASSIGN_OR_RETURN(const auto to, PosixFileSystem().Open(output, OpenMode::kCreate));
  MS_RETURN_IF_ERROR(CheckScratchSpace(output, declared_bytes));
  for (uint64_t written = 0;;) {
    MS_ASSIGN_OR_RETURN(const std::string chunk, next());
    if (chunk.empty()) {
      return absl::OkStatus();
    }
    if (written > 2 * declared_bytes + kDatabaseSlackBytes) {
      return ResourceExhausted(
          fmt::format("it holds far more than its database of {} bytes, so it is not a snapshot",
                      declared_bytes));
    }
    MS_RETURN_IF_ERROR(CheckScratchSpace(output, chunk.size()));
    MS_RETURN_IF_ERROR(to->WriteAt(written, chunk));
    written += chunk.size();
  }
}

}  // namespace

bool IsCompressedSnapshot(const std::string& path) {
  // Return false if the file cannot be read. The caller then opens it as an uncompressed snapshot,
  // and reports the read error at that point.
  const std::string magic = MagicOf(path);
  return magic.starts_with(kGzipMagic) || magic.starts_with(kZipFileMagic) || IsZstd(magic) ||
         !OtherUnpackerFor(magic).empty();
}

Status UnpackSnapshot(const std::string& path, const std::string& output) {
  MS_ASSIGN_OR_RETURN(const auto entries, ListArchiveEntries(path));
  std::vector<std::pair<size_t, uint64_t>> databases;  // The entry's index, and the declared size.
  for (size_t i = 0; i < entries.size(); ++i) {
    MS_ASSIGN_OR_RETURN(const ChunkReader next, entries[i]());
    MS_ASSIGN_OR_RETURN(const std::string head, next());
    if (const std::optional<uint64_t> bytes = DeclaredDatabaseBytes(head)) {
      databases.emplace_back(i, *bytes);
    }
  }
  if (databases.size() != 1) {
    return InvalidArgument(databases.empty()
                               ? "it holds no snapshot; if it is a tar archive, unpack it with tar"
                               : "it holds several snapshots; unpack one of them with unzip");
  }
  const auto [index, declared_bytes] = databases.front();
  MS_ASSIGN_OR_RETURN(const ChunkReader next, entries[index]());
  return WriteUnpacked(next, declared_bytes, output);
}

}  // namespace mainstay::cmd
