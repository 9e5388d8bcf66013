// Handlers of KV.Range and KV.RangeStream. A Range that can be served from memory runs directly on
// the event loop. All other reads run on a worker pool, and large responses are sent in chunks.
#include <optional>
#include <utility>

#include "api/etcd/caller.h"
#include "api/etcd/encode.h"
#include "api/etcd/kv.h"
#include "api/etcd/response_streamer.h"
#include "api/rpc/client_table.h"
#include "api/rpc/handler_util.h"
#include "base/common/failpoint.h"
#include "base/common/fault_injection.h"
#include "base/env/this_thread.h"

namespace mainstay::api::kv {
namespace {

// The first message of a RangeStream is small, so that the client receives its first keys quickly.
constexpr size_t kFirstChunkBytes = 16 << 10;
constexpr size_t kChunkBytes = 256 << 10;

// A range read that runs on the worker pool.
struct RangeJob {
  Buffer bytes;  // The encoded request, which `request` points into.
  mvcc::RangeRequest request;
  mvcc::HeldView held;
  size_t whole_bytes_max = 0;

  // Open() sets the following fields.
  Error error = Error::kOk;
  Status status;
  // The cursor over the range. It is suspended with RangeCursor::Detach(), so it keeps little
  // memory alive while a slow client reads the response.
  std::optional<mvcc::RangeCursor> cursor;
  // The encoded key-values of the range. If they are larger than `whole_bytes_max`, this chain
  // stays empty, and they are read from `cursor` while the response is sent.
  BufferChain records;

  // Opens the cursor over the range, and then frees the request and the read view. The cursor does
  // not need them, and a slow client can keep this job in memory for a long time.
  void Open(const WorkControl& control) {
    status = OpenCursor(control);
    held = {};
    request = {};
    bytes = {};
  }

 private:
  Status OpenCursor(const WorkControl& control) {
    MS_ASSIGN_OR_RETURN(const mvcc::ReadView view, held.Resume());
    MS_ASSIGN_OR_RETURN(ErrorOr<mvcc::RangeCursor> opened, view.OpenRange(request, control));
    error = opened.error();
    if (!opened.ok()) {
      return absl::OkStatus();
    }
    cursor.emplace(*std::move(opened));
    while (cursor->encoded_bytes() <= whole_bytes_max && !cursor->done()) {
      MS_RETURN_IF_ERROR(cursor->Read(whole_bytes_max, &records));
    }
    return cursor->Detach();
  }
};
using JobPtr = std::shared_ptr<RangeJob>;

// Runs job->Open() on the worker pool, and then `then`.
template <class Then>
void OpenInPool(const CallPtr& call, const JobPtr& job, Then then) {
  const mvcc::RangeRequest& range = job->request;
  const int64_t sorted_bytes =
      range.sorts() || range.has_filters()
          ? ServerOf(*call).View().UsageOf({range.key, range.range_end}).bytes()
          : 0;
  InPool(
      call, [job, control = call->control()] { job->Open(control); }, std::move(then),
      sorted_bytes);
}

void TraceRange(CallTrace& trace, const mvcc::RangeRequest& range) {
  const ReadMethod of_range = range.count_only ? ReadMethod::kCountOnly : ReadMethod::kList;
  trace.SetReadOnly(range.range_end.empty() ? ReadMethod::kGet : of_range,
                    SharedPrefixOf(range.key, range.range_end));
  trace.subject.AddKeys(range.key, range.range_end);
}

// If the job has failed, ends the call with its error and returns true.
bool Failed(const CallPtr& call, const RangeJob& job) {
  if (!job.status.ok()) {
    FinishFailedRead(call, job.status, Error::kCompacted);
    return true;
  }
  if (job.error != Error::kOk) {
    FinishError(call, job.error);
    return true;
  }
  call->trace().response_count = job.cursor->count();
  return false;
}

// Reads the next part of a large RangeResponse. The first part starts with `head`, and the last
// part ends with `tail`.
ResponseStreamer::Step NextPart(RangeJob& job,
                                bool* head_sent,
                                const Buffer& head,
                                const Buffer& tail) {
  ResponseStreamer::Step step;
  BufferChain part;
  if (!std::exchange(*head_sent, true)) {
    part.Append(head);
  }
  step.read_error = job.cursor->Read(kChunkBytes, &part);
  if (!step.read_error.ok()) {
    return step;
  }
  if (job.cursor->done()) {
    part.Append(tail);
    step.done = true;
  }
  step.parts.push_back(std::move(part));
  return step;
}

void StreamRangeResponse(const CallPtr& call, const JobPtr& job) {
  BufferArena& arena = call->loop().arena();
  const Buffer head = EncodeRangeHead(MakeHeader(*call, job->cursor->revision()), &arena);
  const Buffer tail = EncodeRangeTail(job->cursor->more(), job->cursor->count(), &arena);
  call->SendBegin(head.size() + job->cursor->encoded_bytes() + tail.size());
  if (call->ended()) {
    return;
  }
  auto handler = std::make_unique<StreamerHandler>(*call, ResponseStreamer::Mode::kParts,
                                                   [job, head, tail, head_sent = false]() mutable {
                                                     return NextPart(*job, &head_sent, head, tail);
                                                   });
  ResponseStreamer& streamer = handler->streamer();
  call->set_handler(std::move(handler));
  streamer.EndIfSlowWithCursors(job->cursor->read_revision(), job->cursor->uses_sort_budget(),
                                Error::kCompacted);
  streamer.Start();
}

void SendRangeResponse(const CallPtr& call, const JobPtr& job) {
  const bool ok = job->status.ok() && job->error == Error::kOk;
  call->loop().services().ObserveRead(ReadType::kRange, ok, call->started());
  if (Failed(call, *job)) {
    return;
  }
  if (!job->cursor->done()) {
    return StreamRangeResponse(call, job);
  }
  BufferArena& arena = call->loop().arena();
  BufferChain body(EncodeRangeHead(MakeHeader(*call, job->cursor->revision()), &arena));
  body.Append(std::move(job->records));
  body.Append(EncodeRangeTail(job->cursor->more(), job->cursor->count(), &arena));
  call->Reply(std::move(body));
}

void ServeInline(const CallPtr& call, StatusOr<ErrorOr<mvcc::RangeResult>> found) {
  NoteUrgentWork();
  const bool ok = found.ok() && found->ok();
  call->loop().services().ObserveRead(ReadType::kRange, ok, call->started());
  if (!found.ok()) {
    FinishInternalError(call, found.status());
  } else if (!found->ok()) {
    FinishError(call, found->error());
  } else {
    call->trace().response_count = (**found).count;
    call->Reply(EncodeRange(MakeHeader(*call, (**found).revision), **found, &call->loop().arena()));
  }
}

void ReportRevisionRead(Call& call, std::string_view key, int64_t revision) {
  ClientRecord& client = call.client();
  const watch::ReadTopic topic = watch::TopicOf(client.host(), key);
  if (ServerOf(call).OnRevisionRead(client.id(), {topic, revision})) {
    client.set_read_topic(topic);  // For the connection's conflicts, whose keys name no resource.
  }
}

// Serves a Range from this member's local store. `bytes` is the encoded request, which `range`
// points into.
void Serve(const CallPtr& call, Buffer bytes, const mvcc::RangeRequest& range) {
  const mvcc::ReadView view = ServerOf(*call).View();
  if (!MayDo(call, range)) {
    return;
  }
  using Source = net::ResponseMemory::Source;
  const bool scarce = call->memory().scarce();
  if (call->memory().HasCapacity(Source::kMemory)) {
    if (std::optional<mvcc::RangeResult> found = view.TryPointRead(range);
        found && (!scarce || found->kvs.empty() || found->kvs[0].size() <= kFirstChunkBytes)) {
      // The Kubernetes API server learns the current revision from a read of a missing key.
      if (found->count == 0 && range.limit == 1 && !range.serializable) {
        ReportRevisionRead(*call, range.key, found->revision);
      }
      return ServeInline(call, ErrorOr<mvcc::RangeResult>(*std::move(found)));
    }
  }
  const Source source = !scarce && view.CanServeFromMemory(range) ? Source::kMemory : Source::kDisk;
  if (!call->memory().HasCapacity(source)) {
    call->trace().waits_for = CallPhase::kSending;
    return call->memory().WhenCapacityAvailable([call, bytes, range] {
      if (!call->ended()) {
        const Call::Work work(*call);
        Serve(call, bytes, range);
      }
    });
  }
  if (source == Source::kMemory) {
    return ServeInline(call, view.Range(range));
  }
  call->memory().Expect(call->loop().services().options().whole_response_bytes_max);
  auto job = std::make_shared<RangeJob>();
  job->bytes = std::move(bytes);
  job->request = range;
  job->held = view.Hold();
  job->whole_bytes_max =
      scarce ? kFirstChunkBytes : call->loop().services().options().whole_response_bytes_max;
  OpenInPool(call, job, [call, job] { SendRangeResponse(call, job); });
}

// Validates a RangeStream request. Custom sort orders and revision filters are not supported. As in
// etcd, a request that sets only a sort target and no sort order is accepted, and is sorted as a
// Range would be.
Error CheckStream(const mvcc::RangeRequest& range) {
  if (const Error error = mvcc::CheckRange(range); error != Error::kOk) {
    return error;
  }
  if (range.sorts() && range.sort_order != mvcc::SortOrder::kNone) {
    return Error::kRangeStreamSortOrder;
  }
  return range.has_filters() ? Error::kRangeStreamFilters : Error::kOk;
}

class RangeStreamHandler : public StreamHandler {
 public:
  explicit RangeStreamHandler(Call& call) : call_(call) {}

  void OnMessage(Buffer message) override {
    const CallPtr call = call_.shared_from_this();
    mvcc::RangeRequest range;
    if (!mvcc::DecodeRange(message.view(), &range)) {
      return FinishMalformed(call);
    }
    TraceRange(call->trace(), range);
    if (const Error error = CheckStream(range); error != Error::kOk) {
      return FinishError(call, error);
    }
    job_ = std::make_shared<RangeJob>();
    job_->bytes = std::move(message);
    job_->request = range;
    if (range.serializable) {
      Open(call);
    } else {
      AfterBarrier(call, [this, call] { Open(call); });
    }
  }
  void OnWritten(size_t bytes) override {
    if (streamer_.has_value()) {
      streamer_->OnWritten(bytes);
    }
  }

 private:
  void Open(const CallPtr& call) {
    job_->held = ServerOf(*call).View().Hold();
    if (!MayDo(call, job_->request)) {
      return;
    }
    may_read_ = [caller = Caller(*call), key = std::string(job_->request.key),
                 end = std::string(job_->request.range_end)] {
      return caller.Check({member::Access::kRead, key, end});
    };
    OpenInPool(call, job_, [this, call] {
      if (!Failed(call, *job_)) {
        StartStreamer(call);
      }
    });
  }
  void StartStreamer(const CallPtr& call) {
    const Buffer head =
        EncodeRangeHead(MakeHeader(*call, job_->cursor->revision()), &call->loop().arena());
    const Buffer tail =
        EncodeRangeTail(job_->cursor->more(), job_->cursor->count(), &call->loop().arena());
    streamer_.emplace(call_, ResponseStreamer::Mode::kMessages,
                      [job = job_, head, tail, &server = ServerOf(*call), first = true,
                       may_read = std::move(may_read_)]() mutable -> ResponseStreamer::Step {
                        if (const Error error = may_read(); error != Error::kOk) {
                          return {.parts = {}, .done = true, .status = ToStatus(error)};
                        }
                        const size_t bytes =
                            std::exchange(first, false) ? kFirstChunkBytes : kChunkBytes;
                        return NextChunk(*job, server, head, tail, bytes);
                      });
    streamer_->EndIfSlowWithCursors(job_->cursor->read_revision(), job_->cursor->uses_sort_budget(),
                                    Error::kCompacted);
    streamer_->Start();
  }
  static ResponseStreamer::Step NextChunk(RangeJob& job,
                                          const member::Server& server,
                                          const Buffer& head,
                                          const Buffer& tail,
                                          size_t bytes_max) {
    ResponseStreamer::Step step;
    MS_FAILPOINT(beforeRangeStreamChunk);
    // End the stream once its revision has been compacted, as etcd does. The cursor could still
    // read that revision, but a slow client could then delay the compaction indefinitely.
    if (server.View().compact_revision() > job.cursor->revision()) {
      step.done = true;
      step.status = ToStatus(Error::kCompacted);
      return step;
    }
    BufferChain records;
    step.read_error = job.cursor->Read(bytes_max, &records);
    if (!step.read_error.ok()) {
      return step;
    }
    BufferArena arena(64);
    BufferChain response;
    step.done = job.cursor->done();
    if (step.done) {
      response.Append(head);
    }
    response.Append(std::move(records));
    if (step.done) {
      response.Append(tail);
    }
    step.parts.push_back(WrapRangeStream(std::move(response), &arena));
    return step;
  }

  Call& call_;
  JobPtr job_;
  absl::AnyInvocable<Error()> may_read_;  // Repeats the permission check, on any thread.
  std::optional<ResponseStreamer> streamer_;
};

}  // namespace

void Range(const CallPtr& call, Buffer request) {
  mvcc::RangeRequest range;
  if (!mvcc::DecodeRange(request.view(), &range)) {
    return FinishMalformed(call);
  }
  TraceRange(call->trace(), range);
  if (!range.serializable && ServerOf(*call).is_learner()) {
    return FinishError(call, Error::kNotSupportedForLearner);
  }
  if (const Error error = mvcc::CheckRange(range); error != Error::kOk) {
    return FinishError(call, error);
  }
  MS_PLANT(kStaleRead, return Serve(call, std::move(request), range));
  if (range.serializable) {
    return Serve(call, std::move(request), range);
  }
  AfterBarrier(call, [call, request, range] { Serve(call, request, range); });
}

std::unique_ptr<StreamHandler> RangeStream(const CallPtr& call) {
  return std::make_unique<RangeStreamHandler>(*call);
}

}  // namespace mainstay::api::kv
