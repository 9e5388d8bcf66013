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

#include "base/common/coding.h"
#include "base/common/error_table.h"
#include "base/wire/parse.h"
#include "cmd/proxy/key_space.h"
#include "cmd/proxy/range_cache.h"
#include "cmd/proxy/served_call.h"
#include "net/io/loop_timer.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::proxy {
namespace {

// The estimated size of a response that has not arrived yet. The proxy charges this amount to the
// memory budget of the client's connection until the real size is known.
constexpr size_t kExpectedResponseBytes = 512 << 10;
// Maximum number of RangeStream and Snapshot calls that one client connection may have open.
//
// A member delays all reads on a connection once 32 MiB of responses are unread. All clients share
// the proxy's connection to a member, so without this limit one slow client could stall the others.
constexpr size_t kStreamsOfConnectionMax = 16;
// Maximum number of Observe calls on one client connection. gRPC can buffer a whole value for each.
constexpr size_t kObserversOfConnectionMax = 64;
// A unary call that can return more values than this is a "large read". gRPC receives a whole
// response before it reveals the size. So a connection begins with one large read at a time. It
// then gets as many as fit into kLargeReadBytesMax, judging by its largest response, but at most
// kLargeReadsMax.
constexpr int64_t kSmallReadValuesMax = 2;
constexpr size_t kLargeReadBytesMax = 16 << 20;
constexpr size_t kLargeReadsMax = 4;
// A write invalidates the cached reads that overlap its key ranges. A transaction with more ranges
// than this clears the whole cache instead, which is cheaper than comparing every range.
constexpr size_t kChangedIntervalsMax = 32;

std::vector<KeyInterval> EveryKey() {
  return {{"", std::string(1, '\0')}};
}

Status OutsideNamespace() {
  return absl::PermissionDeniedError(
      "grpc-proxy: the request reaches outside the proxy's --namespace; send it to a member");
}

// Parses `bytes` as a message of the given type. Returns null if they are malformed.
std::unique_ptr<google::protobuf::Message> ParseAs(const google::protobuf::Descriptor& type,
                                                   const Buffer& bytes) {
  std::unique_ptr<google::protobuf::Message> message(
      google::protobuf::MessageFactory::generated_factory()->GetPrototype(&type)->New());
  return wire::Parse(wire::Schema::Of(type), bytes.view(), message.get()) ? std::move(message)
                                                                          : nullptr;
}

// Returns the revision in the header of a response of any type, or nullopt if it is malformed.
std::optional<int64_t> RevisionOf(const Buffer& response) {
  // The header has the same field number in every type. The other fields can be large.
  etcdserverpb::ResponseHeader header;
  WireReader fields(response.view());
  while (fields.Next()) {
    if (fields.field() == etcdserverpb::RangeResponse::kHeaderFieldNumber &&
        !wire::Parse(fields.bytes(), &header)) {
      return std::nullopt;
    }
  }
  return fields.ok() ? std::optional(header.revision()) : std::nullopt;
}

// Returns how many stored values the response to `request` can contain. If the request sets no
// small bound, the result is above kSmallReadValuesMax.
int64_t ValuesInResponse(google::protobuf::Message& request) {
  namespace pb = etcdserverpb;
  static constexpr int64_t kMany = kSmallReadValuesMax + 1;
  int64_t values = 0;
  ForEachMessage(request, [&values](google::protobuf::Message& part) {
    if (const auto* const range = dynamic_cast<pb::RangeRequest*>(&part)) {
      const int64_t limit = range->limit() > 0 ? std::min(range->limit(), kMany) : kMany;
      values += range->count_only() ? 0 : range->range_end().empty() ? 1 : limit;
    } else if (const auto* const erase = dynamic_cast<pb::DeleteRangeRequest*>(&part)) {
      values += !erase->prev_kv() ? 0 : erase->range_end().empty() ? 1 : kMany;
    } else if (const auto* const put = dynamic_cast<pb::PutRequest*>(&part)) {
      values += put->prev_kv() ? 1 : 0;
    } else if (const auto* const lease = dynamic_cast<pb::LeaseTimeToLiveRequest*>(&part)) {
      values += lease->keys() ? kMany : 0;
    } else if (dynamic_cast<pb::LeaseLeasesRequest*>(&part) != nullptr) {
      values += kMany;
    }
  });
  return values;
}

class RelayedCall;

// Limits how many calls of one kind a client connection has open at the members. Further calls wait
// for their turn. The queue exists only while it has calls.
struct TurnQueue {
  size_t open_max;
  size_t open = 0;
  size_t largest_response_bytes = 1;
  std::list<RelayedCall*> waiting{};
};
// The queue of each client connection, keyed by the client's address.
using TurnQueues = std::map<std::string, TurnQueue>;

struct ReadState {
  RangeCache cache;
  bool ordered;
  int64_t revision_seen = 0;  // The highest revision in any response so far.
  TurnQueues streams{}, large_reads{}, observers{};
};

class RelayedCall : public SingleRequestCall {
 public:
  RelayedCall(const IncomingCall& incoming, ReadState& reads)
      : SingleRequestCall(incoming), reads_(reads) {}
  // If this call is a write and ends before the member responds, the write may have been applied
  // anyway. The destructor therefore invalidates the cached Range responses for the written keys.
  ~RelayedCall() override {
    reads_.cache.Invalidate(changed_);
    LeaveQueue();
  }

  void OnWritten(size_t) override {
    if (upstream_ != nullptr) {
      upstream_->SetReadPaused(congested());
    }
  }

 private:
  // Returns true if the request or the response of this method can contain keys.
  bool has_keys() const {
    const std::string_view service = in().method.service()->name();
    return service == "KV" || service == "Lock" || service == "Election" ||
           in().method.name() == "LeaseTimeToLive";
  }

  void OnRequest(Buffer bytes) override {
    const std::string_view name = in().method.name();
    if (wire::Schema::Of(*in().method.input_type())
            .Inspect(bytes.view(), wire::kRequestFieldsMax) == wire::Form::kTooComplex) {
      return Finish(EtcdStatus(Error::kTooManyOps));
    }
    const auto request = ParseAs(*in().method.input_type(), bytes);
    if (request == nullptr) {
      return Finish(MalformedRequest());
    }
    const std::string& prefix = in().context.key_prefix;
    if (!prefix.empty() && !StaysInNamespace(in().method, *request)) {
      return Finish(OutsideNamespace());
    }
    values_ = ValuesInResponse(*request);
    if (name == "Compact" || name == "LeaseRevoke" ||
        (in().method.service()->name() == "Auth" && name != "Authenticate")) {
      changed_ = EveryKey();
      return name == "LeaseRevoke" && !prefix.empty()
                 ? RevokeInNamespace(static_cast<etcdserverpb::LeaseRevokeRequest&>(*request).id(),
                                     bytes)
                 : Forward(std::move(bytes));
    }
    if (!has_keys()) {
      return Forward(std::move(bytes));
    }
    std::vector<KeyInterval> keys = EnterNamespace(prefix, *request);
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
    if (!serializable_) {
      return Forward(std::move(linearizable));
    }
    if (reads_.ordered) {
      linearizable_request_ = std::move(linearizable);
    }
    request.set_serializable(true);
    Forward(wire::Serialize(request));
  }

  // Forwards a LeaseRevoke request, unless it would delete a key outside the namespace.
  void RevokeInNamespace(int64_t lease, const Buffer& request) {
    etcdserverpb::LeaseTimeToLiveRequest query;
    query.set_id(lease);
    query.set_keys(true);
    const auto on_keys = [this, request](const StatusOr<Buffer>& bytes) {
      etcdserverpb::LeaseTimeToLiveResponse attached;
      const auto is_inside = [this](const std::string& key) {
        return key.starts_with(in().context.key_prefix);
      };
      if (!bytes.ok() || !wire::Parse(bytes->view(), &attached)) {
        Finish(bytes.ok() ? MalformedResponse() : bytes.status());
      } else if (!std::ranges::all_of(attached.keys(), is_inside)) {
        Finish(OutsideNamespace());
      } else {
        CallMember(request);
      }
    };
    upstream_ = in().context.upstream.Unary({"/etcdserverpb.Lease/LeaseTimeToLive", in().caller},
                                            wire::Serialize(query), on_keys);
  }

  // Sends the request to a member. A call that can have a large response first waits for its turn,
  // and for free space in the memory budget of the client's connection.
  void Forward(Buffer request) {
    const std::string_view name = in().method.name();
    if (name == "RangeStream" || name == "Snapshot") {
      WaitForTurn(reads_.streams, kStreamsOfConnectionMax, std::move(request));
    } else if (name == "Observe") {
      Observe(std::move(request));
    } else if (values_ > kSmallReadValuesMax) {
      WaitForTurn(reads_.large_reads, 1, std::move(request));
    } else if (values_ > 0 || name == "Leader") {
      WaitForMemory(request);
    } else {
      CallMember(std::move(request));
    }
  }

  // An Observe call never ends by itself, so a call beyond the limit fails instead of waiting.
  void Observe(Buffer request) {
    if (const auto queue = reads_.observers.find(address());
        queue != reads_.observers.end() && queue->second.open >= kObserversOfConnectionMax) {
      return Finish(ResourceExhausted(
          "grpc-proxy: this connection has too many Observe calls; open another connection"));
    }
    WaitForTurn(reads_.observers, kObserversOfConnectionMax, std::move(request));
  }

  void WaitForMemory(const Buffer& request) {
    if (ended()) {
      return;
    }
    if (queues_ == &reads_.observers) {
      // An election may have no leader for a long time, so reserve nothing for the first response.
      return CallMember(request);
    }
    net::ResponseMemory& memory = in().call.memory();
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
    if (in().method.server_streaming()) {
      return OpenStream(std::move(request));
    }
    upstream_ =
        in().context.upstream.Unary(head(), std::move(request), [this](StatusOr<Buffer> response) {
          reads_.cache.Invalidate(std::exchange(changed_, {}));
          if (queues_ != nullptr && response.ok()) {
            TurnQueue& queue = queues_->at(address());
            queue.largest_response_bytes = std::max(queue.largest_response_bytes, response->size());
            queue.open_max = std::clamp<size_t>(kLargeReadBytesMax / queue.largest_response_bytes,
                                                1, kLargeReadsMax);
          }
          response.ok() ? OnUnaryResponse(ForClient(*response)) : Finish(response.status());
          if (ended()) {
            LeaveQueue();
          }
        });
  }

  // Joins the connection's queue in `queues`. If that queue is new, it admits `open_max` calls.
  void WaitForTurn(TurnQueues& queues, size_t open_max, Buffer request) {
    queues_ = &queues;
    TurnQueue& queue = queues.try_emplace(address(), TurnQueue{open_max}).first->second;
    waiting_.emplace(queue.waiting.insert(queue.waiting.end(), this), std::move(request));
    GiveTurns(queue);
  }

  // Starts each call from a timer, because the caller may be a destructor that runs while the
  // client's connection is being destroyed.
  static void GiveTurns(TurnQueue& queue) {
    for (; queue.open < queue.open_max && !queue.waiting.empty(); ++queue.open) {
      RelayedCall* const next = queue.waiting.front();
      queue.waiting.pop_front();
      next->turn_.Set({}, [next, request = std::exchange(next->waiting_, std::nullopt)->second] {
        next->WaitForMemory(request);
      });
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

  void LeaveQueue() {
    TurnQueues* const queues = std::exchange(queues_, nullptr);
    if (queues == nullptr) {
      return;
    }
    TurnQueue& queue = queues->at(address());
    if (waiting_) {
      queue.waiting.erase(waiting_->first);
    } else {
      --queue.open;
      GiveTurns(queue);
    }
    if (queue.open == 0) {
      queues->erase(address());
    }
  }

  StatusOr<Buffer> ForClient(const Buffer& bytes) const {
    if (in().context.key_prefix.empty() || !has_keys()) {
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
    const std::optional<int64_t> found = response.ok() ? RevisionOf(*response) : std::nullopt;
    if (!found) {
      return Finish(MalformedResponse());
    }
    const int64_t revision = *found;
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
  int64_t values_ = 0;            // The result of ValuesInResponse().
  TurnQueues* queues_ = nullptr;  // Set while this call waits for its turn or has it.
  // Set while this call waits. Holds its position in TurnQueue::waiting and the request to send
  // later.
  std::optional<std::pair<std::list<RelayedCall*>::iterator, Buffer>> waiting_;
  net::LoopTimer turn_{in().context.loop};
  // The remaining fields are used only for Range calls.
  Buffer linearizable_request_;
  bool serializable_ = false;
  int64_t revision_before_ = 0;
  uint64_t ticket_ = 0;
};

class RelayService : public ProxyService {
 public:
  RelayService(const ProxyContext& context, bool ordered)
      : reads_{RangeCache(context.metrics, context.budgets.value_cache_bytes), ordered} {}
  std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) override {
    return std::make_unique<RelayedCall>(incoming, reads_);
  }

 private:
  ReadState reads_;
};

}  // namespace

std::unique_ptr<ProxyService> NewRelayService(const ProxyContext& context, bool ordered) {
  return std::make_unique<RelayService>(context, ordered);
}

}  // namespace mainstay::proxy
