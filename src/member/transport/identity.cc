#include "member/transport/identity.h"

#include <optional>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "base/common/semver.h"
#include "base/common/text.h"
#include "net/http/url.h"

namespace mainstay::transport {
namespace {

// As in etcd, a member that sends no version counts as 2.0. etcd 2.0 did not send these headers.
// Such a sender fails the check against kMinClusterVersion.
std::optional<Version> ParseVersion(std::string_view text) {
  return text.empty() ? Version{2, 0} : ParseServerVersion(text);
}

}  // namespace

RequestHeaders HeadersOf(const Identity& identity) {
  RequestHeaders out{{"X-Server-From", HexId(identity.self.value())},
                     {"X-Server-Version", identity.version},
                     {"X-Min-Cluster-Version", std::string(kMinClusterVersion)},
                     {"X-Etcd-Cluster-ID", HexId(identity.cluster.value())}};
  if (!identity.peer_urls.empty()) {
    out.emplace_back("X-PeerURLs", Join(identity.peer_urls, ","));
  }
  return out;
}

std::string_view CheckSender(const net::Headers& headers, const Identity& identity) {
  const std::string_view server = headers.Get("x-server-version");
  const std::string_view min_cluster = headers.Get("x-min-cluster-version");
  const std::optional<Version> theirs = ParseVersion(server);
  const std::optional<Version> their_min = ParseVersion(min_cluster);
  // Each side must be at least as new as the other side requires, or it could not apply its
  // entries.
  if (!theirs || !their_min || *theirs < *ParseVersion(kMinClusterVersion) ||
      *their_min > *ParseVersion(identity.version)) {
    MS_LOG(kWarn, "failed version compatibility check")
        .Hex("local-member-id", identity.self.value())
        .Hex("local-member-cluster-id", identity.cluster.value())
        .Str("local-member-server-version", identity.version)
        .Str("local-member-server-minimum-cluster-version", kMinClusterVersion)
        .Str("remote-peer-server-name", headers.Get("x-server-from"))
        .Str("remote-peer-server-version", server)
        .Str("remote-peer-server-minimum-cluster-version", min_cluster);
    return kIncompatibleVersion;
  }
  // A member of another cluster can reach this port through a reused address or a wrong flag. Its
  // Raft messages could overwrite this member's log.
  const std::string_view cluster = headers.Get("x-etcd-cluster-id");
  if (cluster != HexId(identity.cluster.value())) {
    MS_LOG(kWarn, "request cluster ID mismatch")
        .Hex("local-member-id", identity.self.value())
        .Hex("local-member-cluster-id", identity.cluster.value())
        .Str("remote-peer-server-name", headers.Get("x-server-from"))
        .Str("remote-peer-server-version", server)
        .Str("remote-peer-urls", headers.Get("x-peerurls"))
        .Str("remote-peer-cluster-id", cluster)
        .Str("advice", kClusterMismatchAdvice);
    return kClusterMismatch;
  }
  return {};
}

bool ServesStreams(const net::Headers& headers, const Identity& identity) {
  const std::optional<Version> theirs = ParseVersion(headers.Get("x-server-version"));
  // etcd has had these streams since version 2.1. A response without a version, such as one from a
  // server that is not a member, counts as 2.0 and fails. The second term only mirrors etcd, which
  // accepts any peer that is at least as new as itself.
  return theirs && (*theirs >= Version{2, 1} || *theirs >= *ParseVersion(identity.version));
}

MemberId ParseMemberId(std::string_view text) {
  return MemberId(ToInteger<uint64_t>(text, 16).value_or(0));
}

MemberId SenderOf(const net::Headers& headers) {
  return ParseMemberId(headers.Get("x-server-from"));
}

std::vector<std::string> PeerUrlsOf(const net::Headers& headers) {
  // Bounds what an unknown sender can make this member store and dial. A real member has one URL or
  // a few, so 16 is ample.
  constexpr size_t kUrlsMax = 16;
  std::vector<std::string> out;
  for (const std::string& url : Split(headers.Get("x-peerurls"), ',')) {
    if (out.size() < kUrlsMax && net::ParseUrl(url).ok()) {
      out.push_back(url);
    }
  }
  return out;
}

}  // namespace mainstay::transport
