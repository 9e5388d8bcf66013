// server::PeerCalls serves the HTTP requests, other than Raft messages, that members send to each
// other's peer URLs. It uses the same bodies, status codes and texts as etcd, so that Mainstay and
// etcd members can run in one cluster.
//
//   GET  /members                 Returns the member list as JSON.
//   POST /members/promote/<id>    Promotes a learner. Needs a root token if auth is enabled.
//   GET  /members/hashkv          Returns the hash of the store at a revision.
//   POST /leases                  Renews a lease. Only the leader serves it.
//   POST /leases/internal         Returns a lease's time to live. Only the leader serves it.
//   GET  /version                 Returns the server, cluster and storage versions.
//   GET  /downgrade/enabled       Returns whether a downgrade is in progress.
//
// More paths exist only in Mainstay (see admin_parts.h, cluster_status.h, space_monitor.h, and
// lineage_guard.h and store_repair.h in member/repair):
//
//   POST /mainstay/admin/<method> Returns this member's part of an Admin method.
//   GET  /mainstay/features       Returns the features that this member has beyond etcd's.
//   GET  /mainstay/report         Returns this member's state, for `mainstayctl status`.
//   GET  /mainstay/history        Returns which lineage this member belongs to.
//   GET  /mainstay/state-hash     Returns this member's recent state hashes.
//   POST /mainstay/store          Requests a snapshot to replace the caller's faulty store.
//   POST /mainstay/lease-deadlines Takes the former leader's deadlines (see lease_handover.h).
//
// Threads     The class may be used on any thread and never blocks.
// Sources     docs/internals/peer-protocol.md. The bodies were captured from etcd 3.7.1.
#pragma once

#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"

#include "member/request/reply.h"
#include "member/server/sequence.h"
#include "member/transport/peers.h"

namespace mainstay::server {

class Member;

inline constexpr char kPromotePath[] = "/members/promote/";
// A GET on this path reports whether a downgrade is in progress. Mainstay also uses the path as a
// health probe, because a 200 response from etcd or Mainstay proves that a linearizable read
// succeeded.
inline constexpr char kDowngradeEnabledPath[] = "/downgrade/enabled";

class PeerCalls {
 public:
  using Done = absl::AnyInvocable<void(transport::CallResponse)>;
  explicit PeerCalls(Member& member) : member_(member) {}
  // Handles `call` and invokes `done` exactly once with the response, possibly before returning.
  // `from` is the member ID in the request's headers, or kNoMember. The ID is not authenticated, so
  // it grants no permission.
  void Handle(MemberId from, const transport::Call& call, Done done);

 private:
  Error CheckIsAdmin(std::string_view token);
  Sequence Promote(std::string id_text, std::string token, Done done);
  void HashKv(std::string_view body, Done done);
  void Renew(std::string_view body, Done done);
  void TimeToLive(std::string_view body, Done done);
  void DowngradeEnabled(Done done);
  transport::CallResponse GiveStore(std::string_view body);
  std::string VersionJson() const;

  Member& member_;
};

// Returns etcd's error text for a learner promotion that failed with `error`, or "" for kOk.
std::string_view PromoteErrorText(Error error);

}  // namespace mainstay::server
