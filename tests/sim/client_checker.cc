#include "tests/sim/client_checker.h"

#include <algorithm>
#include <charconv>

#include "fmt/format.h"

#include "base/common/check.h"
#include "store/mvcc/request.h"

namespace mainstay::sim {

ClientChecker::ClientChecker(World& world, History& history) : world_(world), history_(history) {
  history_.OnCommit([this](int64_t revision, const Commit& commit) { OnCommit(revision, commit); });
}

std::string ClientChecker::NewValue(size_t size) {
  std::string value = fmt::format("w{}.", next_number_++);
  // The padding is varied text, so that the value log stores similar values as deltas.
  for (int field = 0; value.size() < size; ++field) {
    value.append(fmt::format("field{}-", field), 0, size - value.size());
  }
  return value;
}

std::optional<uint64_t> ClientChecker::NumberOf(std::string_view value) {
  uint64_t number = 0;
  if (!value.starts_with('w') ||
      std::from_chars(value.data() + 1, value.data() + value.size(), number).ec != std::errc()) {
    return std::nullopt;
  }
  return number;
}

void ClientChecker::Refused(std::string_view value) {
  const std::optional<uint64_t> number = NumberOf(value);
  MS_CHECK(number.has_value());
  Write& write = writes_[*number];
  write.refused = true;
  if (write.revision != 0) {
    world_.Violation(
        fmt::format("write {} was refused, but made revision {}", *number, write.revision));
  }
}

void ClientChecker::OnCommit(int64_t revision, const Commit& commit) {
  for (const Change& change : commit.changes) {
    const std::optional<uint64_t> number = NumberOf(change.value);
    if (change.tombstone || !number) {
      continue;
    }
    Write& write = writes_[*number];
    if (write.revision != 0) {
      world_.Violation(fmt::format("write {} was applied twice: revisions {} and {}", *number,
                                   write.revision, revision));
    } else if (write.refused) {
      world_.Violation(
          fmt::format("write {} was refused, but made revision {}", *number, revision));
    }
    write.revision = revision;
  }
}

void ClientChecker::CheckFresh(std::string_view what,
                               const Response& response,
                               int64_t seen_before) {
  if (response.revision < seen_before) {
    world_.Violation(fmt::format(
        "{} through member {} is stale: revision {}, but {} was seen before the request", what,
        response.node, response.revision, seen_before));
  }
  CheckKnown(what, response);
}

bool ClientChecker::CheckKnown(std::string_view what, const Response& response) {
  if (response.revision > history_.revision()) {
    world_.Violation(fmt::format("{} through member {} reports revision {}, which is not committed",
                                 what, response.node, response.revision));
    return false;
  }
  seen_ = std::max(seen_, response.revision);
  return true;
}

void ClientChecker::CheckRange(std::string_view key,
                               std::string_view end,
                               int64_t at,
                               int64_t limit,
                               const Response& response) {
  ++reads;
  const std::vector<History::Version> expected = history_.Range(key, end, at);
  const size_t shown =
      limit > 0 ? std::min(expected.size(), static_cast<size_t>(limit)) : expected.size();
  const std::vector<Buffer>& kvs = response.range.kvs;
  bool same = kvs.size() == shown &&
              response.range.count == static_cast<int64_t>(expected.size()) &&
              response.range.more == (shown < expected.size());
  for (size_t i = 0; same && i < shown; ++i) {
    same = expected[i].Matches(kvs[i]);
  }
  if (!same) {
    world_.Violation(fmt::format(
        "member {} returns a wrong range of '{}' at revision {}: {} of {} keys, "
        "expected {} of {}",
        response.node, key, at, kvs.size(), response.range.count, shown, expected.size()));
  }
}

}  // namespace mainstay::sim
