// The routes of the peer port, other than those for Raft messages and snapshots. The sender of a
// call and its handler use the same constant.
//
// Sources     docs/dev/peer-protocol.md describes the routes. A new route uses generated
//             protobuf messages.
#pragma once

#include <string_view>

namespace mainstay::transport {

inline constexpr char kJsonBody[] = "application/json";
inline constexpr char kProtobufBody[] = "application/protobuf";
inline constexpr char kBinaryBody[] = "application/octet-stream";

struct Route {
  // Returns true if a call with the path `requested` belongs to this route.
  constexpr bool Matches(std::string_view requested) const {
    const std::string_view own = path;
    return own.ends_with('/') ? requested.starts_with(own) : requested == own;
  }

  const char* method;
  const char* path;               // A path that ends with a slash is followed by an argument.
  const char* content_type = "";  // The type of the request's body, if it has one.
};

// ---- etcd's routes

inline constexpr Route kMembersRoute{"GET", "/members"};
inline constexpr Route kPromoteRoute{"POST", "/members/promote/"};
// Hashing reads the whole store, so this route has a longer timeout than the others.
inline constexpr Route kHashKvRoute{"GET", "/members/hashkv", kJsonBody};
inline constexpr Route kLeaseRenewRoute{"POST", "/leases", kProtobufBody};
inline constexpr Route kLeaseTimeToLiveRoute{"POST", "/leases/internal", kProtobufBody};
inline constexpr Route kVersionRoute{"GET", "/version"};
// Reports whether a downgrade is in progress. Mainstay also uses this route as a health probe,
// because status 200 from etcd or Mainstay proves that a linearizable read succeeded.
inline constexpr Route kDowngradeEnabledRoute{"GET", "/downgrade/enabled"};

// ---- Mainstay's routes

// Returns the version of a member's table of prefix quotas, so that a change does not start from an
// outdated table. The path is fixed by the peer protocol.
inline constexpr Route kQuotaVersionRoute{"GET", "/mainstay/features"};
// Returns a member's lineage claim (member/repair/lineage_guard.h).
inline constexpr Route kLineageRoute{"GET", "/mainstay/history"};
// Like kLineageRoute, but the request always goes to the member's address, and never over a stream.
inline constexpr Route kProcessRoute{"GET", "/mainstay/process"};
// Returns the hashes of a member's recent state (member/apply/state_hash.h).
inline constexpr Route kStateHashRoute{"GET", "/mainstay/state-hash"};
// Requests a snapshot to replace the sender's faulty store (member/repair/store_repair.h).
inline constexpr Route kStoreRoute{"POST", "/mainstay/store", kProtobufBody};
// Passes the former leader's lease deadlines on (member/server/lease_handover.h).
inline constexpr Route kLeaseDeadlinesRoute{"POST", "/mainstay/lease-deadlines", kBinaryBody};
// Asks for revision reads, and passes them on (member/server/read_relay.h).
inline constexpr Route kRevisionReadsRoute{"POST", "/mainstay/revision-reads", kProtobufBody};

// Returns true if any peer may request `path`. Other paths are closed to a peer of another lineage.
// These stay open because members need them to compare their lineages and processes.
inline bool IsServedToAnyLineage(std::string_view path) {
  return kLineageRoute.Matches(path) || kProcessRoute.Matches(path) || kMembersRoute.Matches(path);
}

}  // namespace mainstay::transport
