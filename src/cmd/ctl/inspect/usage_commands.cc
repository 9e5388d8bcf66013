// Implements `du` and `top`, which etcdctl does not have. See docs/operations/usage.md.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <future>
#include <utility>

#include "base/common/go_text.h"
#include "base/common/text.h"
#include "client/admin_client.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/inspect/screen.h"
#include "proto/mainstay/usage.pb.h"

namespace mainstay::cli {
namespace {

constexpr int64_t kDuRowsMax = 1000, kDuDepthMax = 8, kTopRowsMax = 100;
// Longer names of writers are shortened, to leave space for the keys.
constexpr size_t kTopWriterColumns = 30;
// How often the live view checks whether a refresh is due or has arrived.
constexpr std::chrono::milliseconds kTopPollInterval{50};

// Fails unless the integer flag `name` is between `lowest` and `highest`.
int CheckIntegerFlag(const FlagSet& flags, std::string_view name, int64_t lowest, int64_t highest) {
  return flags.Int(name) >= lowest && flags.Int(name) <= highest
             ? kExitOk
             : Fail(kExitBadArguments,
                    fmt::format("--{} must be between {} and {}", name, lowest, highest));
}

// Checks what `du` and `top` have in common, which is an optional prefix, --limit and --since.
int CheckUsageArguments(const Invocation& in, int64_t limit_max, std::chrono::minutes since_max) {
  if (in.args.size() > 1) {
    return Fail(kExitBadArguments, in.command->name + " accepts at most one prefix");
  }
  if (in.flags.Duration("since") < std::chrono::seconds(1) ||
      in.flags.Duration("since") > since_max) {
    return Fail(kExitBadArguments,
                fmt::format("--since must be between 1s and {}m", since_max.count()));
  }
  return CheckIntegerFlag(in.flags, "limit", 1, limit_max);
}

// Returns a prefix, followed by the name of its Kubernetes resource if the prefix does not show it.
std::string PrefixLabel(const std::string& prefix, const std::string& resource) {
  const bool obvious =
      resource.empty() || prefix.find(Split(resource, '.')[0] + "/") != std::string::npos;
  return obvious ? prefix : fmt::format("{} ({})", prefix, resource);
}

// ---- du

int64_t BytesOfGroup(const UsageGroup& group) {
  return group.live_bytes() + group.history_bytes();
}

std::string GrowthText(const UsageGroup& group) {
  const int64_t bytes = group.growth_bytes();
  if (!group.growth_exact()) {
    return bytes > 0 ? ">" + SizeText(bytes) : "?";
  }
  return bytes == 0 ? "0" : bytes > 0 ? "+" + SizeText(bytes) : "-" + SizeText(-bytes);
}

// Adds a row for each descendant of `parent`, and one for the rest of each group. `total` is the size to
// which the shares refer.
void AddUsageRows(const UsageGroup& parent, int64_t total, size_t level, TableRows& rows) {
  const auto add = [&](const std::string& label, const UsageGroup& group, std::string growth) {
    rows.push_back({std::string(2 * level, ' ') + label, std::to_string(group.keys()),
                    SizeText(group.live_bytes()), SizeText(group.history_bytes()),
                    fmt::format("{}%", (BytesOfGroup(group) * 100 + total / 2) / total),
                    std::move(growth)});
  };
  UsageGroup rest;
  rest.set_keys(parent.keys());
  rest.set_live_bytes(parent.live_bytes());
  rest.set_history_bytes(parent.history_bytes());
  for (const UsageGroup& child : parent.children()) {
    add(PrefixLabel(child.name(), child.resource()), child, GrowthText(child));
    if (!child.children().empty()) {
      AddUsageRows(child, total, level + 1, rows);
    }
    rest.set_keys(rest.keys() - child.keys());
    rest.set_live_bytes(rest.live_bytes() - child.live_bytes());
    rest.set_history_bytes(rest.history_bytes() - child.history_bytes());
  }
  if (BytesOfGroup(rest) > 0) {
    add("(other keys)", rest, "");
  }
}

// Returns the highest skipped_bytes_max in the tree, which is 0 if the tree is complete.
int64_t SkippedBytesMax(const UsageGroup& group) {
  int64_t most = group.skipped_bytes_max();
  for (const UsageGroup& child : group.children()) {
    most = std::max(most, SkippedBytesMax(child));
  }
  return most;
}

SummaryLines UsageSummary(const UsageRequest& request, const UsageResponse& usage) {
  const UsageGroup& root = usage.root();
  std::string size = SizeText(BytesOfGroup(root));
  if (usage.quota_bytes() > 0) {
    size += fmt::format(" ({}% of the quota)", BytesOfGroup(root) * 100 / usage.quota_bytes());
  }
  SummaryLines lines{{"Size", fmt::format("{}, of which {} is history; {} key{}", size,
                                          SizeText(root.history_bytes()), root.keys(),
                                          root.keys() == 1 ? "" : "s")}};
  if (usage.growth_seconds() == 0) {
    lines.emplace_back("Growth", fmt::format("unknown, because {} has just started",
                                             Shortened(usage.member(), 30)));
    return lines;
  }
  lines.emplace_back("Growth",
                     fmt::format("{} of live data in the last {}{}", GrowthText(root),
                                 SpanText(usage.growth_seconds()),
                                 usage.growth_seconds() < request.growth_seconds()
                                     ? ", since " + Shortened(usage.member(), 30) + " started"
                                     : ""));
  if (usage.has_grew_most()) {
    const UsageGroup& most = usage.grew_most();
    lines.emplace_back(
        "Grew most", fmt::format("{}, {}", Shortened(PrefixLabel(most.name(), most.resource()), 75),
                                 GrowthText(most)));
  }
  return lines;
}

std::string DuText(const Session& session,
                   const UsageRequest& request,
                   const UsageResponse& usage) {
  const int64_t total = BytesOfGroup(usage.root());
  if (total == 0) {
    return request.prefix().empty() ? "The store is empty.\n" : "No key has this prefix.\n";
  }
  // A directory that holds all keys would only repeat the summary.
  const UsageGroup* top = &usage.root();
  while (!request.by_namespace() && top->children_size() == 1 &&
         BytesOfGroup(top->children(0)) == total && !top->children(0).children().empty()) {
    top = &top->children(0);
  }
  TableRows groups, values;
  AddUsageRows(*top, total, 0, groups);
  for (const LargeValue& value : usage.largest_values()) {
    values.push_back({value.name(), SizeText(value.live_bytes())});
  }
  std::string text = RenderSummary(UsageSummary(request, usage)) + "\n" +
                     RenderRows(session,
                                {request.by_namespace() ? "namespace" : "prefix", "keys", "live",
                                 "history", "share", "growth"},
                                groups);
  if (const int64_t skipped = SkippedBytesMax(usage.root()); skipped > 0) {
    text += fmt::format(
        "Partial result: there are too many groups to examine all. {} up to {} may be missing.\n",
        request.by_namespace() ? "Parts of" : "Groups of", SizeText(skipped));
  }
  return values.empty() ? text
                        : text + "\n" + RenderRows(session, {"largest values", "size"}, values);
}

int RunDu(Invocation& in) {
  MS_RETURN_IF_FAILED(CheckUsageArguments(in, kDuRowsMax, std::chrono::hours(1)));
  MS_RETURN_IF_FAILED(CheckIntegerFlag(in.flags, "depth", 1, kDuDepthMax));
  MS_RETURN_IF_FAILED(CheckIntegerFlag(in.flags, "values", 0, kDuRowsMax));
  const std::string& order = in.flags.String("sort-by");
  if (order != "size" && order != "growth") {
    return Fail(kExitBadArguments, "--sort-by must be size or growth");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  UsageRequest request;
  request.set_prefix(in.args.empty() ? "" : in.args[0]);
  request.set_by_namespace(in.flags.Bool("by-namespace"));
  request.set_sort_by_growth(order == "growth");
  request.set_depth(static_cast<int32_t>(in.flags.Int("depth")));
  request.set_limit(static_cast<int32_t>(in.flags.Int("limit")));
  request.set_growth_seconds(in.flags.Duration("since") / std::chrono::seconds(1));
  request.set_largest_values(static_cast<int32_t>(in.flags.Int("values")));
  const auto usage =
      client::AdminClient(*to.client).Call<UsageResponse>(request, to.session.Timed());
  if (!usage.ok()) {
    return FailAdminCall(usage.status());
  }
  return PrintAdminResponse(to.session, *usage, DuText(to.session, request, *usage));
}

// ---- top

// One of the tables that `top` shows.
struct TopTable {
  char key;  // In the live view, this key shows the table alone.
  std::vector<std::string> head;
  TableRows rows = {};
};

StatusOr<TopSample> FetchTopSample(const ConnectedSession& to, const HotKeysRequest& request) {
  client::AdminClient admin(*to.client);
  ClientsRequest clients;
  clients.set_limit(request.limit());
  TopSample sample;
  MS_ASSIGN_OR_RETURN(*sample.mutable_writes(),
                      admin.Call<HotKeysResponse>(request, to.session.Timed()));
  MS_ASSIGN_OR_RETURN(*sample.mutable_clients(),
                      admin.Call<ClientsResponse>(clients, to.session.Timed()));
  return sample;
}

std::string TopRateText(double per_second) {
  return fmt::format("{:.{}f}", per_second, per_second < 100 ? 1 : 0);
}

// Returns the number of writes, the writes per second and the bytes per second.
std::vector<std::string> WriteCells(const WriteCount& count, const HotKeysResponse& writes) {
  const double seconds = static_cast<double>(std::max<int64_t>(writes.window_millis(), 1)) / 1000;
  return {std::to_string(count.writes()),
          TopRateText(static_cast<double>(count.writes()) / seconds),
          SizeText(static_cast<int64_t>(static_cast<double>(count.bytes()) / seconds))};
}

// Returns the tables that have rows.
std::vector<TopTable> TopTables(const TopSample& sample) {
  const HotKeysResponse& writes = sample.writes();
  const auto add = [&writes](TopTable& table, const WriteCount& count, std::string name) -> auto& {
    table.rows.push_back(WriteCells(count, writes));
    table.rows.back().push_back(std::move(name));
    return table.rows.back();
  };
  TopTable keys{'k', {"writes", "per sec", "bytes/s", "key", "written by"}};
  for (const WriteCount& count : writes.keys()) {
    add(keys, count, count.name())
        .push_back(count.writer().empty() ? "-" : Shortened(count.writer(), kTopWriterColumns));
  }
  TopTable groups{'p', {"writes", "per sec", "bytes/s", "prefix"}};
  for (const WriteCount& count : writes.groups()) {
    add(groups, count, PrefixLabel(count.name(), count.resource()));
  }
  TopTable namespaces{'n', {"writes", "per sec", "bytes/s", "namespace"}};
  for (const WriteCount& count : writes.namespaces()) {
    add(namespaces, count, count.name());
  }
  TopTable clients{'c', {"req/s", "cpu", "client", "member", "address", "user"}};
  for (const ClientConnection& connection : sample.clients().connections()) {
    const ClientName& name = connection.client();
    clients.rows.push_back({TopRateText(connection.requests_per_second()),
                            fmt::format("{:.1f}%", connection.processor_share() * 100), name.id(),
                            name.member(), name.address(),
                            name.user().empty() ? "-" : name.user()});
  }
  std::vector<TopTable> tables{keys, groups, namespaces, clients};
  std::erase_if(tables, [](const TopTable& table) { return table.rows.empty(); });
  return tables;
}

std::string TopSummary(const TopSample& sample) {
  const HotKeysResponse& writes = sample.writes();
  const std::vector<std::string> total = WriteCells(writes.total(), writes);
  const int64_t millis = writes.window_millis();
  const std::string span =
      millis < 1000 ? fmt::format("{}ms", millis) : SpanText((millis + 500) / 1000);
  int64_t connections = 0;
  for (const ClientsResponse::MemberTotal& member : sample.clients().totals()) {
    connections += member.connections();
  }
  SummaryLines lines{
      {"Writes", fmt::format("{} in the last {} ({}/s, {}/s){}", total[0], span, total[1], total[2],
                             writes.partial() ? "; too many to look back further" : "")},
      {"Clients", fmt::format("{} connected", connections)}};
  return RenderSummary(lines) + RenderMissing(sample.clients().missing());
}

int PrintTopSample(const Session& session, const TopSample& sample) {
  std::string text = TopSummary(sample);
  for (const TopTable& table : TopTables(sample)) {
    text += "\n" + RenderRows(session, table.head, table.rows);
  }
  return PrintAdminResponse(session, sample, std::move(text));
}

// Removes rows from the longest tables until all tables fit in `lines` lines, or have one row each.
void FitTopTables(std::vector<TopTable>& tables, size_t lines) {
  constexpr size_t kLinesAroundRows = 2;
  size_t needed = 0;
  for (const TopTable& table : tables) {
    needed += kLinesAroundRows + table.rows.size();
  }
  for (; needed > lines; --needed) {
    // Among equally long tables, the last one shrinks first.
    TableRows& longest =
        std::ranges::max_element(tables.rbegin(), tables.rend(), {}, [](const TopTable& t) {
          return t.rows.size();
        })->rows;
    if (longest.size() == 1) {
      return;
    }
    longest.pop_back();
  }
}

// Draws the live view. `only` is the key of the table to show alone, or 0. `problem` is the error of the
// last refresh.
void DrawTop(Screen& screen, const TopSample& sample, int only, const Status& problem) {
  std::vector<ScreenLine> lines;
  const auto add = [&lines](std::string_view text, bool has_heading) {
    for (std::string& line : Split(text.substr(0, text.size() - 1), '\n')) {
      lines.push_back({std::move(line), std::exchange(has_heading, false)});
    }
  };
  add("q quit   k keys   p prefixes   n namespaces   c clients   a all\n", false);
  if (!problem.ok()) {
    add("These figures are out of date: " + GoQuote(ErrorText(problem)) + "\n", true);
  }
  add(TopSummary(sample), false);
  std::vector<TopTable> tables = TopTables(sample);
  std::erase_if(tables, [only](const TopTable& table) { return only != 0 && table.key != only; });
  FitTopTables(tables, screen.rows() - std::min(screen.rows(), lines.size()));
  for (const TopTable& table : tables) {
    lines.emplace_back();
    add(RenderFittedColumns(table.head, table.rows, screen.columns()), true);
  }
  screen.Draw(lines);
}

// Shows `sample`, and a new sample after each `interval`, until the user quits.
void RunLiveTop(std::unique_ptr<Screen> screen,
                const ConnectedSession& to,
                const HotKeysRequest& request,
                TopSample sample,
                std::chrono::nanoseconds interval) {
  // Another thread waits for the member, so that keys work while the member does not respond.
  std::future<StatusOr<TopSample>> pending;
  // The first refresh is due at once, because `sample` may have too few rows to fill the terminal.
  auto due = std::chrono::steady_clock::now();
  Status problem;
  int only = 0;
  DrawTop(*screen, sample, only, problem);
  for (int key = 0; key != 'q' && key != Screen::kClosed;) {
    key = screen->ReadKey(kTopPollInterval);
    if (key == 'a' || key == 'k' || key == 'p' || key == 'n' || key == 'c') {
      only = key == 'a' ? 0 : key;
    }
    const bool arrived =
        pending.valid() && pending.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
    if (arrived) {
      StatusOr<TopSample> fetched = pending.get();
      problem = fetched.status();
      if (fetched.ok()) {
        sample = *std::move(fetched);
      }
      due = std::chrono::steady_clock::now() + interval;
    } else if (!pending.valid() && std::chrono::steady_clock::now() >= due) {
      pending = std::async(std::launch::async, [&] { return FetchTopSample(to, request); });
    }
    if (arrived || key != Screen::kNoKey) {
      DrawTop(*screen, sample, only, problem);
    }
  }
  // Restore the terminal before `pending` waits for its call to end.
  screen.reset();
}

int RunTop(Invocation& in) {
  MS_RETURN_IF_FAILED(CheckUsageArguments(in, kTopRowsMax, std::chrono::minutes(10)));
  const std::chrono::nanoseconds interval = in.flags.Duration("interval");
  if (interval < std::chrono::milliseconds(100) || interval > std::chrono::hours(1)) {
    return Fail(kExitBadArguments, "--interval must be between 100ms and 1h");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  HotKeysRequest request;
  request.set_prefix(in.args.empty() ? "" : in.args[0]);
  request.set_window_seconds(in.flags.Duration("since") / std::chrono::seconds(1));
  request.set_limit(static_cast<int32_t>(in.flags.Int("limit")));
  StatusOr<TopSample> sample = FetchTopSample(to, request);
  if (!sample.ok()) {
    return FailAdminCall(sample.status());
  }
  const bool live = !in.flags.Bool("once") && to.session.printer().format() == Format::kSimple;
  std::unique_ptr<Screen> screen = live ? Screen::Open() : nullptr;
  if (screen == nullptr) {
    return PrintTopSample(to.session, *sample);
  }
  if (!in.flags.Changed("limit")) {
    request.set_limit(kTopRowsMax);
  }
  RunLiveTop(std::move(screen), to, request, *std::move(sample), interval);
  return kExitOk;
}

}  // namespace

Command DuCommand() {
  return {
      .name = "du",
      .arguments = "[prefix]",
      .summary = "Shows which prefixes take the most space, which grew, and the largest values",
      .description =
          "Shows the space and the growth of each Kubernetes resource, and of each directory of\n"
          "other keys, followed by the largest values. Name a prefix to look inside it. Growth is\n"
          "the change of the live data, without history. No quorum is needed.",
      .group = kInspectionGroup,
      .flags = {{"by-namespace", 0, FlagType::kBool, "false",
                 "Group by Kubernetes namespace, across all resources"},
                {"depth", 'd', FlagType::kInt, "1", "Number of levels of groups"},
                {"limit", 0, FlagType::kInt, "15", "Maximum number of groups in each group"},
                {"since", 0, FlagType::kDuration, "1h", "Period of the growth, at most 1h"},
                {"sort-by", 0, FlagType::kString, "size", "Order of the groups: size or growth"},
                {"values", 0, FlagType::kInt, "5", "Number of largest values"}},
      .run = RunDu};
}

Command TopCommand() {
  return {
      .name = "top",
      .arguments = "[prefix]",
      .summary = "Shows live which keys are written most often, by whom, and the busiest clients",
      .description =
          "Shows the keys, prefixes and Kubernetes namespaces with the most recent writes, and "
          "the\n"
          "busiest clients of all members. For a Kubernetes object that is not encrypted, it "
          "names\n"
          "the controller that wrote it last. A prefix selects the keys, but not the clients.\n"
          "\n"
          "On a terminal the view is live, and q quits. Otherwise one sample is printed.",
      .group = kInspectionGroup,
      .flags = {{"interval", 0, FlagType::kDuration, "2s", "Time between two refreshes"},
                {"limit", 0, FlagType::kInt, "10",
                 "Rows in each table; a live view fills the terminal"},
                {"once", 0, FlagType::kBool, "false", "Print one sample, even on a terminal"},
                {"since", 0, FlagType::kDuration, "1m",
                 "Period in which writes are counted, at most 10m"}},
      .run = RunTop};
}

}  // namespace mainstay::cli
