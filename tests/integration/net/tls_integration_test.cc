// Tests TLS listeners over loopback: which clients they accept, how they reload changed files, and
// how they time out stalled handshakes. The tests generate their own CAs, certificates and
// revocation lists, and advance the server's clock to trigger timeouts and expiry.
#include <gmock/gmock.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <future>
#include <list>

#include "base/common/go_text.h"
#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/x509/files.h"
#include "base/x509/names.h"
#include "net/tls/tls_memory.h"
#include "net/tls/tls_monitor.h"
#include "tests/integration/net/fixture.h"
#include "tests/support/authority.h"

namespace mainstay::net {
namespace {

using namespace std::string_literals;
using testing::Authority;
using testing::CertificateSpec;
using ::testing::HasSubstr;

// Captures the server log during its lifetime.
class TlsLog : public LogSink {
 public:
  TlsLog() { SetLogSink(this); }
  ~TlsLog() override { SetLogSink(nullptr); }
  void Write(LogLevel, std::string_view line) override {
    MutexLock lock(mu_);
    lines_.emplace_back(line);
  }
  void Flush() override {}
  bool HasLine(const std::string& regex) {
    MutexLock lock(mu_);
    return ::testing::Value(lines_, ::testing::Contains(::testing::ContainsRegex(regex)));
  }

 private:
  Mutex mu_;
  std::vector<std::string> lines_ ABSL_GUARDED_BY(mu_);
};

// OpenSSL's message callback. It counts the session tickets that arrive in the int at `count`.
void CountTickets(int, int, int type, const void* message, size_t, SSL*, void* count) {
  if (type == SSL3_RT_HANDSHAKE &&
      *static_cast<const unsigned char*>(message) == SSL3_MT_NEWSESSION_TICKET) {
    ++*static_cast<int*>(count);
  }
}

class TlsTest : public NetTest {
 protected:
  TlsTest() { Make("one"); }
  ~TlsTest() override {
    server = nullptr;  // Destroy the server first, because a handshake may still be using `tls`.
  }
  void Make(const std::string& host) {
    ASSERT_TRUE(WriteSelfSigned(dir + "/cert", dir + "/key", {host, "127.0.0.1"}, 1).ok());
  }
  void ServeTls(TlsOptions options) {
    options.cert_file = dir + "/cert";
    options.key_file = dir + "/key";
    options.clock = &clock;
    server = nullptr;
    auto made = NewTlsContext(options);
    ASSERT_TRUE(made.ok()) << made.status().ToString();
    tls = *std::move(made);
    Serve(server_options, {.address = {}, .tls = tls.get()});
  }
  struct Result {
    bool connected = false, resumed = false;
    std::shared_ptr<SSL_SESSION> session;
    std::string alpn, text, names, cipher;
    int version = 0, tickets = 0;
  };
  // Performs a TLS handshake and, unless ALPN selects HTTP/2, one request. If `own` is not empty,
  // the client presents the certificate `own`.cert from the test directory.
  Result RoundTrip(const std::string& alpn,
                   int version_max = 0,
                   const std::string& own = "",
                   SSL_SESSION* resume = nullptr) {
    Result out;
    Socket socket(port);
    SSL_CTX* ctx = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_max_proto_version(ctx, version_max);
    if (!own.empty()) {
      const std::string base = dir + "/" + own;
      EXPECT_EQ(SSL_CTX_use_certificate_chain_file(ctx, (base + ".cert").c_str()), 1);
      EXPECT_EQ(SSL_CTX_use_PrivateKey_file(ctx, (base + ".key").c_str(), SSL_FILETYPE_PEM), 1);
    }
    SSL* ssl = SSL_new(ctx);
    SSL_set_options(ssl, client_options);
    SSL_set_session(ssl, resume);
    SSL_set_msg_callback_arg(ssl, &out.tickets);
    SSL_set_msg_callback(ssl, CountTickets);
    if (!alpn.empty()) {
      SSL_set_alpn_protos(ssl, reinterpret_cast<const unsigned char*>(alpn.data()),
                          static_cast<unsigned>(alpn.size()));
    }
    SSL_set_fd(ssl, socket.fd());
    out.connected = SSL_connect(ssl) == 1;
    if (out.connected) {
      const unsigned char* chosen = nullptr;
      unsigned n = 0;
      SSL_get0_alpn_selected(ssl, &chosen, &n);
      out.alpn.assign(reinterpret_cast<const char*>(chosen), n);
      out.version = SSL_version(ssl);
      X509* leaf = SSL_get0_peer_certificate(ssl);
      out.names = X509_check_host(leaf, "one", 3, 0, nullptr) == 1 ? "one" : "other";
      if (out.alpn.empty()) {
        const std::string_view request =
            "GET /tls HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        SSL_write(ssl, request.data(), static_cast<int>(request.size()));
        char buffer[4096];
        for (int got = 0; (got = SSL_read(ssl, buffer, sizeof buffer)) > 0;) {
          out.text.append(buffer, static_cast<size_t>(got));
        }
      }
      out.cipher = SSL_get_cipher_name(ssl);
      out.resumed = SSL_session_reused(ssl) == 1;
      out.session.reset(SSL_SESSION_dup(SSL_get_session(ssl)), SSL_SESSION_free);
    }
    SSL_free(ssl);
    SSL_CTX_free(ctx);
    return out;
  }
  TlsLog log;
  ServerOptions server_options{.loops = 1};
  uint64_t client_options = 0;
  std::unique_ptr<TlsContext> tls;
};

TEST_F(TlsTest, ServesHttp1WithoutAlpnAndHttp2WithIt) {
  ServeTls({});
  for (const std::string& alpn : {std::string(), std::string("\x08http/1.1")}) {
    const Result got = RoundTrip(alpn);
    EXPECT_TRUE(got.connected);
    EXPECT_EQ(got.alpn, "");
    EXPECT_NE(got.text.find("/tls"), std::string::npos);
  }
  EXPECT_EQ(RoundTrip("\x08http/1.1\x02h2").alpn, "h2");
}

// Regression test: a disconnected client once killed the server with SIGPIPE, which OpenSSL's
// write() call raised.
TEST_F(TlsTest, SurvivesAClientResetDuringAResponse) {
  ServeTls({});
  for (int round = 0; round < 20; ++round) {
    Socket socket(port);
    SSL_CTX* ctx = SSL_CTX_new(TLS_client_method());
    SSL* ssl = SSL_new(ctx);
    SSL_set_fd(ssl, socket.fd());
    ASSERT_EQ(SSL_connect(ssl), 1);
    const std::string_view request = "GET /big?50000000 HTTP/1.1\r\nHost: x\r\n\r\n";
    SSL_write(ssl, request.data(), static_cast<int>(request.size()));
    char first = 0;
    EXPECT_EQ(SSL_read(ssl, &first, 1), 1);
    SSL_set_quiet_shutdown(ssl, 1);
    SSL_free(ssl);
    SSL_CTX_free(ctx);
    const linger reset{1, 0};
    setsockopt(socket.fd(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
  }
  EXPECT_TRUE(RoundTrip("").connected);
}

TEST_F(TlsTest, SendsOneSessionTicket) {
  ServeTls({});
  EXPECT_EQ(RoundTrip("", TLS1_2_VERSION).tickets, 1);
  EXPECT_EQ(RoundTrip("", TLS1_3_VERSION).tickets, 1);
}

TEST_F(TlsTest, EnforcesTheMinimumVersion) {
  ServeTls({.min_version = "TLS1.3"});
  EXPECT_FALSE(RoundTrip("", TLS1_2_VERSION).connected);
  EXPECT_EQ(RoundTrip("", TLS1_3_VERSION).version, TLS1_3_VERSION);
}

// The fixture for tests of client certificates. Served() sends a whole request to find out whether
// the server accepts a client. A handshake alone would not show that, because a rejected client may
// see the error only at its first read.
class ClientCertTest : public TlsTest {
 protected:
  ClientCertTest() : authority(dir) {
    authority.Issue("alice", "alice", "DNS:alice.example,IP:10.0.0.1", 0x1234);
    authority.Issue("bob", "bob", "DNS:bob.example", 0x5678);
  }
  bool Served(const std::string& own) {
    const bool served = RoundTrip("", 0, own).text.find("/tls") != std::string::npos;
    EXPECT_EQ(RoundTrip("", TLS1_2_VERSION, own).text.find("/tls") != std::string::npos, served);
    return served;
  }
  // Connects with a client certificate that is issued from `spec`. Returns the common name that the
  // server saw, or "refused".
  std::string UserOf(const CertificateSpec& spec) {
    authority.Issue("it", spec);
    if (!Served("it")) {
      return "refused";
    }
    MutexLock lock(pages.mu);
    return pages.last_common_name;
  }
  std::string Subdirectory(const std::string& name) {
    std::filesystem::create_directory(dir + "/" + name);
    return dir + "/" + name;
  }
  // Concatenates `files` into the file "bundle" and returns its path.
  std::string Bundle(const std::vector<std::string>& files) {
    std::ofstream out(dir + "/bundle");
    for (const std::string& file : files) {
      out << std::ifstream(file).rdbuf();
    }
    return dir + "/bundle";
  }
  // Checks that the callback `change` invalidates TLS 1.2 and 1.3 sessions. Resuming a session must
  // succeed before the callback runs, and fail afterward.
  void ExpectEndsSessions(const std::string& own, const std::function<void()>& change) {
    std::vector<Result> saved;
    for (const int version : {TLS1_2_VERSION, TLS1_3_VERSION}) {
      Result got = RoundTrip("", version, own);
      for (int i = 0; i < 2; ++i) {
        got = RoundTrip("", version, own, got.session.get());
        EXPECT_THAT(got.text, HasSubstr("/tls"));
        EXPECT_TRUE(got.resumed || client_options == SSL_OP_NO_TICKET);
      }
      saved.push_back(got);
    }
    change();
    for (const Result& old : saved) {
      EXPECT_EQ(RoundTrip("", old.version, own, old.session.get()).text, "");
    }
  }
  Authority authority;
};

TEST_F(ClientCertTest, RequiresACertificateFromTheTrustedCa) {
  ServeTls({.ca_file = authority.ca_file(), .client_auth = true});
  EXPECT_TRUE(Served("alice"));
  EXPECT_TRUE(Served("bob"));
  EXPECT_FALSE(Served(""));
  EXPECT_FALSE(RoundTrip("", TLS1_2_VERSION).connected);
  // A certificate with the same name from another CA must be rejected.
  Authority stranger(Subdirectory("other"));
  stranger.Issue("alice", "alice", "DNS:alice.example", 0x1234);
  EXPECT_FALSE(Served("other/alice"));
  EXPECT_FALSE(RoundTrip("", TLS1_2_VERSION, "other/alice").connected);
}

TEST_F(ClientCertTest, AVerifiedSignatureCountsOnlyForItsCertificateAndItsCa) {
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_TRUE(Served("alice"));

  // Change one bit of the signature, and then one of the signed serial number.
  const auto pair =
      x509::ParseKeyPair(*x509::ReadFile(dir + "/alice.cert"), *x509::ReadFile(dir + "/alice.key"));
  ASSERT_TRUE(pair.ok());
  std::filesystem::copy_file(dir + "/alice.key", dir + "/changed.key");
  unsigned char* bytes = nullptr;
  const auto size = static_cast<size_t>(i2d_X509(pair->chain[0].get(), &bytes));
  const std::string der(reinterpret_cast<const char*>(bytes), size);
  OPENSSL_free(bytes);
  for (const size_t at : {size - 1, der.find("\x12\x34")}) {
    std::string changed = der;
    changed.at(at) ^= 1;
    std::ofstream(dir + "/changed.cert") << "-----BEGIN CERTIFICATE-----\n"
                                         << ToBase64(changed) << "\n-----END CERTIFICATE-----\n";
    EXPECT_FALSE(Served("changed"));
  }
  EXPECT_TRUE(log.HasLine("certificate signed by unknown authority"));

  const Authority namesake(Subdirectory("other"));
  ServeTls({.ca_file = namesake.ca_file()});
  EXPECT_FALSE(Served("alice"));
}

TEST_F(ClientCertTest, TrustedCaFileAloneRequiresACertificate) {
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_TRUE(Served("alice"));
  EXPECT_FALSE(Served(""));
}

TEST_F(ClientCertTest, AcceptsOnlyAllowedHostnames) {
  ServeTls({.ca_file = authority.ca_file(),
            .client_auth = true,
            .allowed_names = {"nobody.example", "alice.example"}});
  EXPECT_TRUE(Served("alice"));
  EXPECT_FALSE(Served("bob"));
}

TEST_F(ClientCertTest, AllowedHostnameMayBeAnIpAddress) {
  ServeTls({.ca_file = authority.ca_file(), .client_auth = true, .allowed_names = {"10.0.0.1"}});
  EXPECT_TRUE(Served("alice"));
  EXPECT_FALSE(Served("bob"));
}

TEST_F(ClientCertTest, AcceptsOnlyAllowedCommonNames) {
  ServeTls({.ca_file = authority.ca_file(),
            .client_auth = true,
            .allowed_common_names = {"carol", "bob"}});
  EXPECT_FALSE(Served("alice"));
  EXPECT_TRUE(Served("bob"));
}

TEST_F(ClientCertTest, ARevokedSerialIsRefusedAndTheListIsReadEachTime) {
  const std::string crl = authority.Revoke(0x1234);
  ServeTls({.ca_file = authority.ca_file(), .crl_file = crl, .client_auth = true});
  EXPECT_FALSE(Served("alice"));
  EXPECT_TRUE(Served("bob"));
  authority.Revoke(0x5678);
  EXPECT_TRUE(Served("alice"));
  EXPECT_FALSE(Served("bob"));
}

TEST_F(ClientCertTest, RevocationListsMayBeInPem) {
  const std::string crl = dir + "/lists.pem";
  for (const long serial : {0x1234, 0x9999}) {
    const std::string der = x509::ReadFile(authority.Revoke(serial))->bytes;
    BIO* const out = BIO_new_file(crl.c_str(), "a");
    PEM_write_bio(out, PEM_STRING_X509_CRL, "", reinterpret_cast<const unsigned char*>(der.data()),
                  static_cast<long>(der.size()));
    BIO_free(out);
  }
  ServeTls({.ca_file = authority.ca_file(), .crl_file = crl});
  EXPECT_FALSE(Served("alice"));
  EXPECT_TRUE(Served("bob"));
  EXPECT_EQ(UserOf({.serial = 0x9999}), "refused");
  std::filesystem::resize_file(crl, std::filesystem::file_size(crl) - 100);
  EXPECT_THAT(
      NewTlsContext({dir + "/cert", dir + "/key", authority.ca_file(), crl}).status().ToString(),
      HasSubstr("expected a revocation list in DER or PEM"));
}

// Tests TlsMonitor, the background task that watches the TLS files for changes and checks the
// server's own certificate. The tests run the task by calling Poll(), instead of on a thread.
class TlsMonitorTest : public ClientCertTest {
 protected:
  ~TlsMonitorTest() override { server = nullptr; }

  void ServeWatched(const std::string& ca_file, const std::string& crl_file = "") {
    ServeTls({.ca_file = ca_file, .crl_file = crl_file, .watch = {&monitor, "client"}});
  }
  void Poll(int times = 2) {
    for (int i = 0; i < times; ++i) {
      clock.Advance(seconds(1));
      EXPECT_TRUE(monitor.RunOnce());
    }
  }
  bool HasMetric(const std::string& name, int value) {
    return metrics.RenderText().find("\nmainstay_tls_" + name + "{role=\"client\"} " +
                                     std::to_string(value) + "\n") != std::string::npos;
  }
  // Installs `own`.cert and `own`.key as the server's certificate and key.
  void Present(const std::string& own) {
    for (const std::string part : {"cert", "key"}) {
      std::filesystem::copy_file(dir + "/" + own + "." + part, dir + "/" + part,
                                 std::filesystem::copy_options::overwrite_existing);
    }
  }

  // A long-lived client connection that authenticates with the certificate `base`.cert.
  struct OpenConnection {
    OpenConnection(int port, const std::string& base, SSL_SESSION* resume = nullptr)
        : socket(port), ssl(nullptr, SSL_free) {
      SSL_CTX* const ctx = SSL_CTX_new(TLS_client_method());
      EXPECT_EQ(SSL_CTX_use_certificate_chain_file(ctx, (base + ".cert").c_str()), 1);
      EXPECT_EQ(SSL_CTX_use_PrivateKey_file(ctx, (base + ".key").c_str(), SSL_FILETYPE_PEM), 1);
      ssl.reset(SSL_new(ctx));
      SSL_CTX_free(ctx);
      SSL_set_session(ssl.get(), resume);
      SSL_set_fd(ssl.get(), socket.fd());
      EXPECT_EQ(SSL_connect(ssl.get()), 1);
      EXPECT_EQ(SSL_session_reused(ssl.get()) == 1, resume != nullptr);
      EXPECT_TRUE(Works());
    }
    bool Works() {
      const std::string_view request = "GET /open HTTP/1.1\r\nHost: x\r\n\r\n";
      SSL_write(ssl.get(), request.data(), static_cast<int>(request.size()));
      std::string text;
      char buffer[4096];
      for (int got = 0; !text.ends_with("/open"); text.append(buffer, static_cast<size_t>(got))) {
        if (got = SSL_read(ssl.get(), buffer, sizeof buffer); got <= 0) {
          return false;
        }
      }
      return true;
    }
    Socket socket;
    std::unique_ptr<SSL, decltype(&SSL_free)> ssl;
  };
  void ExpectClosed(OpenConnection& connection) {
    clock.Advance(seconds(1));
    EXPECT_TRUE(Eventually([&] { return !connection.Works(); }));
  }
  // Waits until the event loop has run its periodic timeout check on all connections. The method
  // opens a silent connection and waits for the server to close it, which shows that the check has
  // run.
  void AwaitLoopTick(size_t open_connections) {
    Socket silent(port);
    ASSERT_TRUE(Eventually([&] { return server->connection_count() == open_connections + 1; }));
    clock.Advance(2 * ServerOptions().handshake_timeout);
    silent.Rest();
    ASSERT_FALSE(silent.timed_out());
  }

  MetricRegistry metrics;
  TlsMonitor monitor{clock, metrics};
};

// Tests what a client can make the server spend before its first request.
class HandshakeCostTest : public TlsMonitorTest {
 protected:
  static constexpr int64_t kHandshakeBytesMax = 2 << 20;
  HandshakeCostTest() { server_options.memory_bytes_max = 4 * kHandshakeBytesMax; }
  ~HandshakeCostTest() override { server = nullptr; }

  // Returns the memory that OpenSSL holds for the server's connections.
  int64_t ServerTlsBytes() {
    std::promise<int64_t> bytes;
    server->loops()[0]->Post([&bytes] { bytes.set_value(TlsBytesOfThread()); });
    return bytes.get_future().get();
  }
  // Appends 150 needless certificates to the chain of `own`.
  void Pad(const std::string& own) {
    std::ofstream chain(dir + "/" + own + ".cert", std::ios::app);
    for (int i = 0; i < 150; ++i) {
      chain << std::ifstream(dir + "/bob.cert").rdbuf();
    }
  }
  // Opens `count` connections that send `bytes` and nothing more.
  void Flood(int count, std::string_view bytes) {
    for (int i = 0; i < count; ++i) {
      flood.emplace_back(port).Send(bytes);
    }
  }

  ConnectionLimit few_slots{32};
  std::list<Socket> flood;
};

TEST_F(HandshakeCostTest, AnnouncedHellosTakeBoundedMemoryAndGiveWay) {
  ServeTls({.ca_file = authority.ca_file()});
  OpenConnection bob(port, dir + "/bob");
  const int64_t before = ServerTlsBytes();
  Flood(200, "\x16\x03\x01\x00\x04\x01\x01\xff\x00"s);
  // On a starved host, this client may itself be too slow, because it shares the flood's address.
  EXPECT_TRUE(Eventually([&] { return RoundTrip("", 0, "alice").text.ends_with("/tls"); }));
  EXPECT_LE(ServerTlsBytes() - before, kHandshakeBytesMax);
  EXPECT_TRUE(log.HasLine("closed an unfinished TLS handshake"));
  EXPECT_TRUE(bob.Works());
}

TEST_F(HandshakeCostTest, SilentConnectionsGiveUpTheirSlots) {
  server_options.connections = &few_slots;
  server_options.handshake_timeout = std::chrono::hours(1);
  ServeTls({.ca_file = authority.ca_file()});
  OpenConnection bob(port, dir + "/bob");
  Flood(static_cast<int>(few_slots.Available(ConnectionKind::kClient)), "");
  ASSERT_TRUE(Eventually([&] { return server->connection_count() == flood.size() + 1; }));
  EXPECT_TRUE(bob.Works());
  EXPECT_THAT(RoundTrip("", 0, "alice").text, HasSubstr("/tls"));
  EXPECT_TRUE(bob.Works());
}

TEST_F(HandshakeCostTest, APaddedChainIsAcceptedButNotKept) {
  Pad("alice");
  ServeTls({.ca_file = authority.ca_file()});
  const OpenConnection first(port, dir + "/alice");
  const int64_t before = ServerTlsBytes();
  const OpenConnection second(port, dir + "/alice");
  EXPECT_LT(ServerTlsBytes() - before, 64 << 10);
}

TEST_F(HandshakeCostTest, AFailedLongChainBrieflyPausesOnlyLongChains) {
  Authority stranger(Subdirectory("other"), nullptr, {{"other"}});
  stranger.Issue("eve", {});
  Pad("other/eve");
  Pad("alice");
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_EQ(RoundTrip("", 0, "other/eve").text, "");
  clock.Advance(seconds(-50));  // Keep the pause from ending while a starved host runs the test.
  EXPECT_EQ(RoundTrip("", 0, "alice").text, "");
  EXPECT_TRUE(Eventually([&] { return log.HasLine("large messages are paused"); }));
  EXPECT_TRUE(Served("bob"));
  clock.Advance(seconds(55));
  EXPECT_TRUE(Served("alice"));
}

TEST_F(HandshakeCostTest, AcceptsACertificateWithThousandsOfNames) {
  std::string names = "DNS:first.example";
  for (int i = 0; i < 3000; ++i) {
    names += ",DNS:node-" + std::to_string(i) + ".example";
  }
  authority.Issue("many", "many", names, 5);
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_TRUE(Served("many"));
}

TEST_F(HandshakeCostTest, AnnouncedHeaderFieldsCloseTheNewestConnections) {
  ServeTls({.ca_file = authority.ca_file()});
  OpenConnection bob(port, dir + "/bob");
  // After the preface and the settings, a HEADERS frame announces a value of 65,535 bytes.
  Flood(100,
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
        "\0\0\7\1\0\0\0\0\1\0\1x\x7f\x80\xff\x03"s);
  EXPECT_TRUE(Eventually([&] { return log.HasLine("hold incomplete input"); }));
  EXPECT_TRUE(Eventually([&] { return server->connection_count() < 50; }));
  EXPECT_TRUE(bob.Works());
}

TEST_F(TlsMonitorTest, AnOpenConnectionEndsWhenItsCertificateIsRevokedOrUntrusted) {
  Authority other(Subdirectory("other"), nullptr, {{"other"}});
  other.Issue("carol", {.serial = 7});
  ServeWatched(Bundle({authority.ca_file(), other.ca_file()}), authority.Revoke(99));
  OpenConnection alice(port, dir + "/alice"), bob(port, dir + "/bob"),
      carol(port, dir + "/other/carol");
  authority.Revoke(0x1234);
  Poll();
  ExpectClosed(alice);
  EXPECT_TRUE(log.HasLine("no longer trusted.*serial 1234 revoked"));
  EXPECT_TRUE(carol.Works());
  Bundle({authority.ca_file()});
  Poll();
  ExpectClosed(carol);
  EXPECT_TRUE(bob.Works());
  EXPECT_TRUE(HasMetric("connections_closed_total", 2));
}

TEST_F(TlsMonitorTest, AnExpiredCertificateKeepsItsConnectionUntilItIsRevoked) {
  authority.Issue("short", {.serial = 8, .end_s = 600});
  ServeWatched(authority.ca_file(), authority.Revoke(99));
  OpenConnection brief(port, dir + "/short"), alice(port, dir + "/alice");
  clock.Advance(seconds(600));
  authority.Revoke(0x1234);
  Poll();
  ExpectClosed(alice);
  AwaitLoopTick(/*open_connections=*/1);
  EXPECT_TRUE(brief.Works());
  authority.Revoke(8);
  Poll();
  ExpectClosed(brief);
}

TEST_F(TlsMonitorTest, TheOldCaStaysTrustedUntilTheServersOwnCertificateIsReplaced) {
  Authority next(Subdirectory("next"), nullptr, {{"next"}});
  next.Issue("carol", {});
  Present("bob");
  ServeWatched(Bundle({authority.ca_file(), next.ca_file()}));
  OpenConnection alice(port, dir + "/alice");
  Bundle({next.ca_file()});
  Poll();
  AwaitLoopTick(/*open_connections=*/1);
  EXPECT_TRUE(alice.Works());
  EXPECT_TRUE(Served("alice"));
  EXPECT_TRUE(Served("next/carol"));
  EXPECT_TRUE(HasMetric("reload_failed", 1));
  EXPECT_TRUE(HasMetric("certificate_invalid", 0));
  EXPECT_TRUE(log.HasLine("previous CAs stay trusted.*unknown authority"));

  Present("next/carol");
  Poll();
  ExpectClosed(alice);
  EXPECT_FALSE(Served("alice"));
  EXPECT_TRUE(HasMetric("reload_failed", 0));
}

// The server's own certificate is self-signed here, so it says nothing about the clients' CA.
TEST_F(TlsMonitorTest, TheOnlyCaOfTheClientsIsRemovedOnlyAfterAnOverlap) {
  Authority next(Subdirectory("next"), nullptr, {{"next"}});
  next.Issue("carol", {});
  ServeWatched(Bundle({authority.ca_file()}));
  Bundle({next.ca_file()});
  EXPECT_TRUE(Served("alice"));
  EXPECT_TRUE(Served("next/carol"));
  EXPECT_TRUE(HasMetric("reload_failed", 1));
  Bundle({authority.ca_file(), next.ca_file()});
  Poll();
  EXPECT_TRUE(HasMetric("reload_failed", 0));
  Bundle({next.ca_file()});
  EXPECT_FALSE(Served("alice"));
}

TEST_F(TlsMonitorTest, ACaThatIsNotValidYetReplacesTheOthersWhenItIs) {
  Authority next(Subdirectory("next"), nullptr, {.common_names = {"next"}, .begin_s = 600});
  ServeWatched(Bundle({authority.ca_file(), next.ca_file()}));
  Bundle({next.ca_file()});
  EXPECT_TRUE(Served("alice"));
  clock.Advance(seconds(610));
  EXPECT_FALSE(Served("alice"));
  EXPECT_TRUE(HasMetric("reload_failed", 0));
}

TEST_F(TlsMonitorTest, ACaFileWithADamagedBlockIsAcceptedOnlyAtStartup) {
  Authority other(Subdirectory("other"), nullptr, {{"other"}});
  other.Issue("carol", {});
  const auto write_truncated_bundle = [&] {
    const std::string path = Bundle({authority.ca_file(), other.ca_file()});
    std::filesystem::resize_file(path, std::filesystem::file_size(path) - 100);
    return path;
  };
  ServeWatched(write_truncated_bundle());
  EXPECT_TRUE(Served("alice"));
  EXPECT_TRUE(log.HasLine("ignoring a part of the CA file.*block number 2"));
  Bundle({authority.ca_file(), other.ca_file()});
  Poll();
  write_truncated_bundle();
  EXPECT_TRUE(Served("other/carol"));
  EXPECT_TRUE(HasMetric("reload_failed", 1));
}

TEST_F(TlsMonitorTest, AnExpiredCertificateThatNoChainNeedsIsNoProblem) {
  authority.Issue("old", {.end_s = -1});
  std::ofstream(dir + "/cert", std::ios::app) << std::ifstream(dir + "/old.cert").rdbuf();
  ServeWatched(authority.ca_file());
  EXPECT_EQ(monitor.CertificateProblem("client"), "");
}

TEST_F(TlsMonitorTest, AResumedConnectionIsCheckedWithItsWholeChain) {
  Authority middle(Subdirectory("middle"), &authority, {.common_names = {"middle"}, .serial = 7});
  middle.Issue("carol", {.serial = 8});
  ServeWatched(authority.ca_file(), authority.Revoke(99));
  OpenConnection carol(port, dir + "/middle/carol", RoundTrip("", 0, "middle/carol").session.get());
  OpenConnection alice(port, dir + "/alice");
  authority.Revoke(0x1234);
  Poll();
  ExpectClosed(alice);
  EXPECT_TRUE(carol.Works());
  authority.Revoke(7);
  Poll();
  ExpectClosed(carol);
}

TEST_F(TlsMonitorTest, ABundleThatIsBrieflyIncompleteClosesNoConnection) {
  Authority other(Subdirectory("other"), nullptr, {{"other"}});
  ServeWatched(Bundle({other.ca_file(), authority.ca_file()}));
  OpenConnection alice(port, dir + "/alice");
  Bundle({other.ca_file()});
  Poll(1);
  AwaitLoopTick(/*open_connections=*/1);
  EXPECT_TRUE(alice.Works());
}

TEST_F(TlsMonitorTest, EachUnusableFileFallsBackToItsLastGoodVersion) {
  const std::string ca = Bundle({authority.ca_file()}), crl = authority.Revoke(0x1234);
  ServeWatched(ca, crl);
  for (const std::string& path : {dir + "/cert", dir + "/key", ca, crl}) {
    const std::string good = x509::ReadFile(path)->bytes;
    for (const size_t bytes : {good.size() / 2, size_t{0}, std::string::npos}) {
      bytes == std::string::npos ? void(std::filesystem::remove(path))
                                 : std::filesystem::resize_file(path, bytes);
      Poll();
      EXPECT_TRUE(HasMetric("reload_failed", 1)) << path;
      EXPECT_TRUE(Served("bob")) << path;
      EXPECT_FALSE(Served("alice")) << path;
    }
    EXPECT_TRUE(log.HasLine("last good version stays in use.*" + path));
    std::ofstream(path) << good;
    Poll();
    EXPECT_TRUE(HasMetric("reload_failed", 0)) << path;
  }
  // Give the server a private key that does not match its certificate, and revoke bob's certificate
  // at the same time. The bad key must not prevent the server from loading the new revocation list.
  std::ofstream(dir + "/key") << std::ifstream(dir + "/bob.key").rdbuf();
  authority.Revoke(0x5678);
  EXPECT_TRUE(Served("alice"));
  EXPECT_FALSE(Served("bob"));
}

TEST_F(TlsMonitorTest, TheServersCertificateIsReportedWhileItIsExpiredOrRevoked) {
  authority.Issue("short", {.serial = 8, .end_s = 600});
  const auto problem = [&] {
    Poll();
    std::string text = monitor.CertificateProblem("client");
    EXPECT_TRUE(HasMetric("certificate_invalid", text.empty() ? 0 : 1));
    return text;
  };
  ServeWatched(Bundle({authority.ca_file()}), authority.Revoke(0x1234));
  // The monitor must not complain about the server's self-signed certificate. The CA file is for
  // verifying clients, so the server's own certificate may come from a different CA.
  EXPECT_EQ(problem(), "");
  Present("alice");
  EXPECT_THAT(problem(), HasSubstr("revoked"));
  Present("short");
  EXPECT_EQ(problem(), "");
  clock.Advance(seconds(600));
  EXPECT_THAT(problem(), HasSubstr("has expired"));
  EXPECT_TRUE(log.HasLine("certificate is not valid.*has expired"));
  Make("two");
  EXPECT_EQ(problem(), "");
  clock.Advance(std::chrono::days(366));
  EXPECT_THAT(problem(), HasSubstr("has expired"));
}

TEST_F(ClientCertTest, CommonNameIsParsedAsInGo) {
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_EQ(UserOf({{"root\0.example"s}}), "root\0.example"s);
  EXPECT_EQ(UserOf({{"root", "guest"}}), "guest");
  EXPECT_EQ(UserOf({{"root", ""}}), "");
  EXPECT_EQ(UserOf({{std::string(300, 'x')}}), std::string(300, 'x'));
  EXPECT_EQ(UserOf({{"\0b\0o\0b"s}, V_ASN1_BMPSTRING}), "bob");
  EXPECT_EQ(UserOf({{"root"}, V_ASN1_BMPSTRING}), "\u726f\u6f74");
  EXPECT_EQ(UserOf({{"j\xf6rg"}, V_ASN1_T61STRING}), "j\u00f6rg");
  EXPECT_EQ(UserOf({{"a@b"}, V_ASN1_IA5STRING}), "a@b");
  EXPECT_EQ(UserOf({{"a\xff"}, V_ASN1_IA5STRING}), "refused");
  EXPECT_EQ(UserOf({{"root\0"s}, V_ASN1_PRINTABLESTRING}), "refused");
  EXPECT_EQ(UserOf({{"root"}, V_ASN1_NUMERICSTRING}), "refused");
  EXPECT_EQ(UserOf({{"\0\0\0r"s}, V_ASN1_UNIVERSALSTRING}), "refused");
}

TEST_F(ClientCertTest, AllowListsUseGosNameRules) {
  ServeTls({.ca_file = authority.ca_file(), .allowed_common_names = {"peer"}});
  EXPECT_EQ(UserOf({{"peer\0.example"s}}), "refused");
  EXPECT_EQ(UserOf({{"peer", "guest"}}), "refused");
  EXPECT_EQ(UserOf({{"guest", "peer"}}), "peer");
  ServeTls({.ca_file = authority.ca_file(), .allowed_names = {"api.a.example"}});
  EXPECT_EQ(UserOf({.extensions = {{NID_subject_alt_name, "DNS:*.a.example"}}}), "name");
  EXPECT_EQ(UserOf({.extensions = {{NID_subject_alt_name, "DNS:a*.a.example"}}}), "refused");
  EXPECT_EQ(UserOf({{"api.a.example"}}), "refused");
}

TEST(CertificateNamesTest, HostsMatchAsInGo) {
  const x509::Names names{.common_name = "common",
                          .dns = {"*.svc", "Db.Example", "10.0.0.2", "a\0.evil"s, "*", "x.*.y"},
                          .addresses = {"10.0.0.1", "::1"}};
  for (const char* host :
       {"a.svc", "a_b.svc.", "*.svc", "db.EXAMPLE.", "10.0.0.1", "::ffff:10.0.0.1", "[0::1]"}) {
    EXPECT_TRUE(names.Cover(host)) << host;
  }
  for (const char* host :
       {"svc", ".svc", "a.b.svc", ".example", "10.0.0.2", "a", "common", "x.a.y", ""}) {
    EXPECT_FALSE(names.Cover(host)) << host;
  }
}

TEST_F(ClientCertTest, SessionCannotResumeAfterItsCertificateExpires) {
  ServeTls({.ca_file = authority.ca_file()});
  authority.Issue("short", {.end_s = 600});
  ExpectEndsSessions("short", [&] { clock.Advance(seconds(601)); });
  client_options = SSL_OP_NO_TICKET;  // Resume by session ID instead of by ticket.
  ExpectEndsSessions("alice", [&] { clock.Advance(seconds(3000)); });
}

TEST_F(ClientCertTest, SessionCannotResumeAfterItsChainBecomesInvalid) {
  Authority middle(Subdirectory("middle"), &authority,
                   {.common_names = {"middle"}, .serial = 7, .end_s = 600});
  middle.Issue("carol", {.serial = 8});
  Authority other(Subdirectory("other"), nullptr, {{"other"}});
  ServeTls({.ca_file = Bundle({authority.ca_file(), other.ca_file()}),
            .crl_file = authority.Revoke(99)});
  for (const long serial : {7, 8}) {
    ExpectEndsSessions("middle/carol", [&] { authority.Revoke(serial); });
    authority.Revoke(99);
  }
  ExpectEndsSessions("middle/carol", [&] { clock.Advance(seconds(601)); });
  ExpectEndsSessions("alice", [&] { Bundle({other.ca_file()}); });
}

TEST_F(ClientCertTest, EveryCertificateInTheCaFileIsATrustAnchor) {
  Authority middle(Subdirectory("middle"), &authority, {{"middle"}});
  Authority sister(Subdirectory("sister"), &authority, {{"sister"}});
  Authority namesake(Subdirectory("namesake"));
  for (Authority* issuer : {&middle, &sister, &namesake}) {
    issuer->Issue("carol", {});
  }
  ServeTls({.ca_file = Bundle({middle.ca_file()})});
  EXPECT_TRUE(Served("middle/carol"));
  EXPECT_FALSE(Served("sister/carol"));
  EXPECT_FALSE(Served("alice"));
  ServeTls({.ca_file = Bundle({dir + "/alice.cert"})});
  EXPECT_TRUE(Served("alice"));
  EXPECT_FALSE(Served("bob"));
  ServeTls({.ca_file = Bundle({namesake.ca_file(), authority.ca_file()})});
  EXPECT_TRUE(Served("namesake/carol"));
  EXPECT_TRUE(Served("middle/carol"));
}

TEST_F(ClientCertTest, LeafMayHaveTheSameSubjectAsItsCa) {
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_EQ(UserOf({.common_names = {"test authority"}, .end_s = -1}), "refused");
  EXPECT_EQ(UserOf({.common_names = {"test authority"}, .end_s = 9000}), "test authority");
  Authority(Subdirectory("forger")).Issue("it", {{"test authority"}});
  EXPECT_FALSE(Served("forger/it"));
  ExpectEndsSessions("it", [&] { clock.Advance(seconds(3601)); });
}

TEST_F(ClientCertTest, KeyUsagesAndNameConstraintsMatchGo) {
  ServeTls({.ca_file = authority.ca_file()});
  EXPECT_EQ(UserOf({.extensions = {{NID_ext_key_usage, "anyExtendedKeyUsage"}}}), "name");
  EXPECT_EQ(UserOf({.extensions = {{NID_key_usage, "keyEncipherment"}}}), "name");
  EXPECT_EQ(UserOf({.extensions = {{NID_netscape_cert_type, "server"}}}), "name");
  EXPECT_EQ(UserOf({.serial = -5}), "refused");
  const auto served_under = [&](int nid, const char* value, const char* sans) {
    Authority middle(Subdirectory("m"), &authority, {.extensions = {{nid, value}}});
    middle.Issue("it", "first.last", sans, 2);
    return Served("m/it");
  };
  EXPECT_FALSE(served_under(NID_ext_key_usage, "serverAuth", ""));
  EXPECT_FALSE(served_under(NID_key_usage, "digitalSignature", ""));
  EXPECT_FALSE(served_under(NID_name_constraints, "permitted;DNS:a.example", "DNS:b.example"));
  EXPECT_TRUE(served_under(NID_name_constraints, "permitted;DNS:a.example", ""));
}

TEST_F(TlsTest, CipherSuiteListSelectsButDoesNotRank) {
  ServeTls({.cipher_suites = {"TLS_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
                              "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"}});
  EXPECT_EQ(RoundTrip("", TLS1_2_VERSION).cipher, "ECDHE-ECDSA-AES256-GCM-SHA384");
  EXPECT_TRUE(log.HasLine("ignoring.*RC4"));
  ServeTls({.cipher_suites = {"TLS_AES_128_GCM_SHA256"}});
  EXPECT_FALSE(RoundTrip("", TLS1_2_VERSION).connected);
  EXPECT_TRUE(RoundTrip("").connected);
  EXPECT_THAT(CheckCipherSuites({"TLS_RSA_WITH_3DES_EDE_CBC_SHA"}).ToString(), HasSubstr("3DES"));
}

TEST_F(ClientCertTest, RejectionIsLoggedWithAddressReasonAndSubject) {
  ServeTls({.ca_file = authority.ca_file()});
  authority.Issue("old", {.common_names = {"old"}, .end_s = -1});
  authority.Issue("early", {.common_names = {"early"}, .begin_s = 600});
  authority.Issue("web",
                  {.common_names = {"web"}, .extensions = {{NID_ext_key_usage, "serverAuth"}}});
  Authority(Subdirectory("far"), nullptr, {{"far"}}).Issue("eve", {{"eve"}});
  for (const auto& row : {std::pair{"old", "expired.* is after .*CN=old"},
                          {"early", "not yet valid.* is before .*CN=early"},
                          {"web", "incompatible key usage.*CN=web"},
                          {"far/eve", "unknown authority.*CN=eve; issuer CN=far"},
                          {"", "didn't provide a certificate"}}) {
    EXPECT_FALSE(Served(row.first));
    EXPECT_TRUE(Eventually([&] { return log.HasLine("127.0.0.1:.*"s + row.second); }))
        << row.second;
  }
}

TEST_F(ClientCertTest, UnusableFileGivesASpecificError) {
  std::ofstream(dir + "/empty").close();
  const auto pair =
      x509::ParseKeyPair(*x509::ReadFile(dir + "/cert"), *x509::ReadFile(dir + "/key"));
  BIO* const locked = BIO_new_file((dir + "/locked").c_str(), "w");
  char phrase[] = "secret";
  PEM_write_bio_PrivateKey(locked, pair->key.get(), EVP_aes_128_cbc(), nullptr, 0, nullptr, phrase);
  BIO_free(locked);
  const auto error = [&](const char* cert, const char* key) {
    return NewTlsContext({.cert_file = dir + cert, .key_file = dir + key}).status().ToString();
  };
  EXPECT_THAT(error("/cert", "/empty"), HasSubstr("key input (" + dir + "/empty is empty)"));
  EXPECT_THAT(error("/empty", "/key"), HasSubstr("any PEM data in certificate input"));
  EXPECT_THAT(error("/cert", "/locked"), HasSubstr("encrypted"));
  EXPECT_THAT(error("/cert", "/bob.key"), HasSubstr("private key does not match public key"));
  EXPECT_THAT(error("/cert", "/cert"), HasSubstr("a certificate rather than a key"));
  EXPECT_THAT(error("/key", "/cert"), HasSubstr("switched"));
  EXPECT_THAT(error("/cert", "/"), HasSubstr("is a directory"));
}

TEST_F(TlsTest, KeepsTheOldKeyPairWhileTheNewOneIsInvalid) {
  ServeTls({});
  EXPECT_TRUE(RoundTrip("").connected);
  std::ofstream(dir + "/key") << "no key";
  EXPECT_EQ(RoundTrip("").names, "one");
  Make("two");
  EXPECT_EQ(RoundTrip("").names, "other");
}

// The server must close a connection whose handshake stalls, at whichever byte. Established
// connections must stay open.
std::string ClientHello() {
  SSL_CTX* ctx = SSL_CTX_new(TLS_client_method());
  SSL* ssl = SSL_new(ctx);
  BIO* const out = BIO_new(BIO_s_mem());
  SSL_set_bio(ssl, BIO_new(BIO_s_mem()), out);
  SSL_connect(ssl);
  const char* data = nullptr;
  const auto length = static_cast<size_t>(BIO_get_mem_data(out, &data));
  std::string hello(data, length);
  SSL_free(ssl);
  SSL_CTX_free(ctx);
  return hello;
}

TEST_F(TlsTest, AClientThatGaveUpWhileTheServerWasBusyGetsNoHandshake) {
  server_options.loops = 1;
  ServeTls({});
  std::promise<void> busy, gave_up;
  server->loops().front()->Post([&] {
    busy.set_value();
    gave_up.get_future().wait();
  });
  busy.get_future().wait();
  Socket client(port);
  client.Send(ClientHello());
  EXPECT_EQ(::shutdown(client.fd(), SHUT_WR), 0);
  gave_up.set_value();

  EXPECT_EQ(client.Rest(), "");
  EXPECT_FALSE(client.timed_out());
}

TEST_F(TlsTest, StalledHandshakesTimeOut) {
  ServeTls({});
  const std::string hello = ClientHello();
  ASSERT_GT(hello.size(), 100u);

  std::vector<std::unique_ptr<Socket>> stuck;
  for (const size_t bytes : {size_t{0}, size_t{1}, size_t{5}, hello.size() - 1, hello.size()}) {
    for (int i = 0; i < 10; ++i) {
      stuck.push_back(std::make_unique<Socket>(port));
      stuck.back()->Send(std::string_view(hello).substr(0, bytes));
    }
  }
  Socket fine(port);
  fine.Send("GET /fine HTTP/1.1\r\nHost: x\r\n\r\n");
  EXPECT_NE(fine.Until("/fine").find("/fine"), std::string::npos);
  ASSERT_TRUE(Eventually([&] { return server->connection_count() == stuck.size() + 1; }));
  clock.Advance(seconds(11));
  EXPECT_TRUE(Eventually([&] { return server->connection_count() == 1; }));
  for (const auto& socket : stuck) {
    socket->Rest();
    EXPECT_FALSE(socket->timed_out());
  }
  fine.Send("GET /again HTTP/1.1\r\nHost: x\r\n\r\n");
  EXPECT_NE(fine.Until("/again").find("/again"), std::string::npos);
  EXPECT_TRUE(RoundTrip("").connected);
}

TEST_F(TlsTest, ErrorsNameTheUnknownCipherOrMissingFile) {
  const auto cipher = NewTlsContext(
      {.cert_file = dir + "/cert", .key_file = dir + "/key", .cipher_suites = {"TLS_NONE"}});
  EXPECT_NE(cipher.status().ToString().find("TLS_NONE"), std::string::npos);
  const auto missing = NewTlsContext({.cert_file = dir + "/no", .key_file = dir + "/key"});
  EXPECT_NE(missing.status().ToString().find(dir + "/no"), std::string::npos);
}

}  // namespace
}  // namespace mainstay::net
