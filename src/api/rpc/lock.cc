#include "api/rpc/lock.h"

#include <utility>

#include "api/rpc/internal_client.h"
#include "api/rpc/lock_queue.h"
#include "api/rpc/protobuf.h"
#include "proto/v3lockpb/v3lock.pb.h"

namespace mainstay::rpc::lock {

void Lock(const CallPtr& call, Buffer request) {
  v3lockpb::LockRequest lock;
  if (!ParseRequest(call, request, &lock)) {
    return;
  }
  WithLease(call, LeaseId(lock.lease()), [call, name = lock.name()](LeaseId lease) {
    AcquireInOrder(call, {.queue = name, .lease = lease},
                   [](const CallPtr& c, const QueueEntry& position, const Header& now) {
                     v3lockpb::LockResponse response;
                     FillHeader(response.mutable_header(), now);
                     response.set_key(position.key);
                     ReplyWith(c, response);
                   });
  });
}

// Unlock does not check who holds the lock. Any client that may write the key can delete it.
void Unlock(const CallPtr& call, Buffer request) {
  v3lockpb::UnlockRequest unlock;
  if (!ParseRequest(call, request, &unlock)) {
    return;
  }
  etcdserverpb::DeleteRangeRequest erase;
  erase.set_key(unlock.key());
  Buffer bytes = Buffer::Copy(erase.SerializeAsString());
  mvcc::DeleteRangeRequest checked;
  MS_CHECK(mvcc::DecodeDeleteRange(bytes.view(), &checked));
  if (const Error error = mvcc::CheckDeleteRange(checked); error != Error::kOk) {
    return FinishInner(call, error);
  }
  const std::optional<server::RequestInfo> who = InnerClient(call);
  if (!who.has_value()) {
    return;
  }
  ProposeInner(call->loop(), *who, server::RequestKind::kDeleteRange, std::move(bytes),
               [call](server::Reply&& reply) {
                 if (reply.error != Error::kOk) {
                   return FinishInner(call, reply.error);
                 }
                 v3lockpb::UnlockResponse response;
                 FillHeader(response.mutable_header(), MakeHeader(*call, reply));
                 ReplyWith(call, response);
               });
}

}  // namespace mainstay::rpc::lock
