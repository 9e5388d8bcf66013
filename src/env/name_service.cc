#include "env/name_service.h"

#include <arpa/inet.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <optional>
#include <thread>
#include <tuple>

namespace mainstay {
namespace {

constexpr std::chrono::nanoseconds kRetry = std::chrono::seconds(1);
constexpr size_t kAnswerBytesMax = 65536;  // DNS over TCP
constexpr size_t kSrvHeadBytes = 6;        // priority, weight, port

std::string NumericAddress(const sockaddr* address, socklen_t length) {
  std::array<char, NI_MAXHOST> host{};
  std::array<char, NI_MAXSERV> port{};
  if (::getnameinfo(address, length, host.data(), host.size(), port.data(), port.size(),
                    NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
    return {};
  }
  const std::string name = host.data();
  return (name.find(':') == std::string::npos ? name : "[" + name + "]") + ":" + port.data();
}

StatusOr<std::string> LookUp(const std::string& host, const std::string& port) {
  addrinfo hints{};
  hints.ai_family = AF_UNSPEC;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (const int error = ::getaddrinfo(host.c_str(), port.c_str(), &hints, &found); error != 0) {
    const std::string what = "lookup " + host + ": ";
    return error == EAI_NONAME || error == EAI_NODATA ? NotFound(what + "no such host")
                                                      : Unavailable(what + ::gai_strerror(error));
  }
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owned(found, ::freeaddrinfo);
  std::string address = NumericAddress(found->ai_addr, found->ai_addrlen);
  if (address.empty()) {
    return DataLoss("lookup " + host + ": an address that cannot be written");
  }
  return address;
}

class DnsNameService : public NameService {
 public:
  explicit DnsNameService(std::optional<sockaddr_in> server) : server_(server) {}

  StatusOr<std::string> Address(const std::string& host_port,
                                std::chrono::nanoseconds timeout) override {
    const size_t colon = host_port.rfind(':');
    if (colon == std::string::npos) {
      return InvalidArgument("address " + host_port + ": missing port in address");
    }
    std::string host = host_port.substr(0, colon);
    if (host.starts_with('[') && host.ends_with(']')) {
      host = host.substr(1, host.size() - 2);
    }
    const auto until = std::chrono::steady_clock::now() + timeout;
    for (;;) {
      StatusOr<std::string> address = LookUp(host, host_port.substr(colon + 1));
      if (address.ok() || std::chrono::steady_clock::now() + kRetry > until) {
        return address;
      }
      std::this_thread::sleep_for(kRetry);
    }
  }

  StatusOr<std::vector<Service>> Services(const std::string& name) override {
    struct __res_state state {};
    if (::res_ninit(&state) != 0) {
      return Unavailable("lookup " + name + ": the resolver cannot be set up");
    }
    const std::unique_ptr<struct __res_state, void (*)(res_state)> owned(&state, ::res_nclose);
    if (server_) {
      state.nscount = 1;
      state.nsaddr_list[0] = *server_;
    }
    std::vector<unsigned char> answer(kAnswerBytesMax);
    const int length = ::res_nquery(&state, name.c_str(), ns_c_in, ns_t_srv, answer.data(),
                                    static_cast<int>(answer.size()));
    if (length < 0) {
      const bool absent = state.res_h_errno == HOST_NOT_FOUND || state.res_h_errno == NO_DATA;
      return absent ? NotFound("lookup " + name + ": no such host")
                    : Unavailable("lookup " + name + ": " + ::hstrerror(state.res_h_errno));
    }
    return Decode(name, answer.data(), length);
  }

 private:
  static StatusOr<std::vector<Service>> Decode(const std::string& name,
                                               const unsigned char* answer,
                                               int length) {
    const Status broken = DataLoss("lookup " + name + ": cannot unmarshal DNS message");
    ns_msg message;
    if (::ns_initparse(answer, length, &message) != 0) {
      return broken;
    }
    std::vector<std::tuple<uint16_t, std::string, uint16_t>> found;  // priority, host, port
    for (int i = 0; i < ns_msg_count(message, ns_s_an); ++i) {
      ns_rr record;
      if (::ns_parserr(&message, ns_s_an, i, &record) != 0) {
        return broken;
      }
      if (ns_rr_type(record) != ns_t_srv) {
        continue;  // an alias on the way
      }
      const unsigned char* data = ns_rr_rdata(record);
      std::array<char, NS_MAXDNAME> host{};
      if (ns_rr_rdlen(record) <= kSrvHeadBytes ||
          ::ns_name_uncompress(answer, answer + length, data + kSrvHeadBytes, host.data(),
                               host.size()) < 0) {
        return broken;
      }
      found.emplace_back(static_cast<uint16_t>(ns_get16(data)), host.data(),
                         static_cast<uint16_t>(ns_get16(data + 4)));
    }
    std::sort(found.begin(), found.end());
    std::vector<Service> out;
    for (auto& [priority, host, port] : found) {
      out.push_back({std::move(host), port});
    }
    return out;
  }

  const std::optional<sockaddr_in> server_;
};

}  // namespace

NameService& SystemNames() {
  static DnsNameService names{std::nullopt};
  return names;
}

std::unique_ptr<NameService> NewNameService(const std::string& ipv4, uint16_t port) {
  sockaddr_in server{};
  server.sin_family = AF_INET;
  server.sin_port = htons(port);
  if (::inet_pton(AF_INET, ipv4.c_str(), &server.sin_addr) != 1) {
    return nullptr;
  }
  return std::make_unique<DnsNameService>(server);
}

}  // namespace mainstay
