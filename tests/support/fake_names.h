// Names that a test has put there; numeric addresses are their own.
#pragma once

#include <cctype>
#include <map>
#include <string>
#include <vector>

#include "base/env/name_service.h"

namespace mainstay::testing {

class FakeNames : public NameService {
 public:
  StatusOr<std::string> Address(const std::string& host_port, std::chrono::nanoseconds) override {
    ++asked;
    if (std::isdigit(static_cast<unsigned char>(host_port.front())) != 0) {
      return host_port;
    }
    const auto at = hosts.find(host_port);
    if (at == hosts.end()) {
      return NotFound("lookup " + host_port.substr(0, host_port.rfind(':')) + ": no such host");
    }
    return at->second;
  }
  StatusOr<std::vector<Service>> Services(const std::string& name) override {
    const auto at = services.find(name);
    if (at == services.end()) {
      return NotFound("lookup " + name + ": no such host");
    }
    return at->second;
  }

  std::map<std::string, std::string> hosts;  // "name:port" to "address:port"
  std::map<std::string, std::vector<Service>> services;
  int asked = 0;
};

}  // namespace mainstay::testing
