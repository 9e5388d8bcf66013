#include "api/etcd/lock.h"

#include <utility>

#include "api/etcd/internal_client.h"
#include "api/etcd/lock_queue.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "proto/v3lockpb/v3lock.pb.h"

namespace mainstay::api::lock {
namespace {

void Lock(const CallPtr& call, const v3lockpb::LockRequest& lock) {
  if (!call->loop().stalls().Admit(*call, Awaits::kWrite) || !ReserveCopies(*call)) {
    return;
  }
  WithLease(call, LeaseId(lock.lease()), [call, name = lock.name()](LeaseId lease) {
    AcquireInOrder(call, {.queue = name, .lease = lease},
                   [](const CallPtr& c, const QueueEntry& position, const ResponseHeader& now) {
                     v3lockpb::LockResponse response;
                     FillHeader(response.mutable_header(), now);
                     response.set_key(position.key);
                     ReplyWith(c, response);
                   });
  });
}

// Unlock does not check who holds the lock. Any client that may write the key can delete it.
void Unlock(const CallPtr& call, const v3lockpb::UnlockRequest& unlock) {
  if (!call->loop().stalls().Admit(*call, Awaits::kWrite) || !ReserveCopies(*call)) {
    return;
  }
  if (const Error error = mvcc::CheckDeleteRange({.key = unlock.key()}); error != Error::kOk) {
    return FinishInner(call, error);
  }
  const std::optional<member::RequestInfo> who = InnerClient(call);
  if (!who.has_value()) {
    return;
  }
  etcdserverpb::DeleteRangeRequest erase;
  erase.set_key(unlock.key());
  ProposeInner(call->loop(), call.get(), *who, member::RequestKind::kDeleteRange,
               wire::Serialize(erase), [call](member::Reply&& reply) {
                 if (reply.error != Error::kOk) {
                   return FinishInner(call, reply.error);
                 }
                 v3lockpb::UnlockResponse response;
                 FillHeader(response.mutable_header(), MakeHeader(*call, reply));
                 ReplyWith(call, response);
               });
}

}  // namespace

void Register(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Lock", v3lockpb::LockRequest::descriptor());
  service.Add("Lock", Lock,
              {.who = Who::kHandlerDecides,
               .routes = {"/v3/lock/lock"},
               .waits_for_others = true,
               .movable = true});
  service.Add("Unlock", Unlock,
              {.who = Who::kHandlerDecides, .routes = {"/v3/lock/unlock"}, .movable = true});
}

}  // namespace mainstay::api::lock
