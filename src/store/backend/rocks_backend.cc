#include <rocksdb/cache.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/file_checksum.h>
#include <rocksdb/file_system.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/listener.h>
#include <rocksdb/options.h>
#include <rocksdb/table.h>
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdarg>
#include <cstdio>
#include <deque>
#include <optional>
#include <thread>
#include <tuple>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/env/disk_errors.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "base/env/this_thread.h"
#include "store/backend/backend.h"
#include "store/backend/file_checksum.h"
#include "store/backend/memtable.h"
#include "store/backend/rocksdb_file_system.h"
#include "store/backend/scrubber.h"
#include "store/backend/value_log.h"

namespace mainstay::backend {
namespace {

// The applied mark's own key: in the state space, sorted before every bucket.
constexpr std::string_view kAppliedPositionKey = "s";
// Holds Backend::LastEntry(): the index and the checksum, 8 bytes each.
constexpr std::string_view kLastEntryKey = "e";
constexpr size_t kLastEntryBytes = 16;

rocksdb::Slice ToSlice(std::string_view s) {
  return {s.data(), s.size()};
}
std::string_view FromSlice(const rocksdb::Slice& s) {
  return {s.data(), s.size()};
}

Status Convert(const rocksdb::Status& s, std::string_view what) {
  if (s.ok()) {
    return absl::OkStatus();
  }
  const std::string text = "store: " + std::string(what) + ": " + s.ToString();
  return s.IsCorruption() ? DataLoss(text)
         : s.IsNoSpace()  ? ResourceExhausted(text)
                          : Internal(text);
}

// Converts the status of a write or a flush. A flush reads its new table back. If that fails, RocksDB
// takes no more writes, but the table is not part of the store, so opening the store again helps.
Status ConvertWrite(const rocksdb::Status& s, std::string_view what) {
  const Status status = Convert(s, what);
  return s.IsCorruption() || (!s.ok() && IsTransientDiskError(Message(status)))
             ? RestartNeeded(Message(status))
             : status;
}

// Repeats a read that has found a checksum mismatch, because a disk or a controller can return wrong
// bytes for a moment. Returns the first other status, or DataLoss after about 1.5 seconds.
Status RereadAfterMismatch(absl::FunctionRef<Status()> read) {
  Status status = read();
  for (const int pause_ms : {10, 100, 400, 1000}) {
    if (absl::IsDataLoss(status)) {
      std::this_thread::sleep_for(std::chrono::milliseconds(pause_ms));
      status = read();
    }
  }
  return status;
}

// Engine compactions step back for requests. Not to the last place: writes wait for them in the
// end.
constexpr int kCompactionNice = 10;
// What CheckFiles() reads of a table and of the value log at a time.
constexpr size_t kCheckedBytes = 256 << 10;
constexpr size_t kCheckedValueBytes = 2 << 20;
// Records in memory: at the first size "records" writes them, at the second the writer waits.
constexpr uint64_t kPendingWakeBytes = 256 << 10;
constexpr uint64_t kPendingBytesMax = 16 << 20;

// What is written with each batch.
struct StoredPosition {
  AppliedPosition applied;
  uint64_t records_end = 0;
  uint64_t store_id = 0;
};
// Earlier formats end after the term or after the notes.
constexpr size_t kMetadataOffset = 16;
constexpr size_t kRecordsEndOffset = kMetadataOffset + 8 * std::tuple_size_v<AppliedMetadata>;
using PositionBytes = std::array<char, kRecordsEndOffset + 16>;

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
  if (found.size() != kMetadataOffset && found.size() != kRecordsEndOffset && found.size() != bytes.size()) {
    return DataLoss("store: the applied mark is malformed");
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

// Without its file CURRENT the engine would begin a new database and delete the tables of the old.
Status CheckTablesAreListed(const std::string& dir) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, DataFileSystem().List(dir));
  const auto is_table = [](const std::string& name) {
    return name.ends_with(".sst") || ValueLogSegment::ParseName(name);
  };
  if (std::any_of(names.begin(), names.end(), is_table) &&
      !std::binary_search(names.begin(), names.end(), "CURRENT")) {
    return DataLoss("store: " + dir + "/CURRENT is missing");
  }
  return absl::OkStatus();
}

// The index of the last flush, and its checksum. The file is not synced, so it may say less.
constexpr char kFlushedFile[] = "/flushed";

std::string EncodeFlushedIndex(Index index) {
  std::string out;
  AppendBE64(&out, index.value());
  AppendBE64(&out, Crc32c(out));
  return out;
}

// Returns 0 if the note is missing or damaged.
Index ParseFlushedIndex(std::string content) {
  content.resize(16);
  const Index flushed(LoadBE64(content.data()));
  return content == EncodeFlushedIndex(flushed) ? flushed : Index(0);
}

Status WriteFlushedIndex(const std::string& dir, Index index) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                      DataFileSystem().Open(dir + kFlushedFile, OpenMode::kCreateOrOpen));
  return file->WriteAt(0, EncodeFlushedIndex(index));
}

// A list of tables that has lost its end looks like a crash to the engine. Opening it for writing
// would delete the newer tables, and then their records.
Status CheckNoFlushIsLost(const rocksdb::Options& options, const std::string& dir) {
  const std::string path = dir + kFlushedFile;
  const StatusOr<std::string> content = ReadWholeFile(DataFileSystem(), path, 16);
  if (IsTransientDiskError(Message(content.status()))) {
    return content.status();
  }
  const Index flushed = ParseFlushedIndex(content.value_or(""));
  if (flushed == Index(0)) {
    return absl::OkStatus();
  }
  rocksdb::DB* opened = nullptr;
  MS_RETURN_IF_ERROR(Convert(rocksdb::DB::OpenForReadOnly(options, dir, &opened), "open " + dir));
  const std::unique_ptr<rocksdb::DB> db(opened);
  StoredPosition position;
  std::string bytes;
  if (const rocksdb::Status read = db->Get({}, ToSlice(kAppliedPositionKey), &bytes); !read.IsNotFound()) {
    MS_RETURN_IF_ERROR(Convert(read, "read " + dir));
    MS_ASSIGN_OR_RETURN(position, DecodePosition(bytes));
  }
  if (position.applied.index >= flushed) {
    return absl::OkStatus();
  }
  return DataLoss(fmt::format(
      "store: {}/MANIFEST-* ends at index {}, but the store has been at {} (if the log still has "
      "the entries between, remove {} to have them replayed)",
      dir, position.applied.index.value(), flushed.value(), path));
}

// Instead of RocksDB's own log file, which on a full disk ends the process by an assertion.
class WarningsOnly : public rocksdb::Logger {
 public:
  WarningsOnly() : Logger(rocksdb::InfoLogLevel::WARN_LEVEL) {}
  void Logv(const char* format, va_list arguments) override {
    char line[1024];
    std::vsnprintf(line, sizeof line, format, arguments);
    MS_LOG(kWarn, "store engine").Str("says", line);
  }
  void Logv(rocksdb::InfoLogLevel level, const char* format, va_list arguments) override {
    if (level >= GetInfoLogLevel() && level != rocksdb::InfoLogLevel::HEADER_LEVEL) {
      Logv(format, arguments);
    }
  }
};

class RocksSnapshot : public Snapshot {
 public:
  RocksSnapshot(rocksdb::DB* db, const ValueLog& records)
      : db_(db), snapshot_(db->GetSnapshot()), value_log_(records.Pin()) {}
  RocksSnapshot(const RocksSnapshot&) = delete;
  RocksSnapshot& operator=(const RocksSnapshot&) = delete;
  ~RocksSnapshot() override { db_->ReleaseSnapshot(snapshot_); }
  const rocksdb::Snapshot* get() const { return snapshot_; }
  const ValueLog::Segments* records() const { return value_log_.get(); }

 private:
  rocksdb::DB* db_;
  const rocksdb::Snapshot* snapshot_;
  const std::shared_ptr<const ValueLog::Segments> value_log_;
};

// Records the first final error: confirmed damage, or a failed write. Thread-safe.
class Faults {
 public:
  explicit Faults(std::function<void(const Status&)> on_error) : on_error_(std::move(on_error)) {}
  void Record(const Status& status) {
    {
      MutexLock lock(mu_);
      if (!first_.ok()) {
        // Damage must not hide behind an error that may have passed, such as a full disk.
        if (absl::IsDataLoss(status) && !absl::IsDataLoss(first_)) {
          first_ = status;
        }
        return;
      }
      first_ = status;
    }
    if (on_error_) {
      on_error_(status);
    }
  }
  Status first() const {
    MutexLock lock(mu_);
    return first_;
  }

 private:
  const std::function<void(const Status&)> on_error_;
  mutable Mutex mu_;
  Status first_ ABSL_GUARDED_BY(mu_);
};

class RocksIterator : public Iterator {
 public:
  // status() calls `on_error` when it returns an error.
  RocksIterator(std::function<void()> on_error,
                rocksdb::DB* db,
                const rocksdb::Snapshot* snapshot,
                std::string_view lower,
                std::string_view upper)
      : on_error_(std::move(on_error)),
        lower_(lower),
        upper_(upper),
        lower_slice_(lower_),
        upper_slice_(upper_) {
    rocksdb::ReadOptions options;
    options.snapshot = snapshot;
    options.iterate_lower_bound = &lower_slice_;
    options.iterate_upper_bound = &upper_slice_;
    options.fill_cache = false;
    options.auto_prefix_mode = false;
    it_.reset(db->NewIterator(options));
    it_->Seek(lower_slice_);
  }
  bool Valid() const override { return it_->Valid(); }
  void Seek(std::string_view key) override { it_->Seek(ToSlice(key)); }
  void Next() override { it_->Next(); }
  std::string_view key() const override { return FromSlice(it_->key()); }
  std::string_view value() const override { return FromSlice(it_->value()); }
  Status status() const override {
    const Status status = Convert(it_->status(), "scan");
    if (!status.ok()) {
      on_error_();
    }
    return status;
  }

 private:
  const std::function<void()> on_error_;
  const std::string lower_, upper_;
  const rocksdb::Slice lower_slice_, upper_slice_;
  std::unique_ptr<rocksdb::Iterator> it_;
};

class Rocks : public Backend, public rocksdb::EventListener {
 public:
  explicit Rocks(RocksOptions options) : options_(options), faults_(std::move(options.on_error)) {}
  Rocks(const Rocks&) = delete;
  Rocks& operator=(const Rocks&) = delete;
  ~Rocks() override {
    {
      MutexLock lock(mu_);
      closing_ = true;
    }
    work_.notify_one();
    scrubber_.Stop();
    if (writer_.joinable()) {
      writer_.join();
    }
    if (db_ != nullptr) {
      // Destruction without Flush() is how a crash is tested: nothing is written here.
      rocksdb::CancelAllBackgroundWork(db_.get(), /*wait=*/true);
      db_.reset();
    }
  }

  Status Open(const std::string& dir) {
    rocksdb::Options o;
    o.env = env_.get();
    o.create_if_missing = true;
    o.avoid_flush_during_shutdown = true;
    o.write_buffer_size = options_.memtable_bytes;
    o.max_write_buffer_number = 4;
    o.max_background_jobs = 2;
    o.max_background_flushes = 1;  // flushes finish in order, as flushed_applied_index() needs
    o.max_background_compactions = 1;
    // No more than that waits for the disk at a time: the log's syncs wait behind it.
    o.bytes_per_sync = 256 << 10;
    o.strict_bytes_per_sync = true;
    // One such buffer is held for each file that a compaction reads or writes.
    o.compaction_readahead_size = 256 << 10;
    o.writable_file_max_buffer_size = 256 << 10;
    // New rows are merged with the last file, so that should be small.
    o.target_file_size_base = 8 << 20;
    o.level_compaction_dynamic_level_bytes = true;
    o.level0_file_num_compaction_trigger = 24;
    // One compaction takes all files of level 0, and while it runs RocksDB lets each flush beyond
    // this slow writes down further, to a few MB/s: seldom to be reached.
    o.level0_slowdown_writes_trigger = 240;
    o.level0_stop_writes_trigger = 320;
    o.memtable_factory = NewMemtables();
    o.allow_concurrent_memtable_write = false;
    o.file_checksum_gen_factory = NewFileChecksums();  // for CheckFiles()
    // From the first write on: until then the store is being loaded, with all cores.
    o.disable_auto_compactions = true;
    o.max_open_files = options_.open_files_max;
    o.table_cache_numshardbits = 3;          // Each shard rounds its part of that limit up.
    o.avoid_unnecessary_blocking_io = true;  // such as to delete files where a reader ends
    o.use_fsync = false;
    o.advise_random_on_open = false;  // rows are scanned, so the kernel should read ahead
    o.info_log = std::make_shared<WarningsOnly>();
    // Not for what a flush writes: an engine compaction soon rewrites it.
    o.compression_per_level = {rocksdb::kNoCompression, rocksdb::kLZ4Compression};
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(options_.block_cache_bytes);
    // Rows are scanned and hardly ever looked up: no filters, and an index of a thousandth.
    table.block_size = 32 << 10;
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(0));  // reads those of earlier formats
    table.format_version = 5;
    o.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    o.statistics = nullptr;
    // RocksDB keeps listeners by shared pointer; this object outlives the database that it owns.
    o.listeners.emplace_back(static_cast<rocksdb::EventListener*>(this),
                             [](rocksdb::EventListener*) {});
    // Else the engine warns of a new store that it cannot read it.
    MS_RETURN_IF_ERROR(Convert(o.env->CreateDirIfMissing(dir), "make " + dir));
    MS_RETURN_IF_ERROR(CheckTablesAreListed(dir));
    MS_RETURN_IF_ERROR(CheckNoFlushIsLost(o, dir));
    rocksdb::DB* db = nullptr;
    MS_RETURN_IF_ERROR(Convert(rocksdb::DB::Open(o, dir, &db), "open " + dir));
    db_.reset(db);
    return OpenValueLog(dir);
  }

  Status Write(const WriteBatch& batch, AppliedPosition position) override {
    if (write_failure_.ok()) {
      write_failure_ = WriteOnce(batch, position);
    }
    return write_failure_;
  }
  Status WriteOnce(const WriteBatch& batch, AppliedPosition position) {
    if (absl::IsDataLoss(batch.status())) {
      faults_.Record(batch.status());
    }
    MS_RETURN_IF_ERROR(batch.status());
    if (!std::exchange(auto_compaction_enabled_, true)) {
      MS_RETURN_IF_ERROR(
          ConvertWrite(db_->EnableAutoCompaction({db_->DefaultColumnFamily()}), "open"));
    }
    const uint64_t pending = value_log_->Append(batch.records());
    if (pending >= kPendingBytesMax || records_failed_) {
      MS_RETURN_IF_ERROR(value_log_->WriteOut());
    }
    const uint64_t end =
        batch.records().empty() ? records_end() : batch.records().back().ref().end();
    rocksdb::WriteBatch out(batch.entry_bytes() + batch.count() * 16 + 160);
    for (size_t i = 0; i < batch.count(); ++i) {
      const WriteBatch::Change change = batch.at(i);
      const rocksdb::Status s = change.is_delete
                                    ? out.Delete(ToSlice(change.key))
                                    : out.Put(ToSlice(change.key), ToSlice(change.value));
      MS_RETURN_IF_ERROR(Convert(s, "batch"));
    }
    const PositionBytes bytes = EncodePosition({position, end, id_});
    MS_RETURN_IF_ERROR(
        Convert(out.Put(ToSlice(kAppliedPositionKey), rocksdb::Slice(bytes.data(), bytes.size())), "batch"));
    MS_CHECK_EQ(out.Count(), batch.count() + 1);  // I1
    if (const std::optional<EntryChecksum>& entry = batch.last_entry()) {
      char value[kLastEntryBytes];
      StoreBE64(value, entry->index.value());
      StoreBE64(value + 8, entry->crc);
      MS_RETURN_IF_ERROR(
          Convert(out.Put(ToSlice(kLastEntryKey), rocksdb::Slice(value, sizeof value)), "batch"));
    }
    MS_RETURN_IF_ERROR(WriteEntries(&out));
    records_end_.store(end, std::memory_order_release);
    MutexLock lock(mu_);
    MS_CHECK_GE(position.index, applied_.index);  // I4
    applied_ = position;
    unflushed_ += batch.bytes();
    // The newest sequence number is that of this batch's end, or of a local row after it.
    unflushed_batches_.push_back({db_->GetLatestSequenceNumber(), position.index, unflushed_});
    if (pending >= kPendingWakeBytes && !std::exchange(write_out_requested_, true)) {
      work_.notify_one();
    }
    return absl::OkStatus();
  }

  AppliedPosition applied() const override {
    MutexLock lock(mu_);
    return applied_;
  }
  Index flushed_applied_index() const override {
    MutexLock lock(mu_);
    MS_CHECK_LE(flushed_, applied_.index);  // I2
    return flushed_;
  }
  uint64_t unflushed_bytes() const override {
    MutexLock lock(mu_);
    return unflushed_;
  }
  void RequestFlush() override {
    rocksdb::FlushOptions flush;
    flush.wait = false;
    flush.allow_write_stall = true;
    if (const rocksdb::Status s = db_->Flush(flush); !s.ok()) {
      faults_.Record(ConvertWrite(s, "flush"));
    }
  }
  Status Flush() override {
    const Index wanted = applied().index;
    rocksdb::FlushOptions flush;
    flush.wait = true;
    flush.allow_write_stall = true;
    MS_RETURN_IF_ERROR(ConvertWrite(db_->Flush(flush), "flush"));
    MutexLock lock(mu_);
    if (flushed_ < wanted) {
      flushed_ = wanted;  // nothing was in memory, or the event is still on its way
    }
    return absl::OkStatus();
  }

  uint64_t id() const override { return id_; }
  Status CheckFiles(const CheckJob& job) override {
    scrubber_.SetJob(job);
    if (!job.synchronous && FilesBytes() > options_.synchronous_check_bytes_max) {
      CheckInBackground();
      return absl::OkStatus();
    }
    const Pacer unpaced = [](size_t) { return absl::OkStatus(); };
    MS_RETURN_IF_ERROR(CheckTables(unpaced));
    Status checked;
    for (ValueScan scan{std::string(job.lower), records_end()}; checked.ok() && !scan.done;) {
      checked = CheckValues(job, &scan, unpaced);
    }
    if (absl::IsDataLoss(checked) && !job.synchronous && job.compaction_pending()) {
      MS_LOG(kWarn, "a value is damaged; checking again after a compaction that may remove it")
          .Error(Message(checked));
      CheckInBackground();
      return absl::OkStatus();
    }
    return checked;
  }
  StatusOr<std::optional<EntryChecksum>> LastEntry() const override {
    std::string value;
    MS_ASSIGN_OR_RETURN(const bool found, Get(nullptr, kLastEntryKey, &value));
    if (!found) {
      return std::nullopt;
    }
    if (value.size() != kLastEntryBytes) {
      return DataLoss("store: the checksum of the last applied entry is malformed");
    }
    return EntryChecksum{Index(LoadBE64(value.data())),
                         static_cast<uint32_t>(LoadBE64(value.data() + 8))};
  }
  Status PutLocalEntry(std::string_view key, std::string_view value) override {
    rocksdb::WriteBatch out;
    MS_RETURN_IF_ERROR(Convert(out.Put(ToSlice(key), ToSlice(value)), "batch"));
    return WriteEntries(&out);
  }

  std::shared_ptr<const Snapshot> NewSnapshot() const override {
    return std::make_shared<RocksSnapshot>(db_.get(), *value_log_);
  }
  StatusOr<bool> Get(const Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override {
    rocksdb::ReadOptions options;
    options.snapshot = Unwrap(snapshot);
    const rocksdb::Status s = db_->Get(options, ToSlice(key), value);
    if (s.IsNotFound()) {
      return false;
    }
    if (!s.ok()) {
      CheckInBackground();
      return Convert(s, "read");
    }
    return true;
  }
  std::unique_ptr<Iterator> NewIterator(const Snapshot* snapshot,
                                        std::string_view lower,
                                        std::string_view upper) const override {
    return std::make_unique<RocksIterator>([this] { CheckInBackground(); }, db_.get(),
                                           Unwrap(snapshot), lower, upper);
  }
  uint64_t records_end() const override { return records_end_.load(std::memory_order_acquire); }
  Status ReadRecords(const Snapshot* snapshot,
                     std::span<const RecordRef> refs,
                     RecordVisitor visit) const override {
    const auto* const pinned = static_cast<const RocksSnapshot*>(snapshot);
    size_t visited = 0;
    const auto read_the_rest = [&] {
      return value_log_->Read(pinned != nullptr ? pinned->records() : nullptr, refs.subspan(visited),
                            [&](size_t, std::string_view record) { visit(visited++, record); });
    };
    Status status = read_the_rest();
    if (absl::IsDataLoss(status) && !absl::IsDataLoss(faults_.first())) {
      MS_LOG(kWarn, "a value does not match its checksum; reading it again").Error(Message(status));
      status = RereadAfterMismatch(read_the_rest);
    }
    if (absl::IsDataLoss(status)) {
      faults_.Record(status);
    } else if (!status.ok() && !absl::IsNotFound(status)) {
      scrubber_.CheckAgain(refs.subspan(visited));
    }
    return status;
  }
  Buffer ReadCachedRecord(RecordRef ref) const override { return value_log_->ReadCached(ref); }
  Status failure() const override { return faults_.first(); }
  Status read_error() const override { return scrubber_.read_error(); }
  uint64_t FilesBytes() const override {
    uint64_t files = 0;
    uint64_t memory = 0;
    db_->GetIntProperty("rocksdb.total-sst-files-size", &files);
    db_->GetIntProperty("rocksdb.cur-size-all-mem-tables", &memory);
    return files + memory + ValueLogBytes();
  }
  uint64_t ValueLogBytes() const override { return value_log_->bytes(); }
  Status CollectGarbage(const GarbageCollectionJob& job) override {
    const Status collected = CollectValueLogGarbage(job);
    if (absl::IsDataLoss(collected) || absl::IsInternal(collected)) {
      CheckInBackground();
    }
    if (!collected.ok() || !job.everything) {
      return collected;
    }
    rocksdb::CompactRangeOptions options;
    options.canceled = job.canceled;
    options.exclusive_manual_compaction = false;
    options.allow_write_stall = false;
    return Convert(db_->CompactRange(options, nullptr, nullptr), "compact");
  }

  // ---- rocksdb::EventListener, on RocksDB's threads
  void OnCompactionBegin(rocksdb::DB*, const rocksdb::CompactionJobInfo&) override {
    SetNice(kCompactionNice);
  }
  void OnFlushCompleted(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override {
    if (const Status written = WriteFlushedIndex(db->GetName(), AdvanceFlushed(info.largest_seqno));
        !written.ok()) {
      MS_LOG(kWarn, "failed to note the index of a flush").Error(Message(written));
    }
  }
  void OnBackgroundError(rocksdb::BackgroundErrorReason reason, rocksdb::Status* error) override {
    if (reason != rocksdb::BackgroundErrorReason::kCompaction || error->IsNoSpace()) {
      return faults_.Record(ConvertWrite(*error, "background work"));
    }
    // A failed compaction has changed nothing. Without the error, RocksDB keeps taking writes and
    // runs the compaction again a second later.
    *error = rocksdb::Status::OK();
    CheckInBackground();
  }

 private:
  Status WriteEntries(rocksdb::WriteBatch* entries) {
    rocksdb::WriteOptions write;
    write.disableWAL = true;
    return ConvertWrite(db_->Write(write, entries), "write");
  }
  void CheckInBackground() const { scrubber_.CheckAll(records_end()); }
  Index AdvanceFlushed(rocksdb::SequenceNumber sequence) {
    MutexLock lock(mu_);
    uint64_t bytes = 0;
    for (; !unflushed_batches_.empty() && unflushed_batches_.front().sequence <= sequence; unflushed_batches_.pop_front()) {
      flushed_ = std::max(flushed_, unflushed_batches_.front().index);
      bytes = unflushed_batches_.front().bytes;
    }
    unflushed_ -= bytes;
    for (UnflushedBatch& position : unflushed_batches_) {
      position.bytes -= bytes;
    }
    return flushed_;
  }
  Status OpenValueLog(const std::string& dir) {
    StoredPosition position;
    std::string bytes;
    MS_ASSIGN_OR_RETURN(const bool found, Get(nullptr, kAppliedPositionKey, &bytes));
    if (found) {
      MS_ASSIGN_OR_RETURN(position, DecodePosition(bytes));
    }
    id_ = position.store_id != 0 ? position.store_id : SystemRandom().Next64() | 1;
    value_log_.emplace(ValueLogDir{DataFileSystem(), dir, id_}, options_.segment_bytes_min);
    MS_RETURN_IF_ERROR(value_log_->Open(position.records_end, position.applied.index));
    records_end_ = position.records_end;
    MutexLock lock(mu_);
    applied_ = position.applied;
    flushed_ = applied_.index;
    writer_ = std::thread([this] { WriteRecords(); });
    return absl::OkStatus();
  }
  Status SyncValueLog() {
    const Status synced = value_log_ ? value_log_->Sync() : absl::OkStatus();
    if (!synced.ok()) {
      faults_.Record(synced);
    }
    return synced;
  }
  // The thread "records". It also asks for flushes, since the engine counts only the rows.
  void WriteRecords() {
    NameThisThread("records");
    for (Index flush_requested;;) {
      bool flushes = false;
      {
        MutexLock lock(mu_);
        while (!closing_ && !write_out_requested_) {
          work_.wait(mu_);
        }
        if (closing_) {
          return;
        }
        flushes = unflushed_ >= 2 * options_.memtable_bytes && flush_requested < applied_.index &&
                  flush_requested <= flushed_;
        flush_requested = flushes ? applied_.index : flush_requested;
      }
      if (const Status written = value_log_->WriteOut(); !written.ok()) {
        MS_LOG(kError, "failed to write records").Error(Message(written));
        records_failed_ = true;  // the next Write() learns why
        return faults_.Record(written);
      }
      if (flushes) {
        RequestFlush();
      }
      MutexLock lock(mu_);
      write_out_requested_ = false;
    }
  }
  // A record may go only when the removal of its row is durable. Hence the order: where the records
  // end, then the rows, then the flush.
  Status CollectValueLogGarbage(const GarbageCollectionJob& job) {
    MutexLock one_at_a_time(garbage_collection_mu_);
    value_log_->Seal(job.everything ? 0 : options_.segment_bytes_min / 8);
    MS_RETURN_IF_ERROR(SyncValueLog());
    const uint64_t end = records_end();
    const std::unique_ptr<Iterator> entries = NewIterator(nullptr, job.lower, job.upper);
    MS_RETURN_IF_ERROR(Flush());
    YieldWhenPreempted pace;
    return value_log_->CollectGarbage(
        job, *entries, end, flushed_applied_index(), [&](size_t written) -> Status {
          pace.EndStep();
          if (written > 0) {
            MS_RETURN_IF_ERROR(CheckFreeSpace(DataFileSystem(), db_->GetName()));
          }
          return job.canceled != nullptr && *job.canceled ? absl::CancelledError("store: canceled")
                                                          : absl::OkStatus();
        });
  }
  // Checks the next few records against the checksums in the rows that refer to them.
  Status CheckValues(const CheckJob& job, ValueScan* scan, const Pacer& pacer) {
    const RocksSnapshot snapshot(db_.get(), *value_log_);
    RocksIterator entries([] {}, db_.get(), snapshot.get(), scan->next_key, job.upper);
    std::vector<RecordRef> refs;
    size_t bytes = 0;
    for (; entries.Valid() && bytes < kCheckedValueBytes; entries.Next()) {
      const std::optional<RecordRef> ref = job.decode(entries.value());
      if (!ref) {
        return DataLoss("store: a row does not name its record");
      }
      refs.push_back(*ref);
      bytes += ref->end() - ref->address;
    }
    MS_RETURN_IF_ERROR(entries.status());
    const Status read = value_log_->Read(snapshot.records(), refs, [](size_t, std::string_view) {});
    if (absl::IsNotFound(read)) {
      return DataLoss(fmt::format("{} in {}", Message(read), db_->GetName()));
    }
    MS_RETURN_IF_ERROR(read);
    if (entries.Valid() && refs.back().end() < scan->end_address) {
      scan->next_key = entries.key();
      return pacer(bytes);
    }
    scan->done = true;
    MutexLock no_garbage_collection(garbage_collection_mu_);
    if (const Status removed = value_log_->RemoveCoveredSegments(); !removed.ok()) {
      MS_LOG(kWarn, "failed to remove a value file that is no longer used").Error(Message(removed));
    }
    return absl::OkStatus();
  }
  Status CheckTables(const Pacer& pacer) const {
    MS_RETURN_IF_ERROR(Convert(db_->DisableFileDeletions(), "check"));
    std::vector<rocksdb::LiveFileMetaData> tables;
    db_->GetLiveFilesMetaData(&tables);
    Status checked;
    for (size_t i = 0; i < tables.size() && checked.ok(); ++i) {
      checked = VerifyTable(tables[i], pacer);
    }
#if ROCKSDB_MAJOR >= 9
    checked.Update(Convert(db_->EnableFileDeletions(), "check"));
#else
    checked.Update(Convert(db_->EnableFileDeletions(/*force=*/false), "check"));
#endif
    return checked;
  }
  Status VerifyTable(const rocksdb::LiveFileMetaData& file, const Pacer& pacer) const {
    if (file.file_checksum == rocksdb::kUnknownFileChecksum) {
      return absl::OkStatus();  // from before there were any; each of its blocks has one
    }
    const std::string path = file.directory + "/" + file.relative_filename;
    const StatusOr<std::unique_ptr<File>> in = DataFileSystem().Open(path, OpenMode::kRead);
    if (!in.ok()) {
      return Internal(fmt::format("store: {}", Message(in.status())));
    }
    const auto sum = NewFileChecksums()->CreateFileChecksumGenerator({});
    std::string chunk;
    for (uint64_t offset = 0;; offset += chunk.size()) {
      MS_RETURN_IF_ERROR((*in)->ReadAt(offset, kCheckedBytes, &chunk));
      if (chunk.empty()) {
        break;
      }
      sum->Update(chunk.data(), chunk.size());
      MS_RETURN_IF_ERROR(pacer(chunk.size()));
    }
    sum->Finalize();
    if (sum->GetChecksum() == file.file_checksum) {
      return absl::OkStatus();
    }
    DataFileSystem().Evict(path);  // so that a second check gets the bytes from the disk
    return DataLoss("store: " + path + " does not fit its checksum");
  }
  static const rocksdb::Snapshot* Unwrap(const Snapshot* snapshot) {
    return snapshot != nullptr ? static_cast<const RocksSnapshot*>(snapshot)->get() : nullptr;
  }
  struct UnflushedBatch {
    rocksdb::SequenceNumber sequence;
    Index index;
    uint64_t bytes;
  };
  const RocksOptions options_;
  const std::unique_ptr<rocksdb::Env> env_ =
      rocksdb::NewCompositeEnv(NewRocksDbFileSystem([this] { return SyncValueLog(); }));
  std::unique_ptr<rocksdb::DB> db_;
  bool auto_compaction_enabled_ = false;  // the writer's
  Status write_failure_;   // the writer's
  std::atomic<bool> records_failed_ = false;
  uint64_t id_ = 0;
  std::optional<ValueLog> value_log_;
  std::atomic<uint64_t> records_end_ = 0;  // of the batches whose rows are written too
  std::thread writer_;
  Mutex garbage_collection_mu_;
  mutable Faults faults_;
  mutable Scrubber scrubber_{Scrubber::Params{
      .check_tables = [this](const Pacer& pacer) { return CheckTables(pacer); },
      .check_values = [this](const CheckJob& job,
                             ValueScan* scan,
                             const Pacer& pacer) { return CheckValues(job, scan, pacer); },
      .read_values =
          [this](std::span<const RecordRef> refs) {
            return value_log_->Read(nullptr, refs, [](size_t, std::string_view) {});
          },
      .on_damage = [this](const Status& damage) { faults_.Record(damage); }}};
  mutable Mutex mu_;
  CondVar work_;
  bool write_out_requested_ ABSL_GUARDED_BY(mu_) = false;
  bool closing_ ABSL_GUARDED_BY(mu_) = false;
  AppliedPosition applied_ ABSL_GUARDED_BY(mu_);
  Index flushed_ ABSL_GUARDED_BY(mu_);
  uint64_t unflushed_ ABSL_GUARDED_BY(mu_) = 0;
  std::deque<UnflushedBatch> unflushed_batches_ ABSL_GUARDED_BY(mu_);
};

}  // namespace

Index KnownFlushedIndex(FileSystem& files, const std::string& dir) {
  return ParseFlushedIndex(ReadWholeFile(files, dir + kFlushedFile, 16).value_or(""));
}

StatusOr<std::unique_ptr<Backend>> OpenRocks(const std::string& dir, RocksOptions options) {
  auto rocks = std::make_unique<Rocks>(std::move(options));
  MS_RETURN_IF_ERROR(rocks->Open(dir));
  return rocks;
}

}  // namespace mainstay::backend
