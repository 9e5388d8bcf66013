// The replicated set of active alarms (NOSPACE and CORRUPT). An active alarm makes the cluster
// reject certain writes, as in etcd.
//
// Role        The applier changes the set. Every other part of the member only reads it.
// Threads     Load(), Clear(), Activate() and Deactivate() run on the apply thread or during
//             startup. The const methods are thread-safe.
// Sources     The alarms are stored in etcd's bucket "alarm". Each key is an encoded
//             etcdserverpb.AlarmMember, and each value is empty.
#pragma once

#include <atomic>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "member/request/reply.h"

namespace mainstay::backend {
class WriteBatch;
}

namespace mainstay::member {

inline constexpr std::string_view kAlarmBucket = "alarm";

class Alarms {
 public:
  explicit Alarms(MetricRegistry& metrics) : metrics_(metrics) {}

  // Removes all alarms from memory without changing the backend.
  void Clear();
  // Adds the alarm stored under `key` in the alarm bucket. Returns DataLoss if the key is not an
  // encoded AlarmMember.
  Status Load(std::string_view key);
  // Raises the alarm and records it in `batch`. Returns false, and does nothing, if the alarm is
  // already active or its type is kNone.
  bool Activate(AlarmMember alarm, backend::WriteBatch& batch);
  // Clears the alarm and deletes it in `batch`. Returns false if the alarm was not active.
  bool Deactivate(AlarmMember alarm, backend::WriteBatch& batch);

  // Returns the active alarms of `type`, or all alarms for kNone, sorted by member and then by
  // type.
  std::vector<AlarmMember> Get(AlarmType type) const;
  // Sets the metric of `alarm`. It is public because a full store normally raises no stored alarm,
  // but must still trigger the alerts that were written for etcd's metric.
  void Export(AlarmMember alarm, bool active) const;
  // Returns true if `alarm` is active.
  bool Has(AlarmMember alarm) const;
  // Returns true if any member has a kNoSpace alarm. The cluster then rejects every put, every
  // lease grant, and every transaction that contains a put. Takes no lock.
  bool no_space() const { return no_space_.load(std::memory_order_acquire) > 0; }
  // Returns true if any member has a CORRUPT alarm. All writes to keys and leases are then
  // rejected. Takes no lock.
  bool corrupt() const { return corrupt_.load(std::memory_order_acquire) > 0; }

 private:
  // Adds `alarm` to the set or removes it, and updates the counts and the alarm's metric. Returns
  // false if nothing has changed.
  bool Set(AlarmMember alarm, bool active);

  MetricRegistry& metrics_;
  std::atomic<int> no_space_{0};
  std::atomic<int> corrupt_{0};
  mutable Mutex mu_;
  std::set<AlarmMember> alarms_ ABSL_GUARDED_BY(mu_);
};

// Returns "NOSPACE", "CORRUPT" or "NONE", or the number of an unknown type.
std::string AlarmName(AlarmType type);
// Encodes the etcdserverpb.AlarmRequest that raises the alarm, or clears it if `active` is false.
Buffer EncodeAlarmRequest(AlarmMember alarm, bool active);

}  // namespace mainstay::member
