#include "base/common/log.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdlib>
#include <map>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/json_writer.h"
#include "base/common/log_limit.h"
#include "base/common/log_peers.h"
#include "base/common/mutex.h"
#include "base/common/time_text.h"

namespace mainstay {
namespace {

// The maximum size of one field value in a log line. Longer values are truncated to bound memory
// usage. Clients control some logged strings, and thousands of lines can be queued if the log
// output is slow.
constexpr size_t kLogFieldBytesMax = 8 << 10;

class StderrSink : public LogSink {
 public:
  void Write(LogLevel, std::string_view line) override {
    std::string out(line);
    out.push_back('\n');
    // Use a single write() per line, so that lines from different threads do not interleave. Errors
    // are ignored because there is nowhere to report them.
    [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, out.data(), out.size());
  }
  void Flush() override {}
};

std::atomic<LogSink*> g_sink{nullptr};
std::atomic<LogLevel> g_level{LogLevel::kInfo};
std::atomic<LogFormat> g_format{LogFormat::kJson};

LogSink& Sink() {
  static StderrSink standard_error;
  LogSink* sink = g_sink.load(std::memory_order_acquire);
  return sink != nullptr ? *sink : standard_error;
}

struct NamedPeers {
  struct Peer {
    std::string name, urls;
  };
  Mutex mu;
  std::map<uint64_t, Peer> by_id ABSL_GUARDED_BY(mu);
};

NamedPeers& PeersInLog() {
  // Never freed, because threads may still log while the process exits.
  static NamedPeers* const peers = new NamedPeers;
  return *peers;
}

constexpr std::array<std::string_view, 7> kLevelNames = {"debug",  "info",  "warn", "error",
                                                         "dpanic", "panic", "fatal"};

std::string Timestamp() {
  std::string text =
      FormatLocalTime("%Y-%m-%dT%H:%M:%E6S%z", std::chrono::system_clock::now().time_since_epoch());
  // etcd's timestamp format writes UTC as "Z" instead of "+0000".
  if (constexpr std::string_view kUtc = "+0000"; text.ends_with(kUtc)) {
    text.resize(text.size() - kUtc.size());
    text += 'Z';
  }
  return text;
}

// Returns the source location as "directory/file.cc:12", like the `caller` field in etcd's log.
std::string Caller(const char* file, int line) {
  std::string_view path(file);
  size_t cut = path.rfind('/');
  if (cut != std::string_view::npos && cut > 0) {
    cut = path.rfind('/', cut - 1);
  }
  return fmt::format("{}:{}", cut == std::string_view::npos ? path : path.substr(cut + 1), line);
}

constexpr std::chrono::seconds kRepeatWindow{10};
constexpr uint64_t kRepeatsMax = 50;
constexpr std::string_view kSuppressedMessage = "suppressed repeated log lines";
// These warnings have limits of their own. See member/request/slow_line_limit.h.
constexpr std::string_view kUnlimitedWarnings[] = {kSuppressedMessage,
                                                   "apply request took too long", "request stats"};
// Other lines of the level "info" record changes, and must be complete. These need no login.
constexpr std::string_view kLimitedInfos[] = {
    "invalid password", "added new remote peer", "peer became active",
    "established TCP streaming connection with remote peer", "receiving database snapshot"};

std::atomic<bool> g_limit_repeats{false};

// Counts the lines of each message, in a window that begins with the message's first line.
class RepeatLimit {
 public:
  static RepeatLimit& Instance() {
    // Never freed, because threads may still log while the process exits.
    static RepeatLimit* const limit = new RepeatLimit;
    return *limit;
  }

  // Returns true if the line may be written.
  bool Admit(LogLevel level, const std::string& message) {
    const bool limited =
        level == LogLevel::kInfo
            ? std::ranges::count(kLimitedInfos, message) > 0
            : level <= LogLevel::kError && std::ranges::count(kUnlimitedWarnings, message) == 0;
    if (!limited || !g_limit_repeats.load() || LogEnabled(LogLevel::kDebug)) {
      return true;
    }
    const MonoTime now = std::chrono::steady_clock::now().time_since_epoch();
    CloseWindows(now);
    MutexLock lock(mu_);
    return windows_.try_emplace(message, Window{level}).first->second.limit.Allow(now);
  }

  // Forgets the windows that have ended at `now`, and logs how many lines they suppressed.
  void CloseWindows(MonoTime now) {
    std::map<std::string, Window> closed;
    {
      MutexLock lock(mu_);
      for (auto next = windows_.begin(); next != windows_.end();) {
        if (const auto window = next++; window->second.limit.window_end() <= now) {
          closed.insert(windows_.extract(window));
        }
      }
    }
    for (const auto& [message, window] : closed) {
      if (window.limit.refused() > 0) {
        LogLine(window.level, __FILE__, __LINE__, kSuppressedMessage)
            .Str("message", message)
            .Unsigned("suppressed-lines", window.limit.refused());
      }
    }
  }

 private:
  struct Window {
    LogLevel level;
    LogLimit limit{kRepeatWindow, kRepeatsMax};
  };
  Mutex mu_;
  std::map<std::string, Window> windows_ ABSL_GUARDED_BY(mu_);
};

}  // namespace

void LimitRepeatedLogLines() {
  g_limit_repeats.store(true);
}
void ReportSuppressedLogLines() {
  RepeatLimit::Instance().CloseWindows(std::chrono::steady_clock::now().time_since_epoch());
}

void NamePeerInLog(uint64_t id, std::string name, std::string urls) {
  NamedPeers& peers = PeersInLog();
  MutexLock lock(peers.mu);
  peers.by_id[id] = {std::move(name), std::move(urls)};
}

void SetLogSink(LogSink* sink) {
  g_sink.store(sink, std::memory_order_release);
}
void SetLogLevel(LogLevel level) {
  g_level.store(level, std::memory_order_relaxed);
}
void SetLogFormat(LogFormat format) {
  g_format.store(format, std::memory_order_relaxed);
}
bool LogEnabled(LogLevel level) {
  return level >= g_level.load(std::memory_order_relaxed);
}
void FlushLog() {
  RepeatLimit::Instance().CloseWindows(kNever);
  Sink().Flush();
}

std::string GoDuration(std::chrono::nanoseconds d) {
  const int64_t total = d.count();
  if (total == 0) {
    return "0s";
  }
  const bool negative = total < 0;
  uint64_t ns = negative ? 0 - static_cast<uint64_t>(total) : static_cast<uint64_t>(total);
  const auto fraction = [](uint64_t value, uint64_t unit, std::string_view name) {
    std::string text = fmt::format("{}", value / unit);
    if (const uint64_t rest = value % unit; rest != 0) {
      const size_t width = unit == 1'000'000'000 ? 9 : unit == 1'000'000 ? 6 : 3;
      std::string digits = fmt::format("{:0{}}", rest, width);
      digits.erase(digits.find_last_not_of('0') + 1);
      text += "." + digits;
    }
    return text + std::string(name);
  };
  std::string out = negative ? "-" : "";
  if (ns < 1000) {
    return out + fmt::format("{}ns", ns);
  }
  if (ns < 1'000'000) {
    return out + fraction(ns, 1000, "µs");
  }
  if (ns < 1'000'000'000) {
    return out + fraction(ns, 1'000'000, "ms");
  }
  const uint64_t minutes = ns / 60'000'000'000;
  ns %= 60'000'000'000;
  if (minutes >= 60) {
    out += fmt::format("{}h", minutes / 60);
  }
  if (minutes > 0) {
    out += fmt::format("{}m", minutes % 60);
  }
  return out + fraction(ns, 1'000'000'000, "s");
}

LogLine::LogLine(LogLevel level, const char* file, int line, std::string_view message)
    : level_(level), message_(message), file_(file), line_(line) {}

LogLine::~LogLine() {
  if (!RepeatLimit::Instance().Admit(level_, message_)) {
    return;
  }
  const std::string_view level = kLevelNames[static_cast<size_t>(level_)];
  const std::string fields = fields_.Finish();
  std::string out;
  if (g_format.load(std::memory_order_relaxed) == LogFormat::kConsole) {
    out = fmt::format("{}\t{}\t{}\t{}", Timestamp(), level, Caller(file_, line_), message_);
    if (fields != "{}") {
      out += "\t" + fields;
    }
  } else {
    out = JsonObject()
              .Add("level", level)
              .Add("ts", Timestamp())
              .Add("caller", Caller(file_, line_))
              .Add("msg", message_)
              .AddFieldsOf(fields)
              .Finish();
  }
  Sink().Write(level_, out);
}

LogLine& LogLine::Str(std::string_view key, std::string_view value) {
  // Truncate the value if it would exceed kLogFieldBytesMax after JSON escaping. Escaping can make
  // a string up to six times longer, so keep halving the length until the escaped text fits.
  for (size_t kept = std::min(value.size(), kLogFieldBytesMax);; kept /= 2) {
    std::string text(value.substr(0, kept));
    if (kept < value.size()) {
      text += fmt::format("... ({} bytes)", value.size());
    }
    if (const std::string json = JsonWriter().Value(text).Finish();
        json.size() <= kLogFieldBytesMax) {
      return Raw(key, json);
    }
  }
}
LogLine& LogLine::Num(std::string_view key, int64_t value) {
  fields_.Add(key, value);
  return *this;
}
LogLine& LogLine::Unsigned(std::string_view key, uint64_t value) {
  fields_.Add(key, value);
  return *this;
}
LogLine& LogLine::Bool(std::string_view key, bool value) {
  fields_.Add(key, value);
  return *this;
}
LogLine& LogLine::Hex(std::string_view key, uint64_t id) {
  Str(key, HexId(id));
  NamedPeers& peers = PeersInLog();
  MutexLock lock(peers.mu);
  if (const auto peer = peers.by_id.find(id); peer != peers.by_id.end()) {
    std::string stem(key);
    if (const size_t at = stem.find("-id"); at != std::string::npos) {
      stem.erase(at, 3);
    }
    if (!peer->second.name.empty()) {
      Str(stem + "-name", peer->second.name);
    }
    Str(stem + "-urls", peer->second.urls);
  }
  return *this;
}
LogLine& LogLine::Duration(std::string_view key, std::chrono::nanoseconds value) {
  return Str(key, GoDuration(value));
}
LogLine& LogLine::Strings(std::string_view key, const std::vector<std::string>& values) {
  fields_.Add(key, values);
  return *this;
}

LogLine& LogLine::Raw(std::string_view key, std::string_view json) {
  fields_.Add(key, RawJson{json});
  return *this;
}

// Gives every program a .tdata section. Without one, mold 1.10 starts the RELRO segment too early, and
// a program whose code ends at a page boundary cannot be loaded.
[[gnu::used]] thread_local int tdata_anchor = 1;

[[noreturn]] void CheckFailed(const char* file,
                              int line,
                              const char* claim,
                              const std::string& detail) {
  LogLine(LogLevel::kFatal, file, line, "broken invariant")
      .Str("claim", claim)
      .Str("detail", detail);
  FlushLog();
  std::abort();
}

}  // namespace mainstay
