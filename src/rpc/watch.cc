#include "rpc/watch.h"

#include <string>
#include <utility>

#include "common/coding.h"
#include "rpc/answer.h"
#include "rpc/hub_stream.h"

namespace mainstay::rpc {
namespace {

enum class RequestKind : uint8_t { kNone, kCreate, kCancel, kProgress };

struct WatchRequest {
  RequestKind kind = RequestKind::kNone;
  watch::CreateRequest create;
  int64_t cancel_id = 0;
};

void AddFilter(watch::CreateRequest* create, uint64_t filter) {
  // Numbers that no version defines are ignored, as in etcd.
  create->no_put = create->no_put || filter == 0;
  create->no_delete = create->no_delete || filter == 1;
}

// Filters come packed from most encoders; one at a time is legal too.
bool DecodeFilters(const WireReader& field, watch::CreateRequest* create) {
  if (field.type() != WireType::kBytes) {
    AddFilter(create, field.varint());
    return true;
  }
  std::string_view packed = field.bytes();
  while (!packed.empty()) {
    uint64_t value = 0;
    size_t used = 0;
    for (; used < packed.size() && used < kVarintMax; ++used) {
      value |= (static_cast<uint64_t>(packed[used]) & 0x7F) << (7 * used);
      if ((static_cast<unsigned char>(packed[used]) & 0x80) == 0) {
        break;
      }
    }
    if (used == packed.size() || used == kVarintMax) {
      return false;
    }
    AddFilter(create, value);
    packed.remove_prefix(used + 1);
  }
  return true;
}

bool DecodeCreate(std::string_view bytes, watch::CreateRequest* create) {
  WireReader r(bytes);
  while (r.Next()) {
    switch (r.field()) {
      case 1:
        create->key = r.bytes();
        break;
      case 2:
        create->range_end = r.bytes();
        break;
      case 3:
        create->start_revision = r.i64();
        break;
      case 4:
        create->progress_notify = r.varint() != 0;
        break;
      case 5:
        if (!DecodeFilters(r, create)) {
          return false;
        }
        break;
      case 6:
        create->prev_kv = r.varint() != 0;
        break;
      case 7:
        create->watch_id = r.i64();
        break;
      case 8:
        create->fragment = r.varint() != 0;
        break;
      default:
        break;
    }
  }
  return r.ok();
}

bool DecodeCancel(std::string_view bytes, int64_t* id) {
  WireReader r(bytes);
  while (r.Next()) {
    if (r.field() == 1) {
      *id = r.i64();
    }
  }
  return r.ok();
}

// Of a oneof that came more than once the last one counts.
bool DecodeWatch(std::string_view bytes, WatchRequest* out) {
  WireReader r(bytes);
  while (r.Next()) {
    bool ok = true;
    switch (r.field()) {
      case 1:
        out->kind = RequestKind::kCreate;
        out->create = {};
        ok = DecodeCreate(r.bytes(), &out->create);
        break;
      case 2:
        out->kind = RequestKind::kCancel;
        out->cancel_id = 0;
        ok = DecodeCancel(r.bytes(), &out->cancel_id);
        break;
      case 3:
        out->kind = RequestKind::kProgress;
        break;
      default:
        break;
    }
    if (!ok) {
      return false;
    }
  }
  return r.ok();
}

// Requests of one stream that the hub has not run: with so many the stream's input stands, and goes
// on with few. The hub's own limit on a stream is higher.
constexpr size_t kUntakenMax = 256;
constexpr size_t kUntakenFew = 64;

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

  void OnMessage(Buffer message) override {
    WatchRequest request;
    if (!DecodeWatch(message.view(), &request)) {
      call_.loop().services().metrics().watch_receive_failures->Add();
      return call_.FinishUnread(MalformedStatus());
    }
    bool taken = true;
    switch (request.kind) {
      case RequestKind::kNone:
        break;
      case RequestKind::kCreate:
        request.create.refused = Refusal(request.create);
        taken = stream_.Create(std::move(request.create));
        break;
      case RequestKind::kCancel:
        taken = stream_.Cancel(request.cancel_id);
        break;
      case RequestKind::kProgress:
        taken = stream_.Progress();
        break;
    }
    if (!taken) {
      return call_.FinishUnread(ToStatus(Error::kTooManyRequests));
    }
    untaken_ += request.kind == RequestKind::kNone ? 0 : 1;
    if (!paused_ && untaken_ >= kUntakenMax) {
      paused_ = true;
      call_.SetInputPaused(true);
    }
  }
  // A client that sends no more still gets its events.
  void OnHalfClose() override {}
  void OnWritten(size_t bytes) override { stream_.Drained(bytes); }

 private:
  void OnHubMessage(BufferChain body) override { call_.Send(std::move(body)); }
  void OnHubFailed(Error error) override { call_.FinishUnread(ToStatus(error)); }
  // May come back here through OnMessage().
  void OnHubTook() override {
    --untaken_;
    if (paused_ && untaken_ <= kUntakenFew) {
      paused_ = false;
      call_.SetInputPaused(false);
    }
  }
  std::string Refusal(const watch::CreateRequest& create) const {
    if (create.start_revision < 0) {
      return {};  // refused as compacted, whoever asks
    }
    // The interval as it was sent: an end of one zero byte is every key from here on (case C32).
    const server::Operation read{
        .access = server::Access::kRead,
        .key = create.key.empty() ? std::string_view("\0", 1) : std::string_view(create.key),
        .range_end = create.range_end};
    const Error error = Forbids(call_, {&read, 1});
    return error == Error::kOk ? std::string() : RefusalReason(error);
  }

  Call& call_;
  HubStream stream_;
  size_t untaken_ = 0;
  bool paused_ = false;
};

}  // namespace

std::unique_ptr<StreamHandler> Watch(const CallPtr& call) {
  return std::make_unique<WatchHandler>(*call);
}

}  // namespace mainstay::rpc
