// The results that the member returns for requests. A Responder (responder.h) delivers each Reply
// to the caller.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/common/error.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "member/request/responder.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::membership {
struct View;
}

namespace mainstay::member {

// ---- Reply bodies, one for each type of request
struct LeaseGrantResult {
  LeaseId id;
  int64_t ttl_s = 0;  // The granted TTL: the requested TTL, raised to the minimum TTL if needed.
};
struct LeaseRenewResult {
  // The lease's granted TTL in seconds. If the lease does not exist, the TTL is 0 and the request
  // still succeeds.
  int64_t ttl_s = 0;
};
struct LeaseTimeToLiveResult {
  int64_t ttl_s = -1;  // Remaining TTL in whole seconds, or -1 if the lease does not exist.
  int64_t granted_ttl_s = 0;
};
// Mirrors etcdserverpb.AlarmType. Other values can occur, because etcd lets clients raise an alarm
// with any number.
enum class AlarmType : int32_t {
  kNone = 0,
  kNoSpace = 1,
  kCorrupt = 2,
};
struct AlarmMember {
  MemberId member;
  AlarmType type = AlarmType::kNone;
  auto operator<=>(const AlarmMember&) const = default;
};
struct AlarmResult {
  std::vector<AlarmMember> alarms;
};
struct HashResult {
  uint32_t hash = 0;
};
using HashKvResult = mvcc::ReadView::KvHash;
// The result of an applied Authenticate request. The client's token is built from these values.
struct LoginResult {
  Index index;  // Index of the Raft entry that held the request.
  uint64_t auth_revision = 0;
};
struct DowngradeResult {
  std::string version;  // The cluster version, for example "3.7".
};

struct MembersResult {
  MemberId changed;  // The member that was added, removed, updated or promoted.
  std::shared_ptr<const membership::View> members;  // The membership after the change.
};

// A message for the operator that explains Reply::error, for example by naming the member that is
// down.
struct ErrorDetail {
  std::string text;
};

using ReplyBody = std::variant<std::monostate,  // No body, as in the reply to a compaction.
                               mvcc::PutResult,
                               mvcc::DeleteResult,
                               mvcc::TxnResult,
                               LeaseGrantResult,
                               LeaseRenewResult,
                               LeaseTimeToLiveResult,
                               AlarmResult,
                               HashResult,
                               HashKvResult,
                               LoginResult,
                               DowngradeResult,
                               MembersResult,
                               ErrorDetail>;

// The times at which a write request passed each stage. They are used to log slow requests. In the
// reply to a request that is not a write, `apply_began` is 0.
struct WriteTimes {
  MonoTime appended{0};  // When the entry was appended to the Raft log or forwarded to the leader.
  MonoTime committed{0};
  MonoTime apply_began{0};
  // Time spent applying this one Raft entry.
  std::chrono::nanoseconds apply_took{0};
  // When the reply was sent, which is after the entry's changes were written to the backend.
  MonoTime replied{0};
};

// The result of one request. The RPC layer turns it into the gRPC response.
struct Reply {
  Error error = Error::kOk;
  // The revision for the response header. It is the revision that the request created, or the
  // store's current revision if the request changed no key.
  int64_t revision = 0;
  uint64_t raft_term = 0;  // Term of the last applied entry at the time of the reply.
  ReplyBody body = {};
  WriteTimes times = {};
  // While this object exists, a large result of a write counts against Budgets::reply_bytes. That
  // bounds the memory of results that the applier produces faster than they are sent.
  std::shared_ptr<const void> charge = {};
};

}  // namespace mainstay::member
