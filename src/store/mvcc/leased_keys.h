// LeasedKeys finds the keys that are attached to a lease. It points into the key index, so it holds no
// second copy of a key. Unlike a ReadView, it always shows the newest state, including the batch that
// the apply thread is building.
//
// Invariants  I1 A lease has exactly the keys whose newest version names it.
// Threads     Only the apply thread calls Replace(), First() and memory_bytes(). The other methods are
//             thread-safe. No method holds the lock for a time that grows with the number of keys.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/btree_set.h"

#include "base/common/mutex.h"
#include "base/common/types.h"
#include "store/mvcc/key_record.h"

namespace mainstay::mvcc {

class LeasedKeys {
 public:
  // Records that `after` replaces `before` in the index. Either may be null. Call this method before
  // `before` is freed.
  void Replace(const KeyRecord* before, const KeyRecord* after);
  // Returns the record of the lease's lowest key, or null if the lease has no key.
  const KeyRecord* First(LeaseId lease) const;
  // Returns the memory that this object uses, in bytes.
  int64_t memory_bytes() const { return memory_bytes_; }

  // Returns true if a write after `revision` may have attached a key to the lease or detached one. If not,
  // the results of earlier calls for that lease are those of `revision`.
  bool ChangedAfter(LeaseId lease, int64_t revision) const;
  // Implements Store::UsageOfLease().
  Usage UsageOf(LeaseId lease) const;
  // Implements Store::KeysOfLease().
  std::vector<std::string> List(LeaseId lease, std::string_view from, size_t bytes_max) const;

 private:
  struct Slot {
    mutable const KeyRecord* record;  // Another record of the same key may take its place.
  };
  struct ByKey {
    using is_transparent = void;
    static std::string_view KeyOf(std::string_view key) { return key; }
    static std::string_view KeyOf(Slot slot) { return slot.record->key(); }
    bool operator()(const auto& a, const auto& b) const { return KeyOf(a) < KeyOf(b); }
  };
  struct Keys {
    absl::btree_set<Slot, ByKey> slots;
    int64_t key_bytes = 0;
    int64_t changed_at = 0;  // The newest revision that has attached or detached a key.
  };
  static constexpr size_t kEmptiedSlots =
      1021;  // A prime number spreads the IDs that clients choose.
  static size_t EmptiedSlotOf(LeaseId lease) {
    return static_cast<uint64_t>(lease.value()) % kEmptiedSlots;
  }

  int64_t memory_bytes_ = 0;
  mutable Mutex mu_;
  std::map<LeaseId, Keys> leases_ ABSL_GUARDED_BY(mu_);  // Only the leases that have keys.
  // The newest revision at which a lease lost its last key. Several leases share each slot.
  std::array<int64_t, kEmptiedSlots> emptied_at_ ABSL_GUARDED_BY(mu_) = {};
};

}  // namespace mainstay::mvcc
