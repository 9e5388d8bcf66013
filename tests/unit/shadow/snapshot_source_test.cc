// Tests that the shadow's snapshots never drive etcd into its quota.
#include "shadow/snapshot_source.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "net/grpc/grpc.h"
#include "net/server/server.h"
#include "tests/support/test_dir.h"

namespace mainstay::shadow {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;

// An etcd member with a quota of 1,000 bytes. Every response but the status is empty.
class GrowingEtcd : public net::GrpcRouter {
 public:
  std::unique_ptr<net::GrpcSink> OnCall(net::GrpcCall& call) override {
    etcdserverpb::StatusResponse status;
    status.mutable_header()->set_cluster_id(1);
    status.mutable_header()->set_member_id(2);
    status.set_version("3.6.0");
    status.set_dbsizequota(1000);
    status.set_dbsize(size_bytes);
    status.set_dbsizeinuse(size_bytes);
    return std::make_unique<Sink>(
        call, call.path().ends_with("/Status") ? status.SerializeAsString() : "");
  }
  bool HasService(std::string_view /*service*/) const override { return true; }

  std::atomic<int64_t> size_bytes = 100;

 private:
  class Sink : public net::GrpcSink {
   public:
    Sink(net::GrpcCall& call, std::string_view response)
        : call_(call), response_(Buffer::Copy(response)) {}
    void OnMessage(Buffer /*message*/) override {}
    void OnHalfClose() override {
      call_.Send(BufferChain(response_));
      call_.Finish(net::GrpcCode::kOk, "");
    }
    void OnGone(net::GrpcCode /*code*/) override {}

   private:
    net::GrpcCall& call_;
    const Buffer response_;
  };
};

// The fixture is also the shadow's clock. Each reading takes a second, so that a transfer is slow.
class ShadowSnapshotTest : public ::testing::Test, public Clock {
 protected:
  void SetUp() override {
    ASSERT_TRUE(server_.Listen({.address = "127.0.0.1:0", .grpc = handler_.get()}).ok());
    ASSERT_TRUE(server_.Start().ok());
    server_.Accept();
  }
  MonoTime Now() const override { return now_ += 1s; }
  WallTime WallNow() const override { return now_; }

  // Starts the shadow anew after `pause`, and loads a snapshot during which etcd grows by `growth`.
  Status Load(std::chrono::nanoseconds pause, int64_t growth) {
    now_ += pause;
    const std::string url = "http://127.0.0.1:" + std::to_string(server_.ports()[0]);
    EtcdClient client({.urls = {url}}, {});
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<Endpoint> endpoint, client.Connect(url));
    const auto use = [](const std::string& /*path*/) { return absl::OkStatus(); };
    return SnapshotSource(*this, PosixFileSystem(), dir_.path())
        .With(*endpoint, "a test", 0, use, [this, growth] { etcd_.size_bytes += growth; });
  }

 private:
  mutable MonoTime now_{0};
  const testing::TestDir dir_;
  GrowingEtcd etcd_;
  const std::unique_ptr<net::Handler> handler_ = net::NewGrpcHandler(etcd_, {});
  net::Server server_{{.loops = 1}, SystemClock()};
};

TEST_F(ShadowSnapshotTest, ATransferEndsOnceEtcdHasGrownHalfwayToItsQuota) {
  EXPECT_EQ(Load(1min, 400), absl::OkStatus());
  EXPECT_THAT(Message(Load(1min, 300)), HasSubstr("canceled the snapshot"));
}

TEST_F(ShadowSnapshotTest, FailedAttemptsShareOneLimitAcrossRestarts) {
  ASSERT_FALSE(Load(1min, 500).ok());
  EXPECT_THAT(Message(Load(1min, 0)), HasSubstr("postponed the snapshot"));
  EXPECT_EQ(Load(1h, 0), absl::OkStatus());
}

}  // namespace
}  // namespace mainstay::shadow
