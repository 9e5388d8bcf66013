// Implements the `lock` and `elect` commands on top of DistributedLock.
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>

#include <csignal>
#include <thread>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/kv/distributed_lock.h"
#include "cmd/session/session.h"

extern char** environ;  // NOLINT(readability-redundant-declaration): POSIX requires declaring it

namespace mainstay::cmd {
namespace {

constexpr std::string_view kConcurrencyGroup = "Concurrency commands";
constexpr int64_t kElectionTtl = 60;

// Blocks SIGINT and SIGTERM and, after Start(), calls `on_signal` on a background thread when the
// first of them arrives. Construct it before starting any other thread, so that all threads inherit
// the signal mask.
class SignalWait {
 public:
  SignalWait() {
    sigemptyset(&signals_);
    sigaddset(&signals_, SIGINT);
    sigaddset(&signals_, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals_, &before_);
  }
  void Start(std::function<void()> on_signal) {
    thread_ = std::jthread([this, on_signal = std::move(on_signal)](std::stop_token stop) {
      while (!stop.stop_requested()) {
        const timespec slice{.tv_sec = 0, .tv_nsec = 100'000'000};
        if (sigtimedwait(&signals_, nullptr, &slice) > 0) {
          on_signal();
          return;
        }
      }
    });
  }
  // Returns the signal mask from before the construction, for use in child processes.
  const sigset_t& before() const { return before_; }

 private:
  sigset_t signals_{};
  sigset_t before_{};
  std::jthread thread_;
};

// Runs `command` with ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment and `mask` as its signal
// mask, and waits for it. Stores its exit code in `code`. Returns 0, or an errno value if the
// command could not be started.
int RunWithLock(const std::vector<std::string>& command,
                const DistributedLock& lock,
                const sigset_t& mask,
                int& code) {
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
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setsigmask(&attributes, &mask);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
  pid_t child = 0;
  const int error = posix_spawnp(&child, command[0].c_str(), nullptr, &attributes,
                                 pointers(command).data(), pointers(variables).data());
  posix_spawnattr_destroy(&attributes);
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
  SignalWait signals;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  DistributedLock lock(*to.client);
  MS_RETURN_IF_FAILED(ExitAfterCall(lock.StartSession(in.flags.Int("ttl"))));
  signals.Start([&] { lock.Interrupt(); });
  MS_RETURN_IF_FAILED(ExitAfterCall(lock.Acquire(in.args[0], "")));
  if (in.args.size() > 1) {
    int child_code = 0;
    const int error =
        RunWithLock({in.args.begin() + 1, in.args.end()}, lock, signals.before(), child_code);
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
  SignalWait signals;
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  DistributedLock leadership(*to.client);
  MS_RETURN_IF_FAILED(ExitAfterCall(leadership.StartSession(kElectionTtl)));
  signals.Start([&] { leadership.Interrupt(); });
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
