#include "api/etcd/watch.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "api/etcd/hub_stream.h"
#include "api/rpc/handler_util.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "base/common/error_table.h"

namespace mainstay::api {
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

// A watch stream stops reading from its client when kPendingRequestsMax of its requests are waiting
// to be processed. Reading resumes when only kPendingRequestsResume are left. Pausing keeps the
// stream below the limit at which watch::Hub rejects requests.
constexpr size_t kPendingRequestsMax = 256;
constexpr size_t kPendingRequestsResume = 64;
// A watch stream stops reading from its client while the total size of the client's unprocessed
// requests exceeds this limit.
constexpr size_t kPendingRequestBytesMax = 1 << 20;
// The memory that a request takes in the hub's queues, apart from its keys. Its response takes about
// as much until it is written.
constexpr size_t kRequestOverheadBytes = 256;

// Returns the cancel_reason for a rejected watch. As in etcd, it is formatted like a Go gRPC status
// error.
std::string RefusalReason(Error error) {
  return RpcErrorText(EtcdStatus(error));
}

// Handles a Watch stream. The handler always ends the call with FinishUnread(), which discards the
// events that the client has not read. watch::Hub limits the memory of events only for open
// streams, so the unread events of closed streams could otherwise pile up without limit.
class WatchHandler : public StreamHandler, public HubListener {
 public:
  explicit WatchHandler(Call& call) : call_(call), stream_(call, Caller(call), *this) {
    // Exempt this stream's output from the connection's memory budget. Event buffers are shared by
    // many streams, so watch::Hub limits their memory centrally instead.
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
        const Error refusal = Refusal(create);
        create.refused = refusal == Error::kOk ? std::string() : RefusalReason(refusal);
        for (const auto& observer : call_.observers()) {
          observer->OnWatchCreate(message.view(),
                                  create.start_revision < 0 ? Error::kCompacted : refusal);
        }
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
    pending_bytes_ += pending_.emplace_back(message.size() + kRequestOverheadBytes);
    if (!ReservePending()) {
      return;
    }
    if (!paused_ &&
        (pending_.size() >= kPendingRequestsMax || pending_bytes_ > kPendingRequestBytesMax)) {
      paused_ = true;
      call_.SetInputPaused(true);
    }
  }
  // A half-close does not end the stream. The client keeps receiving events.
  void OnHalfClose() override {}
  void OnWritten(size_t bytes) override {
    stream_.Drained(bytes);
    written_bytes_ = std::min(written_bytes_ + bytes, sent_bytes_);
    const auto unwritten = std::ranges::upper_bound(response_ends_, written_bytes_);
    if (unwritten != response_ends_.begin()) {
      response_ends_.erase(response_ends_.begin(), unwritten);
      if (response_ends_.empty()) {
        response_ends_.shrink_to_fit();
      }
      ReservePending();
    }
  }

 private:
  void OnHubMessage(BufferChain body) override {
    sent_bytes_ += body.size();
    call_.Send(std::move(body));
    if (HeldBytes() > 0) {
      // Sending data always cancels a stream's reservation in the connection's memory budget. The
      // client's unprocessed watch requests still use memory, so reserve it again.
      ReservePending();
    }
  }
  void OnHubPart(BufferChain part, uint64_t bytes_left) override {
    if (!std::exchange(in_message_, bytes_left > 0)) {
      call_.SendBegin(part.size() + bytes_left);
    }
    sent_bytes_ += part.size();
    call_.SendPart(std::move(part));
    if (HeldBytes() > 0) {
      ReservePending();
    }
  }
  // Returns the memory of the client's unprocessed requests, and of the unwritten responses to its
  // other requests. It stays in use for as long as the client does not read.
  size_t HeldBytes() const {
    return pending_bytes_ + response_ends_.size() * kRequestOverheadBytes;
  }
  // Counts HeldBytes() toward the connection's memory budget. If the budget is exceeded, ends the
  // call and returns false.
  bool ReservePending() {
    if (call_.ended() || call_.memory().Reserve(HeldBytes())) {
      return true;
    }
    call_.FinishUnread(ToStatus(Error::kOverloaded));
    return false;
  }
  void OnHubFailed(Error error) override {
    GrpcStatus status = ToStatus(error);
    if (error == Error::kInvalidAuthToken) {
      // This code makes clients log in again and resume their watches, if their credentials allow
      // it.
      status = {Code::kUnavailable,
                "mainstay: the credentials of this watch are no longer valid; log in again"};
    }
    call_.FinishUnread(std::move(status));
  }
  // Removes the request that was just processed from `pending_`. If few enough requests are left,
  // resumes reading from the client. Resuming may call OnMessage() before this method returns.
  void OnHubRequestHandled() override {
    pending_bytes_ -= pending_.front();
    pending_.erase(pending_.begin());
    // A request may have had no response.
    if (sent_bytes_ > (response_ends_.empty() ? written_bytes_ : response_ends_.back())) {
      response_ends_.push_back(sent_bytes_);
    }
    if (!ReservePending()) {
      return;
    }
    if (paused_ && pending_.size() <= kPendingRequestsResume &&
        pending_bytes_ <= kPendingRequestBytesMax) {
      paused_ = false;
      call_.SetInputPaused(false);
    }
  }
  // Checks that the client may read the watched keys. Returns kOk if so, and otherwise the error.
  Error Refusal(const watch::CreateRequest& create) const {
    if (create.start_revision < 0) {
      // Skip the permission check for a negative start revision. watch::Hub will reject that
      // revision as compacted, and the client should get that error instead of a permission error.
      return Error::kOk;
    }
    // Check the read permission for the watched range. An empty key stands for the smallest key,
    // "\0". A `range_end` of "\0" requires permission for all keys from `key` on.
    const member::Operation read{
        .access = member::Access::kRead,
        .key = create.key.empty() ? std::string_view("\0", 1) : std::string_view(create.key),
        .range_end = create.range_end};
    return CheckPermission(call_, {&read, 1});
  }

  Call& call_;
  HubStream stream_;
  // Sizes in bytes of the client's requests that watch::Hub has not processed yet, oldest first.
  std::vector<size_t> pending_;
  size_t pending_bytes_ = 0;
  uint64_t sent_bytes_ = 0, written_bytes_ = 0;
  // For each unwritten response to a request, the value of `sent_bytes_` after it was sent.
  std::vector<uint64_t> response_ends_;
  bool paused_ = false;
  bool in_message_ = false;  // True between the first and the last part of a response.
};

std::unique_ptr<StreamHandler> Watch(const CallPtr& call) {
  return std::make_unique<WatchHandler>(*call);
}

}  // namespace

void RegisterWatch(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Watch", etcdserverpb::WatchRequest::descriptor(),
                         MetricsFrom::kStart);
  service.Add("Watch", Watch,
              {.who = Who::kHandlerDecides,
               .routes = {"/v3/watch"},
               .movable = true,
               .stream_awaits = Awaits::kEvents});
}

}  // namespace mainstay::api
