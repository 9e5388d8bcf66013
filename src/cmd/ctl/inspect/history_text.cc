#include "cmd/ctl/inspect/history_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <vector>

#include "absl/time/time.h"

#include "base/common/error_table.h"
#include "base/common/go_text.h"
#include "base/common/text.h"
#include "base/common/time_text.h"
#include "cmd/cli/table.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/inspect/entry_list.h"
#include "cmd/ctl/inspect/object_key.h"
#include "cmd/diff/value_diff.h"

namespace mainstay::cmd {
namespace {

constexpr size_t kObjectColumns = 46;
constexpr size_t kManagerColumns = 24;
constexpr size_t kEntryRowsMax = 20;
constexpr size_t kHistorySummaryColumns = kOutputColumns - 10;  // The rest is for the line's name.

std::string WriteTimeText(const KeyRevision& write) {
  return write.time_ms() == 0 ? "unknown" : TimeText(std::chrono::milliseconds(write.time_ms()));
}

// Returns `known` unless it is empty. Otherwise tells whether `write` had no such thing, or whether it
// was not recorded.
std::string OrAbsent(const KeyRevision& write, const std::string& known) {
  return !known.empty() ? known : write.unknown_reason().empty() ? "-" : "unknown";
}

std::string ChangeText(const KeyRevision& write) {
  const std::string change = write.deleted() ? "delete" : "put";
  return write.cause().empty()                       ? change
         : write.cause() == "transaction"            ? "txn " + change
         : write.cause() == "lease revoke or expiry" ? "lease end"
                                                     : write.cause();
}

// Returns the writes of `entry` as an indented table, or as diffs.
std::string RenderEntryWrites(const Session& session, const ChangeEntry& entry, bool shows_diffs) {
  std::string text;
  TableRows rows;
  for (const KeyRevision& write : entry.writes()) {
    text += fmt::format("--- {}\n{}{}", write.object(), DiffHeader("+++", write), write.diff());
    rows.push_back({std::to_string(write.revision()), write.object(), write.summary()});
  }
  if (shows_diffs) {
    return text;
  }
  if (session.printer().format() == Format::kTable) {
    return RenderRows(session, {"revision", "object", "change"}, rows);
  }
  rows.resize(std::min(rows.size(), kEntryRowsMax));
  size_t width = 0;
  for (const std::vector<std::string>& row : rows) {
    width = std::clamp(row[1].size(), width, kObjectColumns);
  }
  text.clear();
  for (const std::vector<std::string>& row : rows) {
    // The change matters most, so it moves to a line of its own instead of being shortened.
    const std::string head =
        fmt::format("  {}  {:{}}  ", row[0], Shortened(row[1], kChangeColumns), width);
    text += head.size() + row[2].size() <= kOutputColumns
                ? head + row[2] + "\n"
                : fmt::format("  {}\n{:{}}{}\n", Trim(head), "", kOutputColumns - kChangeColumns,
                              row[2]);
  }
  const size_t omitted = static_cast<size_t>(entry.writes_size()) - rows.size();
  return text + (omitted == 0 ? "" : fmt::format("  and {} more, which -w table lists\n", omitted));
}

}  // namespace

std::string RenderLastWrite(const KeyRevision& write, int64_t now_ms) {
  std::string what =
      fmt::format("{} at revision {}", write.deleted() ? "deleted" : "written", write.revision());
  if (write.time_ms() != 0) {
    what += ", " + RelativeTime(std::min(write.time_ms(), now_ms) / 1000, now_ms / 1000);
  }
  if (!write.cause().empty()) {
    what += ", by a " + write.cause();
  }
  if (write.changes() > 1) {
    what += fmt::format(" that changed {} keys", write.changes());
  }
  SummaryLines lines{{"Last", what}};
  if (!write.user().empty()) {
    lines.emplace_back("User",
                       write.user() + (write.user_from_certificate() ? " (certificate)" : ""));
  }
  if (!write.client_address().empty()) {
    lines.emplace_back("Client", write.client_address() + ", connected to " + write.member());
  }
  if (write.lease() != 0) {
    lines.emplace_back("Lease", fmt::format("{:016x}", write.lease()));
  }
  for (auto& [name, value] : lines) {
    value = Shortened(value, kHistorySummaryColumns);
  }
  return RenderSummary(lines);
}

std::string RenderWrites(const Session& session, const KeyHistoryResponse& history) {
  const std::vector<std::string> head{"revision", "time", "change", "size", "user", "client"};
  TableRows rows;
  for (const KeyRevision& write : history.revisions()) {
    rows.push_back({std::to_string(write.revision()), WriteTimeText(write), ChangeText(write),
                    write.deleted() ? "-" : SizeText(write.value_bytes()),
                    OrAbsent(write, write.user()), OrAbsent(write, write.client_address())});
  }
  // Shorten the user and the client here. RenderRows() would also shorten the times.
  std::vector<size_t> widths;
  for (size_t column = 0; column < head.size(); ++column) {
    widths.push_back(head[column].size());
    for (const std::vector<std::string>& row : rows) {
      widths.back() = std::max(widths.back(), row[column].size());
    }
  }
  const size_t space = kOutputColumns - kColumnGap * (head.size() - 1) - widths[0] - widths[1] -
                       std::min<size_t>(widths[2], 16) - widths[3];
  const size_t client = std::min(widths[5], space - std::min(widths[4], space / 3));
  for (std::vector<std::string>& row : rows) {
    row[4] = Shortened(row[4], space - client);
    row[5] = Shortened(row[5], client);
  }
  return RenderRows(session, head, rows);
}

std::string ListedName(const history::Selection& selection, const std::string& key) {
  return selection.kind == history::Selection::Kind::kPrefix && selection.layout.Owns(key)
             ? ArgumentsFor(selection.layout, key, PrintableText)
             : PrintableText(ObjectNameOf(selection.layout, key));
}

std::string RenderObjectWrites(const Session& session,
                               const history::Selection& selection,
                               const KeyHistoryResponse& history) {
  const bool names_objects = selection.kind != history::Selection::Kind::kKey;
  const bool recent = std::ranges::all_of(history.revisions(), [&](const KeyRevision& write) {
    return write.time_ms() == 0 ||
           std::chrono::milliseconds(history.time_ms() - write.time_ms()) < std::chrono::hours(12);
  });
  std::vector<std::string> head{"revision", "time", "manager", "change"};
  if (names_objects) {
    head.insert(head.begin() + 2, "object");
  }
  const bool is_table = session.printer().format() == Format::kTable;
  bool has_long_names = false;
  TableRows rows;
  for (const KeyRevision& write : history.revisions()) {
    const std::string time =
        write.time_ms() == 0
            ? "unknown"
            : absl::FormatTime(names_objects && recent ? "%H:%M:%E3SZ" : "%Y-%m-%dT%H:%M:%E3SZ",
                               absl::FromUnixMillis(write.time_ms()), absl::UTCTimeZone());
    rows.push_back({std::to_string(write.revision()), time,
                    write.manager().empty() ? "-" : Shortened(write.manager(), kManagerColumns),
                    write.summary()});
    if (names_objects) {
      const std::string name = ListedName(selection, write.key());
      has_long_names = has_long_names || name.size() > kObjectColumns;
      rows.back().insert(rows.back().begin() + 2,
                         is_table ? name : Shortened(name, kObjectColumns));
    }
  }
  if (is_table) {
    return RenderRows(session, head, rows);
  }
  // The change matters most, so it moves to a line of its own instead of being shortened.
  std::vector<std::string> lines = Split(RenderColumns(head, rows), '\n');
  for (size_t i = 0; i < rows.size(); ++i) {
    if (std::string& line = lines[i + 1]; line.size() > kOutputColumns) {
      line = fmt::format("{}\n{:{}}{}", Trim(line.substr(0, lines[0].rfind("CHANGE"))), "",
                         kOutputColumns - kChangeColumns, rows[i].back());
    }
  }
  return Join(lines, "\n") + (has_long_names ? "Add -w table for the full names.\n" : "");
}

std::string RenderHistoryNotes(const KeyHistoryResponse& history, bool shows_writers) {
  std::string notes;
  std::set<std::string> reasons;
  for (const KeyRevision& write : history.revisions()) {
    if ((shows_writers || write.time_ms() == 0) && !write.unknown_reason().empty() &&
        reasons.insert(write.unknown_reason()).second) {
      notes += "Unknown: " + write.unknown_reason() + "\n";
    }
  }
  notes += RenderMissing(history.missing());
  for (const std::string& note : history.notes()) {
    AppendWrapped(note, 0, notes);
  }
  return notes;
}

std::string DiffHeader(std::string_view mark, const KeyRevision& write) {
  if (write.revision() == 0) {
    return fmt::format("{} (the key did not exist)\n", mark);
  }
  std::string line = fmt::format("{} revision {}", mark, write.revision());
  if (!write.cause().empty()) {
    line += "  " + WriteTimeText(write);
  }
  if (!write.manager().empty()) {
    line += "  " + write.manager();
  } else if (!write.cause().empty()) {
    line +=
        fmt::format("  {}  {}", ChangeText(write),
                    OrAbsent(write, write.user().empty() ? write.client_address() : write.user()));
  }
  return (line.size() > kOutputColumns ? line.substr(0, kOutputColumns - 2) + ".." : line) + "\n";
}

std::string RenderEntry(const Session& session, const ChangeEntry& entry, bool shows_diffs) {
  const std::string actor = entry.is_undo() ? "an undo" : entry.manager();
  const std::string what = entry.undoes() != 0 ? fmt::format("undid entry {}", entry.undoes())
                           : actor.empty()     ? entry.summary()
                                               : actor + " " + entry.summary();
  const std::string time =
      entry.time_ms() == 0
          ? "at an unknown time"
          : absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", absl::FromUnixMillis(entry.time_ms()),
                             absl::UTCTimeZone());
  std::string text;
  AppendWrapped(fmt::format("Entry {}, {}: {}", RevisionsOf(entry), time, what), 0, text);
  text += RenderEntryWrites(session, entry, shows_diffs);
  if (!entry.consequences().empty()) {
    text += "  ";
    AppendWrapped("Consequences: " + entry.consequences(), 2, text);
  }
  if (entry.undone_by() != 0) {
    text += fmt::format("{} by entry {}.\n", entry.is_undo() ? "Taken back" : "Undone",
                        entry.undone_by());
  }
  if (!entry.command().empty()) {
    text +=
        fmt::format("{}: {}\n", entry.is_undo() ? "To take it back" : "To undo", entry.command());
  }
  // The arguments after these words stay on one line, so that the operator can copy them.
  constexpr std::string_view kBeforeArguments = ", use ";
  const std::string_view advice = entry.advice();
  if (const size_t words = advice.rfind(kBeforeArguments);
      words != advice.npos && advice.size() > kOutputColumns) {
    AppendWrapped(advice.substr(0, words + kBeforeArguments.size() - 1), 0, text);
    text += fmt::format("  {}\n", advice.substr(words + kBeforeArguments.size()));
  } else if (!advice.empty()) {
    AppendWrapped(advice, 0, text);
  }
  return text;
}

}  // namespace mainstay::cmd
