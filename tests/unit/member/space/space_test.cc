// Tests the patterns of prefix quotas, the search for large prefixes, and the interpretation of
// Kubernetes keys and values. tests/sim/overload_test.cc tests the rules that use them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "kube/objects.h"
#include "member/space/prefix_usage.h"
#include "tests/unit/member/harness.h"

namespace mainstay::server {
namespace {

TEST(PrefixQuotaTest, WildcardMatchesExactlyOnePathComponent) {
  const PrefixQuota quota{"/registry/*/"};
  EXPECT_EQ(quota.Match("/registry/pods/default/a"), "/registry/pods/");
  EXPECT_EQ(quota.Match("/registry/health"), std::nullopt);
  EXPECT_EQ(quota.Match("/registry"), std::nullopt);
  EXPECT_EQ(quota.Match("/other/pods/a"), std::nullopt);
  EXPECT_EQ(PrefixQuota{"/*/x/*/"}.Match("/a/x/b/c"), "/a/x/b/");
  EXPECT_EQ(PrefixQuota{"job"}.Match("jobs"), "job");
}

TEST(PrefixQuotaTest, MalformedQuotasAreRejected) {
  for (const char* pattern : {"", "/a/*", "/a*/", "/*b/", "/**/", "\xff"}) {
    EXPECT_FALSE(CheckQuota({pattern, 1}).ok()) << pattern;
  }
  EXPECT_FALSE(CheckQuota({"/a/", 0, 0}).ok());
  EXPECT_FALSE(CheckQuota({"/a/", -1, 1}).ok());
  const std::string key = std::string(kQuotaKeyPrefix) + "*/";
  for (const char* value : {"", "[]", "{}", R"({"keys":"1"})"}) {
    EXPECT_FALSE(DecodeQuota(key, value).ok()) << value;
  }
  EXPECT_THAT(DecodeQuota(key, EncodeQuota({"", 5, 6, true})).value(),
              ::testing::FieldsAre("*/", 5, 6, true));
}

TEST(KubernetesValuesTest, DeletionTimestampIsFoundInEveryEncoding) {
  const auto protobuf = [](uint32_t timestamp_field) {
    std::string metadata, object, value("k8s\0", 4);
    AppendBytesField(&metadata, timestamp_field, "\x08\x01");
    AppendBytesField(&object, 1, metadata);
    AppendBytesField(&value, 1, "type");
    AppendBytesField(&value, 2, object);
    return value;
  };
  EXPECT_TRUE(kube::MayBeTerminatingObject(protobuf(9)));
  EXPECT_FALSE(kube::MayBeTerminatingObject(protobuf(8)));  // Field 8 is the creation timestamp.
  EXPECT_FALSE(kube::MayBeTerminatingObject(protobuf(9).substr(0, 14)));
  EXPECT_TRUE(kube::MayBeTerminatingObject(R"({"metadata":{"deletionTimestamp":"2026"}})"));
  EXPECT_FALSE(kube::MayBeTerminatingObject(R"({"metadata":{"deletionTimestamp":null}})"));
  EXPECT_TRUE(kube::MayBeTerminatingObject("\xd9\xd9\xf7\xa1QdeletionTimestamp"));
  EXPECT_TRUE(kube::MayBeTerminatingObject("k8s:enc:kms:v2:"));
  EXPECT_FALSE(kube::MayBeTerminatingObject("deletionTimestamp"));
  // CBOR without an apiVersion belongs to another application, so undelete must not see a deletion in it.
  EXPECT_FALSE(kube::ReadObjectMetadata("\xd9\xd9\xf7\xa1QdeletionTimestamp").terminating);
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
  EXPECT_EQ(kube::LastManagerOf(ManagedObject({{"kubectl", 5}, {"kubelet", 9}, {"scheduler", 7}})),
            "kubelet");
  EXPECT_EQ(kube::LastManagerOf(ManagedObject({{"a", 9}, {"a", 9}, {"b", 9}, {"c", 9}, {"d", 9}})),
            "a,b,c");
  EXPECT_EQ(kube::LastManagerOf(kManagedJson), "operator");
  EXPECT_EQ(kube::LastManagerOf("k8s:enc:kms:v2:"), "(encrypted)");
}

TEST(KubernetesValuesTest, HostileValuesHaveNoWriterOrAShortOne) {
  for (const std::string& value : {ManagedObject({{"kubelet", 9}}), std::string(kManagedJson)}) {
    for (size_t size = 0; size < value.size(); ++size) {
      EXPECT_EQ(kube::LastManagerOf(value.substr(0, size)), "") << size;
    }
  }
  for (const char* value : {R"({"metadata":1})", R"({"metadata":{"managedFields":{}}})",
                            R"({"metadata":{"managedFields":[1,null,{"manager":2,"time":[]}]}})"}) {
    EXPECT_EQ(kube::LastManagerOf(value), "") << value;
  }
  EXPECT_EQ(kube::LastManagerOf(R"({"a":)" + std::string(100'000, '[')), "");
  EXPECT_EQ(kube::LastManagerOf(ManagedObject({{std::string(100'000, 'x'), 1}})).size(), 128U);
}

TEST(KubernetesValuesTest, KeysNameTheirResourceAndNamespace) {
  const auto parsed = [](std::string_view key) {
    return kube::KubernetesResourceOf(key) + " in " +
           std::string(kube::ParseKubernetesKey(key).namespace_name);
  };
  EXPECT_EQ(parsed("/registry/pods/team/a"), "pods in team");
  EXPECT_EQ(parsed("/registry/minions/node.example.com"), "nodes in ");
  EXPECT_EQ(parsed("/registry/services/specs/team/a"), "services in team");
  EXPECT_EQ(parsed("/registry/services/endpoints/team/a"), "endpoints in team");
  EXPECT_EQ(parsed("/registry/example.com/widgets/team/a"), "widgets.example.com in team");
  EXPECT_EQ(parsed("/registry/example.com/gadgets/a"), "gadgets.example.com in ");
  for (const char* other : {"/registry/health", "/registry/example.com/a", "/app/pods/team/a"}) {
    EXPECT_EQ(parsed(other), " in ") << other;
  }
}

class PrefixUsageTest : public MemberTest {
 protected:
  static std::vector<std::string> Names(const std::vector<PrefixUsage>& prefixes) {
    std::vector<std::string> names;
    for (const PrefixUsage& p : prefixes) {
      names.push_back(p.prefix);
    }
    return names;
  }
};

TEST_F(PrefixUsageTest, LargestPrefixesIncludeHistory) {
  Start();
  EXPECT_TRUE(LargestPrefixes(server_->View(), 3).empty());
  for (int i = 0; i < 5; ++i) {
    Put("/registry/pods/a", std::string(1000, 'x'));
  }
  Put("/registry/jobs/a", std::string(2000, 'x'));
  Put("plain", std::string(3000, 'x'));
  Put("/small/a", "");
  EXPECT_THAT(Names(LargestPrefixes(server_->View(), 3)),
              ::testing::ElementsAre("/registry/pods/", "plain", "/registry/jobs/"));
  EXPECT_EQ(PrintablePrefix("a\n\xff"), "a\\x0a\\xff");
}

TEST_F(PrefixUsageTest, QuotaListsItsFullestPrefixes) {
  Start();
  for (const char* key :
       {"/a", "/a/w/1", "/a/x/1", "/a/y/1", "/b/x", "/b/x/1", "/b/x/2", "/c/x/1", "/d/x/1"}) {
    Put(key, "");
  }
  Delete("/d/x/1");
  for (int i = 0; i < 25; ++i) {
    Put("n/" + std::to_string(i) + "/k", "");
  }
  const std::vector<QuotaUsage> usage =
      MeasureQuotas(server_->View(), {{"/*/x/", 0, 9}, {"/c/x/", 0, 9}, {"n/*/", 0, 9}});
  EXPECT_THAT(Names(usage[0].fullest), ::testing::ElementsAre("/b/x/", "/a/x/"));
  EXPECT_THAT(Names(usage[1].fullest), ::testing::ElementsAre("/c/x/"));
  EXPECT_EQ(usage[2].fullest.size(), 20U);
  EXPECT_EQ(usage[2].omitted, 5);
}

}  // namespace
}  // namespace mainstay::server
