// Tests fetch::HttpClient against a server that sends one prepared response. The backup tests cover
// TLS and tunnels through a proxy.
#include "base/fetch/http_client.h"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <thread>

#include "base/common/check.h"

namespace mainstay::fetch {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

class HttpClientTest : public ::testing::Test {
 protected:
  HttpClientTest() {
    sockaddr_in address{.sin_family = AF_INET, .sin_port = 0, .sin_addr = {}, .sin_zero = {}};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    auto* const generic = reinterpret_cast<sockaddr*>(&address);
    socklen_t length = sizeof address;
    MS_CHECK(::bind(listener_, generic, length) == 0 && ::listen(listener_, 1) == 0 &&
             ::getsockname(listener_, generic, &length) == 0);
    address_ = "127.0.0.1:" + std::to_string(ntohs(address.sin_port));
    url_ = "http://" + address_;
  }
  ~HttpClientTest() override { ::close(listener_); }

  // Sends `request`, and has the server send `response` once it has read the request's header.
  StatusOr<HttpResponse> Call(const HttpRequest& request,
                              const std::string& response,
                              const WorkControl& control = {}) {
    std::jthread server([&] {
      const int connection = ::accept(listener_, nullptr, nullptr);
      for (char c = 0; ::recv(connection, &c, 1, 0) == 1;) {
        received_ += c;
        if (received_.ends_with("\r\n\r\n")) {
          ::send(connection, response.data(), response.size(), MSG_NOSIGNAL);
          has_request_ = true;
          if (!response.empty()) {
            ::shutdown(connection, SHUT_WR);
          }
        }
      }
      ::close(connection);
    });
    return HttpClient::Create(options_).value()->Call(request, control);
  }

  const int listener_ = ::socket(AF_INET, SOCK_STREAM, 0);
  const std::string ok_ = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
  std::string address_, url_, received_;
  HttpOptions options_;
  std::atomic<bool> has_request_ = false;
};

TEST_F(HttpClientTest, SendsOnlyTheGivenHeadersAndReturnsAnyStatus) {
  const auto response =
      Call({.method = "PUT", .url = url_ + "/a/../b%20c?d=", .headers = {{"host", "h"}}},
           "HTTP/1.1 307 Moved\r\nLocation: http://elsewhere/ \r\nContent-Length: 1\r\n\r\nx");
  ASSERT_TRUE(response.ok()) << response.status();
  EXPECT_EQ(received_, "PUT /a/../b%20c?d= HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n");
  EXPECT_EQ(response->status, 307);
  EXPECT_EQ(response->Header("location"), "http://elsewhere/");
  EXPECT_EQ(response->body, "x");
}

TEST_F(HttpClientTest, FailsIfTheResponseIsCutOffAnywhere) {
  for (size_t size = 1; size < ok_.size(); ++size) {
    EXPECT_TRUE(absl::IsUnavailable(Call({.url = url_}, ok_.substr(0, size)).status())) << size;
  }
}

TEST_F(HttpClientTest, LimitsTheResponseBody) {
  EXPECT_EQ(Message(Call({.url = url_ + "/?secret", .response_bytes_max = 1}, ok_).status()),
            url_ + " responded with more than 1 bytes");
}

TEST_F(HttpClientTest, LimitsTheResponseHeader) {
  std::string response = "HTTP/1.1 200 OK\r\n";
  while (response.size() <= kHeaderBytesMax) {
    response += "a: " + std::string(1000, 'b') + "\r\n";
  }
  response += "Content-Length: 0\r\n\r\n";
  EXPECT_TRUE(absl::IsUnavailable(Call({.url = url_}, response).status()));
}

TEST_F(HttpClientTest, CancelsARequestThatGetsNoResponse) {
  const HttpRequest request{.url = url_, .timeout = std::chrono::hours(1)};
  EXPECT_TRUE(absl::IsCancelled(Call(request, "", WorkControl(has_request_)).status()));
}

TEST_F(HttpClientTest, SendsTheWholeUrlAndThePasswordToAProxy) {
  options_.proxy.http_proxy = "http://user:password@" + address_;
  EXPECT_TRUE(Call({.url = "http://server.invalid/a"}, ok_).ok());
  EXPECT_THAT(received_, AllOf(StartsWith("GET http://server.invalid/a HTTP/1.1\r\n"),
                               HasSubstr("Proxy-Authorization: Basic dXNlcjpwYXNzd29yZA==")));
}

TEST_F(HttpClientTest, AnErrorNamesTheProxyWithoutItsPassword) {
  options_.proxy.https_proxy = "http://user:password@proxy:not-a-port";
  const auto response = HttpClient::Create(options_).value()->Call({.url = "https://a.invalid/"});
  EXPECT_THAT(std::string(Message(response.status())),
              AllOf(HasSubstr("through the proxy proxy:not-a-port"), Not(HasSubstr("password"))));
}

TEST_F(HttpClientTest, RejectsOtherProtocolsLineBreaksAndBadCaFiles) {
  const auto client = HttpClient::Create({}).value();
  EXPECT_TRUE(absl::IsInvalidArgument(client->Call({.url = "file:///etc/passwd"}).status()));
  EXPECT_TRUE(absl::IsInvalidArgument(
      client->Call({.url = url_, .headers = {{"token", "a\r\nb: c"}}}).status()));
  EXPECT_TRUE(absl::IsInvalidArgument(HttpClient::Create({.ca_file = "/dev/null"}).status()));
}

}  // namespace
}  // namespace mainstay::fetch
