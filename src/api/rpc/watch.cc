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

// A stream pauses its input when kPendingRequestsMax of its requests wait in the hub, and resumes
// it at kPendingRequestsResume. The hub's own limit per stream is higher.
constexpr size_t kPendingRequestsMax = 256;
constexpr size_t kPendingRequestsResume = 64;
// The input also pauses while the total size of the pending requests exceeds this limit.
constexpr size_t kPendingRequestBytesMax = 1 << 20;

// Returns the cancel_reason for a rejected watch. As in etcd, it is formatted like a Go gRPC status
// error.
std::string RefusalReason(Error error) {
  return "rpc error: code = " + std::string(CodeName(ErrorCode(error))) +
         " desc = " + std::string(ErrorText(error));
}

// Handles a Watch stream. It always ends the call with FinishUnread(), because the hub stops
// counting the unread events of a closed stream and so they must be freed immediately.
class WatchHandler : public StreamHandler, public HubListener {
 public:
  explicit WatchHandler(Call& call) : call_(call), stream_(call, *this) {
    // The hub limits the memory of unread events itself, because streams share those buffers.
    call_.memory().Exempt();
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
  // A half-close does not end the stream. The client keeps receiving events.
  void OnHalfClose() override {}
  void OnWritten(size_t bytes) override { stream_.Drained(bytes); }

 private:
  void OnHubMessage(BufferChain body) override {
    call_.Send(std::move(body));
    if (pending_bytes_ > 0) {
      // Sending a message clears the reservation for pending requests, so renew it.
      ReservePending();
    }
  }
  // Reserves the size of the requests that wait in the hub in the connection's memory budget. They
  // can wait for as long as the client does not read. If they do not fit, ends the call and returns
  // false.
  bool ReservePending() {
    if (call_.ended() || call_.memory().Reserve(pending_bytes_)) {
      return true;
    }
    call_.FinishUnread(ToStatus(Error::kOverloaded));
    return false;
  }
  void OnHubFailed(Error error) override { call_.FinishUnread(ToStatus(error)); }
  // Resumes the input once few requests are pending. Resuming may call OnMessage() before this
  // method returns.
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
  // Returns the cancel_reason if the client may not read the watched keys, and otherwise an empty
  // string.
  std::string Refusal(const watch::CreateRequest& create) const {
    if (create.start_revision < 0) {
      return {};  // The hub rejects a negative revision as compacted, regardless of permissions.
    }
    // Check the range exactly as the client sent it, so that a range_end of "\0" requires
    // permission for all keys from `key` on.
    const server::Operation read{
        .access = server::Access::kRead,
        .key = create.key.empty() ? std::string_view("\0", 1) : std::string_view(create.key),
        .range_end = create.range_end};
    const Error error = CheckPermission(call_, {&read, 1});
    return error == Error::kOk ? std::string() : RefusalReason(error);
  }

  Call& call_;
  HubStream stream_;
  // Sizes of the requests that the hub has not processed yet, oldest first.
  std::vector<size_t> pending_;
  size_t pending_bytes_ = 0;
  bool paused_ = false;
};

}  // namespace

std::unique_ptr<StreamHandler> Watch(const CallPtr& call) {
  return std::make_unique<WatchHandler>(*call);
}

}  // namespace mainstay::rpc
