#include "net/tls/tls.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <memory>

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/env/file_system.h"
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
  ERR_clear_error();
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(EVP_EC_gen("P-521"), EVP_PKEY_free);
  const std::unique_ptr<X509, decltype(&X509_free)> cert(X509_new(), X509_free);
  if (key == nullptr || cert == nullptr) {
    return Internal("tls: " + LastTlsError());
  }
  X509_set_version(cert.get(), 2);
  const std::unique_ptr<BIGNUM, decltype(&BN_free)> serial(BN_new(), BN_free);
  BN_rand(serial.get(), 127, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY);
  BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(cert.get()));
  X509_gmtime_adj(X509_getm_notBefore(cert.get()), 0);
  X509_time_adj_ex(X509_getm_notAfter(cert.get()), years * 365, 0, nullptr);
  X509_NAME_add_entry_by_txt(X509_get_subject_name(cert.get()), "O", MBSTRING_ASC,
                             reinterpret_cast<const unsigned char*>("etcd"), -1, -1, 0);
  X509_set_issuer_name(cert.get(), X509_get_subject_name(cert.get()));
  X509_set_pubkey(cert.get(), key.get());
  std::string names;
  for (const std::string& host : hosts) {
    const std::optional<std::string> address = x509::CanonicalAddress(host);
    names += (names.empty() ? "" : ",") + (address ? "IP:" + *address : "DNS:" + host);
  }
  const auto extend = [&](int nid, const std::string& value) {
    X509V3_CTX ctx;
    X509V3_set_ctx(&ctx, cert.get(), cert.get(), nullptr, nullptr, 0);
    const std::unique_ptr<X509_EXTENSION, decltype(&X509_EXTENSION_free)> extension(
        X509V3_EXT_conf_nid(nullptr, &ctx, nid, value.c_str()), X509_EXTENSION_free);
    return extension != nullptr && X509_add_ext(cert.get(), extension.get(), -1) == 1;
  };
  if (!extend(NID_basic_constraints, "critical,CA:TRUE") ||
      !extend(NID_key_usage, "critical,digitalSignature,keyCertSign") ||
      !extend(NID_ext_key_usage, "serverAuth") ||
      (!names.empty() && !extend(NID_subject_alt_name, names)) ||
      X509_sign(cert.get(), key.get(), EVP_sha512()) == 0) {
    return Internal("tls: self-signed certificate: " + LastTlsError());
  }
  const auto text = [](auto write) {
    const std::unique_ptr<BIO, decltype(&BIO_free)> bio(BIO_new(BIO_s_mem()), BIO_free);
    write(bio.get());
    char* data = nullptr;
    const auto length = BIO_get_mem_data(bio.get(), &data);
    return std::string(data, static_cast<size_t>(length));
  };
  MS_RETURN_IF_ERROR(WriteFileAtomically(PosixFileSystem(), key_file, text([&](BIO* bio) {
                                           PEM_write_bio_PrivateKey(bio, key.get(), nullptr,
                                                                    nullptr, 0, nullptr, nullptr);
                                         })));
  return WriteFileAtomically(PosixFileSystem(), cert_file,
                             text([&](BIO* bio) { PEM_write_bio_X509(bio, cert.get()); }));
}

}  // namespace mainstay::net
