// PeerReporter helps an operator to see from the server log which peers a member without a leader
// is waiting for.
//
// Role        It keeps the peers' names and URLs in log lines up to date (base/common/log_peers.h).
//             While there is no leader, it requests /members from each peer every ten seconds, and
//             logs each peer that does not respond or that belongs to another cluster.
// Threads     It runs on its own thread. RunOnce() blocks for up to one second per URL of one peer.
// Ownership   The clock and the server must outlive it.
#pragma once

#include <vector>

#include "base/env/clock.h"
#include "base/env/executor.h"
#include "cmd/main/running_cluster.h"
#include "member/server/server.h"

namespace mainstay::main {

class PeerReporter : public Task {
 public:
  // `flags` is the parsed --initial-cluster flag. The log lines take a peer's name from it if the
  // peer has not yet published its name to the cluster.
  PeerReporter(const Clock& clock, const server::Server& server, server::UrlsByName flags, UrlCaller call_url);

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_round_; }

 private:
  // Returns the other members, and registers their names for log lines.
  std::vector<membership::Member> NamePeers() const;
  // Requests /members from `peer`, and logs a message if it is unreachable or in another cluster.
  void Probe(const membership::Member& peer) const;

  const Clock& clock_;
  const server::Server& server_;
  const server::UrlsByName flags_;
  const UrlCaller call_url_;
  MonoTime next_round_{0};
  // When to probe the peers next. It is kNever while there is a leader.
  MonoTime next_report_ = kNever;
  std::vector<membership::Member> to_probe_;
};

}  // namespace mainstay::main
