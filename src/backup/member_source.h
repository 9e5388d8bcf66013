// backup::MemberSource: what backups need of a running member. They only read it.
//
// Threads  Any. Calls may block.
#pragma once

#include <cstdint>
#include <vector>

#include "backup/archive.h"
#include "storage/pinned_state.h"

namespace mainstay::backup {

// The member's applied state at one moment.
struct LogHead {
  LogPoint point{};
  // The log has the entry at `point`, so all that it has up to there is committed. A member may
  // apply an entry before its own log has it, and an installed snapshot leaves the log empty.
  bool in_log = false;
  int64_t revision = 0;
  int64_t keys = 0;
  WallTime time{0};
  bool auth_enabled = false;
};

class MemberSource {
 public:
  struct Condition {
    bool sound = false;  // its store and its log can be trusted
    bool disk_stalled = false;
    bool leads_others = false;
    bool corrupt_alarm = false;
  };

  virtual ~MemberSource() = default;
  virtual Condition condition() const = 0;
  // Waits until the member has applied all that the cluster had committed at the call.
  virtual Status CatchUp(const Proceed& proceed) = 0;
  virtual server::PinnedState Pin() const = 0;
  // As server::Server::ReadLog().
  virtual StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                                     Index to,
                                                     size_t bytes_max) const = 0;
};

int64_t CountKeys(const mvcc::ReadView& view);

// Waits up to two seconds for the log to reach the pinned state. `last` is an earlier result,
// which saves that work if nothing was applied since.
StatusOr<LogHead> FindLogHead(const MemberSource& member,
                              const server::PinnedState& state,
                              const LogHead& last,
                              const Clock& clock,
                              const Proceed& proceed);

// True if the member's log proves that `point` is in its own history.
bool IsOwnHistory(const MemberSource& member, const LogHead& head, const LogPoint& point);

}  // namespace mainstay::backup
