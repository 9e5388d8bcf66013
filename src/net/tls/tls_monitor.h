// TlsMonitor is a background task that watches the TLS files of the process for changes, and checks
// that the process's own certificates are still valid.
//
// Role        The monitor reads the files twice a second. When they have changed, it makes open
//             connections verify their certificates again (see RecheckTls() in net/tls/tls.h). It
//             does so only after two consecutive reads have returned the same contents, so a
//             half-written CA file does not close any connections.
//             Peer connections are not checked again while the members could not open new ones (see
//             peer_reconnect.h).
// Threads     Call Add() before the task starts. RunOnce() and NextWake() run on the task's thread.
//             The other methods are thread-safe.
// Ownership   The clock and the metric registry must outlive the monitor.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/x509/verify.h"
#include "net/tls/peer_reconnect.h"

namespace mainstay::net {

class TlsFactory;

// Describes the files that connect members to each other.
struct PeerTlsRoles {
  std::string listener, dialer;    // The values of TlsWatch::role.
  std::vector<std::string> hosts;  // The hosts of this member's advertised peer URLs.
};

class TlsMonitor : public Task {
 public:
  TlsMonitor(const Clock& clock, MetricRegistry& metrics, PeerTlsRoles peer_roles = {});
  ~TlsMonitor() override;

  // Starts watching the TLS files that the given factory loads, and registers their mainstay_tls_*
  // metrics. Also checks this process's own certificate. NewTlsContext() and NewTlsDialer() call
  // this method if TlsWatch::monitor is set.
  void Add(std::shared_ptr<TlsFactory> files);
  bool empty() const { return watched_.empty(); }

  // Returns why other processes are likely to reject this process's own certificate, or an empty
  // string if no problem is known. `role` selects the certificate, for example "client". The
  // possible problems are:
  // - The certificate has expired or is not valid yet.
  // - The certificate's CA is trusted, but the chain is invalid or revoked.
  //
  // A certificate whose CA is not in the CA file is not a problem, because servers and clients
  // may use different CAs.
  std::string CertificateProblem(std::string_view role) const;
  // Returns the periods in which this process's checked certificates and their issuers are valid.
  std::vector<x509::Period> Validities() const;
  // Returns true while a TLS file is unusable and its last good version stays in use, while the
  // previous CAs stay trusted beside a new CA file, or while withdrawn peer connections stay open.
  bool ReloadFailed() const;

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_poll_; }

 private:
  class Watched;

  // Returns the files with `role`, or null.
  const Watched* Find(std::string_view role) const;
  // Updates `spares_peers_` if the peer files have changes that are not enforced yet.
  void ReviewPeerFiles();

  const Clock& clock_;
  MetricRegistry& metrics_;
  const PeerTlsRoles peer_roles_;
  std::vector<std::unique_ptr<Watched>> watched_;
  MonoTime next_poll_{0};
  std::optional<PeerReconnectCheck> reconnect_;
  std::atomic<bool> spares_peers_{false};
};

}  // namespace mainstay::net
