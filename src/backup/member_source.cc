#include "backup/member_source.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

namespace mainstay::backup {
namespace {

constexpr size_t kEntriesWithoutRequestMax = 1000;
constexpr int kLogWaitsMax = 100;

std::optional<raft::Entry> EntryAt(const MemberSource& member, uint64_t index) {
  const auto entries = member.ReadLog(Index(index), Index(index + 1), 0);
  return entries.ok() ? std::optional(entries->front()) : std::nullopt;
}

LogPoint PointAt(const MemberSource& member, uint64_t index) {
  std::vector<raft::Entry> entries;
  while (entries.size() < std::min<uint64_t>(index, kEntriesWithoutRequestMax)) {
    const std::optional<raft::Entry> entry = EntryAt(member, index - entries.size());
    if (!entry) {
      break;
    }
    entries.insert(entries.begin(), *entry);
    if (IsRequest(*entry)) {
      return Advance({}, entries);
    }
  }
  return {.index = index};
}

}  // namespace

int64_t CountKeys(const mvcc::ReadView& view) {
  constexpr std::string_view kZero("\0", 1);
  return view.Count({kZero, kZero});
}

StatusOr<LogHead> FindLogHead(const MemberSource& member,
                              const server::PinnedState& state,
                              const LogHead& last,
                              const Clock& clock,
                              const Proceed& proceed) {
  const uint64_t index = state.applied_index.value();
  LogHead out{.point = {.index = index},
              .revision = state.view.revision(),
              .keys = CountKeys(state.view),
              .time = std::chrono::ceil<std::chrono::milliseconds>(clock.WallNow())};
  if (!ParseTimeText(TimeText(out.time))) {
    return FailedPrecondition("the clock of this machine is not between 1970 and 2200");
  }
  std::string enabled;
  MS_ASSIGN_OR_RETURN(
      const bool has_row,
      state.backend->Get(state.rows.get(), backend::StateKey("auth", "authEnabled"), &enabled));
  out.auth_enabled = has_row && enabled == "\1";
  if (index == last.point.index && last.in_log) {
    out.point = last.point;
    out.in_log = true;
    return out;
  }
  for (int waits = 0; waits < (index == last.point.index ? 1 : kLogWaitsMax); ++waits) {
    // The same term at the same index means the same entries up to there (Raft paper 5.3).
    if (const auto entry = EntryAt(member, index); entry && entry->term == state.applied_term) {
      out.point = PointAt(member, index);
      out.in_log = true;
      break;
    }
    MS_RETURN_IF_ERROR(proceed());
    std::this_thread::sleep_for(kProceedPeriod);
  }
  return out;
}

bool IsOwnHistory(const MemberSource& member, const LogHead& head, const LogPoint& point) {
  return head.in_log && point.index <= head.point.index && !point.fingerprint.empty() &&
         (point == head.point || point == PointAt(member, point.index));
}

}  // namespace mainstay::backup
