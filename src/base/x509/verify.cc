#include "base/x509/verify.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/check.h"
#include "base/common/time_text.h"
#include "base/x509/names.h"

namespace mainstay::x509 {
namespace {

// The minimum signature strength in bits that OpenSSL requires at kSecurityLevel.
constexpr int kSecurityBits = 80;

bool IsUnknownAuthority(int error) {
  return error == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT ||
         error == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
         error == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT ||
         error == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN ||
         error == X509_V_ERR_CERT_SIGNATURE_FAILURE;
}

struct FreeStack {
  void operator()(STACK_OF(X509) * stack) const { sk_X509_free(stack); }
};
// Returns an OpenSSL stack that points to `certificates` without owning them.
std::unique_ptr<STACK_OF(X509), FreeStack> StackOf(std::span<const Certificate> certificates) {
  std::unique_ptr<STACK_OF(X509), FreeStack> out(sk_X509_new_null());
  for (const Certificate& certificate : certificates) {
    MS_CHECK(sk_X509_push(out.get(), certificate.get()) > 0);
  }
  return out;
}

std::string TimeText(std::time_t time) {
  return FormatWallTime("%FT%TZ", std::chrono::seconds(time));
}

std::string ChainErrorText(int error, const X509& culprit, std::time_t now) {
  if (IsUnknownAuthority(error)) {
    return fmt::format("certificate signed by unknown authority: {}",
                       X509_verify_cert_error_string(error));
  }
  switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID: {
      const Period valid = ValidityOf(culprit);
      return fmt::format(
          "certificate has expired or is not yet valid: current time {} is {}", TimeText(now),
          now < valid.begin ? "before " + TimeText(valid.begin) : "after " + TimeText(valid.end));
    }
    case X509_V_ERR_INVALID_PURPOSE:
      return "certificate specifies an incompatible key usage for this purpose";
    default:
      return X509_verify_cert_error_string(error);
  }
}

// Searches for a valid chain from the presented leaf certificate to a trust anchor.
struct ChainSearch {
  const Policy& policy;
  const std::span<const Certificate> presented;
  const uint32_t usage;  // The acceptable extended key usages, as XKU_* flags.
  const std::time_t now;

  // Tries to verify the chain against each trusted CA certificate separately, and accepts the chain
  // if any attempt succeeds. Separate attempts are needed during a CA key rotation, when two
  // trusted certificates have the same subject. OpenSSL would try only the first of the two.
  Verdict Run() const {
    if (policy.authorities.empty()) {
      return Try(presented, {});
    }
    Verdict best = Refuse(X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, *presented[0]);
    for (const Certificate& anchor : policy.authorities) {
      const auto names_anchor = [&](const Certificate& child) {
        return X509_NAME_cmp(X509_get_issuer_name(child.get()),
                             X509_get_subject_name(anchor.get())) == 0;
      };
      const bool is_leaf = X509_cmp(anchor.get(), presented[0].get()) == 0;
      if (!is_leaf && std::none_of(presented.begin(), presented.end(), names_anchor)) {
        continue;
      }
      Verdict verdict = Try(is_leaf ? presented.first(1) : presented, {&anchor, 1});
      if (verdict.error == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT) {
        verdict = TryWithSameSubject(anchor);
      }
      if (verdict.ok()) {
        return verdict;
      }
      if (best.error == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
          best.error == X509_V_ERR_CERT_SIGNATURE_FAILURE) {
        best = std::move(verdict);
      }
    }
    return best;
  }

  Verdict Try(std::span<const Certificate> links, std::span<const Certificate> anchors) const {
    const auto untrusted = StackOf(links);
    const auto trusted = StackOf(anchors);
    const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> search(
        X509_STORE_CTX_new(), X509_STORE_CTX_free);
    MS_CHECK(X509_STORE_CTX_init(search.get(), policy.system.get(), links[0].get(),
                                 untrusted.get()) == 1);
    if (!anchors.empty()) {
      X509_STORE_CTX_set0_trusted_stack(search.get(), trusted.get());
    }
    X509_VERIFY_PARAM* const param = X509_STORE_CTX_get0_param(search.get());
    X509_VERIFY_PARAM_set_flags(param, X509_V_FLAG_PARTIAL_CHAIN);
    X509_VERIFY_PARAM_set_time(param, now);
    X509_VERIFY_PARAM_set_auth_level(param, kSecurityLevel);
    // Keep OpenSSL from checking the common name against a CA's DNS name constraints. In etcd, the
    // common name is a user name and not a host name.
    X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
    if (X509_verify_cert(search.get()) == 1) {
      return CheckChain(X509_STORE_CTX_get0_chain(search.get()));
    }
    ERR_clear_error();
    const X509* const culprit = X509_STORE_CTX_get_current_cert(search.get());
    return Refuse(std::max(X509_STORE_CTX_get_error(search.get()), X509_V_ERR_UNSPECIFIED),
                  *(culprit != nullptr ? culprit : links[0].get()));
  }

  // Verifies a leaf certificate that has the same subject as its CA certificate, `anchor`. If such
  // a leaf has no key identifier extension, OpenSSL mistakes it for self-signed and rejects the
  // chain. This function therefore checks the leaf's signature itself. It then lets OpenSSL verify
  // the leaf and the CA separately.
  //
  // A CA with name constraints is rejected, because OpenSSL enforces them only on a whole chain.
  Verdict TryWithSameSubject(const Certificate& anchor) const {
    X509* const leaf = presented[0].get();
    int bits = 0;
    if (X509_check_ca(anchor.get()) != 1 || X509_check_issued(anchor.get(), leaf) != X509_V_OK ||
        X509_get_ext_by_NID(anchor.get(), NID_name_constraints, -1) >= 0 ||
        X509_get_signature_info(leaf, nullptr, nullptr, &bits, nullptr) != 1 ||
        bits < kSecurityBits || X509_verify(leaf, X509_get0_pubkey(anchor.get())) != 1) {
      ERR_clear_error();
      return Refuse(X509_V_ERR_CERT_SIGNATURE_FAILURE, *leaf);
    }
    const Verdict issuer = Try({&anchor, 1}, {&anchor, 1});
    Verdict out = issuer.ok() ? Try(presented.first(1), presented.first(1)) : issuer;
    out.valid = Overlap(out.valid, issuer.valid);
    out.links.insert(out.links.end(), issuer.links.begin(), issuer.links.end());
    out.authority = anchor;
    return out;
  }

  // Checks each certificate in the chain by two rules of Go's crypto/x509, which replace OpenSSL's
  // purpose checks:
  // 1. If a certificate lists extended key usages, they must include `usage` or "any".
  // 2. An issuer's certificate must be marked as a CA, unless it is an X.509 v1 certificate.
  Verdict CheckChain(const STACK_OF(X509) * chain) const {
    Verdict out;
    for (int i = 0; i < sk_X509_num(chain); ++i) {
      X509* const link = sk_X509_value(chain, i);
      if ((X509_get_extended_key_usage(link) & (usage | XKU_ANYEKU)) == 0) {
        return Refuse(X509_V_ERR_INVALID_PURPOSE, *link);
      }
      if (i > 0 && (X509_get_extension_flags(link) & (EXFLAG_CA | EXFLAG_V1)) == 0) {
        return Refuse(X509_V_ERR_INVALID_CA, *link);
      }
      out.valid = Overlap(out.valid, out.links.emplace_back(ValidityOf(*link)));
    }
    X509* const anchor = sk_X509_value(chain, sk_X509_num(chain) - 1);
    X509_up_ref(anchor);
    out.authority.reset(anchor, X509_free);
    return out;
  }

  Verdict Refuse(int error, const X509& culprit) const {
    const bool is_leaf = X509_cmp(&culprit, presented[0].get()) == 0;
    return {error,
            "tls: failed to verify certificate: x509: " + ChainErrorText(error, culprit, now) +
                (is_leaf ? "" : ", at the authority with " + Describe(culprit))};
  }
};

Verdict CheckSerials(const Policy& policy, std::span<const Certificate> presented) {
  for (const Certificate& certificate : presented) {
    const ASN1_INTEGER& serial = *X509_get0_serialNumber(certificate.get());
    if (serial.type == V_ASN1_NEG_INTEGER) {
      return {X509_V_ERR_CERT_REJECTED, "x509: negative serial number"};
    }
    // As in etcd, a certificate counts as revoked if its serial number is on a revocation list,
    // regardless of which CA issued the certificate.
    if (const std::string text = SerialText(serial); policy.revoked_serials.contains(text)) {
      return {X509_V_ERR_CERT_REVOKED, "transport: certificate serial " + text + " revoked"};
    }
  }
  return {};
}

Verdict CheckNames(const Policy& policy, const X509& leaf, const std::optional<std::string>& host) {
  const StatusOr<Names> names = ReadNames(leaf);
  if (!names.ok()) {
    return {X509_V_ERR_CERT_REJECTED, std::string(Message(names.status()))};
  }
  if (host && !names->Cover(*host)) {
    std::vector<std::string> all = names->dns;
    all.insert(all.end(), names->addresses.begin(), names->addresses.end());
    return {X509_V_ERR_HOSTNAME_MISMATCH,
            fmt::format(
                "tls: failed to verify certificate: x509: certificate is valid for {}{}, not {}",
                all.empty() ? "no host" : "", fmt::join(all, ", "), *host)};
  }
  const auto allows = [](const std::vector<std::string>& list, auto matches) {
    return list.empty() || std::any_of(list.begin(), list.end(), matches);
  };
  if (!allows(policy.allowed_hosts, [&](const auto& name) { return names->Cover(name); }) ||
      !allows(policy.allowed_common_names,
              [&](const auto& name) { return name == names->common_name; })) {
    return {X509_V_ERR_CERT_REJECTED,
            "client certificate authentication failed: it has none of the allowed names"};
  }
  return {};
}

}  // namespace

StatusOr<Policy> Trust(const File& authorities) {
  Policy out;
  if (!authorities.path.empty()) {
    MS_ASSIGN_OR_RETURN(out.authorities, ParseCertificates(authorities));
    return out;
  }
  out.system.reset(X509_STORE_new(), X509_STORE_free);
  if (X509_STORE_set_default_paths(out.system.get()) != 1) {
    return Internal("x509: failed to load system roots");
  }
  return out;
}

Period ValidityOf(const X509& certificate) {
  const auto seconds = [](const ASN1_TIME* time) -> int64_t {
    std::tm parts{};
    return ASN1_TIME_to_tm(time, &parts) == 1 ? ::timegm(&parts) : 0;
  };
  return {seconds(X509_get0_notBefore(&certificate)), seconds(X509_get0_notAfter(&certificate))};
}

Period Overlap(Period a, Period b) {
  return {std::max(a.begin, b.begin), std::min(a.end, b.end)};
}

bool Verdict::unknown_authority() const {
  return IsUnknownAuthority(error);
}

Verdict VerifyOwn(const Policy& policy, std::span<const Certificate> chain, std::time_t now) {
  MS_CHECK(!chain.empty());
  const ChainSearch search{policy, chain, XKU_SSL_SERVER | XKU_SSL_CLIENT, now};
  Verdict out = policy.authorities.empty()
                    ? search.Refuse(X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, *chain[0])
                    : search.Run();
  if (out.ok()) {
    const Verdict serials = CheckSerials(policy, chain);
    out = {serials.error, serials.reason, out.valid, {}, out.links};
  } else {
    // Verification has failed. Compute the period in which all certificates of `chain` are valid,
    // because VerifyOwn() returns that period even on failure.
    //
    // An unknown CA can be harmless for this process's own certificate, because the other end may
    // trust different CAs. Expiry is never harmless, so report it in place of an unknown CA.
    Period valid;
    std::vector<Period> links;
    for (const Certificate& link : chain) {
      valid = Overlap(valid, links.emplace_back(ValidityOf(*link)));
      if (out.unknown_authority() && !valid.Contains(now)) {
        out = search.Refuse(X509_V_ERR_CERT_HAS_EXPIRED, *link);
      }
    }
    out.valid = valid;
    out.links = links;
  }
  if (!out.ok()) {
    out.reason += " (" + Describe(*chain[0]) + ")";
  }
  return out;
}

Verdict Verify(const Policy& policy,
               std::span<const Certificate> presented,
               const std::optional<std::string>& server_name,
               std::time_t now) {
  MS_CHECK(!presented.empty());
  const uint32_t usage = server_name ? XKU_SSL_SERVER : XKU_SSL_CLIENT;
  const Verdict chain = ChainSearch{policy, presented, usage, now}.Run();
  for (const Verdict& verdict :
       {chain, CheckSerials(policy, presented), CheckNames(policy, *presented[0], server_name)}) {
    if (!verdict.ok()) {
      return {verdict.error, verdict.reason + " (" + Describe(*presented[0]) + ")"};
    }
  }
  return chain;
}

}  // namespace mainstay::x509
