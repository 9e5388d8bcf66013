// Backoff: growing pauses between attempts that fail until an operator steps in.
//
// Threads     One.
// Limits      Pauses double from kPauseMin to kPauseMax. DialBackoff keeps kTargetsMax targets.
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

  // Begins the next pause. Attempts that fail together, within one pause, count once.
  void Failed(MonoTime now) {
    if (!Paused(now)) {
      pause_ = std::clamp(2 * pause_, kPauseMin, kPauseMax);
      until_ = now + pause_;
    }
  }
  void Reset() { *this = {}; }
  bool Paused(MonoTime now) const { return now < until_; }
  std::chrono::nanoseconds pause() const { return pause_; }

 private:
  std::chrono::nanoseconds pause_{};
  MonoTime until_{};
};

// A Backoff for each Url::target() whose connections fail before the first response: a refused
// certificate, or TLS on one side only. Each such attempt costs both ends a handshake.
class DialBackoff {
 public:
  static constexpr size_t kTargetsMax = 1024;

  // Logs the reason when the failures have gone on for a moment, and then once a minute.
  void Failed(const std::string& target, const std::string& reason, MonoTime now);
  void Reset(const std::string& target) { targets_.erase(target); }
  // The last failure while `target` must not be dialled, and nullopt otherwise.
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
