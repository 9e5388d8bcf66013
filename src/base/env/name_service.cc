#include "base/env/name_service.h"

// Silence deprecation warnings. The c-ares version in Debian 13 deprecates the query functions used
// here, but the version in Debian 12 has no alternative.
#define CARES_NO_DEPRECATED
#include <ares.h>
#include <arpa/nameser.h>
#include <netdb.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <thread>
#include <tuple>
#include <utility>

#include "fmt/format.h"

#include "base/env/address.h"

namespace mainstay {
namespace {

constexpr std::chrono::nanoseconds kRetry = std::chrono::seconds(1);

// The largest DNS response over UDP. A larger one needs TCP, which firewalls often block.
constexpr int kUdpResponseBytesMax = 1232;

// The outcome of one DNS query.
struct DnsResponse {
  bool done = false;
  int status = ARES_SUCCESS;
  std::vector<unsigned char> bytes;
  int size() const { return static_cast<int>(bytes.size()); }
};

bool IsNoSuchName(int status) {
  return status == ARES_ENOTFOUND || status == ARES_ENODATA;
}

void OnDnsResponse(void* argument, int status, int /*timeouts*/, unsigned char* bytes, int length) {
  auto& response = *static_cast<DnsResponse*>(argument);
  response.done = true;
  response.status = status;
  if (status == ARES_SUCCESS) {
    response.bytes.assign(bytes, bytes + length);
  }
}

// Polls the c-ares channel's sockets for up to 100 ms, and then lets c-ares process I/O and
// timeouts.
void PollChannel(ares_channel channel) {
  std::array<ares_socket_t, ARES_GETSOCK_MAXNUM> sockets;
  const int wanted = ares_getsock(channel, sockets.data(), ARES_GETSOCK_MAXNUM);
  std::vector<pollfd> fds;
  for (size_t i = 0; i < sockets.size() && ARES_GETSOCK_READABLE(wanted, i); ++i) {
    const short events = ARES_GETSOCK_WRITABLE(wanted, i) ? POLLIN | POLLOUT : POLLIN;
    fds.push_back({sockets[i], events, 0});
  }
  ::poll(fds.data(), fds.size(), /*timeout=*/100);
  for (const pollfd& fd : fds) {
    ares_process_fd(channel, fd.revents & ~POLLOUT ? fd.fd : ARES_SOCKET_BAD,
                    fd.revents & POLLOUT ? fd.fd : ARES_SOCKET_BAD);
  }
  ares_process_fd(channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
}

// Asks `server`, or the system's DNS servers if it is empty, for the records of one type. `send` is
// ares_search, which applies the search domains, or ares_query, which does not.
DnsResponse AskDns(decltype(&ares_query) send,
                   const std::string& server,
                   const std::string& name,
                   int type) {
  DnsResponse response;
  ares_options options{};
  // A silent server takes about six seconds, which is less than a peer waits for its handshake.
  options.tries = 2;
  options.timeout = 2000;
  options.flags = ARES_FLAG_EDNS;
  options.ednspsz = kUdpResponseBytesMax;
  ares_channel channel = nullptr;
  response.status = ares_init_options(
      &channel, &options, ARES_OPT_TRIES | ARES_OPT_TIMEOUTMS | ARES_OPT_FLAGS | ARES_OPT_EDNSPSZ);
  const std::unique_ptr<ares_channeldata, void (*)(ares_channel)> owned(channel, ares_destroy);
  if (response.status == ARES_SUCCESS && !server.empty()) {
    response.status = ares_set_servers_ports_csv(channel, server.c_str());
  }
  if (response.status == ARES_SUCCESS) {
    send(channel, name.c_str(), ns_c_in, type, OnDnsResponse, &response);
    while (!response.done) {
      PollChannel(channel);
    }
  }
  return response;
}

// Appends the names in the PTR records of `address` to `names`. Returns the c-ares status code.
int AppendPtrNames(const SocketAddress& address, std::vector<std::string>* names) {
  const bool ipv4 = address.storage.ss_family == AF_INET;
  const uint8_t* const bytes =
      ipv4 ? reinterpret_cast<const uint8_t*>(
                 &reinterpret_cast<const sockaddr_in*>(address.get())->sin_addr)
           : reinterpret_cast<const sockaddr_in6*>(address.get())->sin6_addr.s6_addr;
  const int length = ipv4 ? 4 : 16;
  std::string name = ipv4 ? "in-addr.arpa" : "ip6.arpa";
  for (int i = 0; i < length; ++i) {
    name.insert(0, ipv4 ? fmt::format("{}.", bytes[i])
                        : fmt::format("{:x}.{:x}.", bytes[i] % 16, bytes[i] / 16));
  }
  const DnsResponse response = AskDns(ares_query, "", name, ns_t_ptr);
  if (response.status != ARES_SUCCESS) {
    return response.status;
  }
  hostent* host = nullptr;
  const int status = ares_parse_ptr_reply(response.bytes.data(), response.size(), bytes, length,
                                          address.storage.ss_family, &host);
  if (status == ARES_SUCCESS) {
    names->emplace_back(host->h_name);
    for (char** alias = host->h_aliases; *alias != nullptr; ++alias) {
      names->emplace_back(*alias);
    }
    ares_free_hostent(host);
  }
  return status;
}

class DnsNameService : public NameService {
 public:
  explicit DnsNameService(std::string server) : server_(std::move(server)) {}

  StatusOr<std::vector<std::string>> Addresses(const std::string& host_port,
                                               std::chrono::nanoseconds timeout) override {
    const size_t colon = host_port.rfind(':');
    if (colon == std::string::npos) {
      return InvalidArgument("address " + host_port + ": missing port in address");
    }
    const auto until = std::chrono::steady_clock::now() + timeout;
    for (;;) {
      const auto found = LookUpHost(host_port.substr(0, colon), host_port.substr(colon + 1));
      if (found.ok()) {
        std::vector<std::string> out(found->size());
        std::ranges::transform(*found, out.begin(), &SocketAddress::text);
        return out;
      }
      if (std::chrono::steady_clock::now() + kRetry > until) {
        return found.status();
      }
      std::this_thread::sleep_for(kRetry);
    }
  }

  StatusOr<std::vector<Service>> Services(const std::string& name) override {
    DnsResponse response = AskDns(ares_search, server_, name, ns_t_srv);
    if (response.status != ARES_SUCCESS && !IsNoSuchName(response.status)) {
      // c-ares gives up when the query for a search domain fails, so try the name itself.
      response = AskDns(ares_query, server_, name, ns_t_srv);
    }
    ares_srv_reply* parsed = nullptr;
    if (response.status == ARES_SUCCESS) {
      response.status = ares_parse_srv_reply(response.bytes.data(), response.size(), &parsed);
    }
    std::vector<std::tuple<uint16_t, std::string, uint16_t>> records;
    for (const ares_srv_reply* at = parsed; at != nullptr; at = at->next) {
      records.emplace_back(at->priority, at->host, at->port);
    }
    ares_free_data(parsed);
    if (IsNoSuchName(response.status)) {
      return NotFound("lookup " + name + ": no such host");
    }
    if (response.status != ARES_SUCCESS) {
      const std::string text = "lookup " + name + ": " + ares_strerror(response.status);
      const bool malformed = response.status == ARES_EBADRESP || response.status == ARES_EBADNAME;
      return malformed ? DataLoss(text) : Unavailable(text);
    }
    std::sort(records.begin(), records.end());
    std::vector<Service> out;
    for (auto& [priority, host, port] : records) {
      out.push_back({std::move(host), port});
    }
    return out;
  }

 private:
  const std::string server_;  // The DNS server as "ip:port", or empty to use the system's servers.
};

}  // namespace

std::vector<std::string> LookUpNames(const std::string& ip) {
  std::vector<std::string> names;
  const auto parsed = LookUpHost(ip, "0", AI_NUMERICHOST);
  if (!parsed.ok()) {
    return names;
  }
  const SocketAddress& address = parsed->front();
  for (const HostsEntry& entry : ReadHostsFile()) {
    if (const auto listed = LookUpHost(entry.ip, "0", AI_NUMERICHOST);
        listed.ok() && listed->front().text() == address.text()) {
      names.push_back(entry.name);
    }
  }
  if (names.empty()) {
    if (const int status = AppendPtrNames(address, &names);
        status == ARES_SUCCESS || status == ARES_ETIMEOUT) {
      return names;
    }
  }
  // The C library returns only one name, but it knows the other sources in /etc/nsswitch.conf.
  std::array<char, NI_MAXHOST> name{};
  if (::getnameinfo(address.get(), address.length, name.data(), name.size(), nullptr, 0,
                    NI_NAMEREQD) == 0 &&
      names.emplace_back(name.data()).ends_with('.')) {
    names.back().pop_back();
  }
  return names;
}

NameService& SystemNames() {
  static DnsNameService names("");
  return names;
}

std::unique_ptr<NameService> NewNameService(const std::string& ipv4, uint16_t port) {
  return std::make_unique<DnsNameService>(ipv4 + ":" + std::to_string(port));
}

}  // namespace mainstay
