#include "net/tls/peer_reconnect.h"

#include <openssl/x509_vfy.h>

#include "base/x509/names.h"

namespace mainstay::net {

PeerReconnectCheck::PeerReconnectCheck(const Chains& initial,
                                       const std::vector<std::string>& hosts) {
  // The flags can be outdated, so a host counts only if the first certificate names it.
  const StatusOr<x509::Names> names = x509::ReadNames(*initial.listener.front());
  for (const std::string& host : hosts) {
    if (host_.empty() && names.ok() && names->Cover(host)) {
      host_ = host;
    }
  }
}

x509::Verdict PeerReconnectCheck::ConnectToSelf(const Chains& chains,
                                                Policies policies,
                                                std::optional<std::time_t> now) const {
  if (policies.dialer != nullptr) {
    x509::Verdict verdict = x509::Verify(*policies.dialer, chains.listener, host_, now);
    const bool only_lacks_host = host_.empty() && verdict.error == X509_V_ERR_HOSTNAME_MISMATCH;
    if (!verdict.ok() && !only_lacks_host) {
      return verdict;
    }
  }
  if (policies.listener == nullptr || chains.dialer.empty()) {
    return {};
  }
  return x509::Verify(*policies.listener, chains.dialer, std::nullopt, now);
}

std::string PeerReconnectCheck::Obstacle(const Chains& current,
                                         Policies policies,
                                         std::time_t now) {
  const x509::Verdict verdict = ConnectToSelf(current, policies, now);
  if (verdict.ok()) {
    working_ = current;
    return {};
  }
  const bool own_is_withdrawn = working_ ? !ConnectToSelf(*working_, policies, std::nullopt).ok()
                                         : verdict.error == X509_V_ERR_CERT_REVOKED;
  return own_is_withdrawn ? verdict.reason : std::string();
}

}  // namespace mainstay::net
