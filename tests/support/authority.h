// A certificate authority for TLS tests. It writes certificates, keys and revocation lists to
// files.
#pragma once

#include <gtest/gtest.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <cstdio>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace mainstay::testing {

// A unique_ptr deleter for OpenSSL objects.
struct FreeTls {
  void operator()(EVP_PKEY* p) const { EVP_PKEY_free(p); }
  void operator()(X509* p) const { X509_free(p); }
  void operator()(X509_CRL* p) const { X509_CRL_free(p); }
};

// Describes the contents of a certificate.
struct CertificateSpec {
  std::vector<std::string> common_names = {"name"};  // Copied into the certificate byte for byte.
  int string_type = V_ASN1_UTF8STRING;
  // Each X.509 extension is given as its OpenSSL NID and its value in OpenSSL's text syntax.
  std::vector<std::pair<int, std::string>> extensions = {};
  long serial = 1;
  long begin_s = -60, end_s = 3600;  // The validity period, in seconds from now.
};

// A certificate authority (CA) that issues and revokes certificates.
class Authority {
 public:
  // Creates a CA and writes its certificate to `dir`/ca. If `parent` is given, the CA is an
  // intermediate CA, and it appends its own certificate to each certificate file that it issues.
  explicit Authority(const std::string& dir,
                     const Authority* parent = nullptr,
                     CertificateSpec spec = {.common_names = {"test authority"}})
      : dir_(dir), intermediate_(parent != nullptr), key_(EVP_EC_gen("P-256")) {
    spec.extensions.emplace_back(NID_basic_constraints, "critical,CA:TRUE");
    cert_ = (intermediate_ ? parent : this)->Sign(key_.get(), spec);
    WritePem(dir + "/ca", cert_.get(), nullptr);
  }
  std::string ca_file() const { return dir_ + "/ca"; }
  // Issues a certificate and writes it to <dir>/<name>.cert, with its key in <dir>/<name>.key.
  // `sans` lists the subject alternative names in OpenSSL's syntax, such as "DNS:a,IP:127.0.0.1".
  void Issue(const std::string& name,
             const std::string& common_name,
             const std::string& sans,
             long serial) {
    CertificateSpec spec{.common_names = {common_name}, .serial = serial};
    if (!sans.empty()) {
      spec.extensions.emplace_back(NID_subject_alt_name, sans);
    }
    Issue(name, spec);
  }
  // Issues a certificate as above, with the contents that `spec` describes.
  void Issue(const std::string& name, const CertificateSpec& spec) {
    const std::unique_ptr<EVP_PKEY, FreeTls> key(EVP_EC_gen("P-256"));
    WritePem(dir_ + "/" + name + ".cert", Sign(key.get(), spec).get(), nullptr);
    if (intermediate_) {
      WritePem(dir_ + "/" + name + ".cert", cert_.get(), nullptr, "ab");
    }
    WritePem(dir_ + "/" + name + ".key", nullptr, key.get());
  }
  // Writes a revocation list that contains only `serial` to <dir>/crl, and returns that path. The
  // file is DER-encoded, as etcd expects.
  std::string Revoke(long serial) {
    const std::unique_ptr<X509_CRL, FreeTls> crl(X509_CRL_new());
    X509_CRL_set_version(crl.get(), 1);
    X509_CRL_set_issuer_name(crl.get(), X509_get_subject_name(cert_.get()));
    ASN1_TIME* const now = X509_gmtime_adj(nullptr, 0);
    X509_CRL_set1_lastUpdate(crl.get(), now);
    X509_CRL_set1_nextUpdate(crl.get(), now);
    X509_REVOKED* const entry = X509_REVOKED_new();
    ASN1_INTEGER* const number = ASN1_INTEGER_new();
    ASN1_INTEGER_set(number, serial);
    X509_REVOKED_set_serialNumber(entry, number);
    X509_REVOKED_set_revocationDate(entry, now);
    X509_CRL_add0_revoked(crl.get(), entry);
    ASN1_INTEGER_free(number);
    ASN1_TIME_free(now);
    EXPECT_GT(X509_CRL_sign(crl.get(), key_.get(), EVP_sha256()), 0);
    FILE* const file = std::fopen((dir_ + "/crl").c_str(), "wb");
    EXPECT_EQ(i2d_X509_CRL_fp(file, crl.get()), 1);
    std::fclose(file);
    return dir_ + "/crl";
  }

 private:
  std::unique_ptr<X509, FreeTls> Sign(EVP_PKEY* key, const CertificateSpec& spec) const {
    std::unique_ptr<X509, FreeTls> cert(X509_new());
    X509_set_version(cert.get(), 2);
    ASN1_INTEGER_set(X509_get_serialNumber(cert.get()), spec.serial);
    X509_gmtime_adj(X509_getm_notBefore(cert.get()), spec.begin_s);
    X509_gmtime_adj(X509_getm_notAfter(cert.get()), spec.end_s);
    for (const std::string& name : spec.common_names) {
      X509_NAME_add_entry_by_txt(X509_get_subject_name(cert.get()), "CN", spec.string_type,
                                 reinterpret_cast<const unsigned char*>(name.data()),
                                 static_cast<int>(name.size()), -1, 0);
    }
    X509_set_issuer_name(cert.get(), X509_get_subject_name((cert_ ? cert_ : cert).get()));
    X509_set_pubkey(cert.get(), key);
    for (const auto& [nid, value] : spec.extensions) {
      Extend(cert.get(), nid, value);
    }
    EXPECT_GT(X509_sign(cert.get(), key_.get(), EVP_sha256()), 0);
    return cert;
  }
  static void Extend(X509* cert, int nid, const std::string& value) {
    X509V3_CTX context;
    X509V3_set_ctx(&context, cert, cert, nullptr, nullptr, 0);
    X509_EXTENSION* const extension = X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str());
    EXPECT_EQ(X509_add_ext(cert, extension, -1), 1) << value;
    X509_EXTENSION_free(extension);
  }
  static void WritePem(const std::string& path,
                       X509* cert,
                       EVP_PKEY* key,
                       const char* mode = "wb") {
    FILE* const file = std::fopen(path.c_str(), mode);
    ASSERT_NE(file, nullptr) << path;
    EXPECT_EQ(cert != nullptr
                  ? PEM_write_X509(file, cert)
                  : PEM_write_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr),
              1);
    std::fclose(file);
  }
  const std::string dir_;
  const bool intermediate_;
  const std::unique_ptr<EVP_PKEY, FreeTls> key_;
  std::unique_ptr<X509, FreeTls> cert_;
};

}  // namespace mainstay::testing
