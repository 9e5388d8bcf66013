// History records everything that the simulated cluster has committed, and is the reference for the
// simulator's checks. The first member to write a revision or reach an applied index defines its
// content. Any member that later differs causes a violation.
//
// Role        CheckedStore passes each write batch to OnWrite() before the store applies it. The
//             simulated clients compare their responses with the History.
// Limits      The History keeps every version of every key until the run ends.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/common/types.h"
#include "store/backend/backend.h"
#include "store/mvcc/store.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// One put or delete of a key.
struct Change {
  std::string key;
  bool tombstone = false;
  int64_t create = 0;
  int64_t version = 0;
  int64_t lease = 0;
  std::string value;
  friend bool operator==(const Change&, const Change&) = default;
};

// The changes of one revision.
struct Commit {
  std::vector<Change> changes;
  uint64_t hash = 0;  // A hash of the keys and values that this revision wrote to the backend.
  Index index;  // The applied Raft index of the first write batch that contained this revision.
  MonoTime first_seen{0};
};

class History {
 public:
  explicit History(World& world) : world_(world) {}

  // The part of one member's store that must match the other members.
  struct Replica {
    int node = 0;
    bool loads = false;  // True while the store is loading a snapshot.
    // For each key that has been loaded from the snapshot so far, its newest revision.
    std::unordered_map<std::string, int64_t> loaded;
    std::optional<int64_t> differs_at{};  // A loaded revision that contradicts the history.
    int64_t revision = 1;
    backend::AppliedPosition position;
    // The hash of each backend entry outside the key-value history, such as leases and members.
    std::unordered_map<std::string, uint64_t> entry_hashes;
    uint64_t state = 0;  // The sum of `entry_hashes`.
    int64_t leases = 0;
    // The revisions of the newest compactions that the store has begun and finished, or -1.
    int64_t compaction_begun = -1, compaction_finished = -1;
  };
  // Applies `batch` to `replica`, and reports a violation if the result differs from other members.
  void OnWrite(const backend::WriteBatch& batch,
               backend::AppliedPosition position,
               Replica* replica);
  // Returns the state of a store that a member has just opened, and checks it against the state
  // that was recorded at the same applied index. `from_snapshot` is true if an empty store is about
  // to be filled from a snapshot.
  Replica OnOpen(int node, const backend::Backend& store, bool from_snapshot);
  // Reads every version that has not been compacted from the store of member `node`. Reports a
  // violation if a version is unreadable, missing or different.
  void CheckStore(int node, const mvcc::ReadView& view);

  // Registers `replica` until Unregister() is called. When stores diverge, the History compares the
  // registered replicas so that its error message can name the differing entries.
  void Register(const Replica& replica) { replicas_.push_back(&replica); }
  void Unregister(const Replica& replica) { std::erase(replicas_, &replica); }
  // Returns the replica of the member on `node`, or null unless it has exactly one open store.
  const Replica* OnlyReplicaOf(int node) const;

  // Sets a callback that is called when compacted() has advanced.
  void OnCompaction(std::function<void(int64_t revision)> then) {
    on_compaction_ = std::move(then);
  }
  // Sets a callback that is called whenever a member's applied index has advanced.
  void OnApplied(std::function<void(backend::AppliedPosition)> then) {
    on_applied_ = std::move(then);
  }
  // Registers a callback that is called once for each new revision.
  void OnCommit(std::function<void(int64_t revision, const Commit&)> then) {
    on_commit_.push_back(std::move(then));
  }

  // Returns the newest revision that any member has applied.
  int64_t revision() const { return first_revision_ + static_cast<int64_t>(commits_.size()) - 1; }
  // Returns true if a write batch of some member has ended at the applied index `index`.
  bool EndsBatch(Index index) const { return applied_.contains(index.value()); }
  // Returns the highest compaction revision that any member has applied, or -1 if there is none.
  int64_t compacted() const { return compacted_; }
  // Returns the highest number of leases that any member has had.
  int64_t leases_max() const { return leases_max_; }
  // Returns the changes of `revision`. REQUIRES: 1 < revision <= revision().
  const Commit& commit(int64_t revision) const {
    return commits_[static_cast<size_t>(revision - first_revision_)];
  }
  // A put or delete of a key, with the revision at which it happened. `change` is null if the key
  // has never been written.
  struct Version {
    int64_t revision = 0;
    const Change* change = nullptr;
    bool live() const { return change != nullptr && !change->tombstone; }
    // Returns true if this version is a put, and the encoded key-value `record` equals it.
    bool Matches(const Buffer& record) const;
  };
  // Returns the newest change of `key` at or before revision `at`.
  Version Find(std::string_view key, int64_t at) const;
  // Returns the keys in [key, end) that exist at revision `at`, in order. `end` works like etcd's
  // range_end.
  std::vector<Version> Range(std::string_view key, std::string_view end, int64_t at) const;

 private:
  struct ChangeRef {
    int64_t revision;
    uint32_t change;
  };
  struct Applied {
    Term term;
    int64_t revision = 0;
    uint64_t state = 0;
  };
  // Checks one range of CheckStore() at revision `at`.
  void CheckRange(
      int node, const mvcc::ReadView& view, std::string_view key, std::string_view end, int64_t at);
  void Add(int64_t revision, Commit&& commit);
  // Checks that `replica` has the same state as the first member that reached the same applied
  // index.
  void Compare(const Replica& replica);
  std::string Differences(const Replica& replica) const;
  void TakeCommit(int64_t revision, Commit&& commit, Index index, Replica* replica);
  // Checks one revision that member `node` has loaded from a snapshot. It must match the recorded
  // revision, apart from changes that a compaction has removed.
  void CheckLoaded(int64_t revision, const Commit& loaded, Replica* replica);
  // Checks that a fully loaded snapshot contains the current version of every live key.
  void FinishLoading(backend::AppliedPosition position, Replica* replica);

  World& world_;
  std::vector<std::function<void(int64_t, const Commit&)>> on_commit_;
  const int64_t first_revision_ = 2;
  std::vector<const Replica*> replicas_;
  std::vector<Commit> commits_;
  int64_t compacted_ = -1;
  int64_t leases_max_ = 0;
  std::function<void(int64_t)> on_compaction_;
  std::function<void(backend::AppliedPosition)> on_applied_;
  std::map<std::string, std::vector<ChangeRef>, std::less<>> keys_;
  // The expected state at each applied index. The first member whose write batch ends at an index
  // defines that state.
  std::unordered_map<uint64_t, Applied> applied_;
};

// Returns true if `key` is in [from, end), where `end` works like etcd's range_end.
bool InRange(std::string_view key, std::string_view from, std::string_view end);

}  // namespace mainstay::sim
