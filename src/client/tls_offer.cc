// Widens the TLS offer of gRPC's connections in the command-line tools and the proxy. This file replaces
// a function of OpenSSL for the whole process, so it must never be part of the client library. It
// has no part in verifying certificates.
#include <dlfcn.h>
#include <grpc/grpc.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "base/x509/key_exchanges.h"

namespace mainstay::client {
namespace {

// Returns the address of the program or shared library that contains `code`, or null.
const void* ModuleOf(const void* code) {
  Dl_info found{};
  return ::dladdr(code, &found) != 0 ? found.dli_fbase : nullptr;
}

// Returns false for all code if gRPC is linked statically.
bool IsInGrpcLibrary(const void* code) {
  const void* const grpc = ModuleOf(reinterpret_cast<const void*>(&grpc_init));
  return ModuleOf(code) == grpc && ModuleOf(reinterpret_cast<const void*>(&ModuleOf)) != grpc;
}

// Makes gRPC connections offer the same key exchanges and cipher suites as Go's TLS client.
//
// By default, gRPC offers only the curve P-256 and AES-GCM, and it has no setting for the curves.
// With TLS 1.2, gRPC therefore cannot connect to a server with a P-384 or P-521 key, such as an
// --auto-tls key. Some --cipher-suites settings fail too.
void OfferWhatGoOffers(SSL* ssl) {
  // If OpenSSL rejects a list, gRPC's default stays in effect. ERR_set_mark() and ERR_pop_to_mark()
  // discard such an error, so that a later TLS call does not report it as its own.
  ERR_set_mark();
  if (SSL_set1_groups_list(ssl, x509::kKeyExchanges) != 1) {
    SSL_set1_groups_list(ssl, x509::kClassicalKeyExchanges);
  }
  SSL_set_cipher_list(ssl, "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES+SHA1");
  ERR_pop_to_mark();
}

}  // namespace
}  // namespace mainstay::client

// Wraps OpenSSL's function of the same name, which gRPC calls to create each TLS connection. gRPC
// has no hook for new connections, and OpenSSL 3.5 calls its own hook before it initializes them.
// The definition is weak, so that a program can still link OpenSSL statically.
extern "C" [[gnu::weak, gnu::visibility("default")]] SSL* SSL_new(SSL_CTX* ctx) {
  static const auto create = reinterpret_cast<decltype(&SSL_new)>(::dlsym(RTLD_NEXT, "SSL_new"));
  SSL* const ssl = create(ctx);
  if (ssl != nullptr && mainstay::client::IsInGrpcLibrary(__builtin_return_address(0))) {
    mainstay::client::OfferWhatGoOffers(ssl);
  }
  return ssl;
}

// A statically linked gRPC calls this function instead, because the one above could not recognize
// it, or is overridden by a static OpenSSL. tools/cmake/archives.py renames the call.
extern "C" SSL* MainstayNewGrpcConnection(SSL_CTX* ctx) {
  SSL* const ssl = SSL_new(ctx);
  if (ssl != nullptr) {
    mainstay::client::OfferWhatGoOffers(ssl);
  }
  return ssl;
}
