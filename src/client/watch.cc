#include "mainstay/watch.h"

#include <thread>
#include <utility>

#include "client/response_queue.h"
#include "client/transport.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

constexpr std::chrono::milliseconds kResumePause{50};
constexpr size_t kBytesPerPendingAnswer = 256 << 10;

}  // namespace

class Watch::Impl {
 public:
  Impl(std::shared_ptr<Transport> transport, WatchOptions options)
      : transport_(std::move(transport)),
        options_(std::move(options)),
        next_revision_(options_.start_revision),
        thread_([this] { Run(); }) {}

  ~Impl() {
    answers_.Stop();
    thread_.join();
  }

  ResponseQueue<WatchAnswer>& answers() { return answers_; }

  void RequestProgress() {
    // write_mu_ serializes writes to the stream. The reader thread writes the create request
    // without the lock, which is safe because stream_ is still null at that point.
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
    while (!answers_.stopped()) {
      const std::shared_ptr<grpc::Channel> channel =
          transport_->Connected(Transport::TimePoint::max(), [this] { return answers_.stopped(); });
      if (channel == nullptr) {
        break;
      }
      const grpc::Status status = RunStream(channel);
      if (finished_ || answers_.stopped()) {
        break;
      }
      if (absl::Status reopen = transport_->PrepareReopen(FromGrpc(status), refusals_);
          !reopen.ok()) {
        WatchAnswer last;
        last.canceled = true;
        last.status = std::move(reopen);
        End(std::move(last));
        break;
      }
      answers_.Pause(kResumePause);
    }
    answers_.Stop();
  }

  grpc::Status RunStream(const std::shared_ptr<grpc::Channel>& channel) {
    grpc::ClientContext context;
    transport_->Prepare(context, Transport::TimePoint::max(), options_.require_leader);
    if (!answers_.SetCall(&context)) {
      return grpc::Status::CANCELLED;
    }
    auto stub = etcdserverpb::Watch::NewStub(channel);
    std::unique_ptr<Stream> stream = stub->Watch(&context);
    stream->Write(CreateRequest());
    partial_ = {};
    std::string refusal;
    etcdserverpb::WatchResponse response;
    while (!finished_ && stream->Read(&response)) {
      if (response.canceled() && transport_->NeedsLogin(response.cancel_reason())) {
        refusal = response.cancel_reason();
        break;
      }
      if (response.created() && !response.canceled()) {
        refusals_ = 0;
        Show(stream.get());
      }
      Handle(response);
    }
    Show(nullptr);
    if (finished_ || !refusal.empty()) {
      context.TryCancel();
    }
    const grpc::Status status = stream->Finish();
    answers_.SetCall(nullptr);
    return refusal.empty() ? status : grpc::Status(grpc::StatusCode::UNKNOWN, refusal);
  }

  // Makes `stream` available to RequestProgress(), and sends a progress request that was made while
  // there was no stream.
  void Show(Stream* stream) {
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

  void Handle(const etcdserverpb::WatchResponse& response) {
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
    for (const mvccpb::Event& event : response.events()) {
      if (event.kv().mod_revision() >= next_revision_ || next_revision_ == 0) {
        partial_.events.push_back(event);
      }
    }
    if (response.fragment()) {
      return;
    }
    WatchAnswer answer = std::exchange(partial_, {});
    answer.header = response.header();
    const bool only_old = answer.events.empty() && response.events_size() > 0;
    if (only_old) {
      return;
    }
    next_revision_ = answer.events.empty()
                         ? std::max(next_revision_, response.header().revision() + 1)
                         : answer.events.back().kv().mod_revision() + 1;
    size_t bytes = 0;
    for (const mvccpb::Event& event : answer.events) {
      bytes += event.ByteSizeLong();
    }
    answers_.Push(std::move(answer), 1 + bytes / kBytesPerPendingAnswer);
  }

  void Canceled(const etcdserverpb::WatchResponse& response) {
    WatchAnswer answer;
    answer.header = response.header();
    answer.compact_revision = response.compact_revision();
    answer.canceled = true;
    answer.cancel_reason = response.cancel_reason();
    if (answer.compact_revision != 0) {
      answer.status =
          absl::OutOfRangeError("etcdserver: mvcc: required revision has been compacted");
    } else if (!answer.cancel_reason.empty()) {
      answer.status = absl::UnknownError(answer.cancel_reason);
    } else {
      answer.status =
          absl::OutOfRangeError("etcdserver: mvcc: required revision is a future revision");
    }
    End(std::move(answer));
  }

  void End(WatchAnswer answer) {
    finished_ = true;
    answers_.Push(std::move(answer));
  }

  const std::shared_ptr<Transport> transport_;
  const WatchOptions options_;

  // Only thread_ accesses the next four fields.
  int64_t next_revision_;
  bool finished_ = false;
  int refusals_ = 0;
  WatchAnswer partial_;  // The events from the fragments received so far.

  Mutex write_mu_;
  // Null until the server has confirmed the watch.
  Stream* stream_ ABSL_GUARDED_BY(write_mu_) = nullptr;
  bool progress_wanted_ ABSL_GUARDED_BY(write_mu_) = false;

  ResponseQueue<WatchAnswer> answers_{options_.pending_max, WhenFull::kWait};
  std::thread thread_;  // Declared last, because the thread uses all other fields.
};

Watch::Watch(std::shared_ptr<Transport> transport, WatchOptions options)
    : impl_(std::make_unique<Impl>(std::move(transport), std::move(options))) {}
Watch::~Watch() = default;

std::optional<WatchAnswer> Watch::Next(std::chrono::nanoseconds timeout) {
  return impl_->answers().Next(timeout);
}
bool Watch::done() const {
  return impl_->answers().done();
}
void Watch::RequestProgress() {
  impl_->RequestProgress();
}
void Watch::Cancel() {
  impl_->answers().Stop();
}

}  // namespace mainstay::client
