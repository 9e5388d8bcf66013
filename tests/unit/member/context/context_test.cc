// Tests the rounds of the timer thread and the table of peer routes.
#include <gtest/gtest.h>

#include <optional>

#include "member/context/peer_routes.h"
#include "tests/unit/member/context_fixture.h"

namespace mainstay::member {
namespace {

class RoundTest : public ContextFixture<> {
 protected:
  Round RunJob() {
    Pending job = context_.RunOnPool([] { return NotFound("the job's result"); });
    result_ = co_await job;
  }
  std::optional<Status> result_;
};

TEST_F(RoundTest, ContinuesOnlyOnTheTimerThread) {
  const Round round = RunJob();
  pool_.Run();
  EXPECT_TRUE(round.running());
  EXPECT_EQ(result_, std::nullopt);
  DrainMailbox();
  EXPECT_FALSE(round.running());
  EXPECT_EQ(result_, NotFound("the job's result"));
}

TEST_F(RoundTest, ResultOfAnAbandonedRoundIsDropped) {
  EXPECT_TRUE(RunJob().running());
  pool_.Run();
  EXPECT_TRUE(mailbox_.Drain());
  EXPECT_EQ(result_, std::nullopt);
}

TEST_F(RoundTest, SecondRoundBesideARunningOneAborts) {
  Round round = RunJob();
  EXPECT_DEATH(round = RunJob(), "running");
}

TEST(PeerRoutesTest, ChecksPathMethodAndStoreBeforeTheHandler) {
  Status store;
  PeerRoutes routes([&store] { return store; });
  const auto accept = [](PeerCall call) { call.respond({kHttpAccepted}); };
  routes.Add({"GET", "/a"}, PeerRoutes::Needs::kHealthyStore, accept);
  routes.Add({"POST", "/b/"}, PeerRoutes::Needs::kNothing, accept);
  const auto status_of = [&routes](const char* method, const char* path) {
    int status = 0;
    routes.Serve({MemberId(2), {method, path}, [&status](const transport::CallResponse& response) {
                    status = response.status;
                  }});
    return status;
  };
  EXPECT_EQ(status_of("GET", "/a"), kHttpAccepted);
  EXPECT_EQ(status_of("GET", "/ab"), kHttpNotFound);
  EXPECT_EQ(status_of("POST", "/a"), kHttpMethodNotAllowed);
  store = Unavailable("faulty");
  EXPECT_EQ(status_of("GET", "/a"), kHttpUnavailable);
  EXPECT_EQ(status_of("POST", "/b/7"), kHttpAccepted);
  EXPECT_DEATH(routes.Add({"GET", "/b/c"}, PeerRoutes::Needs::kNothing, accept), "/b/c");
}

}  // namespace
}  // namespace mainstay::member
