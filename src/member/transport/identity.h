// The headers that identify a member on the peer port, and their validation.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/types.h"
#include "net/http/http.h"

namespace mainstay::transport {

struct Identity {
  MemberId self{};
  ClusterId cluster{};
  std::string version{};                 // strict semver: a stock etcd ends at anything else
  std::vector<std::string> peer_urls{};  // how to reach `self`
};

inline constexpr std::string_view kMinClusterVersion = "3.0.0";
// On the answer to a stream request: how often at least something comes on the stream. etcd's
// members do not send it; theirs is a third of the read timeout.
inline constexpr std::string_view kHeartbeatHeader = "x-mainstay-heartbeat-ms";
// On requests, and on the response to a stream request: the sender's claim about its history.
inline constexpr std::string_view kHistoryHeader = "x-mainstay-history";

inline constexpr std::string_view kIncompatibleVersion = "incompatible version";
inline constexpr std::string_view kClusterMismatch = "cluster ID mismatch";
inline constexpr std::string_view kClusterMismatchAdvice =
    "the two members belong to different clusters. If one of them was meant to join the other, "
    "stop it, empty its data directory, and start it with --initial-cluster-state existing. New "
    "members of one cluster need the same --initial-cluster and --initial-cluster-token";

using RequestHeaders = std::vector<std::pair<std::string, std::string>>;
RequestHeaders HeadersOf(const Identity& identity);

// Empty, or why this member must not be heard: one of the two texts above. Logs the
// refusal. A version that is missing counts as 2.0.0, one that cannot be read as incompatible.
std::string_view CheckSender(const net::Headers& headers, const Identity& identity);
// False: a server of this version cannot serve streams to us (`headers` of its answer).
bool ServesStreams(const net::Headers& headers, const Identity& identity);

// An id as unpadded hex; kNoMember for anything else.
MemberId ParseMemberId(std::string_view text);
// X-Server-From and X-PeerURLs; empty where they are missing or of no use.
MemberId SenderOf(const net::Headers& headers);
std::vector<std::string> PeerUrlsOf(const net::Headers& headers);

}  // namespace mainstay::transport
