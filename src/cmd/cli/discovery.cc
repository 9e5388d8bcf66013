#include "cmd/cli/discovery.h"

#include <fmt/format.h>

namespace mainstay::cmd {

StatusOr<std::vector<std::string>> DiscoverEndpoints(NameService& names,
                                                     const std::string& domain,
                                                     const std::string& suffix,
                                                     bool allow_plaintext) {
  std::vector<std::string> out;
  std::string errors;
  const auto look_up = [&](std::string_view service, std::string_view scheme) {
    const auto found = names.Services(
        fmt::format("_{}{}{}._tcp.{}", service, suffix.empty() ? "" : "-", suffix, domain));
    if (!found.ok()) {
      errors += fmt::format("{}{}", errors.empty() ? "" : " and ", Message(found.status()));
      return;
    }
    for (const NameService::Service& server : *found) {
      out.push_back(fmt::format("{}://{}:{}", scheme, server.host, server.port));
    }
  };
  look_up("etcd-client-ssl", "https");
  if (allow_plaintext) {
    look_up("etcd-client", "http");
  }
  if (out.empty()) {
    return NotFound("dns lookup errors: " + errors);
  }
  return out;
}

}  // namespace mainstay::cmd
