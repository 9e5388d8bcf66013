#include "net/tls/tls_monitor.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/common/renewal.h"
#include "net/tls/tls_common.h"

namespace mainstay::net {
namespace {

constexpr std::chrono::milliseconds kTlsPollPeriod(500);

}  // namespace

// Watches one set of TLS files and maintains its metrics.
class TlsMonitor::Watched {
 public:
  Watched(std::shared_ptr<TlsFactory> files, MetricRegistry& metrics)
      : files_(std::move(files)), last_read_(files_->Load().value()) {
    files_->Enforce(last_read_);
    const MetricLabels labels = {{"role", watch().role}};
    metrics.AddGaugeFn(
        "mainstay_tls_reload_failed",
        "1 while a TLS file is unusable and its last good version stays in use.",
        [files = files_] { return files->reload_failed() ? 1.0 : 0.0; }, labels);
    metrics.AddCounterFn(
        "mainstay_tls_connections_closed_total",
        "Open connections that were closed because their certificate was no longer trusted.",
        [files = files_] { return static_cast<double>(files->connections_closed().load()); },
        labels);
    if (watch().check_own_certificate && !last_read_->pair.chain.empty()) {
      invalid_ = &metrics.AddGauge(
          "mainstay_tls_certificate_invalid",
          "1 while this process's certificate is expired, revoked or no longer trusted.", labels);
      expiry_ = &metrics.AddGauge(
          "mainstay_tls_certificate_expiry_timestamp_seconds",
          "Unix time at which this process's certificate, or one of its issuers, expires.", labels);
      due_ = &metrics.AddGauge(
          "mainstay_tls_certificate_due_timestamp_seconds",
          "Unix time after which this process's certificate or an issuer should be renewed.",
          labels);
      overdue_ = &metrics.AddGauge(
          "mainstay_tls_certificate_overdue_timestamp_seconds",
          "Unix time after which this process's certificate or an issuer is about to expire.",
          labels);
    }
    CheckOwnCertificate(last_read_);
  }

  const TlsWatch& watch() const { return files_->options().watch; }
  bool reload_failed() const { return files_->reload_failed(); }

  std::vector<x509::Period> validities() const {
    MutexLock lock(mu_);
    return validities_;
  }

  std::string problem() const {
    MutexLock lock(mu_);
    return problem_;
  }

  void Read() {
    // Calling value() is safe, because Load() cannot fail once TlsFactory::Open() has succeeded.
    const LoadedPtr current = files_->Load().value();
    settled_ = std::exchange(last_read_, current) == current;
  }

  // These describe the last read. policy() returns null if the other end is not verified.
  bool settled() const { return settled_; }
  bool enforced() const { return files_->enforced() == last_read_; }
  const std::vector<x509::Certificate>& chain() const { return last_read_->pair.chain; }
  const x509::Policy* policy() const {
    return files_->options().client_auth ? &last_read_->policy : nullptr;
  }

  // Acts on the files if the last two reads agree. With `spare_connections`, it only reports.
  void Apply(bool spare_connections) {
    if (!settled_) {
      return;
    }
    if (const LoadedPtr before = files_->enforced(); before != last_read_ && !spare_connections) {
      files_->Enforce(last_read_);
      // The callback reads the files by itself, so it would lose the previous CAs.
      if (watch().on_change && !last_read_->keeps_previous_authorities()) {
        watch().on_change(before->trust_version != last_read_->trust_version);
      }
    }
    CheckOwnCertificate(last_read_);
  }

 private:
  using LoadedPtr = std::shared_ptr<const TlsFactory::Loaded>;

  void CheckOwnCertificate(const LoadedPtr& loaded) {
    const std::time_t now = UnixSeconds(*files_->options().clock);
    if (invalid_ == nullptr || (loaded == checked_ && good_during_.Contains(now))) {
      return;
    }
    const x509::Verdict verdict = x509::VerifyOwn(loaded->policy, loaded->pair.chain, now);
    const bool good = verdict.ok() || verdict.unknown_authority();
    if (verdict.unknown_authority() && was_trusted_) {
      MS_LOG(kWarn, "unlike the previous certificate, the new one is not from a trusted CA")
          .Str("role", watch().role)
          .Str("cert-file", loaded->cert.path)
          .Str("ca-file", loaded->authorities.path)
          .Error(verdict.reason)
          .Str("advice", "make sure that all clients and members trust its CA");
    }
    was_trusted_ = was_trusted_ || verdict.ok();
    checked_ = good ? loaded : nullptr;
    good_during_ = verdict.valid;
    SetValidities(verdict.links);
    invalid_->Set(good ? 0 : 1);
    SetProblem(good ? "" : loaded->cert.path + ": " + verdict.reason);
  }

  void SetValidities(const std::vector<x509::Period>& links) {
    int64_t expiry = INT64_MAX, due = INT64_MAX, overdue = INT64_MAX;
    for (const x509::Period& link : links) {
      expiry = std::min(expiry, link.end);
      due = std::min(due, RenewalDue(link.begin, link.end));
      overdue = std::min(overdue, RenewalOverdue(link.begin, link.end));
    }
    expiry_->Set(static_cast<double>(expiry));
    due_->Set(static_cast<double>(due));
    overdue_->Set(static_cast<double>(overdue));
    MutexLock lock(mu_);
    validities_ = links;
  }

  void SetProblem(const std::string& problem) {
    MutexLock lock(mu_);
    if (std::exchange(problem_, problem).empty() == problem.empty()) {
      return;
    }
    if (problem.empty()) {
      MS_LOG(kInfo, "this member's certificate is valid again").Str("role", watch().role);
    } else {
      MS_LOG(kError, "this member's certificate is not valid; TLS handshakes will fail")
          .Str("role", watch().role)
          .Error(problem)
          .Str("advice", "renew the certificate, or restore its CA; no restart is needed");
    }
  }

  const std::shared_ptr<TlsFactory> files_;
  LoadedPtr last_read_;
  bool settled_ = true;  // Whether the read before `last_read_` had the same result.
  // The last TLS configuration that passed CheckOwnCertificate(), or null. The check is repeated
  // only when the configuration changes or the certificate chain expires (see good_during_).
  LoadedPtr checked_;
  x509::Period good_during_;
  bool was_trusted_ = false;  // Whether the CA file has ever accepted this process's certificate.
  // The metric mainstay_tls_certificate_invalid, or null if this process's own certificate is not
  // checked.
  Gauge* invalid_ = nullptr;
  Gauge* expiry_ = nullptr;
  Gauge* due_ = nullptr;
  Gauge* overdue_ = nullptr;
  mutable Mutex mu_;
  std::vector<x509::Period> validities_ ABSL_GUARDED_BY(mu_);
  std::string problem_ ABSL_GUARDED_BY(mu_);
};

TlsMonitor::TlsMonitor(const Clock& clock, MetricRegistry& metrics, PeerTlsRoles peer_roles)
    : clock_(clock), metrics_(metrics), peer_roles_(std::move(peer_roles)) {}

TlsMonitor::~TlsMonitor() = default;

void TlsMonitor::Add(std::shared_ptr<TlsFactory> files) {
  watched_.push_back(std::make_unique<Watched>(std::move(files), metrics_));
  ReviewPeerFiles();
}

const TlsMonitor::Watched* TlsMonitor::Find(std::string_view role) const {
  for (const std::unique_ptr<Watched>& watched : watched_) {
    if (watched->watch().role == role) {
      return watched.get();
    }
  }
  return nullptr;
}

std::string TlsMonitor::CertificateProblem(std::string_view role) const {
  const Watched* const watched = Find(role);
  return watched != nullptr ? watched->problem() : std::string();
}

std::vector<x509::Period> TlsMonitor::Validities() const {
  std::vector<x509::Period> all;
  for (const std::unique_ptr<Watched>& watched : watched_) {
    const std::vector<x509::Period> own = watched->validities();
    all.insert(all.end(), own.begin(), own.end());
  }
  return all;
}

bool TlsMonitor::ReloadFailed() const {
  return spares_peers_.load() || std::ranges::any_of(watched_, &Watched::reload_failed);
}

void TlsMonitor::ReviewPeerFiles() {
  const Watched* const listener = Find(peer_roles_.listener);
  const Watched* const dialer = Find(peer_roles_.dialer);
  if (listener == nullptr || dialer == nullptr) {
    return;
  }
  const auto has_news = [](const Watched* files) { return files->settled() && !files->enforced(); };
  const PeerReconnectCheck::Chains chains{listener->chain(), dialer->chain()};
  if (!reconnect_) {
    reconnect_.emplace(chains, peer_roles_.hosts);
  } else if (!has_news(listener) && !has_news(dialer)) {
    return;
  }
  const std::string obstacle =
      reconnect_->Obstacle(chains, {listener->policy(), dialer->policy()}, UnixSeconds(clock_));
  if (!spares_peers_.exchange(!obstacle.empty()) && !obstacle.empty()) {
    MS_LOG(kError,
           "keeping peer connections with withdrawn certificates, because new ones would fail")
        .Error(obstacle)
        .Str("advice", "give the members valid peer certificates, and do not restart them before");
  }
}

bool TlsMonitor::RunOnce() {
  if (clock_.Now() < next_poll_) {
    return false;
  }
  for (const std::unique_ptr<Watched>& watched : watched_) {
    watched->Read();
  }
  ReviewPeerFiles();
  for (const std::unique_ptr<Watched>& watched : watched_) {
    const std::string& role = watched->watch().role;
    const bool for_peers = role == peer_roles_.listener || role == peer_roles_.dialer;
    watched->Apply(/*spare_connections=*/for_peers && spares_peers_.load());
  }
  next_poll_ = clock_.Now() + kTlsPollPeriod;
  return true;
}

}  // namespace mainstay::net
