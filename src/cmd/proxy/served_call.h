// ServedCall is the base class for one client call to the gRPC proxy. Unary calls, watches and
// lease keep-alives each have a subclass.
//
// Invariants  I1 The methods of ServedCall do nothing once the client's call has ended, so
//                subclasses need not check for that.
// Ownership   Several calls may share a stream to a member. A subclass must unregister from such a
//             stream in its destructor.
// Threads     All methods run on the proxy's single event loop, so shared streams and the cache of
//             Range responses need no locks.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/common/budgets.h"
#include "base/common/metrics.h"
#include "cmd/proxy/upstream.h"
#include "net/grpc/grpc.h"

namespace google::protobuf {
class MethodDescriptor;
}

namespace mainstay::proxy {

// The dependencies and settings that all components of the gRPC proxy share.
struct ProxyContext {
  net::Loop& loop;
  Upstream& upstream;
  MetricRegistry& metrics;
  std::string key_prefix;  // The value of --namespace.
  bool log_calls = false;
  Budgets budgets{};
  // The counters in `metrics` that calls have used, by method and result. A search by labels costs
  // more than the rest of a short call's bookkeeping.
  using CounterKey =
      std::pair<const google::protobuf::MethodDescriptor*, std::optional<net::GrpcCode>>;
  mutable std::map<CounterKey, Counter*> call_counters{};
};

struct IncomingCall {
  const ProxyContext& context;
  net::GrpcCall& call;
  const google::protobuf::MethodDescriptor& method;
  CallerMetadata caller;
};

class ServedCall : public net::GrpcSink {
 public:
  explicit ServedCall(const IncomingCall& incoming);
  void OnGone(net::GrpcCode code) final { Count(code); }

  // Sends one response message to the client.
  void Send(BufferChain message);
  // Ends the call with `status`.
  void Finish(const Status& status);
  // Completes a unary call with either its response or its error.
  void Respond(const StatusOr<Buffer>& response);
  void SetInputPaused(bool paused);
  bool ended() const { return ended_; }
  // Returns true if the proxy should send nothing more for now, because the client has not read the
  // earlier responses or the call has ended.
  bool congested() const { return ended_ || in_.call.unsent_bytes() > net::kUnsentPauseBytes; }
  const IncomingCall& in() const { return in_; }
  const std::string& address() const { return address_; }  // Returns the client's address.
  // Returns the method and metadata for forwarding this call to a member. The result has no
  // timeout, because the forwarded call is canceled anyway when the client's deadline expires.
  UpstreamHead head() const;

 private:
  // Returns the counter of the calls that have ended with `code`, or without one, that have started.
  Counter& CallCounter(std::optional<net::GrpcCode> code) const;
  void Count(net::GrpcCode code);

  const IncomingCall in_;
  const std::string address_;
  const MonoTime began_;
  bool ended_ = false;
};

// A call whose client sends exactly one request message. The call fails if the client sends no
// message or more than one.
class SingleRequestCall : public ServedCall {
 public:
  using ServedCall::ServedCall;
  void OnMessage(Buffer message) final;
  void OnHalfClose() final;

 private:
  virtual void OnRequest(Buffer request) = 0;
  bool requested_ = false;
};

// The interface of a proxy component that handles a group of gRPC methods. Serve() creates a
// ServedCall for each incoming call. The service owns the state that its calls share.
class ProxyService {
 public:
  virtual ~ProxyService() = default;
  virtual std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) = 0;
};

// Returns the service that forwards all methods with a single request message, such as Range and
// Put. If `ordered` is true (--experimental-serializable-ordering), a read never returns a lower
// revision than an earlier response did.
std::unique_ptr<ProxyService> NewRelayService(const ProxyContext& context, bool ordered);
// Returns the service for Watch. Clients that watch the same keys share one watcher on a member.
std::unique_ptr<ProxyService> NewWatchService(const ProxyContext& context);
// Returns the service for LeaseKeepAlive. It forwards the renewals of many clients over one stream
// to a member.
std::unique_ptr<ProxyService> NewKeepAliveService();

// Returns the error for a client request that cannot be parsed.
Status MalformedRequest();
// Returns the error for a member's response that cannot be parsed.
Status MalformedResponse();

}  // namespace mainstay::proxy
