#include "api/etcd/txn_response.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "api/etcd/encode.h"
#include "api/etcd/response_streamer.h"
#include "api/rpc/handler_util.h"

namespace mainstay::api {
namespace {

constexpr size_t kPartBytes = 256 << 10;
// The approximate memory use, in bytes, of a range cursor that waits to be read.
constexpr size_t kCursorBytes = 2 << 10;

struct Sending {
  std::vector<TxnPart> parts;
  size_t at = 0;

  // Returns the memory use, in bytes, of the parts that have not been sent yet. It can be large,
  // because the parts may contain the previous values (prev_kv) of many keys.
  size_t HeldBytes() const {
    size_t bytes = 0;
    for (size_t i = at; i < parts.size(); ++i) {
      bytes += parts[i].bytes.size() + kCursorBytes;
    }
    return bytes;
  }
};

ResponseStreamer::Step NextPart(Sending& sending) {
  ResponseStreamer::Step step;
  BufferChain part;
  while (sending.at < sending.parts.size() && part.size() < kPartBytes) {
    TxnPart& next = sending.parts[sending.at];
    part.Append(std::move(next.bytes));
    if (next.rest != nullptr && !next.rest->done()) {
      step.read_error = next.rest->Read(kPartBytes, &part, next.field);
      if (!step.read_error.ok()) {
        return step;
      }
    }
    if (next.rest == nullptr || next.rest->done()) {
      next.rest = nullptr;
      ++sending.at;
    }
  }
  step.done = sending.at == sending.parts.size();
  step.held_bytes = sending.HeldBytes();
  step.parts.push_back(std::move(part));
  return step;
}

}  // namespace

Status FinishRange(mvcc::RangeCursor cursor,
                   uint64_t whole_max,
                   uint64_t* response_bytes,
                   mvcc::RangeResult* out) {
  out->count = cursor.count();
  out->more = cursor.more();
  *response_bytes += cursor.encoded_bytes();
  if (*response_bytes > whole_max && !cursor.done()) {
    out->rest = std::make_shared<mvcc::RangeCursor>(std::move(cursor));
    return out->rest->Detach();
  }
  out->kvs.reserve(cursor.kv_count());
  while (!cursor.done()) {
    MS_ASSIGN_OR_RETURN(Buffer record, cursor.ReadOne());
    out->kvs.push_back(std::move(record));
  }
  return absl::OkStatus();
}

bool HasDeferred(const mvcc::TxnResult& result) {
  return std::any_of(result.responses.begin(), result.responses.end(), [](const auto& op) {
    if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnResult>>(&op.result)) {
      return HasDeferred(**nested);
    }
    const auto deferred = [](const auto* one) {
      return one != nullptr && one->deferred != nullptr;
    };
    return deferred(std::get_if<mvcc::RangeResult>(&op.result)) ||
           deferred(std::get_if<mvcc::PutResult>(&op.result)) ||
           deferred(std::get_if<mvcc::DeleteResult>(&op.result));
  });
}

Status ReadDeferred(uint64_t whole_max,
                    uint64_t response_max,
                    uint64_t* response_bytes,
                    mvcc::TxnResult* result,
                    const WorkControl& control) {
  for (mvcc::OpResult& op : result->responses) {
    if (*response_bytes > response_max) {
      return absl::OkStatus();
    }
    if (auto* nested = std::get_if<std::unique_ptr<mvcc::TxnResult>>(&op.result)) {
      MS_RETURN_IF_ERROR(
          ReadDeferred(whole_max, response_max, response_bytes, nested->get(), control));
    } else if (auto* put = std::get_if<mvcc::PutResult>(&op.result)) {
      MS_RETURN_IF_ERROR(OpenPrevious(response_bytes, put, control));
    } else if (auto* deleted = std::get_if<mvcc::DeleteResult>(&op.result)) {
      MS_RETURN_IF_ERROR(OpenPrevious(response_bytes, deleted, control));
    } else if (auto* range = std::get_if<mvcc::RangeResult>(&op.result);
               range != nullptr && range->deferred != nullptr) {
      MS_ASSIGN_OR_RETURN(mvcc::RangeCursor cursor, range->deferred->Open(control));
      range->deferred = nullptr;
      MS_RETURN_IF_ERROR(FinishRange(std::move(cursor), whole_max, response_bytes, range));
    }
  }
  return absl::OkStatus();
}

void SendTxnResponse(const CallPtr& call,
                     const ResponseHeader& header,
                     const mvcc::TxnResult& result,
                     Error if_slow) {
  call->trace().request_count = std::ssize(result.responses);
  call->trace().txn_succeeded = result.succeeded;
  if (call->RefusedAsTooLarge(result.record_bytes)) {
    return;
  }
  SendParts(call, EncodeTxnParts(header, result, &call->loop().arena()), if_slow);
}

void SendParts(const CallPtr& call, TxnParts encoded, Error if_slow) {
  if (encoded.parts.size() == 1) {
    return call->Reply(std::move(encoded.parts.front().bytes));
  }
  call->SendBegin(encoded.size);
  if (call->ended()) {
    return;
  }
  int64_t oldest = INT64_MAX;
  bool uses_sort_budget = false;
  for (const TxnPart& next : encoded.parts) {
    if (next.rest != nullptr) {
      oldest = std::min(oldest, next.rest->read_revision());
      uses_sort_budget = uses_sort_budget || next.rest->uses_sort_budget();
    }
  }
  Sending sending{std::move(encoded.parts)};
  const size_t held_bytes = sending.HeldBytes();
  auto handler = std::make_unique<StreamerHandler>(
      *call, ResponseStreamer::Mode::kParts,
      [sending = std::move(sending)]() mutable { return NextPart(sending); });
  ResponseStreamer& streamer = handler->streamer();
  call->set_handler(std::move(handler));
  streamer.EndIfSlowWithCursors(oldest, uses_sort_budget, if_slow);
  streamer.Start(held_bytes);
}

}  // namespace mainstay::api
