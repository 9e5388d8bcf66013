// QuotaRepeater proposes the table of prefix quotas (member/space/quota_table.h) again whenever a
// member has connected.
//
// The table travels in Raft entries that etcd skips. Suppose that C runs etcd while a quota is set,
// and is later taken over by Mainstay. C is then past that entry, and would never enforce the
// quota. A repetition is harmless, because a member keeps the table with the higher version.
//
// Threads     Tick() runs on the timer thread.
// Errors      A failed proposal is logged and repeated.
// Limits      One proposal is outstanding at a time.
// Sources     Decision D149.
#pragma once

#include <chrono>
#include <map>

#include "base/common/log_limit.h"
#include "member/context/context.h"
#include "member/replication/proposer.h"
#include "member/space/space_state.h"

namespace mainstay::member {

class QuotaRepeater {
 public:
  QuotaRepeater(const Context& context, const SpaceState& space, Proposer& proposer)
      : c_(context), space_(space), proposer_(proposer) {}

  // Proposes the table if a member may lack it. REQUIRES: the member is ready.
  void Tick();

 private:
  // The connected members that read the quota table, which are those that run Mainstay. The value
  // is the start of the connection, so that a member that has restarted counts as a change.
  using Readers = std::map<MemberId, MonoTime>;

  Readers ConnectedReaders() const;
  // Proposes `request`, and records on success that `readers` have its table.
  Round Repeat(Buffer request, Readers readers);

  const Context& c_;
  const SpaceState& space_;
  Proposer& proposer_;
  Round round_;
  uint64_t installs_ = 0;  // How many snapshots this member had installed at the last tick.
  Readers informed_;       // The readers at the last repetition of the table.
  LogLimit failures_{std::chrono::minutes(1)};
};

}  // namespace mainstay::member
