#include <rocksdb/cache.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/file_checksum.h>
#include <rocksdb/file_system.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/listener.h>
#include <rocksdb/options.h>
#include <rocksdb/rate_limiter.h>
#include <rocksdb/table.h>
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdarg>
#include <cstdio>
#include <deque>
#include <optional>
#include <tuple>

#include "backend/backend.h"
#include "backend/file_checksum.h"
#include "backend/level0_trigger.h"
#include "backend/memtable.h"
#include "backend/write_pace.h"
#include "common/check.h"
#include "common/coding.h"
#include "common/log.h"
#include "common/mutex.h"
#include "common/parallel.h"
#include "env/file_system.h"
#include "env/this_thread.h"

namespace mainstay::backend {
namespace {

// The applied mark's own key: in the state space, sorted before every bucket.
constexpr std::string_view kMarkKey = "s";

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

// Each long list under way has such a buffer for each file of level 0.
constexpr size_t kReadAhead = 64 << 10;
// Engine compactions step back for requests. Not to the last place: writes wait for them in the
// end.
constexpr int kCompactionNice = 10;
// What CheckFiles() reads of a file at a time.
constexpr size_t kCheckedBytes = 256 << 10;
// Less is not worth a thread of its own.
constexpr uint64_t kPieceBytesMin = 1 << 20;

constexpr size_t kBareMarkBytes = 16;  // as stores without notes have it
using MarkBytes = std::array<char, kBareMarkBytes + 8 * std::tuple_size_v<MarkNotes>>;

MarkBytes EncodeMark(const AppliedMark& mark) {
  MarkBytes out;
  StoreBE64(out.data(), mark.index.value());
  StoreBE64(out.data() + 8, mark.term.value());
  for (size_t i = 0; i < mark.notes.size(); ++i) {
    StoreBE64(out.data() + kBareMarkBytes + 8 * i, mark.notes[i]);
  }
  return out;
}

std::optional<AppliedMark> DecodeMark(std::string_view bytes) {
  if (bytes.size() != kBareMarkBytes && bytes.size() != std::tuple_size_v<MarkBytes>) {
    return std::nullopt;
  }
  AppliedMark out{Index(LoadBE64(bytes.data())), Term(LoadBE64(bytes.data() + 8))};
  for (size_t i = 0; bytes.size() > kBareMarkBytes && i < out.notes.size(); ++i) {
    out.notes[i] = LoadBE64(bytes.data() + kBareMarkBytes + 8 * i);
  }
  return out;
}

// Without its file CURRENT the engine would begin a new database and delete the tables of the old.
Status CheckTablesAreListed(const std::string& dir) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, PosixFileSystem().List(dir));
  const auto is_table = [](const std::string& name) { return name.ends_with(".sst"); };
  if (std::any_of(names.begin(), names.end(), is_table) &&
      !std::binary_search(names.begin(), names.end(), "CURRENT")) {
    return DataLoss("store: " + dir + "/CURRENT is missing");
  }
  return absl::OkStatus();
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

// Files that the engine has rewritten go the way of all large files here: a few at a time.
class GentleRemoval : public rocksdb::FileSystemWrapper {
 public:
  GentleRemoval() : FileSystemWrapper(rocksdb::FileSystem::Default()) {}
  const char* Name() const override { return "GentleRemoval"; }
  rocksdb::IOStatus DeleteFile(const std::string& path,
                               const rocksdb::IOOptions&,
                               rocksdb::IODebugContext*) override {
    const Status removed = PosixFileSystem().Remove(path);
    return removed.ok() ? rocksdb::IOStatus::OK()
           : absl::IsNotFound(removed)
               ? rocksdb::IOStatus::PathNotFound(std::string(removed.message()))
               : rocksdb::IOStatus::IOError(std::string(removed.message()));
  }
};

class RocksSnapshot : public Snapshot {
 public:
  explicit RocksSnapshot(rocksdb::DB* db) : db_(db), snapshot_(db->GetSnapshot()) {}
  RocksSnapshot(const RocksSnapshot&) = delete;
  RocksSnapshot& operator=(const RocksSnapshot&) = delete;
  ~RocksSnapshot() override { db_->ReleaseSnapshot(snapshot_); }
  const rocksdb::Snapshot* get() const { return snapshot_; }

 private:
  rocksdb::DB* db_;
  const rocksdb::Snapshot* snapshot_;
};

// Who remembers what went wrong. Any thread.
class Faults {
 public:
  explicit Faults(std::function<void(const Status&)> on_error) : on_error_(std::move(on_error)) {}
  void Record(const Status& status) {
    {
      MutexLock lock(mu_);
      if (!first_.ok()) {
        return;
      }
      first_ = status;
    }
    if (on_error_) {
      on_error_(status);
    }
  }
  // Of reads: other errors may pass.
  Status Checked(Status status) {
    if (absl::IsDataLoss(status)) {
      Record(status);
    }
    return status;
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
  // How the engine is to read for it.
  struct Reads {
    size_t ahead = 0;
    // Off: scans must not push out what point reads use.
    bool fill_cache = false;
  };
  RocksIterator(Faults& faults,
                rocksdb::DB* db,
                const rocksdb::Snapshot* snapshot,
                std::string_view lower,
                std::string_view upper,
                Reads reads)
      : faults_(faults), lower_(lower), upper_(upper), lower_slice_(lower_), upper_slice_(upper_) {
    rocksdb::ReadOptions options;
    options.snapshot = snapshot;
    options.iterate_lower_bound = &lower_slice_;
    options.iterate_upper_bound = &upper_slice_;
    options.fill_cache = reads.fill_cache;
    options.auto_prefix_mode = false;
    options.readahead_size = reads.ahead;
    it_.reset(db->NewIterator(options));
    it_->Seek(lower_slice_);
  }
  bool Valid() const override { return it_->Valid(); }
  void Seek(std::string_view key) override { it_->Seek(ToSlice(key)); }
  void Next() override { it_->Next(); }
  std::string_view key() const override { return FromSlice(it_->key()); }
  std::string_view value() const override { return FromSlice(it_->value()); }
  Status status() const override { return faults_.Checked(Convert(it_->status(), "scan")); }

 private:
  Faults& faults_;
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
    // A file's index and filter are built in memory.
    o.target_file_size_base = 16 << 20;
    o.level_compaction_dynamic_level_bytes = true;
    o.level0_file_num_compaction_trigger = level0_files_;  // see Tune()
    // One compaction takes all files of level 0, and while it runs RocksDB lets each flush beyond
    // this slow writes down further, to a few MB/s: seldom to be reached. Lists look into each
    // file.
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
    o.info_log = std::make_shared<WarningsOnly>();
    // Not for what a flush writes: an engine compaction soon rewrites it.
    o.compression_per_level = {rocksdb::kNoCompression, rocksdb::kLZ4Compression};
    pace_.reset(rocksdb::NewGenericRateLimiter(WritePace::kUsual, 10 * 1000, 10,
                                               rocksdb::RateLimiter::Mode::kWritesOnly,
                                               /*auto_tuned=*/false));
    o.rate_limiter = pace_;
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(options_.block_cache_bytes);
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
    table.cache_index_and_filter_blocks = true;
    table.pin_l0_filter_and_index_blocks_in_cache = true;
    table.format_version = 5;
    o.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    o.statistics = nullptr;
    // RocksDB keeps listeners by shared pointer; this object outlives the database that it owns.
    o.listeners.emplace_back(static_cast<rocksdb::EventListener*>(this),
                             [](rocksdb::EventListener*) {});
    // Else the engine warns of a new store that it cannot read it.
    MS_RETURN_IF_ERROR(Convert(o.env->CreateDirIfMissing(dir), "make " + dir));
    MS_RETURN_IF_ERROR(CheckTablesAreListed(dir));
    rocksdb::DB* db = nullptr;
    MS_RETURN_IF_ERROR(Convert(rocksdb::DB::Open(o, dir, &db), "open " + dir));
    db_.reset(db);
    return LoadAppliedMark();
  }

  Status LoadAppliedMark() {
    std::string mark;
    const rocksdb::Status read = db_->Get(rocksdb::ReadOptions(), ToSlice(kMarkKey), &mark);
    if (read.ok()) {
      const std::optional<AppliedMark> decoded = DecodeMark(mark);
      if (!decoded) {
        return DataLoss("store: the applied mark is malformed");
      }
      MutexLock lock(mu_);
      applied_ = *decoded;
      flushed_ = applied_.index;
    } else if (!read.IsNotFound()) {
      return Convert(read, "read the applied mark");
    }
    return absl::OkStatus();
  }

  Status Write(const WriteBatch& batch, AppliedMark mark) override {
    if (!std::exchange(compacts_, true)) {
      MS_RETURN_IF_ERROR(Convert(db_->EnableAutoCompaction({db_->DefaultColumnFamily()}), "open"));
    }
    rocksdb::WriteBatch out(batch.bytes() + batch.count() * 16 + 64);
    for (size_t i = 0; i < batch.count(); ++i) {
      const WriteBatch::Change change = batch.at(i);
      const rocksdb::Status s = change.is_delete
                                    ? out.Delete(ToSlice(change.key))
                                    : out.Put(ToSlice(change.key), ToSlice(change.value));
      MS_RETURN_IF_ERROR(Convert(s, "batch"));
    }
    const MarkBytes bytes = EncodeMark(mark);
    MS_RETURN_IF_ERROR(
        Convert(out.Put(ToSlice(kMarkKey), rocksdb::Slice(bytes.data(), bytes.size())), "batch"));
    MS_CHECK_EQ(out.Count(), batch.count() + 1);  // I1
    rocksdb::WriteOptions write;
    write.disableWAL = true;
    MS_RETURN_IF_ERROR(Convert(db_->Write(write, &out), "write"));
    const uint64_t written =
        written_since_.fetch_add(batch.bytes(), std::memory_order_relaxed) + batch.bytes();
    MutexLock lock(mu_);
    SetPace(WritePace::Raised(pace_->GetBytesPerSecond(), written));
    MS_CHECK_GE(mark.index, applied_.index);  // I4
    applied_ = mark;
    unflushed_ += batch.bytes();
    // Only this thread writes, so the newest sequence number is that of this batch's end.
    marks_.push_back({db_->GetLatestSequenceNumber(), mark.index, unflushed_});
    return absl::OkStatus();
  }

  AppliedMark applied() const override {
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
      faults_.Record(Convert(s, "flush"));
    }
  }
  Status Flush() override {
    const Index wanted = applied().index;
    rocksdb::FlushOptions flush;
    flush.wait = true;
    flush.allow_write_stall = true;
    MS_RETURN_IF_ERROR(Convert(db_->Flush(flush), "flush"));
    MutexLock lock(mu_);
    if (flushed_ < wanted) {
      flushed_ = wanted;  // nothing was in memory, or the event is still on its way
    }
    return absl::OkStatus();
  }

  std::string ContentName() const override {
    std::string store;
    uint64_t in_memory = 1;
    if (!db_->GetDbIdentity(store).ok() ||
        !db_->GetIntProperty("rocksdb.num-entries-active-mem-table", &in_memory) ||
        in_memory != 0) {
      return {};
    }
    std::vector<rocksdb::LiveFileMetaData> files;
    db_->GetLiveFilesMetaData(&files);
    for (const rocksdb::LiveFileMetaData& file : files) {
      if (file.file_checksum == rocksdb::kUnknownFileChecksum) {
        return {};  // from before there were any
      }
    }
    // Every write takes a number of its own.
    return store + "/" + std::to_string(db_->GetLatestSequenceNumber());
  }
  Status CheckFiles() const override {
    // The engine's own way takes one file after the other. None may go until all are read.
    MS_RETURN_IF_ERROR(Convert(db_->DisableFileDeletions(), "check"));
    std::vector<rocksdb::LiveFileMetaData> files;
    db_->GetLiveFilesMetaData(&files);
    Mutex mu;
    Status first;
    std::atomic<size_t> next = 0;
    RunOnThreads(std::min(LoadingThreads(), files.size()), [&] {
      for (size_t i = next++; i < files.size(); i = next++) {
        const Status checked = CheckFile(files[i]);
        MutexLock lock(mu);
        first.Update(checked);
      }
    });
#if ROCKSDB_MAJOR >= 9
    first.Update(Convert(db_->EnableFileDeletions(), "check"));
#else
    first.Update(Convert(db_->EnableFileDeletions(/*force=*/false), "check"));
#endif
    return faults_.Checked(first);
  }

  std::shared_ptr<const Snapshot> NewSnapshot() const override {
    return std::make_shared<RocksSnapshot>(db_.get());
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
    MS_RETURN_IF_ERROR(faults_.Checked(Convert(s, "read")));
    return true;
  }
  std::unique_ptr<Iterator> NewIterator(const Snapshot* snapshot,
                                        std::string_view lower,
                                        std::string_view upper) const override {
    return std::make_unique<RocksIterator>(faults_, db_.get(), Unwrap(snapshot), lower, upper,
                                           RocksIterator::Reads{});
  }
  std::unique_ptr<Iterator> NewWalk(const Snapshot* snapshot,
                                    std::string_view lower,
                                    std::string_view upper) const override {
    lists_since_.fetch_add(1, std::memory_order_relaxed);
    return std::make_unique<RocksIterator>(faults_, db_.get(), Unwrap(snapshot), lower, upper,
                                           RocksIterator::Reads{.ahead = kReadAhead});
  }
  std::unique_ptr<Iterator> NewListing(const Snapshot* snapshot,
                                       std::string_view lower,
                                       std::string_view upper) const override {
    lists_since_.fetch_add(1, std::memory_order_relaxed);
    return std::make_unique<RocksIterator>(faults_, db_.get(), Unwrap(snapshot), lower, upper,
                                           RocksIterator::Reads{.fill_cache = true});
  }
  std::vector<std::string> Cuts(std::string_view lower,
                                std::string_view upper,
                                size_t pieces) const override {
    const uint64_t all = BytesBetween(lower, upper);
    pieces = std::min<uint64_t>(pieces, all / kPieceBytesMin);
    std::vector<std::string> out;
    if (pieces < 2) {
      return out;
    }
    const std::string shared = SharedPrefix(lower, upper);
    for (size_t i = 1; i < pieces; ++i) {
      std::string cut = KeyBehind(all / pieces * i, all / pieces / 16, lower, shared);
      if (out.empty() || out.back() < cut) {
        out.push_back(std::move(cut));
      }
    }
    return out;
  }
  bool WantsTuning() override {
    const uint64_t written = written_since_.exchange(0, std::memory_order_relaxed);
    {
      MutexLock lock(mu_);
      SetPace(WritePace::After(written, rewrites_ > 0));
    }
    wanted_level0_files_ =
        level0_trigger_.Next(written, lists_since_.exchange(0, std::memory_order_relaxed));
    return wanted_level0_files_ != level0_files_;
  }
  void Tune() override {
    const int files = wanted_level0_files_;
    if (level0_files_.exchange(files) == files) {
      return;
    }
    const rocksdb::Status s =
        db_->SetOptions({{"level0_file_num_compaction_trigger", std::to_string(files)}});
    if (!s.ok()) {
      MS_LOG(kWarn, "the store engine could not be tuned").Str("says", s.ToString());
    }
  }
  Status failure() const override { return faults_.first(); }
  uint64_t FilesBytes() const override {
    uint64_t files = 0;
    uint64_t memory = 0;
    db_->GetIntProperty("rocksdb.total-sst-files-size", &files);
    db_->GetIntProperty("rocksdb.cur-size-all-mem-tables", &memory);
    return files + memory;
  }
  Status CompactAll(std::atomic<bool>* canceled) override {
    rocksdb::CompactRangeOptions options;
    options.canceled = canceled;
    options.exclusive_manual_compaction = false;
    options.allow_write_stall = false;
    ++rewrites_;
    const rocksdb::Status s = db_->CompactRange(options, nullptr, nullptr);
    --rewrites_;
    return Convert(s, "compact");
  }

  // ---- rocksdb::EventListener, on RocksDB's threads
  void OnCompactionBegin(rocksdb::DB*, const rocksdb::CompactionJobInfo&) override {
    SetNice(kCompactionNice);
  }
  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& info) override {
    MutexLock lock(mu_);
    while (!marks_.empty() && marks_.front().sequence <= info.largest_seqno) {
      flushed_ = marks_.front().index;
      flushed_bytes_ = marks_.front().bytes;
      marks_.pop_front();
    }
    unflushed_ -= flushed_bytes_;
    for (Mark& mark : marks_) {
      mark.bytes -= flushed_bytes_;
    }
    flushed_bytes_ = 0;
  }
  void OnBackgroundError(rocksdb::BackgroundErrorReason, rocksdb::Status* error) override {
    faults_.Record(Convert(*error, "background work"));
  }

 private:
  uint64_t BytesBetween(std::string_view lower, std::string_view upper) const {
    const rocksdb::Range range(ToSlice(lower), ToSlice(upper));
    uint64_t bytes = 0;
    db_->GetApproximateSizes(&range, 1, &bytes);
    return bytes;
  }
  // Of all keys in [lower, upper).
  std::string SharedPrefix(std::string_view lower, std::string_view upper) const {
    rocksdb::ReadOptions options;
    const rocksdb::Slice end = ToSlice(upper);
    options.iterate_upper_bound = &end;
    const std::unique_ptr<rocksdb::Iterator> it(db_->NewIterator(options));
    it->Seek(ToSlice(lower));
    if (!it->Valid()) {
      return {};
    }
    const std::string first = it->key().ToString();
    it->SeekToLast();
    return it->Valid() ? first.substr(0, it->key().difference_offset(ToSlice(first)))
                       : std::string();
  }
  // About where the first `wanted` bytes from `lower` on end: found byte by byte of the key.
  std::string KeyBehind(uint64_t wanted,
                        uint64_t error_max,
                        std::string_view lower,
                        std::string_view prefix) const {
    std::string key(prefix);
    for (int depth = 0; depth < 64; ++depth) {
      key.push_back('\0');
      uint64_t before = BytesBetween(lower, key);
      for (int bit = 0x80; bit != 0; bit >>= 1) {
        const char was = key.back();
        key.back() = static_cast<char>(was | bit);
        if (const uint64_t bytes = BytesBetween(lower, key); bytes <= wanted) {
          before = bytes;
        } else {
          key.back() = was;
        }
      }
      if (before + error_max >= wanted) {
        break;
      }
    }
    return key;
  }
  Status CheckFile(const rocksdb::LiveFileMetaData& file) const {
    const std::string path = file.directory + "/" + file.relative_filename;
    std::unique_ptr<rocksdb::SequentialFile> in;
    MS_RETURN_IF_ERROR(
        Convert(db_->GetEnv()->NewSequentialFile(path, &in, rocksdb::EnvOptions()), "check"));
    const auto sum = NewFileChecksums()->CreateFileChecksumGenerator({});
    std::string buffer(kCheckedBytes, '\0');
    for (rocksdb::Slice piece;;) {
      MS_RETURN_IF_ERROR(Convert(in->Read(buffer.size(), &piece, buffer.data()), "read " + path));
      if (piece.empty()) {
        break;
      }
      sum->Update(piece.data(), piece.size());
    }
    sum->Finalize();
    return sum->GetChecksum() == file.file_checksum
               ? absl::OkStatus()
               : DataLoss("store: " + path + " does not fit its checksum");
  }
  void SetPace(int64_t bytes_per_second) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    if (bytes_per_second != pace_->GetBytesPerSecond()) {
      pace_->SetBytesPerSecond(bytes_per_second);
    }
  }
  static const rocksdb::Snapshot* Unwrap(const Snapshot* snapshot) {
    return snapshot != nullptr ? static_cast<const RocksSnapshot*>(snapshot)->get() : nullptr;
  }
  struct Mark {
    rocksdb::SequenceNumber sequence;
    Index index;
    uint64_t bytes;
  };
  const RocksOptions options_;
  const std::unique_ptr<rocksdb::Env> env_ =
      rocksdb::NewCompositeEnv(std::make_shared<GentleRemoval>());
  std::unique_ptr<rocksdb::DB> db_;
  bool compacts_ = false;  // the writer's
  std::shared_ptr<rocksdb::RateLimiter> pace_;
  // What WantsTuning() and Tune() go by.
  std::atomic<int> rewrites_ = 0;  // CompactAll() under way
  std::atomic<uint64_t> written_since_ = 0;
  mutable std::atomic<uint64_t> lists_since_ = 0;
  Level0Trigger level0_trigger_;
  std::atomic<int> wanted_level0_files_ = Level0Trigger::kUsual;
  std::atomic<int> level0_files_ = Level0Trigger::kUsual;
  mutable Faults faults_;
  mutable Mutex mu_;
  AppliedMark applied_ ABSL_GUARDED_BY(mu_);
  Index flushed_ ABSL_GUARDED_BY(mu_);
  uint64_t unflushed_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t flushed_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  std::deque<Mark> marks_ ABSL_GUARDED_BY(mu_);
};

}  // namespace

StatusOr<std::unique_ptr<Backend>> OpenRocks(const std::string& dir, RocksOptions options) {
  auto rocks = std::make_unique<Rocks>(std::move(options));
  MS_RETURN_IF_ERROR(rocks->Open(dir));
  return rocks;
}

}  // namespace mainstay::backend
