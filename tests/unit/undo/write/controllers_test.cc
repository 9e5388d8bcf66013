// Tests how an undo finds out that kube-controller-manager has stopped.
#include "undo/write/controllers.h"

#include <gtest/gtest.h>

#include <chrono>

#include "tests/unit/history/stub_cluster.h"

namespace mainstay::undo {
namespace {

using namespace std::chrono_literals;

// The fixture is also the cluster. It has the leader Lease, with the default duration of 15
// seconds, but its history has no write to it.
class ControllersTest : public ::testing::Test, public history::StubCluster {
 protected:
  StatusOr<etcdserverpb::RangeResponse> Range(const etcdserverpb::RangeRequest&) const override {
    etcdserverpb::RangeResponse response;
    response.add_kvs()->set_mod_revision(is_renewed_ ? 7 + now_ / 2s : 7);
    return response;
  }
  Status Admin(const google::protobuf::Message&, google::protobuf::Message*) const override {
    return absl::OkStatus();
  }
  MonoTime Now() const override { return now_; }
  void Sleep(std::chrono::nanoseconds span) const override { now_ += span; }

  bool is_renewed_ = false;
  mutable MonoTime now_{0};
};

TEST_F(ControllersTest, ALeaseOfUnknownAgeIsWatchedForItsDuration) {
  const StatusOr<Fence> fence = AwaitStoppedControllers(*this, kube::Layout(), 1min);
  ASSERT_EQ(fence.status(), absl::OkStatus());
  EXPECT_EQ(fence->mod_revision, 7);
  EXPECT_GE(now_, 15s);

  is_renewed_ = true;
  EXPECT_TRUE(
      absl::IsFailedPrecondition(AwaitStoppedControllers(*this, kube::Layout(), 1min).status()));
}

}  // namespace
}  // namespace mainstay::undo
