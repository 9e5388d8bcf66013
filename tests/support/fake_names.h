// A fake DNS resolver. It resolves the names that the test has added to `hosts` and `services`, and
// returns numeric addresses unchanged.
#pragma once

#include <cctype>
#include <map>
#include <string>
#include <vector>

#include "base/env/name_service.h"

namespace mainstay::testing {

class FakeNames : public NameService {
 public:
  StatusOr<std::vector<std::string>> Addresses(const std::string& host_port,
                                               std::chrono::nanoseconds) override {
    ++lookups;
    if (std::isdigit(static_cast<unsigned char>(host_port.front())) != 0) {
      return std::vector{host_port};
    }
    const auto at = hosts.find(host_port);
    if (at == hosts.end()) {
      return NotFound("lookup " + host_port.substr(0, host_port.rfind(':')) + ": no such host");
    }
    return std::vector{at->second};
  }
  StatusOr<std::vector<Service>> Services(const std::string& name) override {
    const auto at = services.find(name);
    if (at == services.end()) {
      return NotFound("lookup " + name + ": no such host");
    }
    return at->second;
  }

  std::map<std::string, std::string> hosts;              // Maps "name:port" to "address:port".
  std::map<std::string, std::vector<Service>> services;  // SRV records by name.
  int lookups = 0;                                       // Number of calls to Addresses().
};

}  // namespace mainstay::testing
