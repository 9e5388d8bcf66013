// What the server answers. A Responder (responder.h) carries it back to the caller.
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

namespace mainstay::membership {
struct View;
}

namespace mainstay::server {

// ---- bodies
struct LeaseGrantResult {
  LeaseId id;
  int64_t ttl_s = 0;  // after raising to the minimum
};
struct LeaseRenewResult {
  int64_t ttl_s = 0;  // the granted TTL; 0, and no error, if the lease does not exist
};
struct LeaseTimeToLiveResult {
  int64_t ttl_s = -1;  // remaining whole seconds; -1 if the lease is not there
  int64_t granted_ttl_s = 0;
  std::vector<std::string> keys;  // only if asked for
};
// etcdserverpb.AlarmType. An etcd member lets its clients raise any other number too.
enum class AlarmType : int32_t { kNone = 0, kNoSpace = 1, kCorrupt = 2 };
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
struct HashKvResult {
  uint32_t hash = 0;
  int64_t compact_revision = 0;
  int64_t hash_revision = 0;
};
// A login that was applied: what its token is made of.
struct LoginResult {
  Index index;  // of its entry
  uint64_t auth_revision = 0;
};
struct DowngradeResult {
  std::string version;  // "3.7"
};

struct MigrateResult {
  std::string_view refusal = {};  // a literal; if it is not empty, the step had no effect
  std::string state = {};         // a migrationpb.State
};

struct MembersResult {
  MemberId changed;  // the member added, removed, updated or promoted
  std::shared_ptr<const membership::View> members;  // after it
};

// Explains Reply::error to an operator, for example which member is down.
struct ErrorDetail {
  std::string text;
};

using ReplyBody =
    std::variant<std::monostate,  // compact, lease revoke, defragment, read barrier, ...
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
                 MigrateResult,
                 MembersResult,
                 ErrorDetail>;

// When a write passed each stage, for the log of slow requests. Other replies have no `apply_began`.
struct WriteTimes {
  MonoTime appended{0};  // to the log, or sent to the leader
  MonoTime committed{0};
  MonoTime apply_began{0};
  std::chrono::nanoseconds apply_took{0};  // for this entry alone
  MonoTime answered{0};                    // after its batch was stored
};

// One answer. Encoding it into a response message is rpc's work, on the loop's thread.
struct Reply {
  Error error = Error::kOk;
  int64_t revision = 0;    // for the header: the write's revision, or else the current one
  uint64_t raft_term = 0;  // term of the last applied entry when the answer was made
  ReplyBody body = {};
  WriteTimes times = {};
};

}  // namespace mainstay::server
