// Implements TlsDialer (net/tls/tls.h), which provides TLS for outgoing connections.
#include <openssl/ssl.h>

#include "base/x509/names.h"
#include "net/tls/tls.h"
#include "net/tls/tls_common.h"

namespace mainstay::net {
namespace {

class OpenSslDialer : public TlsDialer {
 public:
  explicit OpenSslDialer(const ClientTlsOptions& options)
      : server_name_(options.server_name),
        factory_(std::make_shared<TlsFactory>(
            TlsFactory::Side::kClient,
            TlsOptions{.cert_file = options.cert_file,
                       .key_file = options.key_file,
                       .ca_file = options.ca_file,
                       .crl_file = options.crl_file,
                       .client_auth = !options.skip_verify,
                       .allowed_names = options.allowed_names,
                       .allowed_common_names = options.allowed_common_names,
                       .cipher_suites = options.cipher_suites,
                       .min_version = options.min_version,
                       .max_version = options.max_version,
                       .watch = options.watch})) {}

  Status Open() { return factory_->Open(); }

  StatusOr<SSL*> NewClient(const std::string& host) override {
    std::string name = server_name_.empty() ? host : server_name_;
    MS_ASSIGN_OR_RETURN(SSL* const ssl, factory_->NewSsl(name));
    if (!x509::CanonicalAddress(name)) {
      // Remove trailing dots from the name, because Go's TLS server rejects an SNI name that ends
      // in a dot.
      name.erase(name.find_last_not_of('.') + 1);
      SSL_set_tlsext_host_name(ssl, name.c_str());
    }
    return ssl;
  }

 private:
  const std::string server_name_;
  const std::shared_ptr<TlsFactory> factory_;
};

}  // namespace

StatusOr<std::unique_ptr<TlsDialer>> NewTlsDialer(ClientTlsOptions options) {
  auto dialer = std::make_unique<OpenSslDialer>(options);
  // If a certificate or CA file is configured, load the files now, so that errors appear at
  // startup. Otherwise delay loading until the first TLS connection. Loading the system's root CAs
  // would double a small member's startup time, and most members never use them.
  if (!options.cert_file.empty() || !options.ca_file.empty()) {
    MS_RETURN_IF_ERROR(dialer->Open());
  }
  return std::unique_ptr<TlsDialer>(std::move(dialer));
}

}  // namespace mainstay::net
