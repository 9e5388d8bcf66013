// QuotaRepeater proposes the quota table (quota_table.h) again whenever a member has connected. That
// member may have run etcd before, and then lacks the changes of that time.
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
  // The members that read the quota table, and since when each is connected.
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
