// Implements the `lease` commands of mainstayctl.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "base/common/go_text.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {
namespace {

// The least time in which `lease keep-alive` asks whether a lease that it could not renew exists.
constexpr std::chrono::seconds kLastCheckMin{1};

int ParseLease(const std::string& text, int64_t& id) {
  const Parsed<int64_t> parsed = GoParseInt(text, 16);
  id = parsed.value;
  return parsed.ok()
             ? kExitOk
             : Fail(kExitBadArguments,
                    fmt::format("bad lease ID arg ({}), expecting ID in Hex", parsed.error));
}

// Returns the options for a single request that etcdctl sends without a time limit.
client::CallOptions TimedUnlessEtcdctl(const Invocation& in, const Session& session) {
  return ActsAsEtcdTool(in.program) ? client::CallOptions() : session.Timed();
}

int RunGrant(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "lease grant command needs TTL argument");
  }
  const Parsed<int64_t> ttl = GoParseInt(in.args[0], 10);
  if (!ttl.ok()) {
    return Fail(kExitBadArguments, fmt::format("bad TTL ({})", ttl.error));
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response = to.client->LeaseGrant(ttl.value, 0, to.session.Timed());
  return response.ok() ? Print(to.session.printer().LeaseGrant(*response))
                       : Fail(kExitError, fmt::format("failed to grant lease ({})",
                                                      ErrorText(response.status())));
}

int RunRevoke(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "lease revoke command needs 1 argument");
  }
  int64_t id = 0;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(ParseLease(in.args[0], id));
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response = to.client->LeaseRevoke(id, to.session.Timed());
  return response.ok() ? Print(to.session.printer().LeaseRevoke(id, *response))
                       : Fail(kExitError, fmt::format("failed to revoke lease ({})",
                                                      ErrorText(response.status())));
}

int RunTimeToLive(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "lease timetolive command needs lease ID as argument");
  }
  int64_t id = 0;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  MS_RETURN_IF_FAILED(ParseLease(in.args[0], id));
  const bool keys = in.flags.Bool("keys");
  const auto response = to.client->LeaseTimeToLive(id, keys, TimedUnlessEtcdctl(in, to.session));
  return response.ok()
             ? to.session.ExitCode(Print(to.session.printer().LeaseTimeToLive(*response, keys)),
                                   response->ttl() < 0)
             : Fail(kExitBadConnection, ErrorText(response.status()));
}

int RunLeaseList(Invocation& in) {
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response = to.client->LeaseList(TimedUnlessEtcdctl(in, to.session));
  return response.ok() ? Print(to.session.printer().LeaseList(*response))
                       : Fail(kExitBadConnection, ErrorText(response.status()));
}

int RunKeepAlive(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "lease keep-alive command needs lease ID as argument");
  }
  int64_t id = 0;
  MS_RETURN_IF_FAILED(ParseLease(in.args[0], id));
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const Printer& printer = to.session.printer();
  if (in.flags.Bool("once")) {
    const auto response = to.client->LeaseKeepAliveOnce(id, TimedUnlessEtcdctl(in, to.session));
    return response.ok() ? Print(printer.LeaseKeepAlive(*response))
                         : Fail(kExitBadConnection, ErrorText(response.status()));
  }
  const auto began = std::chrono::steady_clock::now();
  const std::unique_ptr<client::LeaseKeeper> keeper = to.client->KeepAlive(id);
  bool renewed = false;
  while (const auto response = keeper->Next()) {
    renewed = true;
    MS_RETURN_IF_FAILED(Print(printer.LeaseKeepAlive(*response)));
  }
  if (!keeper->status().ok()) {
    Err(fmt::format("failed to keep the lease alive ({})\n", ErrorText(keeper->status())));
  }
  // etcdctl reports an expiry even if no member has ever responded. After a renewal the holder must
  // learn of a possible expiry at once, so no further request is made.
  if (!renewed && !ActsAsEtcdTool(in.program)) {
    // The time that the keeper has spent counts against --command-timeout.
    const std::chrono::nanoseconds timeout =
        std::max<std::chrono::nanoseconds>(to.session.Timed().timeout.value_or(kLastCheckMin) -
                                               (std::chrono::steady_clock::now() - began),
                                           kLastCheckMin);
    if (const auto left = to.client->LeaseTimeToLive(id, /*keys=*/false, {timeout});
        !left.ok() || left->ttl() > 0) {
      return Fail(kExitBadConnection, "cannot renew the lease: " +
                                          (left.ok() ? "it still exists, so run the command again"
                                                     : ErrorText(left.status())));
    }
  }
  if (printer.format() == Format::kSimple) {
    Out(fmt::format("lease {:016x} expired or revoked.\n", static_cast<uint64_t>(id)));
  }
  return to.session.ExitCode(kExitOk, true);
}

}  // namespace

Command LeaseCommand() {
  Command grant{.name = "grant",
                .arguments = "<ttl>",
                .summary = "Creates a lease with a TTL in seconds",
                .run = RunGrant};
  Command revoke{.name = "revoke",
                 .arguments = "<leaseID>",
                 .summary = "Revokes a lease and deletes the keys attached to it",
                 .run = RunRevoke};
  Command ttl{
      .name = "timetolive",
      .arguments = "<leaseID> [options]",
      .summary = "Shows the granted and remaining TTL of a lease",
      .flags = {{"keys", 0, FlagType::kBool, "false", "also list the keys attached to the lease"}},
      .run = RunTimeToLive};
  Command list{.name = "list", .summary = "Lists all leases", .run = RunLeaseList};
  Command keep{.name = "keep-alive",
               .arguments = "[options] <leaseID>",
               .summary = "Keeps renewing a lease until interrupted",
               .flags = {{"once", 0, FlagType::kBool, "false", "renew the lease once and exit"}},
               .run = RunKeepAlive};
  return {.name = "lease",
          .summary = "Commands that manage leases",
          .group = "Key-value commands",
          .subcommands = {grant, revoke, ttl, list, keep}};
}

}  // namespace mainstay::cmd
