// The URL parser. Every URL from a flag, a request or an environment variable is split here.
//
// SplitUrl() finds the parts of a URL as Go's net/url does. It never fails and decodes nothing, so
// each caller decides which URLs it accepts. CheckUrl() applies etcd's rules for member URLs.
//
// This is not a general RFC 3986 parser, because it must agree with etcd. An etcd member panics on
// a membership change with a URL that Go rejects, and Go accepts URLs that the RFC forbids.
//
// Threads     All functions are thread-safe.
// Ownership   The string views in a result point into the argument.
// Sources     Go: net/url and net.SplitHostPort. etcd: client/pkg/types/urls.go.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/status.h"

namespace mainstay {

struct HostPort {
  std::string_view host;  // An IPv6 address keeps its brackets.
  std::string_view port;  // Empty if there is no port.
};

// Splits "host:port" or "[::1]:port". Any other text, such as "host" or "::1", has no port.
HostPort SplitHostPort(std::string_view address);

// The parts of a URL. The examples are for "HTTPS://me:secret@[::1]:2379/a/b?x=1#top".
struct UrlParts {
  std::string scheme;  // The scheme in lower case, such as "https". Empty if the URL has no scheme.
  // Everything after "scheme:" or "scheme://". For a Unix socket, this is the path of the socket.
  std::string_view location;
  // True if "//" follows the scheme. If false, userinfo, host_port, host and port are empty.
  bool has_authority = false;
  std::optional<std::string_view> userinfo;  // The part before '@', such as "me:secret".
  std::string_view host_port;                // The host and port, such as "[::1]:2379".
  std::string_view host;                     // The host without brackets, such as "::1".
  std::string_view port;                     // The port, such as "2379".
  std::string_view path;                     // The path, such as "/a/b".
  std::string_view query_and_fragment;       // The rest of the URL, such as "?x=1#top".

  bool is_http() const { return scheme == "http" || scheme == "https"; }
  bool is_unix() const { return scheme == "unix" || scheme == "unixs"; }
  bool is_tls() const { return scheme == "https" || scheme == "unixs"; }
};

// Splits a URL into its parts. As in Go, a name before the first colon counts as the scheme, so
// "localhost:2379" has the scheme "localhost".
UrlParts SplitUrl(std::string_view url);
// Like SplitUrl(), but also accepts an address without a scheme, such as "localhost:2379". Any text
// without "://" is parsed as such an address.
UrlParts SplitUrlOrAddress(std::string_view text);

enum class UrlRules : uint8_t {
  // The rules for a member's URL that is stored in the cluster membership. Go's net/url must accept
  // the whole URL, because etcd members parse it too.
  kMembership,
  // The rules for a URL in a command-line flag. An HTTP URL must end with a port number and must
  // have no password. The path of a Unix socket may contain any character.
  kFlag,
};

// Validates a member URL, and returns InvalidArgument with etcd's error text if the URL is invalid.
// The scheme must be http, https, unix or unixs. An HTTP URL must have the form host:port, without
// a path. `rules` selects additional checks.
Status CheckUrl(std::string_view url, UrlRules rules);

// Returns `url` with its scheme in lower case and nothing else changed. Member IDs and cluster IDs
// are computed by hashing normalized URLs, so any further normalization would change those IDs.
std::string NormalizeUrl(std::string_view url);

}  // namespace mainstay
