// Exponential backoff for failures that usually persist until an operator fixes them, such as a
// rejected certificate.
//
// Threads     These classes are not thread-safe.
// Limits      The pause doubles from kPauseMin up to kPauseMax. DialBackoff tracks at most
//             kTargetsMax targets.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <string>

#include "base/env/clock.h"

namespace mainstay::net {

class Backoff {
 public:
  static constexpr std::chrono::nanoseconds kPauseMin = std::chrono::milliseconds(4);
  static constexpr std::chrono::nanoseconds kPauseMax = std::chrono::seconds(4);

  // Records a failure and starts a pause twice as long as the previous one. Failures during a pause
  // are ignored, so concurrent attempts count only once.
  void Failed(MonoTime now) {
    if (!Paused(now)) {
      pause_ = std::clamp(2 * pause_, kPauseMin, kPauseMax);
      until_ = now + pause_;
    }
  }
  // Ends the current pause. The next failure starts again with kPauseMin.
  void Reset() { *this = {}; }
  bool Paused(MonoTime now) const { return now < until_; }
  std::chrono::nanoseconds pause() const { return pause_; }

 private:
  std::chrono::nanoseconds pause_{};
  MonoTime until_{};
};

// Delays reconnecting to a server after a connection has failed without any response, for example
// because of a rejected certificate. Without a delay, every retry would cost both sides a TLS
// handshake. Each server has its own delay.
class DialBackoff {
 public:
  static constexpr size_t kTargetsMax = 1024;

  // Records a failed connection. Logs `reason` after the fourth failure in a row, and then at most
  // once a minute.
  void Failed(const std::string& target, const std::string& reason, MonoTime now);
  void Reset(const std::string& target) { targets_.erase(target); }
  // If connections to `target` are currently being delayed, returns the reason for the last
  // failure. Returns nullopt if a connection may be attempted now.
  std::optional<std::string> Paused(const std::string& target, MonoTime now) const;

 private:
  struct Failing {
    Backoff backoff;
    std::string reason;
    MonoTime next_log{};
  };
  std::map<std::string, Failing> targets_;
};

}  // namespace mainstay::net
