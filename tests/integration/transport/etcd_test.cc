// Tests that the peer transport interoperates with a stock etcd: message streams in both
// directions, peer calls and snapshots.
//
// Each test forms a two-member cluster. One member is a real etcd process. The other is Mainstay's
// transport with a minimal fake follower, whose acknowledgment etcd needs for every write.
// MAINSTAY_ETCD_BIN must name the directory of the etcd binary. tools/dev interop runs these tests.
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <future>
#include <sstream>

#include "fmt/format.h"

#include "base/env/address.h"
#include "base/env/executor.h"
#include "member/transport/network.h"
#include "store/membership/member.h"
#include "tests/support/authority.h"
#include "tests/unit/member/transport/recording_host.h"

extern char** environ;

namespace mainstay::transport {
namespace {

using raft::Message;
using raft::MessageType;
using std::chrono::seconds;

int FreePort() {
  const int fd = ::socket(AF_INET, SOCK_STREAM, 0);
  SocketAddress address;
  address.storage.ss_family = AF_INET;
  address.length = sizeof address.storage;
  ::bind(fd, address.get(), sizeof(sockaddr_in));
  ::getsockname(fd, reinterpret_cast<sockaddr*>(&address.storage), &address.length);
  ::close(fd);
  const std::string text = address.text();
  return std::atoi(text.substr(text.rfind(':') + 1).c_str());
}

// A fake follower that grants all votes, acknowledges appends and records every message.
class Follower : public RecordingHost {
 public:
  using RecordingHost::RecordingHost;
  bool OnMessage(Message message) override {
    if (leads_) {
      return RecordingHost::OnMessage(std::move(message));
    }
    Message reply{.to = message.from, .from = message.to, .term = message.term};
    switch (message.type) {
      case MessageType::kPreVote:
        reply.type = MessageType::kPreVoteResp;
        break;
      case MessageType::kVote:
        reply.type = MessageType::kVoteResp;
        break;
      case MessageType::kHeartbeat:
        reply.type = MessageType::kHeartbeatResp;
        reply.context = message.context;
        break;
      case MessageType::kApp:
        reply.type = MessageType::kAppResp;
        reply.index = message.index;
        if (message.index.value() > last_) {
          reply.reject = true;
          reply.reject_hint = Index(last_);
          break;
        }
        last_ = message.index.value() + message.entries.size();
        reply.index = Index(last_);
        break;
      default:
        reply.type = MessageType::kHup;
    }
    if (reply.type != MessageType::kHup) {
      network->Send({reply});
    }
    return RecordingHost::OnMessage(std::move(message));
  }
  void OnWholeSnapshot(Message message, std::shared_ptr<SpooledFile> image) override {
    last_ = message.snapshot->meta.index.value();
    network->Send({{.type = MessageType::kAppResp,
                    .to = message.from,
                    .from = message.to,
                    .term = message.term,
                    .index = Index(last_)}});
    RecordingHost::OnWholeSnapshot(std::move(message), std::move(image));
  }
  Network* network = nullptr;
  std::atomic<bool> leads_{false};  // If true, the test acts as leader and no replies are sent.
  // The last index of the fake follower's log. It starts at 2, because a new cluster's log has one
  // entry for each of its two members.
  std::atomic<uint64_t> last_{2};
};

class EtcdTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_NE(bin_, nullptr) << "MAINSTAY_ETCD_BIN is not set; run tools/dev interop transport";
    char pattern[] = "/tmp/transport_etcd_XXXXXX";
    dir_ = ::mkdtemp(pattern);
    host_ = std::make_unique<Follower>(dir_);
  }
  void StartBoth(bool tls) {
    const std::string scheme = tls ? "https" : "http";
    NetworkOptions options;
    options.listen_urls = {scheme + "://127.0.0.1:0"};
    if (tls) {
      testing::Authority authority(dir_);
      authority.Issue("e", "member", "IP:127.0.0.1", 2);
      authority.Issue("m", "member", "IP:127.0.0.1", 3);
      const std::string cert = dir_ + "/m.cert";
      const std::string key = dir_ + "/m.key";
      options.server_tls = net::TlsOptions{
          .cert_file = cert, .key_file = key, .ca_file = authority.ca_file(), .client_auth = true};
      options.client_tls = {.cert_file = cert, .key_file = key, .ca_file = authority.ca_file()};
      tls_args_ = {"--peer-cert-file=" + dir_ + "/e.cert", "--peer-key-file=" + dir_ + "/e.key",
                   "--peer-trusted-ca-file=" + authority.ca_file(), "--peer-client-cert-auth"};
    }
    StatusOr<std::unique_ptr<Network>> made =
        NewNetwork(options, {SystemClock(), *pool_, metrics_});
    ASSERT_TRUE(made.ok()) << made.status();
    network_ = *std::move(made);
    host_->network = network_.get();
    host_->response = [](const Call&) {
      return CallResponse{
          .content_type = "application/json",
          .body = R"({"etcdserver":"3.7.4","etcdcluster":"3.7.0","storage":"3.7.0"})"};
    };
    our_url_ = fmt::format("{}://127.0.0.1:{}", scheme, network_->ports()[0]);
    etcd_url_ = fmt::format("{}://127.0.0.1:{}", scheme, FreePort());
    client_url_ = fmt::format("http://127.0.0.1:{}", FreePort());
    ours_ = membership::ComputeMemberId({our_url_}, "t");
    etcds_ = membership::ComputeMemberId({etcd_url_}, "t");
    std::vector<MemberId> ids{ours_, etcds_};
    std::sort(ids.begin(), ids.end());
    cluster_ = membership::ComputeClusterId(ids);
    StartEtcd();
    network_->Start(*host_, cluster_, ours_, {{{ours_, {our_url_}}, {etcds_, {etcd_url_}}}, {}});
  }
  void TearDown() override {
    KillEtcd();
    network_ = nullptr;
    host_ = nullptr;
    if (!dir_.empty()) {
      std::filesystem::remove_all(dir_);
    }
  }

  void StartEtcd() {
    std::vector<std::string> args{
        std::string(bin_) + "/etcd",
        "--name=e",
        "--data-dir=" + dir_ + "/data",
        "--listen-peer-urls=" + etcd_url_,
        "--initial-advertise-peer-urls=" + etcd_url_,
        "--listen-client-urls=" + client_url_,
        "--advertise-client-urls=" + client_url_,
        "--initial-cluster=e=" + etcd_url_ + ",m=" + our_url_,
        "--initial-cluster-token=t",
        "--snapshot-count=20",
        "--snapshot-catchup-entries=5",
        "--log-outputs=" + dir_ + "/log",
    };
    args.insert(args.end(), tls_args_.begin(), tls_args_.end());
    std::vector<char*> argv;
    for (std::string& arg : args) {
      argv.push_back(arg.data());
    }
    argv.push_back(nullptr);
    ASSERT_EQ(::posix_spawn(&etcd_, argv[0], nullptr, nullptr, argv.data(), environ), 0);
  }
  void KillEtcd() {
    if (etcd_ > 0) {
      ::kill(etcd_, SIGKILL);
      ::waitpid(std::exchange(etcd_, 0), nullptr, 0);
    }
  }
  std::string Log() const {
    std::ifstream in(dir_ + "/log");
    std::stringstream out;
    out << in.rdbuf();
    return out.str();
  }
  // Writes through the etcd member, which needs the fake follower's acknowledgment to commit.
  bool Put() {
    const auto response = CallUrl(client_url_,
                                  {.method = "POST",
                                   .path = "/v3/kv/put",
                                   .content_type = "application/json",
                                   .body = R"({"key":"YQ==","value":"Yg=="})"},
                                  {}, seconds(20));
    return response.ok() && response->response.status == 200;
  }

  const char* const bin_ = std::getenv("MAINSTAY_ETCD_BIN");
  std::vector<std::string> tls_args_;
  std::string dir_, our_url_, etcd_url_, client_url_;
  MemberId ours_, etcds_;
  ClusterId cluster_;
  pid_t etcd_ = 0;
  MetricRegistry metrics_;
  std::unique_ptr<WorkPool> pool_ = NewThreadPool("bg", 2, 100);
  std::unique_ptr<Follower> host_;
  std::unique_ptr<Network> network_;
};

TEST_F(EtcdTest, ExchangesMessagesCallsAndSnapshotsWithEtcd) {
  StartBoth(false);
  ASSERT_TRUE(host_->WaitForEvent(etcds_, "connected", 4)) << Log();
  ASSERT_TRUE(Put()) << Log();
  ASSERT_TRUE(Put()) << Log();

  // Peer calls must reach etcd.
  const auto members = CallUrl(etcd_url_, {.path = "/members"}, {}, seconds(10));
  ASSERT_TRUE(members.ok()) << members.status();
  EXPECT_EQ(members->cluster, cluster_);
  EXPECT_NE(members->response.body.find(our_url_), std::string::npos);
  std::promise<StatusOr<CallResponse>> version;
  network_->SendCall(
      etcds_, {.path = "/version"}, seconds(10),
      [&](StatusOr<CallResponse> response) { version.set_value(std::move(response)); });
  const StatusOr<CallResponse> said = version.get_future().get();
  ASSERT_TRUE(said.ok()) << said.status();
  EXPECT_NE(said->body.find("\"etcdserver\":\"3.7."), std::string::npos) << said->body;

  // The transport must detect that etcd has exited, and reconnect when it restarts.
  for (int i = 0; i < 60; ++i) {
    ASSERT_TRUE(Put());
  }
  EXPECT_EQ(host_->CountOf(etcds_, "disconnected"), 0u);
  KillEtcd();
  ASSERT_TRUE(host_->WaitForEvent(etcds_, "disconnected"));
  host_->last_ = 0;
  StartEtcd();

  // The follower now reports an empty log. etcd has compacted its own log, so it sends a snapshot.
  ASSERT_TRUE(host_->WaitForSnapshots(1)) << Log();
  auto [message, image] = host_->TakeSnapshots().front();
  EXPECT_EQ(message.from, etcds_);
  ASSERT_TRUE(message.snapshot);
  EXPECT_EQ(message.snapshot->meta.conf_state.voters.size(), 2u);
  std::string head;
  ASSERT_TRUE((*PosixFileSystem().Open(image->path(), OpenMode::kRead))->ReadAt(0, 20, &head).ok());
  EXPECT_EQ(head.substr(16), "\xED\xDA\x0C\xED");  // This is bbolt's magic number.
  ASSERT_TRUE(Put()) << "after the snapshot";

  // Send the snapshot back. etcd receives it and then ignores it, because it has that state
  // already.
  std::swap(message.from, message.to);
  network_->SendSnapshot(message, SnapshotSourceOf(*image));
  ASSERT_TRUE(host_->WaitForEvent(etcds_, "sent")) << Log();

  const std::string log = Log();
  for (const char* bad : {"incompatib", "mismatch", "panic", "failed to decode", "unhandled",
                          "malformed", "\"level\":\"error\""}) {
    EXPECT_EQ(log.find(bad), std::string::npos) << bad << "\n" << log;
  }
  EXPECT_EQ(host_->CountOf({}, "removed"), 0u);
}

TEST_F(EtcdTest, TalksOverMutualTls) {
  StartBoth(true);
  ASSERT_TRUE(host_->WaitForEvent(etcds_, "connected", 4)) << Log();
  ASSERT_TRUE(Put()) << Log();
  EXPECT_EQ(Log().find("rejected connection"), std::string::npos) << Log();
}

// The test acts as the leader and sends appends to etcd. etcd must accept both of the encodings
// that the msgappv2 stream has for an append.
TEST_F(EtcdTest, EtcdAcceptsAppendsAsAFollower) {
  StartBoth(false);
  host_->leads_ = true;
  ASSERT_TRUE(host_->WaitForEvent(etcds_, "connected", 4)) << Log();
  const Term term(9);
  const auto append = [&](uint64_t log_term, uint64_t index, size_t bytes) {
    Message out{.type = MessageType::kApp, .to = etcds_, .from = ours_, .term = term};
    out.log_term = Term(log_term);
    out.index = Index(index);
    out.commit = Index(2);
    out.entries = {{.term = term, .index = Index(index + 1)}};
    if (bytes > 0) {
      out.entries.push_back(
          {.term = term, .index = Index(index + 2), .data = Buffer::Copy(std::string(bytes, 'x'))});
    }
    return out;
  };
  network_->Send({append(1, 2, 0), append(9, 3, 100), append(9, 5, 100000), append(9, 7, 0)});
  const auto acknowledged = [&] {
    uint64_t out = 0;
    for (const Message& message : host_->TakeMessages()) {
      if (message.type == MessageType::kAppResp && message.term == term && !message.reject) {
        out = std::max(out, message.index.value());
      }
    }
    return out;
  };
  uint64_t last = 0;
  for (size_t i = 0; i < 100 && last < 8; ++i) {
    ASSERT_TRUE(host_->WaitForMessages(1)) << Log();
    last = std::max(last, acknowledged());
  }
  EXPECT_EQ(last, 8u) << Log();
  EXPECT_EQ(Log().find("lost TCP"), std::string::npos) << Log();
}

}  // namespace
}  // namespace mainstay::transport
