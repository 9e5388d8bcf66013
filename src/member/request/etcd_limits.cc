// etcd_limits.h explains why these requests must stay out of the Raft log.
#include "member/request/etcd_limits.h"

#include "base/wire/parse.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::member {
namespace {

template <class Request>
Error CheckNameOf(std::string_view bytes) {
  Request request;
  // A malformed request stores nothing, so it passes.
  const bool too_long = wire::Parse(bytes, &request) && request.name().size() > kAuthNameBytesMax;
  return too_long ? Error::kNameTooLong : Error::kOk;
}

}  // namespace

Error CheckEtcdLimits(RequestKind kind, std::string_view request) {
  // Only these two requests use a new name as a bbolt key. All others can store only under the name
  // of an existing user or role.
  switch (kind) {
    case RequestKind::kAuthUserAdd:
      return CheckNameOf<etcdserverpb::AuthUserAddRequest>(request);
    case RequestKind::kAuthRoleAdd:
      return CheckNameOf<etcdserverpb::AuthRoleAddRequest>(request);
    default:
      return Error::kOk;
  }
}

}  // namespace mainstay::member
