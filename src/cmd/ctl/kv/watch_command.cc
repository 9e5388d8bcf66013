// Implements the `watch` command of mainstayctl, including its interactive mode.
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>

#include <cstdlib>
#include <iostream>
#include <thread>

#include "base/common/go_text.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/variables.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/kv/txn_language.h"
#include "cmd/session/session.h"

extern char** environ;  // NOLINT(readability-redundant-declaration): POSIX requires declaring it

namespace mainstay::cmd {
namespace {

constexpr std::string_view kBadCount = "bad number of arguments";
constexpr std::string_view kConflict =
    "bad number of arguments (found conflicting environment key)";
constexpr std::string_view kNoCommand =
    "bad number of arguments (found separator --, but no commands)";

const std::vector<FlagSpec>& WatchFlags() {
  using enum FlagType;
  static const auto& flags = *new std::vector<FlagSpec>{
      {"interactive", 'i', kBool, "false",
       "read commands from stdin: \"watch ...\" starts a watch, and \"progress\" requests a "
       "progress notification"},
      {"prefix", 0, kBool, "false", "watch all keys that start with the given key"},
      {"rev", 0, kInt, "0", "start watching at this revision (0 means only future changes)"},
      {"prev-kv", 0, kBool, "false", "also print the previous key-value of each event"},
      {"progress-notify", 0, kBool, "false",
       "request periodic progress notifications from the server, and print them"}};
  return flags;
}

// The positional arguments of `watch`, split at "--".
struct WatchPlan {
  std::vector<std::string> keys;  // The key, optionally followed by the range end.
  std::vector<std::string> exec;  // The command to run for each event, or empty.
};

// Fills `plan` from the positional arguments of `watch`. The first `dash` arguments, those before
// "--", are the key and the range end. The rest are the command to run. `env_key` and `env_end` are
// the values of ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. If `env_key` is set, they supply the
// key and the range end instead. Returns an error text, or an empty string on success.
std::string MakePlan(const std::vector<std::string>& args,
                     std::optional<size_t> dash,
                     const std::string& env_key,
                     const std::string& env_end,
                     WatchPlan& plan) {
  if (dash.has_value() && *dash == args.size()) {
    return std::string(kNoCommand);
  }
  const auto split = args.begin() + static_cast<ptrdiff_t>(dash.value_or(args.size()));
  plan.keys.assign(args.begin(), split);
  plan.exec.assign(split, args.end());
  if (!env_key.empty()) {
    if (!plan.keys.empty()) {
      return std::string(kConflict);
    }
    plan.keys.push_back(env_key);
    if (!env_end.empty()) {
      plan.keys.push_back(env_end);
    }
  }
  return plan.keys.empty() ? std::string(kBadCount) : "";
}

// Fills `options` from `plan` and `flags`. Returns an error text, or an empty string on success.
std::string MakeOptions(const WatchPlan& plan,
                        const FlagSet& flags,
                        client::WatchOptions& options) {
  const bool prefix = flags.Bool("prefix");
  options.key = plan.keys[0];
  if (plan.keys.size() == 2) {
    if (prefix) {
      return "`range_end` and `--prefix` are mutually exclusive";
    }
    options.range_end = plan.keys[1];
  }
  if (prefix) {
    // As in etcd's Go client, an empty prefix selects all keys.
    options.range_end = client::PrefixEnd(options.key);
    if (options.key.empty()) {
      options.key = std::string(1, '\0');
    }
  }
  options.start_revision = flags.Int("rev");
  options.prev_kv = flags.Bool("prev-kv");
  options.progress_notify = flags.Bool("progress-notify");
  options.require_leader = true;
  return "";
}

std::string GoList(const std::vector<std::string>& words) {
  std::string out;
  for (const std::string& word : words) {
    out += (out.empty() ? "" : " ") + GoQuote(word);
  }
  return "[" + out + "]";
}

// Runs `command` with the event in ETCD_WATCH_* environment variables, and waits for it. Returns an
// empty string on success, or an error text in the style of Go's os/exec.
std::string RunForEvent(const std::vector<std::string>& command,
                        int64_t revision,
                        const mvccpb::Event& event) {
  std::vector<std::string> variables;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    variables.emplace_back(*entry);
  }
  const bool put = event.type() == mvccpb::Event::PUT;
  variables.push_back(fmt::format("ETCD_WATCH_REVISION={}", revision));
  variables.push_back(fmt::format("ETCD_WATCH_EVENT_TYPE=\"{}\"", put ? "PUT" : "DELETE"));
  variables.push_back("ETCD_WATCH_KEY=" + GoQuote(event.kv().key()));
  variables.push_back("ETCD_WATCH_VALUE=" + GoQuote(event.kv().value()));
  const auto pointers = [](const std::vector<std::string>& strings) {
    std::vector<char*> out;
    for (const std::string& s : strings) {
      out.push_back(const_cast<char*>(s.c_str()));  // posix_spawnp() does not modify the strings.
    }
    out.push_back(nullptr);
    return out;
  };
  pid_t child = 0;
  if (posix_spawnp(&child, command[0].c_str(), nullptr, nullptr, pointers(command).data(),
                   pointers(variables).data()) != 0) {
    return fmt::format("exec: {}: executable file not found in $PATH", GoQuote(command[0]));
  }
  int status = 0;
  waitpid(child, &status, 0);
  if (WIFEXITED(status) && WEXITSTATUS(status) == 0) {
    return "";
  }
  return WIFEXITED(status) ? fmt::format("exit status {}", WEXITSTATUS(status))
                           : fmt::format("signal: {}", WTERMSIG(status));
}

// Prints the responses of `watch` until it ends, and runs `exec`, if it is not empty, for each
// event. Returns kExitOk when the watch ends. If printing or `exec` fails, returns the code with
// which the process must exit.
int PrintWatchResponses(client::Watch& watch,
                        const Printer& printer,
                        const std::vector<std::string>& exec,
                        Mutex& output) {
  while (std::optional<client::WatchResult> result = watch.Next()) {
    MutexLock lock(output);
    if (result->canceled) {
      const std::string why = !result->cancel_reason.empty() && result->compact_revision == 0
                                  ? result->cancel_reason
                                  : ErrorText(result->status);
      Err(fmt::format("watch was canceled ({})\n", why));
    }
    if (result->IsProgress()) {
      Out(fmt::format("progress notify: {}\n", result->header.revision()));
    }
    MS_RETURN_IF_FAILED(Print(printer.Watch(*result)));
    if (exec.empty()) {
      continue;
    }
    for (const mvccpb::Event& event : result->events) {
      const std::string error = RunForEvent(exec, result->header.revision(), event);
      if (!error.empty()) {
        Err(fmt::format("command {} error ({})\n", GoList(exec), error));
        return kExitError;
      }
    }
  }
  return kExitOk;
}

// A watch that was started in interactive mode, and the thread that prints its responses.
struct RunningWatch {
  std::unique_ptr<client::Watch> watch;
  std::jthread thread;
};

// Implements `watch --interactive`, which reads "watch" and "progress" commands from stdin.
class Interactive {
 public:
  Interactive(client::Client& client,
              const Printer& printer,
              std::string env_key,
              std::string env_end)
      : client_(client),
        printer_(printer),
        env_key_(std::move(env_key)),
        env_end_(std::move(env_end)) {}
  ~Interactive() {
    for (RunningWatch& each : watches_) {
      each.watch->Cancel();
    }
  }

  int Run() {
    std::string line;
    while (std::getline(std::cin, line) && !std::cin.eof()) {
      MS_RETURN_IF_FAILED(Handle(line));
    }
    return Fail(kExitInvalidInput, "error reading watch request line: EOF");
  }

 private:
  int Handle(const std::string& line) {
    const absl::StatusOr<std::vector<std::string>> words = SplitWords(line);
    if (!words.ok()) {
      return Fail(kExitInvalidInput, Message(words.status()));
    }
    if (words->empty()) {
      Err(fmt::format("Invalid command: {} (watch and progress supported)\n", line));
    } else if ((*words)[0] == "progress") {
      for (RunningWatch& each : watches_) {
        each.watch->RequestProgress();
      }
    } else if ((*words)[0] != "watch") {
      Err(fmt::format("Invalid command {} (only support watch)\n", line));
    } else if (words->size() < 2 && env_key_.empty()) {
      Err(fmt::format("Invalid command {} (command type or key is not provided)\n", line));
    } else {
      return StartWatch(line, {words->begin() + 1, words->end()});
    }
    return kExitOk;
  }

  int StartWatch(const std::string& line, const std::vector<std::string>& words) {
    FlagSet flags;
    flags.Add(WatchFlags());
    std::vector<std::string> args;
    std::optional<size_t> dash;
    WatchPlan plan;
    std::string error = flags.Parse(words, args, dash).value_or("");
    if (error.empty()) {
      error = MakePlan(args, dash, env_key_, env_end_, plan);
    }
    if (!error.empty()) {
      return Fail(kExitBadArguments, error);
    }
    client::WatchOptions options;
    error = MakeOptions(plan, flags, options);
    if (!error.empty()) {
      Err(fmt::format("Invalid command {} ({})\n", line, error));
      return kExitOk;
    }
    RunningWatch& each = watches_.emplace_back();
    each.watch = client_.StartWatch(std::move(options));
    each.thread = std::jthread([this, watch = each.watch.get(), exec = plan.exec] {
      const int code = PrintWatchResponses(*watch, printer_, exec, output_);
      if (code != kExitOk) {
        std::_Exit(code);  // As in etcdctl, a failure in one watch ends the whole process.
      }
    });
    return kExitOk;
  }

  client::Client& client_;
  const Printer& printer_;
  const std::string env_key_, env_end_;
  Mutex output_;  // Keeps the output of different watches from interleaving.
  // Declared last, so that its threads are joined before the other members are destroyed.
  std::vector<RunningWatch> watches_;
};

int RunWatch(Invocation& in) {
  const std::string env_key = EnvironmentValue("ETCDCTL_WATCH_KEY");
  const std::string env_end = EnvironmentValue("ETCDCTL_WATCH_RANGE_END");
  if (env_key.empty() && !env_end.empty()) {
    return Fail(kExitBadArguments,
                fmt::format("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={}",
                            GoQuote(env_end)));
  }
  ConnectedSession to;
  if (in.flags.Bool("interactive")) {
    MS_RETURN_IF_FAILED(to.Open(in));
    return Interactive(*to.client, to.session.printer(), env_key, env_end).Run();
  }
  WatchPlan plan;
  if (const std::string error = MakePlan(in.args, in.dash, env_key, env_end, plan);
      !error.empty()) {
    return Fail(kExitBadArguments, error);
  }
  MS_RETURN_IF_FAILED(to.Open(in));
  client::WatchOptions options;
  if (const std::string error = MakeOptions(plan, in.flags, options); !error.empty()) {
    return Fail(kExitBadArguments, error);
  }
  const std::unique_ptr<client::Watch> watch = to.client->StartWatch(std::move(options));
  Mutex output;
  MS_RETURN_IF_FAILED(PrintWatchResponses(*watch, to.session.printer(), plan.exec, output));
  return Fail(kExitInterrupted, "watch is canceled by the server");
}

}  // namespace

Command WatchCommand() {
  return {.name = "watch",
          .arguments = "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
          .summary = "Prints changes to keys as they happen",
          .description =
              "Prints the changes to a key, a range of keys, or all keys with a prefix, until\n"
              "interrupted. Instead of passing the key and range end as arguments, you can set\n"
              "ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END.\n\n"
              "If you give a command after \"--\", it runs once for each event. Its environment\n"
              "contains ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and\n"
              "ETCD_WATCH_VALUE.",
          .group = "Key-value commands",
          .flags = WatchFlags(),
          .run = RunWatch};
}

}  // namespace mainstay::cmd
