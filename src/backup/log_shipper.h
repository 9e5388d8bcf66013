// backup::LogShipper: copies committed entries from the member's log to the target, in pieces.
//
// Invariants  I1 a series is continued only if the member's log proves that the end of the series
//                is in its own history. Otherwise a new series begins.
//             I2 it holds nothing back. Entries that the log has dropped meanwhile are a gap.
// Threads     One at a time.
// Errors      Those of Archive.
// Limits      A piece holds `bytes_max`, or one larger entry.
#pragma once

#include <cstdint>
#include <optional>

#include "backup/archive.h"
#include "backup/member_source.h"

namespace mainstay::backup {

class LogShipper {
 public:
  // Borrows both.
  LogShipper(Archive& archive, const MemberSource& member) : archive_(archive), member_(member) {}

  // Finds out where to go on. Returns the newest backup of that series, if it has a sound one.
  StatusOr<std::optional<Manifest>> Resume(const LogHead& head);
  // Sends at most one piece, and returns true if the target has reached `head`. All that was
  // acknowledged by `as_of` lies at or before `head`. OutOfRange for a gap, after which Resume()
  // must be called. REQUIRES: Resume() has succeeded.
  StatusOr<bool> Ship(const LogHead& head, WallTime as_of, size_t bytes_max);
  uint32_t series() const { return series_; }
  uint64_t shipped_index() const { return shipped_.point.index; }

 private:
  struct Position {
    LogPoint point{};
    bool auth_enabled = false;  // false also if it is not known
  };
  // The position at which the object ends. It has no fingerprint if the object is damaged.
  StatusOr<Position> EndOf(const Label& label);

  Archive& archive_;
  const MemberSource& member_;
  uint32_t series_ = 0;
  Position shipped_;
  WallTime complete_as_of_{0};
  uint64_t unreadable_ = 0;  // the newest index that the member's log failed to give
};

}  // namespace mainstay::backup
