// Implements `clients` with its subcommands, and `slow`, which etcdctl does not have.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "absl/strings/ascii.h"

#include "base/common/go_text.h"
#include "base/common/key_schema.h"
#include "base/common/text.h"
#include "client/admin_client.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/inspect/client_cells.h"
#include "proto/mainstay/clients.pb.h"

namespace mainstay::cmd {
namespace {

constexpr int64_t kListRowsMax = 10'000;

// What an operator can do about a request that spent most of its time in a phase.
constexpr std::pair<std::string_view, std::string_view> kPhaseAdvice[] = {
    {"queue", "The member was busy. Look for a heavy client with `mainstayctl top`."},
    {"read-index", "The read waited for the leader. Check the lag with `mainstayctl status`."},
    {"log-sync", "The write waited for the disks or peers of a quorum. Run `mainstayctl status`."},
    {"apply", "The write changed many keys. Split it into smaller requests."},
    {"read", "The request read much data. Use a narrower range or a limit."},
    {"sending", "The client read the response slowly. Check the client and its network."},
    {"other", "The time went to other work, such as checking a password."}};

FlagSpec RowLimitFlag() {
  return {"limit", 0, FlagType::kInt, "30", "Maximum number of rows, up to 10000"};
}

std::string OrDash(const std::string& text) {
  return text.empty() ? "-" : text;
}

// Returns the user, or else the address, for tables that have space for only one of them.
std::string UserOrAddress(const ClientName& client) {
  return OrDash(client.user().empty() ? client.address() : client.user());
}

// Returns the last lines of a list: how many rows are not shown, and which members are missing.
std::string ListFooter(size_t shown,
                       int64_t total,
                       std::string_view things,
                       const google::protobuf::RepeatedPtrField<MissingMember>& missing) {
  return (total == 0 ? fmt::format("No {}.\n", things)
          : std::cmp_less(shown, total)
              ? fmt::format("Showing {} of {} {}. Raise --limit to see more.\n", shown, total,
                            things)
              : "") +
         RenderMissing(missing);
}

// Runs a command that sends `request` with the row limit of --limit, and prints the text from `render`.
// If the request has a prefix, the command accepts it as an argument.
template <class Request, class Response, class Render>
int RunListCommand(Invocation& in, Render render, Request request = {}) {
  constexpr bool kHasPrefix = requires { request.prefix(); };
  if (in.args.size() > (kHasPrefix ? 1 : 0)) {
    return Fail(kExitBadArguments,
                fmt::format("{} accepts {}; see `{} --help`", in.command->name,
                            kHasPrefix ? "at most one prefix" : "no arguments", in.path));
  }
  if constexpr (kHasPrefix) {
    request.set_prefix(in.args.empty() ? "" : in.args[0]);
  }
  const int64_t limit = in.flags.Int("limit");
  if (limit < 1 || limit > kListRowsMax) {
    return Fail(kExitBadArguments, fmt::format("--limit must be between 1 and {}", kListRowsMax));
  }
  request.set_limit(static_cast<int32_t>(limit));
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  Response response;
  MS_RETURN_IF_FAILED(CallAdmin(to, request, response));
  return PrintAdminResponse(to.session, response, render(to.session, response));
}

// Returns the fingerprint in a ClientConnection.certificate_issuer.
std::string FingerprintOf(const std::string& issuer) {
  return issuer.substr(0, issuer.find(' '));
}

// Returns the table of all issuers.
std::string IssuersText(const Session& session, const ClientsResponse& response) {
  std::map<std::string, int64_t> counts;
  for (const ClientsResponse::MemberTotal& member : response.totals()) {
    for (const ClientsResponse::IssuerTotal& entry : member.issuers()) {
      counts[entry.issuer()] += entry.connections();
    }
  }
  TableRows rows;
  for (const auto& [issuer, count] : counts) {
    rows.push_back({FingerprintOf(issuer), std::to_string(count),
                    OrDash(issuer.substr(issuer.find(' ') + 1))});
  }
  return (rows.empty() ? "" : "\n") + RenderRows(session, {"issuer", "connections", "name"}, rows);
}

// Returns the number of connections that ClientsRequest.issuer selects, whatever the limit is.
int64_t SelectedConnections(const ClientsResponse& response, std::string_view issuer) {
  int64_t total = 0;
  for (const ClientsResponse::MemberTotal& member : response.totals()) {
    if (issuer.empty()) {
      total += member.connections();
      continue;
    }
    for (const ClientsResponse::IssuerTotal& entry : member.issuers()) {
      total += entry.issuer().starts_with(issuer) ? entry.connections() : 0;
    }
  }
  return total;
}

std::string ClientsText(const Session& session,
                        const ClientsRequest& request,
                        const ClientsResponse& response) {
  const auto has_certificate = [](const ClientConnection& row) {
    return row.certificate_expiry() != 0;
  };
  std::vector<std::string> head{"id",      "member", "address", "user", "age",
                                "streams", "req/s",  "cpu",     "sent"};
  const bool show_issuers = std::ranges::any_of(response.connections(), has_certificate);
  if (show_issuers) {
    head.emplace_back("issuer");
  }
  TableRows rows;
  size_t shown = 0;
  for (const ClientConnection& row : response.connections()) {
    std::vector<std::string>& cells = rows.emplace_back(ClientCells(row));
    cells.insert(cells.end(), {SpanText(row.age_seconds()), std::to_string(row.streams()),
                               fmt::format("{:.1f}", row.requests_per_second()),
                               fmt::format("{:.1f}%", 100 * row.processor_share()),
                               HumanBytes(row.counters().sent_bytes())});
    if (show_issuers) {
      const std::string issuer = FingerprintOf(row.certificate_issuer());
      cells.push_back(issuer.empty() && has_certificate(row) ? "unknown" : OrDash(issuer));
    }
    shown += static_cast<size_t>(std::max<int64_t>(row.group_size(), 1));
  }
  return RenderRows(session, head, rows) +
         (shown > rows.size()
              ? "(N) is a number of connections or members. --connections lists each connection.\n"
              : "") +
         ListFooter(shown, SelectedConnections(response, request.issuer()),
                    request.issuer().empty() ? "connections" : "connections with this issuer", {}) +
         IssuersText(session, response) + RenderMissing(response.missing());
}

int RunClients(Invocation& in) {
  constexpr std::string_view kExample = "3F:A2:B1:C4";
  // A whole fingerprint is accepted too. Any other text would look like a CA that nobody uses.
  const std::string issuer =
      absl::AsciiStrToUpper(in.flags.String("issuer").substr(0, kExample.size()));
  const auto same_form = [](char given, char model) {
    return model == ':' ? given == ':' : absl::ascii_isxdigit(static_cast<unsigned char>(given));
  };
  if (in.flags.Changed("issuer") && !std::ranges::equal(issuer, kExample, same_form)) {
    return Fail(kExitBadArguments,
                fmt::format("--issuer needs a fingerprint from `mainstayctl clients`, such as {}",
                            kExample));
  }
  ClientsRequest request;
  request.set_grouped(!in.flags.Bool("connections"));
  request.set_issuer(issuer);
  const auto render = [&request](const Session& session, const ClientsResponse& response) {
    return ClientsText(session, request, response);
  };
  return RunListCommand<ClientsRequest, ClientsResponse>(in, render, request);
}

int RunKillClient(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments,
                "clients kill needs one ID from `mainstayctl clients --connections`");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  KillClientRequest request;
  request.set_id(in.args[0]);
  if (request.id().size() != 8 || !ToInteger<uint32_t>(request.id(), 16)) {
    return Fail(
        kExitBadArguments,
        "a client ID has eight hexadecimal digits; see `mainstayctl clients --connections`");
  }
  KillClientResponse response;
  MS_RETURN_IF_FAILED(CallAdmin(to, request, response, client::AdminClient::Retry::kNo));
  std::string text;
  for (const ClientName& killed : response.killed()) {
    text += fmt::format("Closed the connection from {} to {}. The client may reconnect.\n",
                        killed.address(), killed.member());
  }
  return PrintAdminResponse(to.session, response, text);
}

std::string WatcherState(const WatcherReport& watcher) {
  return watcher.unread_millis() >= 1000 ? "unread for " + SpanText(watcher.unread_millis() / 1000)
         : watcher.lag_revisions() > 0   ? "catching up"
                                         : "current";
}

std::string WatchersText(const Session& session, const WatchersResponse& response) {
  TableRows rows;
  for (const WatcherReport& watcher : response.watchers()) {
    rows.push_back({WithResource(watcher.keys(), watcher.resource()), watcher.client().id(),
                    watcher.client().member(), UserOrAddress(watcher.client()),
                    std::to_string(watcher.lag_revisions()), WatcherState(watcher)});
  }
  return RenderRows(session, {"keys", "client", "member", "user or address", "lag", "state"},
                    rows) +
         ListFooter(rows.size(), response.total(), "watchers", response.missing());
}

std::string LeaseHoldersText(const Session& session, const LeaseHoldersResponse& response) {
  TableRows rows;
  for (const LeaseHolder& holder : response.holders()) {
    rows.push_back({std::to_string(holder.leases()), std::to_string(holder.keys()),
                    SpanText(holder.longest_ttl_seconds()),
                    !holder.has_client()       ? "unknown"
                    : holder.connections() > 1 ? fmt::format("({})", holder.connections())
                                               : holder.client().id(),
                    OrDash(holder.client().address()), OrDash(holder.client().user()),
                    OrDash(holder.example_key())});
  }
  return RenderRows(session,
                    {"leases", "keys", "max ttl", "client", "address", "user", "example key"},
                    rows) +
         ListFooter(rows.size(), response.total(), "lease holders", response.missing());
}

std::string LocksText(const Session& session, const LocksResponse& response) {
  TableRows rows;
  for (const LockEntry& entry : response.entries()) {
    rows.push_back({entry.name(),
                    entry.position() == 0 ? "holds" : fmt::format("waits ({})", entry.position()),
                    entry.lease(), SpanText(entry.ttl_seconds()),
                    entry.has_client() ? entry.client().id() : "unknown",
                    UserOrAddress(entry.client())});
  }
  return RenderRows(session, {"name", "state", "lease", "ttl", "client", "user or address"}, rows) +
         ListFooter(rows.size(), response.total(), "lock holders or waiters", response.missing());
}

std::string MillisText(int64_t micros) {
  return micros < 10'000 ? fmt::format("{:.1f}ms", static_cast<double>(micros) / 1000)
                         : fmt::format("{}ms", micros / 1000);
}

std::string SlowRequestsText(const Session& session, const SlowRequestsResponse& response) {
  TableRows rows;
  std::set<std::string_view> causes;
  for (const SlowRequest& request : response.requests()) {
    std::string cause = "-";
    if (!request.phases().empty() && request.micros() > 0) {
      const SlowRequest::Phase& longest = request.phases(0);
      cause = fmt::format("{} {}%", longest.name(), longest.micros() * 100 / request.micros());
      causes.insert(longest.name());
    }
    rows.push_back({SpanText(request.age_millis() / 1000), request.client().member(),
                    MillisText(request.micros()), cause,
                    request.method() + (request.code() == "OK" ? "" : " (failed)"),
                    OrDash(WithResource(request.keys(), request.resource())),
                    UserOrAddress(request.client())});
  }
  SummaryLines advice;
  for (const auto& [phase, text] : kPhaseAdvice) {
    if (causes.contains(phase)) {
      advice.emplace_back(phase, text);
    }
  }
  return (rows.empty() ? fmt::format("No request has taken longer than {}.\n",
                                     MillisText(response.threshold_micros()))
                       : RenderRows(session,
                                    {"ago", "member", "took", "mostly in", "method", "keys",
                                     "user or address"},
                                    rows) +
                             "\n" + RenderSummary(advice)) +
         RenderMissing(response.missing());
}

Command WatchersCommand() {
  return {
      .name = "watchers",
      .arguments = "[prefix]",
      .summary = "Lists who watches which keys, and which watchers lag",
      .description =
          "Lists the watchers of all members, those that lag most first. With a prefix, such as\n"
          "/registry/pods/, it lists only the watchers that see a key with that prefix. LAG is a\n"
          "number of revisions. The state \"unread\" means that the client is not reading its "
          "stream.",
      .flags = {RowLimitFlag()},
      .run = [](Invocation& in) {
        return RunListCommand<WatchersRequest, WatchersResponse>(in, WatchersText);
      }};
}

Command LeasesCommand() {
  return {
      .name = "leases",
      .summary = "Lists which clients hold the most leases",
      .description =
          "Counts the leases of each client, most first. A lease belongs to the connection that\n"
          "granted or renewed it last. Connections with fewer than 10 leases share a row with the\n"
          "others of their user and host, and CLIENT then shows their number in parentheses.",
      .flags = {RowLimitFlag()},
      .run = [](Invocation& in) {
        return RunListCommand<LeaseHoldersRequest, LeaseHoldersResponse>(in, LeaseHoldersText);
      }};
}

Command LocksCommand() {
  return {.name = "locks",
          .arguments = "[prefix]",
          .summary = "Lists who holds each lock or leads each election, and who waits",
          .description =
              "Lists the holder and the waiters of each lock and election whose name has the "
              "prefix. To\n"
              "take a lock away from its holder, run `mainstayctl lease revoke` with the holder's "
              "lease.",
          .flags = {RowLimitFlag()},
          .run = [](Invocation& in) {
            return RunListCommand<LocksRequest, LocksResponse>(in, LocksText);
          }};
}

}  // namespace

std::vector<std::string> ClientCells(const ClientConnection& row) {
  const ClientName& client = row.client();
  const bool group = row.group_size() > 0;
  const auto members = std::ranges::count(client.member(), ',') + 1;
  return {group ? fmt::format("({})", row.group_size()) : client.id(),
          group && members > 1 ? fmt::format("({})", members) : client.member(), client.address(),
          OrDash(client.user())};
}

Command ClientsCommand() {
  Command kill{
      .name = "kill",
      .arguments = "<id>",
      .summary = "Disconnects a client",
      .description =
          "Closes the connection with this ID at once, and cancels its calls. A write that was\n"
          "in progress may still be applied. The client's leases stay, and it may reconnect.",
      .run = RunKillClient};
  return {
      .name = "clients",
      .summary = "Lists who is connected, and who holds watchers, leases and locks",
      .description =
          "Lists the clients of all members, busiest first. Connections with the same host, user\n"
          "and issuer share a row. REQ/S and CPU are averages over about the last ten seconds.\n"
          "CPU is the share of one of the member's cores. ISSUER is the start of the SHA-256\n"
          "fingerprint of the trusted CA behind the client's certificate.",
      .group = kInspectionGroup,
      .flags = {{"connections", 0, FlagType::kBool, "false", "List each connection with its ID"},
                {"issuer", 0, FlagType::kString, "",
                 "List only the clients of the CA with this fingerprint"},
                RowLimitFlag()},
      .run = RunClients,
      .subcommands = {std::move(kill), WatchersCommand(), LeasesCommand(), LocksCommand()}};
}

Command SlowCommand() {
  return {
      .name = "slow",
      .summary = "Lists the recent slow requests, and why they were slow",
      .description =
          "Lists the recent slow reads and writes of all members, newest first, with the phase in\n"
          "which each spent most of its time. `-w json` has all phases. A request is slow if it\n"
          "exceeds --warning-apply-duration or --warning-unary-request-duration of its member.",
      .group = kInspectionGroup,
      .flags = {RowLimitFlag()},
      .run = [](Invocation& in) {
        return RunListCommand<SlowRequestsRequest, SlowRequestsResponse>(in, SlowRequestsText);
      }};
}

}  // namespace mainstay::cmd
