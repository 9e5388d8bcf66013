#include "net/tls/tls_handshake.h"

#include <algorithm>
#include <cstdint>

#include "net/tls/tls_common.h"

namespace mainstay::net {
namespace {

// A post-quantum ClientHello has about 2 KiB, and a session ticket adds the client's chain to that.
constexpr size_t kUsualMessageBytesMax = 32 << 10;
constexpr size_t kUsualCertificatesMax = 16;
constexpr std::chrono::nanoseconds kCostPerCertificate = std::chrono::microseconds(200);
constexpr std::chrono::nanoseconds kCostPerByte = std::chrono::nanoseconds(200);
constexpr size_t kMessageHeadBytes = 4;

// Removes a big-endian length of `length_bytes` and that many bytes from the front of `input`, and
// returns those bytes. Returns what is there if `input` is too short.
std::string_view TakeTlsVector(std::string_view* input, size_t length_bytes) {
  size_t length = 0;
  for (const char byte : input->substr(0, length_bytes)) {
    length = length << 8 | static_cast<uint8_t>(byte);
  }
  input->remove_prefix(std::min(length_bytes, input->size()));
  const std::string_view contents = input->substr(0, length);
  input->remove_prefix(contents.size());
  return contents;
}

// See section 4.4.2 of RFC 8446, and section 7.4.2 of RFC 5246.
size_t CountCertificates(std::string_view body, bool tls13) {
  if (tls13) {
    TakeTlsVector(&body, 1);  // The request context.
  }
  size_t count = 0;
  for (std::string_view list = TakeTlsVector(&body, 3); !list.empty(); ++count) {
    TakeTlsVector(&list, 3);
    if (tls13) {
      TakeTlsVector(&list, 2);  // The extensions.
    }
  }
  return count;
}

}  // namespace

std::chrono::nanoseconds LargeMessageCost(std::string_view message, bool tls13) {
  if (message.size() <= kMessageHeadBytes) {
    return {};
  }
  const size_t certificates = message[0] == SSL3_MT_CERTIFICATE
                                  ? CountCertificates(message.substr(kMessageHeadBytes), tls13)
                                  : 0;
  if (certificates <= kUsualCertificatesMax && message.size() <= kUsualMessageBytesMax) {
    return {};
  }
  // Malformed input can claim more certificates than OpenSSL would get to parse.
  constexpr size_t kCertificateBytesMin = 100;
  const size_t parsed = std::min(certificates, message.size() / kCertificateBytesMin);
  return kCostPerCertificate * static_cast<int64_t>(parsed) +
         kCostPerByte * static_cast<int64_t>(message.size());
}

size_t ReleaseParsedChain(SSL* ssl) {
  // On a server, this list does not contain the leaf.
  STACK_OF(X509)* const chain = SSL_get_peer_cert_chain(ssl);
  while (sk_X509_num(chain) > 0) {
    X509_free(sk_X509_pop(chain));
  }
  return SavedChainBytes(ssl);
}

}  // namespace mainstay::net
