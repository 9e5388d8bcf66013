// ServiceBuilder adds the methods of one gRPC service to a MethodRegistry. The message types and
// the kind of streaming come from the service's descriptor.
//
// Invariants  I1 Only root may call a method, unless its MethodRules say otherwise.
// Errors      A name or a handler that does not match the descriptor aborts the process at startup.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "api/rpc/method_registry.h"
#include "api/rpc/protobuf.h"
#include "base/common/check.h"

namespace mainstay::api {

class ServiceBuilder {
 public:
  // `name` is the service's name without the package. C++ has no class for a service, so
  // `neighbor` is any message from the same .proto file.
  ServiceBuilder(MethodRegistry& registry,
                 const std::string& name,
                 const google::protobuf::Descriptor* neighbor,
                 MetricsFrom metrics_from = MetricsFrom::kFirstCall)
      : registry_(registry),
        service_(neighbor->file()->FindServiceByName(name)),
        metrics_from_(metrics_from) {
    MS_CHECK_MSG(service_ != nullptr, name);
  }

  // Adds a unary method and returns it. `handler(call, request)` runs on the call's event loop if
  // the rules admit the client. It takes the request either as its generated class, or as a Buffer
  // with the validated encoding.
  template <class Handler>
  Method& Add(std::string_view name, Handler handler, MethodRules rules = {}) {
    using Request = decltype(RequestOf(std::function(handler)));
    Method& method = registry_.Add(*service_, name, std::move(rules), metrics_from_);
    MS_CHECK_MSG(method.type == MethodType::kUnary, method.path + " is a stream");
    if constexpr (std::is_same_v<Request, Buffer>) {
      method.unary = handler;
    } else {
      MS_CHECK_MSG(Request::descriptor() == &method.request_schema->type(),
                   method.path + " has another request type");
      method.unary = [handler](const CallPtr& call, const Buffer& bytes) {
        if (Request request; ParseRequest(call, bytes, &request)) {
          handler(call, std::move(request));
        }
      };
    }
    return method;
  }

  // Adds a streaming method and returns it. `open` creates the handler of each admitted call.
  Method& Add(std::string_view name, StreamFn open, MethodRules rules = {}) {
    Method& method = registry_.Add(*service_, name, std::move(rules), metrics_from_);
    MS_CHECK_MSG(method.type != MethodType::kUnary, method.path + " is unary");
    method.stream = open;
    return method;
  }

 private:
  template <class Request>
  static std::remove_cvref_t<Request> RequestOf(std::function<void(const CallPtr&, Request)>);

  MethodRegistry& registry_;
  const google::protobuf::ServiceDescriptor* const service_;
  const MetricsFrom metrics_from_;
};

}  // namespace mainstay::api
