// mvcc::Store is the multi-version key-value store, the counterpart of etcd's mvcc package. It
// holds every version of every key that has not been compacted. The key index is an in-memory
// B+tree, and the encoded key-values ("records") are in the backend's value log.
//
// The apply thread writes in batches. It calls Put(), Txn() and so on, writes the resulting
// WriteBatch to the backend, and then calls Publish(). Readers use an immutable ReadView of the
// last published state.
//
// Role        server::Applier writes to the store. Each revision produces an EventBatch for the
//             watch hub.
// Invariants  I1 revision() never decreases. Each write that changes a key increases it by one.
//             I2 compact_revision() never decreases and is at most revision().
//             I3 Every live key has exactly one newest version, which is the same in the index and
//                in the backend.
//             I4 Writes are deterministic: their result depends only on the request and on the
//                previous state.
// Threads     Only the apply thread may modify the store. View() and ReadView are thread-safe.
// Ownership   The store owns the index. The Backend must outlive the store and all its views. After
//             Exchange(), older views still refer to the old content.
// Errors      An Error is an etcd error for the client. A Status reports a failure of the store
//             itself. A violation of I1 to I3 aborts the process.
// Sources     The behavior follows etcd's server/storage/mvcc. docs/internals/storage-engine.md
//             explains the design.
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
#include "base/common/work_control.h"
#include "base/env/file_system.h"
#include "store/backend/backend.h"
#include "store/mvcc/event.h"
#include "store/mvcc/request.h"

namespace mainstay::mvcc {

class ReadView;
struct PublishedState;
struct ViewHold;

// A suspended ReadView, for a reader that is waiting for a client or in a queue. Unlike a ReadView,
// it keeps only a limited amount of memory alive (see held_views.h). Use it wherever a client can
// influence the length of the wait. Not thread-safe.
class HeldView {
 public:
  HeldView() = default;  // Creates an empty object that can only be assigned to.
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

// Reads the key-values of one range in bounded chunks. The size of the response is known before any
// value is read. The cursor keeps its view alive until Detach(). It is not thread-safe, and its
// reads may block on the disk.
class RangeCursor {
 public:
  ~RangeCursor();
  RangeCursor(RangeCursor&&) noexcept;
  RangeCursor& operator=(RangeCursor&&) noexcept;
  // Return the `count`, `more` and header revision of the RangeResponse.
  int64_t count() const { return count_; }
  bool more() const { return more_; }
  int64_t revision() const { return revision_; }
  // Returns the revision at which the cursor reads. Compacting past it waits for this cursor.
  int64_t read_revision() const;
  // Returns true if the cursor holds memory that is charged to Store::Options::sort_bytes_max.
  bool uses_sort_budget() const;
  // Returns the number of key-values that have not been read yet.
  size_t kv_count() const;
  // Returns the total size of all key-values when encoded as the `kvs` field of a RangeResponse.
  uint64_t encoded_bytes() const { return encoded_bytes_; }
  bool done() const;
  // Appends key-values to `out`, encoded as the `kvs` field of a RangeResponse. Stops once
  // `bytes_max` is reached, but appends at least one key-value unless done(). Returns the backend's
  // read errors, and after Detach() also the errors of Detach() and HeldView::Resume().
  Status Read(size_t bytes_max, BufferChain* out);
  // Returns the next encoded mvccpb.KeyValue, without a field header.
  // REQUIRES: !done(), and Detach() was not called.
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

// An immutable, consistent view of the store that is cheap to create and to copy. Keep it only
// while reading: it keeps alive all index nodes that later writes replace, and it stops compaction
// from deleting old versions. A reader that has to wait should call Hold() and drop the view.
class ReadView {
 public:
  ReadView() = default;  // Creates an empty object that can only be assigned to.
  // Returns the store's revision as of this view.
  int64_t revision() const;
  // Returns the oldest revision that can be read, or -1 if the store was never compacted.
  int64_t compact_revision() const;

  // Returns a HeldView for later reads at `oldest_needed` or above. By default that is every
  // revision that this view can read. REQUIRES: this view did not come from HeldView::Resume().
  HeldView Hold(int64_t oldest_needed) const;
  HeldView Hold() const { return Hold(compact_revision()); }
  // Returns true if the ranges in progress use more than half of Store::Options::sort_bytes_max.
  bool sort_budget_half_used() const;

  // Returns kOk if revision `at` can be read, and otherwise kFutureRev or kCompacted. An `at` of 0
  // or less means the current revision.
  Error CheckRevision(int64_t at) const;
  // Returns true if the request is small and can be served from memory in a few microseconds. An
  // event loop may then call Range() directly.
  bool CanServeFromMemory(const RangeRequest& request) const;
  // Serves a simple single-key read if the value is in the record cache or in the kernel's page
  // cache. Returns nullopt in all other cases, and never waits for the disk.
  // REQUIRES: CheckRange(request) == kOk.
  std::optional<RangeResult> TryPointRead(const RangeRequest& request) const;
  // Executes a range request and returns all its key-values. The client errors are kFutureRev and
  // kCompacted. ResourceExhausted means that Options::sort_bytes_max is used up. Any other Status
  // is a failure to read the store. REQUIRES: CheckRange(request) == kOk.
  StatusOr<ErrorOr<RangeResult>> Range(const RangeRequest& request) const;
  // Like Range(), but returns a cursor that reads the key-values incrementally.
  StatusOr<ErrorOr<RangeCursor>> OpenRange(const RangeRequest& request) const;
  // Returns the number of keys in the range at this view's revision, in O(log n) time.
  int64_t Count(KeyRange range) const;
  // Returns the encoded key-value of `key` at revision `at`, or an empty buffer if the key did not
  // exist then.
  StatusOr<Buffer> Get(std::string_view key, int64_t at) const;

  // The result of ReadHistory().
  struct History {
    std::vector<EventBatch> batches;
    int64_t last_revision = 0;  // The batches hold all events up to and including this revision.
  };
  // Returns the events of the revisions `from` to `to`, inclusive. It stops early, at the end of a
  // revision, once it has `bytes_max` bytes or `revisions_max` revisions. If `prev_kv` is true,
  // each event that replaced a key-value carries that key-value. Returns kCompacted if `from` is
  // below compact_revision(), or if the previous key-value of an event after that revision is gone.
  StatusOr<ErrorOr<History>> ReadHistory(
      int64_t from, int64_t to, size_t bytes_max, size_t revisions_max, bool prev_kv) const;

  // The result of HashKv(), with the fields of etcd's HashKVResponse.
  struct KvHash {
    uint32_t hash = 0;
    int64_t compact_revision = 0;
    int64_t hash_revision = 0;
  };
  // Computes etcd's HashKV at revision `at`. An `at` of 0 hashes the current revision, and a
  // negative value hashes no keys. This scans all revisions, so call it on a background thread. If
  // the view is moved into the call, it is released early, before the scan of the backend starts.
  // `control` can cancel the scan.
  StatusOr<ErrorOr<KvHash>> HashKv(int64_t at, const WorkControl& control = {}) &&;
  StatusOr<ErrorOr<KvHash>> HashKv(int64_t at) const& { return ReadView(*this).HashKv(at); }
  // Returns the result that HashKv(at) would have had with `compacted` as the compaction revision.
  // REQUIRES: CheckRevision(at) == kOk, and no later compaction has started to delete entries.
  // Calling DelayRemoval() on an earlier view ensures that.
  StatusOr<KvHash> HashKvWith(int64_t at,
                              int64_t compacted,
                              const WorkControl& control = {}) &&;
  // Computes the hash of the Maintenance.Hash RPC, which covers all ten of etcd's buckets.
  // Threading and cancellation are the same as for HashKv().
  StatusOr<uint32_t> HashAll(const WorkControl& control = {}) &&;
  StatusOr<uint32_t> HashAll() const& { return ReadView(*this).HashAll(); }
  // Returns a token that prevents compactions from starting to delete entries while it exists.
  // Unlike a view, it keeps no index memory alive.
  std::shared_ptr<const void> DelayRemoval() const;

  // Calls `visit` in order for each entry that the "key" bucket of an etcd snapshot would have. It
  // passes the revision key and the encoded key-value. Compacted versions are skipped, even if they
  // have not been deleted yet.
  Status ForEachRevision(
      const std::function<Status(std::string_view rev_key, std::string_view record)>& visit) const;

 private:
  friend class Store;
  friend class HeldView;
  friend class RangeCursor;
  friend class RevisionSnapshot;
  explicit ReadView(std::shared_ptr<const PublishedState> version) : published_(std::move(version)) {}
  std::shared_ptr<const PublishedState> published_;
};

// Streams the same data as ReadView::ForEachRevision() in chunks, while the store keeps changing.
// It uses a backend snapshot instead of a ReadView, so a slow reader does not delay compaction. It
// pins the backend's files, and takes 8 bytes for each compacted version that was not yet deleted.
// It must not outlive the backend.
class RevisionSnapshot {
 public:
  // Takes a snapshot of `view` and releases the view. Then calls `visit` with the revision key and
  // the size of each key-value, without reading any values.
  static StatusOr<RevisionSnapshot> Open(ReadView view,
                                         const std::function<Status(std::string_view, size_t)>& visit);
  // Calls `visit` with the next revision keys and key-values, until at least `bytes_min` bytes were
  // passed or none are left. Returns false once the end is reached.
  StatusOr<bool> Read(size_t bytes_min,
                      const std::function<Status(std::string_view, std::string_view)>& visit);

 private:
  friend class ReadView;
  explicit RevisionSnapshot(const PublishedState& version);
  std::unique_ptr<backend::Iterator> Scan(std::string_view from) const;

  const backend::Backend* backend_;
  std::shared_ptr<const backend::Snapshot> content_;
  int64_t revision_;
  std::unique_ptr<backend::Iterator> entries_;  // Positioned at the next entry for Read().
  // Lets Read() seek past long runs of deleted entries, because the snapshot's receiver would time
  // out during a scan of millions of them. It maps the value log address where such a run starts to
  // the key of the first entry after the run.
  std::map<uint64_t, std::string> jumps_;
  std::vector<uint64_t> excluded_;  // Sorted addresses of the compacted versions to skip.
};

// A range inside a write transaction that is read later, outside the apply thread. It sees the
// transaction's earlier operations but not its later ones.
struct DeferredRange {
  HeldView view;
  RangeRequest request;  // Its key and range_end may dangle. Use the copies below.
  std::string key, range_end;
  // Returns a cursor over the range, or an error of HeldView::Resume() or ReadView::OpenRange().
  // REQUIRES: the transaction's batch has been written to the backend. That is the case by the time
  // the caller receives the transaction's result.
  StatusOr<RangeCursor> Open() const;
};

// Lets the store check that a put's lease exists, without depending on the lessor.
class LeaseLookup {
 public:
  virtual ~LeaseLookup() = default;
  virtual bool Exists(LeaseId id) const = 0;
};

// Reports that a key moved from one lease to another. A lease ID of 0 means no lease. The applier
// passes these changes to the lessor in order.
struct LeaseChange {
  std::string key;
  LeaseId from, to;
};

// The inputs and outputs that every write needs. A write adds its backend changes to `batch`, and
// appends to `lease_changes`.
struct WriteContext {
  backend::WriteBatch& batch;
  const LeaseLookup& leases;
  std::vector<LeaseChange>& lease_changes;
};

// Frees the disk space of compacted versions. See backend::GarbageCollectionJob for the arguments.
Status CollectGarbage(backend::Backend& backend, bool everything, const WorkControl& control = {});

// Returns UnreleasedFormatError() if the backend holds key-values in the layout of data format 1 or
// 2. This detects such a store even if the files beside the store do not show its format.
Status CheckStoreFormat(const backend::Backend& backend);
// Returns the FailedPrecondition that tells an operator what to do with data of format 1 or 2.
Status UnreleasedFormatError();

// The location of the index checkpoint.
struct IndexFile {
  FileSystem* files = nullptr;  // If null, the store uses no checkpoint.
  std::string path;
};

class Store {
 public:
  struct Options {
    // Capacity of the cache for encoded key-values.
    size_t record_cache_bytes = 64 << 20;
    // The maximum number of entries that one compaction step deletes (--compaction-batch-limit).
    size_t compaction_batch = 1000;
    // Limits on what the apply thread reads for a write transaction: the number of keys in one
    // range, and the total bytes of all its ranges. A range that exceeds them becomes a
    // DeferredRange.
    int64_t txn_read_keys_max = 64;
    uint64_t txn_read_bytes_max = 1 << 20;
    // The memory budget that all sorted or filtered ranges in progress share.
    size_t sort_bytes_max = 512 << 20;
    // The replaced index memory that all HeldViews together may keep alive.
    size_t held_view_bytes_max = 4 << 20;
    // How much the logical size may grow while a compaction waits for HeldViews.
    int64_t reader_growth_bytes_max = 256 << 20;
    IndexFile index_checkpoint{};
    // The index of the last compaction request that the WAL will replay; 0 if there is none.
    Index last_compaction_entry{};
    // If true, Open() verifies all files before it returns, even for a large store.
    bool check_files_synchronously = false;
  };
  // Opens the store in `backend` and builds the key index. It uses the index checkpoint if there is
  // a valid one, and otherwise scans all revision entries. It also verifies the backend's files.
  // Returns DataLoss if the store is corrupt.
  static StatusOr<std::unique_ptr<Store>> Open(backend::Backend& backend, Options options);
  ~Store();

  // ---- Writes. These run on the apply thread. Each call sees the earlier calls of the same batch,
  // but readers see nothing until Publish(). If a call fails to read a value, it invalidates
  // `context.batch`, and its result must be ignored.

  // Writes request.key at the next revision and queues a PUT event. Returns kLeaseNotFound if the
  // lease is unknown, and kKeyNotFound if ignore_value or ignore_lease is set for a missing key.
  ErrorOr<PutResult> Put(const PutRequest& request, WriteContext& context);
  // Deletes the keys in the range and queues a DELETE event for each. The revision advances only if
  // a key was deleted.
  DeleteResult DeleteRange(const DeleteRangeRequest& request, WriteContext& context);
  // Executes a transaction. All its writes share one revision, and nothing changes if it returns an
  // error. Large ranges are returned as a DeferredRange, so that they do not delay other writes.
  ErrorOr<TxnResult> Txn(const TxnRequest& request, WriteContext& context);
  // Deletes the keys of a revoked lease in one revision, and returns the store's revision. If none
  // of the keys exists, the revision does not advance. REQUIRES: `keys` is sorted.
  int64_t DeleteKeys(const std::vector<std::string>& keys, WriteContext& context);
  // Appends one version from another cluster's history during a migration, without producing an
  // event. As an exception to I1, revisions may have gaps, and one revision may span batches. For a
  // tombstone, `fields` has only the key.
  // REQUIRES: `at` is later than all existing versions and than compact_revision(), and the batch
  // has no other writes.
  void Import(Revision at, bool tombstone, const Record& fields, WriteContext& context);
  // During a migration, raises revision() to the source cluster's compaction revision.
  // REQUIRES: the caller calls Compact(revision) next.
  void SkipTo(int64_t revision);
  // Sets the compaction revision. Earlier revisions become unreadable, and CompactSome() later
  // deletes their entries. Returns kCompacted or kFutureRev if `revision` is out of range.
  Error Compact(int64_t revision, backend::WriteBatch& batch);
  // Returns true while a compaction still has entries to delete.
  bool compacting() const;
  // Performs one compaction step, which adds about Options::compaction_batch deletes to the batch
  // at most. Returns false if it made no progress: there is no work, a reader still needs the old
  // versions, or the entries cannot be read. HeldViews that block the compaction are revoked once
  // the store has grown by Options::reader_growth_bytes_max.
  bool CompactSome(backend::WriteBatch& batch);
  // Makes the batch visible to readers. Call it after the batch was written to the backend. It
  // first passes the batch's events to `before_visible`, so that the watch hub learns of a revision
  // before any reader does.
  void Publish(const std::function<void(std::vector<EventBatch>&&)>& before_visible);
  // Turns the creation of events on or off. It is on initially. Turning it off saves work while
  // there are no watchers. REQUIRES: no batch is in progress.
  void KeepEvents(bool keep);

  // Operation counts for metrics. They include the operations inside transactions.
  struct Counts {
    int64_t ranges = 0, puts = 0, deletes = 0;
    int64_t put_bytes = 0;  // Total size of the keys and values that were put.
    int64_t total() const { return ranges + puts + deletes; }
  };
  // Returns the counts since the last call and resets them. Apply thread only.
  Counts DrainCounts();
  // Returns the number of entries that compaction has deleted since Open(). Apply thread only.
  int64_t entries_removed() const;

  // Return the revisions including the batch in progress. Apply thread only.
  int64_t revision() const;
  int64_t compact_revision() const;
  // Returns the logical size, which is the space that all retained versions would occupy in etcd's
  // bbolt pages. Apply thread only.
  int64_t logical_bytes() const;
  // Returns the number of live keys. Apply thread only.
  int64_t key_count() const;
  // Walks the whole index and aborts the process if it is inconsistent. For tests, on the apply
  // thread.
  void CheckInvariants() const;

  // Replaces this store's content with that of `next`, for installing a snapshot. Returns a store
  // with the old content, which earlier views still use. Destroy that store once its open_views()
  // is 1. `before_visible` receives the new revision before any reader sees it.
  // REQUIRES: the caller is the apply thread, and no batch is in progress.
  std::unique_ptr<Store> Exchange(std::unique_ptr<Store> next,
                                  const std::function<void(int64_t revision)>& before_visible);

  // ---- The following methods are thread-safe, unless they say otherwise.

  // Returns a view of the state as of the last Publish().
  ReadView View() const;
  // Returns logical_bytes() as of the last Publish().
  int64_t published_logical_bytes() const;
  // Returns compacting() as of the last Publish().
  bool published_compacting() const;
  // Describes how stale the index checkpoint is. `changes` is the work that startup would have to
  // replay on top of it, and `size` is the size of the whole index. Both are in IndexWeight()
  // units.
  struct IndexLag {
    int64_t changes = 0, size = 0;
  };
  IndexLag index_lag() const;
  // Writes the index to Options::index_checkpoint while the store keeps changing, and flushes the
  // backend. Does nothing if no file is configured or the backend is in memory. `control` can
  // cancel the work. After any error, the previous file is unchanged.
  Status WriteIndexCheckpoint(const WorkControl& control = {}) const;

  // Returns the number of references to the newest state, plus the number of held views and
  // long-running jobs on this content. The store's own reference counts as one.
  int64_t open_views() const;

  // The resources that readers of this store currently tie up, for metrics.
  struct ReaderCosts {
    size_t held_views = 0;
    // Size of the replaced index nodes that ReadViews and HeldViews keep alive.
    size_t retained_bytes = 0;
    // How much the logical size has grown since a compaction began to wait for readers. It is 0 if
    // no compaction is waiting.
    int64_t compaction_wait_bytes = 0;
  };
  ReaderCosts reader_costs() const;

  // Calls `visit` for each live key that has a lease. The lessor uses this to rebuild its state. It
  // must not run concurrently with writes.
  void ForEachLeasedKey(
      const std::function<void(std::string_view key, LeaseId lease)>& visit) const;

 private:
  struct Impl;
  explicit Store(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;  // Used only by the apply thread.

  mutable Mutex mu_;
  std::shared_ptr<PublishedState> current_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::mvcc
