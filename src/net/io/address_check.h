// AddressCheck: does a client's certificate name the address that the client comes from? The rule
// of etcd's peer port.
//
//   no IP and no DNS names in it    any address will do
//   one of its IPs matches          good
//   a DNS name of it                good if the address's own name (PTR) is it, or if it resolves to
//                                   the address
//
// Threads  Any. Names are looked up on detached threads.
// Limits   kLookupsMax certificates under way, then clients are refused. An answer found by lookup
//          holds for kFresh.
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
  // Empty: the client may stay. Else why not.
  using Done = absl::AnyInvocable<void(std::string refusal)>;
  // The answer where no lookup is needed; else nullopt, and `done` is called on another thread.
  // `address`: "ip:port".
  std::optional<std::string> Check(X509* leaf, const std::string& address, Done done);

 private:
  struct State;
  Clock& clock_;
  const std::shared_ptr<State> state_;
};

}  // namespace mainstay::net
