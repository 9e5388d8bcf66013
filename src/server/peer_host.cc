#include "server/peer_host.h"

#include <utility>

#include "common/log.h"
#include "server/peer_messages.h"

namespace mainstay::server {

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
  if (!Accept(CheckPeerMessage(message), message.from)) {
    return true;
  }
  if (message.type == raft::MessageType::kProp) {
    // One message carries the proposals of many clients: only the bad ones are dropped.
    size_t kept = 0;
    for (raft::Entry& entry : message.entries) {
      if (Accept(AdmitPeerProposal(p_.cluster, &entry), message.from)) {
        std::swap(message.entries[kept++], entry);
      }
    }
    if (kept == 0) {
      return true;
    }
    message.entries.resize(kept);
  }
  return p_.driver.Step(std::move(message));
}

void PeerHost::OnSnapshot(raft::Message message,
                          std::shared_ptr<SpooledFile> image,
                          absl::AnyInvocable<void(Status)> done) {
  if (const Status checked = CheckPeerMessage(message); !Accept(checked, message.from)) {
    return done(checked);
  }
  p_.snapshots_in.Receive(std::move(message), std::move(image), std::move(done));
}

std::shared_ptr<SpooledFile> PeerHost::NewSpool() {
  return p_.snapshots_in.NewSpool();
}

void PeerHost::OnSnapshotSent(MemberId to, bool ok) {
  p_.snapshots_out.Sent(to, ok);
  p_.driver.Report({ok ? PeerReport::Kind::kSnapshotSent : PeerReport::Kind::kSnapshotFailed, to});
}

void PeerHost::OnUnreachable(MemberId peer) {
  p_.driver.Report({PeerReport::Kind::kUnreachable, peer});
}

void PeerHost::OnConnected(MemberId peer) {
  p_.driver.Report({PeerReport::Kind::kConnected, peer});
}

void PeerHost::OnDisconnected(MemberId peer) {
  p_.driver.Report({PeerReport::Kind::kDisconnected, peer});
}

void PeerHost::OnRemoved() {
  MS_LOG(kWarn, "a member of the cluster says that this one was removed from it");
  p_.removed();
}

}  // namespace mainstay::server
