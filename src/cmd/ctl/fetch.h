// A minimal HTTP client without TLS, which `check datascale` uses to read a member's metrics.
#pragma once

#include <string>

#include "absl/status/statusor.h"

namespace mainstay::cli {

// Sends a GET request for `path` to `host_port`, such as "127.0.0.1:2379", and returns the response
// body without checking the HTTP status. Fails if a socket operation takes more than 5 s, or if the
// response exceeds 16 MiB.
absl::StatusOr<std::string> FetchPlaintext(const std::string& host_port, const std::string& path);

}  // namespace mainstay::cli
