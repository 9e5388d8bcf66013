// mvcc::Store: every kept version of every key. An ordered, counted index in memory; records in the
// backend.
//
// Role        Fed by server::Applier; read through ReadView; hands an EventBatch per revision to
//             the watch hub.
// Invariants  I1 revision() only grows, by one per write that changed something.
//             I2 compact_revision() only grows, and is at most revision().
//             I3 every live key has exactly one newest version, the same in the index and in the
//                backend.
//             I4 what apply does depends on the requests and the state before them only.
// Threads     "apply": everything that changes. View() and ReadViews: any.
// Ownership   Owns the index. Borrows the Backend, which outlives it and every view. After
//             Exchange() older views still refer to the old content.
// Errors      Error values for clients; Status for a broken store. CHECK-fails on I1-I3.
// Sources     docs/on-disk-format.md for the rows; etcd: server/storage/mvcc for behaviour.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/types.h"
#include "base/env/file_system.h"
#include "store/backend/backend.h"
#include "store/mvcc/event.h"
#include "store/mvcc/request.h"

namespace mainstay::mvcc {

class ReadView;
struct PublishedState;
struct ViewHold;

// A ReadView that is put aside while its reader waits, for a client or in a queue. Unlike a
// ReadView, it keeps only a limited amount of memory alive (store/mvcc/held_views.h). Use it wherever a
// client can influence the length of the wait. One thread at a time may use it.
class HeldView {
 public:
  HeldView() = default;  // holds nothing; only assignable
  HeldView(HeldView&&) = default;
  HeldView& operator=(HeldView&&) = default;
  // Returns a view with the revision and content of the original. It supports Range(), OpenRange(),
  // HashKvWith() and DelayRemoval() only. REQUIRES: no view from an earlier call is still in use.
  // Errors: Aborted if the hold was revoked because it delayed a compaction for too long.
  StatusOr<ReadView> Resume() const;

 private:
  friend class RangeCursor;
  friend class ReadView;
  explicit HeldView(std::shared_ptr<ViewHold> hold) : hold_(std::move(hold)) {}
  std::shared_ptr<ViewHold> hold_;
};

// Reads one range in bounded pieces. Its answer's length is known before any value is read. Not
// thread-safe; may touch the disk. Keeps its view alive until Detach().
class RangeCursor {
 public:
  ~RangeCursor();
  RangeCursor(RangeCursor&&) noexcept;
  RangeCursor& operator=(RangeCursor&&) noexcept;
  int64_t count() const { return count_; }
  bool more() const { return more_; }
  int64_t revision() const { return revision_; }
  // The revision that it reads. A compaction of a later revision waits for this cursor.
  int64_t read_revision() const;
  // True if it uses a part of Store::Options::sort_bytes_max.
  bool uses_sort_budget() const;
  // Records that are left.
  size_t kv_count() const;
  // Bytes of all records as `repeated KeyValue kvs = 2` of a RangeResponse.
  uint64_t encoded_bytes() const { return encoded_bytes_; }
  bool done() const;
  // Appends records, framed as field 2, until `bytes_max` is reached or all are out; at least one a
  // call. Errors: after Detach(), those of Detach() and of HeldView::Resume().
  Status Read(size_t bytes_max, BufferChain* out);
  // The next record alone, unframed. REQUIRES: !done(), and Detach() was not called.
  StatusOr<Buffer> ReadOne();
  // Releases the view. From now on the cursor keeps only a HeldView between two calls of Read().
  // Call it before waiting for a client. Errors: ResourceExhausted if the keys that the cursor must
  // remember do not fit into Store::Options::sort_bytes_max.
  Status Detach();

 private:
  friend class ReadView;
  struct State;
  RangeCursor();
  void Measure(KeyRange range, const RangeRequest& request);
  Status ReadChunk(size_t bytes_max, BufferChain* out);
  std::unique_ptr<State> state_;
  int64_t count_ = 0;
  bool more_ = false;
  int64_t revision_ = 0;
  uint64_t encoded_bytes_ = 0;
};

// One consistent state, cheap to take and to copy. Keep it only while reading: it keeps alive all
// index nodes that later writes replace, and it delays the physical part of compaction. A reader
// that has to wait uses Hold().
class ReadView {
 public:
  ReadView() = default;  // of nothing; only assignable
  int64_t revision() const;
  // -1: never compacted. Reading at it works, below it does not.
  int64_t compact_revision() const;

  // Returns a HeldView for later reads at `oldest_needed` or above. By default that is every
  // revision that this view can read. REQUIRES: this view did not come from HeldView::Resume().
  HeldView Hold(int64_t oldest_needed) const;
  HeldView Hold() const { return Hold(compact_revision()); }
  // True if ranges use more than half of Store::Options::sort_bytes_max.
  bool sort_budget_half_used() const;

  // kFutureRev, kCompacted, or kOk. `at` <= 0 = the newest.
  Error CheckRevision(int64_t at) const;
  // True if the answer can be given from memory in a few microseconds: a loop may call Range()
  // itself.
  bool CanServeFromMemory(const RangeRequest& request) const;
  // The answer to a plain read of one key, if its record is in our cache or in the kernel's. Never
  // waits for the disk. REQUIRES: CheckRange(request) == kOk.
  std::optional<RangeResult> TryPointRead(const RangeRequest& request) const;
  // REQUIRES: CheckRange(request) == kOk. ResourceExhausted: Options::sort_bytes_max is used up.
  // Any other Status: the store is broken.
  StatusOr<ErrorOr<RangeResult>> Range(const RangeRequest& request) const;
  StatusOr<ErrorOr<RangeCursor>> OpenRange(const RangeRequest& request) const;
  // Live keys in the range at the newest revision. O(log n).
  int64_t Count(KeyRange range) const;
  // The record of `key` as of revision `at`; empty if there was none.
  StatusOr<Buffer> Get(std::string_view key, int64_t at) const;

  struct History {
    std::vector<EventBatch> batches;
    int64_t last_revision = 0;  // everything from the start to here is in
  };
  // Events of [from, to], whole revisions, until `bytes_max` of records or `revisions_max`
  // revisions are in; at least one revision. kCompacted if `from` < compact_revision(). With
  // prev_kv each event that is no creation carries its predecessor, or kCompacted is answered when
  // that is gone.
  StatusOr<ErrorOr<History>> ReadHistory(
      int64_t from, int64_t to, size_t bytes_max, size_t revisions_max, bool prev_kv) const;

  // etcd's HashKV at `at` (0: newest; below: of nothing). O(records). bg-N.
  // The hashes let go of a view that is moved to them after one walk over the index, long
  // before they end. They end with Cancelled soon after `*canceled` is set.
  struct KvHash {
    uint32_t hash = 0;
    int64_t compact_revision = 0;
    int64_t hash_revision = 0;
  };
  StatusOr<ErrorOr<KvHash>> HashKv(int64_t at, const std::atomic<bool>* canceled = nullptr) &&;
  StatusOr<ErrorOr<KvHash>> HashKv(int64_t at) const& { return ReadView(*this).HashKv(at); }
  // What HashKv(at) would have answered with `compacted` as the watermark. REQUIRES: the removal of
  // rows for a later watermark has not begun, which DelayRemoval() on an earlier view ensures;
  // CheckRevision(at) == kOk.
  StatusOr<KvHash> HashKvWith(int64_t at,
                              int64_t compacted,
                              const std::atomic<bool>* canceled = nullptr) &&;
  // Maintenance.Hash: the ten buckets in etcd's layout. bg-N.
  StatusOr<uint32_t> HashAll(const std::atomic<bool>* canceled = nullptr) &&;
  StatusOr<uint32_t> HashAll() const& { return ReadView(*this).HashAll(); }
  // No compaction begins to remove rows while this is held. Unlike a view it holds no memory.
  std::shared_ptr<const void> DelayRemoval() const;

  // The `key` bucket of an etcd snapshot, in order: 17/18-byte revision key and record bytes. Only
  // what a finished compaction would have kept.
  Status ForEachRevision(
      const std::function<Status(std::string_view rev_key, std::string_view record)>& entry) const;

 private:
  friend class Store;
  friend class HeldView;
  friend class RangeCursor;
  friend class RevisionSnapshot;
  explicit ReadView(std::shared_ptr<const PublishedState> version) : published_(std::move(version)) {}
  std::shared_ptr<const PublishedState> published_;
};

// Reads the rows of ReadView::ForEachRevision() in pieces while the store keeps changing. It holds
// no view, so a slow reader delays no compaction; it pins the engine's files and keeps 8 bytes for
// each row that waits for its removal. Must not outlive the backend.
class RevisionSnapshot {
 public:
  // Calls `row` with the key and record size of each row, without reading the records, and
  // after it has let go of `view`.
  static StatusOr<RevisionSnapshot> Open(ReadView view,
                                      const std::function<Status(std::string_view, size_t)>& entry);
  // The next rows, until there are `bytes_min` of records. False: these were the last.
  StatusOr<bool> Read(size_t bytes_min,
                      const std::function<Status(std::string_view, std::string_view)>& entry);

 private:
  friend class ReadView;
  explicit RevisionSnapshot(const PublishedState& version);
  std::unique_ptr<backend::Iterator> Scan(std::string_view from) const;

  const backend::Backend* backend_;
  std::shared_ptr<const backend::Snapshot> content_;
  int64_t revision_;
  std::unique_ptr<backend::Iterator> entries_;  // at the row to go on with
  // The row behind each long stretch of removed ones, by the address where that begins. A receiver
  // would give up while Read() walks over millions of them.
  std::map<uint64_t, std::string> jumps_;
  std::vector<uint64_t> excluded_;  // the addresses of what a finished compaction drops, ascending
};

// A range of a write txn as the txn saw it: between what it did before and after.
struct DeferredRange {
  HeldView view;
  RangeRequest request;  // without its keys
  std::string key, range_end;
  // REQUIRES: the txn's batch is in the backend, as it is once the txn is answered.
  // Errors: those of HeldView::Resume() and ReadView::OpenRange().
  StatusOr<RangeCursor> Open() const;
};

class LeaseLookup {
 public:
  virtual ~LeaseLookup() = default;
  virtual bool Exists(LeaseId id) const = 0;
};

// A key that changed its lease; 0 = none. The applier passes these to the lessor, in order.
struct LeaseChange {
  std::string key;
  LeaseId from, to;
};

struct WriteContext {
  backend::WriteBatch& batch;
  const LeaseLookup& leases;
  std::vector<LeaseChange>& lease_changes;
};

// Gives back the space of what compactions have removed: backend::Backend::CollectGarbage().
Status CollectGarbage(backend::Backend& backend, bool everything, std::atomic<bool>* canceled);

// Where the key index is saved for the next start.
struct IndexFile {
  FileSystem* files = nullptr;  // null: nowhere
  std::string path;
};

class Store {
 public:
  struct Options {
    size_t record_cache_bytes = 64 << 20;
    // Compaction: rows removed in one step (--compaction-batch-limit).
    size_t compaction_batch = 1000;
    // What apply reads itself of a txn's ranges: keys of one range, and record bytes of them all.
    int64_t txn_read_keys_max = 64;
    uint64_t txn_read_bytes_max = 1 << 20;
    // What all sorted or filtered ranges under way may hold together.
    size_t sort_bytes_max = 512 << 20;
    // The replaced index memory that all HeldViews together may keep alive.
    size_t held_view_bytes_max = 4 << 20;
    // How much the logical size may grow while a compaction waits for HeldViews.
    int64_t reader_growth_bytes_max = 256 << 20;
    IndexFile index_checkpoint{};
    // The index of the last compaction request that the WAL will replay; 0 if there is none.
    Index last_compaction_entry{};
    // True: Open() checks all files itself, also those of a large store.
    bool check_files_synchronously = false;
  };
  // Loads the index, from where WriteIndexCheckpoint() left it and the rows since then, or else from all rows.
  // Errors: DataLoss for rows that make no sense.
  static StatusOr<std::unique_ptr<Store>> Open(backend::Backend& backend, Options options);
  ~Store();

  // ---- apply. Each sees what earlier calls of the batch did; nothing is visible to readers before
  // Publish(). One that cannot read a record invalidates the batch; its result then means nothing.
  ErrorOr<PutResult> Put(const PutRequest& request, WriteContext& context);
  DeleteResult DeleteRange(const DeleteRangeRequest& request, WriteContext& context);
  // Long ranges come back unread: they would hold up every other write.
  ErrorOr<TxnResult> Txn(const TxnRequest& request, WriteContext& context);
  // For a revoked lease. `keys` ascending. One revision, or none if no key is there.
  int64_t DeleteKeys(const std::vector<std::string>& keys, WriteContext& context);
  // Appends one record of another cluster's history, without an event. Unlike in I1, revisions may
  // have gaps, and one may go on in the next batch. A tombstone has only its key.
  // REQUIRES: `at` is behind all records and compact_revision(); the batch has no other writes.
  void Import(Revision at, bool tombstone, const Record& fields, WriteContext& context);
  // Raises revision() to where the other cluster compacted. REQUIRES: Compact(revision) follows.
  void SkipTo(int64_t revision);
  // Moves the watermark at once. kCompacted, kFutureRev, or kOk; the rows go in steps.
  Error Compact(int64_t revision, backend::WriteBatch& batch);
  // True while superseded rows of compactions wait to be removed.
  bool compacting() const;
  // One step of the removal: puts deletes of at most Options::compaction_batch rows into the batch.
  // False if nothing can be done now (nothing to do, a reader still needs what would go, or the
  // rows cannot be read).
  // Revokes the HeldViews that it waits for once Options::reader_growth_bytes_max is exceeded.
  bool CompactSome(backend::WriteBatch& batch);
  // Makes the batch visible to readers, once it is in the backend. Returns its events.
  // `before_visible` gets them first, so that the watch hub knows a revision before any reader.
  void Publish(const std::function<void(std::vector<EventBatch>&&)>& before_visible);
  // Whether Publish() returns events; true at first. False saves their cost while there are no
  // watchers. REQUIRES: between two batches.
  void KeepEvents(bool keep);

  // Operations since the last call, those inside transactions included; "apply" only. For metrics.
  struct Counts {
    int64_t ranges = 0, puts = 0, deletes = 0;
    int64_t put_bytes = 0;  // keys and values
    int64_t total() const { return ranges + puts + deletes; }
  };
  Counts DrainCounts();
  // Rows that compactions have removed since the start; "apply" only.
  int64_t entries_removed() const;

  // The state including the running batch; "apply" only.
  int64_t revision() const;
  int64_t compact_revision() const;
  // The exact logical size: bytes of all retained rows in etcd's layout. "apply" only.
  int64_t logical_bytes() const;
  int64_t key_count() const;
  // Walks the whole index and CHECK-fails if it is inconsistent. For tests; "apply" only.
  void CheckInvariants() const;

  // Swaps in the content of `next` and returns the old content, which earlier views still use.
  // Destroy it once its open_views() is 1. `before_visible` gets the new revision before any
  // reader. REQUIRES: on "apply", between two batches.
  std::unique_ptr<Store> Exchange(std::unique_ptr<Store> next,
                                  const std::function<void(int64_t revision)>& before_visible);

  // ---- any thread
  ReadView View() const;
  // Logical size as of the last Publish().
  int64_t published_logical_bytes() const;
  // Whether a compaction's rows were still being removed at the last Publish().
  bool published_compacting() const;
  // What a start would have to add to the saved index, and the size of the whole; both in versions.
  struct IndexLag {
    int64_t changes = 0, size = 0;
  };
  IndexLag index_lag() const;
  // Writes the index to Options::index_checkpoint while the store keeps changing, and flushes the
  // backend. Does nothing if there is no such file or the backend has no id. Unavailable once
  // `go_on`, asked now and then, says no; after any error the file is as it was.
  Status WriteIndexCheckpoint(const std::function<bool()>& go_on) const;

  // How many hold the newest state or work on the content now, the store itself included.
  int64_t open_views() const;

  // What the readers of the current content cost at this moment.
  struct ReaderCosts {
    size_t held_views = 0;
    // Replaced index memory that is still alive for views of any kind.
    size_t retained_bytes = 0;
    // The growth of the logical size since a compaction began to wait for readers; 0 if none waits.
    int64_t compaction_wait_bytes = 0;
  };
  ReaderCosts reader_costs() const;

  // Every live key with a lease, for the lessor's start.
  void ForEachLeasedKey(
      const std::function<void(std::string_view key, LeaseId lease)>& visit) const;

 private:
  struct Impl;
  explicit Store(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;  // "apply"

  mutable Mutex mu_;
  std::shared_ptr<PublishedState> current_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::mvcc
