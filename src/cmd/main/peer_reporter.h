// PeerReporter logs which peers are unreachable while this member has no leader. The log lines help
// an operator to find out why there is no quorum.
//
// Role        While there is no leader, PeerReporter requests /members from each inactive peer every
//             ten seconds. It logs each peer that does not respond or that belongs to another
//             cluster. It also updates the table of peer names and URLs that other log lines use
//             (base/common/log_peers.h).
// Threads     PeerReporter runs on its own thread. RunOnce() probes at most one peer, and blocks
//             for up to one second per URL.
// Ownership   The clock and the server must outlive the PeerReporter.
#pragma once

#include <vector>

#include "base/env/clock.h"
#include "base/env/executor.h"
#include "cmd/bootstrap/running_cluster.h"
#include "member/server/server.h"

namespace mainstay::cmd::main {

class PeerReporter : public Task {
 public:
  // `flags` is the parsed --initial-cluster flag. It supplies the names of the peers that have not
  // yet published their names to the cluster.
  PeerReporter(const Clock& clock,
               const member::Server& server,
               member::UrlsByName flags,
               UrlCaller call_url);

  bool RunOnce() override;
  MonoTime NextWake() const override { return next_round_; }

 private:
  // Returns the other members. Also passes their names and URLs to NamePeerInLog(), so that log
  // lines show them beside a member ID.
  std::vector<membership::Member> NamePeers() const;
  // Requests /members from `peer`. Logs a message if the peer is unreachable or in another cluster.
  void Probe(const membership::Member& peer) const;

  const Clock& clock_;
  const member::Server& server_;
  const member::UrlsByName flags_;
  const UrlCaller call_url_;
  MonoTime next_round_{0};
  // When to probe the peers next. It is kNever while there is a leader.
  MonoTime next_report_ = kNever;
  std::vector<membership::Member> to_probe_;
};

}  // namespace mainstay::cmd::main
