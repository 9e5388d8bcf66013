// Implements `quota set`, `quota list`, `quota delete` and `quota status`, which etcdctl does not have.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <optional>

#include "base/common/key_schema.h"
#include "base/common/text.h"
#include "client/admin_client.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"
#include "proto/mainstay/quota.pb.h"

namespace mainstay::cmd {
namespace {

using MemberNames = google::protobuf::RepeatedPtrField<std::string>;

// Parses a size such as "4096", "1.5GB" or "512Mi". Returns nullopt if the size is malformed.
std::optional<int64_t> ParseByteSize(std::string_view text) {
  constexpr std::string_view kUnits = "KMGT";
  const size_t digits = std::min(text.find_first_not_of("0123456789."), text.size());
  const std::string number(text.substr(0, digits));
  char* end = nullptr;
  double bytes = std::strtod(number.c_str(), &end);
  std::string_view unit = Trim(text.substr(digits));
  unit.remove_suffix(unit.ends_with('B') ? 1 : 0);
  if (!unit.empty()) {
    const size_t power = kUnits.find(unit[0] == 'k' ? 'K' : unit[0]);
    if (power == std::string_view::npos || (unit.size() > 1 && unit.substr(1) != "i")) {
      return std::nullopt;
    }
    bytes *= std::pow(unit.size() > 1 ? 1024 : 1000, power + 1);
  }
  const bool valid = !number.empty() && *end == '\0' && bytes < 0x1p62;
  return valid ? std::optional(std::llround(bytes)) : std::nullopt;
}

std::string OffBecauseOf(const MemberNames& members) {
  return "off until these members run a current Mainstay: " +
         Join({members.begin(), members.end()}, ", ");
}

// Prints `response` in the format of -w. Both the simple format and the table format print `text`.
int PrintQuotaResponse(const Session& session,
                       const google::protobuf::Message& response,
                       std::string text,
                       const MemberNames& unsupported = {}) {
  if (!unsupported.empty()) {
    Err("Warning: prefix quotas are " + OffBecauseOf(unsupported) + "\n");
  }
  return PrintAdminResponse(session, response, std::move(text));
}

int RunQuotaSet(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "quota set needs one pattern; quote it if it contains *");
  }
  const std::optional<int64_t> bytes = ParseByteSize(in.flags.String("bytes"));
  if (!bytes) {
    return Fail(kExitBadArguments, "--bytes must be a size such as 4096, 500MB or 1GiB");
  }
  QuotaSetRequest request;
  request.mutable_quota()->set_pattern(in.args[0]);
  request.mutable_quota()->set_bytes(*bytes);
  request.mutable_quota()->set_keys(in.flags.Int("keys"));
  request.mutable_quota()->set_warn_only(in.flags.Bool("warn-only"));
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  QuotaSetResponse response;
  MS_RETURN_IF_FAILED(CallAdmin(to, request, response));
  return PrintQuotaResponse(to.session, response, fmt::format("Quota {} set\n", in.args[0]),
                            response.unsupported_members());
}

int RunQuotaDelete(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "quota delete needs one pattern; quote it if it contains *");
  }
  QuotaDeleteRequest request;
  request.set_pattern(in.args[0]);
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  QuotaDeleteResponse response;
  MS_RETURN_IF_FAILED(CallAdmin(to, request, response, client::AdminClient::Retry::kNo));
  return PrintQuotaResponse(to.session, response, fmt::format("Quota {} deleted\n", in.args[0]));
}

void AddQuotaRows(const QuotaListResponse::Entry& entry, TableRows* rows) {
  const QuotaSpec& quota = entry.quota();
  const auto add = [&](const std::string& prefix, const PrefixSpace& used) {
    rows->push_back(
        {quota.pattern(), prefix,
         quota.keys() > 0 ? fmt::format("{} of {}", used.keys(), quota.keys())
                          : std::to_string(used.keys()),
         SizeText(used.live_bytes()) + (quota.bytes() > 0 ? " of " + SizeText(quota.bytes()) : ""),
         quota.warn_only() ? "warn" : "refuse"});
  };
  for (const PrefixSpace& used : entry.prefixes()) {
    add(used.prefix(), used);
  }
  if (entry.prefixes().empty()) {
    add("(no keys)", {});
  }
  if (entry.omitted_prefixes() > 0 || entry.incomplete()) {
    rows->push_back(
        {quota.pattern(),
         fmt::format("({}{} more)", entry.incomplete() ? "over " : "", entry.omitted_prefixes()),
         "", "", ""});
  }
}

int RunQuotaList(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments, "quota list accepts no arguments");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  QuotaListResponse response;
  MS_RETURN_IF_FAILED(CallAdmin(to, QuotaListRequest(), response));
  TableRows rows;
  for (const QuotaListResponse::Entry& entry : response.quotas()) {
    AddQuotaRows(entry, &rows);
  }
  return PrintQuotaResponse(
      to.session, response,
      RenderRows(to.session, {"quota", "prefix", "keys", "live size", "action"}, rows),
      response.unsupported_members());
}

std::string SpaceSummary(const SpaceStatusResponse& status) {
  const PrefixSpace& total = status.total();
  const int64_t used = status.used_bytes();
  const std::string mixed =
      status.unsupported_members().empty() ? "" : OffBecauseOf(status.unsupported_members());
  SummaryLines lines = {
      {"Store", status.quota_bytes() > 0
                    ? fmt::format("{} of {} ({}%)", SizeText(used), SizeText(status.quota_bytes()),
                                  used * 100 / status.quota_bytes())
                    : SizeText(used) + ", without a quota"},
      {"Live data", fmt::format("{} in {} keys", SizeText(total.live_bytes()), total.keys())},
      {"History", SizeText(total.history_bytes())},
      {"NOSPACE alarm", status.no_space_alarm() ? "active" : "none"},
      {"Emergency compaction",
       status.emergency_retention_seconds() > 0
           ? fmt::format("on, keeps {}s of history", status.emergency_retention_seconds())
       : status.emergency_objection().empty() ? "off"
                                              : "off, because " + status.emergency_objection()},
      {"Reserve", status.reserve_bytes() > 0 ? SizeText(status.reserve_bytes())
                  : mixed.empty()            ? "off, because it needs a quota of at least 16 MiB"
                                             : mixed},
      {"Prefix quotas", mixed.empty() ? "enforced" : mixed}};
  if (status.used_bytes() > 0 &&
      status.limit_bytes() < (status.quota_bytes() < 0 ? INT64_MAX : status.quota_bytes())) {
    lines.insert(lines.begin() + 1, {status.limited_by_memory() ? "Memory limit" : "Disk limit",
                                     SizeText(status.limit_bytes())});
  }
  return RenderSummary(lines);
}

int RunQuotaStatus(Invocation& in) {
  SpaceStatusRequest request;
  request.mutable_prefixes()->Add(in.args.begin(), in.args.end());
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  SpaceStatusResponse response;
  MS_RETURN_IF_FAILED(CallAdmin(to, request, response));
  TableRows rows;
  for (const PrefixSpace& used : response.prefixes()) {
    rows.push_back({WithResource(used.prefix(), used.resource()), std::to_string(used.keys()),
                    SizeText(used.live_bytes()), SizeText(used.history_bytes())});
  }
  const std::string table =
      RenderRows(to.session, {"prefix", "keys", "live size", "history"}, rows);
  return PrintQuotaResponse(to.session, response,
                            SpaceSummary(response) + (rows.empty() ? "" : "\n" + table));
}

}  // namespace

Command QuotaCommand() {
  Command set{
      .name = "set",
      .arguments = "<pattern>",
      .summary = "Creates or replaces the quota of a key prefix",
      .description =
          "Limits the live size and the number of keys under a prefix. History does not\n"
          "count, and deletes are never refused. A * stands for one path component, so\n"
          "'/registry/*/' gives each Kubernetes resource its own limit. A pattern with fewer\n"
          "wildcards overrides that limit for the same prefix.",
      .flags = {{"bytes", 0, FlagType::kString, "0",
                 "Limit on the live size, such as 500MB or 1GiB; 0 means no limit"},
                {"keys", 0, FlagType::kInt, "0", "Limit on the number of keys; 0 means no limit"},
                {"warn-only", 0, FlagType::kBool, "false",
                 "Log and count writes beyond the limit, but accept them"}},
      .run = RunQuotaSet};
  Command list{.name = "list",
               .summary = "Lists the prefix quotas and their fullest prefixes",
               .run = RunQuotaList};
  Command remove{.name = "delete",
                 .arguments = "<pattern>",
                 .summary = "Deletes the quota of a key prefix",
                 .run = RunQuotaDelete};
  Command status{.name = "status",
                 .arguments = "[prefix ...]",
                 .summary = "Shows how full the store is, and the largest or the given prefixes",
                 .run = RunQuotaStatus};
  return {.name = "quota",
          .summary = "Commands that limit and show the space of key prefixes",
          .group = "Cluster maintenance commands",
          .subcommands = {set, list, remove, status}};
}

}  // namespace mainstay::cmd
