#include "member/server/peer_host.h"

#include <utility>

#include "base/common/log.h"
#include "member/server/peer_messages.h"

namespace mainstay::member {

bool PeerHost::Accept(const Status& checked, MemberId from) {
  if (checked.ok()) {
    return true;
  }
  if (const uint64_t count = ++refused_; count <= 100 || count % 10'000 == 0) {
    MS_LOG(kWarn, "dropped a malformed Raft message")
        .Hex("from", from.value())
        .Unsigned("dropped", count)
        .Error(Message(checked));
  }
  return false;
}

bool PeerHost::OnMessage(raft::Message message) {
  if (Refuses(message.from) || !Accept(CheckPeerMessage(message), message.from)) {
    return true;
  }
  if (message.type == raft::MessageType::kProp) {
    // One message can carry the proposals of many clients, so drop only the invalid entries.
    size_t kept = 0;
    for (raft::Entry& entry : message.entries) {
      if (Accept(AdmitPeerProposal(c_.cluster, &entry), message.from)) {
        std::swap(message.entries[kept++], entry);
      }
    }
    if (kept == 0) {
      return true;
    }
    message.entries.resize(kept);
  }
  return !p_.log_repair.Admit(message) || p_.driver.Step(std::move(message));
}

StatusOr<std::unique_ptr<transport::SnapshotSink>> PeerHost::OnSnapshot(
    raft::Message message, transport::SnapshotFormat format) {
  if (Status checked = CheckPeerMessage(message); !Accept(checked, message.from)) {
    return checked;
  }
  return p_.snapshots_in.Begin(std::move(message), format);
}

void PeerHost::OnSnapshotSent(MemberId to, bool ok) {
  p_.snapshots_out.Sent(to, ok);
  p_.driver.Notify({ok ? PeerEvent::Kind::kSnapshotSent : PeerEvent::Kind::kSnapshotFailed, to});
}

void PeerHost::OnUnreachable(MemberId peer) {
  p_.driver.Notify({PeerEvent::Kind::kUnreachable, peer});
}

void PeerHost::OnConnected(MemberId peer) {
  p_.driver.Notify({PeerEvent::Kind::kConnected, peer});
}

void PeerHost::OnDisconnected(MemberId peer) {
  p_.driver.Notify({PeerEvent::Kind::kDisconnected, peer});
}

// Handles a peer's report that this member was removed from the cluster. One report is not proof,
// because a peer that was restarted with --force-new-cluster considers all other members removed.
// This member accepts its removal only when the voters that have not reported the removal are too
// few to form a quorum. SplitGuard looks into the other case.
void PeerHost::OnRemoved(MemberId by) {
  if (Refuses(by)) {
    // Ignore the report, because the peer belongs to another cluster, such as the cluster before a
    // restore.
    return;
  }
  p_.split_guard.NoticeRefusal(by, Contact::kExpelled);
  if (removed_by_.insert(by).second) {
    MS_LOG(kWarn, "a peer reports that this member was removed from the cluster")
        .Hex("remote-peer-id", by.value());
  }
  if (c_.shared.repair.store_ok() &&
      c_.shared.applied_index.load() < c_.shared.commit_index.load()) {
    // This member has unapplied entries, so the list of voters that is used below may be outdated.
    // Decide later, when the peer reports the removal again.
    return;
  }
  std::vector<MemberId> voters = c_.cluster.view()->Voters();
  const size_t quorum = membership::QuorumOf(voters.size());
  const size_t refusing =
      std::erase_if(voters, [this](MemberId id) { return removed_by_.contains(id); });
  if (voters.size() < quorum && (refusing > 0 || c_.shared.repair.log() == LogPhase::kComplete)) {
    p_.changes.OnRemovedByPeers();
    p_.housekeeper.OnRemoved();
  }
}

}  // namespace mainstay::member
