#include "net/tls_common.h"

#include <openssl/err.h>

#include <algorithm>
#include <cstring>
#include <string_view>

#include "fmt/format.h"
#include "fmt/ranges.h"

#include "common/check.h"
#include "common/log.h"
#include "x509/names.h"
#include "x509/verify.h"

namespace mainstay::net {

// One version of the files and what was made of it.
struct TlsFactory::Loaded {
  struct Files {
    x509::File cert, key, authorities;
    StatusOr<x509::File> revoked;
    bool operator==(const Files&) const = default;
  } files;
  x509::Policy policy;
  std::shared_ptr<SSL_CTX> ctx;
};

namespace {

struct CipherSuite {
  enum Use : uint8_t { kDefault, kOnRequest, kTls13, kBroken };
  std::string_view go, openssl;
  Use use;
};
// The suites that Go knows, in Go's order of preference. --cipher-suites selects from them but does
// not reorder them. Those of TLS 1.3 are always on; broken ones are never on.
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

// OpenSSL's list for TLS 1.2. It is empty if `names` has no usable suite of that version.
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

// OpenSSL's "sslv3 alert bad certificate" is Go's "bad certificate".
std::string AlertInGoWords(int alert, const std::string& text) {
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

std::time_t UnixSeconds(const Clock& clock) {
  return std::chrono::floor<std::chrono::seconds>(clock.WallNow()).count();
}

Status UsePair(SSL_CTX* ctx, const TlsFactory::Loaded::Files& files, const Clock& clock) {
  MS_ASSIGN_OR_RETURN(const x509::KeyPair pair, x509::ParseKeyPair(files.cert, files.key));
  bool ok = SSL_CTX_use_certificate(ctx, pair.chain[0].get()) == 1 &&
            SSL_CTX_use_PrivateKey(ctx, pair.key.get()) == 1;
  for (size_t i = 1; ok && i < pair.chain.size(); ++i) {
    ok = SSL_CTX_add1_chain_cert(ctx, pair.chain[i].get()) == 1;
  }
  if (!ok) {
    return InvalidArgument(fmt::format("tls: {} ({})", LastTlsError(), files.cert.path));
  }
  if (!x509::ValidityOf(*pair.chain[0]).Contains(UnixSeconds(clock))) {
    MS_LOG(kWarn, "this member's certificate has expired or is not yet valid")
        .Str("cert-file", files.cert.path)
        .Str("certificate", x509::Describe(*pair.chain[0]));
  }
  return absl::OkStatus();
}

// What the callbacks of one handshake need. The SSL object owns it.
struct HandshakeState {
  std::shared_ptr<const TlsFactory::Loaded> loaded;
  const Clock& clock;
  std::optional<std::string> server_name;
  std::string refusal;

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

// Replaces OpenSSL's verification, and stores in the session how long the verdict holds.
int VerifyOtherEnd(X509_STORE_CTX* store, void*) {
  auto* const ssl =
      static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  HandshakeState& state = HandshakeState::Of(ssl);
  const STACK_OF(X509)* const sent = X509_STORE_CTX_get0_untrusted(store);  // leaf first
  std::vector<x509::Certificate> presented;
  for (int i = 0; i < sk_X509_num(sent); ++i) {
    X509_up_ref(presented.emplace_back(sk_X509_value(sent, i), X509_free).get());
  }
  const x509::Verdict verdict =
      x509::Verify(state.loaded->policy, presented, state.server_name, UnixSeconds(state.clock));
  state.refusal = verdict.reason;
  X509_STORE_CTX_set_error(store, verdict.error);
  return verdict.ok() ? SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), &verdict.valid,
                                                        sizeof verdict.valid)
                      : 0;
}

// A ticket whose chain has expired leads to a full handshake, where the client may show a new one.
SSL_TICKET_RETURN CheckTicket(
    SSL* ssl, SSL_SESSION* session, const unsigned char*, size_t, SSL_TICKET_STATUS status, void*) {
  void* data = nullptr;
  size_t size = 0;
  x509::Period valid;
  if ((status != SSL_TICKET_SUCCESS && status != SSL_TICKET_SUCCESS_RENEW) ||
      SSL_SESSION_get0_ticket_appdata(session, &data, &size) != 1 || size != sizeof valid) {
    return SSL_TICKET_RETURN_IGNORE_RENEW;
  }
  std::memcpy(&valid, data, size);
  return valid.Contains(UnixSeconds(HandshakeState::Of(ssl).clock))
             ? SSL_TICKET_RETURN_USE_RENEW
             : SSL_TICKET_RETURN_IGNORE_RENEW;
}

// h2 if the client offers it. A client that offers only http/1.1 is served without a result, as
// Go's server does.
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

Status RequireCertificate(const TlsOptions& options, TlsFactory::Loaded& loaded) {
  x509::Policy& policy = loaded.policy;
  MS_ASSIGN_OR_RETURN(policy, x509::Trust(loaded.files.authorities));
  policy.allowed_hosts = options.allowed_names;
  policy.allowed_common_names = options.allowed_common_names;
  if (const StatusOr<x509::File>& file = loaded.files.revoked; !file.ok()) {
    policy.revoked_serials = file.status();
  } else if (!file->path.empty()) {
    policy.revoked_serials = x509::ParseRevokedSerials(*file);
  }
  if (!policy.revoked_serials.ok()) {
    MS_LOG(kWarn, "the revocation list cannot be read; every certificate is refused")
        .Error(Message(policy.revoked_serials.status()));
  }
  SSL_CTX* const ctx = loaded.ctx.get();
  SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  SSL_CTX_set_cert_verify_callback(ctx, VerifyOtherEnd, nullptr);
  // Only a server uses the following two settings.
  SSL_CTX_set_session_ticket_cb(ctx, nullptr, CheckTicket, nullptr);
  for (const x509::Certificate& authority : policy.authorities) {
    MS_CHECK(SSL_CTX_add_client_CA(ctx, authority.get()) == 1);
  }
  return absl::OkStatus();
}

Status BuildContext(TlsFactory::Side side, const TlsOptions& options, TlsFactory::Loaded& loaded) {
  ERR_clear_error();
  const bool server = side == TlsFactory::Side::kServer;
  SSL_CTX* const ctx = SSL_CTX_new(server ? TLS_server_method() : TLS_client_method());
  if (ctx == nullptr) {
    return Internal("tls: " + LastTlsError());
  }
  loaded.ctx.reset(ctx, SSL_CTX_free);
  SSL_CTX_set_options(ctx, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
  SSL_CTX_set_mode(ctx, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                            SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  // One recv() takes all records that have arrived, instead of two calls for each.
  SSL_CTX_set_read_ahead(ctx, 1);
  // Sessions are resumed by ticket only, as in Go. A cached session would bypass CheckTicket().
  SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
  if (server) {
    static constexpr unsigned char kSessionContext[] = "mainstay";
    SSL_CTX_set_session_id_context(ctx, kSessionContext, sizeof kSessionContext - 1);
    SSL_CTX_set_options(ctx, SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_alpn_select_cb(ctx, SelectAlpn, nullptr);
  }
  MS_RETURN_IF_ERROR(SetProtocol(ctx, options));
  if (server || !options.cert_file.empty()) {
    MS_RETURN_IF_ERROR(UsePair(ctx, loaded.files, *options.clock));
  }
  return options.client_auth ? RequireCertificate(options, loaded) : absl::OkStatus();
}

}  // namespace

StatusOr<std::shared_ptr<const TlsFactory::Loaded>> TlsFactory::Load() {
  // Contents are compared, because size and time stamp can stay the same when a file is replaced.
  const auto fresh = std::make_shared<Loaded>();
  MS_ASSIGN_OR_RETURN(fresh->files.cert, x509::ReadFile(options_.cert_file));
  MS_ASSIGN_OR_RETURN(fresh->files.key, x509::ReadFile(options_.key_file));
  MS_ASSIGN_OR_RETURN(fresh->files.authorities, x509::ReadFile(options_.ca_file));
  fresh->files.revoked = x509::ReadFile(options_.crl_file);
  MutexLock lock(mu_);
  if (loaded_ == nullptr || loaded_->files != fresh->files) {
    MS_RETURN_IF_ERROR(BuildContext(side_, options_, *fresh));
    if (loaded_ != nullptr) {
      MS_LOG(kInfo, "loaded the certificate again").Str("cert-file", options_.cert_file);
    }
    loaded_ = fresh;
  }
  return loaded_;
}

StatusOr<SSL*> TlsFactory::NewSsl(std::optional<std::string> server_name) {
  MS_CHECK(server_name.has_value() == (side_ == Side::kClient));
  MS_ASSIGN_OR_RETURN(std::shared_ptr<const Loaded> loaded, Load());
  SSL* const ssl = SSL_new(loaded->ctx.get());
  if (ssl == nullptr) {
    return Internal("tls: " + LastTlsError());
  }
  auto* const state =
      new HandshakeState{std::move(loaded), *options_.clock, std::move(server_name), {}};
  MS_CHECK(SSL_set_ex_data(ssl, HandshakeState::Slot(), state) == 1);
  return ssl;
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
    return "remote error: tls: " + AlertInGoWords(alert, text);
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
      return InvalidArgument(fmt::format("unexpected TLS cipher suite \"{}\"", name));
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
