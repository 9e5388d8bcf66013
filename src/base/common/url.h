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
  std::string scheme;  // "https". Always in lower case, and empty if there is no scheme.
  // All that follows "scheme:" or "scheme://". For a Unix socket, this is the path of the socket.
  std::string_view location;
  // False if "//" does not follow the scheme. The next four fields are then empty.
  bool has_authority = false;
  std::optional<std::string_view> userinfo;  // "me:secret"
  std::string_view host_port;                // "[::1]:2379"
  std::string_view host;                     // "::1"
  std::string_view port;                     // "2379"
  std::string_view path;                     // "/a/b"
  std::string_view query_and_fragment;       // "?x=1#top"

  bool is_http() const { return scheme == "http" || scheme == "https"; }
  bool is_unix() const { return scheme == "unix" || scheme == "unixs"; }
  bool is_tls() const { return scheme == "https" || scheme == "unixs"; }
};

// Splits a URL. As in Go, the scheme of "localhost:2379" is "localhost".
UrlParts SplitUrl(std::string_view url);
// Like SplitUrl(), but a text without "://" has no scheme and begins with the host.
UrlParts SplitUrlOrAddress(std::string_view text);

enum class UrlRules : uint8_t {
  // For a URL that becomes part of the membership. Go must be able to parse the whole URL.
  kMembership,
  // For the value of a flag. An HTTP URL must end with a port number and must have no password. The
  // path of a Unix socket may contain any character.
  kFlag,
};

// Checks that the scheme is http, https, unix or unixs, that an HTTP URL has the form host:port
// without a path, and that the URL meets `rules`. Returns InvalidArgument with etcd's error text.
Status CheckUrl(std::string_view url, UrlRules rules);

// Returns `url` with its scheme in lower case. Member IDs and cluster IDs are hashes of the result,
// so any further normalization would change those IDs.
std::string NormalizeUrl(std::string_view url);

}  // namespace mainstay
