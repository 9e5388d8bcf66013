// Backend: an ordered key-value engine without a redo log of its own. The Raft log is the redo log:
// each batch carries the applied index, and after a crash replay resumes from the index that was
// flushed. Beside its rows it keeps records: byte strings that are appended, never change, and are
// found by an address that they keep for life. A record lives while a row refers to it.
//
// Role        Written by server::Applier; read through mvcc. The only folder that knows RocksDB.
// Invariants  I1 a batch is applied whole or not at all.
//             I2 flushed_applied_index() <= applied().index.
//             I3 after a crash the content is that of some batch boundary at or after
//                flushed_applied_index().
//             I4 the applied index never decreases.
//             I5 a batch's records follow each other from records_end() on, without gaps.
// Threads     Write(): "apply". Everything else: any.
// Ownership   Snapshots and iterators must not outlive the backend.
// Errors      A failed write or flush is final: the owner stops this member. A failed read is not.
//             It returns DataLoss if a checksum did not match, but the store is damaged only if
//             failure() says so.
// Sources     docs/on-disk-format.md for the keys.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "base/common/types.h"

namespace mainstay {
class FileSystem;
}

namespace mainstay::backend {

// The length and checksum in front of a stored record.
inline constexpr size_t kRecordHeaderBytes = 8;

struct RecordRef {
  uint64_t address = 0;
  uint32_t bytes = 0;  // of the record, without its head
  // The bits of the record's CRC-32C that the caller knows, and which bits these are. A read fails
  // if they differ. That exposes an intact record that another copy of the store wrote here.
  uint32_t crc = 0;
  uint32_t crc_mask = 0;
  // The address of the next record.
  uint64_t end() const { return address + kRecordHeaderBytes + bytes; }
};

struct NewRecord {
  uint64_t address = 0;
  uint32_t crc = 0;  // CRC-32C of `bytes`
  Buffer bytes;
  RecordRef ref() const { return {address, static_cast<uint32_t>(bytes.size())}; }
};

// Gets the position of a reference in the request, and its record, which is valid during the call.
using RecordVisitor = absl::FunctionRef<void(size_t position, std::string_view record)>;

// Identifies the content of a Raft entry. Two copies of a data directory that have diverged can have
// different entries with the same index and term.
struct EntryChecksum {
  Index index;
  uint32_t crc = 0;  // CRC-32C of the entry's data
};

// Changes that take effect together, in order; a later change of a key wins.
class WriteBatch {
 public:
  void Put(std::string_view key, std::string_view value);
  void Delete(std::string_view key);
  void AddRecord(NewRecord record);
  // For a batch that was computed from something unreadable: Write() refuses it with `why`.
  void Invalidate(const Status& why) { status_.Update(why); }
  // Names the newest entry with a request that this batch applies. See Backend::LastEntry().
  void set_last_entry(EntryChecksum entry) { last_entry_ = entry; }
  const std::optional<EntryChecksum>& last_entry() const { return last_entry_; }
  void Clear();
  size_t count() const { return changes_.size(); }  // of rows
  size_t bytes() const { return entry_bytes() + record_bytes_; }
  size_t entry_bytes() const { return data_.size(); }
  bool empty() const { return changes_.empty() && records_.empty(); }
  std::span<const NewRecord> records() const { return records_; }
  const Status& status() const { return status_; }
  struct Change {
    bool is_delete;
    std::string_view key, value;
  };
  // Valid until the batch changes. REQUIRES: i < count().
  Change at(size_t i) const {
    const Span& span = changes_[i];
    const std::string_view all(data_);
    return {span.is_delete, all.substr(span.offset, span.key_bytes),
            all.substr(span.offset + span.key_bytes, span.value_bytes)};
  }

 private:
  struct Span {
    size_t offset;
    uint32_t key_bytes;
    uint32_t value_bytes;
    bool is_delete;
  };
  std::vector<Span> changes_;
  std::string data_;
  std::vector<NewRecord> records_;
  size_t record_bytes_ = 0;
  std::optional<EntryChecksum> last_entry_;
  Status status_;
};

// Rows of the state space (first byte 's'): etcd's buckets beside `key`, with etcd's keys and
// values.
std::string StateKey(std::string_view bucket, std::string_view key);
void PutBucketEntry(WriteBatch& batch,
            std::string_view bucket,
            std::string_view key,
            std::string_view value);
void DeleteBucketEntry(WriteBatch& batch, std::string_view bucket, std::string_view key);

// Words that the owner stores with the mark; zeros if the store has none.
using AppliedMetadata = std::array<uint64_t, 5>;
struct AppliedPosition {
  Index index;
  Term term;
  AppliedMetadata metadata{};
  friend bool operator==(const AppliedPosition&, const AppliedPosition&) = default;
};

class Snapshot {
 public:
  virtual ~Snapshot() = default;
};

class Iterator {
 public:
  virtual ~Iterator() = default;
  virtual bool Valid() const = 0;
  virtual void Seek(std::string_view key) = 0;
  virtual void Next() = 0;
  // Valid until the next move.
  virtual std::string_view key() const = 0;
  virtual std::string_view value() const = 0;
  virtual Status status() const = 0;
};

// What Backend::CollectGarbage() is to do.
struct GarbageCollectionJob {
  // Only the rows in [lower, upper) refer to records, one each, in the order of their addresses.
  std::string_view lower, upper;
  std::optional<RecordRef> (*decode)(std::string_view value) = nullptr;
  // True: all dead records and rows go. False: only where a quarter of a file is dead.
  bool everything = false;
  // The job ends with an error soon after this is set. Null: never.
  std::atomic<bool>* canceled = nullptr;
};

// What Backend::CheckFiles() is to do.
struct CheckJob {
  // As in GarbageCollectionJob. Only the records that these rows refer to are checked. The bounds must stay
  // valid for as long as the backend exists.
  std::string_view lower, upper;
  std::optional<RecordRef> (*decode)(std::string_view value) = nullptr;
  // Returns true while a compaction that was already requested may still remove rows. The verdict
  // on a damaged record waits for that. It is called on any thread, until the backend is destroyed.
  std::function<bool()> compaction_pending;
  // True: the whole check finishes before CheckFiles() returns, however large the store is.
  bool synchronous = false;
};

class Backend {
 public:
  virtual ~Backend() = default;
  virtual Status Write(const WriteBatch& batch, AppliedPosition position) = 0;
  // Of the last Write(), or found at open; {0, 0} in a new store.
  virtual AppliedPosition applied() const = 0;
  virtual Index flushed_applied_index() const = 0;
  // Starts a flush of what is in memory; flushed_applied_index() moves when it is done.
  virtual void RequestFlush() = 0;
  // Flushes and waits. At a clean shutdown.
  virtual Status Flush() = 0;
  virtual uint64_t unflushed_bytes() const = 0;
  // Returns DataLoss once repeated reads have shown that a file is damaged. Otherwise returns the
  // first error of a background write, or OK.
  virtual Status failure() const { return absl::OkStatus(); }
  // Returns an error while a read that has failed keeps failing when the backend repeats it.
  virtual Status read_error() const { return absl::OkStatus(); }

  // A random number that the store got when it was made; 0 for one that lives in memory only.
  virtual uint64_t id() const { return 0; }
  // Compares the table files and the records in use with their checksums. Returns DataLoss for a
  // mismatch, or the error of a read. A large store is checked in the background instead, and
  // problems then show in failure() and read_error().
  virtual Status CheckFiles(const CheckJob& /*job*/) { return absl::OkStatus(); }
  // Returns the last WriteBatch::last_entry() that was written, if the backend keeps it.
  virtual StatusOr<std::optional<EntryChecksum>> LastEntry() const { return std::nullopt; }
  // Writes a row that describes this member's files and is no part of the replicated state. Any
  // thread. The row is durable after the next flush. REQUIRES: id() != 0.
  virtual Status PutLocalEntry(std::string_view /*key*/, std::string_view /*value*/) {
    return FailedPrecondition("store: a store in memory has no local rows");
  }

  virtual std::shared_ptr<const Snapshot> NewSnapshot() const = 0;
  // `snapshot` null: the newest content. False: no such key.
  virtual StatusOr<bool> Get(const Snapshot* snapshot,
                             std::string_view key,
                             std::string* value) const = 0;
  // Keys in [lower, upper), positioned at the first. Borrows the snapshot.
  virtual std::unique_ptr<Iterator> NewIterator(const Snapshot* snapshot,
                                                std::string_view lower,
                                                std::string_view upper) const = 0;

  // The address of the next record.
  virtual uint64_t records_end() const = 0;
  // Visits the records in order. NotFound: one was reclaimed, which does not happen to those that
  // the rows of `snapshot` refer to. REQUIRES: the addresses ascend.
  virtual Status ReadRecords(const Snapshot* snapshot,
                             std::span<const RecordRef> refs,
                             RecordVisitor visit) const = 0;
  // Empty if the record cannot be had without waiting for the disk.
  virtual Buffer ReadCachedRecord(RecordRef /*ref*/) const { return {}; }

  // What all files take on disk, and what the records among them take, dead ones included.
  virtual uint64_t FilesBytes() const = 0;
  virtual uint64_t ValueLogBytes() const { return 0; }
  // Gives back the space of records that no row refers to. May take long; bg-N. A failure leaves
  // the store usable unless failure() says otherwise.
  virtual Status CollectGarbage(const GarbageCollectionJob& job) = 0;
};

// All rows of a bucket, in key order: (key, value).
Status ForEachBucketEntry(const Backend& backend,
                  const Snapshot* snapshot,
                  std::string_view bucket,
                  const std::function<Status(std::string_view, std::string_view)>& entry);

struct RocksOptions {
  size_t block_cache_bytes = 4 << 20;
  // A flush begins when the rows in memory take this much, or twice as much with their records.
  size_t memtable_bytes = 8 << 20;
  uint64_t segment_bytes_min = 64 << 20;
  uint64_t synchronous_check_bytes_max = 512 << 20;  // see CheckFiles()
  int open_files_max = 512;
  bool unsafe_no_fsync = false;
  // Called at most once, on any thread, when the engine cannot go on.
  std::function<void(const Status&)> on_error = nullptr;
};
// Opens or creates the store in `dir`, whose parent exists.
StatusOr<std::unique_ptr<Backend>> OpenRocks(const std::string& dir, RocksOptions options);
// Returns an index up to which the store in `dir` is known to be flushed, without opening it. The
// store may be further. Returns 0 if nothing is known.
Index KnownFlushedIndex(FileSystem& files, const std::string& dir);

// In memory, for tests and the simulator; models what a crash leaves.
class MemoryBackend : public Backend {
 public:
  // What a crash now would leave: the content as of the last flush, in a new backend.
  virtual std::unique_ptr<MemoryBackend> AfterCrash() const = 0;
};
std::unique_ptr<MemoryBackend> NewMemoryBackend();

}  // namespace mainstay::backend
