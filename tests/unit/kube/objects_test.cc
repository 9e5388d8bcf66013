// Tests the interpretation of the metadata of Kubernetes objects.
#include "kube/objects.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"

namespace mainstay::kube {
namespace {

TEST(KubernetesValuesTest, DeletionTimestampIsFoundInEveryEncoding) {
  const auto protobuf = [](uint32_t timestamp_field) {
    std::string metadata, object, value("k8s\0", 4);
    AppendBytesField(&metadata, timestamp_field, "\x08\x01");
    AppendBytesField(&object, 1, metadata);
    AppendBytesField(&value, 1, "type");
    AppendBytesField(&value, 2, object);
    return value;
  };
  EXPECT_TRUE(MayBeTerminatingObject(protobuf(9)));
  EXPECT_FALSE(MayBeTerminatingObject(protobuf(8)));  // Field 8 is the creation timestamp.
  EXPECT_FALSE(MayBeTerminatingObject(protobuf(9).substr(0, 14)));
  EXPECT_TRUE(MayBeTerminatingObject(R"({"metadata":{"deletionTimestamp":"2026"}})"));
  EXPECT_FALSE(MayBeTerminatingObject(R"({"metadata":{"deletionTimestamp":null}})"));
  EXPECT_TRUE(MayBeTerminatingObject("\xd9\xd9\xf7\xa1QdeletionTimestamp"));
  EXPECT_TRUE(MayBeTerminatingObject("k8s:enc:kms:v2:"));
  EXPECT_FALSE(MayBeTerminatingObject("deletionTimestamp"));
  // CBOR without an apiVersion belongs to another application, so undelete must not see a deletion in it.
  EXPECT_FALSE(ReadObjectMetadata("\xd9\xd9\xf7\xa1QdeletionTimestamp").terminating);
}

// Returns a protobuf object whose managedFields have the given managers and times.
std::string ManagedObject(const std::vector<std::pair<std::string, uint64_t>>& managers) {
  std::string metadata, object, value("k8s\0", 4);
  for (const auto& [manager, written] : managers) {
    std::string time, entry;
    AppendVarintField(&time, 1, written);
    AppendBytesField(&entry, 1, manager);
    AppendBytesField(&entry, 4, time);
    AppendBytesField(&metadata, 17, entry);
  }
  AppendBytesField(&object, 1, metadata);
  AppendBytesField(&value, 2, object);
  return value;
}

constexpr std::string_view kManagedJson = R"({"metadata":{"managedFields":[
    {"manager":"operator","time":"2026-01-02T00:00:00Z"}, {"manager":"untimed"},
    {"manager":"helm","time":"2026-01-01T23:59:59Z"}]}})";

TEST(KubernetesValuesTest, TheNewestManagedFieldsEntryNamesTheWriter) {
  EXPECT_EQ(LastManagerOf(ManagedObject({{"kubectl", 5}, {"kubelet", 9}, {"scheduler", 7}})),
            "kubelet");
  EXPECT_EQ(LastManagerOf(ManagedObject({{"a", 9}, {"a", 9}, {"b", 9}, {"c", 9}, {"d", 9}})),
            "a,b,c");
  EXPECT_EQ(LastManagerOf(kManagedJson), "operator");
  EXPECT_EQ(LastManagerOf("k8s:enc:kms:v2:"), "(encrypted)");
}

TEST(KubernetesValuesTest, HostileValuesHaveNoWriterOrAShortOne) {
  for (const std::string& value : {ManagedObject({{"kubelet", 9}}), std::string(kManagedJson)}) {
    for (size_t size = 0; size < value.size(); ++size) {
      EXPECT_EQ(LastManagerOf(value.substr(0, size)), "") << size;
    }
  }
  for (const char* value : {R"({"metadata":1})", R"({"metadata":{"managedFields":{}}})",
                            R"({"metadata":{"managedFields":[1,null,{"manager":2,"time":[]}]}})"}) {
    EXPECT_EQ(LastManagerOf(value), "") << value;
  }
  EXPECT_EQ(LastManagerOf(R"({"a":)" + std::string(100'000, '[')), "");
  EXPECT_EQ(LastManagerOf(ManagedObject({{std::string(100'000, 'x'), 1}})).size(), 128U);
}

}  // namespace
}  // namespace mainstay::kube
