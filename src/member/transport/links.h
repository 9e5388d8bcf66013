// The Links class owns one Link object per peer. A Link manages the connections to its peer. Links
// follows changes in the cluster membership, and routes each outgoing message to the right Link.
//
// Threads     All methods run on the "peer" event loop.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "member/transport/link.h"

namespace mainstay::transport {

class Links {
 public:
  explicit Links(const LinkContext& context);

  // Creates, updates and destroys the per-peer Link objects to match `members`.
  void SetMembers(const Members& members);
  // Returns the link to the cluster member `id`, or null if there is none.
  Link* FindMember(MemberId id);
  // Like FindMember(), but also finds servers that were added with AddRemote() and are not in the
  // member list yet.
  Link* Find(MemberId id);
  bool IsRemoved(MemberId id) const { return removed_.contains(id); }
  // Registers a server that has contacted this member but is not in the member list yet, so that
  // Raft can reply to it. Does nothing if `id` is already known or is a removed member. At most
  // kRemotesMax such servers are registered.
  void AddRemote(MemberId id, std::vector<std::string> urls);
  // Sends each message to the member in its `to` field. Messages to unknown members are dropped.
  void Send(std::vector<raft::Message> messages);
  const LinkContext& context() const { return context_; }

 private:
  // Calls Link::Tick() periodically, which sends keepalive frames and detects silent streams.
  // Without the frames, a peer's read timeout would close an idle stream. They are not Raft
  // heartbeats.
  void ScheduleHeartbeat();

  const LinkContext& context_;
  std::set<MemberId> removed_;
  std::map<MemberId, std::unique_ptr<Link>> links_;
  net::LoopTimer beat_;
};

}  // namespace mainstay::transport
