#include "base/common/failpoint.h"

#include <unistd.h>

#include <atomic>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <map>
#include <optional>
#include <random>
#include <thread>
#include <utility>

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/mutex.h"
#include "base/common/text.h"

namespace mainstay::failpoint {
namespace {

constexpr int kPanicExitStatus = 2;  // The exit status of a Go program that panics.

struct Action {
  enum class Kind : uint8_t { kOff, kPanic, kPrint, kReturn, kSleep };
  Kind kind = Kind::kOff;
  std::chrono::nanoseconds sleep{0};
};

// Limits how often an action runs. `3*` is a count, and `12.5%` is a probability.
struct Modifier {
  bool is_count = false;
  double value = 0;  // The remaining count, or the probability in percent.
};

struct FailpointTerm {
  std::vector<Modifier> modifiers;
  Action action;
};

// Parses the argument of `sleep`, which is a number of milliseconds or a quoted Go duration.
std::optional<std::chrono::nanoseconds> ParseSleep(std::string_view argument) {
  if (const std::optional<uint32_t> milliseconds = ToInteger<uint32_t>(argument)) {
    return std::chrono::milliseconds(*milliseconds);
  }
  const Parsed<std::chrono::nanoseconds> parsed = GoParseDuration(GoUnquote(argument).value_or(""));
  return parsed.ok() ? std::optional(parsed.value) : std::nullopt;
}

// Parses `ACTION` or `ACTION(ARGUMENT)`. Only `sleep` uses its argument.
std::optional<Action> ParseAction(std::string_view text) {
  const std::string_view name = text.substr(0, text.find('('));
  std::string_view argument = text.substr(name.size());
  if (!argument.empty()) {
    if (!argument.ends_with(')')) {
      return std::nullopt;
    }
    argument = argument.substr(1, argument.size() - 2);
  }
  if (name == "off") {
    return Action{Action::Kind::kOff};
  }
  if (name == "return") {
    return Action{Action::Kind::kReturn};
  }
  if (name == "panic") {
    return Action{Action::Kind::kPanic};
  }
  if (name == "print") {
    return Action{Action::Kind::kPrint};
  }
  const auto duration = name == "sleep" ? ParseSleep(argument) : std::nullopt;
  return duration ? std::optional(Action{Action::Kind::kSleep, *duration}) : std::nullopt;
}

// Parses any number of modifiers, followed by an action.
std::optional<FailpointTerm> ParseTerm(std::string_view text) {
  FailpointTerm term;
  for (size_t length = 0; (length = text.find_first_not_of("0123456789.")) > 0;) {
    if (length == std::string_view::npos) {
      return std::nullopt;
    }
    const std::string_view number = text.substr(0, length);
    Modifier modifier{.is_count = text[length] == '*'};
    const char* const end = number.data() + length;
    const bool valid =
        modifier.is_count ? ToInteger<uint32_t>(number).has_value() : text[length] == '%';
    if (!valid || std::from_chars(number.data(), end, modifier.value).ptr != end) {
      return std::nullopt;
    }
    term.modifiers.push_back(modifier);
    text.remove_prefix(length + 1);
  }
  const std::optional<Action> action = ParseAction(text);
  if (!action) {
    return std::nullopt;
  }
  term.action = *action;
  return term;
}

// Parses terms that are joined by `->`.
StatusOr<std::vector<FailpointTerm>> ParseTerms(std::string_view text) {
  std::vector<FailpointTerm> terms;
  for (size_t begin = 0; begin <= text.size();) {
    const size_t end = std::min(text.find("->", begin), text.size());
    std::optional<FailpointTerm> term = ParseTerm(text.substr(begin, end - begin));
    if (!term) {
      return InvalidArgument("failpoint: could not parse terms");
    }
    terms.push_back(*std::move(term));
    begin = end + 2;
  }
  return terms;
}

}  // namespace

// All fields except `name` are guarded by Registry::mu. `enabled` may be read without that lock.
class Failpoint {
 public:
  std::string name;
  std::atomic<bool> enabled = false;
  Setting setting;
  std::vector<FailpointTerm> terms;
};

namespace {

class Registry {
 public:
  static Registry& Get() {
    static Registry& registry =
        *new Registry;  // Never destroyed, because threads may outlive main.
    return registry;
  }

  StatusOr<Failpoint*> Find(std::string_view name) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu) {
    const auto found = failpoints.find(name);
    if (found == failpoints.end()) {
      return NotFound("failpoint: failpoint does not exist");
    }
    return &found->second;
  }

  StatusOr<Failpoint*> FindEnabled(std::string_view name) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu) {
    MS_ASSIGN_OR_RETURN(Failpoint* const failpoint, Find(name));
    if (!failpoint->enabled) {
      return FailedPrecondition("failpoint: failpoint is disabled");
    }
    return failpoint;
  }

  // Returns the action of the first term whose modifiers all allow it, or `off` if there is none.
  Action NextAction(Failpoint& failpoint) {
    MutexLock lock(mu);
    const auto allows = [this](Modifier& modifier) {
      return modifier.is_count
                 ? modifier.value-- > 0
                 : std::bernoulli_distribution(std::min(modifier.value / 100, 1.0))(random_);
    };
    for (FailpointTerm& term : failpoint.terms) {
      if (std::ranges::all_of(term.modifiers, allows)) {
        ++failpoint.setting.count;
        return term.action;
      }
    }
    return {};
  }

  // Ends the process without running destructors or flushing the server log, as a crash would.
  [[noreturn]] void Panic(const Failpoint& failpoint) {
    MutexLock lock(mu);
    while (panic_delays > 0) {
      panic_allowed.wait(mu);
    }
    fmt::print(stderr, "panic: failpoint panic: {}\n", failpoint.name);
    ::_exit(kPanicExitStatus);
  }

  Mutex mu;
  std::map<std::string, Failpoint, std::less<>> failpoints ABSL_GUARDED_BY(mu);
  int panic_delays ABSL_GUARDED_BY(mu) = 0;
  CondVar panic_allowed;

 private:
  std::minstd_rand random_{std::random_device()()};  // Guarded by `mu`.
};

}  // namespace

Failpoint& Declare(std::string_view name) {
  Registry& registry = Registry::Get();
  MutexLock lock(registry.mu);
  const auto [at, is_new] = registry.failpoints.try_emplace(std::string(name));
  if (is_new) {
    at->second.name = name;
  }
  return at->second;
}

bool IsEnabled(const Failpoint& failpoint) {
  return failpoint.enabled.load(std::memory_order_relaxed);
}

void Reach(Failpoint& failpoint) {
  if (!IsEnabled(failpoint)) {
    return;
  }
  switch (const Action action = Registry::Get().NextAction(failpoint); action.kind) {
    case Action::Kind::kOff:
    case Action::Kind::kReturn:  // It only matters to MS_FAILPOINT_ENABLED.
      break;
    case Action::Kind::kPrint:
      fmt::print("failpoint print: {}\n", failpoint.name);
      std::fflush(stdout);
      break;
    case Action::Kind::kSleep:
      std::this_thread::sleep_for(action.sleep);
      break;
    case Action::Kind::kPanic:
      Registry::Get().Panic(failpoint);
  }
}

std::vector<std::string> Names() {
  Registry& registry = Registry::Get();
  MutexLock lock(registry.mu);
  std::vector<std::string> names;
  names.reserve(registry.failpoints.size());
  for (const auto& [name, failpoint] : registry.failpoints) {
    names.push_back(name);
  }
  return names;
}

Status Enable(std::string_view name, std::string_view terms) {
  Registry& registry = Registry::Get();
  MutexLock lock(registry.mu);
  MS_ASSIGN_OR_RETURN(Failpoint* const failpoint, registry.Find(name));
  MS_ASSIGN_OR_RETURN(failpoint->terms, ParseTerms(terms));
  failpoint->setting = {std::string(terms)};
  failpoint->enabled = true;
  return absl::OkStatus();
}

Status Disable(std::string_view name) {
  Registry& registry = Registry::Get();
  MutexLock lock(registry.mu);
  MS_ASSIGN_OR_RETURN(Failpoint* const failpoint, registry.FindEnabled(name));
  failpoint->enabled = false;
  failpoint->terms.clear();
  return absl::OkStatus();
}

StatusOr<Setting> GetSetting(std::string_view name) {
  Registry& registry = Registry::Get();
  MutexLock lock(registry.mu);
  MS_ASSIGN_OR_RETURN(const Failpoint* const failpoint, registry.FindEnabled(name));
  return failpoint->setting;
}

std::shared_ptr<void> DelayPanics() {
  Registry& registry = Registry::Get();
  MutexLock lock(registry.mu);
  ++registry.panic_delays;
  return std::shared_ptr<Registry>(&registry, [](Registry* delayed) {
    MutexLock end_lock(delayed->mu);
    --delayed->panic_delays;
    delayed->panic_allowed.notify_all();
  });
}

}  // namespace mainstay::failpoint
