// SpaceUpgrade converts what the space rules of release 0.2.0 have stored. It moves the prefix quotas
// from their keys into the quota table (quota_table.h), and drops the private alarm (alarms.h). It
// also repeats the table for members that may have run another program.
//
// Invariants  I1 The old keys are deleted only after the table is stored, and when all members are
//                known to read it. A key that was written since then is kept.
//             I2 The private alarm of a member that may run 0.2.0 is left to that member.
// Threads     Tick() runs on the timer thread, and HidePrivateAlarms() on the raft thread.
// Errors      A failed proposal is logged and repeated.
// Limits      One proposal is outstanding at a time.
// Sources     Decision D149.
#pragma once

#include <chrono>
#include <map>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/log_limit.h"
#include "member/context/context.h"
#include "member/context/peer_features.h"
#include "member/replication/proposer.h"
#include "member/request/alarms.h"
#include "member/space/space_state.h"
#include "raft/types.h"

namespace mainstay::server {

class SpaceUpgrade {
 public:
  SpaceUpgrade(const Context& context,
               SpaceState& space,
               const mvcc::Store& store,
               const Alarms& alarms,
               const PeerFeatures& features,
               Proposer& proposer)
      : c_(context),
        space_(space),
        store_(store),
        alarms_(alarms),
        features_(features),
        proposer_(proposer) {}

  // Proposes the next step, if there is one. REQUIRES: the member is ready.
  void Tick();
  // Disguises the entries that raise the private alarm in the messages to etcd members. Removes a
  // message with such an entry if its receiver's program is not known yet. Raft sends it again.
  // A connected member that stays unknown is eventually taken for etcd.
  void HidePrivateAlarms(std::vector<raft::Message>& messages) const;

 private:
  // The members that read the quota table, and since when each is connected.
  using Readers = std::map<MemberId, MonoTime>;

  Readers ConnectedReaders() const;
  void UpdateQuotaTable(const QuotaTable& table);
  // Returns the responder for a step. `on_success` runs on the timer thread.
  Responder BeginStep(absl::AnyInvocable<void()> on_success);

  const Context& c_;
  SpaceState& space_;
  const mvcc::Store& store_;
  const Alarms& alarms_;
  const PeerFeatures& features_;
  Proposer& proposer_;
  bool busy_ = false;
  size_t old_keys_done_ = 0;  // How many of the table's old keys this member has had deleted.
  uint64_t installs_ = 0;     // How many snapshots this member had installed at the last tick.
  Readers informed_;          // The readers at the last repetition of the table.
  LogLimit failures_{std::chrono::minutes(1)};
};

}  // namespace mainstay::server
