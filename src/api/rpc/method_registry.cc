#include "api/rpc/method_registry.h"

#include <string>
#include <utility>

#include "base/common/check.h"

namespace mainstay::api {
namespace {

constexpr std::string_view kTypeNames[] = {"unary", "server_stream", "bidi_stream"};

}  // namespace

Method& MethodRegistry::Add(const google::protobuf::ServiceDescriptor& service,
                            std::string_view name,
                            MethodRules rules,
                            MetricsFrom metrics_from) {
  const auto* const declared = service.FindMethodByName(std::string(name));
  MS_CHECK_MSG(declared != nullptr, "the .proto file lacks the method " + std::string(name));
  Method& method = methods_.emplace_back();
  static_cast<MethodRules&>(method) = std::move(rules);
  method.service = service.full_name();
  method.name = declared->name();
  method.path = "/" + std::string(method.service) + "/" + std::string(name);
  method.type = declared->client_streaming()   ? MethodType::kBidiStream
                : declared->server_streaming() ? MethodType::kServerStream
                                               : MethodType::kUnary;
  method.request_type = declared->input_type()->full_name();
  method.response_type = declared->output_type()->full_name();
  method.request_schema = &wire::Schema::Of(*declared->input_type());
  MS_CHECK_MSG(by_path_.emplace(ToAbsl(method.path), &method).second, method.path);
  for (const std::string_view route : method.routes) {
    MS_CHECK_MSG(by_route_.emplace(ToAbsl(route), &method).second, method.path);
  }
  if (metrics_from == MetricsFrom::kStart) {
    MakeMetrics(method);
  } else {
    method.first_call = std::make_shared<std::once_flag>();
  }
  return method;
}

void MethodRegistry::CountStart(const Method& method) {
  if (method.first_call != nullptr) {
    std::call_once(*method.first_call, [&] { MakeMetrics(method); });
  }
  method.metrics.started->Add();
}

void MethodRegistry::MakeMetrics(const Method& method) {
  const MetricLabels labels = {
      {"grpc_method", std::string(method.name)},
      {"grpc_service", std::string(method.service)},
      {"grpc_type", std::string(kTypeNames[static_cast<int>(method.type)])}};
  MetricRegistry& r = metrics_;
  MethodMetrics& m = method.metrics;
  m.started = &r.AddCounter("grpc_server_started_total",
                            "Total number of RPCs started on the server.", labels);
  m.received = &r.AddCounter("grpc_server_msg_received_total",
                             "Total number of RPC stream messages received on the server.", labels);
  m.sent = &r.AddCounter("grpc_server_msg_sent_total",
                         "Total number of gRPC stream messages sent by the server.", labels);
  for (int code = 0; code < kCodeCount; ++code) {
    MetricLabels with_code = labels;
    with_code.insert(with_code.begin(), {"grpc_code", std::string(CodeName(Code(code)))});
    m.handled[static_cast<size_t>(code)] = &r.AddCounter(
        "grpc_server_handled_total",
        "Total number of RPCs completed on the server, regardless of success or failure.",
        with_code);
  }
  if (extensive_metrics_) {
    m.seconds = &r.AddHistogram("grpc_server_handling_seconds",
                                "Histogram of response latency (seconds) of gRPC that had been "
                                "application-level handled by the server.",
                                {.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}, labels);
  }
}

const Method* MethodRegistry::Find(std::string_view path) const {
  const auto it = by_path_.find(ToAbsl(path));
  return it == by_path_.end() ? nullptr : it->second;
}

const Method* MethodRegistry::FindRoute(std::string_view path) const {
  const auto it = by_route_.find(ToAbsl(path));
  return it == by_route_.end() ? nullptr : it->second;
}

}  // namespace mainstay::api
