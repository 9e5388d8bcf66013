#include "api/etcd/internal_client.h"

#include <memory>

#include "base/common/check.h"
#include "base/common/keys.h"
#include "store/mvcc/request.h"

namespace mainstay::api {

GrpcStatus InnerStatus(Error error) {
  GrpcStatus status = ToStatus(error);
  // etcd's Lock and Election services report the code Unknown for every error that is declared in
  // etcd's rpctypes package, so do the same. In enum Error, those are the values before
  // kContextDeadlineExceeded.
  if (error < Error::kContextDeadlineExceeded) {
    status.code = Code::kUnknown;
  }
  return status;
}

std::optional<member::RequestInfo> InnerClient(const CallPtr& call) {
  ErrorOr<member::RequestInfo> who = IdentifyCaller(*call);
  if (!who.ok()) {
    FinishInner(call, who.error());
    return std::nullopt;
  }
  return *std::move(who);
}

Error CheckQueuePermission(const Call& call, const std::string& prefix) {
  const std::string end = RangeEndOfPrefix(prefix);
  const member::Operation read{.access = member::Access::kRead, .key = prefix, .range_end = end};
  return CheckPermission(call, {&read, 1});
}

void RequireCreatedAt(const std::string& key, int64_t revision, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::Compare* compare = txn->add_compare();
  compare->set_target(etcdserverpb::Compare::CREATE);
  compare->set_result(etcdserverpb::Compare::EQUAL);
  compare->set_key(key);
  compare->set_create_revision(revision);
}

void ProposeInner(Loop& loop,
                  const Call* call,
                  member::RequestInfo who,
                  member::RequestKind kind,
                  Buffer request,
                  Loop::ReplyFn then) {
  loop.Propose({.kind = kind, .request = std::move(request), .info = std::move(who)},
               std::move(then), call);
}

void ProposeTxn(Loop& loop,
                const Call* call,
                member::RequestInfo who,
                const etcdserverpb::TxnRequest& txn,
                Loop::ReplyFn then) {
  Buffer bytes = Buffer::Copy(txn.SerializeAsString());
  mvcc::TxnRequest request;
  MS_CHECK(mvcc::DecodeTxn(bytes.view(), &request));
  // Validate the transaction although the server built it, because its keys may come from a
  // client's Lock or Election request.
  const Error error = mvcc::CheckTxn(request, loop.services().options().txn_ops_max);
  if (error != Error::kOk) {
    member::Reply refused;
    refused.error = error;
    return then(std::move(refused));
  }
  ProposeInner(loop, call, std::move(who), member::RequestKind::kTxn, std::move(bytes),
               std::move(then));
}

void WithFreshView(const CallPtr& call, int64_t revision, ViewFn then) {
  member::Server& server = ServerOf(*call);
  if (server.ReadBarrierInline()) {
    mvcc::ReadView view = server.View();
    if (view.revision() >= revision) {
      return then(std::move(view));
    }
  }
  // Wait for a read barrier. It completes when all committed entries are applied, so the view will
  // then include `revision`.
  server.ReadBarrier(
      call->loop().Await([call, then = std::move(then)](member::Reply&& reply) mutable {
        if (reply.error != Error::kOk) {
          FinishInner(call, reply.error);
        } else if (!call->ended()) {
          then(ServerOf(*call).View());
        }
      }));
}

StatusOr<Buffer> FindByCreation(const mvcc::ReadView& view,
                                const std::string& prefix,
                                int64_t before) {
  const std::string end = RangeEndOfPrefix(prefix);
  mvcc::RangeRequest range;
  range.key = prefix;
  range.range_end = end;
  range.limit = 1;
  range.sort_target = mvcc::SortTarget::kCreate;
  range.sort_order = before == 0 ? mvcc::SortOrder::kAscend : mvcc::SortOrder::kDescend;
  range.max_create_revision = before == 0 ? 0 : before - 1;
  range.keys_only = before != 0;
  MS_ASSIGN_OR_RETURN(ErrorOr<mvcc::RangeResult> found, view.Range(range));
  // A read at the current revision cannot fail as compacted or as a future revision.
  MS_CHECK(found.ok());
  return found->kvs.empty() ? Buffer() : std::move(found->kvs.front());
}

}  // namespace mainstay::api
