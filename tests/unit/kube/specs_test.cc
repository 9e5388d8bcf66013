// Tests the fields that are read from the specs of Kubernetes objects.
#include "kube/specs.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"

namespace mainstay::kube {
namespace {

std::string Bytes(uint32_t number, std::string_view bytes) {
  std::string field;
  AppendBytesField(&field, number, bytes);
  return field;
}

std::string WithSpec(const std::string& spec) {
  return std::string("k8s\0", 4) + Bytes(2, Bytes(2, spec));
}

TEST(SpecsTest, AServiceHoldsItsAddressesUnlessItIsHeadless) {
  EXPECT_THAT(AddressesOfService(WithSpec(Bytes(1, "\x28\x50") + Bytes(3, "10.0.0.1"))).value(),
              ::testing::ElementsAre("node port 80", "cluster IP 10.0.0.1"));
  EXPECT_TRUE(AddressesOfService(WithSpec(Bytes(3, "None"))).value().empty());
}

TEST(SpecsTest, VolumesAndClaimsNameEachOther) {
  EXPECT_EQ(VolumeOfClaim(WithSpec(Bytes(3, "disk"))), "disk");
  EXPECT_EQ(VolumeOfClaim(WithSpec(Bytes(1, "ReadWriteOnce"))), "");
  const std::string claim = Bytes(4, Bytes(2, "team") + Bytes(3, "data") + Bytes(4, "uid"));
  EXPECT_THAT(ReadVolumeSpec(WithSpec(claim + Bytes(5, "Retain"))).value(),
              ::testing::FieldsAre("team", "data", "uid", true));
  EXPECT_FALSE(ReadVolumeSpec(WithSpec(claim + Bytes(5, "Delete"))).value().retained);
}

TEST(SpecsTest, AnEncryptedSpecIsUnknownAndNotEmpty) {
  EXPECT_FALSE(AddressesOfService("k8s:enc:x"));
  EXPECT_FALSE(VolumeOfClaim("k8s:enc:x"));
  EXPECT_FALSE(ReadVolumeSpec("k8s:enc:x"));
}

TEST(SpecsTest, ALeaseLastsFifteenSecondsUnlessItSaysOtherwise) {
  EXPECT_EQ(LeaseSecondsOf(WithSpec("\x10\x28")), 40);
  EXPECT_EQ(LeaseSecondsOf("k8s:enc:x"), 15);
}

}  // namespace
}  // namespace mainstay::kube
