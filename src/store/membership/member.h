// Describes one cluster member. This header also declares the functions that compute member and
// cluster IDs, convert members to and from JSON, and parse URL lists. All of them give the same
// results as etcd.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/common/types.h"

namespace mainstay::membership {

struct Member {
  MemberId id;
  std::vector<std::string> peer_urls = {};
  bool is_learner = false;
  std::string name = {};  // Empty until the member has started and published its attributes.
  std::vector<std::string> client_urls = {};

  bool IsStarted() const { return !name.empty(); }
  friend bool operator==(const Member&, const Member&) = default;
};

// Computes a member ID as etcd does. The ID is the first 8 bytes of a SHA-1 over the sorted peer
// URLs, `token`, and `unix_seconds` in decimal. At bootstrap, pass the cluster token and no time.
// For MemberAdd, pass an empty token and the current time.
MemberId ComputeMemberId(std::vector<std::string> peer_urls,
                         std::string_view token,
                         std::optional<int64_t> unix_seconds = std::nullopt);
// Computes the cluster ID as etcd does: the first 8 bytes of the SHA-1 of the sorted member IDs,
// each encoded as 8 big-endian bytes.
ClusterId ComputeClusterId(std::vector<MemberId> ids);

// Returns exactly the JSON that etcd stores for a member, for example:
//   {"id":1,"peerURLs":["http://a:1"],"isLearner":true,"name":"m1","clientURLs":["http://a:2"]}
// The last three fields are omitted if they are false or empty.
std::string MemberToJson(const Member& member);
// Parses a member's JSON. Fields may be in any order, and unknown fields are ignored. Returns
// DataLoss if the JSON is malformed.
StatusOr<Member> MemberFromJson(std::string_view json);
// Parses the JSON list of members that GET /members returns on the peer port.
StatusOr<std::vector<Member>> MembersFromJson(std::string_view json);

// The decoded `context` field of a raftpb.ConfChange.
struct ChangeContext {
  Member member;
  bool is_promote = false;
  // The proposer's --max-learners, if the change adds a learner. It is part of the entry, so that
  // members with different flags reach the same result. etcd ignores it.
  std::optional<uint64_t> learners_max{};
};
// Encodes a ConfChange context as etcd does. For an add or an update, the result is the member's
// JSON. For a promotion, the result holds only the member ID, "peerURLs":null and "isPromote":true.
std::string ChangeContextToJson(const ChangeContext& context);
// Parses the context of a ConfChange. Returns DataLoss if the JSON is malformed.
StatusOr<ChangeContext> ChangeContextFromJson(std::string_view json);

// Returns the URLs trimmed, normalized and sorted. Returns InvalidArgument if the list is empty or
// a URL is invalid.
StatusOr<std::vector<std::string>> ParseUrls(std::vector<std::string> urls);
// Parses an --initial-cluster value such as "name=url,name=url2,other=url3". Returns each member's
// URLs by name, processed as in ParseUrls().
StatusOr<std::map<std::string, std::vector<std::string>>> ParseInitialCluster(
    std::string_view text);

}  // namespace mainstay::membership
