#include "base/x509/issue.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <memory>
#include <optional>

#include "fmt/format.h"

#include "base/common/text.h"
#include "base/x509/names.h"

namespace mainstay::x509 {
namespace {

constexpr int kSerialBits = 127;

// Returns OK if `done` is true. Otherwise returns an error with `step` and OpenSSL's reason.
Status CheckStep(bool done, std::string_view step) {
  const char* const reason = ERR_reason_error_string(ERR_get_error());
  ERR_clear_error();
  return done ? absl::OkStatus()
              : Internal(fmt::format("x509: failed to {}: {}", step,
                                     reason != nullptr ? reason : "unknown reason"));
}

// Returns a certificate for `key` that has a random serial number, but no names or extensions yet.
StatusOr<Certificate> BlankCertificate(EVP_PKEY* key, Validity validity) {
  Certificate out(X509_new(), X509_free);
  const std::unique_ptr<BIGNUM, decltype(&BN_free)> serial(BN_new(), BN_free);
  MS_RETURN_IF_ERROR(CheckStep(
      out != nullptr && serial != nullptr && X509_set_version(out.get(), X509_VERSION_3) == 1 &&
          BN_rand(serial.get(), kSerialBits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
          BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(out.get())) != nullptr &&
          ASN1_TIME_set(X509_getm_notBefore(out.get()), validity.begin) != nullptr &&
          ASN1_TIME_set(X509_getm_notAfter(out.get()), validity.end) != nullptr &&
          X509_set_pubkey(out.get(), key) == 1,
      "create a certificate"));
  return out;
}

// Adds the extension `nid` to `subject`, unless `value` is empty. `value` has OpenSSL's syntax.
Status AddExtension(X509* subject, X509* issuer, int nid, const std::string& value) {
  if (value.empty()) {
    return absl::OkStatus();
  }
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, subject, nullptr, nullptr, 0);
  const std::unique_ptr<X509_EXTENSION, decltype(&X509_EXTENSION_free)> extension(
      X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str()), X509_EXTENSION_free);
  return CheckStep(extension != nullptr && X509_add_ext(subject, extension.get(), -1) == 1,
                   "add the extension " + value);
}

// Adds the issuer's name and the key identifiers to `subject`, and signs it.
Status SignWith(const KeyPair& issuer, X509* subject) {
  X509* const authority = issuer.chain[0].get();
  MS_RETURN_IF_ERROR(CheckStep(X509_set_issuer_name(subject, X509_get_subject_name(authority)) == 1,
                               "set the issuer"));
  MS_RETURN_IF_ERROR(AddExtension(subject, authority, NID_subject_key_identifier, "hash"));
  MS_RETURN_IF_ERROR(AddExtension(subject, authority, NID_authority_key_identifier,
                                  subject == authority ? "" : "keyid,issuer"));
  // Without a digest, OpenSSL uses the default for the type of key: SHA-256, or none for Ed25519.
  return CheckStep(X509_sign(subject, issuer.key.get(), nullptr) > 0, "sign the certificate");
}

std::string AlternativeNames(const std::vector<std::string>& hosts) {
  std::vector<std::string> names;
  for (const std::string& host : hosts) {
    const std::optional<std::string> address = CanonicalAddress(host);
    names.push_back(address ? "IP:" + *address : "DNS:" + host);
  }
  return Join(names, ",");
}

// Calls `write` with a memory buffer, and returns the bytes that it wrote.
template <class Write>
StatusOr<std::string> PemText(const Write& write) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> buffer(BIO_new(BIO_s_mem()), BIO_free);
  MS_RETURN_IF_ERROR(CheckStep(buffer != nullptr && write(buffer.get()) == 1, "encode PEM"));
  char* data = nullptr;
  const auto length = BIO_get_mem_data(buffer.get(), &data);
  return std::string(data, static_cast<size_t>(length));
}

}  // namespace

StatusOr<KeyPair> Issue(const CertificateRequest& request,
                        Validity validity,
                        const KeyPair* issuer) {
  ERR_clear_error();
  KeyPair out;
  out.key.reset(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", request.curve.c_str()), EVP_PKEY_free);
  MS_RETURN_IF_ERROR(CheckStep(out.key != nullptr, "generate a key"));
  MS_ASSIGN_OR_RETURN(out.chain.emplace_back(), BlankCertificate(out.key.get(), validity));
  X509* const subject = out.chain[0].get();
  for (const auto& [field, value] : request.subject) {
    MS_RETURN_IF_ERROR(CheckStep(
        X509_NAME_add_entry_by_txt(X509_get_subject_name(subject), field.c_str(), MBSTRING_UTF8,
                                   reinterpret_cast<const unsigned char*>(value.c_str()), -1, -1,
                                   0) == 1,
        fmt::format("set {} to \"{}\"", field, value)));
  }
  const bool is_authority = issuer == nullptr;
  const std::pair<int, std::string> extensions[] = {
      {NID_basic_constraints, is_authority ? "critical,CA:TRUE" : "critical,CA:FALSE"},
      {NID_key_usage, is_authority ? "critical,digitalSignature,keyCertSign,cRLSign"
                                   : "critical,digitalSignature"},
      {NID_ext_key_usage, request.usages},
      {NID_subject_alt_name, AlternativeNames(request.hosts)}};
  for (const auto& [nid, value] : extensions) {
    MS_RETURN_IF_ERROR(AddExtension(subject, subject, nid, value));
  }
  MS_RETURN_IF_ERROR(SignWith(is_authority ? out : *issuer, subject));
  return out;
}

StatusOr<KeyPair> Renew(const KeyPair& old, Validity validity, const KeyPair& issuer) {
  ERR_clear_error();
  KeyPair out{.chain = {}, .key = old.key};
  MS_ASSIGN_OR_RETURN(out.chain.emplace_back(), BlankCertificate(old.key.get(), validity));
  X509* const from = old.chain[0].get();
  X509* const to = out.chain[0].get();
  // The old certificate stays valid for the same key. A revocation list names only serial numbers,
  // so both must have the same one for a revocation to lock the key out.
  bool copied = X509_set_serialNumber(to, X509_get_serialNumber(from)) == 1 &&
                X509_set_subject_name(to, X509_get_subject_name(from)) == 1;
  for (const int nid :
       {NID_basic_constraints, NID_key_usage, NID_ext_key_usage, NID_subject_alt_name}) {
    const int at = X509_get_ext_by_NID(from, nid, -1);
    copied = copied && (at < 0 || X509_add_ext(to, X509_get_ext(from, at), -1) == 1);
  }
  MS_RETURN_IF_ERROR(CheckStep(copied, "copy the certificate"));
  MS_RETURN_IF_ERROR(SignWith(issuer, to));
  return out;
}

StatusOr<std::string> CertificatePem(const KeyPair& pair) {
  return PemText([&](BIO* to) { return PEM_write_bio_X509(to, pair.chain[0].get()); });
}

StatusOr<std::string> KeyPem(const KeyPair& pair) {
  return PemText([&](BIO* to) {
    return PEM_write_bio_PrivateKey(to, pair.key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  });
}

}  // namespace mainstay::x509
