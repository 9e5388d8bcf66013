// PeerReconnectCheck tells whether changed TLS files may close the open connections between members.
//
// All members usually get the same kind of files. Suppose that A, B and C get new certificates that
// lack the usage clientAuth, or that are not valid yet. Their open connections keep working, so
// nobody notices. The old certificates are then revoked, or their CA is removed. If the members
// closed those connections now, they could open no new ones, whereas etcd would keep serving.
//
// A member therefore takes its own certificates as an example of those of its peers. It keeps its
// connections if the files withdraw its last working certificates, and reject its current ones too.
// Withdrawing only somebody else's certificate always takes effect.
//
// Threads     The class is not thread-safe.
#pragma once

#include <ctime>
#include <optional>
#include <string>
#include <vector>

#include "base/x509/verify.h"

namespace mainstay::net {

class PeerReconnectCheck {
 public:
  // The certificates that a member presents to its peers, each with the leaf first.
  struct Chains {
    std::vector<x509::Certificate> listener, dialer;
  };
  // What a member accepts from its peers. A side that verifies nothing has null.
  struct Policies {
    const x509::Policy* listener = nullptr;
    const x509::Policy* dialer = nullptr;
  };

  // `initial` are the chains at startup, and `hosts` are those of the advertised peer URLs.
  PeerReconnectCheck(const Chains& initial, const std::vector<std::string>& hosts);

  // Returns why the members could not reconnect, or an empty string if `policies` may be applied to
  // their open connections. Call it at startup and after each change of the files.
  std::string Obstacle(const Chains& current, Policies policies, std::time_t now);

 private:
  // Returns the verdict of a member that connects to itself. Without `now`, dates do not count.
  x509::Verdict ConnectToSelf(const Chains& chains,
                              Policies policies,
                              std::optional<std::time_t> now) const;

  std::string host_;  // A host by which the peers dial this member, or empty if it is unknown.
  // The last chains that passed. There may never be any, because a member need not accept itself.
  std::optional<Chains> working_;
};

}  // namespace mainstay::net
