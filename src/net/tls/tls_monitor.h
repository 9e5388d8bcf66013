// TlsMonitor: watches the TLS files of a process, and the certificates that it presents.
//
// Role        Reads the files twice a second. A new version is enforced on open connections
//             (RecheckTls() in net/tls/tls.h) once two reads in a row have returned it. So a CA bundle
//             that is briefly incomplete, while it is being written, closes no connection.
// Threads     RunOnce() and NextWake(): the task's thread. Add(): before the task is started.
//             CertificateProblem(): any.
// Ownership   Borrows the clock and the metric registry.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"

namespace mainstay::net {

class TlsFactory;

class TlsMonitor : public Task {
 public:
  TlsMonitor(const Clock& clock, MetricRegistry& metrics);
  ~TlsMonitor() override;

  // Starts to watch `files`, checks their certificate at once, and registers the mainstay_tls_*
  // metrics of their role. NewTlsContext() and NewTlsDialer() call it for a TlsWatch.
  void Add(std::shared_ptr<TlsFactory> files);
  bool empty() const { return watched_.empty(); }

  // Returns why the other end will refuse the certificate of `role`, or an empty string if no
  // reason is known. The reasons are: it has expired or is not yet valid; an authority of the CA
  // file has issued it, but the chain is invalid or revoked; or its authority has been removed from
  // the CA file. A certificate from an authority that was never in the CA file is fine, because
  // servers and clients may have different authorities.
  std::string CertificateProblem(std::string_view role) const;

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_poll_; }

 private:
  class Watched;

  const Clock& clock_;
  MetricRegistry& metrics_;
  std::vector<std::unique_ptr<Watched>> watched_;
  MonoTime next_poll_{0};
};

}  // namespace mainstay::net
