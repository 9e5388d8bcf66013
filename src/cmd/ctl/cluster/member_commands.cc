// Implements the `member` commands of mainstayctl.
#include <fmt/format.h>

#include <algorithm>

#include "absl/strings/match.h"

#include "base/common/go_text.h"
#include "base/common/text.h"
#include "cmd/ctl/cluster/member_argument.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/kv/kv_requests.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {
namespace {

int RunMemberList(Invocation& in) {
  bool serializable = false;
  MS_RETURN_IF_FAILED(ParseConsistency(in.flags.String("consistency"), serializable));
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response = to.client->MemberList(!serializable, to.session.Timed());
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  return Print(to.session.printer().MemberList(*response));
}

// Returns the ETCD_* environment variables with which the added member must be started, as `member
// add` prints them.
std::string StartVariables(const std::string& name,
                           const std::string& peer_urls,
                           const pb::MemberAddResponse& response) {
  std::string cluster;
  for (const pb::Member& member : response.members()) {
    const bool is_new = member.id() == response.member().id();
    for (const std::string& url : member.peerurls()) {
      cluster +=
          fmt::format("{}{}={}", cluster.empty() ? "" : ",", is_new ? name : member.name(), url);
    }
  }
  return fmt::format(
      "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n"
      "ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
      GoQuote(name), GoQuote(cluster), GoQuote(peer_urls));
}

int RunAdd(Invocation& in) {
  if (in.args.empty()) {
    return Fail(kExitBadArguments, "member name not provided");
  }
  if (in.args.size() > 1) {
    std::string text = "too many arguments";
    for (const std::string& arg : in.args) {
      text += absl::StartsWithIgnoreCase(arg, "http") ? ", did you mean --peer-urls=" + arg : "";
    }
    return Fail(kExitBadArguments, text);
  }
  const std::string& urls = in.flags.String("peer-urls");
  if (urls.empty()) {
    return Fail(kExitBadArguments, "member peer urls not provided");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response =
      to.client->MemberAdd(Split(urls, ','), in.flags.Bool("learner"), to.session.Timed());
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  const Printer& printer = to.session.printer();
  const int code = Print(printer.Member(
      *response, fmt::format("Member {:16x} added{}to cluster {:16x}\n", response->member().id(),
                             response->member().islearner() ? " as learner " : " ",
                             response->header().cluster_id())));
  if (code == kExitOk && printer.format() == Format::kSimple) {
    Out(StartVariables(in.args[0], urls, *response));
  }
  return code;
}

// Connects to the cluster, and sets `id` to the member that the only argument names.
int ConnectToChange(Invocation& in, ConnectedSession& to, uint64_t& id) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "member ID is not provided");
  }
  if (in.flags.Has("peer-urls") && in.flags.String("peer-urls").empty()) {
    return Fail(kExitBadArguments, "member peer urls not provided");
  }
  MS_RETURN_IF_FAILED(to.Open(in));
  return ResolveMember(
      to.session, *to.client, in,
      fmt::format("bad member ID arg ({}), expecting ID in Hex", GoParseUint(in.args[0], 16).error),
      id);
}

// Prints the response to a change of member `id`, or its error, and returns the exit code. `done`
// describes the change, such as "removed from".
template <class Response>
int PrintMemberChange(const Session& session,
                      uint64_t id,
                      std::string_view done,
                      const absl::StatusOr<Response>& response) {
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  return Print(session.printer().Member(
      *response,
      fmt::format("Member {:16x} {} cluster {:16x}\n", id, done, response->header().cluster_id())));
}

int RunRemove(Invocation& in) {
  uint64_t id = 0;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(ConnectToChange(in, to, id));
  return PrintMemberChange(to.session, id, "removed from",
                           to.client->MemberRemove(id, to.session.Timed()));
}

int RunUpdate(Invocation& in) {
  uint64_t id = 0;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(ConnectToChange(in, to, id));
  const std::string& urls = in.flags.String("peer-urls");
  return PrintMemberChange(to.session, id, "updated in",
                           to.client->MemberUpdate(id, Split(urls, ','), to.session.Timed()));
}

int RunPromote(Invocation& in) {
  uint64_t id = 0;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(ConnectToChange(in, to, id));
  return PrintMemberChange(to.session, id, "promoted in",
                           to.client->MemberPromote(id, to.session.Timed()));
}

}  // namespace

int ResolveMember(const Session& session,
                  client::Client& client,
                  const Invocation& in,
                  std::string_view unknown,
                  uint64_t& id) {
  const std::string& text = in.args[0];
  // A hexadecimal number of this length is taken as an ID without asking the cluster.
  constexpr size_t kCertainIdDigits = 15;
  const Parsed<uint64_t> number = GoParseUint(text, 16);
  id = number.value;
  if (number.ok() && text.size() >= kCertainIdDigits) {
    return kExitOk;
  }
  // Read the list without a quorum, so that the change itself reports why it cannot be made.
  const auto list = client.MemberList(/*linearizable=*/false, session.Timed());
  MS_RETURN_IF_FAILED(ExitAfterCall(list.status()));
  std::vector<std::string> matches, names;
  for (const pb::Member& member : list->members()) {
    names.push_back(member.name().empty() ? fmt::format("{:x}", member.id())
                                          : GoQuote(member.name()));
    if (number.ok() && member.id() == number.value) {
      id = number.value;
      return kExitOk;
    }
    if (!text.empty() && member.name() == text) {
      id = member.id();
      matches.push_back(fmt::format("{:x}", id));
    }
  }
  if (matches.size() > 1) {
    return Fail(kExitBadArguments,
                fmt::format("several members are named {}; use one of the IDs {}", GoQuote(text),
                            Join(matches, ", ")));
  }
  if (matches.empty() && !number.ok()) {
    std::ranges::sort(names);
    const std::string cause =
        fmt::format("no member is named {}; the members are {}", GoQuote(text), Join(names, ", "));
    if (!ActsAsEtcdTool(in.program)) {
      return Fail(kExitBadArguments, cause);
    }
    const int code = Fail(kExitBadArguments, unknown);
    Hint(cause);
    return code;
  }
  return kExitOk;
}

Command MemberCommand() {
  const FlagSpec urls{"peer-urls", 0, FlagType::kString, "",
                      "comma-separated peer URLs of the member (required)"};
  Command add{.name = "add",
              .arguments = "<memberName> [options]",
              .summary = "Adds a member to the cluster",
              .flags = {urls,
                        {"learner", 0, FlagType::kBool, "false",
                         "add the member as a learner, which does not vote until it is promoted"}},
              .run = RunAdd};
  Command remove{.name = "remove",
                 .arguments = "<name or ID>",
                 .summary = "Removes a member from the cluster",
                 .run = RunRemove};
  Command update{.name = "update",
                 .arguments = "<name or ID> [options]",
                 .summary = "Changes a member's peer URLs",
                 .flags = {urls},
                 .run = RunUpdate};
  Command list{
      .name = "list",
      .summary = "Lists the members of the cluster",
      .description =
          "Lists the members of the cluster. The simple output format prints these\n"
          "comma-separated fields: member ID, status, name, peer URLs, client URLs, and is\n"
          "learner.",
      .flags = {{"consistency", 0, FlagType::kString, "l",
                 "l for a linearizable read, or s for a serializable read, which may be stale"}},
      .run = RunMemberList};
  Command promote{.name = "promote",
                  .arguments = "<name or ID>",
                  .summary = "Promotes a learner to a voting member",
                  .run = RunPromote};
  return {.name = "member",
          .summary = "Commands that manage the cluster's membership",
          .group = "Cluster maintenance commands",
          .subcommands = {add, remove, update, list, promote}};
}

}  // namespace mainstay::cmd
