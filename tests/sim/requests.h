// Functions that encode the etcd v3 requests which the simulated clients send. The simple ones
// come from request_bytes.h.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "member/space/quota_table.h"
#include "tests/support/request_bytes.h"

namespace mainstay::sim {

struct RangeParams {
  std::string_view key = {};
  std::string_view end = {};
  int64_t revision = 0;
  int64_t limit = 0;
  bool serializable = false;
  bool count_only = false;
};
// Encodes a RangeRequest.
std::string RangeBytes(const RangeParams& params);

// Encodes the transaction that a kube-apiserver sends for every write. If the mod revision of `key`
// equals `mod_revision` (0 for a missing key), it puts `*value`, or deletes the key if `value` is
// null. Otherwise it reads the key.
std::string GuardedBytes(std::string_view key,
                         int64_t mod_revision,
                         const std::string* value,
                         int64_t lease = 0);
// Encodes a transaction that puts all the given keys in one revision.
std::string PutAllBytes(const std::vector<std::pair<std::string, std::string>>& puts);
// Encodes a request of member::kQuotaRequestKind that sets `quota`. `table` is the current
// space().quota_table() of a member. The request fails with kCanceled if that table is out of date.
std::string SetQuotaBytes(member::QuotaTable table, const member::PrefixQuota& quota);

}  // namespace mainstay::sim
