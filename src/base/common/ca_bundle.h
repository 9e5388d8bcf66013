// Finds the machine's bundle of trusted CAs. OpenSSL and libcurl know only the location in the
// distribution that built them, but the static binaries run on any distribution.
#pragma once

#include <unistd.h>

#include <initializer_list>

namespace mainstay {

// Returns the path of the bundle, or an empty string if the machine has none.
inline const char* SystemCaBundle() {
  for (const char* path : {"/etc/ssl/certs/ca-certificates.crt",  // Debian and Ubuntu
                           "/etc/pki/tls/certs/ca-bundle.crt",    // RHEL 8 and 9
                           "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // Fedora
                           "/etc/ssl/ca-bundle.pem",                             // SUSE
                           "/etc/ssl/cert.pem"}) {                               // Alpine
    if (::access(path, R_OK) == 0) {
      return path;
    }
  }
  return "";
}

}  // namespace mainstay
