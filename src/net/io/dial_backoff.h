// Exponential backoff for failures that usually persist until an operator fixes them, such as a
// rejected certificate.
//
// Threads     Not thread-safe.
// Limits      DialBackoff tracks at most kTargetsMax targets.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>

#include "base/common/backoff.h"
#include "base/common/log_limit.h"

namespace mainstay::net {

// The first and the longest pause after a server has rejected a connection or a request.
inline constexpr std::chrono::milliseconds kRejectionPauseMin{4};
inline constexpr std::chrono::seconds kRejectionPauseMax{4};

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
    Backoff backoff{kRejectionPauseMin, kRejectionPauseMax};
    std::string reason;
    LogLimit warnings{std::chrono::minutes(1)};
  };
  std::map<std::string, Failing> targets_;
};

}  // namespace mainstay::net
