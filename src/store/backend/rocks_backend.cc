// Implements the on-disk Backend (backend.h), which keeps entries in RocksDB and records in a
// ValueLog. RocksDB's own write-ahead log is disabled, because the Raft log takes its place.
#include <rocksdb/cache.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/file_checksum.h>
#include <rocksdb/file_system.h>
#include <rocksdb/listener.h>
#include <rocksdb/options.h>
#include <rocksdb/table.h>
#include <rocksdb/write_batch.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <optional>
#include <thread>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "base/env/this_thread.h"
#include "store/backend/backend.h"
#include "store/backend/btree_memtable.h"
#include "store/backend/file_checksum.h"
#include "store/backend/rocks_environment.h"
#include "store/backend/rocks_support.h"
#include "store/backend/rocksdb_file_system.h"
#include "store/backend/scrubber.h"
#include "store/backend/value_log.h"
#include "store/backend/value_log_jobs.h"

namespace mainstay::backend {
namespace {

// The RocksDB key that identifies the last applied Raft entry (see Backend::LastEntry()). The value
// is the entry's index followed by a checksum of its data, 8 bytes each.
constexpr std::string_view kLastEntryKey = "e";
constexpr size_t kLastEntryBytes = 16;
// This RocksDB key exists from AdoptSegments() until every record has been checked.
constexpr std::string_view kUncheckedCopyKey = "c";

// Calls `read`, and retries it for about three times `pause` while it returns DataLoss (a checksum
// mismatch). A disk or a controller can return wrong bytes for a moment, so one mismatch does not
// prove damage. Returns the status of the last attempt.
Status RereadAfterMismatch(std::chrono::microseconds pause, absl::FunctionRef<Status()> read) {
  Status status = read();
  for (const int percent : {2, 20, 80, 200}) {
    if (absl::IsDataLoss(status)) {
      std::this_thread::sleep_for(pause * percent / 100);
      status = read();
    }
  }
  return status;
}

// CheckFiles() reads RocksDB's table files in chunks of this size.
constexpr size_t kCheckedBytes = 256 << 10;
// When this many bytes of value log records are buffered in memory, Write() wakes the background
// "records" thread, which writes them to the files.
constexpr uint64_t kPendingWakeBytes = 256 << 10;

// A RocksDB snapshot together with the value log segments that its entries refer to.
class RocksSnapshot : public Snapshot {
 public:
  RocksSnapshot(rocksdb::DB* db, const ValueLog& value_log)
      : db_(db), snapshot_(db->GetSnapshot()), segments_(value_log.Pin()) {}
  RocksSnapshot(const RocksSnapshot&) = delete;
  RocksSnapshot& operator=(const RocksSnapshot&) = delete;
  ~RocksSnapshot() override { db_->ReleaseSnapshot(snapshot_); }
  const rocksdb::Snapshot* get() const { return snapshot_; }
  const std::shared_ptr<const ValueLog::Segments>& segments() const { return segments_; }

 private:
  rocksdb::DB* db_;
  const rocksdb::Snapshot* snapshot_;
  const std::shared_ptr<const ValueLog::Segments> segments_;
};

// Remembers the backend's first fatal error and reports it to `on_error`. A fatal error is a failed
// write or a file that is confirmed to be damaged. Thread-safe.
class Faults {
 public:
  explicit Faults(std::function<void(const Status&)> on_error) : on_error_(std::move(on_error)) {}
  void Record(const Status& status) {
    {
      MutexLock lock(mu_);
      if (!first_.ok()) {
        // Keep the first error, unless the new error is DataLoss. DataLoss takes precedence over
        // other errors, such as a full disk, so that Backend::failure() never hides a damaged
        // store.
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
  // `on_error` is called whenever status() returns an error.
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
    const bool opened = writer_.joinable();
    if (opened) {
      writer_.join();
    }
    if (db_ != nullptr) {
      // Close the database without flushing, so unflushed writes are lost. Tests rely on that to
      // simulate a crash.
      rocksdb::CancelAllBackgroundWork(db_.get(), /*wait=*/true);
      // RocksDB's lock is still held here, so no other process can be writing to the value log.
      if (opened && IsFlushedAndHealthy()) {
        SealValueLog();
      }
      db_.reset();
    }
  }

  // Returns the settings for RocksDB's table files.
  rocksdb::BlockBasedTableOptions TableOptions() const {
    rocksdb::BlockBasedTableOptions table;
    table.block_cache = rocksdb::NewLRUCache(options_.block_cache_bytes);
    // Use large blocks, which suit scans and keep the block index at about a thousandth of the
    // data. Point lookups, which prefer small blocks, are rare.
    table.block_size = 32 << 10;
    table.format_version = 5;
    return table;
  }

  Status Open(const std::string& dir) {
    rocksdb::Options o;
    o.env = env_.get();
    o.create_if_missing = true;
    o.avoid_flush_during_shutdown = true;
    o.write_buffer_size = options_.memtable_bytes;
    o.max_write_buffer_number = 4;
    o.memtable_factory = NewBtreeMemtables();
    o.allow_concurrent_memtable_write = false;
    o.max_background_jobs = 2;
    // Run one flush at a time, because flushed_applied_index() assumes that flushes finish in
    // order.
    o.max_background_flushes = 1;
    o.max_background_compactions = 1;
    // Keep the read and write buffers small to save memory. A RocksDB compaction allocates one
    // buffer for each file that it reads or writes.
    o.compaction_readahead_size = 256 << 10;
    o.writable_file_max_buffer_size = 256 << 10;
    // Keep table files small, so that RocksDB's compactions rewrite little data. Our keys have a
    // few different prefixes, and most new keys sort last within their prefix, as revisions do. So
    // a compaction has to rewrite only the last table file of each prefix.
    o.target_file_size_base = 8 << 20;
    o.level_compaction_dynamic_level_bytes = true;
    o.level0_file_num_compaction_trigger = options_.tables_per_compaction;
    // RocksDB slows down writes when too many files pile up in level 0. Set that limit high, because
    // the slowdown can cut the write rate to a few MB/s. Never stop writes, because a compaction may
    // be waiting for the space that deletes would free.
    o.level0_slowdown_writes_trigger = 240;
    o.level0_stop_writes_trigger = 1 << 20;
    o.file_checksum_gen_factory = NewFileChecksums();  // CheckFiles() verifies these checksums.
    // Keep RocksDB's compactions off during startup, when loading the key index needs all cores.
    // The first Write() turns them on.
    o.disable_auto_compactions = true;
    o.max_open_files = options_.open_files_max;
    // Split RocksDB's cache of open table files into only 2^3 shards. RocksDB gives each shard a
    // rounded-up share of max_open_files, so many shards would together exceed that limit.
    o.table_cache_numshardbits = 3;
    // Make RocksDB delete obsolete files on a background thread, and not on a thread that is
    // serving a read.
    o.avoid_unnecessary_blocking_io = true;
    o.use_fsync = false;
    // Do not tell the kernel that table files are accessed randomly, which would turn off
    // read-ahead. Most reads are sequential scans.
    o.advise_random_on_open = false;
    o.info_log = NewRocksDbLogger();
    o.compression = rocksdb::kLZ4Compression;
    o.table_factory.reset(rocksdb::NewBlockBasedTableFactory(TableOptions()));
    o.statistics = nullptr;
    // Register this object as RocksDB's event listener. RocksDB requires a shared_ptr, so pass one
    // with a deleter that does nothing. That is safe, because this object outlives the database.
    o.listeners.emplace_back(static_cast<rocksdb::EventListener*>(this),
                             [](rocksdb::EventListener*) {});
    // Create the directory before RocksDB opens it. Otherwise RocksDB logs a misleading warning for
    // a new store, saying that it cannot read the directory.
    MS_RETURN_IF_ERROR(Convert(o.env->CreateDirIfMissing(dir), "make " + dir));
    MS_RETURN_IF_ERROR(CheckTablesAreListed(environment_.files, dir));
    MS_RETURN_IF_ERROR(CheckNoFlushIsLost(environment_.files, o, dir));
    OpenedDb db = nullptr;
    MS_RETURN_IF_ERROR(Convert(rocksdb::DB::Open(o, dir, &db), "open " + dir));
    db_ = std::unique_ptr<rocksdb::DB>(std::exchange(db, nullptr));
    return OpenValueLog(dir);
  }

  Status Write(const WriteBatch& batch, AppliedPosition position) override {
    if (write_failure_.ok()) {
      const auto began = std::chrono::steady_clock::now();
      write_failure_ = WriteOnce(batch, position);
      ObserveWrite(began);
    }
    return write_failure_;
  }
  // Adds samples no more often than etcd commits. With a sample for every write, thousands of quick
  // writes a second would keep a stall or a slow sync out of every percentile.
  void ObserveWrite(std::chrono::steady_clock::time_point began) {
    constexpr std::chrono::milliseconds kSamplePeriod(100);
    const auto now = std::chrono::steady_clock::now();
    longest_write_ = std::max<std::chrono::nanoseconds>(longest_write_, now - began);
    if (environment_.commit_seconds != nullptr && now >= next_write_sample_) {
      environment_.commit_seconds->Observe(Seconds(std::exchange(longest_write_, {})));
      next_write_sample_ = now + kSamplePeriod;
    }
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
    // If the background thread falls this far behind, block and write the buffer here.
    if (pending >= 2 * options_.memtable_bytes || records_failed_) {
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
        Convert(out.Put(ToSlice(kAppliedPositionKey), rocksdb::Slice(bytes.data(), bytes.size())),
                "batch"));
    // Check that the RocksDB batch holds all changes of `batch`, plus one put for the applied Raft
    // index. Being in one batch makes them atomic (I1 in backend.h).
    MS_CHECK_EQ(out.Count(), batch.count() + 1);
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
    // The applied index never decreases (I4 in backend.h).
    MS_CHECK_GE(position.index, applied_.index);
    applied_ = position;
    unflushed_ += batch.bytes();
    // Remember which RocksDB sequence number goes with this Raft index. RocksDB reports finished
    // flushes by sequence number, but flushed_applied_index() has to return a Raft index. A
    // concurrent PutLocalEntry() can make the sequence number too high. That is harmless: this
    // batch then merely counts as flushed later than necessary.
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
    // Only applied batches can be flushed (I2 in backend.h).
    MS_CHECK_LE(flushed_, applied_.index);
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
    // Callers delete data on the strength of this flush, so confirm it from the table files. A
    // failed read proves nothing, and is left to the scrubber.
    if (const StatusOr<StoredPosition> durable = ReadDurablePosition(*db_); durable.ok()) {
      MS_CHECK_GE(durable->applied.index, wanted);
    } else {
      CheckInBackground();
    }
    MutexLock lock(mu_);
    if (flushed_ < wanted) {
      // Advance flushed_, because everything up to `wanted` is durable now. The callback
      // OnFlushCompleted() normally advances it. But that callback may not have run yet, and never
      // runs if there was nothing to flush.
      flushed_ = wanted;
    }
    return absl::OkStatus();
  }

  uint64_t id() const override { return id_; }
  Status CheckFiles(const CheckJob& job) override {
    scrubber_.SetJob(job);
    MS_RETURN_IF_ERROR(CheckFilesOnce(job));
    std::string unused;
    MS_ASSIGN_OR_RETURN(const bool is_unchecked_copy, Get(nullptr, kUncheckedCopyKey, &unused));
    if (is_unchecked_copy) {
      CheckInBackground();
    }
    return absl::OkStatus();
  }
  Status CheckFilesOnce(const CheckJob& job) {
    // Records that compress well take little space, but each still has an entry to check.
    if (!job.synchronous &&
        std::max(FilesBytes(), ValueLogBytes()) > options_.synchronous_check_bytes_max) {
      scrubber_.CheckAll(records_end(), job.check);
      return absl::OkStatus();
    }
    // A member that receives a snapshot may be serving clients from its old store.
    YieldWhenPreempted pace;
    const WorkControl yield([&pace](size_t) {
      pace.EndStep();
      return absl::OkStatus();
    });
    MS_RETURN_IF_ERROR(CheckTables(yield));
    Status checked;
    ValueScan scan{std::string(job.lower), records_end(), job.check};
    while (checked.ok() && !scan.done) {
      checked = CheckValues(job, &scan, yield);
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
    // NewBtreeMemtables() explains why this does not call DB::Get().
    const std::unique_ptr<Iterator> entry = NewIterator(snapshot, key, std::string(key) + '\0');
    if (!entry->Valid()) {
      MS_RETURN_IF_ERROR(entry->status());
      return false;
    }
    *value = entry->value();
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
      return value_log_->Read(pinned != nullptr ? pinned->segments().get() : nullptr,
                              refs.subspan(visited),
                              [&](size_t, std::string_view record) { visit(visited++, record); });
    };
    Status status = read_the_rest();
    if (absl::IsDataLoss(status) && !absl::IsDataLoss(faults_.first())) {
      MS_LOG(kWarn, "a value does not match its checksum; reading it again").Error(Message(status));
      status = RereadAfterMismatch(environment_.recheck_pause, read_the_rest);
    }
    if (absl::IsDataLoss(status)) {
      faults_.Record(status);
    } else if (!status.ok() && !absl::IsNotFound(status)) {
      scrubber_.CheckAgain(refs.subspan(visited));
    }
    return status;
  }
  Buffer ReadCachedRecord(RecordRef ref) const override { return value_log_->ReadCached(ref); }
  StatusOr<std::unique_ptr<SegmentCopy>> CopySegments(const Snapshot& snapshot) const override {
    MS_ASSIGN_OR_RETURN(std::unique_ptr<SegmentCopy> copy,
                        value_log_->Copy(static_cast<const RocksSnapshot&>(snapshot).segments()));
    if (copy != nullptr) {
      copy->on_sent = [this] { CheckInBackground(); };
    }
    return copy;
  }
  Status AdoptSegments(const ValueLogIdentity& identity, Index applied) override {
    // Before the first write, neither the "records" thread nor a flush uses the value log.
    MS_CHECK(!auto_compaction_enabled_);
    MS_RETURN_IF_ERROR(value_log_->Adopt(identity, applied));
    id_ = identity.store_id;
    records_end_ = identity.end;
    return PutLocalEntry(kUncheckedCopyKey, "");
  }
  Status failure() const override { return faults_.first(); }
  Status read_error() const override { return scrubber_.read_error(); }
  uint64_t FilesBytes() const override {
    uint64_t files = 0;
    uint64_t memory = 0;
    db_->GetIntProperty("rocksdb.total-sst-files-size", &files);
    db_->GetIntProperty("rocksdb.cur-size-all-mem-tables", &memory);
    return files + memory + value_log_->stored_bytes();
  }
  uint64_t ValueLogBytes() const override { return value_log_->bytes(); }
  uint64_t LiveTableBytes() const override {
    uint64_t bytes = 0;
    db_->GetIntProperty("rocksdb.live-sst-files-size", &bytes);
    return bytes;
  }
  uint64_t PinnedBytes() const override { return value_log_->pinned_bytes(); }
  Status CollectGarbage(const GarbageCollectionJob& job) override {
    const Status collected = CollectValueLogGarbage(job);
    if (absl::IsDataLoss(collected) || absl::IsInternal(collected)) {
      CheckInBackground();
    }
    if (!collected.ok() || !job.everything) {
      return collected;
    }
    rocksdb::CompactRangeOptions options;
    options.canceled = job.control.canceled_flag();
    options.exclusive_manual_compaction = false;
    options.allow_write_stall = false;
    return Convert(db_->CompactRange(options, nullptr, nullptr), "compact");
  }

  // The next two methods implement rocksdb::EventListener and run on RocksDB's threads.
  void OnFlushCompleted(rocksdb::DB* db, const rocksdb::FlushJobInfo& info) override {
    const Index flushed = AdvanceFlushed(info.largest_seqno);
    if (const Status written = WriteFlushedIndex(environment_.files, db->GetName(), flushed);
        !written.ok()) {
      MS_LOG(kWarn, "failed to record the flushed index").Error(Message(written));
    }
  }
  void OnBackgroundError(rocksdb::BackgroundErrorReason reason, rocksdb::Status* error) override {
    if (reason != rocksdb::BackgroundErrorReason::kCompaction) {
      return faults_.Record(ConvertWrite(*error, "background work"));
    }
    // A failed RocksDB compaction has not changed the database, so the error is not fatal. Clear
    // it, so that RocksDB keeps accepting writes and retries the compaction a second later. Also
    // start a background check of the files, in case one is damaged.
    if (!std::exchange(*error, rocksdb::Status::OK()).IsNoSpace()) {
      CheckInBackground();
    }
  }

 private:
  Status WriteEntries(rocksdb::WriteBatch* entries) {
    rocksdb::WriteOptions write;
    write.disableWAL = true;
    return ConvertWrite(db_->Write(write, entries), "write");
  }
  void CheckInBackground() const { scrubber_.CheckAll(records_end(), ValueCheck::kEveryRecord); }
  // Marks all batches up to the RocksDB sequence number `sequence` as flushed. Returns the Raft
  // index up to which the store is now durable.
  Index AdvanceFlushed(rocksdb::SequenceNumber sequence) {
    MutexLock lock(mu_);
    uint64_t bytes = 0;
    for (; !unflushed_batches_.empty() && unflushed_batches_.front().sequence <= sequence;
         unflushed_batches_.pop_front()) {
      flushed_ = std::max(flushed_, unflushed_batches_.front().index);
      bytes = unflushed_batches_.front().bytes;
    }
    unflushed_ -= bytes;
    for (UnflushedBatch& position : unflushed_batches_) {
      position.bytes -= bytes;
    }
    return flushed_;
  }
  // Opens the value log and starts its writer thread. First reads the StoredPosition from RocksDB,
  // which tells at which address the value log ends.
  Status OpenValueLog(const std::string& dir) {
    MS_ASSIGN_OR_RETURN(const StoredPosition position, ReadDurablePosition(*db_));
    id_ = position.store_id != 0 ? position.store_id : SystemRandom().Next64() | 1;
    value_log_.emplace(ValueLogDir{environment_.files, dir, id_,
                                   options_.compresses_values ? kLargePieceBytes : SIZE_MAX},
                       options_.segment_bytes_min);
    MS_RETURN_IF_ERROR(value_log_->Open(position.records_end, position.applied.index));
    value_log_jobs_.emplace(*this, *value_log_, [this] { return SyncValueLog(); });
    records_end_ = position.records_end;
    MutexLock lock(mu_);
    applied_ = position.applied;
    flushed_ = applied_.index;
    writer_ = std::thread([this] { WriteRecords(); });
    return absl::OkStatus();
  }
  bool IsFlushedAndHealthy() const {
    const bool healthy = write_failure_.ok() && faults_.first().ok();
    MutexLock lock(mu_);
    return healthy && unflushed_batches_.empty();
  }
  // Ends the active segment with its block table, as the last step of a clean stop. The next
  // startup then need not scan the block headers, where one damaged header would hide all later
  // blocks. That startup removes the table and continues the segment. The table follows the synced
  // records and has a checksum, so a power cut or a failure here only brings back the scan.
  void SealValueLog() {
    value_log_->Seal();
    if (const Status synced = value_log_->Sync(); !synced.ok()) {
      MS_LOG(kWarn, "failed to seal the value log's active segment").Error(Message(synced));
    }
  }
  Status SyncValueLog() {
    const Status synced = value_log_ ? value_log_->Sync() : absl::OkStatus();
    if (!synced.ok()) {
      faults_.Record(synced);
    }
    return synced;
  }
  // The main loop of the background thread that writes buffered records to the value log files. The
  // loop also requests a flush when too much data is unflushed, which limits how much of the Raft
  // log must be replayed after a crash. RocksDB's own flush trigger is not enough, because it does
  // not count the value log records.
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
        MS_LOG(kError, "failed to write to the value log").Error(Message(written));
        // Make the next Write() fail too, so that the apply thread learns of the error. On seeing
        // this flag, Write() calls WriteOut(), which keeps returning its first error.
        records_failed_ = true;
        return faults_.Record(written);
      }
      if (flushes) {
        RequestFlush();
      }
      MutexLock lock(mu_);
      write_out_requested_ = false;
    }
  }
  // Runs garbage collection, and slows it down while other threads need the core.
  Status CollectValueLogGarbage(const GarbageCollectionJob& job) {
    YieldWhenPreempted pace;
    const uint64_t bytes_before = value_log_->bytes();
    return value_log_jobs_->CollectGarbage(
        {job.lower, job.upper, job.decode, job.everything, WorkControl([&](size_t written) {
           NoteBacklog(std::max(value_log_->bytes(), bytes_before) - bytes_before, bytes_before);
           pace.EndStep();
           return job.control.Check(written);
         })});
  }
  // Verifies the next chunk of value log records, and advances `scan` past them.
  Status CheckValues(const CheckJob& job, ValueScan* scan, const WorkControl& control) {
    const RocksSnapshot snapshot(db_.get(), *value_log_);
    RocksIterator entries([] {}, db_.get(), snapshot.get(), scan->next_key, job.upper);
    MS_RETURN_IF_ERROR(
        value_log_jobs_->VerifyChunk(job, entries, *snapshot.segments(), scan, control));
    if (!scan->done || scan->check != ValueCheck::kEveryRecord) {
      return absl::OkStatus();
    }
    rocksdb::WriteBatch checked;
    MS_RETURN_IF_ERROR(Convert(checked.Delete(ToSlice(kUncheckedCopyKey)), "batch"));
    if (const Status written = WriteEntries(&checked); !written.ok()) {
      // The check has passed all the same, and the next startup merely repeats it.
      MS_LOG(kWarn, "failed to record that the store was checked").Error(Message(written));
    }
    return absl::OkStatus();
  }
  // Verifies the whole-file checksum of each of RocksDB's live table files.
  Status CheckTables(const WorkControl& control) const {
    MS_RETURN_IF_ERROR(Convert(db_->DisableFileDeletions(), "check"));
    std::vector<rocksdb::LiveFileMetaData> tables;
    db_->GetLiveFilesMetaData(&tables);
    Status checked;
    for (size_t i = 0; i < tables.size() && checked.ok(); ++i) {
      checked = VerifyTable(tables[i], control);
    }
#if ROCKSDB_MAJOR >= 9
    checked.Update(Convert(db_->EnableFileDeletions(), "check"));
#else
    checked.Update(Convert(db_->EnableFileDeletions(/*force=*/false), "check"));
#endif
    return checked;
  }
  Status VerifyTable(const rocksdb::LiveFileMetaData& file, const WorkControl& control) const {
    const std::string path = file.directory + "/" + file.relative_filename;
    const StatusOr<std::unique_ptr<File>> in = environment_.files.Open(path, OpenMode::kRead);
    if (!in.ok()) {
      return Annotate(absl::StatusCode::kInternal, in.status(), "store: ");
    }
    const auto sum = NewFileChecksums()->CreateFileChecksumGenerator({});
    std::string chunk;
    for (uint64_t offset = 0;; offset += chunk.size()) {
      MS_RETURN_IF_ERROR((*in)->ReadAt(offset, kCheckedBytes, &chunk));
      if (chunk.empty()) {
        break;
      }
      sum->Update(chunk.data(), chunk.size());
      MS_RETURN_IF_ERROR(control.Check(chunk.size()));
    }
    sum->Finalize();
    if (sum->GetChecksum() == file.file_checksum) {
      return absl::OkStatus();
    }
    // Drop the cached pages, so that a second check reads from the disk.
    environment_.files.Evict(path);
    return DataLoss("store: " + path + " does not match its checksum");
  }
  static const rocksdb::Snapshot* Unwrap(const Snapshot* snapshot) {
    return snapshot != nullptr ? static_cast<const RocksSnapshot*>(snapshot)->get() : nullptr;
  }
  // A batch that has been written to RocksDB but not flushed yet. `bytes` is the total size of this
  // batch and of all unflushed batches before it.
  struct UnflushedBatch {
    rocksdb::SequenceNumber sequence;
    Index index;
    uint64_t bytes;
  };
  const RocksOptions options_;
  const RocksEnvironment& environment_ =
      options_.environment != nullptr ? *options_.environment : SystemRocksEnvironment();
  const std::unique_ptr<rocksdb::Env> env_ =
      environment_.new_env(NewRocksDbFileSystem(environment_, [this] { return SyncValueLog(); }));
  std::unique_ptr<rocksdb::DB> db_;
  // True once the first Write() has turned on RocksDB's compactions.
  bool auto_compaction_enabled_ = false;
  Status write_failure_;  // The error of the first failed Write(). Every later Write() returns it.
  std::chrono::nanoseconds longest_write_{0};  // The longest Write() since the last sample.
  std::chrono::steady_clock::time_point next_write_sample_;
  std::atomic<bool> records_failed_ = false;
  uint64_t id_ = 0;
  mutable std::optional<ValueLog> value_log_;  // CopySegments() writes its buffered records.
  std::optional<ValueLogJobs> value_log_jobs_;
  // The end address of the value log. Write() advances it only after the entries that refer to the
  // new records are in RocksDB.
  std::atomic<uint64_t> records_end_ = 0;
  std::thread writer_;
  mutable Faults faults_;
  mutable Scrubber scrubber_{Scrubber::Params{
      .check_tables = [this](const WorkControl& control) { return CheckTables(control); },
      .check_values =
          [this](const CheckJob& job, ValueScan* scan, const WorkControl& control) {
            return CheckValues(job, scan, control);
          },
      .read_values =
          [this](std::span<const RecordRef> refs) {
            return value_log_->Read(nullptr, refs, [](size_t, std::string_view) {});
          },
      .on_damage = [this](const Status& damage) { faults_.Record(damage); },
      .pause_after_failure = environment_.recheck_pause}};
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

StatusOr<std::unique_ptr<Backend>> OpenRocks(const std::string& dir, RocksOptions options) {
  auto rocks = std::make_unique<Rocks>(std::move(options));
  MS_RETURN_IF_ERROR(rocks->Open(dir));
  return rocks;
}

}  // namespace mainstay::backend
