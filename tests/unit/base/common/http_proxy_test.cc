// Tests that Mainstay decides whether to use an HTTP proxy by the same rules as Go.
#include "base/common/http_proxy.h"

#include <gtest/gtest.h>

namespace mainstay {
namespace {

bool IsProxied(std::string_view host, std::string no_proxy = "") {
  return ChooseProxy({"proxy:3128", std::move(no_proxy)}, host, "2379").has_value();
}

TEST(HttpProxyTest, LoopbackIsDirect) {
  for (const char* host : {"localhost", "127.0.0.1", "127.9.9.9", "[::1]", "[::ffff:127.0.0.1]"}) {
    EXPECT_FALSE(IsProxied(host)) << host;
  }
  for (const char* host : {"a.localhost", "128.0.0.1", "[::2]", "etcd"}) {
    EXPECT_TRUE(IsProxied(host)) << host;
  }
}

TEST(HttpProxyTest, AnHttpRequestUsesTheProxyForItsScheme) {
  const ProxySettings settings{.https_proxy = "secure", .no_proxy = "b:443", .http_proxy = "plain"};
  EXPECT_EQ(ProxyUrlFor(settings, SplitUrl("https://a/path")), "secure");
  EXPECT_EQ(ProxyUrlFor(settings, SplitUrl("http://b/path")), "plain");
  EXPECT_EQ(ProxyUrlFor(settings, SplitUrl("https://b/path")), "");
  EXPECT_EQ(ProxyUrlFor(settings, SplitUrl("http://[::1]:9000")), "");
}

TEST(HttpProxyTest, NoProxyMatchesNamesAddressesNetworksAndPorts) {
  struct Case {
    const char *no_proxy, *direct, *proxied;
  };
  for (const Case& c :
       std::initializer_list<Case>{{"example.com", "example.com", "badexample.com"},
                                   {" other , EXAMPLE.com ", "A.Example.com", "example.org"},
                                   {".example.com", "a.example.com", "example.com"},
                                   {"*.example.com", "a.example.com", "example.com"},
                                   {"a:2379,b:2380", "a", "b"},
                                   {"10.0.0.1,0.0.2", "10.0.0.1", "10.0.0.2"},
                                   {"10.0.0.1:2379,10.0.0.2:1", "10.0.0.1", "10.0.0.2"},
                                   {"10.0.0.0/9", "10.127.0.1", "10.128.0.1"},
                                   {"fd00::/8", "[fd12::1]", "[fe00::1]"},
                                   {"::/0", "[fd12::1]", "10.0.0.1"},
                                   {"fd00::1,[fd00::2]:1", "[fd00:0::1]", "[fd00::2]"},
                                   {"a,10.0.0.0/33,/,:2379,,", "a", "10.0.0.0"}}) {
    EXPECT_FALSE(IsProxied(c.direct, c.no_proxy)) << c.no_proxy;
    EXPECT_TRUE(IsProxied(c.proxied, c.no_proxy)) << c.no_proxy;
  }
  EXPECT_FALSE(IsProxied("anything", "a,*"));
}

TEST(HttpProxyTest, TheUrlMayHaveCredentials) {
  const auto proxy = ChooseProxy({"http://me:p%40ss%21@proxy:3128/", ""}, "etcd", "2379");
  ASSERT_TRUE(proxy.has_value());
  EXPECT_EQ(proxy->address, "proxy:3128");
  EXPECT_EQ(proxy->credentials, "me:p@ss!");
  EXPECT_FALSE(ChooseProxy({}, "etcd", "2379").has_value());
}

}  // namespace
}  // namespace mainstay
