// EmergencyCompactor deletes the oldest history when this member's clients are about to run out of
// space. It also learns the other members' limits and settings, on which that decision depends.
//
// Invariants  I1 It compacts only on the demand of a permitted write, so never in an idle store.
//             I2 It decides on a linearizable view, and only if the compaction lets writes continue.
//             I3 It keeps the longest emergency retention of any member, and any member's settings
//                can forbid it. A member whose limit is lower than the majority's never compacts.
// Threads     Tick() runs on the timer thread, about once per second.
// Sources     docs/operations/space-rules.md.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>

#include "member/context/context.h"
#include "member/replication/consensus.h"
#include "member/space/space_state.h"

namespace mainstay::member {

// Returns the body with which this member responds on kSpaceRoute. Thread-safe.
std::string OwnSpaceReport(const Context& context);

class EmergencyCompactor {
 public:
  EmergencyCompactor(const Context& context,
                     SpaceState& space,
                     const mvcc::Store& store,
                     Consensus& consensus);

  // Does the work that is due at `now`.
  void Tick(MonoTime now);

 private:
  struct Sample {
    MonoTime time;
    int64_t revision;
    bool almost_full;
  };
  // What a member has last said. See SpaceReport in proto/mainstay/peer.proto.
  struct Report {
    int64_t quota_bytes = kNoLimit;
    int64_t disk_limit_bytes = kNoLimit;
    std::chrono::nanoseconds retention{0};
    std::string objection;
    int64_t current_disk_limit_bytes = kNoLimit;
    int64_t put_cost_max = kUnlimitedDisk;
    bool current = true;  // False if the member did not respond to the last poll.
  };

  // Polls the other members, and then compacts if `demand` justifies it.
  Round Run(SpaceDemand demand, MonoTime now);
  void Record(MemberId member, std::string_view body);
  void OnReports(const MemberResponses& responses);
  // Returns the highest `amount` that enough other voters have reported to form a quorum with this
  // member, or kNoLimit if too few have responded.
  int64_t QuorumAmount(const membership::View& cluster, int64_t Report::* amount) const;
  // Returns the other voter with the most disk space, or kNoMember if none has space to spare.
  MemberId RoomiestVoter(const membership::View& cluster) const;
  // Derives the CompactionPolicy from the last reports and the current members.
  void UpdatePolicy();
  // Returns why this member must not compact, or an empty string if it may.
  std::string Objection(const membership::View& cluster) const;
  // Returns the revision to compact, which is at most `newest`, or 0 if no compaction helps. Blocks
  // on the disk.
  StatusOr<int64_t> Plan(const SpaceDemand& demand, int64_t newest) const;
  void ReportResult(Error error, int64_t revision, const Fill& before);

  const Context& c_;
  SpaceState& space_;
  const mvcc::Store& store_;
  Consensus& consensus_;
  Counter& compactions_;

  std::map<MemberId, Report> reports_;  // Includes this member.
  std::chrono::nanoseconds retention_;
  int64_t quorum_disk_limit_ = kNoLimit;
  std::deque<Sample> samples_;  // The store's revision during the retention period, oldest first.
  MonoTime next_poll_{0}, next_compaction_{0};
  Round round_;
};

}  // namespace mainstay::member
