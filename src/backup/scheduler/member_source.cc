#include "backup/scheduler/member_source.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay::backup {
namespace {

constexpr size_t kEntriesWithoutRequestMax = 1000;
constexpr int kLogWaitsMax = 100;
// Maximum size of the archived WAL segment that ReadEnd() reads, so that a corrupt or hostile
// backup target cannot exhaust the member's memory. A valid segment can be larger if it consists of
// one huge entry. ReadEnd() therefore raises the limit by the size of that entry in the member's
// own WAL.
constexpr size_t kEndSegmentBytesMax = 32 << 20;

// Returns the WAL entry at `index`, or nullopt if the WAL does not have it.
StatusOr<std::optional<raft::Entry>> EntryAt(const MemberSource& member, uint64_t index) {
  const auto entries = member.ReadLog(Index(index), Index(index + 1), 0);
  if (absl::IsNotFound(entries.status()) || absl::IsDataLoss(entries.status())) {
    return std::nullopt;
  }
  MS_RETURN_IF_ERROR(entries.status());
  return entries->front();
}

}  // namespace

StatusOr<LogPoint> PointAt(const MemberSource& member, uint64_t index) {
  // Compute `point.fingerprint`, the hash of the entries from the most recent request up to
  // `index`. First scan backward to find that request, and then hash forward. Read one entry at a
  // time to limit memory use.
  LogPoint point;
  for (uint64_t at = index; at > 0 && index - at < kEntriesWithoutRequestMax; --at) {
    MS_ASSIGN_OR_RETURN(const std::optional<raft::Entry> entry, EntryAt(member, at));
    if (!entry) {
      break;
    }
    if (IsRequest(*entry)) {
      point = Advance({}, {&*entry, 1});
      break;
    }
  }
  while (!point.fingerprint.empty() && point.index < index) {
    MS_ASSIGN_OR_RETURN(const std::optional<raft::Entry> entry, EntryAt(member, point.index + 1));
    point = entry ? Advance(point, {&*entry, 1}) : LogPoint{};
  }
  point.index = index;
  return point;
}

int64_t CountKeys(const mvcc::ReadView& view) {
  constexpr std::string_view kZero("\0", 1);
  return view.Count({kZero, kZero});
}

StatusOr<LogHead> FindLogHead(const MemberSource& member,
                              const member::PinnedState& state,
                              const LogHead& last,
                              const Environment& env,
                              const WorkControl& control) {
  const uint64_t index = state.applied_index.value();
  LogHead out{.point = {.index = index},
              .revision = state.view.revision(),
              .keys = CountKeys(state.view),
              .time = std::chrono::ceil<std::chrono::milliseconds>(env.clock.WallNow())};
  if (!ParseTimeText(TimeText(out.time))) {
    return FailedPrecondition("the clock of this machine is not between 1970 and 2200");
  }
  std::string enabled;
  MS_ASSIGN_OR_RETURN(const bool has_entry,
                      state.backend->Get(state.backend_snapshot.get(),
                                         backend::StateKey("auth", "authEnabled"), &enabled));
  out.auth_enabled = has_entry && enabled == "\1";
  if (index == last.point.index && last.in_log) {
    out.point = last.point;
    out.in_log = true;
    return out;
  }
  for (int waits = 0; waits < (index == last.point.index ? 1 : kLogWaitsMax); ++waits) {
    // Wait until the WAL has the last applied entry, because a member can apply a committed entry
    // before writing it to its own WAL. If the index and the term match, all earlier entries in the
    // WAL match the committed log too (Raft paper, section 5.3).
    MS_ASSIGN_OR_RETURN(const std::optional<raft::Entry> entry, EntryAt(member, index));
    if (entry && entry->term == state.applied_term) {
      MS_ASSIGN_OR_RETURN(out.point, PointAt(member, index));
      out.in_log = true;
      break;
    }
    MS_RETURN_IF_ERROR(control.Check());
    env.sleep(objstore::kControlCheckPeriod);
  }
  return out;
}

StatusOr<Relation> RelationOf(const MemberSource& member,
                              const LogHead& head,
                              const LogPoint& point) {
  if (point.fingerprint.empty()) {
    return Relation::kUnknown;
  }
  if (point.index > head.point.index) {
    return Relation::kForeign;
  }
  if (!head.in_log) {
    return Relation::kUnknown;
  }
  LogPoint own = head.point;
  if (point.index != own.index) {
    MS_ASSIGN_OR_RETURN(own, PointAt(member, point.index));
  }
  if (own.fingerprint.empty()) {
    return Relation::kUnknown;
  }
  return own == point ? Relation::kOwn : Relation::kForeign;
}

StatusOr<ArchivedEnd> ReadEnd(Archive& archive, const MemberSource& member, const Label& label) {
  Status status;
  if (label.first == 0) {
    const StatusOr<Manifest> manifest = archive.ReadManifest(label);
    if (manifest.ok()) {
      return ArchivedEnd{manifest->point(), manifest->auth_enabled};
    }
    status = manifest.status();
  } else {
    MS_ASSIGN_OR_RETURN(const std::optional<raft::Entry> own, EntryAt(member, label.index));
    const StatusOr<ArchivedSegment> segment =
        archive.ReadSegment(label, kEndSegmentBytesMax + (own ? own->data.size() : 0));
    if (segment.ok()) {
      return ArchivedEnd{Advance(segment->before, segment->entries), segment->auth_enabled};
    }
    status = segment.status();
  }
  if (!IsBadObject(status)) {
    return status;
  }
  return ArchivedEnd{.point = {.index = label.index}, .damage = status};
}

}  // namespace mainstay::backup
