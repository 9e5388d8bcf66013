// Links holds the Link to each peer, keeps that set in step with the cluster membership, and routes
// outgoing messages to the right link.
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

  // Creates, updates and destroys links to match `members`.
  void SetMembers(const Members& members);
  // Returns the link to the cluster member `id`, or null if there is none.
  Link* FindMember(MemberId id);
  // Like FindMember(), but also finds the links that AddRemote() has created for servers that are
  // not in the member list yet.
  Link* Find(MemberId id);
  bool IsRemoved(MemberId id) const { return removed_.contains(id); }
  // Creates a link to a server that has contacted this member but is not in the member list yet.
  // The link lets Raft reply to the server. Does nothing if `id` already has a link or is a removed
  // member, or if kRemotesMax such links exist.
  void AddRemote(MemberId id, std::vector<std::string> urls);
  // Sends each message to the member in its `to` field. A message is dropped if there is no link to
  // that member.
  void Send(std::vector<raft::Message> messages);
  const LinkContext& context() const { return context_; }

 private:
  void ScheduleHeartbeat();

  const LinkContext& context_;
  std::set<MemberId> removed_;
  std::map<MemberId, std::unique_ptr<Link>> links_;
  net::LoopTimer beat_;
};

}  // namespace mainstay::transport
