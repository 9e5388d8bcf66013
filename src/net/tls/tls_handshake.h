// What a server connection needs to bound the cost of its TLS handshake.
//
// Threads     The functions are thread-safe for different connections.
#pragma once

#include <openssl/ssl.h>

#include <chrono>
#include <cstddef>
#include <string_view>

namespace mainstay::net {

// Estimates the processor time that OpenSSL 3.0 needs to parse a complete handshake `message` from a
// client. Returns zero unless it is an unusually large ClientHello or certificate chain.
std::chrono::nanoseconds LargeMessageCost(std::string_view message, bool tls13);

// Frees the parsed intermediate certificates of a finished handshake. Returns the size of their
// encoded form, which the connection keeps for RecheckTls().
size_t ReleaseParsedChain(SSL* ssl);

}  // namespace mainstay::net
