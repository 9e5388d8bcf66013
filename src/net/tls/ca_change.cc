#include "net/tls/ca_change.h"

#include <algorithm>
#include <optional>

#include "base/x509/verify.h"

namespace mainstay::net {

Status CheckCaChange(const std::vector<x509::Certificate>& previous,
                     const std::vector<x509::Certificate>& next,
                     const std::vector<x509::Certificate>& own,
                     std::time_t now) {
  if (previous.empty()) {
    return absl::OkStatus();
  }
  if (!own.empty()) {
    // The second round ignores the dates. An expired certificate still shows which CA is in use.
    for (const auto time : {std::optional(now), std::optional<std::time_t>()}) {
      const x509::Verdict verdict = x509::VerifyOwn({.authorities = next}, own, time);
      if (verdict.ok()) {
        return absl::OkStatus();
      }
      if (x509::VerifyOwn({.authorities = previous}, own, time).ok()) {
        return FailedPrecondition("the file rejects this process's certificate: " + verdict.reason);
      }
    }
  }
  for (const x509::Certificate& authority : next) {
    const auto is_continued = [&authority](const x509::Certificate& old) {
      return x509::IsSameAuthority(*old, *authority);
    };
    if (x509::ValidityOf(*authority).Contains(now) && std::ranges::any_of(previous, is_continued)) {
      return absl::OkStatus();
    }
  }
  return FailedPrecondition("the file has no valid certificate of any previous CA");
}

}  // namespace mainstay::net
