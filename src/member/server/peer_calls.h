// server::PeerCalls: what members ask each other over HTTP beside Raft's messages, answered as etcd
// answers it: the same bodies, statuses and texts, so that members of both kinds understand each
// other.
//
//   GET  /members                 the membership, as JSON
//   POST /members/promote/<id>    a learner gets its vote; needs a token of the role root
//   GET  /members/hashkv          the hash of the store at a revision
//   POST /leases                  a keep-alive; for the leader
//   POST /leases/internal         a lease's time to live; for the leader
//   GET  /version                 of server, cluster and store
//   GET  /downgrade/enabled       whether a downgrade runs
//
// And three that only Mainstay's members know (member/repair/history_guard.h, member/repair/store_repair.h):
//
//   GET  /mainstay/history        this member's claim about its history
//   GET  /mainstay/state-hash     how this member's state hash has grown
//   POST /mainstay/store          the asker lost its store and wants this member's
//
// Threads  Any; nothing here blocks. `done` is called once, from inside the call or later.
// Sources  docs/peer-protocol.md; the bodies were taken from a running etcd 3.7.1.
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
// etcd and Mainstay both make a linearizable read before they answer this with 200.
inline constexpr char kDowngradeEnabledPath[] = "/downgrade/enabled";

class PeerCalls {
 public:
  using Done = absl::AnyInvocable<void(transport::CallResponse)>;
  explicit PeerCalls(Member& member) : member_(member) {}
  // `from` is the member that the caller claims to be, or kNoMember. Anyone can send that header, so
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

// What a promotion fails with, in etcd's words; empty for kOk.
std::string_view PromoteErrorText(Error error);

}  // namespace mainstay::server
