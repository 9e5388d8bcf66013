// StateHash is a running checksum of all changes made by applied Raft entries. By comparing it,
// members detect within about a second that their states have diverged, and which member is wrong.
//
// Each Raft entry has a digest of its index, its term and the backend entries that it wrote. The
// digests are added to a 64-bit sum. A sample is the value of that sum at one Raft index. All
// members take samples at the same indexes: the most recent multiples of 1, 64, 4096 and so on.
//
// Members compare how much their sums grew between two samples, and never the sums themselves. A
// store that came from a snapshot, from etcd or from an older version starts with an arbitrary sum,
// and can be compared from its first common sample onward.
//
// Invariants  I1 If members apply the same entries to the same state, their sums grow by the same
//                amount. Batch boundaries, restarts and installed snapshots do not affect this.
//             I2 The digest omits what may legitimately differ between members: when compacted
//                revisions are removed, and lease TTLs, which each member raises to its own
//                minimum.
// Threads     StateHash is not thread-safe. The apply thread owns it and gives copies to other
//             threads.
// Limits      It holds at most kLevels x kSlots samples.
// Sources     docs/internals/on-disk-format.md describes what is stored, and
//             docs/internals/peer-protocol.md describes what is sent to peers.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/types.h"
#include "raft/types.h"
#include "store/backend/backend.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

// The value of the running sum after the entry at `index` was applied.
struct HashSample {
  Index index;
  uint64_t sum = 0;
  friend bool operator==(const HashSample&, const HashSample&) = default;
};
using HashSamples = std::vector<HashSample>;  // Sorted by ascending index.

class StateHash {
 public:
  // Increment this whenever the digest changes, or the backend entries that a request writes
  // change. Members with different hash versions are not compared.
  static constexpr uint64_t kVersion = 1;

  StateHash() : StateHash(backend::AppliedPosition{}) {}
  // Resumes from the state stored with the applied position `found`. Starts a new sum if no state
  // is stored or its version differs.
  explicit StateHash(const backend::AppliedPosition& found);

  // Adds the digest of the applied Raft entry `id`. That entry's changes are those in `batch` from
  // position `from` to the end.
  void Add(raft::EntryId id, const backend::WriteBatch& batch, size_t from);
  // Discards all samples before the last entry, so that earlier differences are no longer detected.
  // All members must call this at the same entry.
  void Forget();

  // Returns the state to store with the applied position, from which the constructor can resume.
  backend::AppliedMetadata metadata() const;
  // Returns all known samples.
  HashSamples samples() const;

 private:
  static constexpr size_t kLevels = 6;
  static constexpr int kLevelBits = 6;
  static constexpr size_t kSlots = 8;
  // The lowest level whose newest sample is stored by metadata().
  static constexpr size_t kKeptFrom = 2;

  // Stores the current sum in every level for which `last_` is a sampling index.
  void RecordSample();
  // The sample at index `n * 64^level` is in sums_[level][n % kSlots]. The value 0 means unknown.
  // Sums start at 1, and a sum that happens to be 0 (a chance of 1 in 2^64) is just not compared.
  std::array<std::array<uint64_t, kSlots>, kLevels> sums_{};
  Index last_;
  uint64_t sum_ = 1;
};

// The hashes that a member reports to its peers.
struct HashSummary {
  HashSamples samples{};
  // The HashKV results at the most recent compactions (see compaction_hashes.h). Unlike the
  // samples, they also cover data that no recent entry has written.
  std::vector<mvcc::ReadView::KvHash> compactions{};
};
// Serializes `summary` for the peer protocol.
std::string EncodeHashSummary(const HashSummary& summary);
// Parses the result of EncodeHashSummary(). Returns nullopt if it is malformed or has another hash
// version.
std::optional<HashSummary> DecodeHashSummary(std::string_view bytes);

// One member's hashes, as input to a comparison.
struct HashReport {
  MemberId member;
  bool votes = true;  // False for a learner, which is checked but does not count toward a quorum.
  HashSummary summary{};
};

// The result of comparing the members' state hashes.
struct HashVerdict {
  enum class Kind : uint8_t {
    kSame,  // No difference was found among the comparable samples.
    kFound,  // The members in `wrong` differ from a quorum of voters that agree.
    kUndecided,  // The members differ, and no group of them has a quorum.
  };
  Kind kind = Kind::kSame;
  std::vector<MemberId> wrong{};
  // The first range of Raft indexes in which the members differ: (after, to].
  Index after{};
  Index to{};
};
// Compares the samples in `reports`. `quorum` is the number of voters that form a majority.
HashVerdict CompareStateHashes(std::span<const HashReport> reports, size_t quorum);
// Returns the revision of a compaction at which a quorum of the other voters agree on a hash that
// differs from the hash in `own`. Returns nullopt if there is no such compaction.
std::optional<int64_t> OutvotedAtCompaction(const HashSummary& own,
                                            std::span<const HashReport> others,
                                            size_t quorum);

}  // namespace mainstay::server
