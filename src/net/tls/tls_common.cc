#include "net/tls/tls_common.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <string_view>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/x509/key_exchanges.h"
#include "base/x509/names.h"
#include "net/tls/ca_change.h"
#include "net/tls/tls_monitor.h"

namespace mainstay::net {

namespace {

// The maximum number of certificate chains that RecheckTls() verifies per second on one event loop.
// Verifying a chain takes up to half a millisecond with common key types, so this limit keeps the
// loop responsive.
constexpr int kRechecksPerTickMax = 500;
// The maximum total size of the intermediate certificates that are stored in a TLS session ticket.
// A limit is needed because OpenSSL fails the handshake if a ticket would exceed 64 KiB.
constexpr size_t kTicketChainBytesMax = 16 << 10;

struct CipherSuite {
  enum Use : uint8_t { kDefault, kOnRequest, kTls13, kBroken };
  std::string_view go, openssl;
  Use use;
};
// The cipher suites of Go's crypto/tls package, in Go's order of preference. --cipher-suites
// selects from this list but does not reorder it. TLS 1.3 suites are always enabled, and suites
// marked kBroken are never enabled.
constexpr CipherSuite kCipherSuites[] = {
    {"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256",
     CipherSuite::kDefault},
    {"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256", CipherSuite::kDefault},
    {"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384",
     CipherSuite::kDefault},
    {"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384", CipherSuite::kDefault},
    {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305",
     CipherSuite::kDefault},
    {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305",
     CipherSuite::kDefault},
    {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "ECDHE-ECDSA-CHACHA20-POLY1305",
     CipherSuite::kDefault},
    {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305", CipherSuite::kDefault},
    {"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "ECDHE-ECDSA-AES128-SHA", CipherSuite::kDefault},
    {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", "ECDHE-RSA-AES128-SHA", CipherSuite::kDefault},
    {"TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "ECDHE-ECDSA-AES256-SHA", CipherSuite::kDefault},
    {"TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", "ECDHE-RSA-AES256-SHA", CipherSuite::kDefault},
    {"TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256", CipherSuite::kOnRequest},
    {"TLS_RSA_WITH_AES_256_GCM_SHA384", "AES256-GCM-SHA384", CipherSuite::kOnRequest},
    {"TLS_RSA_WITH_AES_128_CBC_SHA", "AES128-SHA", CipherSuite::kOnRequest},
    {"TLS_RSA_WITH_AES_256_CBC_SHA", "AES256-SHA", CipherSuite::kOnRequest},
    {"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "ECDHE-ECDSA-AES128-SHA256",
     CipherSuite::kOnRequest},
    {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", "ECDHE-RSA-AES128-SHA256", CipherSuite::kOnRequest},
    {"TLS_RSA_WITH_AES_128_CBC_SHA256", "AES128-SHA256", CipherSuite::kOnRequest},
    {"TLS_AES_128_GCM_SHA256", "", CipherSuite::kTls13},
    {"TLS_AES_256_GCM_SHA384", "", CipherSuite::kTls13},
    {"TLS_CHACHA20_POLY1305_SHA256", "", CipherSuite::kTls13},
    {"TLS_RSA_WITH_RC4_128_SHA", "", CipherSuite::kBroken},
    {"TLS_RSA_WITH_3DES_EDE_CBC_SHA", "", CipherSuite::kBroken},
    {"TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "", CipherSuite::kBroken},
    {"TLS_ECDHE_RSA_WITH_RC4_128_SHA", "", CipherSuite::kBroken},
    {"TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "", CipherSuite::kBroken},
};

// Returns the OpenSSL cipher list for TLS 1.2. It is empty if `names` has no usable TLS 1.2 suite.
std::string CipherList(const std::vector<std::string>& names) {
  std::string out;
  for (const CipherSuite& suite : kCipherSuites) {
    const bool wanted = names.empty()
                            ? suite.use == CipherSuite::kDefault
                            : std::find(names.begin(), names.end(), suite.go) != names.end();
    if (wanted && suite.use == CipherSuite::kBroken) {
      MS_LOG(kWarn, "ignoring an insecure TLS cipher suite").Str("cipher-suite", suite.go);
    } else if (wanted && suite.use != CipherSuite::kTls13) {
      out += (out.empty() ? "" : ":") + std::string(suite.openssl);
    }
  }
  return out;
}

Status SetProtocol(SSL_CTX* ctx, const TlsOptions& options) {
  MS_RETURN_IF_ERROR(CheckCipherSuites(options.cipher_suites));
  const std::string ciphers = CipherList(options.cipher_suites);
  const int min =
      options.min_version == "TLS1.3" || ciphers.empty() ? TLS1_3_VERSION : TLS1_2_VERSION;
  const int max = options.max_version == "TLS1.2" ? TLS1_2_VERSION : TLS1_3_VERSION;
  if (min > max) {
    return InvalidArgument("tls: --cipher-suites has no suite for --tls-max-version TLS1.2");
  }
  SSL_CTX_set_min_proto_version(ctx, min);
  SSL_CTX_set_max_proto_version(ctx, max);
  if (!ciphers.empty() && SSL_CTX_set_cipher_list(ctx, ciphers.c_str()) != 1) {
    return InvalidArgument("tls: cipher suites: " + LastTlsError());
  }
  return absl::OkStatus();
}

// Translates OpenSSL's text for a TLS alert to Go's, for example "sslv3 alert bad certificate" to
// "bad certificate".
std::string GoAlertText(int alert, const std::string& text) {
  switch (alert) {
    case SSL_AD_UNKNOWN_CA:
      return "unknown certificate authority";
    case SSL_AD_CERTIFICATE_EXPIRED:
      return "expired certificate";
    case SSL_AD_CERTIFICATE_REVOKED:
      return "revoked certificate";
    case SSL_AD_PROTOCOL_VERSION:
      return "protocol version not supported";
    default:
      constexpr std::string_view kWord = " alert ";
      const size_t at = text.find(kWord);
      return at == std::string::npos ? text : text.substr(at + kWord.size());
  }
}

// Leaves it to the other end to judge the signatures and issuers of the chain that this process
// presents, as Go does. For example, a certificate file may end with an old CA that has a SHA-1
// signature and that nobody needs.
void AllowAnyOwnChain(SSL_CTX* ctx) {
  static const auto kDefaultCheck = SSL_CTX_get_security_callback(ctx);
  SSL_CTX_set_security_callback(ctx, [](const SSL* ssl, const SSL_CTX* context, int operation,
                                        int bits, int nid, void* other, void* data) {
    const bool about_issuer = operation == SSL_SECOP_CA_MD || operation == SSL_SECOP_CA_KEY;
    return about_issuer ? 1 : kDefaultCheck(ssl, context, operation, bits, nid, other, data);
  });
}

// Offers etcd's key exchanges, as far as this OpenSSL has them. If it rejects both lists, as a FIPS
// provider may, its own default stays in effect.
void OfferKeyExchanges(SSL_CTX* ctx, TlsFactory::Side side) {
  if (SSL_CTX_set1_groups_list(ctx, x509::kKeyExchanges) == 1) {
    return;
  }
  SSL_CTX_set1_groups_list(ctx, x509::kClassicalKeyExchanges);
  ERR_clear_error();
  static std::atomic<bool> has_logged = false;
  if (side == TlsFactory::Side::kServer && !has_logged.exchange(true)) {
    MS_LOG(kInfo, "TLS uses no post-quantum key exchange, because this OpenSSL has none")
        .Str("openssl-version", OpenSSL_version(OPENSSL_VERSION_STRING))
        .Str("advice", "to get them, use Mainstay's packages, or build it with OpenSSL 3.5");
  }
}

StatusOr<std::shared_ptr<SSL_CTX>> NewSslContext(TlsFactory::Side side) {
  ERR_clear_error();
  SSL_CTX* const ctx =
      SSL_CTX_new(side == TlsFactory::Side::kServer ? TLS_server_method() : TLS_client_method());
  if (ctx == nullptr) {
    return Internal("tls: " + LastTlsError());
  }
  SSL_CTX_set_security_level(ctx, x509::kSecurityLevel);
  AllowAnyOwnChain(ctx);
  OfferKeyExchanges(ctx, side);
  return std::shared_ptr<SSL_CTX>(ctx, SSL_CTX_free);
}

// Makes OpenSSL treat the key of `leaf` as fit for signing. Under TLS 1.2, OpenSSL refuses an ECDSA
// certificate whose key usage lacks digitalSignature, and has no setting for that. Go ignores the
// key usage of a leaf.
//
// OpenSSL decodes the extensions only once. This function sets the bit during that decoding and
// then restores it, so the certificate's bytes stay the same. It has no effect on a certificate
// that has been examined before. REQUIRES: No other thread uses `leaf`.
void AllowSigning(X509* leaf) {
  X509_EXTENSION* const usage = X509_get_ext(leaf, X509_get_ext_by_NID(leaf, NID_key_usage, -1));
  ASN1_OCTET_STRING* const der = usage != nullptr ? X509_EXTENSION_get_data(usage) : nullptr;
  constexpr int kBitsAt = 3;  // After the tag, the length and the number of unused bits.
  if (der == nullptr || der->length <= kBitsAt ||
      (der->data[kBitsAt] & KU_DIGITAL_SIGNATURE) != 0) {
    return;
  }
  const unsigned char original = der->data[kBitsAt];
  der->data[kBitsAt] |= KU_DIGITAL_SIGNATURE;
  X509_get_key_usage(leaf);
  der->data[kBitsAt] = original;
}

Status UsePair(SSL_CTX* ctx, const x509::KeyPair& pair, const std::string& cert_file) {
  const x509::Certificate leaf(X509_dup(pair.chain[0].get()), X509_free);
  if (leaf != nullptr) {
    AllowSigning(leaf.get());
  }
  bool ok = SSL_CTX_use_certificate(ctx, leaf.get()) == 1 &&
            SSL_CTX_use_PrivateKey(ctx, pair.key.get()) == 1;
  for (size_t i = 1; ok && i < pair.chain.size(); ++i) {
    ok = SSL_CTX_add1_chain_cert(ctx, pair.chain[i].get()) == 1;
  }
  return ok ? absl::OkStatus()
            : InvalidArgument(fmt::format("tls: {} ({})", LastTlsError(), cert_file));
}

// The data that the certificate callbacks and RecheckTls() need for one connection. The
// connection's SSL object owns it.
struct HandshakeState {
  std::shared_ptr<TlsFactory> factory;
  // The configuration against which the remote certificate was last verified.
  std::shared_ptr<const TlsFactory::Loaded> loaded;
  std::optional<std::string> server_name;
  std::string refusal = {};
  // The remote end's intermediate certificates, as concatenated DER.
  std::string intermediates = {};
  std::string issuer = {};  // See TrustedIssuer().

  std::time_t Now() const { return UnixSeconds(*factory->options().clock); }

  static int Slot() {
    constexpr auto kFree = [](void*, void* state, CRYPTO_EX_DATA*, int, long, void*) {
      delete static_cast<HandshakeState*>(state);
    };
    static const int slot = SSL_get_ex_new_index(0, nullptr, nullptr, nullptr, kFree);
    return slot;
  }
  static HandshakeState& Of(const SSL* ssl) {
    return *static_cast<HandshakeState*>(SSL_get_ex_data(ssl, Slot()));
  }
};

std::string EncodeDer(std::span<const x509::Certificate> certificates) {
  std::string out;
  for (const x509::Certificate& certificate : certificates) {
    unsigned char* der = nullptr;
    const int length = i2d_X509(certificate.get(), &der);
    MS_CHECK(length > 0);
    out.append(reinterpret_cast<const char*>(der), static_cast<size_t>(length));
    OPENSSL_free(der);
  }
  return out;
}

// Returns the certificate chain that the remote end of an established connection presented, leaf
// first.
std::vector<x509::Certificate> PresentedChain(const SSL* ssl) {
  std::vector<x509::Certificate> out;
  out.emplace_back(SSL_get1_peer_certificate(ssl), X509_free);
  const std::string& der = HandshakeState::Of(ssl).intermediates;
  const auto* at = reinterpret_cast<const unsigned char*>(der.data());
  for (const unsigned char* const end = at + der.size(); at < end;) {
    MS_CHECK(out.emplace_back(d2i_X509(nullptr, &at, end - at), X509_free) != nullptr);
  }
  return out;
}

// Returns the text that TrustedIssuer() describes. Its length fits in one byte.
std::string IssuerText(const X509& authority) {
  constexpr size_t kNameBytesMax = 64;
  unsigned char digest[EVP_MAX_MD_SIZE];
  MS_CHECK(X509_digest(&authority, EVP_sha256(), digest, nullptr) == 1);
  const StatusOr<x509::Names> names = x509::ReadNames(authority);
  return fmt::format("{:02X}:{:02X}:{:02X}:{:02X} {}", digest[0], digest[1], digest[2], digest[3],
                     names.ok() ? names->common_name.substr(0, kNameBytesMax) : "(unreadable)");
}

// The OpenSSL callback that verifies the remote end's certificate. It replaces OpenSSL's built-in
// verification.
//
// The callback also saves the chain's validity period, issuer and intermediates in the TLS
// session ticket. A client that resumes the session sends no certificates, and OpenSSL itself saves
// only the leaf. The server needs the saved data to notice that the chain has expired or is no
// longer trusted.
int VerifyOtherEnd(X509_STORE_CTX* store, void*) {
  auto* const ssl =
      static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  HandshakeState& state = HandshakeState::Of(ssl);
  // The certificates that the remote end sent, starting with the leaf.
  const STACK_OF(X509)* const sent = X509_STORE_CTX_get0_untrusted(store);
  std::vector<x509::Certificate> presented;
  for (int i = 0; i < sk_X509_num(sent); ++i) {
    X509_up_ref(presented.emplace_back(sk_X509_value(sent, i), X509_free).get());
  }
  const x509::Verdict verdict =
      x509::Verify(state.loaded->policy, presented, state.server_name, state.Now());
  state.refusal = verdict.reason;
  X509_STORE_CTX_set_error(store, verdict.error);
  if (!verdict.ok()) {
    return 0;
  }
  // This makes OpenSSL decode the leaf's extensions, so it must follow the verification. A crafted
  // list of CRL distribution points would take gigabytes.
  if (SSL_is_server(ssl) == 0) {
    AllowSigning(presented[0].get());
  }
  state.issuer = IssuerText(*verdict.authority);
  state.intermediates = EncodeDer(std::span(presented).subspan(1));
  if (state.intermediates.size() > kTicketChainBytesMax) {
    // Accept the certificate, but do not store its chain, which is too large for a session ticket.
    // CheckTicket() then refuses to resume this session.
    return 1;
  }
  const std::string data =
      std::string(reinterpret_cast<const char*>(&verdict.valid), sizeof verdict.valid) +
      static_cast<char>(state.issuer.size()) + state.issuer + state.intermediates;
  return SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), data.data(), data.size());
}

// The OpenSSL callback that decides whether a client may resume a TLS session from its ticket. If
// the client's certificate chain has expired, the callback forces a full handshake so that the
// client can present a new certificate.
SSL_TICKET_RETURN CheckTicket(
    SSL* ssl, SSL_SESSION* session, const unsigned char*, size_t, SSL_TICKET_STATUS status, void*) {
  void* data = nullptr;
  size_t size = 0;
  x509::Period valid;
  if ((status != SSL_TICKET_SUCCESS && status != SSL_TICKET_SUCCESS_RENEW) ||
      SSL_SESSION_get0_ticket_appdata(session, &data, &size) != 1 || size <= sizeof valid) {
    return SSL_TICKET_RETURN_IGNORE_RENEW;
  }
  std::memcpy(&valid, data, sizeof valid);
  HandshakeState& state = HandshakeState::Of(ssl);
  if (!valid.Contains(state.Now())) {
    return SSL_TICKET_RETURN_IGNORE_RENEW;
  }
  const std::string_view rest(static_cast<const char*>(data) + sizeof valid, size - sizeof valid);
  state.issuer = rest.substr(1, static_cast<uint8_t>(rest[0]));
  state.intermediates = rest.substr(1 + state.issuer.size());
  return SSL_TICKET_RETURN_USE_RENEW;
}

// The ALPN callback. It selects h2 if the client offers it. Otherwise the handshake continues
// without a negotiated protocol, as with Go's server.
int SelectAlpn(SSL*,
               const unsigned char** out,
               unsigned char* out_length,
               const unsigned char* in,
               unsigned in_length,
               void*) {
  for (unsigned at = 0; at < in_length; at += 1U + in[at]) {
    if (in[at] == 2 && at + 2 < in_length && in[at + 1] == 'h' && in[at + 2] == '2') {
      *out = in + at + 1;
      *out_length = 2;
      return SSL_TLSEXT_ERR_OK;
    }
  }
  return SSL_TLSEXT_ERR_NOACK;
}

// The ClientHello callback. As with Go's server, a TLS 1.3 client gets one session ticket, and none
// if it has not said that it can use one (section 4.2.9 of RFC 8446). Each ticket makes OpenSSL
// decode the client's certificate again.
int ChooseTicketCount(SSL* ssl, int*, void*) {
  const unsigned char* modes = nullptr;
  size_t size = 0;
  const bool can_resume =
      SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_psk_kex_modes, &modes, &size) == 1;
  SSL_set_num_tickets(ssl, can_resume ? 1 : 0);
  return SSL_CLIENT_HELLO_SUCCESS;
}

void RequireCertificate(SSL_CTX* ctx, const x509::Policy& policy) {
  SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  SSL_CTX_set_cert_verify_callback(ctx, VerifyOtherEnd, nullptr);
  // Make CheckTicket() decide whether a client may resume a TLS session. Then list the trusted CAs,
  // which the server names when it asks for a client certificate. Neither setting affects the
  // client side.
  SSL_CTX_set_session_ticket_cb(ctx, nullptr, CheckTicket, nullptr);
  for (const x509::Certificate& authority : policy.authorities) {
    MS_CHECK(SSL_CTX_add_client_CA(ctx, authority.get()) == 1);
  }
}

Status BuildContext(TlsFactory::Side side, const TlsOptions& options, TlsFactory::Loaded& loaded) {
  MS_ASSIGN_OR_RETURN(loaded.ctx, NewSslContext(side));
  SSL_CTX* const ctx = loaded.ctx.get();
  SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
  // Like Go, accept no compressed certificates. Their size would be known only after parsing.
  SSL_CTX_set_options(ctx, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
#endif
  SSL_CTX_set_mode(ctx, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                            SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  // Enable read-ahead, so that one recv() fetches all available TLS records. Without it, OpenSSL
  // calls recv() twice for each record.
  SSL_CTX_set_read_ahead(ctx, 1);
  // Turn off OpenSSL's session cache, so that TLS sessions can be resumed only with a ticket, as in
  // Go. A session resumed from the cache would skip CheckTicket(), which detects expired
  // certificates.
  SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
  if (side == TlsFactory::Side::kServer) {
    static constexpr unsigned char kSessionContext[] = "mainstay";
    SSL_CTX_set_session_id_context(ctx, kSessionContext, sizeof kSessionContext - 1);
    SSL_CTX_set_options(ctx, SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_alpn_select_cb(ctx, SelectAlpn, nullptr);
    SSL_CTX_set_client_hello_cb(ctx, ChooseTicketCount, nullptr);
  }
  MS_RETURN_IF_ERROR(SetProtocol(ctx, options));
  if (!loaded.pair.chain.empty()) {
    MS_RETURN_IF_ERROR(UsePair(ctx, loaded.pair, loaded.cert.path));
  }
  if (options.client_auth) {
    RequireCertificate(ctx, loaded.policy);
  }
  return absl::OkStatus();
}

}  // namespace

std::time_t UnixSeconds(const Clock& clock) {
  return std::chrono::floor<std::chrono::seconds>(clock.WallNow()).count();
}

Status TlsFactory::Open() {
  MS_RETURN_IF_ERROR(Load().status());
  if (options_.watch.monitor != nullptr) {
    options_.watch.monitor->Add(shared_from_this());
  }
  return absl::OkStatus();
}

Status TlsFactory::UpdatePair(const Contents& contents, Loaded& next) const {
  if (side_ == Side::kClient && options_.cert_file.empty()) {
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(contents.cert.status());
  MS_RETURN_IF_ERROR(contents.key.status());
  MS_ASSIGN_OR_RETURN(x509::KeyPair pair, x509::ParseKeyPair(*contents.cert, *contents.key));
  // Try the key pair on a temporary SSL_CTX before accepting it, because OpenSSL can reject a
  // well-formed pair, for example if the key is too weak.
  MS_ASSIGN_OR_RETURN(const std::shared_ptr<SSL_CTX> trial, NewSslContext(side_));
  MS_RETURN_IF_ERROR(UsePair(trial.get(), pair, options_.cert_file));
  next.cert = *contents.cert;
  next.key = *contents.key;
  next.pair = std::move(pair);
  return absl::OkStatus();
}

Status TlsFactory::UpdateListedAuthorities(const StatusOr<x509::File>& file, Loaded& next) const {
  MS_RETURN_IF_ERROR(file.status());
  const bool at_startup = next.ctx == nullptr;
  if (!at_startup && next.authorities == *file) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(x509::Policy trusted, x509::Trust(*file));
  // etcd starts with a damaged block. Later, such a block means that the file is being written.
  if (const Status complete = x509::CheckPemIsComplete(*file); !complete.ok()) {
    if (!at_startup) {
      return complete;
    }
    MS_LOG(kWarn, "ignoring a part of the CA file").Error(Message(complete));
  }
  next.authorities = *file;
  next.listed = std::move(trusted.authorities);
  next.policy.system = std::move(trusted.system);
  return absl::OkStatus();
}

Status TlsFactory::AdoptAuthorities(std::time_t now, Loaded& next) const {
  if (!next.keeps_previous_authorities()) {
    return absl::OkStatus();
  }
  const Status safe = CheckCaChange(next.adopted, next.listed, next.pair.chain, now);
  std::vector<x509::Certificate> trusted = next.listed;
  if (safe.ok()) {
    next.adopted = next.listed;
  } else {
    trusted.insert(trusted.end(), next.adopted.begin(), next.adopted.end());
  }
  if (trusted != next.policy.authorities) {
    next.policy.authorities = std::move(trusted);
    ++next.trust_version;
  }
  return safe;
}

Status TlsFactory::UpdatePolicy(const Contents& contents, Loaded& next) const {
  if (!options_.client_auth) {
    return absl::OkStatus();
  }
  next.policy.allowed_hosts = options_.allowed_names;
  next.policy.allowed_common_names = options_.allowed_common_names;
  const auto update_revoked = [&]() -> Status {
    MS_RETURN_IF_ERROR(contents.revoked.status());
    if (next.revoked != *contents.revoked) {
      MS_ASSIGN_OR_RETURN(next.policy.revoked_serials,
                          x509::ParseRevokedSerials(*contents.revoked));
      next.revoked = *contents.revoked;
      ++next.trust_version;
    }
    return absl::OkStatus();
  };
  Status status = UpdateListedAuthorities(contents.authorities, next);
  status.Update(update_revoked());
  return status;
}

void TlsFactory::ReportReload(const Status& files, const Status& adoption) {
  reload_failed_.store(!files.ok() || !adoption.ok());
  if (!adoption.ok()) {
    MS_LOG(kError,
           "the new CA file would cut off working certificates; the previous CAs stay trusted")
        .Str("role", options_.watch.role)
        .Str("ca-file", options_.ca_file)
        .Error(Message(adoption))
        .Str("advice",
             "put the previous CAs back into the file until all certificates are replaced; a "
             "restart would trust only the file; see docs/tls.md#rotate-the-ca");
  }
  if (files.ok() && adoption.ok()) {
    MS_LOG(kInfo, "reloaded the TLS files")
        .Str("role", options_.watch.role)
        .Str("cert-file", options_.cert_file);
  } else if (!files.ok()) {
    MS_LOG(kWarn, "failed to reload a TLS file; its last good version stays in use")
        .Str("role", options_.watch.role)
        .Error(Message(files))
        .Str("advice", "repair the file; the process cannot restart with it");
  }
}

StatusOr<std::shared_ptr<const TlsFactory::Loaded>> TlsFactory::Load() {
  MutexLock lock(load_mu_);
  // Detect changes by reading the files and comparing their contents. Comparing sizes and
  // timestamps is not enough, because both can stay the same when a file is replaced.
  Contents contents{x509::ReadFile(options_.cert_file), x509::ReadFile(options_.key_file),
                    x509::ReadFile(options_.ca_file), x509::ReadFile(options_.crl_file)};
  const std::time_t now = UnixSeconds(*options_.clock);
  const bool unchanged = loaded_ != nullptr && contents == last_read_;
  // A new CA that is not valid yet can take full effect later, without a change of the files.
  if (unchanged && (!loaded_->keeps_previous_authorities() || now == last_judged_)) {
    return loaded_;
  }
  last_judged_ = now;
  const auto next = std::make_shared<Loaded>(loaded_ != nullptr ? *loaded_ : Loaded());
  Status status = UpdatePair(contents, *next);
  status.Update(UpdatePolicy(contents, *next));
  const Status adoption = AdoptAuthorities(now, *next);
  if (loaded_ == nullptr) {
    MS_RETURN_IF_ERROR(status);
    MS_RETURN_IF_ERROR(BuildContext(side_, options_, *next));
    loaded_ = next;
  } else {
    if (next->cert != loaded_->cert || next->key != loaded_->key ||
        next->trust_version != loaded_->trust_version) {
      if (const Status built = BuildContext(side_, options_, *next); !built.ok()) {
        ReportReload(built);
        // Keep the old configuration. last_read_ is not updated, so the next call tries the new
        // files again.
        return loaded_;
      }
      loaded_ = next;
    }
    if (!unchanged || adoption.ok()) {
      ReportReload(status, adoption);
    }
  }
  last_read_ = std::move(contents);
  return loaded_;
}

void TlsFactory::Enforce(std::shared_ptr<const Loaded> loaded) {
  MutexLock lock(mu_);
  enforced_ = std::move(loaded);
}

std::shared_ptr<const TlsFactory::Loaded> TlsFactory::enforced() const {
  MutexLock lock(mu_);
  return enforced_;
}

StatusOr<SSL*> TlsFactory::NewSsl(std::optional<std::string> server_name) {
  MS_CHECK(server_name.has_value() == (side_ == Side::kClient));
  MS_ASSIGN_OR_RETURN(std::shared_ptr<const Loaded> loaded, Load());
  SSL* const ssl = SSL_new(loaded->ctx.get());
  if (ssl == nullptr) {
    return Internal("tls: " + LastTlsError());
  }
  auto* const state =
      new HandshakeState{shared_from_this(), std::move(loaded), std::move(server_name)};
  MS_CHECK(SSL_set_ex_data(ssl, HandshakeState::Slot(), state) == 1);
  return ssl;
}

std::string RecheckTls(const SSL* ssl, MonoTime tick) {
  HandshakeState& state = HandshakeState::Of(ssl);
  if (!state.factory->options().client_auth) {
    return {};
  }
  const std::shared_ptr<const TlsFactory::Loaded> enforced = state.factory->enforced();
  if (enforced == nullptr || enforced->trust_version <= state.loaded->trust_version) {
    return {};
  }
  static thread_local MonoTime counted_tick{};
  static thread_local int rechecks = 0;
  rechecks = std::exchange(counted_tick, tick) == tick ? rechecks + 1 : 1;
  if (rechecks > kRechecksPerTickMax) {
    return {};
  }
  state.loaded = enforced;
  // The dates do not count. Otherwise a routine update of the revocation list would close all
  // connections of a cluster whose certificates have expired, or whose clocks are wrong.
  const x509::Verdict verdict =
      x509::Verify(state.loaded->policy, PresentedChain(ssl), state.server_name, std::nullopt);
  if (!verdict.ok()) {
    ++state.factory->connections_closed();
  }
  return verdict.reason;
}

std::string TrustedIssuer(const SSL* ssl) {
  return HandshakeState::Of(ssl).issuer;
}

size_t SavedChainBytes(const SSL* ssl) {
  return HandshakeState::Of(ssl).intermediates.capacity();
}

std::string LastTlsError() {
  const char* const reason = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
  return reason != nullptr ? reason : "unknown error";
}

std::string TlsFailure(const SSL* ssl) {
  const int reason = ERR_SYSTEM_ERROR(ERR_peek_error()) ? 0 : ERR_GET_REASON(ERR_peek_error());
  const std::string text = LastTlsError();
  if (const std::string& refusal = HandshakeState::Of(ssl).refusal; !refusal.empty()) {
    return refusal;
  }
  if (const int alert = reason - SSL_AD_REASON_OFFSET; alert >= 0 && alert <= UINT8_MAX) {
    return "remote error: tls: " + GoAlertText(alert, text);
  }
  switch (reason) {
    case 0:
    case SSL_R_UNEXPECTED_EOF_WHILE_READING:
      return {};
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
      return "tls: client didn't provide a certificate";
    case SSL_R_NO_SHARED_CIPHER:
      return "tls: no cipher suite supported by both client and server";
    case SSL_R_UNSUPPORTED_PROTOCOL:
      return "tls: the other end offered only unsupported versions";
    case SSL_R_WRONG_VERSION_NUMBER:
      return "tls: first record does not look like a TLS handshake";
    default:
      return "tls: " + text;
  }
}

Status CheckCipherSuites(const std::vector<std::string>& names) {
  bool usable = names.empty();
  for (const std::string& name : names) {
    const auto* found = std::find_if(std::begin(kCipherSuites), std::end(kCipherSuites),
                                     [&](const CipherSuite& suite) { return suite.go == name; });
    if (found == std::end(kCipherSuites)) {
      return InvalidArgument(
          fmt::format("unexpected TLS cipher suite \"{}\"; expected Go's names, such as "
                      "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                      name));
    }
    usable = usable || found->use != CipherSuite::kBroken;
  }
  return usable
             ? absl::OkStatus()
             : InvalidArgument(fmt::format(
                   "--cipher-suites has only insecure cipher suites, which are not supported: {}",
                   fmt::join(names, ",")));
}

}  // namespace mainstay::net
