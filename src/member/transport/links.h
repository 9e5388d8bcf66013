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
  // Like FindMember(), but also returns the link to a sender that is not a member yet.
  Link* Find(MemberId id);
  bool IsRemoved(MemberId id) const { return removed_.contains(id); }
  // Creates a link to a sender that is not a member yet, so that it can get responses. Does nothing
  // if `id` already has a link, has been removed, or would exceed kRemotesMax.
  void AddRemote(MemberId id, std::vector<std::string> urls);
  // Sends each message on the link to its recipient. Messages for unknown recipients are dropped.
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
