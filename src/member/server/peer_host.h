// member::PeerHost receives everything that arrives from other members. It implements the callbacks
// of the peer transport (member/transport/peers.h). It validates Raft messages and passes them to
// RaftDriver, passes snapshots to SnapshotReceiver, and passes other HTTP requests to PeerRoutes.
//
// Threads     The methods run on the threads that transport::Host documents, and never block.
#pragma once

#include <atomic>
#include <memory>
#include <set>

#include "member/context/peer_routes.h"
#include "member/repair/lineage_guard.h"
#include "member/repair/log_repair.h"
#include "member/repair/split_guard.h"
#include "member/replication/raft_driver.h"
#include "member/replication/snapshot_receiver.h"
#include "member/replication/snapshot_sender.h"
#include "member/server/housekeeper.h"
#include "member/server/membership_changes.h"
#include "member/transport/peers.h"
#include "store/membership/cluster.h"

namespace mainstay::member {

class PeerHost : public transport::Host {
 public:
  struct Params {
    RaftDriver& driver;
    SnapshotSender& snapshots_out;
    SnapshotReceiver& snapshots_in;
    const PeerRoutes& routes;
    LogRepair& log_repair;
    LineageGuard& lineage;
    SplitGuard& split_guard;
    MembershipChanges& changes;
    Housekeeper& housekeeper;
  };
  PeerHost(const Context& context, Params params) : c_(context), p_(params) {}

  std::string LineageClaimFor(MemberId peer) const override { return p_.lineage.ClaimFor(peer); }
  Status AdmitLineage(MemberId peer, std::string_view claim) override {
    return p_.lineage.Admit(peer, claim);
  }
  bool Refuses(MemberId peer) const override { return p_.lineage.Refuses(peer); }
  bool OnMessage(raft::Message message) override;
  StatusOr<std::unique_ptr<transport::SnapshotSink>> OnSnapshot(
      raft::Message message, transport::SnapshotFormat format) override;
  void OnSnapshotSent(MemberId to, bool ok) override;
  void OnUnreachable(MemberId peer) override;
  void OnConnected(MemberId peer) override;
  void OnDisconnected(MemberId peer) override;
  void OnRemoved(MemberId by) override;
  void OnLineageRefused(MemberId peer) override {
    p_.split_guard.NoticeRefusal(peer, Contact::kRejected);
  }
  void OnUnknownCaller(const std::vector<std::string>& urls, bool same_cluster) override {
    p_.split_guard.NoticeCaller(urls, same_cluster);
  }
  void OnCall(MemberId from,
              transport::Call call,
              absl::AnyInvocable<void(transport::CallResponse)> done) override {
    p_.routes.Serve({from, std::move(call), std::move(done)});
  }

 private:
  // Returns true if a peer's message passed validation, that is, if `checked` is OK. Otherwise logs
  // that the message was dropped. The logging is rate limited.
  bool Accept(const Status& checked, MemberId from);

  const Context& c_;
  const Params p_;
  std::atomic<uint64_t> refused_{0};
  // The peers that have reported this member as removed from the cluster. The set stays small,
  // because only peers that the transport connects to can report.
  std::set<MemberId> removed_by_;
};

}  // namespace mainstay::member
