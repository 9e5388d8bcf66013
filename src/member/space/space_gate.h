// SpaceGate decides whether the store has space for a client's write, just before the member
// proposes it. It implements three rules:
//
//   - The reserve. A full store refuses ordinary puts, but accepts vital writes a little longer.
//   - Prefix quotas.
//   - Pacing. While history fills the store, each key group may write only as fast as the remaining
//     space allows.
//
// Role        WriteScheduler calls Decide() for each write. A write that passes is an ordinary Raft
//             entry, which every member applies in the same way, whatever its flags or its version.
// Invariants  I1 Deletes, compactions and lease revocations always pass.
//             I2 A write is refused only because of applied data. If it would fit but for this
//                member's writes in flight, it waits for their outcome.
// Threads     The class is not thread-safe. It runs on the raft thread, and never reads the disk.
// Limits      A member does not know the other members' writes in flight. Concurrent writes through
//             several members can therefore exceed a limit by those members' write windows.
// Sources     docs/operations/overload.md, and decision D107.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/log_limit.h"
#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "member/request/alarms.h"
#include "member/request/request_kinds.h"
#include "member/space/pacer.h"
#include "member/space/space_state.h"
#include "member/state/shared_state.h"
#include "store/lease/lessor.h"

namespace mainstay::server {

class SpaceGate {
 public:
  struct Params {
    const Options& options;
    MetricRegistry& metrics;
    const SharedState& shared;
    const SpaceState& space;
    const Alarms& alarms;
    const mvcc::Store& store;
    const lease::Lessor& lessor;
    std::function<void()> raise_no_space;  // Proposes the NOSPACE alarm. Must not block.
  };
  explicit SpaceGate(Params params);

  // A write that is about to be proposed.
  struct Write {
    RequestKind kind = RequestKind::kPut;
    std::string_view request = {};  // The encoded request.
    uint64_t sequence = 0;  // The number that the write will have in OnFinished() if it passes.
    int64_t bytes_in_flight = 0;  // The size of the earlier writes that have not finished.
  };
  struct Verdict {
    enum class Action : uint8_t { kPass, kWait, kRefuse };
    Action action = Action::kPass;
    // For kWait, the name of the queue in which to wait. Writes with the same name wait for the same
    // reason, so only the first of them needs to be tried again.
    std::string queue = {};
    Error error = Error::kOk;  // For kRefuse: kNoSpace or kPrefixQuota.
    std::string detail = {};   // For kRefuse: an optional explanation for the operator.
  };

  // Returns whether `write` may be proposed now. If it may, the caller must propose it.
  Verdict Decide(Write write, MonoTime now);
  // Reports that the writes up to `sequence` have been applied or lost.
  void OnFinished(uint64_t sequence);
  // Forgets the key groups that have stopped writing. Call this method regularly.
  void Tick(MonoTime now) { pacer_.Tick(now); }
  // Returns true if `request` is a lease grant, or if it has puts and all are to protected keys.
  bool IsProtected(RequestKind kind, std::string_view request) const;

 private:
  // The effect of one put of a write.
  struct Put {
    std::string_view key;
    int64_t bytes = 0;   // The logical size of the new version.
    mvcc::Usage growth;  // The change in live keys and bytes.
    bool is_protected = false;
    bool renews = false;          // The put updates a protected key, and hardly grows it.
    bool deletes_object = false;  // The put may be a step in the deletion of a Kubernetes object.
  };
  using Growth = std::map<std::string, mvcc::Usage, std::less<>>;  // By prefix.

  bool IsProtectedKey(std::string_view key) const;
  // Returns false if `write` is sure to pass. This is the usual case, and needs no decoding.
  bool NeedsCheck(const Write& write) const;
  // Returns how far a write with these puts may exceed the quota.
  int64_t ReserveFor(const std::vector<Put>& puts) const;
  bool RenewalsHaveLittleHistory(const mvcc::ReadView& view, int64_t added) const;
  std::vector<Put> EffectsOf(const Write& write, const mvcc::ReadView& view) const;
  // These three methods implement the three rules. They return kPass if their rule has no objection.
  Verdict CheckStore(const Write& write,
                     const std::vector<Put>& puts,
                     int64_t bytes,
                     const mvcc::ReadView& view);
  Verdict CheckPrefixQuotas(const std::vector<Put>& puts,
                            const mvcc::ReadView& view,
                            MonoTime now,
                            Growth* growth);
  Verdict Pace(const std::vector<Put>& puts,
               int64_t bytes,
               const mvcc::Usage& expected,
               MonoTime now);
  void ReportExceeded(const PrefixQuota& quota,
                      std::string_view prefix,
                      const mvcc::Usage& usage,
                      MonoTime now);

  const Params p_;
  Counter& reserve_writes_;
  Counter& quota_refusals_;
  Counter& quota_warnings_;
  // The growth that the writes in flight will cause under the prefixes that have quotas, both by
  // sequence number and in total.
  std::deque<std::pair<uint64_t, Growth>> growth_by_write_;
  Growth growth_in_flight_;
  Pacer pacer_{p_.options};
  LogLimit quota_lines_{std::chrono::seconds(10)};
};

}  // namespace mainstay::server
