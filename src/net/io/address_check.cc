#include "net/io/address_check.h"

#include <netdb.h>

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/mutex.h"
#include "base/common/text.h"
#include "base/env/address.h"
#include "base/env/name_service.h"
#include "base/x509/names.h"
#include "net/io/detached_thread.h"

namespace mainstay::net {
namespace {

// Returns the IP part of `address`, which has the form "ip:port". An IPv4-mapped IPv6 address, such
// as ::ffff:10.0.0.1, is converted to IPv4.
std::string HostOf(const std::string& address) {
  return x509::CanonicalAddress(address.substr(0, address.rfind(':'))).value_or(address);
}

// Resolves `name`, which may also be a literal IP address. Returns an empty list on failure.
std::vector<SocketAddress> AddressesOf(const std::string& name, int flags) {
  return LookUpHost(name, "0", flags).value_or(std::vector<SocketAddress>());
}

// Returns true if a reverse or forward DNS lookup links the IP address `host` to one of
// `dns_names`. Blocks until the system's resolver responds.
bool MatchesDnsNames(const std::string& host, const std::vector<std::string>& dns_names) {
  const std::vector<SocketAddress> self = AddressesOf(host, AI_NUMERICHOST);
  for (const std::string& own : LookUpNames(host)) {
    if (std::any_of(dns_names.begin(), dns_names.end(), [&own](const std::string& dns) {
          return dns.starts_with("*.") ? own.ends_with(std::string_view(dns).substr(1))
                                       : own == dns;
        })) {
      return true;
    }
  }
  return !self.empty() &&
         std::any_of(dns_names.begin(), dns_names.end(), [&self](const std::string& dns) {
           const std::vector<SocketAddress> found =
               x509::IsHostName(dns) ? AddressesOf(dns, 0) : std::vector<SocketAddress>();
           return std::any_of(found.begin(), found.end(), [&self](const SocketAddress& address) {
             return address.text() == self[0].text();
           });
         });
}

}  // namespace

// State that is shared with the lookup threads, which may outlive the AddressCheck.
struct AddressCheck::State {
  Mutex mu;
  size_t lookups ABSL_GUARDED_BY(mu) = 0;
  // A cache of successful checks. The key is the client's IP address and the certificate's DNS
  // names, and the value is the time at which the entry expires.
  std::map<std::pair<std::string, std::vector<std::string>>, MonoTime> good_until
      ABSL_GUARDED_BY(mu);
};

AddressCheck::AddressCheck(Clock& clock) : clock_(clock), state_(std::make_shared<State>()) {}

std::optional<std::string> AddressCheck::Check(X509* leaf, const std::string& address, Done done) {
  const std::string host = HostOf(address);
  const StatusOr<x509::Names> read = x509::ReadNames(*leaf);
  if (!read.ok()) {
    return std::string(Message(read.status()));
  }
  const x509::Names& names = *read;
  if (names.Cover(host) || (names.dns.empty() && names.addresses.empty())) {
    return "";
  }
  if (names.dns.empty()) {
    return fmt::format("x509: certificate is not valid for {} ({})", host, x509::Describe(*leaf));
  }
  const std::string refusal = fmt::format(R"(tls: "{}" does not match any of DNSNames ["{}"] ({}))",
                                          host, Join(names.dns, "\" \""), x509::Describe(*leaf));
  const std::pair key(host, names.dns);
  const MonoTime now = clock_.Now();
  {
    MutexLock lock(state_->mu);
    std::erase_if(state_->good_until, [now](const auto& entry) { return entry.second < now; });
    if (state_->good_until.contains(key)) {
      return "";
    }
    if (state_->lookups >= kLookupsMax) {
      return "tls: too many DNS lookups for client certificates are in progress";
    }
    ++state_->lookups;
  }
  const Status started =
      RunDetached("lookup", [state = state_, host, dns = names.dns, refusal, key,
                             until = now + kFresh, done = std::move(done)]() mutable {
        const bool good = MatchesDnsNames(host, dns);
        {
          MutexLock lock(state->mu);
          --state->lookups;
          if (good) {
            state->good_until[key] = until;
          }
        }
        done(good ? "" : refusal);
      });
  if (!started.ok()) {
    MutexLock lock(state_->mu);
    --state_->lookups;
    return std::string(Message(started));
  }
  return std::nullopt;
}

}  // namespace mainstay::net
