#include "base/x509/verify.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>
#include <string_view>
#include <utility>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/mutex.h"
#include "base/common/sha256.h"
#include "base/common/time_text.h"
#include "base/x509/constraints.h"
#include "base/x509/names.h"

namespace mainstay::x509 {
namespace {

// Go gives up after it has considered this many issuers for one leaf.
constexpr int kAttemptsMax = 100;
// Go's TLS code refuses a handshake in which any certificate has a larger RSA key.
constexpr size_t kRsaBitsMax = 8192;
constexpr int kUnknownAuthority = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;

enum class Use : uint8_t { kServer, kClient, kEither };

Verdict Refusal(int error, std::string_view text) {
  return {error, fmt::format("tls: failed to verify certificate: x509: {}", text)};
}

// Checks what every certificate of a chain must satisfy by itself.
Verdict CheckAlone(const Fields& fields, std::optional<std::time_t> now) {
  const auto text = [](std::time_t time) {
    return FormatWallTime("%FT%TZ", std::chrono::seconds(time));
  };
  if (fields.has_unknown_critical_extension) {
    return Refusal(X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION, "unhandled critical extension");
  }
  if (!now || fields.valid.Contains(*now)) {
    return {};
  }
  const bool early = *now < fields.valid.begin;
  return Refusal(
      early ? X509_V_ERR_CERT_NOT_YET_VALID : X509_V_ERR_CERT_HAS_EXPIRED,
      fmt::format("certificate has expired or is not yet valid: current time {} is {} {}",
                  text(*now), early ? "before" : "after",
                  text(early ? fields.valid.begin : fields.valid.end)));
}

bool VerifySignature(const Fields& issuer, const Fields& subject) {
  const SignatureScheme& scheme = subject.scheme;
  const auto data = [](const std::string& bytes) {
    return reinterpret_cast<const unsigned char*>(bytes.data());
  };
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> context(EVP_MD_CTX_new(),
                                                                        EVP_MD_CTX_free);
  EVP_PKEY* const key = X509_get0_pubkey(issuer.certificate);
  EVP_PKEY_CTX* settings = nullptr;
  bool ok = context != nullptr && key != nullptr &&
            EVP_DigestVerifyInit(context.get(), &settings, scheme.digest, nullptr, key) == 1;
  if (ok && scheme.pss) {
    ok = EVP_PKEY_CTX_set_rsa_padding(settings, RSA_PKCS1_PSS_PADDING) == 1 &&
         EVP_PKEY_CTX_set_rsa_pss_saltlen(settings, RSA_PSS_SALTLEN_DIGEST) == 1;
  }
  ok = ok && EVP_DigestVerify(context.get(), data(subject.signature), subject.signature.size(),
                              data(subject.signed_bytes), subject.signed_bytes.size()) == 1;
  ERR_clear_error();
  return ok;
}

// Remembers the signatures that have recently proved right, because a client presents the same
// certificates on each connection. That fact depends only on the key, the signed bytes and the
// signature. Dates, trust and revocation are not remembered. Thread-safe.
class RightSignatures {
 public:
  // Returns the result of VerifySignature().
  bool Verify(const Fields& issuer, const Fields& subject) {
    // The first two parts are DER elements, which state their lengths, so no other three parts have
    // the same concatenation. The signed bytes name the signature's algorithm.
    std::string digest = Sha256Of(issuer.public_key + subject.signed_bytes + subject.signature);
    const size_t slot = LoadLE<uint32_t>(digest.data()) % kSlots;
    if (MutexLock lock(mu_); digests_[slot] == digest) {
      return true;
    }
    if (!VerifySignature(issuer, subject)) {
      return false;
    }
    MutexLock lock(mu_);
    digests_[slot] = std::move(digest);
    return true;
  }

 private:
  static constexpr size_t kSlots = 1024;
  Mutex mu_;
  std::array<std::string, kSlots> digests_ ABSL_GUARDED_BY(mu_);
};

bool HasSigned(const Fields& issuer, const Fields& subject) {
  // It is never destroyed, because other threads may be in a handshake while the process exits.
  static auto* const right_signatures = new RightSignatures();
  return issuer.key_is_usable && issuer.key_type == subject.scheme.key_type &&
         right_signatures->Verify(issuer, subject);
}

bool IsSameCertificate(const Fields& a, const Fields& b) {
  return a.signature == b.signature && a.signed_bytes == b.signed_bytes;
}

bool HasSubject(const X509& certificate, std::string_view name) {
  const unsigned char* der = nullptr;
  size_t size = 0;
  return X509_NAME_get0_der(X509_get_subject_name(&certificate), &der, &size) == 1 &&
         name == std::string_view(reinterpret_cast<const char*>(der), size);
}

// Returns the system's CAs whose subject OpenSSL takes to be `name`.
std::vector<Certificate> SystemAuthorities(X509_STORE* system, const X509_NAME* name) {
  const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> lookup(X509_STORE_CTX_new(),
                                                                               X509_STORE_CTX_free);
  MS_CHECK(lookup != nullptr && X509_STORE_CTX_init(lookup.get(), system, nullptr, nullptr) == 1);
  STACK_OF(X509)* const found = X509_STORE_CTX_get1_certs(lookup.get(), name);
  std::vector<Certificate> out;
  for (int i = 0; i < sk_X509_num(found); ++i) {
    out.emplace_back(sk_X509_value(found, i), X509_free);
  }
  sk_X509_free(found);
  ERR_clear_error();
  return out;
}

// Searches for a valid chain from a leaf to a trust anchor.
//
// Any certificate whose subject is the issuer's name may be the issuer. Key identifiers only decide
// which is tried first, because a CA that is renewed with the same key may get another identifier.
//
// Go verifies signatures on its way up from the leaf, and so computes with keys that a stranger has
// chosen to be slow. This search first verifies signatures downward from the anchors, with keys
// that a trusted key has signed. It then walks up in Go's order and counts its attempts as Go does,
// but only looks up the signatures.
class ChainSearch {
 public:
  // `presented` starts with the leaf. The arguments must outlive the search.
  ChainSearch(const Policy& policy,
              std::span<const Fields> presented,
              Use use,
              std::optional<std::time_t> now)
      : policy_(policy), leaf_(presented[0]), use_(use), now_(now) {
    std::set<std::pair<std::string_view, std::string_view>> seen;
    for (const Fields& fields : presented.subspan(1)) {
      if (seen.emplace(fields.signature, fields.signed_bytes).second) {
        intermediates_[fields.subject].push_back(&fields);
      }
    }
  }

  Verdict Run() {
    if (Verdict alone = CheckAlone(leaf_, now_); !alone.ok()) {
      return alone;
    }
    path_ = {&leaf_};
    const auto is_leaf = [this](const Fields* anchor) { return IsSameCertificate(*anchor, leaf_); };
    if (std::ranges::any_of(Anchors(leaf_.subject, X509_get_subject_name(leaf_.certificate)),
                            is_leaf)) {
      return CheckPath();
    }
    CollectIssuers(leaf_);
    for (const Fields& anchor : anchors_) {
      FindCertificatesSignedBy(anchor);
    }
    const bool weak = leaf_.scheme.key_type == KeyType::kOther;
    verdict_ =
        Refusal(kUnknownAuthority,
                fmt::format("certificate signed by unknown authority{}",
                            weak ? " (its signature algorithm is insecure or unknown)" : ""));
    if (signer_.contains(&leaf_)) {
      ExtendPath();
    }
    return verdict_;
  }

 private:
  using List = std::vector<const Fields*>;

  // Returns the trust anchors with the subject `name`, which is `decoded` in OpenSSL's form.
  const List& Anchors(std::string_view name, const X509_NAME* decoded) {
    const auto [entry, is_new] = anchors_by_name_.try_emplace(name);
    if (!is_new) {
      return entry->second;
    }
    // The store keeps the system's certificates alive.
    const std::vector<Certificate> system = policy_.system != nullptr
                                                ? SystemAuthorities(policy_.system.get(), decoded)
                                                : std::vector<Certificate>();
    for (const Certificate& authority : system.empty() ? policy_.authorities : system) {
      if (!HasSubject(*authority, name)) {
        continue;
      }
      // Trust() has parsed a CA file already. Go also skips a malformed CA of the system.
      if (StatusOr<Fields> fields = Parse(*authority); fields.ok()) {
        entry->second.push_back(&anchors_.emplace_back(*std::move(fields)));
      }
    }
    return entry->second;
  }

  // Returns `candidates` for the issuer of `subject`, with matching key identifiers first and
  // contradicting ones last.
  static List ByLikelihood(List candidates, const Fields& subject) {
    std::ranges::stable_sort(candidates, {}, [&subject](const Fields* issuer) {
      const bool one_lacks_id = issuer->key_id.empty() || subject.issuer_key_id.empty();
      return issuer->key_id == subject.issuer_key_id ? 0 : one_lacks_id ? 1 : 2;
    });
    return candidates;
  }

  // Records `subject` and all certificates that the names of its issuers lead to. The other
  // certificates cannot be part of a chain, so their signatures are never verified.
  void CollectIssuers(const Fields& subject) {
    List& siblings = by_issuer_[subject.issuer];
    siblings.push_back(&subject);
    if (siblings.size() == 1 && by_issuer_.size() <= kAttemptsMax) {
      Anchors(subject.issuer, X509_get_issuer_name(subject.certificate));
      for (const Fields* issuer : ByLikelihood(intermediates_[subject.issuer], subject)) {
        CollectIssuers(*issuer);
      }
    }
  }

  // Records which certificates `issuer` has signed, directly or through others.
  void FindCertificatesSignedBy(const Fields& issuer) {
    if (!tried_keys_.emplace(issuer.subject, issuer.public_key).second) {
      return;
    }
    int attempts = 0;
    for (const Fields* subject : by_issuer_[issuer.subject]) {
      if (!signer_.contains(subject) && ++attempts <= kAttemptsMax && HasSigned(issuer, *subject)) {
        signer_[subject] = issuer.public_key;
        FindCertificatesSignedBy(*subject);
      }
    }
  }

  // Returns true if Go would go on from `subject` to `issuer` as far as the signature is concerned.
  // If no trusted key has signed either, the signature is unknown, and taken to be right. Such a
  // path never reaches an anchor, and only uses up attempts.
  bool MayHaveSigned(const Fields& issuer, bool is_anchor, const Fields& subject) const {
    const auto signer = signer_.find(&subject);
    return signer != signer_.end() ? signer->second == issuer.public_key
                                   : !is_anchor && !signer_.contains(&issuer);
  }

  // Returns true if the path already has a certificate with the subject, the key and the
  // alternative names of `issuer`. A namesake that differs in having such names ends the look.
  bool WouldLoop(const Fields& issuer) const {
    for (const Fields* link : path_) {
      const bool same_holder =
          link->subject == issuer.subject && link->public_key == issuer.public_key;
      if (same_holder && link->encoded_names == issuer.encoded_names) {
        return true;
      }
      if (same_holder && link->encoded_names.has_value() != issuer.encoded_names.has_value()) {
        return false;
      }
    }
    return false;
  }

  // Checks whether `issuer` may follow the path so far.
  Verdict CheckIssuer(const Fields& issuer, bool is_anchor) const {
    // A certificate before version 3 cannot say that it is a CA, so only the CA file can.
    const bool is_ca = issuer.is_ca || (is_anchor && issuer.version < 3);
    if (!is_ca || !issuer.key_may_sign_certificates) {
      return Refusal(X509_V_ERR_INVALID_CA,
                     "certificate is not authorized to sign other certificates");
    }
    if (issuer.intermediates_max >= 0 && std::ssize(path_) - 1 > issuer.intermediates_max) {
      return Refusal(X509_V_ERR_PATH_LENGTH_EXCEEDED,
                     "too many intermediates for path length constraint");
    }
    return CheckAlone(issuer, now_);
  }

  // Tries every issuer for the end of the path. Returns true if the search is over.
  bool ExtendPath() {
    const Fields& subject = *path_.back();
    for (const bool is_anchor : {true, false}) {
      const List& candidates = (is_anchor ? anchors_by_name_ : intermediates_)[subject.issuer];
      for (const Fields* issuer : ByLikelihood(candidates, subject)) {
        if (++attempts_ > kAttemptsMax) {
          verdict_ =
              Refusal(X509_V_ERR_CERT_CHAIN_TOO_LONG,
                      "signature check attempts limit reached while verifying certificate chain");
          return true;
        }
        if (MayHaveSigned(*issuer, is_anchor, subject) && !WouldLoop(*issuer) &&
            TryIssuer(*issuer, is_anchor)) {
          return true;
        }
      }
    }
    return false;
  }

  // Returns true if the search is over.
  bool TryIssuer(const Fields& issuer, bool is_anchor) {
    if (Verdict refusal = CheckIssuer(issuer, is_anchor); !refusal.ok()) {
      const bool is_genuine = is_anchor || signer_.contains(&issuer);
      if (is_genuine && verdict_.unknown_authority()) {
        refusal.reason += ", at the authority with " + Describe(*issuer.certificate);
        verdict_ = std::move(refusal);
      }
      return false;
    }
    path_.push_back(&issuer);
    if (is_anchor) {
      verdict_ = CheckPath();
    }
    const bool over = is_anchor ? verdict_.ok() : ExtendPath();
    path_.pop_back();
    return over;
  }

  // Checks the rules that concern a whole chain.
  Verdict CheckPath() const {
    const bool for_servers =
        use_ != Use::kClient && std::ranges::all_of(path_, &Fields::allows_server_use);
    const bool for_clients =
        use_ != Use::kServer && std::ranges::all_of(path_, &Fields::allows_client_use);
    if (!for_servers && !for_clients) {
      return Refusal(X509_V_ERR_INVALID_PURPOSE,
                     "certificate specifies an incompatible key usage for this purpose");
    }
    if (!SatisfiesPolicies(path_)) {
      return Refusal(X509_V_ERR_NO_EXPLICIT_POLICY, "no valid chains built: invalid policies");
    }
    if (const std::string name = BrokenNameConstraint(path_); !name.empty()) {
      return Refusal(
          X509_V_ERR_PERMITTED_VIOLATION,
          "a root or intermediate certificate is not authorized to sign for this name: " + name);
    }
    Verdict out;
    for (const Fields* link : path_) {
      out.valid = Overlap(out.valid, out.links.emplace_back(link->valid));
    }
    X509* const anchor = const_cast<X509*>(path_.back()->certificate);
    X509_up_ref(anchor);
    out.authority.reset(anchor, X509_free);
    return out;
  }

  const Policy& policy_;
  const Fields& leaf_;
  const Use use_;
  const std::optional<std::time_t> now_;
  std::deque<Fields> anchors_;  // The trust anchors that have been looked up.
  std::map<std::string_view, List> anchors_by_name_, intermediates_;  // By subject.
  std::map<std::string_view, List> by_issuer_;                        // See CollectIssuers().
  std::set<std::pair<std::string_view, std::string_view>> tried_keys_;
  // The key that has signed each certificate, if signatures lead from an anchor to that key.
  std::map<const Fields*, std::string_view> signer_;
  List path_;  // From the leaf upward.
  int attempts_ = 0;
  Verdict verdict_;
};

// Checks what Go demands of all certificates in a handshake, also of those that no chain needs.
StatusOr<std::vector<Fields>> ParsePresented(std::span<const Certificate> presented) {
  std::vector<Fields> out;
  for (const Certificate& certificate : presented) {
    MS_ASSIGN_OR_RETURN(Fields fields, Parse(*certificate));
    if (fields.rsa_bits > kRsaBitsMax) {
      return InvalidArgument(fmt::format("x509: RSA key larger than {} bits", kRsaBitsMax));
    }
    out.push_back(std::move(fields));
  }
  if (!out[0].key_is_usable) {
    return InvalidArgument("x509: the public key is too weak, or of an unsupported type");
  }
  return out;
}

Verdict Unparsable(const Status& status) {
  return {X509_V_ERR_CERT_REJECTED,
          fmt::format("tls: failed to parse certificate: {}", Message(status))};
}

Verdict CheckNames(const Policy& policy,
                   const Names& names,
                   const std::optional<std::string>& host) {
  if (host && !names.Cover(*host)) {
    std::vector<std::string> all = names.dns;
    all.insert(all.end(), names.addresses.begin(), names.addresses.end());
    return {X509_V_ERR_HOSTNAME_MISMATCH,
            fmt::format(
                "tls: failed to verify certificate: x509: certificate is valid for {}{}, not {}",
                all.empty() ? "no host" : "", fmt::join(all, ", "), *host)};
  }
  const auto allows = [](const std::vector<std::string>& list, auto matches) {
    return list.empty() || std::any_of(list.begin(), list.end(), matches);
  };
  if (!allows(policy.allowed_hosts, [&](const auto& name) { return names.Cover(name); }) ||
      !allows(policy.allowed_common_names,
              [&](const auto& name) { return name == names.common_name; })) {
    return {X509_V_ERR_CERT_REJECTED,
            "client certificate authentication failed: it has none of the allowed names"};
  }
  return {};
}

Verdict WithSubject(Verdict verdict, const X509& leaf) {
  if (!verdict.ok()) {
    verdict.reason += " (" + Describe(leaf) + ")";
  }
  return verdict;
}

}  // namespace

StatusOr<Policy> Trust(const File& authorities) {
  Policy out;
  if (!authorities.path.empty()) {
    MS_ASSIGN_OR_RETURN(out.authorities, ParseAuthorities(authorities));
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

bool IsSameAuthority(const X509& a, const X509& b) {
  const StatusOr<Fields> first = Parse(a), second = Parse(b);
  return first.ok() && second.ok() && first->subject == second->subject &&
         first->public_key == second->public_key;
}

bool Verdict::unknown_authority() const {
  return error == kUnknownAuthority;
}

Verdict CheckRevocation(const Policy& policy, std::span<const Certificate> chain) {
  for (const Certificate& certificate : chain) {
    const std::string serial = SerialText(*X509_get0_serialNumber(certificate.get()));
    if (policy.revoked_serials.contains(serial)) {
      return {X509_V_ERR_CERT_REVOKED, "transport: certificate serial " + serial + " revoked"};
    }
  }
  return {};
}

Verdict VerifyOwn(const Policy& policy,
                  std::span<const Certificate> chain,
                  std::optional<std::time_t> now) {
  MS_CHECK(!chain.empty());
  const StatusOr<std::vector<Fields>> fields = ParsePresented(chain);
  const Policy without_system{.authorities = policy.authorities};
  Verdict out = fields.ok() ? ChainSearch(without_system, *fields, Use::kEither, now).Run()
                            : Unparsable(fields.status());
  if (out.ok()) {
    const Verdict revocation = CheckRevocation(policy, chain);
    out.error = revocation.error;
    out.reason = revocation.reason;
  } else {
    // Without a chain, it is unknown which of the other certificates the other end needs.
    out.valid = ValidityOf(*chain[0]);
    for (const Certificate& link : chain) {
      out.links.push_back(ValidityOf(*link));
    }
  }
  return WithSubject(std::move(out), *chain[0]);
}

Verdict Verify(const Policy& policy,
               std::span<const Certificate> presented,
               const std::optional<std::string>& server_name,
               std::optional<std::time_t> now) {
  MS_CHECK(!presented.empty());
  const StatusOr<std::vector<Fields>> fields = ParsePresented(presented);
  if (!fields.ok()) {
    return WithSubject(Unparsable(fields.status()), *presented[0]);
  }
  const Verdict chain =
      ChainSearch(policy, *fields, server_name ? Use::kServer : Use::kClient, now).Run();
  Verdict out = chain.ok() ? CheckRevocation(policy, presented) : chain;
  if (out.ok()) {
    out = CheckNames(policy, NamesOf(fields->front()), server_name);
  }
  return out.ok() ? chain : WithSubject(std::move(out), *presented[0]);
}

}  // namespace mainstay::x509
