#include "base/env/name_service.h"

// Silence deprecation warnings. The c-ares version in Debian 13 deprecates the query functions used
// here, but the version in Debian 12 has no alternative.
#define CARES_NO_DEPRECATED
#include <ares.h>
#include <arpa/nameser.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <optional>
#include <thread>
#include <tuple>
#include <utility>

#include "base/env/address.h"

namespace mainstay {
namespace {

constexpr std::chrono::nanoseconds kRetry = std::chrono::seconds(1);

// The outcome of one SRV query.
struct SrvResponse {
  std::optional<int> status;  // The c-ares status code. Unset until the query completes.
  // The priority, host and port of each SRV record.
  std::vector<std::tuple<uint16_t, std::string, uint16_t>> records;
};

void OnSrvResponse(void* argument, int status, int /*timeouts*/, unsigned char* bytes, int length) {
  auto& response = *static_cast<SrvResponse*>(argument);
  ares_srv_reply* records = nullptr;
  response.status = status == ARES_SUCCESS ? ares_parse_srv_reply(bytes, length, &records) : status;
  for (const ares_srv_reply* at = records; at != nullptr; at = at->next) {
    response.records.emplace_back(at->priority, at->host, at->port);
  }
  ares_free_data(records);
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

class DnsNameService : public NameService {
 public:
  explicit DnsNameService(std::string server) : server_(std::move(server)) {}

  StatusOr<std::string> Address(const std::string& host_port,
                                std::chrono::nanoseconds timeout) override {
    const size_t colon = host_port.rfind(':');
    if (colon == std::string::npos) {
      return InvalidArgument("address " + host_port + ": missing port in address");
    }
    const auto until = std::chrono::steady_clock::now() + timeout;
    for (;;) {
      const auto found = LookUpHost(host_port.substr(0, colon), host_port.substr(colon + 1));
      if (found.ok()) {
        return found->front().text();
      }
      if (std::chrono::steady_clock::now() + kRetry > until) {
        return found.status();
      }
      std::this_thread::sleep_for(kRetry);
    }
  }

  StatusOr<std::vector<Service>> Services(const std::string& name) override {
    SrvResponse response;
    ares_options options{};
    // Try each DNS query twice, as glibc does.
    options.tries = 2;
    ares_channel channel = nullptr;
    // Turn off all optional c-ares features by passing ARES_OPT_FLAGS with `options.flags` = 0.
    // This makes all c-ares versions behave alike. By default, newer versions would enable DNS
    // extensions (EDNS).
    const int opened = ares_init_options(&channel, &options, ARES_OPT_TRIES | ARES_OPT_FLAGS);
    const std::unique_ptr<ares_channeldata, void (*)(ares_channel)> owned(channel, ares_destroy);
    if (opened != ARES_SUCCESS ||
        (!server_.empty() &&
         ares_set_servers_ports_csv(channel, server_.c_str()) != ARES_SUCCESS)) {
      return Unavailable("lookup " + name + ": the resolver cannot be set up");
    }
    ares_query(channel, name.c_str(), ns_c_in, ns_t_srv, OnSrvResponse, &response);
    while (!response.status) {
      PollChannel(channel);
    }
    if (response.status == ARES_ENOTFOUND || response.status == ARES_ENODATA) {
      return NotFound("lookup " + name + ": no such host");
    }
    if (response.status != ARES_SUCCESS) {
      const std::string text = "lookup " + name + ": " + ares_strerror(*response.status);
      const bool malformed = response.status == ARES_EBADRESP || response.status == ARES_EBADNAME;
      return malformed ? DataLoss(text) : Unavailable(text);
    }
    std::sort(response.records.begin(), response.records.end());
    std::vector<Service> out;
    for (auto& [priority, host, port] : response.records) {
      out.push_back({std::move(host), port});
    }
    return out;
  }

 private:
  const std::string server_;  // The DNS server as "ip:port", or empty to use the system's servers.
};

}  // namespace

NameService& SystemNames() {
  static DnsNameService names("");
  return names;
}

std::unique_ptr<NameService> NewNameService(const std::string& ipv4, uint16_t port) {
  return std::make_unique<DnsNameService>(ipv4 + ":" + std::to_string(port));
}

}  // namespace mainstay
