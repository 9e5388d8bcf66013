#include "api/rpc/kv.h"

#include <memory>
#include <optional>
#include <utility>

#include "api/rpc/handler_util.h"
#include "api/rpc/read_txn.h"
#include "api/rpc/txn_response.h"

namespace mainstay::rpc::kv {
namespace {

using server::RequestKind;

void AddTxnKeys(const mvcc::TxnRequest& txn, CallSubject& subject) {
  for (const mvcc::Compare& compare : txn.compare) {
    subject.AddKeys(compare.key, compare.range_end);
  }
  for (const auto* branch : {&txn.success, &txn.failure}) {
    for (const mvcc::Op& op : *branch) {
      if (const auto* range = std::get_if<mvcc::RangeRequest>(&op.request)) {
        subject.AddKeys(range->key, range->range_end);
      } else if (const auto* put = std::get_if<mvcc::PutRequest>(&op.request)) {
        subject.AddKeys(put->key, {});
      } else if (const auto* del = std::get_if<mvcc::DeleteRangeRequest>(&op.request)) {
        subject.AddKeys(del->key, del->range_end);
      } else if (const auto* inner = std::get_if<std::unique_ptr<mvcc::TxnRequest>>(&op.request)) {
        AddTxnKeys(**inner, subject);
      }
    }
  }
}

void ServeReadTxn(const CallPtr& call, const std::shared_ptr<ReadTxn>& txn) {
  txn->view = ServerOf(*call).View();
  if (!MayDo(call, txn->request)) {
    return;
  }
  const auto respond = [call, txn] {
    const bool ok = txn->status.ok() && txn->error == Error::kOk;
    call->loop().services().ObserveRead(ReadType::kReadonlyTxn, ok, call->started());
    if (!txn->status.ok()) {
      FinishFailedRead(call, txn->status, Error::kCompacted);
    } else if (txn->error != Error::kOk) {
      FinishError(call, txn->error);
    } else {
      SendTxnResponse(call, MakeHeader(*call, txn->result.revision), txn->result,
                      Error::kCompacted);
    }
  };
  txn->whole_bytes_max = call->loop().services().options().whole_response_bytes_max;
  txn->response_bytes_max = call->loop().services().options().response_bytes_max;
  using Source = net::ResponseMemory::Source;
  const Source source = txn->CanServeFromMemory() ? Source::kMemory : Source::kDisk;
  if (!call->memory().HasCapacity(source)) {
    // The connection has too much unsent output, so wait and start over later. Release the
    // transaction's view of the store in the meantime, because an open view blocks compactions.
    txn->view = {};
    call->trace().waits_for = CallPhase::kSending;
    call->memory().WhenCapacityAvailable([call, txn] {
      if (!call->ended()) {
        const Call::Work work(*call);
        ServeReadTxn(call, txn);
      }
    });
  } else if (source == Source::kMemory) {
    txn->Run();
    respond();
  } else {
    call->memory().Expect(txn->whole_bytes_max);
    txn->held = std::exchange(txn->view, {}).Hold();
    InPool(call, [txn] { txn->RunHeld(); }, respond);
  }
}

void StartReadTxn(const CallPtr& call, std::shared_ptr<ReadTxn> txn) {
  // Only a range can ask for a stale read, so a transaction without operations is linearizable.
  const bool has_ranges = !txn->request.success.empty() || !txn->request.failure.empty();
  if (has_ranges && mvcc::IsSerializable(txn->request)) {
    ServeReadTxn(call, txn);
  } else {
    AfterBarrier(call, [call, txn = std::move(txn)] { ServeReadTxn(call, txn); });
  }
}

// Returns the result of `txn` if the transaction is empty, and otherwise nullopt. A transaction is
// empty if it has no comparisons and contains only other empty transactions. Its result then does
// not depend on the store.
std::optional<mvcc::TxnResult> ResultOfEmptyTxn(const mvcc::TxnRequest& txn) {
  if (!txn.compare.empty()) {
    return std::nullopt;
  }
  mvcc::TxnResult result;
  result.succeeded = true;
  for (const auto* branch : {&txn.success, &txn.failure}) {
    for (const mvcc::Op& op : *branch) {
      const auto* inner = std::get_if<std::unique_ptr<mvcc::TxnRequest>>(&op.request);
      std::optional<mvcc::TxnResult> nested = inner ? ResultOfEmptyTxn(**inner) : std::nullopt;
      if (!nested) {
        return std::nullopt;
      }
      if (branch == &txn.success) {
        result.responses.push_back({std::make_unique<mvcc::TxnResult>(*std::move(nested))});
      }
    }
  }
  return result;
}

// Responds to an empty write transaction, which has no comparisons and touches no key. Such a
// transaction skips Raft. It still fails like a normal write if the client's token is invalid or
// the CORRUPT alarm is active.
void RespondToEmptyTxn(const CallPtr& call, mvcc::TxnResult& result) {
  if (const ErrorOr<server::RequestInfo> who = IdentifyCaller(*call); !who.ok()) {
    return FinishError(call, who.error());
  }
  for (const server::AlarmMember& alarm : ServerOf(*call).GetHealth().alarms) {
    if (alarm.type == server::AlarmType::kCorrupt) {
      return FinishError(call, Error::kCorrupt);
    }
  }
  SendTxnResponse(call, MakeCurrentHeader(*call), result, Error::kTimeout);
}

// Sends the response of a transaction that has already been applied. A failure to build or send the
// response is reported as kTimeout. Any other error would wrongly tell the client that the write
// did not happen.
void RespondToWriteTxn(const CallPtr& call, server::Reply&& reply) {
  const Header header = MakeHeader(*call, reply);
  const auto result =
      std::make_shared<mvcc::TxnResult>(std::get<mvcc::TxnResult>(std::move(reply.body)));
  if (!HasDeferred(*result)) {
    return SendTxnResponse(call, header, *result, Error::kTimeout);
  }
  const auto status = std::make_shared<mainstay::Status>();
  const ServicesOptions& options = call->loop().services().options();
  call->trace().works_on = CallPhase::kRead;
  const bool taken = call->loop().RunInPool(
      [result, status, whole_max = options.whole_response_bytes_max,
       response_max = options.response_bytes_max] {
        *status = ReadDeferred(whole_max, response_max, &result->record_bytes, result.get());
      },
      [call, header, result, status] {
        if (call->ended()) {
          return;
        }
        if (!status->ok()) {
          return FinishFailedRead(call, *status, Error::kTimeout);
        }
        SendTxnResponse(call, header, *result, Error::kTimeout);
      },
      call);
  if (!taken) {
    FinishError(call, Error::kTimeout);
  }
}

}  // namespace

void Put(const CallPtr& call, Buffer request) {
  // As in etcd, the quota is checked before the request is validated.
  if (const Error error = ServerOf(*call).CheckQuota(RequestKind::kPut, request.view());
      error != Error::kOk) {
    return FinishError(call, error);
  }
  mvcc::PutRequest put;
  if (!mvcc::DecodePut(request.view(), &put)) {
    return FinishMalformed(call);
  }
  if (const Error error = mvcc::CheckPut(put); error != Error::kOk) {
    return FinishError(call, error);
  }
  call->trace().subject.AddKeys(put.key, {});
  call->trace().request_count = 1;
  ProposeFor(call, RequestKind::kPut, std::move(request), [](const CallPtr& c, server::Reply&& r) {
    c->Reply(EncodePut(MakeHeader(*c, r), std::get<mvcc::PutResult>(r.body), &c->loop().arena()));
  });
}

void DeleteRange(const CallPtr& call, Buffer request) {
  mvcc::DeleteRangeRequest del;
  if (!mvcc::DecodeDeleteRange(request.view(), &del)) {
    return FinishMalformed(call);
  }
  if (const Error error = mvcc::CheckDeleteRange(del); error != Error::kOk) {
    return FinishError(call, error);
  }
  call->trace().subject.AddKeys(del.key, del.range_end);
  ProposeFor(call, RequestKind::kDeleteRange, std::move(request),
             [](const CallPtr& c, server::Reply&& r) {
               const auto& result = std::get<mvcc::DeleteResult>(r.body);
               c->trace().response_count = result.deleted;
               if (!c->RefusedAsTooLarge(mvcc::BytesOf(result.prev_kvs))) {
                 c->Reply(EncodeDelete(MakeHeader(*c, r), result, &c->loop().arena()));
               }
             });
}

void Txn(const CallPtr& call, Buffer request) {
  if (const Error error = ServerOf(*call).CheckQuota(RequestKind::kTxn, request.view());
      error != Error::kOk) {
    return FinishError(call, error);
  }
  auto txn = std::make_shared<ReadTxn>();
  if (!mvcc::DecodeTxn(request.view(), &txn->request)) {
    return FinishMalformed(call);
  }
  const size_t ops_max = call->loop().services().options().txn_ops_max;
  if (const Error error = mvcc::CheckTxn(txn->request, ops_max); error != Error::kOk) {
    return FinishError(call, error);
  }
  AddTxnKeys(txn->request, call->trace().subject);
  if (mvcc::IsReadOnly(txn->request)) {
    call->trace().SetReadOnly("read-only txn ");
    txn->bytes = std::move(request);
    return StartReadTxn(call, std::move(txn));
  }
  // A transaction that names no key needs no permission, so even an anonymous client can send it.
  // Respond without proposing it to Raft, so that anonymous clients cannot fill the WAL.
  if (ServerOf(*call).authorizer().enabled()) {
    if (std::optional<mvcc::TxnResult> result = ResultOfEmptyTxn(txn->request)) {
      txn->result = *std::move(result);
      return AfterBarrier(call, [call, txn] { RespondToEmptyTxn(call, txn->result); });
    }
  }
  ProposeFor(call, RequestKind::kTxn, std::move(request), RespondToWriteTxn);
}

void Compact(const CallPtr& call, Buffer request) {
  if (!Permitted(call, server::Access::kAdmin)) {
    return;
  }
  // If the request sets `physical`, the reply arrives only after the compacted revisions have been
  // removed from the backend.
  ProposeFor(call, RequestKind::kCompaction, std::move(request),
             [](const CallPtr& c, server::Reply&& r) {
               c->Reply(EncodeHeaderOnly(MakeHeader(*c, r), &c->loop().arena()));
             });
}

}  // namespace mainstay::rpc::kv
