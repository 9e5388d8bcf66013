// backup::WalArchiver copies committed entries from the member's WAL to the backup target, one
// archived WAL segment at a time.
//
// Invariants  I1 A timeline is continued only if the member's WAL proves that the end of the
//                timeline is part of its own history. Otherwise a new timeline begins, if the
//                caller accepts a gap.
//             I2 Archiving never delays the deletion of the member's WAL. Entries that are deleted
//                before they are archived become a gap.
//             I3 Entries are redacted before they leave the member (see redact.h).
// Threads     The class is not thread-safe.
// Errors      Errors of Archive are passed on.
// Limits      A segment holds up to `bytes_max` bytes of entries, or one larger entry.
#pragma once

#include <cstdint>
#include <optional>

#include "member/backup/archive.h"
#include "member/backup/member_source.h"

namespace mainstay::backup {

class WalArchiver {
 public:
  // `archive` and `member` must outlive this object.
  WalArchiver(Archive& archive, const MemberSource& member) : archive_(archive), member_(member) {}

  struct Resumed {
    bool ready = false;  // True if ArchiveNextSegment() may be called.
    std::optional<Manifest> newest{};  // The newest full backup of the timeline, if it is readable.
  };
  // Finds the end of the archive and prepares to continue there. If continuing would leave a gap
  // and `accept_gap` is false, the result is not ready, and timeline() and archived_index() say where
  // another member would have to continue. `leased` holds the timeline and the archived index that
  // the backup lease reports.
  // REQUIRES: The member has caught up to `head`.
  StatusOr<Resumed> Resume(const LogHead& head, const Label& leased, bool accept_gap);
  // Archives at most one segment, and returns true if the archive has reached `head`. `as_of` is a
  // time by which no entry after `head` had been acknowledged, or 0. Returns OutOfRange if the WAL
  // lacks the next entries. The caller must then call Resume() again.
  // REQUIRES: The last Resume() was ready.
  StatusOr<bool> ArchiveNextSegment(const LogHead& head, WallTime as_of, size_t bytes_max);
  uint32_t timeline() const { return timeline_; }
  uint64_t archived_index() const { return archived_.point.index; }

 private:
  // Returns the position from which the member's WAL can continue the timeline. It prefers
  // `log_end`, the end of the archived WAL, and falls back to `end`, which may be a later full
  // backup. Returns nullopt if the WAL can continue from neither.
  StatusOr<std::optional<ArchivedEnd>> FindStart(const LogHead& head,
                                                 const Label& log_end,
                                                 const Label& end);
  // Repeats the last failed read of the WAL, and forgets the failure if the read now succeeds.
  Status RetryFailedRead(const LogHead& head);

  Archive& archive_;
  const MemberSource& member_;
  uint32_t timeline_ = 0;
  ArchivedEnd archived_;
  WallTime complete_as_of_{0};
  // The first index and size limit of the last WAL read that found entries missing or damaged.
  uint64_t unreadable_ = 0;
  size_t unreadable_bytes_ = 0;
  // The error of an unreadable object that prevents continuing the archive, if there is one.
  Status obstacle_;
};

}  // namespace mainstay::backup
