// backup::Archive: the backups and log pieces of one history on a target.
//
// A series is a run of backups and pieces that continue each other. Objects are ordered by series
// and Raft index, never by a clock.
//
// Invariants  I1 a manifest is written last and removed first. Without it there is no backup.
//             I2 pieces hold only committed entries. They may overlap.
// Threads     One at a time.
// Errors      Those of Target and Packer. Names that are not ours are ignored.
// Sources     docs/on-disk-format.md, "Backups".
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/history.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "member/backup/frame_codec.h"
#include "member/backup/target.h"
#include "raft/types.h"

namespace mainstay::backup {

// What each frame of a snapshot holds, except for the last.
inline constexpr size_t kFrameBytes = 4 << 20;
// A piece holds at least one entry, which may be as large as a record of the log.
inline constexpr size_t kPieceBytesMax = 520 << 20;
inline constexpr size_t kDocumentBytesMax = 16 << 10;

// Prints RFC 3339 with milliseconds, in UTC.
std::string TimeText(WallTime time);
// Reads RFC 3339 for the years 1970 to 2200.
std::optional<WallTime> ParseTimeText(const std::string& text);

// True if the error is about the object, and not about the way to it.
bool IsBadObject(const Status& status);

// A place in one history. A restored cluster uses indexes and terms again, but its requests have
// other ids. So the fingerprint covers the entries from the newest request up to `index`.
struct LogPoint {
  uint64_t index = 0;
  std::string fingerprint{};  // empty if those entries were not in the log
  friend bool operator==(const LogPoint&, const LogPoint&) = default;
};
bool IsRequest(const raft::Entry& entry);
// The point after `entries`, which follow `point`.
LogPoint Advance(LogPoint point, std::span<const raft::Entry> entries);
// Replaces the payload of a request entry. The new payload gets an extra field with the original's
// fingerprint, so Advance() returns the same point for both.
void ReplaceRequest(std::string_view payload, raft::Entry* entry);

// The name of a backup or a piece.
struct Label {
  uint32_t series = 0;
  uint64_t index = 0;    // of the last entry
  WallTime time{0};      // at which that entry had been applied, in whole milliseconds
  int64_t revision = 0;  // after that entry; a piece has 0 if it is not known
  uint64_t first = 0;    // a piece's first index; 0 for a backup

  std::string Text() const;
  static std::optional<Label> Parse(std::string_view text);
  friend auto operator<=>(const Label&, const Label&) = default;
};

// The top-level directory of one history on a target.
struct HistoryDir {
  ClusterId cluster{};
  // The history ID, or a number derived from it (placement.h). It is 0 for the directory that
  // versions without history IDs write.
  uint64_t suffix = 0;

  // Returns "CLUSTER-SUFFIX/", or "CLUSTER/" if the suffix is 0.
  std::string Path() const;
  // Returns a number that identifies the directory on its target.
  uint64_t id() const { return suffix != 0 ? suffix : cluster.value(); }
  friend bool operator==(const HistoryDir&, const HistoryDir&) = default;
};

// What the backup lease and each manifest say about their history.
struct HistoryRecord {
  History history{};
  std::string members{};  // their names, separated by commas
  // The time of the parent's last write to the target, as this history found it when it first
  // reached the target. It comes from the parent's clocks, so a later time there is a later write.
  WallTime parent_seen{0};
  // If other histories had been made from the parent by then, this one has replaced the newest of
  // them. These are its ID and the time of its last write. Otherwise both are 0.
  uint64_t replaced = 0;
  WallTime replaced_seen{0};

  // Fills in what this member does not know from an earlier record of the same history.
  void Complete(const std::optional<HistoryRecord>& earlier);
};
// Returns a JSON object, or "null". Long texts are cut, so that it always fits into a document.
std::string HistoryToJson(const std::optional<HistoryRecord>& record);
std::optional<HistoryRecord> HistoryFromJson(const Json& json);

struct Manifest {
  Label label{};
  std::string fingerprint{};
  std::string member{}, version{};
  int64_t compact_revision = -1;
  uint32_t hash = 0;  // HashKV
  int64_t keys = 0;
  uint64_t size = 0;  // of the snapshot file
  uint64_t packed_size = 0;
  std::string sha256{};  // of the snapshot file, in hex
  bool auth_enabled = false;
  std::optional<HistoryRecord> history{};
  LogPoint point() const { return {label.index, fingerprint}; }
};

struct ArchivedSegment {
  Label label{};
  LogPoint before{};
  WallTime not_before{0};     // none of the entries was acknowledged earlier
  WallTime as_of{0};          // no later entry was acknowledged by then; 0 if that is not known
  int64_t keys = 0;           // at label.revision
  bool auth_enabled = false;  // authentication is known to be enabled after the last entry
  std::vector<raft::Entry> entries{};
};

struct TimelineEnd {
  Label last{};          // the backup or piece with the highest index
  int64_t revision = 0;  // the highest one in any label; last.revision may be 0
};

class Archive {
 public:
  // Borrows the target and the packer.
  Archive(Target& target, const FrameCodec& packer, HistoryDir dir);
  static StatusOr<std::vector<HistoryDir>> ListDirs(Target& target);

  Target& target() const { return target_; }
  const FrameCodec& packer() const { return packer_; }
  const HistoryDir& dir() const { return dir_; }
  // It ends with a slash.
  const std::string& folder() const { return folder_; }
  std::string SnapshotName(const Label& backup) const;

  // Oldest first. `orphans` gets the snapshots that have no manifest.
  StatusOr<std::vector<Label>> ListBackups(std::vector<Label>* orphans = nullptr);
  Status WriteManifest(const Manifest& manifest);
  // Also checks that the snapshot is there and has its size.
  StatusOr<Manifest> ReadManifest(const Label& backup);
  // Passes the snapshot file to `sink` in order. It is known to be whole only when this returns OK.
  Status ReadSnapshot(const Manifest& manifest,
                      const std::function<Status(std::string_view)>& sink);
  Status RemoveBackup(const Label& backup);

  // The pieces that end after `after`, in its series or a later one, oldest first.
  StatusOr<std::vector<Label>> ListPieces(const Label& after);
  // Returns how far each series reaches, oldest first. `backups` is the result of ListBackups().
  StatusOr<std::vector<TimelineEnd>> ListTimelineEnds(const std::vector<Label>& backups);
  Status WritePiece(const ArchivedSegment& piece);
  StatusOr<ArchivedSegment> ReadPiece(const Label& label, size_t bytes_max = kPieceBytesMax);
  Status RemovePiece(const Label& label);

 private:
  std::string ManifestName(const Label& backup) const;
  std::string PieceName(const Label& label) const;
  Status PutAndCompare(const std::string& name, const std::string& bytes);

  Target& target_;
  const FrameCodec& packer_;
  const HistoryDir dir_;
  const std::string folder_;
};

}  // namespace mainstay::backup
