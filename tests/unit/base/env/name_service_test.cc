// Tests DNS lookups against a minimal DNS server on loopback. SRV records must be returned in a
// deterministic order, and a missing name must give a different error than a malformed response.
#include "base/env/name_service.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <string>
#include <thread>

namespace mainstay {
namespace {

std::string U16(unsigned v) {
  return {static_cast<char>(v >> 8), static_cast<char>(v & 0xFF)};
}
std::string Name(std::initializer_list<std::string> labels) {
  std::string out;
  for (const std::string& label : labels) {
    out += static_cast<char>(label.size());
    out += label;
  }
  return out + '\0';
}
// Encodes an SRV record. Its name is a compression pointer to the query name at offset 12.
std::string Srv(unsigned priority, unsigned port, const std::string& target) {
  const std::string data = U16(priority) + U16(0) + U16(port) + target;
  return U16(0xC00C) + U16(33) + U16(1) + U16(0) + U16(60) +
         U16(static_cast<unsigned>(data.size())) + data;
}

// A DNS server that responds to every query with the same records.
class DnsServer {
 public:
  DnsServer(unsigned code, unsigned count, std::string records)
      : flags_(0x8180 | code), count_(count), records_(std::move(records)) {
    fd_ = ::socket(AF_INET, SOCK_DGRAM, 0);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(::bind(fd_, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
    socklen_t length = sizeof address;
    EXPECT_EQ(::getsockname(fd_, reinterpret_cast<sockaddr*>(&address), &length), 0);
    port_ = ntohs(address.sin_port);
    thread_ = std::thread([this] { Serve(); });
  }
  ~DnsServer() {
    ::shutdown(fd_, SHUT_RDWR);
    thread_.join();
    ::close(fd_);
  }
  uint16_t port() const { return port_; }

 private:
  void Serve() {
    std::array<char, 512> query;
    sockaddr_in from{};
    socklen_t length = sizeof from;
    for (ssize_t n; (n = ::recvfrom(fd_, query.data(), query.size(), 0,
                                    reinterpret_cast<sockaddr*>(&from), &length)) > 12;) {
      // The response repeats the question section: the name, followed by the type and the class.
      const std::string whole(query.data(), static_cast<size_t>(n));
      const std::string question = whole.substr(12, whole.find('\0', 12) + 5 - 12);
      const std::string response = whole.substr(0, 2) + U16(flags_) + U16(1) + U16(count_) +
                                   U16(0) + U16(0) + question + records_;
      ::sendto(fd_, response.data(), response.size(), 0, reinterpret_cast<sockaddr*>(&from),
               length);
    }
  }

  const unsigned flags_, count_;
  const std::string records_;
  int fd_;
  uint16_t port_ = 0;
  std::thread thread_;
};

TEST(NameServiceTest, SortsServicesByPriorityThenName) {
  const DnsServer server(0, 3,
                         Srv(20, 2380, Name({"a", "example", "com"})) +
                             Srv(10, 2381, Name({"c", "example", "com"})) +
                             Srv(10, 2380, Name({"b", "example", "com"})));
  const auto found =
      NewNameService("127.0.0.1", server.port())->Services("_etcd-server._tcp.example.com");
  ASSERT_TRUE(found.ok()) << found.status();
  ASSERT_EQ(found->size(), 3u);
  EXPECT_EQ((*found)[0].host, "b.example.com");
  EXPECT_EQ((*found)[0].port, 2380);
  EXPECT_EQ((*found)[1].host, "c.example.com");
  EXPECT_EQ((*found)[2].host, "a.example.com");
}

TEST(NameServiceTest, AbsentNameIsNotFound) {
  const DnsServer server(3, 0, "");
  const auto found = NewNameService("127.0.0.1", server.port())->Services("_x._tcp.example.com");
  EXPECT_EQ(found.status().code(), absl::StatusCode::kNotFound);
  EXPECT_EQ(Message(found.status()), "lookup _x._tcp.example.com: no such host");
}

TEST(NameServiceTest, TruncatedResponseIsDataLoss) {
  const DnsServer server(0, 2, Srv(10, 2380, Name({"a"})));
  const auto found = NewNameService("127.0.0.1", server.port())->Services("_x._tcp.example.com");
  EXPECT_EQ(found.status().code(), absl::StatusCode::kDataLoss) << found.status();
}

TEST(NameServiceTest, AddressesAreNumeric) {
  EXPECT_EQ(SystemNames().Addresses("127.0.0.1:2380", {})->at(0), "127.0.0.1:2380");
  EXPECT_EQ(SystemNames().Addresses("[::1]:2380", {})->at(0), "[::1]:2380");
  EXPECT_EQ(SystemNames().Addresses("127.0.0.1", {}).status().code(),
            absl::StatusCode::kInvalidArgument);
}

}  // namespace
}  // namespace mainstay
