// backup::WalArchiver: copies committed entries from the member's log to the target, in pieces.
//
// Invariants  I1 a series is continued only if the member's log proves that the end of the series
//                is in its own history. Otherwise a new series begins, if the caller accepts that.
//             I2 it holds nothing back. Entries that the log has dropped meanwhile are a gap.
//             I3 entries are redacted before they leave the member (redact.h).
// Threads     One at a time.
// Errors      Those of Archive.
// Limits      A piece holds `bytes_max`, or one larger entry.
#pragma once

#include <cstdint>
#include <optional>

#include "member/backup/archive.h"
#include "member/backup/member_source.h"

namespace mainstay::backup {

class WalArchiver {
 public:
  // Borrows both.
  WalArchiver(Archive& archive, const MemberSource& member) : archive_(archive), member_(member) {}

  struct Resumed {
    bool ready = false;                // Ship() may be called.
    std::optional<Manifest> newest{};  // the newest backup of the series, if it is sound
  };
  // Finds the end of the archive and prepares to continue there. If that would leave a gap and
  // `accept_gap` is false, the result is not ready, and series() and shipped_index() say where
  // another member would have to continue. `leased` has the series and the index that the backup
  // lease reports as saved. REQUIRES: the member has caught up to `head`.
  StatusOr<Resumed> Resume(const LogHead& head, const Label& leased, bool accept_gap);
  // Sends at most one piece, and returns true if the target has reached `head`. All that was
  // acknowledged by `as_of` lies at or before `head`. OutOfRange for a gap, after which Resume()
  // must be called. REQUIRES: the last Resume() was ready.
  StatusOr<bool> Ship(const LogHead& head, WallTime as_of, size_t bytes_max);
  uint32_t series() const { return series_; }
  uint64_t shipped_index() const { return shipped_.point.index; }

 private:
  // Returns the earliest position from which the member's WAL can continue the series without a
  // further gap: the end of its archived WAL, or else its newest backup `end`.
  StatusOr<std::optional<ArchivedEnd>> FindStart(const LogHead& head,
                                                 const Label& log_end,
                                                 const Label& end);
  // Repeats the read of the WAL that failed last, and forgets the failure if it now succeeds.
  Status RetryFailedRead(const LogHead& head);

  Archive& archive_;
  const MemberSource& member_;
  uint32_t series_ = 0;
  ArchivedEnd shipped_;
  WallTime complete_as_of_{0};
  // The first index and the size of the last read of the WAL that found it missing or damaged.
  uint64_t unreadable_ = 0;
  size_t unreadable_bytes_ = 0;
  Status obstacle_;  // why the archive cannot be continued, if an object is to blame
};

}  // namespace mainstay::backup
