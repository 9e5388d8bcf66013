// Tests CallGrpc() with a server that hangs. The tracing tests cover servers that respond.
#include "base/fetch/grpc_call.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <ctime>

#include "gtest/gtest.h"

namespace mainstay::fetch {
namespace {

TEST(GrpcCallTest, WaitsForASilentServerWithoutSpinning) {
  const int listener = ::socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t length = sizeof address;
  ASSERT_EQ(::bind(listener, reinterpret_cast<sockaddr*>(&address), length), 0);
  ASSERT_EQ(::getsockname(listener, reinterpret_cast<sockaddr*>(&address), &length), 0);
  ASSERT_EQ(::listen(listener, 1), 0);
  const std::string url = "http://127.0.0.1:" + std::to_string(ntohs(address.sin_port)) + "/a/b";

  const std::clock_t began = std::clock();
  // The request is larger than HTTP/2's initial window.
  const Status status =
      CallGrpc(url, "", std::string(512 << 10, 'x'), std::chrono::seconds(1)).status();
  EXPECT_LT(std::clock() - began, CLOCKS_PER_SEC / 4);
  EXPECT_TRUE(absl::IsUnavailable(status)) << status;
  ::close(listener);
}

}  // namespace
}  // namespace mainstay::fetch
