#include "store/backend/rocks_support.h"

#include <rocksdb/db.h>

#include <algorithm>
#include <cerrno>
#include <cstdarg>
#include <cstdio>
#include <system_error>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/env/disk_errors.h"
#include "base/env/file_system.h"
#include "store/backend/value_log_segment.h"

namespace mainstay::backend {
namespace {

// The name of the file that holds the Raft index of the last flush, followed by the CRC-32C of that
// index.
constexpr char kFlushedFile[] = "/flushed";

std::string EncodeFlushedIndex(Index index) {
  std::string out;
  AppendBE64(&out, index.value());
  AppendBE64(&out, Crc32c(out));
  return out;
}

// Parses the content of kFlushedFile and returns the Raft index in it. Returns 0 if the content is
// empty or corrupt.
Index ParseFlushedIndex(std::string content) {
  content.resize(16);
  const Index flushed(LoadBE64(content.data()));
  return content == EncodeFlushedIndex(flushed) ? flushed : Index(0);
}

class WarningsOnly : public rocksdb::Logger {
 public:
  WarningsOnly() : Logger(rocksdb::InfoLogLevel::WARN_LEVEL) {}
  void Logv(const char* format, va_list arguments) override {
    char line[1024];
    std::vsnprintf(line, sizeof line, format, arguments);
    MS_LOG(kWarn, "RocksDB reported a warning or an error").Str("message", line);
  }
  void Logv(rocksdb::InfoLogLevel level, const char* format, va_list arguments) override {
    if (level >= GetInfoLogLevel() && level != rocksdb::InfoLogLevel::HEADER_LEVEL) {
      Logv(format, arguments);
    }
  }
};

// RocksDB keeps only the text of an errno value, and puts it at the end of the message. No other
// part of the message is examined, because it contains paths. A path at the very end is harmless,
// because Mainstay or RocksDB has chosen its last component.
Cause CauseAtEndOf(std::string_view message) {
  for (int value = 1; value <= EHWPOISON; ++value) {
    if (CauseOfErrno(value) != Cause::kNone &&
        Trim(message).ends_with(": " + std::generic_category().message(value))) {
      return CauseOfErrno(value);
    }
  }
  return Cause::kNone;
}

}  // namespace

Status Convert(const rocksdb::Status& s, std::string_view what) {
  if (s.ok()) {
    return absl::OkStatus();
  }
  const std::string text = "store: " + std::string(what) + ": " + s.ToString();
  const Status status = s.IsCorruption() ? DataLoss(text)
                        : s.IsNoSpace()  ? ResourceExhausted(text)
                                         : Internal(text);
  return WithCause(status, CauseAtEndOf(text));
}

rocksdb::IOStatus ToIoStatus(const Status& status) {
  using rocksdb::IOStatus;
  const std::string text(Message(status));
  return status.ok()                         ? IOStatus::OK()
         : absl::IsNotFound(status)          ? IOStatus::PathNotFound(text)
         : absl::IsResourceExhausted(status) ? IOStatus::NoSpace(text)
                                             : IOStatus::IOError(text);
}

Status ConvertWrite(const rocksdb::Status& s, std::string_view what) {
  const Status status = Convert(s, what);
  return s.IsCorruption() || IsTransientDiskError(status) ? RestartNeeded(status) : status;
}

PositionBytes EncodePosition(const StoredPosition& position) {
  PositionBytes out;
  StoreBE64(out.data(), position.applied.index.value());
  StoreBE64(out.data() + 8, position.applied.term.value());
  for (size_t i = 0; i < position.applied.metadata.size(); ++i) {
    StoreBE64(out.data() + kMetadataOffset + 8 * i, position.applied.metadata[i]);
  }
  StoreBE64(out.data() + kRecordsEndOffset, position.records_end);
  StoreBE64(out.data() + kRecordsEndOffset + 8, position.store_id);
  return out;
}

StatusOr<StoredPosition> DecodePosition(std::string_view found) {
  PositionBytes bytes{};
  if (found.size() != kMetadataOffset && found.size() != kRecordsEndOffset &&
      found.size() != bytes.size()) {
    return DataLoss("store: the stored applied position is malformed");
  }
  std::copy(found.begin(), found.end(), bytes.begin());
  StoredPosition out{{Index(LoadBE64(bytes.data())), Term(LoadBE64(bytes.data() + 8))},
                     LoadBE64(bytes.data() + kRecordsEndOffset),
                     LoadBE64(bytes.data() + kRecordsEndOffset + 8)};
  for (size_t i = 0; i < out.applied.metadata.size(); ++i) {
    out.applied.metadata[i] = LoadBE64(bytes.data() + kMetadataOffset + 8 * i);
  }
  return out;
}

StatusOr<StoredPosition> ReadDurablePosition(rocksdb::DB& db) {
  rocksdb::ReadOptions options;
  // Without RocksDB's WAL, this skips the memtables, which DB::Get() must not search (btree_memtable.h).
  options.read_tier = rocksdb::kPersistedTier;
  std::string bytes;
  const rocksdb::Status read = db.Get(options, ToSlice(kAppliedPositionKey), &bytes);
  if (read.IsNotFound()) {
    return StoredPosition();
  }
  MS_RETURN_IF_ERROR(Convert(read, "read " + db.GetName()));
  return DecodePosition(bytes);
}

Status WriteFlushedIndex(FileSystem& files, const std::string& dir, Index index) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                      files.Open(dir + kFlushedFile, OpenMode::kCreateOrOpen));
  return file->WriteAt(0, EncodeFlushedIndex(index));
}

Index KnownFlushedIndex(FileSystem& files, const std::string& dir) {
  return ParseFlushedIndex(ReadWholeFile(files, dir + kFlushedFile, 16).value_or(""));
}

Status CheckTablesAreListed(FileSystem& files, const std::string& dir) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(dir));
  const auto is_table = [](const std::string& name) {
    return name.ends_with(".sst") || ValueLogSegment::ParseName(name);
  };
  if (std::any_of(names.begin(), names.end(), is_table) &&
      !std::binary_search(names.begin(), names.end(), "CURRENT")) {
    return DataLoss("store: " + dir + "/CURRENT is missing");
  }
  return absl::OkStatus();
}

Status CheckNoFlushIsLost(FileSystem& files,
                          const rocksdb::Options& options,
                          const std::string& dir) {
  const std::string path = dir + kFlushedFile;
  const StatusOr<std::string> content = ReadWholeFile(files, path, 16);
  if (IsTransientDiskError(content.status())) {
    return content.status();
  }
  const Index flushed = ParseFlushedIndex(content.value_or(""));
  if (flushed == Index(0)) {
    return absl::OkStatus();
  }
  OpenedDb opened = nullptr;
  MS_RETURN_IF_ERROR(Convert(rocksdb::DB::OpenForReadOnly(options, dir, &opened), "open " + dir));
  const std::unique_ptr<rocksdb::DB> db(std::exchange(opened, nullptr));
  MS_ASSIGN_OR_RETURN(const StoredPosition position, ReadDurablePosition(*db));
  if (position.applied.index >= flushed) {
    return absl::OkStatus();
  }
  return DataLoss(fmt::format(
      "store: {}/MANIFEST-* ends at index {}, but the store has been at {} (if the WAL still has "
      "the entries in between, remove {} to replay them)",
      dir, position.applied.index.value(), flushed.value(), path));
}

std::shared_ptr<rocksdb::Logger> NewRocksDbLogger() {
  return std::make_shared<WarningsOnly>();
}

}  // namespace mainstay::backend
