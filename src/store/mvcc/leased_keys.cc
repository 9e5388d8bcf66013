#include "store/mvcc/leased_keys.h"

#include <algorithm>

#include "base/common/check.h"

namespace mainstay::mvcc {
namespace {

// The memory for a lease that has keys, and for each of its keys in a B-tree that is half full.
constexpr int64_t kKeySetBytes = 128, kSlotBytes = 16;
// List() releases the lock after it has copied this much.
constexpr size_t kListedBytesPerLock = 64 << 10;

LeaseId LeaseOf(const KeyRecord* record) {
  return LeaseId(record != nullptr && record->live() && record->newest.has_lease()
                     ? record->newest.Unpack().lease
                     : 0);
}

}  // namespace

void LeasedKeys::Replace(const KeyRecord* before, const KeyRecord* after) {
  const LeaseId from = LeaseOf(before);
  const LeaseId to = LeaseOf(after);
  if (from == LeaseId(0) && to == LeaseId(0)) {
    return;
  }
  MutexLock lock(mu_);
  if (from != LeaseId(0)) {
    Keys& keys = leases_[from];
    const auto slot = keys.slots.find(before->key());
    MS_CHECK(slot != keys.slots.end() && slot->record == before);  // I1
    if (from == to) {
      slot->record = after;
      return;
    }
    keys.slots.erase(slot);
    keys.key_bytes -= std::ssize(before->key());
    keys.changed_at = after != nullptr ? after->newest.mod : keys.changed_at;
    memory_bytes_ -= kSlotBytes;
    if (keys.slots.empty()) {
      emptied_at_[EmptiedSlotOf(from)] = keys.changed_at;
      leases_.erase(from);
      memory_bytes_ -= kKeySetBytes;
    }
  }
  if (to != LeaseId(0)) {
    Keys& keys = leases_[to];
    memory_bytes_ += kSlotBytes + (keys.slots.empty() ? kKeySetBytes : 0);
    keys.slots.insert(keys.slots.end(), Slot{after});  // Startup adds the keys in order.
    keys.key_bytes += std::ssize(after->key());
    keys.changed_at = std::max(keys.changed_at, after->newest.mod);
  }
}

const KeyRecord* LeasedKeys::First(LeaseId lease) const {
  MutexLock lock(mu_);
  const auto found = leases_.find(lease);
  return found != leases_.end() ? found->second.slots.begin()->record : nullptr;
}

bool LeasedKeys::ChangedAfter(LeaseId lease, int64_t revision) const {
  MutexLock lock(mu_);
  const auto found = leases_.find(lease);
  return (found != leases_.end() ? found->second.changed_at : emptied_at_[EmptiedSlotOf(lease)]) >
         revision;
}

Usage LeasedKeys::UsageOf(LeaseId lease) const {
  MutexLock lock(mu_);
  const auto found = leases_.find(lease);
  if (found == leases_.end()) {
    return {};
  }
  return {.keys = std::ssize(found->second.slots), .key_bytes = found->second.key_bytes};
}

std::vector<std::string> LeasedKeys::List(LeaseId lease,
                                          std::string_view from,
                                          size_t bytes_max) const {
  std::vector<std::string> out;
  for (size_t bytes = 0; bytes < bytes_max;) {
    MutexLock lock(mu_);
    const auto found = leases_.find(lease);
    if (found == leases_.end()) {
      break;
    }
    const auto& slots = found->second.slots;
    auto slot =
        out.empty() ? slots.lower_bound(from) : slots.upper_bound(std::string_view(out.back()));
    for (const size_t end = std::min(bytes_max, bytes + kListedBytesPerLock); bytes < end; ++slot) {
      if (slot == slots.end()) {
        return out;
      }
      bytes += sizeof(std::string) + out.emplace_back(slot->record->key()).size();
    }
  }
  return out;
}

}  // namespace mainstay::mvcc
