// The server log. Each line is a JSON object with the same keys as in etcd's log, in the same
// order: level, ts, caller, msg, and then the fields of the message. For example:
//
//   MS_LOG(kInfo, "ready to serve client requests").Str("address", url).Num("members", 3);
//
// Messages that external tools wait for must keep etcd's exact text.
//
// Threads     Logging is thread-safe. Each line is passed to the log's destination (a LogSink) in
//             one call. The server's LogSink queues the line and never blocks the caller.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/json_writer.h"

namespace mainstay {

enum class LogLevel : uint8_t { kDebug, kInfo, kWarn, kError, kDpanic, kPanic, kFatal };

// The destination of log lines. main() sets the sink before it starts any threads.
class LogSink {
 public:
  virtual ~LogSink() = default;
  // Writes one line. `line` has no trailing newline.
  virtual void Write(LogLevel level, std::string_view line) = 0;
  // Blocks until all earlier lines have been written. Called before the process aborts.
  virtual void Flush() = 0;
};

enum class LogFormat : uint8_t { kJson, kConsole };

// Sets the destination of log lines. Null selects unbuffered standard error. The sink must stay
// valid as long as anything logs.
void SetLogSink(LogSink* sink);
void SetLogLevel(LogLevel level);
void SetLogFormat(LogFormat format);
bool LogEnabled(LogLevel level);
void FlushLog();

// Builds one log line, and writes it when destroyed. Use it through MS_LOG. Each method adds a
// field and returns the object, so that calls can be chained.
class LogLine {
 public:
  LogLine(LogLevel level, const char* file, int line, std::string_view message);
  LogLine(const LogLine&) = delete;
  LogLine& operator=(const LogLine&) = delete;
  ~LogLine();
  LogLine& Str(std::string_view key, std::string_view value);
  LogLine& Num(std::string_view key, int64_t value);
  LogLine& Unsigned(std::string_view key, uint64_t value);
  LogLine& Bool(std::string_view key, bool value);
  // Adds an ID in unpadded hex, as etcd prints IDs. For a member ID that was registered with
  // NamePeerInLog(), also adds the member's name and URLs.
  LogLine& Hex(std::string_view key, uint64_t id);
  // Adds a duration in Go's format, such as "1.5s".
  LogLine& Duration(std::string_view key, std::chrono::nanoseconds value);
  // Adds an array of strings.
  LogLine& Strings(std::string_view key, const std::vector<std::string>& values);
  // Adds `json` without escaping. It must be one valid JSON value.
  LogLine& Raw(std::string_view key, std::string_view json);
  LogLine& Error(std::string_view text) { return Str("error", text); }

 private:
  LogLevel level_;
  JsonWriter fields_ = JsonObject();
  std::string message_;
  const char* file_;
  int line_;
};

// Formats a duration like Go's time.Duration.String(), for example "0s", "1.5ms" or "1h2m3s".
std::string GoDuration(std::chrono::nanoseconds d);

namespace internal {
struct LogVoidify {
  void operator&(const LogLine&) const {}
};
}  // namespace internal
}  // namespace mainstay

// NOLINTBEGIN(bugprone-macro-parentheses): Callers append method calls to the macro.
#define MS_LOG(level, message)                         \
  !::mainstay::LogEnabled(::mainstay::LogLevel::level) \
      ? (void)0                                        \
      : ::mainstay::internal::LogVoidify() &           \
            ::mainstay::LogLine(::mainstay::LogLevel::level, __FILE__, __LINE__, message)
// NOLINTEND(bugprone-macro-parentheses)
