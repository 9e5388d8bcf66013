// Prints Mainstay's verdicts on the certificate chains that tests/go/conformance/certificates sends.
//
// Each input line has these fields, separated by spaces: the Unix time, the host that a client has
// dialed, the CA file in base64, and each presented certificate in base64. Two output lines follow,
// with the verdicts on the chain as a server's and as a client's. Each is "ok" or a reason.
#include <openssl/x509.h>

#include <ctime>
#include <iostream>
#include <optional>
#include <sstream>
#include <string>
#include <vector>

#include "absl/strings/escaping.h"

#include "base/common/check.h"
#include "base/x509/verify.h"

namespace mainstay::x509 {
namespace {

std::string FromBase64(const std::string& text) {
  std::string bytes;
  MS_CHECK(absl::Base64Unescape(text, &bytes));
  return bytes;
}

// Decodes the certificates as OpenSSL's TLS library does during a handshake.
StatusOr<std::vector<Certificate>> ReadPresented(std::istream& fields) {
  std::vector<Certificate> out;
  for (std::string field; fields >> field;) {
    const std::string der = FromBase64(field);
    const auto* at = reinterpret_cast<const unsigned char*>(der.data());
    const unsigned char* const end = at + der.size();
    if (out.emplace_back(d2i_X509(nullptr, &at, end - at), X509_free) == nullptr || at != end) {
      return InvalidArgument("OpenSSL cannot decode a certificate");
    }
  }
  return out;
}

void PrintVerdicts(const std::string& line) {
  std::istringstream fields(line);
  std::time_t now = 0;
  std::string host, ca_file;
  fields >> now >> host >> ca_file;
  const StatusOr<Policy> policy = Trust({.path = "ca", .bytes = FromBase64(ca_file)});
  const StatusOr<std::vector<Certificate>> presented = ReadPresented(fields);
  Status readable = policy.status();
  readable.Update(presented.status());
  for (const auto& server_name : {std::optional(host), std::optional<std::string>()}) {
    const std::string reason = readable.ok() ? Verify(*policy, *presented, server_name, now).reason
                                             : std::string(Message(readable));
    std::cout << (reason.empty() ? "ok" : absl::CHexEscape(reason)) << '\n';
  }
  std::cout.flush();
}

}  // namespace
}  // namespace mainstay::x509

int main() {
  std::ios::sync_with_stdio(false);
  for (std::string line; std::getline(std::cin, line);) {
    mainstay::x509::PrintVerdicts(line);
  }
}
