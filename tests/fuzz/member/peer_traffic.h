// PeerTraffic builds the bytes that a peer sends to the member in a MemberRig. They are mostly valid for
// the member's current term, log and membership, so that they get past the first checks.
#pragma once

#include <string>
#include <vector>

#include "member/transport/stream_codec.h"
#include "net/http/http.h"
#include "tests/fuzz/input.h"
#include "tests/fuzz/member/member_rig.h"

namespace mainstay::fuzzing {

// An ID that the member's transport knows as removed from the cluster.
inline constexpr MemberId kRemovedMember{99};

// Returns the IDs of the other members.
std::vector<MemberId> PeersOf(const member::Server& server);

// The response of the peer `from` to the member's request for a Raft stream.
struct StreamResponse {
  MemberId from;
  transport::StreamType type;
  int status = kHttpOk;
  net::Headers headers{};
  std::string body{};
};

class PeerTraffic {
 public:
  PeerTraffic(MemberRig& rig, Input& in) : rig_(rig), in_(in) {}

  // Returns an HTTP/1.1 request for any route of the peer port.
  std::string Request();
  // Returns a Raft stream with a few messages, or a refusal.
  StreamResponse Stream();

 private:
  MemberId Sender();
  // Returns a number that is mostly `usual` or close to it.
  uint64_t Near(uint64_t usual);
  std::string Claim(MemberId from);
  raft::Message RaftMessage(MemberId from, raft::MessageType type);
  raft::MessageType RaftMessageType();
  raft::Entry Entry(Term term, Index index);
  Buffer ConfChange();
  std::string SnapshotBody(MemberId from, bool segments);
  // Returns a request that is not Raft traffic.
  transport::Call Call();
  std::string Http(MemberId from, const transport::Call& call, bool compressed);

  MemberRig& rig_;
  Input& in_;
};

}  // namespace mainstay::fuzzing
