// Tests how long a put waits for new disk reports. tests/sim/disk_space_test.cc tests whole clusters.
#include "member/space/space_gate.h"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>

#include "store/backend/backend.h"
#include "tests/unit/member/context_fixture.h"

namespace mainstay::member {
namespace {

// The other members have reported that their disks are full.
class SpaceGateTest : public ContextFixture<> {
 protected:
  using Action = SpaceGate::Verdict::Action;

  SpaceGateTest() { shared_.disk.quorum_put_cost_max.store(0); }

  Action PutAt(int second) {
    const MonoTime now = std::chrono::seconds(second);
    gate_.Tick(now);
    return gate_.Decide({.bytes = 100}, /*entry_bytes=*/100, /*sequence=*/1, now).action;
  }

  std::unique_ptr<backend::Backend> backend_ = backend::NewMemoryBackend();
  std::unique_ptr<mvcc::Store> store_ = mvcc::Store::Open(*backend_, {}).value();
  SpaceState space_{options_, shared_};
  SpaceGate gate_{options_, metrics_, space_, *store_, shared_.disk};
};

TEST_F(SpaceGateTest, OnlyAPollThatBeganDuringTheWaitEndsIt) {
  EXPECT_EQ(PutAt(10), Action::kWait);
  shared_.disk.reports_requested.store(std::chrono::seconds(9));
  EXPECT_EQ(PutAt(11), Action::kWait);
  shared_.disk.reports_requested.store(std::chrono::seconds(11));
  EXPECT_EQ(PutAt(12), Action::kRefuse);
}

TEST_F(SpaceGateTest, OldReportsDecideAfterThreeSecondsWithoutAPoll) {
  EXPECT_EQ(PutAt(10), Action::kWait);
  EXPECT_EQ(PutAt(12), Action::kWait);
  EXPECT_EQ(PutAt(13), Action::kRefuse);
  EXPECT_EQ(PutAt(14), Action::kWait) << "a later put must wait for new reports again";
}

}  // namespace
}  // namespace mainstay::member
