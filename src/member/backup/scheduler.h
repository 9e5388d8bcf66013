// backup::Scheduler: makes a member's backups in the background (docs/backups.md).
//
// Role        Started by main. It proposes nothing, so revisions and keys stay as they are.
// Invariants  I1 old backups are removed only right after a new one was verified.
//             I2 the schedule runs on the monotonic clock.
// Threads     Its own, at a low priority: "backup-log" holds the duty and ships the log, "backup"
//             makes the full backups. It uses no pool of the member.
// Ownership   Borrows the clock and the metrics.
// Errors      Logged with advice, counted and tried again. None of them stops the member.
// Limits      One backup at a time, for at most Settings::timeout.
#pragma once

#include <memory>
#include <string>

#include "base/common/metrics.h"
#include "member/backup/member_source.h"
#include "member/backup/settings.h"

namespace mainstay::backup {

struct SchedulerParams {
  Settings settings;
  std::unique_ptr<MemberSource> member;
  const Clock& clock;
  MetricRegistry& metrics;
  ClusterId cluster;
  MemberId self;
  std::string version;
};

class Scheduler {
 public:
  // Fails for an unusable key file or CA file, and does not contact the target. Without a URL it
  // only adds the metrics and returns null.
  static StatusOr<std::unique_ptr<Scheduler>> Open(SchedulerParams params);
  // Abandons a running backup. A target that works gets half a second to take the last entries.
  virtual ~Scheduler() = default;
  // REQUIRES: the member is ready.
  virtual void Start() = 0;
};

}  // namespace mainstay::backup
