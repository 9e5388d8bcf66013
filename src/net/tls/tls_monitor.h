// TlsMonitor is a background task that watches the TLS files of the process for changes, and checks
// that the process's own certificates are still valid.
//
// Role        The monitor reads the files twice a second. When they have changed, it makes open
//             connections verify their certificates again (see RecheckTls() in net/tls/tls.h). It
//             does so only after two consecutive reads have returned the same contents, so a
//             half-written CA file does not close any connections.
//             A peer connection is not checked again while the revocation list has one of this
//             member's own peer certificates. The other members are then likely to be listed too,
//             and closing their connections would stop the cluster.
// Threads     Call Add() before the task starts. RunOnce() and NextWake() run on the task's thread.
//             The other methods are thread-safe.
// Ownership   The clock and the metric registry must outlive the monitor.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/x509/verify.h"

namespace mainstay::net {

class TlsFactory;

class TlsMonitor : public Task {
 public:
  // `peer_roles` are the roles (TlsWatch::role) of the files that connect members to each other.
  TlsMonitor(const Clock& clock, MetricRegistry& metrics, std::set<std::string> peer_roles = {});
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
  // Returns true while a TLS file is unusable and its last good version stays in use, or while
  // the previous CAs stay trusted beside a new CA file.
  bool ReloadFailed() const;

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_poll_; }

 private:
  class Watched;

  const Clock& clock_;
  MetricRegistry& metrics_;
  const std::set<std::string> peer_roles_;
  std::vector<std::unique_ptr<Watched>> watched_;
  MonoTime next_poll_{0};
};

}  // namespace mainstay::net
