// ServedCall is the base class for one client call to the gRPC proxy. Unary calls, watches and
// lease keep-alives each have a subclass.
//
// Invariants  I1 The methods of ServedCall do nothing once the client's call has ended, so
//                subclasses need not check for that. A subclass detaches from shared state in its
//                destructor.
// Threads     All methods run on the proxy's single event loop, so calls share streams and the
//             cache without locks.
#pragma once

#include <memory>
#include <string>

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
  // Returns true while the client has so much unread output that no more should be sent.
  bool congested() const { return ended_ || in_.call.unsent_bytes() > net::kUnsentPauseBytes; }
  const IncomingCall& in() const { return in_; }
  const std::string& address() const { return address_; }  // Returns the client's address.
  // Returns the method and metadata for forwarding this call to a member. It sets no timeout,
  // because the client's deadline cancels the forwarded call.
  UpstreamHead head() const;

 private:
  MetricLabels Labels() const;
  void Count(net::GrpcCode code);

  const IncomingCall in_;
  const std::string address_;
  const MonoTime began_;
  bool ended_ = false;
};

// A call that takes exactly one request message. Any other number fails the call.
class SingleRequestCall : public ServedCall {
 public:
  using ServedCall::ServedCall;
  void OnMessage(Buffer message) final;
  void OnHalfClose() final;

 private:
  virtual void OnRequest(Buffer request) = 0;
  bool requested_ = false;
};

// Handles a group of gRPC methods. It creates a ServedCall for each call and owns the state that
// these calls share.
class ProxyService {
 public:
  virtual ~ProxyService() = default;
  virtual std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) = 0;
};

// Returns the service for all methods with a single request. If `ordered` is true, a read never
// returns a lower revision than an earlier response.
std::unique_ptr<ProxyService> NewRelayService(const ProxyContext& context, bool ordered);
// Returns the service for Watch, which shares watchers among clients.
std::unique_ptr<ProxyService> NewWatchService(const ProxyContext& context);
// Returns the service for LeaseKeepAlive, which shares streams among clients.
std::unique_ptr<ProxyService> NewKeepAliveService();

Status MalformedRequest();
Status MalformedResponse();

}  // namespace mainstay::proxy
