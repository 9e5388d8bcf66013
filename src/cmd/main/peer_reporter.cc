#include "cmd/main/peer_reporter.h"

#include <utility>

#include "base/common/log.h"
#include "base/common/log_peers.h"
#include "base/common/text.h"
#include "member/context/context.h"
#include "member/transport/identity.h"

namespace mainstay::cmd::main {
namespace {

constexpr std::chrono::seconds kNamingPeriod(1);
constexpr std::chrono::seconds kReportPeriod(10);
constexpr std::chrono::seconds kProbeTimeout(1);

}  // namespace

PeerReporter::PeerReporter(const Clock& clock,
                           const member::Server& server,
                           member::UrlsByName flags,
                           UrlCaller call_url)
    : clock_(clock), server_(server), flags_(std::move(flags)), call_url_(std::move(call_url)) {
  NamePeers();
}

std::vector<membership::Member> PeerReporter::NamePeers() const {
  const member::Options& options = server_.options();
  std::map<MemberId, membership::Member> peers = server_.Members()->members;
  // A new member's store has no members until it has applied the first Raft entries. Until then,
  // use the member list from its bootstrap options.
  if (peers.empty() && options.join) {
    for (const member::JoinedCluster::Peer& peer : options.join->members) {
      peers[peer.id] = {.id = peer.id, .peer_urls = peer.peer_urls};
    }
  } else if (peers.empty()) {
    for (const member::InitialMember& peer : options.initial_cluster) {
      const MemberId id =
          membership::ComputeMemberId(peer.peer_urls, options.initial_cluster_token);
      peers[id] = {.id = id, .peer_urls = peer.peer_urls, .name = peer.name};
    }
  }
  peers.erase(server_.Header().member_id);
  std::vector<membership::Member> out;
  for (auto& [id, peer] : peers) {
    for (const auto& [name, urls] : flags_) {
      if (peer.name.empty() && urls == peer.peer_urls) {
        peer.name = name;
      }
    }
    NamePeerInLog(id.value(), peer.name, Join(peer.peer_urls, ","));
    out.push_back(std::move(peer));
  }
  return out;
}

void PeerReporter::Probe(const membership::Member& peer) const {
  // An open stream shows that the peer responds and belongs to this cluster. A probe would cost a
  // TLS handshake, and a lack of processor time may be the reason why there is no leader.
  if (server_.context().peers.ActiveSince(peer.id) != kNever) {
    return;
  }
  const ClusterId own = server_.Header().cluster_id;
  Status failure;
  for (const std::string& url : peer.peer_urls) {
    const StatusOr<transport::UrlResponse> got =
        call_url_(url, CallOf(transport::kMembersRoute), kProbeTimeout);
    failure = got.status();
    if (!got.ok()) {
      continue;
    }
    if (got->cluster != own && got->cluster != ClusterId(0)) {
      MS_LOG(kError, "there is no leader, and a peer belongs to another cluster")
          .Hex("remote-peer-id", peer.id.value())
          .Hex("remote-peer-cluster-id", got->cluster.value())
          .Hex("local-member-cluster-id", own.value())
          .Str("data-dir", server_.options().data_dir)
          .Str("advice", transport::kClusterMismatchAdvice);
    }
    return;
  }
  MS_LOG(kWarn, "there is no leader; waiting for a peer that does not respond")
      .Hex("remote-peer-id", peer.id.value())
      .Error(Message(failure))
      .Str("advice",
           "start that member, or check its peer URL, the network and the peer certificates; a "
           "leader needs a majority of the members");
}

bool PeerReporter::RunOnce() {
  const MonoTime now = clock_.Now();
  if (server_.has_leader()) {
    next_report_ = kNever;
    to_probe_.clear();
  } else if (next_report_ == kNever) {
    // There is no leader. Wait two election timeouts before probing the peers, so that an ordinary
    // election causes no log messages about unreachable peers.
    next_report_ = now + 2 * server_.options().election_timeout;
  }
  if (!to_probe_.empty()) {
    Probe(to_probe_.back());
    to_probe_.pop_back();
    return true;
  }
  if (now < next_round_) {
    return false;
  }
  next_round_ = now + kNamingPeriod;
  std::vector<membership::Member> peers = NamePeers();
  if (now >= next_report_) {
    next_report_ = now + kReportPeriod;
    to_probe_ = std::move(peers);
  }
  return true;
}

}  // namespace mainstay::cmd::main
