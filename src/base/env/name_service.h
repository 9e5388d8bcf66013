// NameService is the interface for DNS lookups, so that tests can replace them. The system
// implementation follows /etc/hosts and /etc/resolv.conf.
//
// Threads     All methods are thread-safe, and block until the lookup is complete.
// Errors      NotFound means that the name does not exist, Unavailable that no DNS server
//             responded, and DataLoss that the response was malformed.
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
    std::string host;  // The host name, without a trailing dot.
    uint16_t port = 0;
  };
  virtual ~NameService() = default;
  // Resolves "host:port" and returns all addresses, such as "10.0.0.1:2380" or "[::1]:2380".
  // Retries once a second until `timeout` has passed, because a member may start before its peers'
  // names are in DNS.
  virtual StatusOr<std::vector<std::string>> Addresses(const std::string& host_port,
                                                       std::chrono::nanoseconds timeout) = 0;
  // Returns the SRV records of a name such as "_etcd-server._tcp.example.com". They are sorted by
  // priority, host and port, so that all members see the same order. The search domains apply.
  virtual StatusOr<std::vector<Service>> Services(const std::string& name) = 0;
};

// Returns the process-wide NameService that uses the system's resolver configuration.
NameService& SystemNames();
// Returns a NameService that sends SRV queries to the DNS server at `ipv4`:`port`. Addresses()
// still uses the system's resolver.
std::unique_ptr<NameService> NewNameService(const std::string& ipv4, uint16_t port);

// Returns all names of the IP address `ip`, without trailing dots. They come from /etc/hosts, or
// else from the PTR records. Returns nothing if the lookup fails.
std::vector<std::string> LookUpNames(const std::string& ip);

}  // namespace mainstay
