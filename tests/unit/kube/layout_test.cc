// Tests the parsing and the construction of Kubernetes keys.
#include "kube/layout.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace mainstay::kube {
namespace {

TEST(LayoutTest, KeysNameTheirResourceAndNamespace) {
  const auto parsed = [](std::string_view key) {
    return Layout().ResourceOf(key) + " in " + std::string(Layout().Parse(key).namespace_name);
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

TEST(LayoutTest, SlashesInThePrefixDoNotMatter) {
  for (const char* prefix : {"a/b", "/a/b", "/a/b/", "//a//b//"}) {
    EXPECT_EQ(Layout(prefix).root(), "/a/b/") << prefix;
  }
  EXPECT_EQ(Layout("").root(), "/");
}

TEST(LayoutTest, EverythingButTheCompactionKeyFollowsThePrefix) {
  const Layout layout("/a.b");
  EXPECT_EQ(layout.ResourceOf("/a.b/pods/team/x"), "pods");
  EXPECT_EQ(layout.ResourceOf("/registry/pods/team/x"), "");
  EXPECT_TRUE(layout.Owns("/a.b/health"));
  EXPECT_TRUE(layout.Owns("compact_rev_key"));
  EXPECT_FALSE(layout.Owns("/a.bc/pods/team/x"));
}

TEST(LayoutTest, LeasesAreProtectedUnderEveryPrefix) {
  using enum Protection;
  const Layout layout;
  for (const std::string root :
       {"", "/registry", "/kubernetes.io", "/tenants/a/registry", "proxied/registry"}) {
    EXPECT_EQ(layout.ProtectionOf(root + "/leases/kube-node-lease/a", ""), kCritical) << root;
    EXPECT_EQ(layout.ProtectionOf(root + "/masterleases/10.0.0.1", ""), kCritical) << root;
    EXPECT_EQ(layout.ProtectionOf(root + "/leases/team/a", ""), kProtected) << root;
    EXPECT_EQ(layout.ProtectionOf(root + "/configmaps/leases/a", ""), kNone) << root;
    EXPECT_EQ(layout.ProtectionOf(root + "/", ""), kNone) << root;
  }
  EXPECT_EQ(layout.ProtectionOf("compact_rev_key", ""), kCritical);
  EXPECT_EQ(layout.ProtectionOf("proxied/compact_rev_key", "1234"), kCritical);
  const std::string secret = std::string("k8s\0", 4) + "\x0a\x08\x12\x06Secret";
  EXPECT_EQ(layout.ProtectionOf("/registry/x/masterleases/a", secret), kNone);
  EXPECT_EQ(layout.ProtectionOf("/registry/secrets/masterleases/a", "k8s:enc:"), kNone);
  EXPECT_EQ(layout.ProtectionOf("/registry/a.io/b/masterleases/a", R"({"apiVersion":1})"), kNone);
}

TEST(LayoutTest, KeysUseTheDirectoryOfTheirResource) {
  EXPECT_EQ(Layout().KeyOf("pods", "team", "a"), "/registry/pods/team/a");
  EXPECT_EQ(Layout().KeyOf("nodes", "a"), "/registry/minions/a");
  EXPECT_EQ(Layout().PrefixOf("services"), "/registry/services/specs/");
  EXPECT_EQ(Layout().PrefixOf("widgets.example.com"), "/registry/example.com/widgets/");
}

}  // namespace
}  // namespace mainstay::kube
