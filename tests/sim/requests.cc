#include "tests/sim/requests.h"

#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::sim {

std::string RangeBytes(const RangeParams& params) {
  etcdserverpb::RangeRequest range;
  range.set_key(std::string(params.key));
  range.set_range_end(std::string(params.end));
  range.set_revision(params.revision);
  range.set_limit(params.limit);
  range.set_serializable(params.serializable);
  range.set_count_only(params.count_only);
  return range.SerializeAsString();
}

std::string GuardedBytes(std::string_view key,
                         int64_t mod_revision,
                         const std::string* value,
                         int64_t lease) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_result(etcdserverpb::Compare::EQUAL);
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_key(std::string(key));
  compare.set_mod_revision(mod_revision);
  if (value != nullptr) {
    etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(std::string(key));
    put.set_value(*value);
    put.set_lease(lease);
  } else {
    txn.add_success()->mutable_request_delete_range()->set_key(std::string(key));
  }
  txn.add_failure()->mutable_request_range()->set_key(std::string(key));
  return txn.SerializeAsString();
}

std::string PutAllBytes(const std::vector<std::pair<std::string, std::string>>& puts) {
  etcdserverpb::TxnRequest txn;
  for (const auto& [key, value] : puts) {
    etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_value(value);
  }
  return txn.SerializeAsString();
}

std::string SetQuotaBytes(member::QuotaTable table, const member::PrefixQuota& quota) {
  std::erase_if(table.quotas, [&](const auto& other) { return other.pattern == quota.pattern; });
  table.quotas.push_back(quota);
  return std::string(member::EncodeQuotaChange(std::move(table)).view());
}

}  // namespace mainstay::sim
