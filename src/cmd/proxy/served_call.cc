#include "cmd/proxy/served_call.h"

#include <fmt/format.h>

#include <string_view>
#include <utility>

#include "google/protobuf/descriptor.h"

#include "base/common/log.h"

namespace mainstay::proxy {

ServedCall::ServedCall(const IncomingCall& incoming)
    : in_(incoming), address_(in_.call.peer().address), began_(in_.context.loop.now()) {
  CallCounter(std::nullopt).Add();
}

void ServedCall::Send(BufferChain message) {
  if (!ended_) {
    in_.call.Send(std::move(message));
  }
}

void ServedCall::Finish(const Status& status) {
  if (!ended_) {
    Count(status.code());
    in_.call.Finish(status.code(), Message(status));
  }
}

void ServedCall::Respond(const StatusOr<Buffer>& response) {
  if (response.ok()) {
    Send(BufferChain(*response));
  }
  Finish(response.status());
}

void ServedCall::SetInputPaused(bool paused) {
  if (!ended_) {
    in_.call.SetInputPaused(paused);
  }
}

UpstreamHead ServedCall::head() const {
  return {fmt::format("/{}/{}", in_.method.service()->full_name(), in_.method.name()), in_.caller};
}

Counter& ServedCall::CallCounter(std::optional<net::GrpcCode> code) const {
  Counter*& counter = in_.context.call_counters[{&in_.method, code}];
  if (counter != nullptr) {
    return *counter;
  }
  MetricLabels labels = {{"grpc_method", std::string(in_.method.name())},
                         {"grpc_service", std::string(in_.method.service()->full_name())},
                         {"grpc_type", in_.method.client_streaming()   ? "bidi_stream"
                                       : in_.method.server_streaming() ? "server_stream"
                                                                       : "unary"}};
  MetricRegistry& metrics = in_.context.metrics;
  if (code) {
    labels.emplace(labels.begin(), "grpc_code", CodeName(*code));
  }
  counter = code ? &metrics.AddCounter("grpc_server_handled_total", "Calls completed.", labels)
                 : &metrics.AddCounter("grpc_server_started_total", "Calls started.", labels);
  return *counter;
}

void ServedCall::Count(net::GrpcCode code) {
  ended_ = true;
  CallCounter(code).Add();
  if (in_.context.log_calls) {
    MS_LOG(kInfo, "finished call")
        .Str("method", head().path)
        .Str("remote", address_)
        .Str("code", CodeName(code))
        .Duration("took", in_.context.loop.now() - began_);
  }
}

void SingleRequestCall::OnMessage(Buffer message) {
  if (std::exchange(requested_, true)) {
    return Finish(Internal(
        "cardinality violation: received multiple request messages for non-client-streaming RPC"));
  }
  OnRequest(std::move(message));
}

void SingleRequestCall::OnHalfClose() {
  if (!requested_) {
    Finish(Internal(
        "cardinality violation: received no request message from non-client-streaming RPC"));
  }
}

Status MalformedRequest() {
  return Internal(
      "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data");
}

Status MalformedResponse() {
  return Internal("grpc-proxy: the member's response is malformed");
}

}  // namespace mainstay::proxy
