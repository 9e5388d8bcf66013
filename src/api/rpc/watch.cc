#include "api/rpc/watch.h"

#include <string>
#include <utility>
#include <vector>

#include "api/rpc/handler_util.h"
#include "api/rpc/hub_stream.h"
#include "api/rpc/protobuf.h"

namespace mainstay::rpc {
namespace {

watch::CreateRequest ToCreateRequest(etcdserverpb::WatchCreateRequest&& from) {
  watch::CreateRequest to;
  to.key = std::move(*from.mutable_key());
  to.range_end = std::move(*from.mutable_range_end());
  to.start_revision = from.start_revision();
  to.progress_notify = from.progress_notify();
  to.prev_kv = from.prev_kv();
  to.watch_id = from.watch_id();
  to.fragment = from.fragment();
  // Unknown filters are ignored, as in etcd.
  for (const int filter : from.filters()) {
    to.no_put = to.no_put || filter == etcdserverpb::WatchCreateRequest::NOPUT;
    to.no_delete = to.no_delete || filter == etcdserverpb::WatchCreateRequest::NODELETE;
  }
  return to;
}

// Requests of one stream that the hub has not run: with so many the stream's input stands, and goes
// on with few. The hub's own limit on a stream is higher.
constexpr size_t kPendingRequestsMax = 256;
constexpr size_t kPendingRequestsResume = 64;
// The input also pauses while those requests are larger than this together.
constexpr size_t kPendingRequestBytesMax = 1 << 20;

// etcd gives the refusal's reason with the prefix of Go's gRPC status.
std::string RefusalReason(Error error) {
  return "rpc error: code = " + std::string(CodeName(ErrorCode(error))) +
         " desc = " + std::string(ErrorText(error));
}

// However the call ends, nothing of it stays behind unread: the hub stops counting it then.
class WatchHandler : public StreamHandler, public HubListener {
 public:
  explicit WatchHandler(Call& call) : call_(call), stream_(call, *this) {
    call_.memory().Exempt();  // The hub limits unread events, which streams share.
    if (!stream_.open()) {
      call_.FinishUnread(ToStatus(Error::kTooManyRequests));
    }
  }

  void OnMalformed(const GrpcStatus& status) override {
    call_.loop().services().metrics().watch_receive_failures->Add();
    call_.FinishUnread(status);
  }
  void OnMessage(Buffer message) override {
    etcdserverpb::WatchRequest request;
    if (!ParseRequest(call_.shared_from_this(), message, &request)) {
      return;
    }
    bool taken = true;
    switch (request.request_union_case()) {
      case etcdserverpb::WatchRequest::REQUEST_UNION_NOT_SET:
        return;
      case etcdserverpb::WatchRequest::kCreateRequest: {
        watch::CreateRequest create = ToCreateRequest(std::move(*request.mutable_create_request()));
        call_.trace().subject.AddKeys(create.key, create.range_end);
        create.refused = Refusal(create);
        taken = stream_.Create(std::move(create));
        break;
      }
      case etcdserverpb::WatchRequest::kCancelRequest:
        taken = stream_.Cancel(request.cancel_request().watch_id());
        break;
      case etcdserverpb::WatchRequest::kProgressRequest:
        taken = stream_.Progress();
        break;
    }
    if (!taken) {
      return call_.FinishUnread(ToStatus(Error::kTooManyRequests));
    }
    pending_.push_back(message.size());
    pending_bytes_ += message.size();
    if (!paused_ && (pending_.size() >= kPendingRequestsMax || pending_bytes_ > kPendingRequestBytesMax)) {
      paused_ = true;
      call_.SetInputPaused(true);
    }
  }
  // A client that sends no more still gets its events.
  void OnHalfClose() override {}
  void OnWritten(size_t bytes) override { stream_.Drained(bytes); }

 private:
  void OnHubMessage(BufferChain body) override {
    call_.Send(std::move(body));
    if (pending_bytes_ > 0) {
      ReservePending();  // The transport counts a request only until the next message is sent.
    }
  }
  // Counts the requests that wait in the hub in the connection's memory budget. They wait for as
  // long as the client does not read. Returns false if they do not fit; the call has ended then.
  bool ReservePending() {
    if (call_.ended() || call_.memory().Reserve(pending_bytes_)) {
      return true;
    }
    call_.FinishUnread(ToStatus(Error::kOverloaded));
    return false;
  }
  void OnHubFailed(Error error) override { call_.FinishUnread(ToStatus(error)); }
  // May come back here through OnMessage().
  void OnHubRequestHandled() override {
    pending_bytes_ -= pending_.front();
    pending_.erase(pending_.begin());
    if (!ReservePending()) {
      return;
    }
    if (paused_ && pending_.size() <= kPendingRequestsResume && pending_bytes_ <= kPendingRequestBytesMax) {
      paused_ = false;
      call_.SetInputPaused(false);
    }
  }
  std::string Refusal(const watch::CreateRequest& create) const {
    if (create.start_revision < 0) {
      return {};  // refused as compacted, for every user
    }
    // The interval as it was sent: an end of one zero byte is every key from here on (case C32).
    const server::Operation read{
        .access = server::Access::kRead,
        .key = create.key.empty() ? std::string_view("\0", 1) : std::string_view(create.key),
        .range_end = create.range_end};
    const Error error = CheckPermission(call_, {&read, 1});
    return error == Error::kOk ? std::string() : RefusalReason(error);
  }

  Call& call_;
  HubStream stream_;
  std::vector<size_t> pending_;  // the sizes of the requests, oldest first
  size_t pending_bytes_ = 0;
  bool paused_ = false;
};

}  // namespace

std::unique_ptr<StreamHandler> Watch(const CallPtr& call) {
  return std::make_unique<WatchHandler>(*call);
}

}  // namespace mainstay::rpc
