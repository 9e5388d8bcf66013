// Turns the files of TlsOptions into credentials for gRPC.
//
// Role        OpenSSL 3.0 needs about a millisecond to parse a certificate or a key, so a client
//             parses each file once. gRPC accepts only PEM text. In the tools, grpc_pem.cc gives it
//             the objects that were parsed here.
// Threads     All functions are thread-safe.
#pragma once

#include <openssl/types.h>

#include <memory>
#include <string>
#include <string_view>

#include "base/common/status.h"

namespace grpc {
class ChannelCredentials;
}

namespace mainstay::client {

struct TlsFiles;
struct TlsOptions;

// Reads, parses and checks the files that `tls` names. An error names the file and the cause.
StatusOr<std::shared_ptr<const TlsFiles>> LoadTlsFiles(const TlsOptions& tls);

// Returns the credentials for a server that must prove the name `host`. They keep `files` alive.
std::shared_ptr<grpc::ChannelCredentials> TlsCredentials(std::shared_ptr<const TlsFiles> files,
                                                         const std::string& host);

// Each returns the object with exactly this encoding if a living TlsFiles has it, and otherwise
// null. The object is shared, and must not be changed.
std::shared_ptr<X509> FindLoadedCertificate(std::string_view der);
std::shared_ptr<EVP_PKEY> FindLoadedKey(std::string_view pem);

}  // namespace mainstay::client
