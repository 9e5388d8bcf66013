#include "net/tls/tls.h"

#include <openssl/ssl.h>

#include <chrono>
#include <ctime>
#include <memory>

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/env/file_system.h"
#include "base/x509/issue.h"
#include "base/x509/names.h"
#include "net/tls/tls_common.h"

namespace mainstay::net {
namespace {

class ListenerTls : public TlsContext {
 public:
  explicit ListenerTls(TlsOptions options)
      : factory_(std::make_shared<TlsFactory>(TlsFactory::Side::kServer, std::move(options))) {}
  Status Open() { return factory_->Open(); }
  StatusOr<SSL*> NewServer() override { return factory_->NewSsl(std::nullopt); }

 private:
  const std::shared_ptr<TlsFactory> factory_;
};

}  // namespace

StatusOr<std::unique_ptr<TlsContext>> NewTlsContext(TlsOptions options) {
  options.client_auth = options.client_auth || !options.ca_file.empty();
  if (!options.client_auth && !(options.crl_file.empty() && options.allowed_names.empty() &&
                                options.allowed_common_names.empty())) {
    MS_LOG(kWarn, "allowed names and the revocation list have no effect without a trusted CA file")
        .Str("cert-file", options.cert_file);
  }
  auto context = std::make_unique<ListenerTls>(std::move(options));
  MS_RETURN_IF_ERROR(context->Open());
  return std::unique_ptr<TlsContext>(std::move(context));
}

std::string ClientCommonName(const SSL* ssl) {
  const X509* const leaf = SSL_get0_peer_certificate(ssl);
  if (leaf == nullptr) {
    return {};
  }
  const StatusOr<x509::Names> names = x509::ReadNames(*leaf);
  // Reading the names cannot fail, because the handshake rejects a certificate whose names are
  // unreadable.
  MS_CHECK(names.ok());
  return names->common_name;
}

Status WriteSelfSigned(const std::string& cert_file,
                       const std::string& key_file,
                       const std::vector<std::string>& hosts,
                       int years) {
  const std::time_t now = std::time(nullptr);
  const std::chrono::seconds lifetime = std::chrono::days(365) * years;
  MS_ASSIGN_OR_RETURN(
      const x509::KeyPair pair,
      x509::Issue(
          {.subject = {{"O", "etcd"}}, .hosts = hosts, .usages = "serverAuth", .curve = "P-521"},
          {now, now + lifetime.count()}, nullptr));
  MS_ASSIGN_OR_RETURN(const std::string key, x509::KeyPem(pair));
  MS_ASSIGN_OR_RETURN(const std::string certificate, x509::CertificatePem(pair));
  MS_RETURN_IF_ERROR(WriteFileAtomically(PosixFileSystem(), key_file, key));
  return WriteFileAtomically(PosixFileSystem(), cert_file, certificate);
}

}  // namespace mainstay::net
