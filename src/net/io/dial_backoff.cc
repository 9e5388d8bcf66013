#include "net/io/dial_backoff.h"

#include "base/common/log.h"

namespace mainstay::net {

void DialBackoff::Failed(const std::string& target, const std::string& reason, MonoTime now) {
  if (targets_.size() >= kTargetsMax && !targets_.contains(target)) {
    targets_.erase(targets_.begin());
  }
  Failing& failing = targets_[target];
  failing.backoff.Failed(now);
  failing.reason = reason;
  if (failing.backoff.pause() > 8 * kRejectionPauseMin && failing.warnings.Allow(now)) {
    MS_LOG(kWarn, "connections to a peer keep failing; backing off")
        .Str("peer-url", target)
        .Error(reason);
  }
}

std::optional<std::string> DialBackoff::Paused(const std::string& target, MonoTime now) const {
  const auto found = targets_.find(target);
  if (found == targets_.end() || !found->second.backoff.Paused(now)) {
    return std::nullopt;
  }
  return found->second.reason;
}

}  // namespace mainstay::net
