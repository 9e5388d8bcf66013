#include "mainstay/lease_keeper.h"

#include <thread>
#include <utility>

#include "client/response_queue.h"
#include "client/transport.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

constexpr size_t kResponsesMax = 16;
constexpr std::chrono::milliseconds kReopenPause{500};
// How long a LeaseKeeper tries to connect before the first response has told it the lease's TTL.
// Once the TTL is known, the LeaseKeeper tries until the lease would expire.
constexpr std::chrono::seconds kFirstResponseTimeout{5};

}  // namespace

class LeaseKeeper::Impl {
 public:
  Impl(std::shared_ptr<Transport> transport, int64_t lease)
      : transport_(std::move(transport)), lease_(lease), thread_([this] { Run(); }) {}

  ~Impl() {
    responses_.Stop();
    thread_.join();
  }

  ResponseQueue<etcdserverpb::LeaseKeepAliveResponse>& responses() { return responses_; }

  absl::Status status() {
    MutexLock lock(mu_);
    return status_;
  }

 private:
  void Run() {
    alive_until_ = Transport::Clock::now() + kFirstResponseTimeout;
    while (!responses_.stopped() && !finished_) {
      const std::shared_ptr<grpc::Channel> channel =
          transport_->Connected(alive_until_, [this] { return responses_.stopped(); });
      if (channel == nullptr) {
        break;
      }
      const grpc::Status status = RunStream(channel);
      if (finished_ || responses_.stopped()) {
        break;
      }
      if (absl::Status reopen = transport_->PrepareReopen(FromGrpc(status), refusals_);
          !reopen.ok()) {
        MutexLock lock(mu_);
        status_ = std::move(reopen);
        break;
      }
      if (Transport::Clock::now() >= alive_until_ || !responses_.Pause(kReopenPause)) {
        break;
      }
    }
    responses_.Stop();
  }

  grpc::Status RunStream(const std::shared_ptr<grpc::Channel>& channel) {
    grpc::ClientContext context;
    transport_->Prepare(context, Transport::TimePoint::max(), true);
    if (!responses_.SetCall(&context)) {
      return grpc::Status::CANCELLED;
    }
    auto stub = etcdserverpb::Lease::NewStub(channel);
    auto stream = stub->LeaseKeepAlive(&context);
    etcdserverpb::LeaseKeepAliveRequest request;
    request.set_id(lease_);
    etcdserverpb::LeaseKeepAliveResponse response;
    while (stream->Write(request) && stream->Read(&response)) {
      if (response.ttl() <= 0) {
        finished_ = true;
        break;
      }
      const std::chrono::seconds ttl(response.ttl());
      alive_until_ = Transport::Clock::now() + ttl;
      refusals_ = 0;
      responses_.Push(response);
      if (!responses_.Pause(std::chrono::nanoseconds(ttl) / 3)) {
        break;
      }
    }
    // If the server has reported that the lease is gone (`finished_`), cancel the stream. The
    // server leaves the stream open, so Finish() would otherwise block. A broken stream is not
    // canceled, because the cancellation could hide the real error.
    if (finished_) {
      context.TryCancel();
    }
    const grpc::Status status = stream->Finish();
    responses_.SetCall(nullptr);
    return status;
  }

  const std::shared_ptr<Transport> transport_;
  const int64_t lease_;

  // Only thread_ accesses the next three fields.
  bool finished_ = false;
  int refusals_ = 0;
  Transport::TimePoint alive_until_;

  ResponseQueue<etcdserverpb::LeaseKeepAliveResponse> responses_{kResponsesMax,
                                                                 WhenFull::kDropOldest};
  Mutex mu_;
  absl::Status status_ ABSL_GUARDED_BY(mu_);

  std::thread thread_;  // Declared last, because the thread uses all other fields.
};

LeaseKeeper::LeaseKeeper(std::shared_ptr<Transport> transport, int64_t lease)
    : impl_(std::make_unique<Impl>(std::move(transport), lease)) {}
LeaseKeeper::~LeaseKeeper() = default;

std::optional<etcdserverpb::LeaseKeepAliveResponse> LeaseKeeper::Next(
    std::chrono::nanoseconds timeout) {
  return impl_->responses().Next(timeout);
}
bool LeaseKeeper::done() const {
  return impl_->responses().done();
}
absl::Status LeaseKeeper::status() const {
  return impl_->status();
}
void LeaseKeeper::Stop() {
  impl_->responses().Stop();
}

}  // namespace mainstay::client
