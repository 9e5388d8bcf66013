// The private state of mvcc::Store, shared by the source files in this directory that implement it.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "store/mvcc/entries.h"
#include "store/mvcc/index_checkpoint.h"
#include "store/mvcc/published_state.h"
#include "store/mvcc/store.h"
#include "store/mvcc/write_journal.h"

namespace mainstay::mvcc {

// The encoded key-values that the batch in progress has written, in revision order. The backend
// does not have them yet, so later operations of the batch read them from here.
class BatchRecords {
 public:
  void Add(Revision revision, Buffer record) { records_.push_back({revision, std::move(record)}); }
  // Returns the key-value written at `revision`, or null if this batch did not write it.
  const Buffer* Find(Revision revision) const {
    if (records_.empty() || revision < records_.front().revision) {
      return nullptr;
    }
    const auto at =
        std::lower_bound(records_.begin(), records_.end(), revision,
                         [](const WrittenRecord& r, Revision to) { return r.revision < to; });
    return at != records_.end() && at->revision == revision ? &at->record : nullptr;
  }
  std::span<WrittenRecord> all() { return records_; }
  bool empty() const { return records_.empty(); }
  void clear() { records_.clear(); }

 private:
  std::vector<WrittenRecord> records_;
};

struct Store::Impl {
  Impl(backend::Backend& b, Options o)
      : backend(b), options(o), shared(std::make_shared<Shared>(b, o)), tree(nullptr) {}
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;
  ~Impl() { DestroyTree(tree.root()); }

  // ---- Index updates

  // Makes `version` the newest version of `key`, and inserts the key if it is new.
  void AddVersion(const Position& position, std::string_view key, const KeyVersion& version);
  // Removes the version `first` and all older versions of the key at `position` from the index. If
  // no version remains, removes the key.
  void DropVersions(const Position& position, const VersionCursor& first);
  // Puts `record` in the place of position.record. Null stands for a key that is not in the index.
  void Replace(const Position& position, const KeyRecord* record);
  // Returns a new PublishedState for the store's current content, including the writes since the
  // last Publish().
  std::shared_ptr<PublishedState> State() const;

  // These functions build the index at startup. They are defined in open.cc.
  Status LoadIndex();
  Status UseIndexCheckpoint(CheckpointPosition* from);
  Status ReplayRemovals(uint64_t from);
  Status ReplayRevisions(const CheckpointPosition& from);

  // These functions write a large batch in steps. They are defined in steps.cc.
  void EndStepIfDue(WriteContext& context);
  Status DropUnfinishedBatch();

  // The state of one write transaction. All its changes share one main revision, which is assigned
  // at the first change.
  struct Txn {
    int64_t main = 0;  // 0 until the transaction makes its first change.
    int64_t sub = 0;
    // Total size of the key-values that the transaction's operations have returned so far.
    uint64_t record_bytes = 0;
    int64_t deferred_bytes = 0;  // See TxnResult.
  };
  // Returns the revision at which the transaction's next operation reads. Before the transaction's
  // first write, this is the store's revision. Afterwards it is the transaction's own revision.
  int64_t Seen(const Txn& txn) const { return txn.main != 0 ? txn.main : revision; }
  // Returns the revision for the transaction's next change.
  Revision NextRevision(Txn* txn);
  // Ends a transaction. Advances the store's revision if the transaction changed anything. If
  // reading a value has failed, marks context.batch as invalid, so that it is never written.
  void Finish(Txn* txn, WriteContext& context);

  // Looks up `key` in the index. The last result is cached, because a transaction usually compares
  // a key and then writes the same key.
  Position Find(std::string_view key) { return last_found = tree.Find(key, last_found); }
  void PutKey(Txn* txn,
              const Position& position,
              std::string_view key,
              std::string_view value,
              LeaseId lease,
              WriteContext& context);
  void DeleteKey(Txn* txn, const KeyRecord* record, WriteContext& context);
  // Stores a new version of `key`. Adds `version` to the index, and adds the encoded key-value
  // `record` and its backend entry to context.batch.
  void Push(const Position& position,
            std::string_view key,
            KeyVersion version,
            Buffer record,
            WriteContext& context);

  PutResult PutIn(Txn* txn,
                  const Position& position,
                  const PutRequest& request,
                  WriteContext& context);
  DeleteResult DeleteRangeIn(Txn* txn, const DeleteRangeRequest& request, WriteContext& context);
  RangeResult RangeIn(Txn* txn, const RangeRequest& request);
  // Returns the state that the transaction's next operation sees. Unlike a ReadView, it includes
  // the writes of the current batch.
  std::shared_ptr<PublishedState> StateIn(const Txn& txn) const;
  std::shared_ptr<const DeferredRange> DeferRange(Txn& txn, const RangeRequest& request);
  // Returns a DeferredRange for the previous key-values of a write to `range`, or null if they are
  // small enough to be read at once.
  std::shared_ptr<const DeferredRange> DeferPrevious(Txn& txn, KeyRange range);

  // These functions evaluate, validate and execute a transaction. They are defined in txn.cc.
  bool Holds(const Compare& compare);
  bool HoldsFor(const Compare& compare, const KeyRecord* record);
  struct Path;  // Records which branch each (nested) transaction takes.
  bool Evaluate(const TxnRequest& request, Path* path);
  Error Validate(const TxnRequest& request, const Path& path, const WriteContext& context);
  void Execute(
      Txn* txn, const TxnRequest& request, const Path& path, WriteContext& context, TxnResult* out);

  // Queues a watch event with the encoded key-value `kv`. `old` is the key's state before the
  // change, or null for a new key.
  void RecordEvent(Event::Type type, Buffer kv, const KeyRecord* old);
  // Sets prev_kv in each queued watch event whose previous key-value is in the cache, and removes
  // that key-value from the cache. It also tries the kernel's page cache for a few others, which
  // spares their watchers a read of the history. It never waits for the disk.
  void FillPredecessors();
  // Returns the encoded key-value of `version`. If the read fails, sets `read_failure` and returns
  // an empty buffer. Finish() then marks the batch as invalid.
  Buffer Record(const KeyVersion& version);
  // Calls `visit` for each existing key in `range`, until it returns false. It must not write.
  void ForEachLive(KeyRange range, absl::FunctionRef<bool(const KeyRecord*)> visit);

  // These functions implement the steps of a compaction. They are defined in compaction.cc.
  // Returns the tombstones at the revision `finished`. It visits the keys that have changed since.
  TombstoneTotals FindLeftover() const;
  bool ReadersAllowRemoval();
  std::optional<Revision> CompactKey(std::string_view key,
                                     int64_t at,

                                     std::string* removals);
  bool ScanForCompaction(backend::WriteBatch& batch, std::string* removals);
  void AddRemovalEntry(std::string_view removals, backend::WriteBatch& batch);

  backend::Backend& backend;
  const Options options;
  std::shared_ptr<const Shared> shared;

  // Only the apply thread uses the remaining fields.
  Store* owner = nullptr;
  TreeEditor tree;
  Position last_found;
  Garbage garbage;
  int64_t revision = 1;
  int64_t revision_changes = 0;  // The number of puts and deletes that the last write made.
  int64_t compact_revision = -1;
  IndexTotals totals;
  // Sequence number of the oldest removal entry (entries.h) in the backend. Each compaction step
  // writes one such entry, so that startup can drop the deleted versions from the saved key index.
  uint64_t first_removal = 0;
  Status read_failure;
  BufferArena arena;
  BatchRecords batch_records;
  size_t step_began_at =
      0;  // The memory that the batch kept after its last step, or 0 before the first.
  JournalWriter journal;
  bool keeps_events = true;
  size_t event_bytes = 0;  // The memory that the batch's events have needed so far.
  bool collects_events() const {
    return keeps_events && event_bytes <= options.batch_event_bytes_max;
  }
  std::vector<EventBatch> events;
  struct Predecessor {
    Revision revision{};
    backend::RecordRef ref{};
  };
  // For each watch event in `events`, the key's previous version, with the revision {0, 0} if there
  // was none. FillPredecessors() uses them to look up the events' prev_kv.
  std::vector<Predecessor> predecessors;
  Counts counts;
  int64_t entries_removed = 0;

  // The revision of the last compaction that has finished deleting old versions.
  int64_t finished = -1;
  // The revision of the compaction that is now deleting old versions, or -1 if there is none.
  int64_t job_to = -1;
  // The iterator with which the running compaction scans the backend. It is positioned where the
  // next compaction step continues.
  std::unique_ptr<backend::Iterator> job;
  std::optional<JournalSweep> job_journal;  // Follows `job` through the write journal.
  // Set while the key at `job` takes several steps. It is the next version whose entry must go.
  std::optional<Revision> job_version;
  TombstoneTotals job_leftover;          // The tombstones at `job_to` that `job` has passed.
  std::vector<std::string> job_deletes;  // The backend keys that the current step deletes.
  // Only versions before this revision can have a kept record in the write journal.
  int64_t kept_records_end = -1;
  // The most recently published state, which Store::View() returns. Store::current_ keeps it alive.
  std::weak_ptr<PublishedState> published;
  // Lets a compaction wait for the readers that started before it, which may still read the
  // versions that it will delete. This points to the state that was current at the last Compact()
  // call. Every ReadView from before that call keeps this state alive, so the pointer expires once
  // they are all gone.
  std::weak_ptr<const PublishedState> gate;
  // A compaction that is waiting for older readers to finish before it deletes anything. `to` is
  // the compaction revision, and `gate` expires when those readers' ReadViews are gone. A later
  // Compact() call does not update these fields. If it did, new readers would keep extending the
  // wait.
  struct WaitingJob {
    int64_t to = 0;
    std::weak_ptr<const PublishedState> gate;
    int64_t logical_bytes = 0;  // The value of totals.logical_bytes when the wait began.
  };
  std::optional<WaitingJob> waiting_job;
  // The total size of the index nodes that writes have replaced by copies. Readers that wait for a
  // slow client (HeldViews) may still pin those old nodes. When the total exceeds
  // Options::held_view_bytes_max, Publish() makes those readers release the nodes and resets the
  // total.
  size_t replaced_since_drop = 0;
};

// Returns the space that the range occupies in the index at `root`. Defined in view.cc.
Usage UsageOfRange(const Node* root, KeyRange range);
// Returns the number of live keys in the range at the newest revision. Defined in view.cc.
int64_t CountLive(const PublishedState& version, KeyRange range);
// Returns the number of keys in `range` that a read at `revision` sees, or the error of `control`.
// The time depends on how many of those keys have changed since, so that the later pages of a list
// need no scan.
StatusOr<int64_t> CountAt(const PublishedState& version,
                          KeyRange range,
                          int64_t revision,
                          const WorkControl& control);

// A scan of the index asks its WorkControl whether to go on after this many keys.
inline constexpr size_t kKeysPerCheck = 4096;

// A key in the index, and the version of it that a read sees.
struct RangeItem {
  const KeyRecord* key;
  KeyVersion version;
};
// Returns `key` as a read at `point` sees it. REQUIRES: `key` is in the index and exists at `point`.
RangeItem ItemAt(const KeyRecord* key, Revision point);

// The keys that a range request selects, after filtering, sorting and limiting.
struct Selection {
  std::vector<const KeyRecord*> keys;
  int64_t count = 0;
  bool more = false;
};
// A callback that sets records[i] to the encoded key-value of items[i]. Select() calls it only to sort
// by value.
using RecordReader =
    std::function<Status(std::span<const RangeItem> items, std::span<Buffer> records)>;
// Selects the keys of `request` from the given state. Defined in select.cc.
// A long scan calls control.Check(), whose argument is the memory that Select() is about to allocate.
// REQUIRES: request.revision has passed ReadView::CheckRevision().
StatusOr<Selection> Select(const PublishedState& version,
                           const RangeRequest& request,
                           const RecordReader& read,
                           const WorkControl& control = {});
// Returns the key-value for a keys_only response: all fields except the value. The lease ID is
// included, as in etcd 3.6, although etcd 3.7 omits it. Some clients that implement locks depend on
// that field.
Record KeyFields(const RangeItem& item);
// Returns KeyFields(item) as an encoded mvccpb.KeyValue.
Buffer WithoutValue(const RangeItem& item);

}  // namespace mainstay::mvcc
