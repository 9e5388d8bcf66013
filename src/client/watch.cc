#include "mainstay/watch.h"

#include <thread>
#include <utility>

#include "base/common/error_table.h"
#include "client/response_queue.h"
#include "client/transport.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

constexpr std::chrono::milliseconds kResumePause{50};
constexpr size_t kBytesPerPendingResponse = 256 << 10;

}  // namespace

class Watch::Impl {
 public:
  Impl(std::shared_ptr<Transport> transport, WatchOptions options)
      : transport_(std::move(transport)),
        options_(std::move(options)),
        next_revision_(options_.start_revision),
        thread_([this] { Run(); }) {}

  ~Impl() {
    responses_.Stop();
    thread_.join();
  }

  ResponseQueue<WatchResult>& responses() { return responses_; }

  void RequestProgress() {
    // Hold write_mu_, because gRPC allows only one write on a stream at a time. The background
    // thread writes the create request without the lock. The two writes cannot overlap, because
    // `stream_` stays null until the watch has been created.
    MutexLock lock(write_mu_);
    if (stream_ == nullptr) {
      progress_wanted_ = true;
      return;
    }
    WriteProgress();
  }

 private:
  using Stream = grpc::ClientReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>;

  void WriteProgress() ABSL_EXCLUSIVE_LOCKS_REQUIRED(write_mu_) {
    etcdserverpb::WatchRequest request;
    request.mutable_progress_request();
    stream_->Write(request);
    progress_wanted_ = false;
  }

  void Run() {
    while (!responses_.stopped()) {
      const std::shared_ptr<grpc::Channel> channel = transport_->Connected(
          Transport::TimePoint::max(), [this] { return responses_.stopped(); });
      if (channel == nullptr) {
        break;
      }
      const grpc::Status status = RunStream(channel);
      if (finished_ || responses_.stopped()) {
        break;
      }
      if (absl::Status reopen = PrepareReopen(FromGrpc(status)); !reopen.ok()) {
        WatchResult last;
        last.canceled = true;
        last.status = std::move(reopen);
        End(std::move(last));
        break;
      }
      responses_.Pause(kResumePause);
    }
    responses_.Stop();
  }

  // Like Transport::PrepareReopen(), but gives up after one "no leader" for each endpoint.
  absl::Status PrepareReopen(const absl::Status& ended) {
    if (options_.require_leader && EtcdErrorOf(ended) == Error::kNoLeader &&
        std::cmp_greater_equal(++refusals_, transport_->options().endpoints.size())) {
      return ended;
    }
    return transport_->PrepareReopen(ended, token_, refusals_);
  }

  grpc::Status RunStream(const std::shared_ptr<grpc::Channel>& channel) {
    grpc::ClientContext context;
    token_ = transport_->Prepare(context, Transport::TimePoint::max(), options_.require_leader);
    if (!responses_.SetCall(&context)) {
      return grpc::Status::CANCELLED;
    }
    auto stub = etcdserverpb::Watch::NewStub(channel);
    std::unique_ptr<Stream> stream = stub->Watch(&context);
    stream->Write(CreateRequest());
    partial_ = {};
    std::string refusal;
    etcdserverpb::WatchResponse response;
    while (!finished_ && stream->Read(&response)) {
      if (response.canceled() && transport_->NeedsLogin(ErrorFromText(response.cancel_reason()))) {
        refusal = response.cancel_reason();
        break;
      }
      if (response.created() && !response.canceled()) {
        refusals_ = 0;
        PublishStream(stream.get());
      }
      Handle(response);
    }
    PublishStream(nullptr);
    if (finished_ || !refusal.empty()) {
      context.TryCancel();
    }
    const grpc::Status status = stream->Finish();
    responses_.SetCall(nullptr);
    return refusal.empty() ? status : grpc::Status(grpc::StatusCode::UNKNOWN, refusal);
  }

  // Sets the stream that RequestProgress() writes to, or clears it if `stream` is null. If the
  // application asked for progress while there was no stream, sends that request now.
  void PublishStream(Stream* stream) {
    MutexLock lock(write_mu_);
    stream_ = stream;
    if (stream_ != nullptr && progress_wanted_) {
      WriteProgress();
    }
  }

  etcdserverpb::WatchRequest CreateRequest() const {
    etcdserverpb::WatchRequest request;
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(options_.key);
    create.set_range_end(options_.range_end);
    create.set_start_revision(next_revision_);
    create.set_prev_kv(options_.prev_kv);
    create.set_progress_notify(options_.progress_notify);
    create.set_fragment(options_.fragment);
    if (options_.no_put) {
      create.add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
    }
    if (options_.no_delete) {
      create.add_filters(etcdserverpb::WatchCreateRequest::NODELETE);
    }
    return request;
  }

  // Moves the events out of `response`.
  void Handle(etcdserverpb::WatchResponse& response) {
    if (response.canceled() || response.compact_revision() != 0) {
      Canceled(response);
      return;
    }
    if (response.created()) {
      if (next_revision_ == 0) {
        next_revision_ = response.header().revision() + 1;
      }
      return;
    }
    for (mvccpb::Event& event : *response.mutable_events()) {
      if (event.kv().mod_revision() >= next_revision_ || next_revision_ == 0) {
        partial_.events.push_back(std::move(event));
      }
    }
    if (response.fragment()) {
      return;
    }
    WatchResult result = std::exchange(partial_, {});
    result.header = response.header();
    const bool only_old = result.events.empty() && response.events_size() > 0;
    if (only_old) {
      return;
    }
    next_revision_ = result.events.empty()
                         ? std::max(next_revision_, response.header().revision() + 1)
                         : result.events.back().kv().mod_revision() + 1;
    size_t bytes = 0;
    for (const mvccpb::Event& event : result.events) {
      bytes += event.ByteSizeLong();
    }
    responses_.Push(std::move(result), 1 + bytes / kBytesPerPendingResponse);
  }

  void Canceled(const etcdserverpb::WatchResponse& response) {
    WatchResult result;
    result.header = response.header();
    result.compact_revision = response.compact_revision();
    result.canceled = true;
    result.cancel_reason = response.cancel_reason();
    if (result.compact_revision != 0) {
      result.status = EtcdStatus(Error::kCompacted);
    } else if (!result.cancel_reason.empty()) {
      result.status = absl::UnknownError(result.cancel_reason);
    } else {
      result.status = EtcdStatus(Error::kFutureRev);
    }
    End(std::move(result));
  }

  void End(WatchResult result) {
    finished_ = true;
    responses_.Push(std::move(result));
  }

  const std::shared_ptr<Transport> transport_;
  const WatchOptions options_;

  // Only thread_ accesses the next five fields.
  int64_t next_revision_;
  bool finished_ = false;
  int refusals_ = 0;
  Transport::TokenNumber token_{};
  // The events of a fragmented response whose last fragment has not arrived yet.
  WatchResult partial_;

  Mutex write_mu_;
  // The open gRPC stream. It is null until the server has confirmed the watch on that stream.
  Stream* stream_ ABSL_GUARDED_BY(write_mu_) = nullptr;
  bool progress_wanted_ ABSL_GUARDED_BY(write_mu_) = false;

  ResponseQueue<WatchResult> responses_{options_.pending_max, WhenFull::kWait};
  std::thread thread_;  // Declared last, because the thread uses all other fields.
};

Watch::Watch(std::shared_ptr<Transport> transport, WatchOptions options)
    : impl_(std::make_unique<Impl>(std::move(transport), std::move(options))) {}
Watch::~Watch() = default;

std::optional<WatchResult> Watch::Next(std::chrono::nanoseconds timeout) {
  return impl_->responses().Next(timeout);
}
bool Watch::done() const {
  return impl_->responses().done();
}
void Watch::RequestProgress() {
  impl_->RequestProgress();
}
void Watch::Cancel() {
  impl_->responses().Stop();
}

}  // namespace mainstay::client
