#include "rpc/txn_answer.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "common/log.h"
#include "rpc/handler_util.h"
#include "rpc/response_streamer.h"

namespace mainstay::rpc {
namespace {

constexpr size_t kPartBytes = 256 << 10;

struct Sending {
  std::vector<TxnPiece> pieces;
  size_t at = 0;
};

ResponseStreamer::Step NextPart(Sending& sending) {
  ResponseStreamer::Step step;
  BufferChain part;
  while (sending.at < sending.pieces.size() && part.size() < kPartBytes) {
    TxnPiece& piece = sending.pieces[sending.at];
    part.Append(std::move(piece.bytes));
    if (piece.rest != nullptr && !piece.rest->done()) {
      if (const Status status = piece.rest->Read(kPartBytes, &part); !status.ok()) {
        MS_LOG(kError, "a transaction's answer was broken off: its records cannot be read")
            .Error(Message(status));
        step.done = true;
        step.status = ToStatus(Error::kInternal);
        return step;
      }
    }
    if (piece.rest == nullptr || piece.rest->done()) {
      ++sending.at;
    }
  }
  step.done = sending.at == sending.pieces.size();
  step.parts.push_back(std::move(part));
  return step;
}

}  // namespace

Status FinishRange(mvcc::RangeCursor cursor,
                   uint64_t whole_max,
                   uint64_t* answer_bytes,
                   mvcc::RangeResult* out) {
  out->count = cursor.count();
  out->more = cursor.more();
  *answer_bytes += cursor.encoded_bytes();
  if (*answer_bytes > whole_max && !cursor.done()) {
    out->rest = std::make_shared<mvcc::RangeCursor>(std::move(cursor));
    return absl::OkStatus();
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
    const auto* range = std::get_if<mvcc::RangeResult>(&op.result);
    return range != nullptr && range->deferred != nullptr;
  });
}

Status ReadDeferred(uint64_t whole_max,
                    uint64_t answer_max,
                    uint64_t* answer_bytes,
                    mvcc::TxnResult* result) {
  for (mvcc::OpResult& op : result->responses) {
    if (*answer_bytes > answer_max) {
      return absl::OkStatus();
    }
    if (auto* nested = std::get_if<std::unique_ptr<mvcc::TxnResult>>(&op.result)) {
      MS_RETURN_IF_ERROR(ReadDeferred(whole_max, answer_max, answer_bytes, nested->get()));
    } else if (auto* range = std::get_if<mvcc::RangeResult>(&op.result);
               range != nullptr && range->deferred != nullptr) {
      MS_ASSIGN_OR_RETURN(mvcc::RangeCursor cursor, range->deferred->Open());
      range->deferred = nullptr;
      MS_RETURN_IF_ERROR(FinishRange(std::move(cursor), whole_max, answer_bytes, range));
    }
  }
  return absl::OkStatus();
}

void AnswerTxn(const CallPtr& call,
               const Header& header,
               const mvcc::TxnResult& result,
               Error if_slow) {
  call->trace().request_count = std::ssize(result.responses);
  if (call->RefusedAsTooLarge(result.record_bytes)) {
    return;
  }
  TxnPieces answer = EncodeTxnPieces(header, result, &call->loop().arena());
  if (answer.pieces.size() == 1) {
    return call->Reply(std::move(answer.pieces.front().bytes));
  }
  call->SendBegin(answer.size);
  if (call->ended()) {
    return;
  }
  const int64_t seen = answer.pieces.front().rest->compact_revision();
  auto handler = std::make_unique<StreamerHandler>(
      *call, ResponseStreamer::Mode::kParts,
      [sending = Sending{std::move(answer.pieces)}]() mutable { return NextPart(sending); });
  ResponseStreamer& streamer = handler->streamer();
  call->set_handler(std::move(handler));
  streamer.EndIfSlowWithView(seen, if_slow);
  streamer.Start();
}

}  // namespace mainstay::rpc
