// Implements `history` and the flag --at of `get`, which etcdctl does not have.
#include "cmd/ctl/inspect/history_command.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "backup/format/archive.h"
#include "base/common/error_table.h"
#include "base/common/go_text.h"
#include "base/common/text.h"
#include "client/admin_client.h"
#include "cmd/cli/table.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/inspect/value_diff.h"
#include "cmd/ctl/kv/kv_requests.h"
#include "cmd/undelete/past_reader.h"
#include "cmd/utl/snapshot_source.h"
#include "proto/mainstay/history.pb.h"

namespace mainstay::cli {
namespace {

constexpr int64_t kHistoryLimitMax = 1000;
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

// Returns the lines that describe the newest listed write in full.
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

std::string HistoryText(const Session& session,
                        const KeyHistoryRequest& request,
                        const KeyHistoryResponse& history) {
  std::string notes;
  std::set<std::string> reasons;
  for (const KeyRevision& write : history.revisions()) {
    if (!write.unknown_reason().empty() && reasons.insert(write.unknown_reason()).second) {
      notes += "Unknown: " + write.unknown_reason() + "\n";
    }
  }
  notes += RenderMissing(history.missing());
  if (history.more()) {
    notes += fmt::format("There are older revisions. Add --rev={} to list them.\n",
                         history.revisions().rbegin()->revision() - 1);
  } else if (history.compact_revision() > 0) {
    notes += fmt::format("The history before revision {} has been compacted.\n",
                         history.compact_revision());
  }
  if (history.revisions().empty()) {
    return fmt::format("The key has no retained {}.\n{}",
                       request.only_deletes() ? "delete" : "revision", notes);
  }
  return RenderLastWrite(history.revisions(0), history.time_ms()) + "\n" +
         RenderWrites(session, history) + (notes.empty() ? "" : "\n" + notes);
}

int FetchHistory(const ConnectedSession& to,
                 const KeyHistoryRequest& request,
                 KeyHistoryResponse& history) {
  const Status status = client::AdminClient(*to.client).Call(request, &history, to.session.Timed());
  return status.ok() ? kExitOk : FailAdminCall(status);
}

// Reads the value that `write` gave to the key of `request`. The value is empty after a delete.
int FetchWrittenValue(const ConnectedSession& to,
                      const KeyHistoryRequest& request,
                      const KeyRevision& write,
                      std::string& value) {
  if (write.revision() == 0 || write.deleted()) {
    return kExitOk;
  }
  pb::RangeRequest range;
  range.set_key(request.key());
  range.set_revision(write.read_revision());
  range.set_serializable(request.serializable());
  const absl::StatusOr<pb::RangeResponse> response = to.client->Range(range, to.session.Timed());
  if (!response.ok()) {
    return Fail(kExitError, ErrorText(response.status()));
  }
  if (response->kvs().empty() || response->kvs(0).mod_revision() != write.revision()) {
    return Fail(kExitError, "the members disagree about the key's history; check --endpoints");
  }
  value = response->kvs(0).value();
  return kExitOk;
}

// Finds the two versions to compare. A `from_revision` of 0 selects the version before the second one.
int FindDiffVersions(const ConnectedSession& to,
                     KeyHistoryRequest request,
                     int64_t from_revision,
                     KeyDiff& diff) {
  KeyHistoryResponse history;
  request.set_limit(1);
  MS_RETURN_IF_FAILED(FetchHistory(to, request, history));
  if (history.revisions().empty()) {
    return Fail(kExitError,
                "the key has no retained revision to compare; run `history` without "
                "--diff and --rev to list its revisions");
  }
  if (from_revision > history.revision()) {
    return Fail(kExitError,
                fmt::format("--from is after the current revision {}", history.revision()));
  }
  *diff.mutable_to() = history.revisions(0);
  request.set_max_revision(from_revision > 0 ? from_revision : diff.to().revision() - 1);
  MS_RETURN_IF_FAILED(FetchHistory(to, request, history));
  if (!history.revisions().empty()) {
    *diff.mutable_from() = history.revisions(0);
    return kExitOk;
  }
  const bool did_not_exist = request.max_revision() >= history.compact_revision() ||
                             (from_revision == 0 && diff.to().version() == 1);
  if (!did_not_exist) {
    return Fail(kExitError, fmt::format("the key's version at revision {} has been compacted",
                                        request.max_revision()));
  }
  return kExitOk;
}

// Returns a header line of the diff, which begins with `mark` and describes `write`.
std::string DiffHeader(std::string_view mark, const KeyRevision& write) {
  if (write.revision() == 0) {
    return fmt::format("{} (the key did not exist)\n", mark);
  }
  const std::string start = fmt::format("{} revision {}  {}  {}  ", mark, write.revision(),
                                        WriteTimeText(write), ChangeText(write));
  const std::string& writer = write.user().empty() ? write.client_address() : write.user();
  return start + Shortened(OrAbsent(write, writer), kOutputColumns - start.size()) + "\n";
}

int PrintKeyDiff(const ConnectedSession& to, const KeyHistoryRequest& request, int64_t from) {
  KeyDiff diff;
  MS_RETURN_IF_FAILED(FindDiffVersions(to, request, from, diff));
  std::string before, after;
  MS_RETURN_IF_FAILED(FetchWrittenValue(to, request, diff.from(), before));
  MS_RETURN_IF_FAILED(FetchWrittenValue(to, request, diff.to(), after));
  diff.set_diff(DiffValues(before, after));
  return PrintAdminResponse(
      to.session, diff,
      DiffHeader("---", diff.from()) + DiffHeader("+++", diff.to()) + diff.diff());
}

// Prints `status` if it is an error, and returns the exit code.
int ExitAfterReadingPast(const Status& status) {
  if (status.ok()) {
    return kExitOk;
  }
  if (absl::IsUnimplemented(status)) {
    return FailAdminCall(status);
  }
  std::string text(Message(status));
  if (EtcdErrorOf(status) == Error::kPermissionDenied || EtcdErrorOf(status) == Error::kUserEmpty) {
    text += "; reading the past needs a --user with the root role";
  }
  return Fail(kExitError, text);
}

int RunHistory(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "history needs one key as its argument");
  }
  const bool diff = in.flags.Bool("diff") || in.flags.Changed("from");
  const int64_t limit = in.flags.Int("limit");
  if (limit < 1 || limit > kHistoryLimitMax) {
    return Fail(kExitBadArguments, fmt::format("--limit must be from 1 to {}", kHistoryLimitMax));
  }
  if (in.flags.Int("rev") < 0) {
    return Fail(kExitBadArguments, "--rev must be a positive revision");
  }
  int64_t from = ToInteger<int64_t>(in.flags.String("from")).value_or(0);
  const std::optional<int64_t> from_time = ParseTimeOrAge(in.flags.String("from"));
  if (in.flags.Changed("from") && from < 1 && !from_time) {
    return Fail(
        kExitBadArguments,
        "--from must be a positive revision, or a time such as -10m or 2026-05-17T09:30:00Z");
  }
  if (diff && in.flags.Bool("deletes")) {
    return Fail(kExitBadArguments, "--deletes cannot be combined with --diff or --from");
  }
  bool serializable = false;
  MS_RETURN_IF_FAILED(ParseConsistency(in.flags.String("consistency"), serializable));
  KeyHistoryRequest request;
  request.set_key(in.args[0]);
  request.set_limit(static_cast<int32_t>(limit));
  request.set_max_revision(in.flags.Int("rev"));
  request.set_only_deletes(in.flags.Bool("deletes"));
  request.set_serializable(serializable);
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  if (from < 1 && from_time) {
    const auto revision = undelete::RemoteCluster(to, serializable).RevisionAt(*from_time);
    MS_RETURN_IF_FAILED(ExitAfterReadingPast(revision.status()));
    from = *revision;
  }
  if (diff) {
    return PrintKeyDiff(to, request, from);
  }
  KeyHistoryResponse history;
  MS_RETURN_IF_FAILED(FetchHistory(to, request, history));
  return to.session.ExitCode(
      PrintAdminResponse(to.session, history, HistoryText(to.session, request, history)),
      history.revisions().empty());
}

}  // namespace

Command WithAtFlags(Command command) {
  command.flags.push_back({"at", 0, FlagType::kString, "",
                           "read at this time or revision, such as -10m, even if it is compacted"});
  return undelete::WithPastFlags(std::move(command));
}

int RejectFlagsOfAt(const FlagSet& flags) {
  const Command added = WithAtFlags({});
  for (const FlagSpec& flag : added.flags) {
    if (flags.Changed(flag.name)) {
      return Fail(kExitBadArguments,
                  fmt::format("--{} needs --at; use --at -0s for the present", flag.name));
    }
  }
  return kExitOk;
}

int GetAt(Invocation& in,
          ConnectedSession& to,
          pb::RangeRequest request,
          const undelete::RangeReader& read,
          pb::RangeResponse& response) {
  if (in.flags.Changed("rev")) {
    return Fail(kExitBadArguments, "--at and --rev cannot be set at the same time, choose one");
  }
  const std::optional<undelete::When> when = undelete::ParseWhen(in.flags.String("at"));
  if (!when) {
    return Fail(kExitBadArguments,
                "--at must be a negative duration such as -10m, a time with its zone such as "
                "2026-05-17T09:30:00Z, or a revision");
  }
  const auto scratch = undelete::PrepareToReadPast(in.flags);
  MS_RETURN_IF_FAILED(to.Open(in));
  const undelete::RemoteCluster cluster(to, request.serializable());
  undelete::PastReader past(cluster, in.flags, undelete::PathOf(scratch), undelete::Purpose::kShow);
  StatusOr<undelete::PastRange> then = past.Range(std::move(request), *when, read);
  MS_RETURN_IF_FAILED(ExitAfterReadingPast(then.status()));
  response = std::move(then->response);
  return kExitOk;
}

Command HistoryCommand() {
  using enum FlagType;
  return {
      .name = "history",
      .arguments = "[options] <key>",
      .summary = "Shows who wrote or deleted a key, when, and what changed",
      .description =
          "Lists the retained revisions of a key, newest first, each with its time, size, user\n"
          "and client address. Deletes are included until a compaction removes them.\n\n"
          "  history KEY --diff                   what the last write changed\n"
          "  history KEY --from 17 --rev 42       what changed between two revisions\n"
          "  history KEY --from -10m              what changed in the last ten minutes\n"
          "  get KEY --at -10m                    the value ten minutes ago",
      .group = kInspectionGroup,
      .flags = {{"limit", 0, kInt, "20", "maximum number of revisions to list, up to 1000"},
                {"rev", 0, kInt, "0", "ignore writes after this revision (0 means none)"},
                {"deletes", 0, kBool, "false", "list only deletes"},
                {"diff", 0, kBool, "false", "compare the newest version with the one before it"},
                {"from", 0, kString, "",
                 "compare the newest version with the one at this revision or time"},
                {"consistency", 0, kString, "l",
                 "l for linearizable, or s to read without a quorum"}},
      .run = RunHistory};
}

}  // namespace mainstay::cli
