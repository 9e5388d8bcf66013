// Links: the links to all others, by member.
//
// Threads  The loop's.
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

  void SetMembers(const Members& members);
  // A member, or null.
  Link* FindMember(MemberId id);
  // A member or a remote, or null.
  Link* Find(MemberId id);
  bool IsRemoved(MemberId id) const { return removed_.contains(id); }
  // A sender that says how to reach it. Nothing happens if it is known, removed, or one too many.
  void AddRemote(MemberId id, std::vector<std::string> urls);
  void Send(std::vector<raft::Message> messages);
  const LinkContext& context() const { return context_; }

 private:
  void BeatLater();

  const LinkContext& context_;
  std::set<MemberId> removed_;
  std::map<MemberId, std::unique_ptr<Link>> links_;
  net::LoopTimer beat_;
};

}  // namespace mainstay::transport
