// server::VersionMonitor decides which cluster version the leader should set. It polls every
// member's /version endpoint in rounds. Housekeeper calls it and proposes the result.
//
// Threads     Observe() and Next() run on the timer thread. Responses arrive on the peer
//             transport's thread.
// Limits      Only one round is in progress at a time, with one request per member.
// Sources     etcd, server/etcdserver/version/monitor.go.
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

  // If a downgrade is in progress, remembers the cluster version from before the downgrade. Every
  // member must call this method, so that any future leader can restore that version if the
  // downgrade is canceled.
  void Observe(const membership::View& cluster);
  // Starts polling the members' versions if a poll is due. Returns the cluster version to propose,
  // such as "3.7.0". Returns nullopt if no change is needed or the poll has not finished.
  // REQUIRES: This member is the leader.
  std::optional<std::string> Next(const membership::View& cluster, MonoTime now);

 private:
  // One poll of all members' versions. A member that did not respond has the version nullopt.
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

  // The fields below are used only on the timer thread.
  MonoTime next_round_{0};
  // The number of polls in which some member did not respond while the cluster had no version yet.
  // After a few such polls, the leader stops waiting and sets the lowest supported version.
  int unknown_rounds_ = 0;
  Version before_downgrade_;
  bool logged_holding_ = false;

  mutable Mutex mu_;
  uint64_t round_ ABSL_GUARDED_BY(mu_) = 0;
  std::optional<Round> open_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
