#include "backup/log_shipper.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "backup/redact.h"
#include "common/check.h"
#include "common/log.h"

namespace mainstay::backup {
namespace {

// The target cannot make a member allocate more. A larger last piece costs a new series.
constexpr size_t kResumedBytesMax = 32 << 20;

}  // namespace

StatusOr<LogShipper::Position> LogShipper::EndOf(const Label& label) {
  Status status;
  if (label.first == 0) {
    const StatusOr<Manifest> manifest = archive_.ReadManifest(label);
    if (manifest.ok()) {
      return Position{manifest->point(), manifest->auth_enabled};
    }
    status = manifest.status();
  } else {
    const StatusOr<LogPiece> piece = archive_.ReadPiece(label, kResumedBytesMax);
    if (piece.ok()) {
      return Position{Advance(piece->before, piece->entries), piece->auth_enabled};
    }
    status = piece.status();
  }
  if (!IsBadObject(status)) {
    return status;
  }
  MS_LOG(kWarn, "the backups on the target cannot be continued").Error(Message(status));
  return Position{.point = {.index = label.index}};
}

StatusOr<std::optional<Manifest>> LogShipper::Resume(const LogHead& head) {
  MS_ASSIGN_OR_RETURN(const std::vector<Label> backups, archive_.ListBackups());
  const Label newest = backups.empty() ? Label{} : backups.back();
  // The log may end before the newest backup, and should go on from there if it can.
  const bool has_two = backups.size() > 1 && backups[backups.size() - 2].series == newest.series;
  const Label older = has_two ? backups[backups.size() - 2] : newest;
  MS_ASSIGN_OR_RETURN(const std::vector<Label> pieces, archive_.ListPieces(older));
  const Label log_end = pieces.empty() ? older : pieces.back();
  const Label end = std::max(newest, log_end);
  std::optional<Position> from;
  for (const Label& label : {end, log_end}) {
    if (label.series == 0 || (from && label == end)) {
      break;
    }
    MS_ASSIGN_OR_RETURN(const Position position, EndOf(label));
    if (position.point.index < unreadable_ || !IsOwnHistory(member_, head, position.point)) {
      break;
    }
    from = position;
  }
  if (!from && end.series == UINT32_MAX) {
    return DataLoss(fmt::format("no series can follow {}; remove it", end.Text()));
  }
  series_ = from ? end.series : end.series + 1;
  shipped_ = from.value_or(Position{head.point, head.auth_enabled});
  complete_as_of_ = WallTime(0);
  if (!from && end.series != 0) {
    MS_LOG(kWarn,
           "this member's log does not continue the backups on the target; a new series begins")
        .Str("last-saved", end.Text())
        .Num("revision", head.revision);
  }
  if (newest.series == series_) {
    const StatusOr<Manifest> manifest = archive_.ReadManifest(newest);
    if (manifest.ok()) {
      return std::optional(*manifest);
    }
    MS_RETURN_IF_ERROR(IsBadObject(manifest.status()) ? absl::OkStatus() : manifest.status());
  }
  return std::optional<Manifest>();
}

StatusOr<bool> LogShipper::Ship(const LogHead& head, WallTime as_of, size_t bytes_max) {
  MS_CHECK(series_ != 0);
  if (shipped_.point.index < head.point.index) {
    const uint64_t first = shipped_.point.index + 1;
    if (!head.in_log) {
      return absl::OutOfRangeError("the member's log does not have the entries that it applied");
    }
    auto entries = member_.ReadLog(Index(first), Index(head.point.index + 1), bytes_max);
    if (absl::IsNotFound(entries.status()) || absl::IsDataLoss(entries.status())) {
      unreadable_ = first;
      return absl::OutOfRangeError(entries.status().message());
    }
    MS_RETURN_IF_ERROR(entries.status());
    const LogPoint end = Advance(shipped_.point, *entries);
    const bool at_head = end.index == head.point.index;
    const bool still_enabled = RedactEntries(*entries, shipped_.auth_enabled);
    const bool auth_enabled = at_head ? head.auth_enabled : still_enabled;
    MS_RETURN_IF_ERROR(archive_.WritePiece(
        {.label = {series_, end.index, head.time, at_head ? head.revision : 0, first},
         .before = shipped_.point,
         .not_before = complete_as_of_,
         .as_of = at_head ? as_of : WallTime(0),
         .keys = at_head ? head.keys : 0,
         .auth_enabled = auth_enabled,
         .entries = *std::move(entries)}));
    shipped_ = {end, auth_enabled};
    if (!at_head) {
      return false;
    }
  }
  complete_as_of_ = as_of;
  return true;
}

}  // namespace mainstay::backup
