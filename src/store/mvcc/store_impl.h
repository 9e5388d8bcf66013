// The inside of Store, shared by the files that implement it.
#pragma once

#include <algorithm>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "store/mvcc/index_checkpoint.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "store/mvcc/published_state.h"

namespace mainstay::mvcc {

// The records of the running batch, which the backend does not have yet. Revisions only grow.
class BatchRecords {
 public:
  void Add(Revision revision, Buffer record) { records_.push_back({revision, std::move(record)}); }
  // Null if it is from before this batch.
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

  // ---- the index
  void AddVersion(const Position& position, std::string_view key, const KeyVersion& version);
  // Drops `first` and all older versions of the key at `position`.
  void DropVersions(const Position& position, const VersionInfo* first);
  std::shared_ptr<PublishedState> State() const;

  // open.cc
  Status LoadIndex();
  Status UseIndexCheckpoint(CheckpointPosition* from);
  Status ReplayRemovals(uint64_t from);
  Status ReplayRevisions(const CheckpointPosition& from);

  // ---- one write transaction: changes share a main revision, taken at the first change
  struct Txn {
    int64_t main = 0;  // 0: nothing changed yet
    int64_t sub = 0;
    uint64_t record_bytes = 0;  // what its ranges and deletes found
  };
  int64_t Seen(const Txn& txn) const { return txn.main != 0 ? txn.main : revision; }
  Revision NextRevision(Txn* txn);
  void Finish(Txn* txn, WriteContext& context);

  // A txn usually compares a key and then writes it. The hint saves the second search.
  Position Find(std::string_view key) { return last_found = tree.Find(key, last_found); }
  void PutKey(Txn* txn,
              const Position& position,
              std::string_view key,
              std::string_view value,
              LeaseId lease,
              WriteContext& context);
  void DeleteKey(Txn* txn, const KeyRecord* record, WriteContext& context);
  // Replaces or inserts the key's record with one more version on top, and writes its rows.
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
  RangeResult DeferRange(std::shared_ptr<PublishedState> seen, const RangeRequest& request);

  // txn.cc
  bool Holds(const Compare& compare);
  bool HoldsFor(const Compare& compare, const KeyRecord* record);
  struct Path;  // the outcome of every compare on the way
  bool Evaluate(const TxnRequest& request, Path* path);
  Error Validate(const TxnRequest& request, const Path& path, const WriteContext& context);
  void Execute(
      Txn* txn, const TxnRequest& request, const Path& path, WriteContext& context, TxnResult* out);

  // For watchers: a change that replaced `old`, with the record that they are to see.
  void RecordEvent(Event::Type type, Buffer kv, const KeyRecord* old);
  // Gives the events the replaced records that are in memory.
  void FillPredecessors();
  // Empty if it cannot be read; Finish() then invalidates the batch.
  Buffer Record(const VersionInfo& version);
  std::vector<const KeyRecord*> LiveRecords(KeyRange range);

  // compaction.cc
  bool ReadersAllowRemoval();
  void CompactKey(std::string_view key,
                  int64_t at,
                  backend::WriteBatch& batch,
                  std::string* removals);
  void AddRemovalEntry(std::string_view removals, backend::WriteBatch& batch);

  backend::Backend& backend;
  const Options options;
  std::shared_ptr<const Shared> shared;

  // Owned by "apply".
  TreeEditor tree;
  Position last_found;
  Garbage garbage;
  int64_t revision = 1;
  int64_t compact_revision = -1;
  IndexTotals totals;
  uint64_t first_removal = 0;  // the number of the oldest removal row
  Status read_failure;
  BufferArena arena;
  BatchRecords batch_records;
  bool keeps_events = true;
  std::vector<EventBatch> events;
  std::vector<Revision> predecessors;  // of each event; {0, 0}: none
  Counts counts;
  int64_t entries_removed = 0;

  // Compaction: done up to `finished`; the present job goes to `job_to` and stands at `job`.
  int64_t finished = -1;
  int64_t job_to = -1;
  std::unique_ptr<backend::Iterator> job;
  std::weak_ptr<PublishedState> published;   // what readers see now; the Store keeps it alive
  std::weak_ptr<const PublishedState> gate;  // the last version of before the newest Compact()
  // The next job, while it waits for readers. Later compactions do not change it. Otherwise readers
  // that overlap could keep every job from starting.
  struct WaitingJob {
    int64_t to = 0;
    std::weak_ptr<const PublishedState> gate;
    int64_t logical_bytes = 0;  // when the wait began
  };
  std::optional<WaitingJob> waiting_job;
  size_t replaced_since_drop = 0;  // bytes, since the last HeldViews::DropVersions()
};

// view.cc: live keys in the range, at the newest revision.
int64_t CountLive(const PublishedState& version, KeyRange range);

// select.cc: what a range request selects from a version.
struct Selection {
  struct Item {
    const KeyRecord* key;
    const VersionInfo* version;
  };
  std::vector<Item> items;
  int64_t count = 0;
  bool more = false;
};
using RecordReader = std::function<StatusOr<Buffer>(const VersionInfo&)>;
// REQUIRES: the revision was checked. `at` as in the request (<= 0: newest).
StatusOr<Selection> Select(const PublishedState& version,
                           const RangeRequest& request,
                           const RecordReader& read);
// The fields of a keys_only answer: all but the value. etcd 3.7 drops the lease too; 3.6 did not,
// and lock clients depend on it.
Record KeyFields(const Selection::Item& item);
Buffer WithoutValue(const Selection::Item& item);

}  // namespace mainstay::mvcc
