// SpaceClaim summarizes the space that a client's write needs. It has a fixed size, so the raft
// thread can decide on any write in constant time. WriteExaminer creates the claims, and SpaceGate
// judges them. Both are in member/admission.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

namespace mainstay::member {

// The kinds of writes that keep working in a full store. Kubernetes needs them to keep its leaders
// and its nodes, and to delete objects. Each kind has its own part of the reserve, so that a flood
// of one kind cannot lock out another. A write with several kinds of puts counts as the last of
// them. The order is by importance, so a transaction cannot get a better reserve by adding one
// critical put. A "renewal" is a put that rewrites a key, as for a Kubernetes Lease object. It is
// not a LeaseKeepAlive.
enum class VitalKind : uint8_t {
  kCriticalRenewal,   // A small update of a key with Protection::kCritical.
  kCriticalCreation,  // The creation of such a key with a small value.
  kRenewal,           // A small update of any other protected key.
  kProtected,         // Any other put to a protected key.
  kDeletion,          // An update that may be a step toward deleting its key.
};
inline constexpr size_t kVitalKinds = 5;

// All sizes are logical bytes (see mvcc::Usage).
struct SpaceClaim {
  int64_t bytes = 0;  // What the puts add to the store. It is 0 if the write has no put.
  // The part of `bytes` that no compaction will free, and that stays charged to the reserve. It is
  // known only for a vital write.
  int64_t growth = 0;
  // How much larger than `bytes` the write can become. A put with ignore_value copies whatever
  // value its key has when the put is applied.
  int64_t uncertain_bytes = 0;
  // The size of the store when the write was examined. The store's growth since then is the
  // estimate of how much of `uncertain_bytes` has become real.
  int64_t store_bytes = 0;
  std::string_view key = {};  // The key of the largest put. It points into the write's Raft entry.
  std::optional<VitalKind> vital = {};
  // An estimate of the tombstones that the deletes add. It is known only while disk space is short.
  int64_t tombstone_bytes = 0;
  // The memory that the puts add to the key index, and the part of it that no compaction will free.
  int64_t memory = 0, memory_growth = 0;
  bool goes_first = false;  // True if the write may overtake others under overload.
};

}  // namespace mainstay::member
