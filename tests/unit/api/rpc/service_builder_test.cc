// Tests what a method takes from its descriptor, and that a mismatch stops the process.
#include "api/rpc/service_builder.h"

#include <gtest/gtest.h>

namespace mainstay::api {
namespace {

class ServiceBuilderTest : public ::testing::Test {
 protected:
  static void Compact(const CallPtr&, const etcdserverpb::CompactionRequest&) {}

  MetricRegistry metrics_;
  MethodRegistry registry_{metrics_, /*extensive_metrics=*/false};
  ServiceBuilder service_{registry_, "KV", etcdserverpb::RangeRequest::descriptor()};
};

TEST_F(ServiceBuilderTest, AMethodWithoutRulesIsOnlyForRootOnAReadyVoter) {
  const Method& method = service_.Add("Compact", Compact);
  EXPECT_EQ(registry_.Find("/etcdserverpb.KV/Compact"), &method);
  EXPECT_EQ(method.response_type, "etcdserverpb.CompactionResponse");
  EXPECT_EQ(method.who, Who::kRoot);
  EXPECT_FALSE(method.served_to_learner());
  EXPECT_FALSE(method.served_without_store());
}

TEST_F(ServiceBuilderTest, AHandlerMustMatchTheDescriptor) {
  EXPECT_DEATH(service_.Add("Compaction", Compact), "lacks the method");
  EXPECT_DEATH(service_.Add("Put", Compact), "another request type");
  EXPECT_DEATH(service_.Add("RangeStream", Compact), "is a stream");
}

}  // namespace
}  // namespace mainstay::api
