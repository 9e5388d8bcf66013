// The TLS key exchanges that the server and the tools offer. They are those of Go, and so of etcd.
//
// Each list is in the syntax of SSL_set1_groups_list(). OpenSSL before 3.5 rejects the first one.
#pragma once

namespace mainstay::x509 {

// A client sends a key share for each group with a star. A server prefers any group before the
// slash to those after it, even if that costs a second ClientHello.
inline constexpr char kKeyExchanges[] =
    "*X25519MLKEM768:SecP256r1MLKEM768:SecP384r1MLKEM1024/*X25519:P-256:P-384:P-521";

// The same without the post-quantum groups.
inline constexpr char kClassicalKeyExchanges[] = "X25519:P-256:P-384:P-521";

}  // namespace mainstay::x509
