// AddressCheck verifies that a client's certificate matches the IP address that the client connects
// from. etcd applies the same check on its peer port. A client is accepted if any of these holds:
//
// - The certificate has no IP addresses and no DNS names.
// - The certificate lists the client's IP address.
// - A reverse (PTR) lookup of the address returns one of the certificate's DNS names.
// - One of the certificate's DNS names resolves to the address.
//
// Threads     Check() is thread-safe. DNS lookups run on detached threads.
// Limits      At most kLookupsMax lookups run at once, and further clients that need one are
//             rejected. A successful lookup is cached for kFresh.
#pragma once

#include <openssl/x509.h>

#include <chrono>
#include <memory>
#include <optional>
#include <string>

#include "absl/functional/any_invocable.h"

#include "base/env/clock.h"

namespace mainstay::net {

class AddressCheck {
 public:
  static constexpr size_t kLookupsMax = 16;
  static constexpr std::chrono::nanoseconds kFresh = std::chrono::seconds(30);

  explicit AddressCheck(Clock& clock);
  // Receives the reason for rejecting the client, or an empty string if the client is accepted.
  using Done = absl::AnyInvocable<void(std::string refusal)>;
  // Checks the client certificate `leaf` against `address`, which has the form "ip:port". The
  // result is the reason for rejecting the client, or an empty string if the client is accepted. If
  // no DNS lookup is needed, this method returns the result directly. Otherwise it returns nullopt,
  // and later passes the result to `done` on another thread.
  std::optional<std::string> Check(X509* leaf, const std::string& address, Done done);

 private:
  struct State;
  Clock& clock_;
  const std::shared_ptr<State> state_;
};

}  // namespace mainstay::net
