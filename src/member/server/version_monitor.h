// member::VersionMonitor decides which cluster version the leader should set. It polls every
// member's /version endpoint in rounds. Housekeeper calls it and proposes the result.
//
// Threads     Everything runs on the timer thread.
// Limits      Only one round is in progress at a time, with one request per member.
// Sources     etcd, server/etcdserver/version/monitor.go.
#pragma once

#include <optional>
#include <string>

#include "member/context/context.h"
#include "member/state/version.h"

namespace mainstay::member {

class VersionMonitor {
 public:
  explicit VersionMonitor(const Context& context) : c_(context) {}

  // If a downgrade is in progress, remembers the cluster version from before the downgrade. Every
  // member must call this method, so that any future leader can restore that version if the
  // downgrade is canceled.
  void Observe(const membership::View& cluster);
  // Starts polling the members' versions if a poll is due. Returns the cluster version to propose,
  // such as "3.7.0". Returns nullopt if no change is needed or the poll has not finished.
  // REQUIRES: This member is the leader.
  std::optional<std::string> Next(const membership::View& cluster, MonoTime now);

 private:
  // The result of one poll of all members' versions.
  struct Polled {
    MonoTime began;
    std::optional<Version> lowest;  // Nullopt if a member did not report its version.
  };
  Version HoldBack(Version current, Version possible);
  Round Poll(MonoTime now);

  const Context& c_;
  MonoTime next_round_{0};
  // The number of polls in which some member did not respond while the cluster had no version yet.
  // After a few such polls, the leader stops waiting and sets the placeholder kClusterVersionMin.
  int unknown_rounds_ = 0;
  Version before_downgrade_;
  bool logged_holding_ = false;
  std::optional<Polled> polled_;
  Round poll_;
};

}  // namespace mainstay::member
