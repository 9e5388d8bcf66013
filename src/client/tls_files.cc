#include "client/tls_files.h"

#include <grpcpp/security/credentials.h>
#include <grpcpp/security/tls_certificate_provider.h>
#include <grpcpp/security/tls_certificate_verifier.h>
#include <grpcpp/security/tls_credentials_options.h>
#include <openssl/x509.h>

#include <ctime>
#include <functional>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/pem.h"
#include "base/x509/files.h"
#include "base/x509/issue.h"
#include "base/x509/verify.h"
#include "mainstay/client.h"

namespace mainstay::client {

struct TlsFiles {
  // The texts for gRPC. The last two are empty if the client has no certificate.
  std::string roots_pem, chain_pem, key_pem;
  std::optional<x509::Policy> policy;  // Without a policy, every server is accepted.
  std::map<std::string, x509::Certificate, std::less<>> certificates_by_der;
  std::shared_ptr<EVP_PKEY> key;
};

namespace {

// Verifies the server's certificate by the same rules as Go's TLS client. This class replaces
// gRPC's built-in check, which has three drawbacks:
// - It accepts only self-signed CAs as trust anchors.
// - It falls back to the common name when it checks the host name.
// - It does not say why it rejects a certificate.
class ServerVerifier : public grpc::experimental::ExternalCertificateVerifier {
 public:
  using Request = grpc::experimental::TlsCustomVerificationCheckRequest;
  ServerVerifier(std::shared_ptr<const TlsFiles> files, std::string host)
      : files_(std::move(files)), host_(std::move(host)) {}

  bool Verify(Request* request, std::function<void(grpc::Status)>, grpc::Status* status) override {
    const std::string refusal = files_->policy ? Refusal(request->peer_cert_full_chain()) : "";
    *status = refusal.empty() ? grpc::Status::OK
                              : grpc::Status(grpc::StatusCode::UNAUTHENTICATED, refusal);
    return true;  // Tells gRPC that the result is already in `status`.
  }
  void Cancel(Request*) override {}

 private:
  std::string Refusal(grpc::string_ref pem) const {
    const auto chain = x509::ParseCertificates({"the server's chain", {pem.data(), pem.size()}});
    return chain.ok() ? x509::Verify(*files_->policy, *chain, host_, std::time(nullptr)).reason
                      : std::string(Message(chain.status()));
  }

  const std::shared_ptr<const TlsFiles> files_;
  const std::string host_;
};

// Returns the root CAs for gRPC in PEM format. ServerVerifier alone decides whom to trust, but gRPC
// makes no handshake without a root CA, and the machine may have none. Without a CA file, gRPC
// therefore gets an expired CA whose key is discarded.
StatusOr<std::string> RootsForGrpc(const x509::File& ca) {
  if (!ca.bytes.empty()) {
    return StrictPem(ca.bytes);
  }
  MS_ASSIGN_OR_RETURN(const x509::KeyPair unused,
                      x509::Issue({.subject = {{"CN", "unused"}}}, {}, nullptr));
  return x509::CertificatePem(unused);
}

void AddCertificates(const std::vector<x509::Certificate>& certificates, TlsFiles& files) {
  for (const x509::Certificate& certificate : certificates) {
    unsigned char* der = nullptr;
    if (const int size = i2d_X509(certificate.get(), &der); size > 0) {
      files.certificates_by_der.emplace(std::string(der, der + size), certificate);
    }
    OPENSSL_free(der);
  }
}

// The TlsFiles of the process.
class LoadedFiles {
 public:
  static LoadedFiles& Instance() {
    // Never destroyed, because gRPC's threads outlive main().
    static LoadedFiles& instance = *new LoadedFiles;
    return instance;
  }
  void Add(const std::shared_ptr<const TlsFiles>& files) {
    MutexLock lock(mu_);
    std::erase_if(all_, [](const auto& known) { return known.expired(); });
    all_.push_back(files);
  }
  // Returns the first pointer other than null that `find` returns for a living TlsFiles, or null.
  template <class Object>
  std::shared_ptr<Object> Find(
      const std::function<std::shared_ptr<Object>(const TlsFiles&)>& find) {
    MutexLock lock(mu_);
    for (const auto& known : all_) {
      const std::shared_ptr<const TlsFiles> files = known.lock();
      if (std::shared_ptr<Object> found = files ? find(*files) : nullptr) {
        return found;
      }
    }
    return nullptr;
  }

 private:
  Mutex mu_;
  std::vector<std::weak_ptr<const TlsFiles>> all_ ABSL_GUARDED_BY(mu_);
};

}  // namespace

StatusOr<std::shared_ptr<const TlsFiles>> LoadTlsFiles(const TlsOptions& tls) {
  MS_ASSIGN_OR_RETURN(const x509::File ca, x509::ReadFile(tls.ca_file));
  MS_ASSIGN_OR_RETURN(const x509::File cert, x509::ReadFile(tls.cert_file));
  MS_ASSIGN_OR_RETURN(const x509::File key, x509::ReadFile(tls.key_file));
  const auto files = std::make_shared<TlsFiles>();
  if (!cert.path.empty()) {
    MS_ASSIGN_OR_RETURN(const x509::KeyPair pair, x509::ParseKeyPair(cert, key));
    AddCertificates(pair.chain, *files);
    files->key = pair.key;
    files->chain_pem = StrictPem(cert.bytes);
    files->key_pem = StrictPem(key.bytes);
  }
  if (!tls.skip_verify) {
    MS_ASSIGN_OR_RETURN(files->policy, x509::Trust(ca));
    AddCertificates(files->policy->authorities, *files);
  }
  MS_ASSIGN_OR_RETURN(files->roots_pem, RootsForGrpc(ca));
  LoadedFiles::Instance().Add(files);
  return std::shared_ptr<const TlsFiles>(files);
}

// Current gRPC deprecates the static certificate provider, but Debian's gRPC lacks its successor.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
std::shared_ptr<grpc::ChannelCredentials> TlsCredentials(std::shared_ptr<const TlsFiles> files,
                                                         const std::string& host) {
  namespace e = grpc::experimental;
  e::TlsChannelCredentialsOptions options;
  std::vector<e::IdentityKeyCertPair> identity;
  if (files->key != nullptr) {
    identity.push_back({.private_key = files->key_pem, .certificate_chain = files->chain_pem});
    options.watch_identity_key_cert_pairs();
  }
  options.set_certificate_provider(
      std::make_shared<e::StaticDataCertificateProvider>(files->roots_pem, identity));
  options.watch_root_certs();
  options.set_verify_server_certs(false);
  options.set_check_call_host(false);
  options.set_certificate_verifier(
      e::ExternalCertificateVerifier::Create<ServerVerifier>(std::move(files), host));
  return e::TlsCredentials(options);
}
#pragma GCC diagnostic pop

std::shared_ptr<X509> FindLoadedCertificate(std::string_view der) {
  return LoadedFiles::Instance().Find<X509>([der](const TlsFiles& files) {
    const auto found = files.certificates_by_der.find(der);
    return found != files.certificates_by_der.end() ? found->second : nullptr;
  });
}

std::shared_ptr<EVP_PKEY> FindLoadedKey(std::string_view pem) {
  return LoadedFiles::Instance().Find<EVP_PKEY>(
      [pem](const TlsFiles& files) { return files.key_pem == pem ? files.key : nullptr; });
}

}  // namespace mainstay::client
