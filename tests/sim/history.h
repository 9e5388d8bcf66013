// sim::History: what the cluster has committed, as its members' stores were told it. The first
// member that writes a revision or an applied index says what it is; every other must agree.
//
// Role     Fed by CheckedStore with each batch before the store has it. The checkers of clients,
//          watches and leases hold their answers against it.
// Limits   Keeps every version of every key of the run.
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
#include "tests/sim/world.h"

namespace mainstay::sim {

struct Change {
  std::string key;
  bool tombstone = false;
  int64_t create = 0;
  int64_t version = 0;
  int64_t lease = 0;
  std::string value;
  friend bool operator==(const Change&, const Change&) = default;
};

struct Commit {
  std::vector<Change> changes;
  uint64_t hash = 0;  // of the rows
  Index index;        // of the batch that first held it: its entry is at or before this
  MonoTime first_seen{0};
};

class History {
 public:
  explicit History(World& world) : world_(world) {}

  // What one store holds, as far as the others must hold the same.
  struct Replica {
    int node = 0;
    bool loads = false;  // a snapshot, until its last batch says at which index it stands
    std::unordered_map<std::string, int64_t> loaded;  // the newest revision of each key
    int64_t revision = 1;
    backend::AppliedPosition position;
    std::unordered_map<std::string, uint64_t> entry_hashes;  // hash of each row beside the keys
    uint64_t state = 0;                                    // their sum
  };
  // `reader` moves on. A difference is a violation.
  void OnWrite(const backend::WriteBatch& batch, backend::AppliedPosition position, Replica* replica);
  // A store that was found on the disk must be as all were at its mark. `from_snapshot`: if it is
  // new, a snapshot will be loaded into it.
  Replica OnOpen(int node, const backend::Backend& store, bool from_snapshot);

  // `reader` is used until Unregister(): what differs is named by comparing with the others.
  void Register(const Replica& replica) { replicas_.push_back(&replica); }
  void Unregister(const Replica& replica) { std::erase(replicas_, &replica); }

  // `then` hears of every new revision, once.
  void OnCommit(std::function<void(int64_t revision, const Commit&)> then) {
    on_commit_.push_back(std::move(then));
  }

  // Of the newest revision that some member has applied.
  int64_t revision() const { return first_revision_ + static_cast<int64_t>(commits_.size()) - 1; }
  // The compaction watermark that some member has applied; -1: none.
  int64_t compacted() const { return compacted_; }
  // REQUIRES: 1 < revision <= revision().
  const Commit& commit(int64_t revision) const {
    return commits_[static_cast<size_t>(revision - first_revision_)];
  }
  // The newest change of `key` up to `at`, and its revision; null if there was none.
  struct Version {
    int64_t revision = 0;
    const Change* change = nullptr;
    bool live() const { return change != nullptr && !change->tombstone; }
  };
  Version Find(std::string_view key, int64_t at) const;
  // Live keys of [key, end) in order; `end` as in etcd's ranges.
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
  void Add(int64_t revision, Commit&& commit);
  // The end of a batch that moved the applied index.
  void Compare(const Replica& replica);
  std::string Differences(const Replica& replica) const;
  void TakeCommit(int64_t revision, Commit&& commit, Index index, Replica* replica);
  // From a snapshot: what compaction took is not in it.
  void CheckLoaded(int64_t revision, const Commit& loaded, int node);
  // All of it is in: nothing that lives may be missing.
  void FinishLoading(backend::AppliedPosition position, Replica* replica);

  World& world_;
  std::vector<std::function<void(int64_t, const Commit&)>> on_commit_;
  const int64_t first_revision_ = 2;
  std::vector<const Replica*> replicas_;
  std::vector<Commit> commits_;
  int64_t compacted_ = -1;
  std::map<std::string, std::vector<ChangeRef>, std::less<>> keys_;
  std::unordered_map<uint64_t, Applied> applied_;  // by index, where a batch ended
};

// True if `key` is in etcd's range.
bool InRange(std::string_view key, std::string_view from, std::string_view end);

}  // namespace mainstay::sim
