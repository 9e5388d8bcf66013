// ServedCall: one call of a client to the gRPC proxy. Each kind of method derives from it.
//
// Invariants  I1 the client's call is not touched after it has ended, so a derived class need not
//             ask. It leaves what it shares with other calls in its destructor.
// Threads     The loop's. The proxy has one loop, so that calls share streams and cache without locks.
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

// What all parts of the gRPC proxy use.
struct ProxyContext {
  net::Loop& loop;
  Upstream& upstream;
  MetricRegistry& metrics;
  std::string key_prefix;  // --namespace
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

  void Send(BufferChain message);
  void Finish(const Status& status);
  // Sends the only message, or the error.
  void Answer(const StatusOr<Buffer>& answer);
  void SetInputPaused(bool paused);
  bool ended() const { return ended_; }
  // True while the client has so much to read that it should get no more.
  bool congested() const { return ended_ || in_.call.unsent_bytes() > net::kUnsentPauseBytes; }
  const IncomingCall& in() const { return in_; }
  const std::string& address() const { return address_; }  // of the client
  // For the same call to a member. The client's deadline works by cancelling that call.
  UpstreamHead head() const;

 private:
  MetricLabels Labels() const;
  void Count(net::GrpcCode code);

  const IncomingCall in_;
  const std::string address_;
  const MonoTime began_;
  bool ended_ = false;
};

// A call with exactly one request.
class SingleRequestCall : public ServedCall {
 public:
  using ServedCall::ServedCall;
  void OnMessage(Buffer message) final;
  void OnHalfClose() final;

 private:
  virtual void OnRequest(Buffer request) = 0;
  bool requested_ = false;
};

// Makes the calls of some methods, and holds what they share.
class ProxyService {
 public:
  virtual ~ProxyService() = default;
  virtual std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) = 0;
};

// Every method with one request. With `ordered`, no read is older than an earlier answer.
std::unique_ptr<ProxyService> NewRelayService(const ProxyContext& context, bool ordered);
std::unique_ptr<ProxyService> NewWatchService(const ProxyContext& context);
std::unique_ptr<ProxyService> NewKeepAliveService();

Status MalformedRequest();
Status MalformedResponse();

}  // namespace mainstay::proxy
