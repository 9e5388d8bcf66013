#include "cmd/main/log_output.h"

#include <spdlog/async.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/sinks/stdout_sinks.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <deque>
#include <mutex>
#include <set>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/mutex.h"
#include "base/env/systemd.h"
#include "cmd/main/rotating_log.h"

namespace mainstay::cmd::main {
namespace {

constexpr size_t kQueueLines = 8192;
// Time limit for Flush(), so that a blocked log output cannot keep the process from exiting.
constexpr std::chrono::seconds kFlushMax{2};

constexpr size_t kRecentLogBytesMax = 512 << 10;

// Keeps the last lines of the log. spdlog's ringbuffer_sink limits only their number, not their size. It
// would also receive no lines while an output blocks.
class LogTail {
 public:
  void Add(std::string_view line) {
    MutexLock lock(mu_);
    bytes_ += lines_.emplace_back(line).size() + 1;
    for (; bytes_ > kRecentLogBytesMax; lines_.pop_front()) {
      bytes_ -= lines_.front().size() + 1;
    }
  }
  std::string Text() const {
    MutexLock lock(mu_);
    std::string text;
    text.reserve(bytes_);
    for (const std::string& line : lines_) {
      text.append(line).push_back('\n');
    }
    return text;
  }

 private:
  mutable Mutex mu_;
  std::deque<std::string> lines_ ABSL_GUARDED_BY(mu_);
  size_t bytes_ ABSL_GUARDED_BY(mu_) = 0;
};

LogTail& ProcessLogTail() {
  static auto* const tail = new LogTail;  // Never destroyed, because threads may log during exit.
  return *tail;
}

int SyslogPriority(spdlog::level::level_enum level) {
  switch (level) {
    case spdlog::level::debug:
      return 7;
    case spdlog::level::warn:
      return 4;
    case spdlog::level::err:
      return 3;
    case spdlog::level::critical:
      return 2;
    default:
      return 6;
  }
}

class JournalSink : public spdlog::sinks::base_sink<std::mutex> {
 protected:
  void sink_it_(const spdlog::details::log_msg& msg) override {
    const std::string line(msg.payload.data(), msg.payload.size());
    if (!SendToJournal(SyslogPriority(msg.level), line).ok()) {
      std::fprintf(stderr, "%s\n", line.c_str());  // Fall back to stderr, as etcd does.
    }
  }
  void flush_() override {}
};

// An spdlog sink that only counts log lines, so that Flush() can tell when all queued lines have
// been written. The logger flushes its sinks after each line, and this sink comes last.
class LineCounter : public spdlog::sinks::sink {
 public:
  size_t lines() const { return lines_.load(); }
  void log(const spdlog::details::log_msg& /*msg*/) override {}
  void flush() override { lines_.fetch_add(1); }
  void set_pattern(const std::string& /*pattern*/) override {}
  void set_formatter(std::unique_ptr<spdlog::formatter> /*formatter*/) override {}

 private:
  std::atomic<size_t> lines_{0};
};

spdlog::level::level_enum ToSpdlog(LogLevel level) {
  switch (level) {
    case LogLevel::kDebug:
      return spdlog::level::debug;
    case LogLevel::kInfo:
      return spdlog::level::info;
    case LogLevel::kWarn:
      return spdlog::level::warn;
    case LogLevel::kError:
      return spdlog::level::err;
    default:
      return spdlog::level::critical;
  }
}

// One destination of the log. It has its own queue and thread, so it can block without affecting
// the other destinations.
class QueuedOutput {
 public:
  explicit QueuedOutput(const spdlog::sink_ptr& sink)
      : logger_(
            std::make_shared<spdlog::async_logger>("mainstay",
                                                   spdlog::sinks_init_list{sink, written_},
                                                   pool_,
                                                   spdlog::async_overflow_policy::overrun_oldest)) {
    logger_->set_pattern("%v");
    logger_->set_level(spdlog::level::trace);
    logger_->flush_on(spdlog::level::trace);
  }
  void Write(LogLevel level, std::string_view line) {
    logger_->log(ToSpdlog(level), spdlog::string_view_t(line.data(), line.size()));
  }
  // Returns the number of lines that have been written or dropped.
  size_t finished() const { return written_->lines() + pool_->overrun_counter(); }

 private:
  std::shared_ptr<spdlog::details::thread_pool> pool_ =
      std::make_shared<spdlog::details::thread_pool>(kQueueLines, 1);
  std::shared_ptr<LineCounter> written_ = std::make_shared<LineCounter>();
  std::shared_ptr<spdlog::async_logger> logger_;
};

class SpdlogSink : public LogSink {
 public:
  explicit SpdlogSink(const std::vector<spdlog::sink_ptr>& sinks)
      : outputs_(sinks.begin(), sinks.end()) {}
  void Write(LogLevel level, std::string_view line) override {
    ProcessLogTail().Add(line);
    taken_.fetch_add(1);
    for (QueuedOutput& output : outputs_) {
      output.Write(level, line);
    }
  }
  // Waits until every line logged so far has been written or dropped, but no longer than kFlushMax.
  // This method polls counters of written and dropped lines, because spdlog's own flush is
  // asynchronous. Waiting for an empty queue would not work either, because a line leaves the queue
  // before it is written.
  void Flush() override {
    const size_t taken = taken_.load();
    const auto end = std::chrono::steady_clock::now() + kFlushMax;
    for (const QueuedOutput& output : outputs_) {
      while (output.finished() < taken && std::chrono::steady_clock::now() < end) {
        std::this_thread::yield();
      }
    }
  }

 private:
  std::atomic<size_t> taken_{0};
  std::vector<QueuedOutput> outputs_;
};

class RotatingSink : public spdlog::sinks::base_sink<std::mutex> {
 public:
  RotatingSink(const std::string& path, Rotation rotation) : file_(path, rotation, SystemClock()) {}
  Status Open() { return file_.Open(); }

 protected:
  void sink_it_(const spdlog::details::log_msg& msg) override {
    const std::string line(msg.payload.data(), msg.payload.size());
    if (const Status status = file_.Append(line); !status.ok()) {
      std::fprintf(stderr, "%s: %s\n", std::string(Message(status)).c_str(), line.c_str());
    }
  }
  void flush_() override {}

 private:
  RotatingLog file_;
};

}  // namespace

StatusOr<std::unique_ptr<LogSink>> OpenLogOutputs(const Config& config) {
  std::vector<spdlog::sink_ptr> sinks;
  const std::set<std::string> outputs(config.log_outputs.begin(), config.log_outputs.end());
  if (outputs.contains("/dev/null")) {
    return std::make_unique<SpdlogSink>(sinks);
  }
  for (const std::string& output : outputs) {
    // spdlog's thread-safe sinks for stderr and stdout share a mutex, so one would block the other.
    if (output == "default" || output == "stderr") {
      sinks.push_back(std::make_shared<spdlog::sinks::stderr_sink_st>());
    } else if (output == "stdout") {
      sinks.push_back(std::make_shared<spdlog::sinks::stdout_sink_st>());
    } else if (output == "systemd/journal") {
      sinks.push_back(std::make_shared<JournalSink>());
    } else {
      try {  // spdlog throws an exception if it cannot open the file.
        if (config.enable_log_rotation) {
          MS_ASSIGN_OR_RETURN(const Rotation rotation,
                              ParseRotation(config.log_rotation_config_json));
          const auto sink = std::make_shared<RotatingSink>(output, rotation);
          if (const Status opened = sink->Open(); !opened.ok()) {
            // As in etcd, this does not stop the member. Each line tries to open the file again.
            MS_LOG(kError, "failed to open the log file; check --log-outputs")
                .Error(Message(opened));
          }
          sinks.push_back(sink);
        } else {
          sinks.push_back(std::make_shared<spdlog::sinks::basic_file_sink_mt>(output));
        }
      } catch (const spdlog::spdlog_ex& e) {
        return Internal(fmt::format("open log output {}: {}", output, e.what()));
      }
    }
  }
  return std::make_unique<SpdlogSink>(sinks);
}

std::string RecentLogLines() {
  return ProcessLogTail().Text();
}

std::string SetLogLevelByName(const std::string& name) {
  static constexpr std::pair<std::string_view, LogLevel> kLevels[] = {
      {"debug", LogLevel::kDebug},   {"info", LogLevel::kInfo},    {"", LogLevel::kInfo},
      {"warn", LogLevel::kWarn},     {"warning", LogLevel::kWarn}, {"error", LogLevel::kError},
      {"dpanic", LogLevel::kDpanic}, {"panic", LogLevel::kPanic},  {"fatal", LogLevel::kFatal}};
  for (const auto& [text, level] : kLevels) {
    if (absl::AsciiStrToLower(name) == text) {
      SetLogLevel(level);
      return {};
    }
  }
  return fmt::format(
      "unrecognized level: \"{}\"; --log-level must be debug, info, warn, error, panic or fatal",
      name);
}

}  // namespace mainstay::cmd::main
