// Tests that URLs are split as in Go, and are accepted or rejected with etcd's error texts.
#include "base/common/url.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace mainstay {
namespace {

TEST(SplitUrlTest, FindsEveryPart) {
  const UrlParts url = SplitUrl("HTTPS://me:secret@[::1]:2379/a/b?x=1#top");
  EXPECT_EQ(url.scheme, "https");
  EXPECT_EQ(url.location, "me:secret@[::1]:2379/a/b?x=1#top");
  EXPECT_EQ(url.userinfo, "me:secret");
  EXPECT_EQ(url.host_port, "[::1]:2379");
  EXPECT_EQ(url.host, "::1");
  EXPECT_EQ(url.port, "2379");
  EXPECT_EQ(url.path, "/a/b");
  EXPECT_EQ(url.query_and_fragment, "?x=1#top");
  EXPECT_TRUE(url.is_http() && url.is_tls() && !url.is_unix());
}

TEST(SplitUrlTest, TheLocationOfAUnixUrlIsTheSocketPath) {
  EXPECT_EQ(SplitUrl("unix:///run/a#b").location, "/run/a#b");
  EXPECT_EQ(SplitUrl("unix:/run/a").location, "/run/a");
  EXPECT_EQ(SplitUrl("unixs://m1:2380").location, "m1:2380");
  EXPECT_EQ(SplitUrl("unixs:m1:2380").location, "m1:2380");
}

TEST(SplitUrlTest, AnAddressNeedsNoScheme) {
  EXPECT_EQ(SplitUrl("localhost:2379").scheme, "localhost");
  EXPECT_EQ(SplitUrl("10.0.0.1:2379").scheme, "");
  EXPECT_EQ(SplitUrl("").scheme, "");
  for (const char* text : {"localhost:2379", "http://localhost:2379", "me@localhost:2379/"}) {
    EXPECT_EQ(SplitUrlOrAddress(text).host, "localhost") << text;
    EXPECT_EQ(SplitUrlOrAddress(text).port, "2379") << text;
  }
}

TEST(SplitHostPortTest, AnIpv6AddressHasAPortOnlyAfterBrackets) {
  EXPECT_EQ(SplitHostPort("[::1]:2379").host, "[::1]");
  EXPECT_EQ(SplitHostPort(":2379").port, "2379");
  for (const char* address : {"", "host", "::1", "[::1]"}) {
    EXPECT_EQ(SplitHostPort(address).host, address);
    EXPECT_EQ(SplitHostPort(address).port, "") << address;
  }
}

TEST(CheckUrlTest, MembershipUrlsFollowEtcdAndGo) {
  const struct {
    const char* url;
    const char* error;  // The expected error prefix, or nullptr if the URL is valid.
  } kCases[] = {
      {"http://127.0.0.1:2380", nullptr},
      {"https://host.example:2379", nullptr},
      {"HTTP://host:1", nullptr},
      {"http://[::1]:2380", nullptr},
      {"http://user@host:80", nullptr},
      {"http://host:", nullptr},
      {"unix:///var/run/x.sock", nullptr},
      {"unixs://localhost:2379", nullptr},
      {"unix:/abs/path", nullptr},
      {"http://host", "URL address does not have the form \"host:port\": http://host"},
      {"http://::1:2380", "URL address does not have the form"},
      {"http://[::1]", "URL address does not have the form"},
      {"http://host:port", "URL address does not have the form"},
      {"http:host:1", "URL address does not have the form"},
      {"http://host:1/", "URL must not contain a path: http://host:1/"},
      {"http://host:1/x", "URL must not contain a path: http://host:1/x"},
      {"ftp://host:1", "URL scheme must be http, https, unix, or unixs: ftp://host:1"},
      {"localhost:2380", "URL scheme must be http, https, unix, or unixs: localhost:2380"},
      {"127.0.0.1:2380", "URL scheme must be http, https, unix, or unixs: "},
      {"", "URL scheme must be http, https, unix, or unixs: "},
      {"http://a b:1", "parse "},
      {"http://[fe80::1%25eth0]:2380", nullptr},
      {"http://us%41er:p@h%C3%A9:1?%zz", nullptr},
      {"http://a{b}:1", "parse "},
      {"http://a%zz:1", "parse "},
      {"http://a%41:1", "parse "},
      {"http://[host]:1", "parse "},
      {"http://[10.0.0.1]:1", "parse "},
      {"http://u^ser@host:1", "parse "},
      {"http://host:1#%", "parse "},
      {"unix://host:port", "parse "},
      {"unix:///100%", "parse "},
  };
  for (const auto& c : kCases) {
    const Status status = CheckUrl(c.url, UrlRules::kMembership);
    if (c.error == nullptr) {
      EXPECT_TRUE(status.ok()) << c.url << ": " << status;
    } else {
      EXPECT_THAT(std::string(Message(status)), testing::StartsWith(c.error)) << c.url;
    }
  }
}

TEST(CheckUrlTest, FlagsHaveTheirOwnRules) {
  for (const char* url : {"http://host:", "http://me:secret@host:1", "http://host:1?x"}) {
    EXPECT_TRUE(CheckUrl(url, UrlRules::kMembership).ok()) << url;
    EXPECT_FALSE(CheckUrl(url, UrlRules::kFlag).ok()) << url;
  }
  for (const char* url : {"unix:///my sockets/100%", "http://[fe80::1%eth0]:2379"}) {
    EXPECT_FALSE(CheckUrl(url, UrlRules::kMembership).ok()) << url;
    EXPECT_TRUE(CheckUrl(url, UrlRules::kFlag).ok()) << url;
  }
}

TEST(NormalizeUrlTest, ChangesOnlyTheScheme) {
  EXPECT_EQ(NormalizeUrl("HTTP://Host.Example:080"), "http://Host.Example:080");
  EXPECT_EQ(NormalizeUrl("Unix:/A/../%7e"), "unix:/A/../%7e");
}

}  // namespace
}  // namespace mainstay
