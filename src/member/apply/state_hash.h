// server::StateHash: a running sum over everything that applied entries changed, so that members
// can tell within a second whether they still hold the same state, and who is wrong if they do not.
//
// Each entry has a digest of its id and of the rows that it wrote; the sum grows by it. Members
// compare how much their sums grew between two indexes, never the sums themselves: a store that
// came as a snapshot, from a stock etcd or from an older version begins anywhere, and is comparable
// from its next common sample on. Sums are kept at indexes that all members choose alike: the
// newest multiples of 1, 64, 4096, ...
//
// Invariants  I1 members that applied the same entries to the same state have sums that grew alike,
//                however their batches were cut, and over restarts and installed snapshots.
//             I2 what members may rightly differ in is left out: when old rows are removed, and the
//                TTL of leases, which each raises to its own minimum.
// Threads     One at a time: "apply", which gives others copies.
// Limits      kLevels x kSlots samples.
// Sources     docs/on-disk-format.md for what is kept in the store, docs/peer-protocol.md for what
//             is reported.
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

// How far a sum had grown when the entry at `index` was applied.
struct HashSample {
  Index index;
  uint64_t sum = 0;
  friend bool operator==(const HashSample&, const HashSample&) = default;
};
using HashSamples = std::vector<HashSample>;  // by index, ascending

class StateHash {
 public:
  // To be raised with every change of the digest, and of what applying an entry writes: members of
  // different versions are not compared.
  static constexpr uint64_t kVersion = 1;

  StateHash() : StateHash(backend::AppliedPosition{}) {}
  // Goes on from what a store knows; from an unknown sum if it knows nothing, or another version.
  explicit StateHash(const backend::AppliedPosition& found);

  // The entry `id` was applied, and wrote what `batch` holds from change number `from` on.
  void Add(raft::EntryId id, const backend::WriteBatch& batch, size_t from);
  // What was before the last entry is not to be compared any more. Must happen at the same entry
  // everywhere.
  void Forget();

  // What the store keeps with its applied mark.
  backend::AppliedMetadata metadata() const;
  HashSamples samples() const;

 private:
  static constexpr size_t kLevels = 6;
  static constexpr int kLevelBits = 6;
  static constexpr size_t kSlots = 8;
  // Levels whose newest sample is kept in the store.
  static constexpr size_t kKeptFrom = 2;

  void Note();
  // Of the newest multiples of 64^level: that of `number * 64^level` stands in slot number %
  // kSlots. 0: not known. Sums begin at 1, and by chance one in 2^64 is passed over.
  std::array<std::array<uint64_t, kSlots>, kLevels> sums_{};
  Index last_;
  uint64_t sum_ = 1;
};

// What members tell each other of their state.
struct StateFacts {
  HashSamples samples{};
  // HashKV at the newest compactions (compaction_hashes.h): it covers what no entry has touched
  // since.
  std::vector<mvcc::ReadView::KvHash> compactions{};
};
std::string EncodeFacts(const StateFacts& facts);
// nullopt for bytes that are none, or of another version.
std::optional<StateFacts> DecodeFacts(std::string_view bytes);

struct HashReport {
  MemberId member;
  bool votes = true;  // a learner is judged, and counts for nothing
  StateFacts facts{};
};

// Who holds another state than the majority.
struct HashVerdict {
  enum class Kind : uint8_t {
    kSame,       // all that can be compared
    kFound,      // `wrong` differ from `quorum` voters that agree with each other
    kUndecided,  // members differ, and no side has a quorum
  };
  Kind kind = Kind::kSame;
  std::vector<MemberId> wrong{};
  // The first place where they do: behind `after`, up to `to`.
  Index after{};
  Index to{};
};
HashVerdict JudgeHashes(std::span<const HashReport> reports, size_t quorum);
// The revision of a compaction at which `own` hashed to something else than a quorum of the others,
// who agree.
std::optional<int64_t> OutvotedAtCompaction(const StateFacts& own,
                                            std::span<const HashReport> others,
                                            size_t quorum);

}  // namespace mainstay::server
