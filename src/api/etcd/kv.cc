#include "api/etcd/kv.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "fmt/format.h"

#include "api/etcd/encode.h"
#include "api/etcd/read_txn.h"
#include "api/etcd/txn_response.h"
#include "api/rpc/client_table.h"
#include "api/rpc/handler_util.h"
#include "api/rpc/service_builder.h"
#include "base/common/fault_injection.h"
#include "store/mvcc/txn_work.h"

namespace mainstay::api::kv {
namespace {

using member::RequestKind;

// A transaction may have this many comparisons and operations over all nesting levels, or three times
// --max-txn-ops if that is more. Only a nested transaction can exceed that.
constexpr size_t kTxnTotalOpsMax = 4096;
// The memory of a decoded operation in a vector that has just grown.
constexpr size_t kDecodedOpBytes = 2 * sizeof(mvcc::Op);
// A transaction may have this many scans and lookups (mvcc::TxnWork), or twice --max-txn-ops if
// that is more. Only a nested transaction can exceed that.
constexpr size_t kTxnScansMax = 256;
// A member that lags would underestimate a transaction. With more lookups than this, the error
// could be large, so the member first catches up.
constexpr size_t kStaleLookupsMax = 8;
// Writes that arrive after the estimate may add this much to the work of a transaction.
constexpr int64_t kLateWorkBytesMax = 1 << 30;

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
    const int64_t visited_bytes = txn->VisitedBytes();
    txn->held = std::exchange(txn->view, {}).Hold();
    txn->control = call->control();
    InPool(call, [txn] { txn->RunHeld(); }, respond, visited_bytes);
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
  if (const ErrorOr<member::RequestInfo> who = IdentifyCaller(*call); !who.ok()) {
    return FinishError(call, who.error());
  }
  for (const member::AlarmMember& alarm : ServerOf(*call).GetHealth().alarms) {
    if (alarm.type == member::AlarmType::kCorrupt) {
      return FinishError(call, Error::kCorrupt);
    }
  }
  SendTxnResponse(call, MakeCurrentHeader(*call), result, Error::kTimeout);
}

// Runs `open` on the worker pool to open the deferred ranges of an applied write, and then runs `send`.
// `memory` is that of the write's result. See InPool() for `visited_bytes`.
template <class Open, class Send>
void RespondWithDeferred(
    const CallPtr& call, size_t memory, int64_t visited_bytes, Open open, Send send) {
  MS_PLANT(kFreeOperations, memory = 0);
  if (!call->Reserve(memory)) {
    return;
  }
  const auto status = std::make_shared<mainstay::Status>();
  call->trace().works_on = CallPhase::kRead;
  InPool(
      call, [status, open, control = call->control()] { *status = open(control); },
      [call, status, send] {
        status->ok() ? send() : FinishFailedRead(call, *status, Error::kTimeout);
      },
      visited_bytes);
}

void RespondToDelete(const CallPtr& call, member::Reply&& reply) {
  call->MarkApplied();
  const ResponseHeader header = MakeHeader(*call, reply);
  auto& deleted = std::get<mvcc::DeleteResult>(reply.body);
  call->trace().response_count = deleted.deleted;
  if (deleted.deferred == nullptr) {
    return call->Reply(EncodeDelete(header, deleted, &call->loop().arena()));
  }
  const auto result = std::make_shared<mvcc::DeleteResult>(std::move(deleted));
  RespondWithDeferred(
      call, mvcc::MemoryOf(*result), /*visited_bytes=*/0,
      [result](const WorkControl& control) {
        uint64_t bytes = 0;
        return OpenPrevious(&bytes, result.get(), control);
      },
      [call, header, result] {
        SendParts(call, EncodeDeleteParts(header, *result, &call->loop().arena()), Error::kTimeout);
      });
}

void RespondToWriteTxn(const CallPtr& call, member::Reply&& reply) {
  call->MarkApplied();
  const ResponseHeader header = MakeHeader(*call, reply);
  const auto result =
      std::make_shared<mvcc::TxnResult>(std::get<mvcc::TxnResult>(std::move(reply.body)));
  // After a conflict, the Kubernetes API server takes the object from its watch, at this revision.
  if (!result->succeeded && result->responses.empty()) {
    const ClientRecord& client = call->client();
    ServerOf(*call).OnRevisionRead(client.id(), {client.read_topic(), header.revision});
  }
  if (!HasDeferred(*result)) {
    return SendTxnResponse(call, header, *result, Error::kTimeout);
  }
  const ServicesOptions& options = call->loop().services().options();
  RespondWithDeferred(
      call, mvcc::MemoryOf(*result), result->deferred_bytes,
      [result, whole_max = options.whole_response_bytes_max,
       response_max = options.response_bytes_max](const WorkControl& control) {
        return ReadDeferred(whole_max, response_max, &result->record_bytes, result.get(), control);
      },
      [call, header, result] { SendTxnResponse(call, header, *result, Error::kTimeout); });
}

// Returns the error text for a transaction that needs too much `work`, or else an empty string.
std::string ExcessOf(const mvcc::TxnWork& work, const mvcc::ReadView& view, size_t ops_max) {
  const size_t scans_max = std::max(kTxnScansMax, 2 * std::min<size_t>(ops_max, UINT32_MAX));
  if (const size_t reads = std::max(work.scans, work.lookups); reads > scans_max) {
    return fmt::format(
        "mainstay: the transaction is too expensive: it reads {} ranges or values, and "
        "the limit is {}; split it, or raise --max-txn-ops",
        reads, scans_max);
  }
  if (work.bytes > 0 && work.bytes > mvcc::WorkBytesMax(view)) {
    return "mainstay: the transaction is too expensive: it would compare or rewrite more than 256 "
           "MiB while all other writes wait; split it, or compare revisions instead of values";
  }
  return {};
}

// Proposes a write transaction, unless it would keep the members busy for too long.
void ProposeIfAffordable(const CallPtr& call, const std::shared_ptr<ReadTxn>& txn, bool caught_up) {
  const mvcc::ReadView view = ServerOf(*call).View();
  const mvcc::TxnWork work = mvcc::EstimateWork(view, txn->request);
  std::string excess = ExcessOf(work, view, call->loop().services().options().txn_ops_max);
  if (!caught_up && (work.lookups > kStaleLookupsMax || !excess.empty())) {
    return AfterBarrier(call, [call, txn] { ProposeIfAffordable(call, txn, /*caught_up=*/true); });
  }
  // A refusal reveals how much data the ranges hold, so the permission comes first.
  if (caught_up && !MayDo(call, txn->request)) {
    return;
  }
  if (!excess.empty()) {
    return call->Finish({Code::kInvalidArgument, std::move(excess)});
  }
  // Each scan may also have to read whatever is written while the transaction waits.
  const int64_t growth_max =
      work.scans > kStaleLookupsMax ? kLateWorkBytesMax / static_cast<int64_t>(work.scans) : 0;
  ProposeFor(call, RequestKind::kTxn, std::move(txn->bytes), RespondToWriteTxn, work.bytes,
             growth_max);
}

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
  ProposeFor(call, RequestKind::kPut, std::move(request), [](const CallPtr& c, member::Reply&& r) {
    c->MarkApplied();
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
  ProposeFor(call, RequestKind::kDeleteRange, std::move(request), RespondToDelete);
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
  size_t ops = mvcc::CountOps(txn->request);
  MS_PLANT(kFreeOperations, ops = 0);
  if (ops > std::max(kTxnTotalOpsMax, 3 * std::min<size_t>(ops_max, UINT32_MAX))) {
    return FinishError(call, Error::kTooManyOps);
  }
  if (!call->Reserve(ops * kDecodedOpBytes)) {
    return;
  }
  AddTxnKeys(txn->request, call->trace().subject);
  txn->bytes = std::move(request);
  if (mvcc::IsReadOnly(txn->request)) {
    call->trace().SetReadOnly(ReadMethod::kTxn, call->trace().subject.prefix.view());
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
  ProposeIfAffordable(call, txn, /*caught_up=*/false);
}

void Compact(const CallPtr& call, Buffer request) {
  // If the request sets `physical`, the reply arrives only after the compacted revisions have been
  // removed from the backend.
  ProposeFor(call, RequestKind::kCompaction, std::move(request),
             [](const CallPtr& c, member::Reply&& r) {
               c->Reply(EncodeHeaderOnly(MakeHeader(*c, r), &c->loop().arena()));
             });
}

}  // namespace

void Register(MethodRegistry& registry) {
  ServiceBuilder service(registry, "KV", etcdserverpb::RangeRequest::descriptor(),
                         MetricsFrom::kStart);
  service.Add("Range", Range,
              {.who = Who::kHandlerDecides,
               .when = When::kReady,
               .routes = {"/v3/kv/range"},
               .movable = true});
  service.Add("RangeStream", RangeStream, {.who = Who::kHandlerDecides, .movable = true});
  service.Add("Put", Put, {.who = Who::kHandlerDecides, .routes = {"/v3/kv/put"}, .movable = true});
  service.Add("DeleteRange", DeleteRange,
              {.who = Who::kHandlerDecides, .routes = {"/v3/kv/deleterange"}, .movable = true});
  service.Add("Txn", Txn, {.who = Who::kHandlerDecides, .routes = {"/v3/kv/txn"}, .movable = true});
  service.Add("Compact", Compact, {.routes = {"/v3/kv/compaction"}, .movable = true});
}

}  // namespace mainstay::api::kv
