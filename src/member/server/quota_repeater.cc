#include "member/server/quota_repeater.h"

#include <memory>
#include <utility>

#include "base/common/error_table.h"
#include "base/common/log.h"
#include "raft/types.h"

namespace mainstay::member {

QuotaRepeater::Readers QuotaRepeater::ConnectedReaders() const {
  Readers readers{{c_.self, MonoTime(0)}};
  bool all_read = true;
  for (const MemberId id : c_.Others()) {
    const MonoTime since = c_.peers.ActiveSince(id);
    const bool reads = c_.peers.ReportOf(id).report.has_value();
    all_read = all_read && reads;
    if (since != kNever && reads) {
      readers[id] = since;
    }
  }
  // A reader can miss a repetition if it gets a snapshot from etcd. The table is
  // therefore also repeated when the last such member has gone, which this entry stands for.
  if (all_read) {
    readers[raft::kNoMember] = MonoTime(0);
  }
  return readers;
}

void QuotaRepeater::Tick() {
  const std::shared_ptr<const QuotaTable> table = space_.quota_table();
  if (round_.running() || !c_.shared.repair.store_ok() || table->version == 0) {
    return;
  }
  const Readers readers = ConnectedReaders();
  // A table that was kept across a snapshot is in no log yet, and the sender lacks it.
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
