// A peer transport that delivers nothing. It records the membership that it was given and counts
// the messages that it was asked to send.
#pragma once

#include <utility>
#include <vector>

#include "member/transport/peers.h"

namespace mainstay::testing {

class SilentPeers : public transport::Peers {
 public:
  void Start(transport::Host&, ClusterId id, MemberId, transport::Members members) override {
    cluster = id;
    known = std::move(members);
  }
  void Stop() override {}
  void SetMembers(transport::Members members) override { known = std::move(members); }
  void Send(std::vector<raft::Message> messages) override { sent += messages.size(); }
  void SendSnapshot(raft::Message, transport::SnapshotSource) override {}
  void SendCall(MemberId, transport::Call, std::chrono::nanoseconds, transport::CallDone) override {
  }
  MonoTime ActiveSince(MemberId) const override { return kNever; }

  ClusterId cluster;
  transport::Members known;
  size_t sent = 0;
};

}  // namespace mainstay::testing
