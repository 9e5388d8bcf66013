// Tests mutual TLS between members: trusted CAs, allowed names, revocation lists and the reloading
// of certificate files. A test CA issues and revokes the certificates of two members, a and b.
#include "net/io/dial_backoff.h"
#include "tests/support/authority.h"
#include "tests/support/test_dir.h"
#include "tests/unit/member/transport/node.h"
#include "tests/unit/member/transport/relay.h"

namespace mainstay::transport {
namespace {

using std::chrono::seconds;

class PeerTlsTest : public ::testing::Test {
 protected:
  PeerTlsTest() {
    authority_.Issue("a", "member", "IP:127.0.0.1", 10);
    authority_.Issue("b", "member", "IP:127.0.0.1", 11);
    authority_.Issue("b-dials", "member", "IP:127.0.0.1", 12);
  }

  // Returns options that correspond to --peer-client-cert-auth. `serves` and `dials` name the
  // server certificate and the client certificate.
  NetworkOptions Options(const std::string& serves, const std::string& dials) const {
    NetworkOptions out;
    out.listen_urls = {"https://127.0.0.1:0"};
    out.server_tls = net::TlsOptions{.cert_file = dir_ + "/" + serves + ".cert",
                                     .key_file = dir_ + "/" + serves + ".key",
                                     .ca_file = authority_.ca_file(),
                                     .client_auth = true};
    out.client_tls = {.cert_file = dir_ + "/" + dials + ".cert",
                      .key_file = dir_ + "/" + dials + ".key",
                      .ca_file = authority_.ca_file()};
    return out;
  }
  // Starts the members a_ and b_. If `rejected` is false, checks that they connect in both
  // directions. If `rejected` is true, checks that only connections from a_ to b_ succeed.
  void Run(bool rejected) {
    a_ = std::make_unique<Node>(1, a_options_);
    b_ = std::make_unique<Node>(2, b_options_);
    StartAll({a_.get(), b_.get()});
    if (!rejected) {
      ASSERT_TRUE(AllConnected({a_.get(), b_.get()}));
      return;
    }
    ASSERT_TRUE(a_->host->WaitForEvent(b_->id, "connected", 2));
    // A call from b_ to a_ must fail. The callback signals its completion by recording an
    // "unreachable" event for the unused member ID 99, and the test waits for that event.
    b_->network->SendCall(a_->id, {}, seconds(20), [&](const StatusOr<CallResponse>& response) {
      EXPECT_TRUE(absl::IsUnavailable(response.status())) << response.status();
      b_->host->OnUnreachable(MemberId(99));
    });
    ASSERT_TRUE(b_->host->WaitForEvent(MemberId(99), "unreachable"));
    EXPECT_EQ(a_->host->CountOf(b_->id, "connected"), 2u);
  }

  const testing::TestDir test_dir_;
  const std::string dir_ = test_dir_.path();
  testing::Authority authority_{dir_};
  NetworkOptions a_options_ = Options("a", "a");
  NetworkOptions b_options_ = Options("b", "b-dials");
  std::unique_ptr<Node> a_, b_;
};

TEST_F(PeerTlsTest, MembersOfOneAuthorityTalk) {
  Run(false);
  a_->network->Send({Numbered(raft::MessageType::kApp, *a_, *b_, 1)});
  ASSERT_TRUE(b_->host->WaitForMessages(1));
  const auto response =
      CallUrl(b_->url(), {.path = "/raft/probing"}, a_options_.client_tls, seconds(20));
  ASSERT_TRUE(response.ok()) << response.status();
  EXPECT_EQ(response->response.status, 200);
  // The call fails without a client certificate, without trust in the server's CA, and with a
  // server name that is not in the server's certificate.
  net::ClientTlsOptions other = a_options_.client_tls;
  other.cert_file = other.key_file = "";
  EXPECT_FALSE(CallUrl(b_->url(), {.path = "/raft/probing"}, other, seconds(20)).ok());
  other = a_options_.client_tls;
  other.ca_file = "";
  EXPECT_FALSE(CallUrl(b_->url(), {.path = "/raft/probing"}, other, seconds(20)).ok());
  other = a_options_.client_tls;
  other.server_name = "elsewhere";
  EXPECT_FALSE(CallUrl(b_->url(), {.path = "/raft/probing"}, other, seconds(20)).ok());
  other.skip_verify = true;
  EXPECT_TRUE(CallUrl(b_->url(), {.path = "/raft/probing"}, other, seconds(20)).ok());
}

TEST_F(PeerTlsTest, ARevokedMemberComesBackWithANewCertificate) {
  a_options_.server_tls->crl_file = authority_.Revoke(12);
  Run(true);
  // The member needs no restart, because its next connection loads the new certificate files.
  authority_.Issue("b-dials", "member", "IP:127.0.0.1", 13);
  EXPECT_TRUE(AllConnected({a_.get(), b_.get()}));
}

TEST_F(PeerTlsTest, OnlyAllowedCommonNamesAreAccepted) {
  authority_.Issue("b-dials", "stranger", "IP:127.0.0.1", 12);
  a_options_.server_tls->allowed_common_names = {"member"};
  a_options_.client_tls.allowed_common_names = {"member"};
  Run(true);
  authority_.Issue("b-dials", "member", "IP:127.0.0.1", 13);
  EXPECT_TRUE(AllConnected({a_.get(), b_.get()}));
}

TEST_F(PeerTlsTest, ClientCertificateMustMatchTheClientAddress) {
  authority_.Issue("b-dials", "member", "IP:192.0.2.1", 12);
  Run(true);
  // A DNS name that resolves to the client's address is also accepted.
  authority_.Issue("b-dials", "member", "IP:192.0.2.1,DNS:localhost", 13);
  EXPECT_TRUE(AllConnected({a_.get(), b_.get()}));
}

TEST_F(PeerTlsTest, ClientAddressCheckCanBeDisabled) {
  authority_.Issue("b-dials", "member", "IP:192.0.2.1", 12);
  a_options_.check_client_san = false;
  Run(false);
}

TEST_F(PeerTlsTest, NameWithAZeroByteMatchesNoAddress) {
  // The only subject alternative name is DNS:"localhost\0.x".
  authority_.Issue("b-dials", "member", "DER:300e820c6c6f63616c686f7374002e78", 12);
  Run(true);
}

TEST_F(PeerTlsTest, IntermediateCaIsATrustAnchorInBothDirections) {
  // Creating the intermediate CA overwrites the trusted CA file. The members then trust only the
  // intermediate CA, and not the root CA that issued it.
  testing::Authority middle(dir_, &authority_, {{"middle"}});
  middle.Issue("a", "member", "IP:127.0.0.1", 20);
  a_options_ = b_options_ = Options("a", "a");
  Run(false);
  EXPECT_FALSE(CallUrl(a_->url(), {}, Options("b", "b").client_tls, seconds(20)).ok());
}

TEST_F(PeerTlsTest, DialErrorExplainsWhyTheServerWasRejected) {
  a_options_ = b_options_ = Options("a", "a");
  Run(false);
  const auto error = [&] {
    return CallUrl(b_->url(), {}, a_options_.client_tls, seconds(20)).status().ToString();
  };
  a_options_.client_tls.server_name = "elsewhere";
  EXPECT_NE(error().find("valid for 127.0.0.1, not elsewhere (subject CN=member"),
            std::string::npos);
  a_options_.client_tls.crl_file = authority_.Revoke(10);
  EXPECT_NE(error().find("serial 0a revoked"), std::string::npos);
}

// After a failed TLS handshake, a member must wait before it dials again. The test covers both a
// server that rejects the client and a client that rejects the server.
TEST_F(PeerTlsTest, RejectedCertificatesAreRetriedWithBackoff) {
  for (const bool server_rejects : {true, false}) {
    a_options_ = b_options_ = Options("a", "a");
    (server_rejects ? b_options_.server_tls->allowed_common_names
                    : a_options_.client_tls.allowed_common_names) = {"another"};
    Relay relay;
    Node a(1, a_options_), b(2, b_options_);
    relay.Start(b.port());
    b.peer_urls = {fmt::format("https://127.0.0.1:{}", relay.port())};
    const MonoTime began = SystemClock().Now();
    StartAll({&b});
    a.network->Start(*a.host, kCluster, a.id, Of({&a, &b}));
    for (size_t calls = 1; calls <= 300; ++calls) {
      a.network->SendCall(b.id, {}, seconds(20), [&](const StatusOr<CallResponse>& response) {
        EXPECT_FALSE(response.ok());
        a.host->OnUnreachable(MemberId(99));
      });
      ASSERT_TRUE(a.host->WaitForEvent(MemberId(99), "unreachable", calls));
    }
    // The backoff must keep the number of connections far below the 300 calls. After each backoff
    // pause, member a may open at most four connections: two Raft streams, a health probe and a
    // call.
    const int dials = relay.accepted();
    EXPECT_LE(dials, 4 * (12 + (SystemClock().Now() - began) / net::kRejectionPauseMax));
  }
}

TEST_F(PeerTlsTest, MembersTalkOverUnixSocketsWithTls) {
  authority_.Issue("a", "member", "DNS:localhost,DNS:m2", 20);
  a_options_ = b_options_ = Options("a", "a");
  a_options_.listen_urls = {"unixs://" + dir_ + "/socket"};
  b_options_.listen_urls = {"unixs:" + dir_ + "/m2:2380"};
  Node a(1, a_options_), b(2, b_options_);
  a.peer_urls = a_options_.listen_urls;
  b.peer_urls = b_options_.listen_urls;
  EXPECT_TRUE(StartAndConnect({&a, &b}));
}

TEST_F(PeerTlsTest, SystemCasAreTrustedIfNoCaFileIsSet) {
  b_options_.server_tls->client_auth = false;
  b_options_.server_tls->ca_file = "";
  b_ = std::make_unique<Node>(2, b_options_);
  StartAll({b_.get()});
  const auto call = [&] {
    return CallUrl(b_->url(), {.path = "/raft/probing"}, {}, seconds(20)).ok();
  };
  EXPECT_FALSE(call());
  ASSERT_EQ(::setenv("SSL_CERT_FILE", authority_.ca_file().c_str(), 1), 0);
  EXPECT_TRUE(call());
  ::unsetenv("SSL_CERT_FILE");
}

}  // namespace
}  // namespace mainstay::transport
