#include "mainstay/lease_keeper.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "client/response_queue.h"
#include "client/transport.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

constexpr size_t kResponsesMax = 16;
constexpr std::chrono::milliseconds kReopenPause{500};
// How long a LeaseKeeper keeps trying before the first response has told it the lease's TTL.
// Once the TTL is known, the LeaseKeeper tries until the lease would expire.
constexpr std::chrono::seconds kFirstResponseTimeout{5};
// A longer TTL is treated as this one, so that the deadlines do not overflow.
constexpr std::chrono::seconds kKeptTtlMax = std::chrono::days(365);

// Waits for the one operation that is pending on `queue`, and returns whether it succeeded. Cancels
// the call at `deadline`. gRPC's blocking streams have no deadline for a single operation.
bool AwaitOperation(grpc::CompletionQueue& queue,
                    grpc::ClientContext& call,
                    Transport::TimePoint deadline) {
  void* tag = nullptr;
  bool ok = false;
  if (queue.AsyncNext(&tag, &ok, deadline) == grpc::CompletionQueue::TIMEOUT) {
    call.TryCancel();
    queue.Next(&tag, &ok);
    return false;
  }
  return ok;
}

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
      if (absl::Status reopen =
              transport_->PrepareReopen(FromGrpc(status), token_, refusals_, alive_until_);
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

  // Returns when to give up on a request that is sent now. This leaves time for another endpoint.
  Transport::TimePoint ResponseDeadline() const {
    const Transport::Clock::duration spare = (alive_until_ - Transport::Clock::now()) / 2;
    return transport_->options().endpoints.size() > 1 && spare > kReopenPause ? alive_until_ - spare
                                                                              : alive_until_;
  }

  grpc::Status RunStream(const std::shared_ptr<grpc::Channel>& channel) {
    grpc::CompletionQueue queue;
    grpc::ClientContext context;
    token_ = transport_->Prepare(context, Transport::TimePoint::max(), true);
    if (!responses_.SetCall(&context)) {
      return grpc::Status::CANCELLED;
    }
    auto stub = etcdserverpb::Lease::NewStub(channel);
    auto stream = stub->AsyncLeaseKeepAlive(&context, &queue, this);
    Transport::TimePoint deadline = ResponseDeadline();
    const auto succeeds = [&] { return AwaitOperation(queue, context, deadline); };
    etcdserverpb::LeaseKeepAliveRequest request;
    request.set_id(lease_);
    etcdserverpb::LeaseKeepAliveResponse response;
    for (bool open = succeeds(); open;) {
      const Transport::TimePoint sent = Transport::Clock::now();
      deadline = ResponseDeadline();
      stream->Write(request, this);
      if (!succeeds()) {
        break;
      }
      stream->Read(&response, this);
      if (!succeeds()) {
        break;
      }
      if (response.ttl() <= 0) {
        finished_ = true;
        break;
      }
      const std::chrono::seconds ttl = std::min(std::chrono::seconds(response.ttl()), kKeptTtlMax);
      // The member may have renewed the lease long before its response arrived.
      alive_until_ = sent + ttl;
      refusals_ = 0;
      responses_.Push(response);
      open = responses_.Pause(sent + std::chrono::nanoseconds(ttl) / 3 - Transport::Clock::now());
    }
    // If the server has reported that the lease is gone (`finished_`), cancel the stream. The
    // server leaves the stream open, so Finish() would otherwise block. A broken stream is not
    // canceled, because the cancellation could hide the real error.
    if (finished_) {
      context.TryCancel();
    }
    grpc::Status status;
    stream->Finish(&status, this);
    succeeds();
    responses_.SetCall(nullptr);
    return status.error_code() == grpc::StatusCode::CANCELLED
               ? grpc::Status(grpc::StatusCode::UNAVAILABLE, "the member did not respond")
               : status;
  }

  const std::shared_ptr<Transport> transport_;
  const int64_t lease_;

  // Only thread_ accesses the next four fields.
  bool finished_ = false;
  int refusals_ = 0;
  Transport::TokenNumber token_{};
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
