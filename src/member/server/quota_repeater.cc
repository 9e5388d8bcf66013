// quota_repeater.h explains why the table is repeated.

#include "member/server/quota_repeater.h"

#include <memory>
#include <utility>

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "raft/types.h"

namespace mainstay::member {

QuotaRepeater::Readers QuotaRepeater::ConnectedReaders() const {
  // This member is always in the set, so it repeats its table once after each of its own starts.
  Readers readers{{c_.self, MonoTime(0)}};
  bool all_read = true;
  for (const MemberId id : c_.Others()) {
    const MonoTime since = c_.peers.ActiveSince(id);
    const bool reads = c_.peers.ReportOf(id).report.has_value();  // etcd sends no report.
    all_read = all_read && reads;
    if (since != kNever && reads) {
      readers[id] = since;
    }
  }
  // A reader can miss a repetition if it gets a snapshot from an etcd member, which has skipped
  // that entry. So the table is also repeated once no member runs etcd any more. This extra key
  // makes the set of readers change at that moment.
  if (all_read) {
    readers[raft::kNoMember] = MonoTime(0);
  }
  return readers;
}

void QuotaRepeater::Tick() {
  const std::shared_ptr<const QuotaTable> table = space_.quota_table();
  // The table of a faulty store may be wrong. Version 0 means that no quota was ever set.
  if (round_.running() || !c_.shared.repair.store_ok() || table->version == 0) {
    return;
  }
  const Readers readers = ConnectedReaders();
  // A member keeps its table if it installs a snapshot with an older one. The sender of that
  // snapshot evidently lacks the table, so repeat it.
  if (const uint64_t installs = c_.shared.installs.load();
      std::exchange(installs_, installs) != installs) {
    informed_.clear();
  }
  if (readers != informed_) {
    round_ = Repeat(EncodeQuotaRepetition(*table), readers);
  }
}

Round QuotaRepeater::Repeat(Buffer request, Readers readers) {
  Pending<Reply> proposed(c_.mailbox);
  // Term(0) ties the proposal to no leader's term, so a follower may forward it. The reply
  // kCanceled is no failure to warn of: a newer table came first, and the next tick repeats that
  // one.
  proposer_.ProposeOwn(kQuotaRequestKind, std::move(request), Term(0),
                       Responder::Calling(proposed.callback()));
  const Reply reply = co_await proposed;
  if (reply.error == Error::kOk) {
    informed_ = std::move(readers);
  } else if (reply.error != Error::kCanceled && failures_.Allow(c_.clock.Now())) {
    MS_LOG(kWarn, "failed to replicate the prefix quotas; trying again")
        .Error(ErrorText(reply.error));
  }
}

}  // namespace mainstay::member
