#include "cmd/utl/undelete.h"

#include <cstdint>
#include <map>

#include "fmt/format.h"

#include "base/common/go_text.h"

namespace mainstay::cli {
namespace {

constexpr int kUndeleteKeysMax = 100;
constexpr size_t kUndeleteBytesMax = 1 << 20;

void AddPutIfAbsent(const mvccpb::KeyValue& kv, int64_t lease, pb::TxnRequest* outer) {
  pb::TxnRequest& txn = *outer->add_success()->mutable_request_txn();
  pb::Compare& absent = *txn.add_compare();
  absent.set_key(kv.key());
  absent.set_target(pb::Compare::CREATE);
  absent.set_create_revision(0);
  pb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(kv.key());
  put.set_value(kv.value());
  put.set_lease(lease);
}

}  // namespace

Status Undelete(const ConnectedSession& to, const pb::RangeResponse& keys, bool drop_leases) {
  int restored = 0, present = 0, expired = 0, txns = 0;
  pb::TxnRequest txn;
  const auto send = [&]() -> Status {
    if (txn.success().empty()) {
      return absl::OkStatus();
    }
    const auto response = to.client->Txn(txn, to.session.Timed());
    if (!response.ok()) {
      return Unavailable(fmt::format(
          "{} ({} keys were restored before; run it again with --revision {} to finish)",
          ErrorText(response.status()), restored, keys.header().revision()));
    }
    for (const pb::ResponseOp& one : response->responses()) {
      ++(one.response_txn().succeeded() ? restored : present);
    }
    ++txns;
    txn.Clear();
    return absl::OkStatus();
  };
  std::map<int64_t, bool> alive = {{0, true}};
  for (const mvccpb::KeyValue& kv : keys.kvs()) {
    if (!alive.contains(kv.lease())) {
      MS_ASSIGN_OR_RETURN(const auto lease,
                          to.client->LeaseTimeToLive(kv.lease(), false, to.session.Timed()));
      alive[kv.lease()] = lease.ttl() >= 0;
    }
    if (!alive[kv.lease()] && !drop_leases) {
      Err(fmt::format("{} is left out, because its lease has ended (see --drop-leases)\n",
                      GoQuote(kv.key())));
      ++expired;
      continue;
    }
    if (txn.success_size() == kUndeleteKeysMax ||
        txn.ByteSizeLong() + kv.key().size() + kv.ByteSizeLong() > kUndeleteBytesMax) {
      MS_RETURN_IF_ERROR(send());
    }
    AddPutIfAbsent(kv, alive[kv.lease()] ? kv.lease() : 0, &txn);
  }
  MS_RETURN_IF_ERROR(send());
  Out(fmt::format("Restored {} keys of revision {} in {} txns; {} exist, {} were left out\n",
                  restored, keys.header().revision(), txns, present, expired));
  return absl::OkStatus();
}

}  // namespace mainstay::cli
