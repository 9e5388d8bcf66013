// server::VersionMonitor: which version the cluster should run, from what its members say of
// themselves.
//
// Role        Housekeeper asks it on the leader and proposes what it says.
// Threads     Observe(), Next(): "timer". Answers of other members come on the links' thread.
// Limits      One round of questions at a time, one question for each member.
// Sources     etcd: server/etcdserver/version/monitor.go.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "member/state/version.h"
#include "member/transport/peers.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

class VersionMonitor {
 public:
  struct Params {
    const Options& options;
    SharedState& shared;
    transport::Peers* peers;
    MemberId self;
  };
  explicit VersionMonitor(Params params) : p_(params) {}

  // Called on every member, so that any later leader can undo a downgrade that is cancelled.
  void Observe(const membership::View& cluster);
  // The cluster version to propose now, "3.7.0"; nullopt: none, or not known yet. REQUIRES: this
  // member leads.
  std::optional<std::string> Next(const membership::View& cluster, MonoTime now);

 private:
  struct Round {
    MonoTime began{0};
    size_t expected = 0;
    std::map<MemberId, std::optional<Version>> responses;
  };
  Version HoldBack(Version current, Version possible);
  bool RoundRuns(MonoTime now) const;
  void Begin(const membership::View& cluster, MonoTime now);
  void OnResponse(uint64_t round, MemberId from, const StatusOr<transport::CallResponse>& response);

  const Params p_;

  // ---- "timer"
  MonoTime next_round_{0};
  int unknown_rounds_ = 0;  // at the start of a cluster: rounds in which a member did not answer
  Version before_downgrade_;
  bool logged_holding_ = false;

  mutable Mutex mu_;
  uint64_t round_ ABSL_GUARDED_BY(mu_) = 0;
  std::optional<Round> open_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
