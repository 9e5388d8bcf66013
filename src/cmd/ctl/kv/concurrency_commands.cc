// Implements the `lock` and `elect` commands on top of DistributedLock.
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>

#include <atomic>
#include <csignal>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/kv/distributed_lock.h"
#include "cmd/session/session.h"

extern char** environ;  // NOLINT(readability-redundant-declaration): POSIX requires declaring it

namespace mainstay::cmd {
namespace {

constexpr std::string_view kConcurrencyGroup = "Concurrency commands";
constexpr int64_t kElectionTtl = 60;

// While this object exists, SIGINT and SIGTERM interrupt a lock instead of ending the process.
class LockSignals {
 public:
  // The lock cannot be released while the cluster is unreachable. With `second_signal_kills`, the
  // user can still end the process by repeating the signal.
  LockSignals(DistributedLock& lock, bool second_signal_kills) {
    Target() = &lock;
    struct sigaction action{};
    action.sa_handler = [](int /*signal*/) {
      if (DistributedLock* const target = Target()) {
        target->Interrupt();
      }
    };
    action.sa_flags = static_cast<int>(SA_RESTART | (second_signal_kills ? SA_RESETHAND : 0));
    sigaction(SIGINT, &action, nullptr);
    sigaction(SIGTERM, &action, nullptr);
  }
  LockSignals(const LockSignals&) = delete;
  LockSignals& operator=(const LockSignals&) = delete;
  ~LockSignals() { Target() = nullptr; }

 private:
  static std::atomic<DistributedLock*>& Target() {
    static constinit std::atomic<DistributedLock*> target = nullptr;
    return target;
  }
};

// Runs `command` with ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment, and waits for it. Stores
// its exit code in `code`. Returns 0, or an errno value if the command could not be started.
int RunWithLock(const std::vector<std::string>& command, const DistributedLock& lock, int& code) {
  std::vector<std::string> variables{"ETCD_LOCK_KEY=" + lock.key(),
                                     fmt::format("ETCD_LOCK_REV={}", lock.revision())};
  for (char** entry = environ; *entry != nullptr; ++entry) {
    variables.emplace_back(*entry);
  }
  const auto pointers = [](const std::vector<std::string>& strings) {
    std::vector<char*> out;
    for (const std::string& s : strings) {
      out.push_back(const_cast<char*>(s.c_str()));  // posix_spawnp() does not modify the strings.
    }
    out.push_back(nullptr);
    return out;
  };
  pid_t child = 0;
  const int error = posix_spawnp(&child, command[0].c_str(), nullptr, nullptr,
                                 pointers(command).data(), pointers(variables).data());
  if (error != 0) {
    return error;
  }
  int status = 0;
  waitpid(child, &status, 0);
  code = WIFEXITED(status) ? WEXITSTATUS(status) : kExitError;
  return 0;
}

int ShowKey(client::Client& client, const Printer& printer, const std::string& key) {
  pb::RangeRequest request;
  request.set_key(key);
  const auto response = client.Range(request);
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  if (response->kvs().empty()) {
    return Fail(kExitError, "lock lost on init");
  }
  return Print(printer.Get(*response));
}

int RunLock(Invocation& in) {
  if (in.args.empty()) {
    return Fail(kExitBadArguments,
                "lock takes a lock name argument and an optional command to execute");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  DistributedLock lock(*to.client);
  MS_RETURN_IF_FAILED(ExitAfterCall(lock.StartSession(in.flags.Int("ttl"))));
  // A command must never outlive this process, which keeps its lock alive.
  const bool runs_command = in.args.size() > 1;
  const LockSignals signals(lock, /*second_signal_kills=*/!runs_command);
  MS_RETURN_IF_FAILED(ExitAfterCall(lock.Acquire(in.args[0], "")));
  if (runs_command) {
    int child_code = 0;
    const int error = RunWithLock({in.args.begin() + 1, in.args.end()}, lock, child_code);
    const absl::Status released = lock.Release();
    if (error != 0) {
      return Fail(kExitError,
                  fmt::format("exec: \"{}\": executable file not found in $PATH", in.args[1]));
    }
    if (child_code != 0) {
      return Fail(child_code, fmt::format("exit status {}", child_code));
    }
    return ExitAfterCall(released);
  }
  MS_RETURN_IF_FAILED(ShowKey(*to.client, to.session.printer(), lock.key()));
  if (lock.WaitUntilLost()) {
    return Fail(kExitError, "session expired");
  }
  return ExitAfterCall(lock.Release());
}

int Campaign(Invocation& in) {
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  DistributedLock leadership(*to.client);
  MS_RETURN_IF_FAILED(ExitAfterCall(leadership.StartSession(kElectionTtl)));
  const LockSignals signals(leadership, /*second_signal_kills=*/true);
  MS_RETURN_IF_FAILED(ExitAfterCall(leadership.Acquire(in.args[0], in.args[1])));
  MS_RETURN_IF_FAILED(ShowKey(*to.client, to.session.printer(), leadership.key()));
  if (leadership.WaitUntilLost()) {
    return Fail(kExitError, "elect: session expired");
  }
  return ExitAfterCall(leadership.Release());
}

// Implements `elect --listen`. It prints the election's leader at the start, and again whenever the
// leader or the leader's value changes. The leader is the oldest key under the election's prefix.
int Observe(Invocation& in) {
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const std::string prefix = in.args[0] + "/";
  std::string last;
  int64_t revision = 0;
  const auto show = [&]() -> int {
    pb::RangeRequest request;
    request.set_key(prefix);
    request.set_range_end(client::PrefixEnd(prefix));
    request.set_sort_target(pb::RangeRequest::CREATE);
    request.set_sort_order(pb::RangeRequest::ASCEND);
    request.set_limit(1);
    const auto response = to.client->Range(request);
    MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
    revision = response->header().revision();
    const std::string now = response->kvs().empty() ? "" : response->kvs(0).SerializeAsString();
    const bool changed = !now.empty() && now != last;
    last = now;
    return changed ? Print(to.session.printer().Get(*response)) : kExitOk;
  };
  MS_RETURN_IF_FAILED(show());
  client::WatchOptions options;
  options.key = prefix;
  options.range_end = client::PrefixEnd(prefix);
  options.start_revision = revision + 1;
  const auto watch = to.client->StartWatch(std::move(options));
  while (const auto result = watch->Next()) {
    if (result->canceled) {
      break;
    }
    MS_RETURN_IF_FAILED(show());
  }
  return Fail(kExitError, "elect: observer lost");
}

int RunElect(Invocation& in) {
  if (in.args.size() != 1 && in.args.size() != 2) {
    return Fail(kExitBadArguments,
                "elect takes one election name argument and an optional proposal argument");
  }
  const bool listen = in.flags.Bool("listen");
  if (in.args.size() == 1) {
    return listen ? Observe(in) : Fail(kExitBadArguments, "no proposal argument but -l not set");
  }
  return listen ? Fail(kExitBadArguments, "proposal given but -l is set") : Campaign(in);
}

}  // namespace

Command LockCommand() {
  return {.name = "lock",
          .arguments = "<lockname> [exec-command arg1 arg2 ...]",
          .summary = "Acquires a named lock, and optionally runs a command while holding it",
          .description =
              "Waits for the named lock, and holds it until you interrupt this command.\n\n"
              "If you give a command, it runs while the lock is held, and the lock is released\n"
              "when it exits. The command's environment contains ETCD_LOCK_KEY and\n"
              "ETCD_LOCK_REV, and its exit code becomes the exit code of `lock`.",
          .group = std::string(kConcurrencyGroup),
          .flags = {{"ttl", 0, FlagType::kInt, "10",
                     "TTL of the lock's lease in seconds; the lock of a crashed holder is released "
                     "after this time"}},
          .run = RunLock};
}

Command ElectCommand() {
  return {.name = "elect",
          .arguments = "<election-name> [proposal]",
          .summary = "Campaigns in a leader election, or observes one",
          .description =
              "Campaigns in the named election with [proposal] as its value. When it wins, it\n"
              "prints its key and stays leader until you interrupt it. With --listen, it takes\n"
              "no proposal and prints each new leader instead.",
          .group = std::string(kConcurrencyGroup),
          .flags = {{"listen", 'l', FlagType::kBool, "false",
                     "observe the election without campaigning"}},
          .run = RunElect};
}

}  // namespace mainstay::cmd
