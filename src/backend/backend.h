// Backend: an ordered key-value engine without a redo log of its own. The Raft log is the redo log:
// each batch carries the applied index, and after a crash replay resumes from the index that was
// flushed.
//
// Role        Written by server::Applier; read through mvcc. The only folder that knows RocksDB.
// Invariants  I1 a batch is applied whole or not at all.
//             I2 flushed_applied_index() <= applied().index.
//             I3 after a crash the content is that of some batch boundary at or after
//                flushed_applied_index().
//             I4 the applied index never decreases.
// Threads     Write(): "apply". WantsTuning(): one. Everything else: any.
// Ownership   Snapshots and iterators must not outlive the backend.
// Errors      A failed write or background error is final: the owner stops this member. DataLoss
//             when a checksum fails.
// Sources     docs/on-disk-format.md for the keys.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/status.h"
#include "common/types.h"

namespace mainstay::backend {

// Changes that take effect together, in order; a later change of a key wins.
class WriteBatch {
 public:
  void Put(std::string_view key, std::string_view value);
  void Delete(std::string_view key);
  void Clear();
  size_t count() const { return changes_.size(); }
  size_t bytes() const { return data_.size(); }
  bool empty() const { return changes_.empty(); }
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
};

// Rows of the state space (first byte 's'): etcd's buckets beside `key`, with etcd's keys and
// values.
std::string StateKey(std::string_view bucket, std::string_view key);
void PutRow(WriteBatch& batch,
            std::string_view bucket,
            std::string_view key,
            std::string_view value);
void DeleteRow(WriteBatch& batch, std::string_view bucket, std::string_view key);

// Words that the owner stores with the mark; zeros if the store has none.
using MarkNotes = std::array<uint64_t, 5>;
struct AppliedMark {
  Index index;
  Term term;
  MarkNotes notes{};
  friend bool operator==(const AppliedMark&, const AppliedMark&) = default;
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

class Backend {
 public:
  virtual ~Backend() = default;
  virtual Status Write(const WriteBatch& batch, AppliedMark mark) = 0;
  // Of the last Write(), or found at open; {0, 0} in a new store.
  virtual AppliedMark applied() const = 0;
  virtual Index flushed_applied_index() const = 0;
  // Starts a flush of what is in memory; flushed_applied_index() moves when it is done.
  virtual void RequestFlush() = 0;
  // Flushes and waits. At a clean shutdown.
  virtual Status Flush() = 0;
  virtual uint64_t unflushed_bytes() const = 0;
  // The first error of a read or of background work that shows the engine's files to be damaged or
  // lost; OK as long as there was none.
  virtual Status failure() const { return absl::OkStatus(); }

  // Identifies this exact content among all stores and times. Empty if some of it is only in
  // memory, or CheckFiles() could not verify it.
  virtual std::string ContentName() const { return {}; }
  // Reads all files and compares their checksums: DataLoss. Takes a second for some gigabytes.
  virtual Status CheckFiles() const { return absl::OkStatus(); }

  virtual std::shared_ptr<const Snapshot> NewSnapshot() const = 0;
  // `snapshot` null: the newest content. False: no such key.
  virtual StatusOr<bool> Get(const Snapshot* snapshot,
                             std::string_view key,
                             std::string* value) const = 0;
  // Keys in [lower, upper), positioned at the first. Borrows the snapshot.
  virtual std::unique_ptr<Iterator> NewIterator(const Snapshot* snapshot,
                                                std::string_view lower,
                                                std::string_view upper) const = 0;
  // What the files take on disk.
  virtual uint64_t FilesBytes() const = 0;
  // Gives space of deleted data back; may take long, and ends with an error soon after `*canceled`
  // is set (null: never). bg-N.
  virtual Status CompactAll(std::atomic<bool>* canceled) = 0;

  // To be called about once a second: true if the engine should be tuned to what it has been asked
  // for since. Tune() does it, and may wait for the disk.
  virtual bool WantsTuning() { return false; }
  virtual void Tune() {}

  // NewIterator() for a walk over many rows: the engine reads ahead of it.
  virtual std::unique_ptr<Iterator> NewWalk(const Snapshot* snapshot,
                                            std::string_view lower,
                                            std::string_view upper) const {
    return NewIterator(snapshot, lower, upper);
  }
  // Where to cut [lower, upper) into at most `pieces` pieces of about the same size, in order; none
  // where it is not worth it. These need not be keys that exist.
  virtual std::vector<std::string> Cuts(std::string_view lower,
                                        std::string_view upper,
                                        size_t pieces) const {
    (void)lower, (void)upper, (void)pieces;
    return {};
  }
  // NewIterator() for a short walk that is likely to come again: what it reads stays in the
  // engine's cache, which other walks leave alone.
  virtual std::unique_ptr<Iterator> NewListing(const Snapshot* snapshot,
                                               std::string_view lower,
                                               std::string_view upper) const {
    return NewIterator(snapshot, lower, upper);
  }
};

// All rows of a bucket, in key order: (key, value).
Status ForEachRow(const Backend& backend,
                  const Snapshot* snapshot,
                  std::string_view bucket,
                  const std::function<Status(std::string_view, std::string_view)>& row);

struct RocksOptions {
  size_t block_cache_bytes = 64 << 20;
  size_t memtable_bytes = 8 << 20;
  int open_files_max = 512;
  bool unsafe_no_fsync = false;
  // Called at most once, on any thread, when the engine cannot go on.
  std::function<void(const Status&)> on_error;
};
// Opens or creates the store in `dir`, whose parent exists.
StatusOr<std::unique_ptr<Backend>> OpenRocks(const std::string& dir, RocksOptions options);

// In memory, for tests and the simulator; models what a crash leaves.
class MemoryBackend : public Backend {
 public:
  // What a crash now would leave: the content as of the last flush, in a new backend.
  virtual std::unique_ptr<MemoryBackend> AfterCrash() const = 0;
};
std::unique_ptr<MemoryBackend> NewMemoryBackend();

}  // namespace mainstay::backend
