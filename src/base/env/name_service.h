// NameService: DNS lookups as a parameter. The system's service reads /etc/hosts and
// /etc/resolv.conf.
//
// Threads  Any; calls block.
// Errors   NotFound: no such name. Unavailable: no server answered. DataLoss: an answer that does
//          not decode.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"

namespace mainstay {

class NameService {
 public:
  struct Service {
    std::string host;  // without the dot that ends it in DNS
    uint16_t port = 0;
  };
  virtual ~NameService() = default;
  // "10.0.0.1:2380" or "[::1]:2380" of "host:port": the first address that the system gives.
  // Asks again each second until `timeout` is over: names may come later than the first member.
  virtual StatusOr<std::string> Address(const std::string& host_port,
                                        std::chrono::nanoseconds timeout) = 0;
  // The SRV records of a name, "_etcd-server._tcp.example.com": by priority, then host and port, so
  // that all who ask see one order.
  virtual StatusOr<std::vector<Service>> Services(const std::string& name) = 0;
};

NameService& SystemNames();
// Asks one server for SRV records, an IPv4 address and a port; addresses as the system says.
std::unique_ptr<NameService> NewNameService(const std::string& ipv4, uint16_t port);

}  // namespace mainstay
