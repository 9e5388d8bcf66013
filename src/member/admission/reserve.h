// A full store refuses ordinary puts, but Kubernetes fails unless it can renew its Leases and
// delete objects. These vital writes use the reserve, which is space on top of the limit. Each kind
// of vital write (VitalKind, such as renewals or deletion steps) has its own part of it, so that a
// flood of one kind cannot stop the others. ReservePart is the account of one part on one member.
//
// A write takes two kinds of space. Its "history" is the part that only replaces the key's previous
// version, and that a compaction gives back. Its "growth" is what it adds to the live data, which
// stays taken until that data is deleted.
//
// A write must leave free a quarter of what each level of its key (key_levels.h) has taken. A flood
// therefore stops before the part is used up, and the keys outside its directory can still be
// written.
//
// Invariants  I1 Writes that stay within RoomFor() take at most the part's size, however many keys
//                they use. A budget for each key would let a client grow the store without limit.
//             I2 The account depends only on this member's own writes. Tombstones, a lowered quota
//                and the writes of other members cannot use it up.
// Threads     The class is not thread-safe.
// Limits      The account is in memory, so it starts anew after a restart.
#pragma once

#include <cstdint>
#include <deque>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"

#include "member/request/space_claim.h"

namespace mainstay::member {

class ReservePart {
 public:
  // Returns how many bytes a write to `key` may take from a part of `size` bytes.
  int64_t RoomFor(std::string_view key, int64_t size) const;
  // Records a write that is proposed while the store is at `revision`.
  void Take(const SpaceClaim& claim, int64_t revision);
  // Gives back what the writes up to the compacted `revision` have taken, except for the live bytes
  // that they added. `grown` is how much the store's live data has really grown. The writes keep no
  // more than that, because some have failed or have been deleted since.
  void Release(int64_t revision, int64_t grown);

  // Returns the bytes that compactions can give back, with `grown` as above.
  int64_t ReleasableBytes(int64_t grown) const;
  // Returns the revision of the oldest write. REQUIRES: ReleasableBytes() > 0.
  int64_t oldest_revision() const { return writes_.front().revision; }
  // Returns the revision whose compaction gives back half of the writes. Compacting no further
  // leaves the newest history to the watchers.
  // REQUIRES: ReleasableBytes() > 0.
  int64_t median_revision() const { return writes_[writes_.size() / 2].revision; }

 private:
  using Levels = absl::InlinedVector<size_t, 5>;  // The hashes of a key's levels.
  struct Account {
    void Add(const Levels& levels, int64_t bytes);
    int64_t Of(size_t level) const;
    int64_t total = 0;
    absl::flat_hash_map<size_t, int64_t> by_level;
  };
  struct Write {
    Levels levels;
    int64_t revision;
    int64_t history_bytes;
    int64_t growth_bytes;
  };
  static Levels HashLevels(std::string_view key);

  Account history_;
  Account growth_;
  std::deque<Write> writes_;        // The writes that are not compacted yet, oldest first.
  int64_t uncompacted_growth_ = 0;  // Their share of `growth_`.
};

}  // namespace mainstay::member
