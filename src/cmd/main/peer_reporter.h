// PeerReporter: tells the operator who the other members are, and which of them this one waits for.
//
// Role        Keeps the names and URLs in log lines up to date (base/common/log_peers.h). While there is
//             no leader, it requests /members from each peer every ten seconds. It logs each peer
//             that does not respond or that belongs to another cluster.
// Threads     A thread of its own. RunOnce() blocks for up to a second for each URL of one peer.
// Ownership   Borrows the clock and the server.
#pragma once

#include <vector>

#include "base/env/clock.h"
#include "base/env/executor.h"
#include "cmd/main/running_cluster.h"
#include "member/server/server.h"

namespace mainstay::main {

class PeerReporter : public Task {
 public:
  // `flags` is --initial-cluster. It names the members that have not published a name yet.
  PeerReporter(const Clock& clock, const server::Server& server, server::UrlsByName flags, Ask ask);

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_round_; }

 private:
  // Returns the other members, and registers their names for log lines.
  std::vector<membership::Member> NamePeers() const;
  void Probe(const membership::Member& peer) const;

  const Clock& clock_;
  const server::Server& server_;
  const server::UrlsByName flags_;
  const Ask ask_;
  MonoTime next_round_{0};
  MonoTime next_report_ = kNever;  // kNever while there is a leader
  std::vector<membership::Member> to_probe_;
};

}  // namespace mainstay::main
