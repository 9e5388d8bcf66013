#include "member/transport/links.h"

#include <algorithm>
#include <utility>

#include "base/common/coding.h"
#include "base/common/log.h"

namespace mainstay::transport {

Links::Links(const LinkContext& context) : context_(context), beat_(context.loop) {}

void Links::ScheduleHeartbeat() {
  beat_.Set(context_.times.heartbeat, [this] {
    // A member without peers need not wake up. SetMembers() starts the timer again.
    if (!links_.empty()) {
      ScheduleHeartbeat();
    }
    for (const auto& [id, link] : links_) {
      link->Tick();
    }
  });
}

void Links::SetMembers(const Members& members) {
  removed_ = {members.removed.begin(), members.removed.end()};
  std::erase_if(links_, [&](const auto& entry) {
    const MemberId id = entry.first;
    const auto& link = entry.second;
    const bool stays = std::ranges::count(members.members, id, &PeerInfo::id) > 0;
    // A remote that has become a member loses its link too, and gets one with streams below. A
    // remote is a server that AddRemote() has registered. It is never in the list, so it keeps its
    // link until it joins or is known to be removed.
    const bool gone = link->kind() == Link::Kind::kMember ? !stays : stays || IsRemoved(id);
    if (gone && !stays) {
      MS_LOG(kInfo, "removed remote peer")
          .Hex("local-member-id", context_.identity.self.value())
          .Hex("removed-remote-peer-id", id.value());
    }
    return gone;
  });
  for (const PeerInfo& member : members.members) {
    if (member.id == context_.identity.self) {
      continue;
    }
    std::unique_ptr<Link>& link = links_[member.id];
    if (link != nullptr) {
      link->SetUrls(member.peer_urls);
      continue;
    }
    MS_LOG(kInfo, "added remote peer")
        .Hex("local-member-id", context_.identity.self.value())
        .Strings("remote-peer-urls", member.peer_urls)
        .Str("remote-peer-id", HexId(member.id.value()));  // Hex() would add the URLs again.
    link = std::make_unique<Link>(context_, member.id, member.peer_urls, Link::Kind::kMember);
  }
  // Setting a running timer again would postpone the keepalive frames at each change.
  if (!beat_.armed()) {
    ScheduleHeartbeat();
  }
}

Link* Links::Find(MemberId id) {
  const auto found = links_.find(id);
  return found != links_.end() ? found->second.get() : nullptr;
}

Link* Links::FindMember(MemberId id) {
  Link* const link = Find(id);
  return link != nullptr && link->kind() == Link::Kind::kMember ? link : nullptr;
}

void Links::AddRemote(MemberId id, std::vector<std::string> urls) {
  // A request without a sender ID names nobody to reply to. A member's own ID arrives if it has
  // dialed its own address, and it needs no link to itself.
  const bool is_other_server = id != raft::kNoMember && id != context_.identity.self;
  // The URLs come from a request's header. They must not replace those of a known peer, or any
  // sender could redirect that peer's messages to itself. A removed member gets no link, because
  // Raft must not respond to it.
  const bool is_known = IsRemoved(id) || links_.contains(id);
  if (!is_other_server || is_known || urls.empty()) {
    return;
  }
  const auto remotes = std::count_if(links_.begin(), links_.end(), [](const auto& entry) {
    return entry.second->kind() == Link::Kind::kRemote;
  });
  // A sender can claim any ID, and each link takes memory and exports metrics.
  if (static_cast<size_t>(remotes) >= kRemotesMax) {
    return;
  }
  MS_LOG(kInfo, "added new remote peer")
      .Hex("local-member-id", context_.identity.self.value())
      .Hex("remote-peer-id", id.value());
  links_[id] = std::make_unique<Link>(context_, id, std::move(urls), Link::Kind::kRemote);
}

void Links::Send(std::vector<raft::Message> messages) {
  std::set<Link*> used;
  for (raft::Message& message : messages) {
    if (Link* const link = Find(message.to)) {
      link->Send(std::move(message));
      used.insert(link);
    }
  }
  // Flush once per link, so that the messages of a batch share their writes to the socket.
  for (Link* link : used) {
    link->Flush();
  }
}

}  // namespace mainstay::transport
