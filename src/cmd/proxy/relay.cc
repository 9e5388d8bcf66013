// The gRPC proxy's service for all methods that take a single request. It forwards each call to a
// member unchanged, except that it applies --namespace and serves serializable reads from the
// RangeCache.
#include <algorithm>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/wire/parse.h"
#include "cmd/proxy/key_space.h"
#include "cmd/proxy/range_cache.h"
#include "cmd/proxy/served_call.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::proxy {
namespace {

// The estimated size of a response that has not arrived yet. The proxy charges this amount to the
// memory budget of the client's connection until the real size is known.
constexpr size_t kExpectedResponseBytes = 512 << 10;
// Maximum number of RangeStream calls that one client connection may have open. Further calls wait.
//
// A member delays all reads on a connection once 32 MiB of responses are unread. All clients share
// the proxy's connection to a member, so without this limit one slow client could stall the others.
constexpr size_t kStreamsOfConnectionMax = 16;
// A write invalidates the cached reads that overlap its key ranges. A transaction with more ranges
// than this clears the whole cache instead, which is cheaper than comparing every range.
constexpr size_t kChangedIntervalsMax = 32;

std::vector<KeyInterval> EveryKey() {
  return {{"", std::string(1, '\0')}};
}

// Parses `bytes` as a message of the given type. Returns null if they are malformed.
std::unique_ptr<google::protobuf::Message> ParseAs(const google::protobuf::Descriptor& type,
                                                   const Buffer& bytes) {
  std::unique_ptr<google::protobuf::Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(&type)->New());
  return wire::Parse(wire::Schema::Of(type), bytes.view(), message.get()) ? std::move(message)
                                                                          : nullptr;
}

class RelayedCall;

// Limits how many RangeStream calls one client connection has open at a time. Calls beyond
// kStreamsOfConnectionMax wait in this queue.
struct StreamQueue {
  size_t open = 0;
  std::list<RelayedCall*> waiting;
};

struct ReadState {
  RangeCache cache;
  bool ordered;
  int64_t revision_seen = 0;  // The highest revision in any response so far.
  // The RangeStream calls of each client connection, keyed by the client's address.
  std::map<std::string, StreamQueue> streams{};
};

class RelayedCall : public SingleRequestCall {
 public:
  RelayedCall(const IncomingCall& incoming, ReadState& reads)
      : SingleRequestCall(incoming), reads_(reads) {}
  // If this call is a write and ends before the member responds, the write may have been applied
  // anyway. The destructor therefore invalidates the cached Range responses for the written keys.
  ~RelayedCall() override {
    reads_.cache.Invalidate(changed_);
    if (waiting_ || holds_turn_) {
      LeaveStreamQueue();
    }
  }

  void OnWritten(size_t) override {
    if (upstream_ != nullptr) {
      upstream_->SetReadPaused(congested());
    }
  }

 private:
  bool is_kv() const { return in().method.service()->name() == "KV"; }

  void OnRequest(Buffer bytes) override {
    const std::string& name = in().method.name();
    if (name == "Compact" || name == "LeaseRevoke" ||
        (in().method.service()->name() == "Auth" && name != "Authenticate")) {
      changed_ = EveryKey();
      return Forward(std::move(bytes));
    }
    if (!is_kv()) {
      return Forward(std::move(bytes));
    }
    if (wire::Schema::Of(*in().method.input_type())
            .Inspect(bytes.view(), wire::kRequestFieldsMax) == wire::Form::kTooComplex) {
      return Finish(InvalidArgument("etcdserver: too many operations in txn request"));
    }
    const auto request = ParseAs(*in().method.input_type(), bytes);
    if (request == nullptr) {
      return Finish(MalformedRequest());
    }
    std::vector<KeyInterval> keys = EnterNamespace(in().context.key_prefix, *request);
    if (name == "Range") {
      return Range(static_cast<etcdserverpb::RangeRequest&>(*request), std::move(keys.front()));
    }
    if (name != "RangeStream") {
      changed_ = keys.size() > kChangedIntervalsMax ? EveryKey() : std::move(keys);
    }
    if (reads_.ordered) {
      ForEachMessage(*request, [](google::protobuf::Message& part) {
        if (auto* const range = dynamic_cast<etcdserverpb::RangeRequest*>(&part)) {
          range->set_serializable(false);
        }
      });
    }
    Forward(wire::Serialize(*request));
  }

  void Range(etcdserverpb::RangeRequest& request, KeyInterval keys) {
    const MonoTime now = in().context.loop.now();
    const bool cacheable = request.serializable();
    revision_before_ = reads_.revision_seen;
    // With --experimental-serializable-ordering, the revisions in responses must never go backward.
    // A freshly started proxy does not know which revisions it returned before its restart. It
    // therefore makes reads linearizable until it has seen a revision.
    serializable_ = cacheable && !(reads_.ordered && revision_before_ == 0);
    request.set_serializable(false);
    Buffer linearizable = wire::Serialize(request);
    std::string cache_key = in().caller.key().append(linearizable.view());
    if (serializable_) {
      if (const auto response =
              reads_.cache.Find(cache_key, reads_.ordered ? revision_before_ : 0, now)) {
        return Respond(*response);
      }
    }
    if (cacheable || reads_.cache.Has(cache_key)) {
      ticket_ = reads_.cache.Reserve(std::move(cache_key), std::move(keys), now);
    }
    if (serializable_ && reads_.ordered) {
      linearizable_request_ = std::move(linearizable);
    }
    request.set_serializable(serializable_);
    Forward(wire::Serialize(request));
  }

  // Sends the request to a member. KV requests other than Put can have large responses, so they
  // first wait for free space in the memory budget of the client's connection.
  void Forward(Buffer request) {
    if (ended()) {
      return;
    }
    net::ResponseMemory& memory = in().call.memory();
    if (!is_kv() || in().method.name() == "Put") {
      return CallMember(std::move(request));
    }
    const auto read = [this, &memory, request] {
      if (!ended()) {
        memory.Expect(kExpectedResponseBytes);
        CallMember(request);
      }
    };
    memory.HasCapacity(net::ResponseMemory::Source::kDisk) ? read()
                                                           : memory.WhenCapacityAvailable(read);
  }

  void CallMember(Buffer request) {
    if (!in().method.server_streaming()) {
      Upstream& upstream = in().context.upstream;
      upstream_ = upstream.Unary(head(), std::move(request), [this](StatusOr<Buffer> response) {
        reads_.cache.Invalidate(std::exchange(changed_, {}));
        response.ok() ? OnUnaryResponse(ForClient(*response)) : Finish(response.status());
      });
      return;
    }
    if (!is_kv()) {
      return OpenStream(std::move(request));
    }
    StreamQueue& queue = reads_.streams[address()];
    waiting_.emplace(queue.waiting.insert(queue.waiting.end(), this), std::move(request));
    OpenWaitingStreams(queue);
  }

  static void OpenWaitingStreams(StreamQueue& queue) {
    for (; queue.open < kStreamsOfConnectionMax && !queue.waiting.empty(); ++queue.open) {
      RelayedCall* const next = queue.waiting.front();
      queue.waiting.pop_front();
      next->holds_turn_ = true;
      next->OpenStream(std::exchange(next->waiting_, std::nullopt)->second);
    }
  }

  void OpenStream(Buffer request) {
    if (ended()) {
      return;
    }
    const auto on_message = [this](const Buffer& message) {
      const StatusOr<Buffer> part = ForClient(message);
      part.ok() ? Send(BufferChain(*part)) : Finish(part.status());
      upstream_->SetReadPaused(congested());
    };
    upstream_ = in().context.upstream.Open(head(), on_message,
                                           [this](const Status& status) { Finish(status); });
    upstream_->Write(std::move(request), true);
  }

  void LeaveStreamQueue() {
    StreamQueue& queue = reads_.streams.at(address());
    if (waiting_) {
      queue.waiting.erase(waiting_->first);
    } else {
      --queue.open;
      OpenWaitingStreams(queue);
    }
    if (queue.open == 0) {
      reads_.streams.erase(address());
    }
  }

  StatusOr<Buffer> ForClient(const Buffer& bytes) const {
    if (in().context.key_prefix.empty() || !(is_kv() || in().method.name() == "LeaseTimeToLive")) {
      return bytes;
    }
    const auto response = ParseAs(*in().method.output_type(), bytes);
    if (response == nullptr) {
      return MalformedResponse();
    }
    LeaveNamespace(in().context.key_prefix, *response);
    return wire::Serialize(*response);
  }

  void OnUnaryResponse(const StatusOr<Buffer>& response) {
    // `linearizable_request_` is a copy of the Range request, kept in case a stale read must be
    // repeated (see below). Move the copy into a local variable so that it is freed on return.
    // Otherwise it would stay in memory until the client has read the response.
    Buffer linearizable = std::exchange(linearizable_request_, {});
    // Only the response's header is needed. The header has the same field number in every response
    // type, so parse the response as a CompactionResponse, which has no other fields.
    etcdserverpb::CompactionResponse any;
    if (!response.ok() || !wire::Parse(response->view(), &any)) {
      return Finish(MalformedResponse());
    }
    const int64_t revision = any.header().revision();
    if (revision >= revision_before_) {
      reads_.revision_seen = std::max(reads_.revision_seen, revision);
      reads_.cache.Fill(ticket_, *response, revision);
    } else if (!serializable_) {
      // A linearizable read returned a lower revision than an earlier response did. The cluster
      // must have been restored from a snapshot, so forget the higher revision.
      reads_.revision_seen = revision;
    } else if (reads_.ordered) {
      // With --experimental-serializable-ordering, revisions must never go backward, but this
      // member lags behind a revision that the proxy has already returned. Repeat the read as a
      // linearizable read, which cannot be stale.
      serializable_ = false;
      return CallMember(std::move(linearizable));
    }
    Respond(response);
  }

  ReadState& reads_;
  std::unique_ptr<UpstreamCall> upstream_;
  std::vector<KeyInterval> changed_;
  // Set while this RangeStream call waits because its client connection has too many open streams.
  // Holds the call's position in StreamQueue::waiting and the request to send later.
  std::optional<std::pair<std::list<RelayedCall*>::iterator, Buffer>> waiting_;
  bool holds_turn_ = false;
  // The remaining fields are used only for Range calls.
  Buffer linearizable_request_;
  bool serializable_ = false;
  int64_t revision_before_ = 0;
  uint64_t ticket_ = 0;
};

class RelayService : public ProxyService {
 public:
  RelayService(MetricRegistry& metrics, bool ordered) : reads_{RangeCache(metrics), ordered} {}
  std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) override {
    return std::make_unique<RelayedCall>(incoming, reads_);
  }

 private:
  ReadState reads_;
};

}  // namespace

std::unique_ptr<ProxyService> NewRelayService(const ProxyContext& context, bool ordered) {
  return std::make_unique<RelayService>(context.metrics, ordered);
}

}  // namespace mainstay::proxy
