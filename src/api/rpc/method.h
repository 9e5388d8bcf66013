// Method describes one RPC that the server offers: its names, its handler, its gateway routes and
// its metrics. methods.cc lists all methods.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "api/rpc/call.h"
#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/common/metrics.h"
#include "base/wire/schema.h"
#include "member/server/server.h"

namespace mainstay::rpc {

class Services;

enum class MethodType : uint8_t { kUnary, kServerStream, kBidiStream };

// The gRPC metrics of one method. They have the names that go-grpc-middleware uses in etcd.
struct MethodMetrics {
  Counter* started = nullptr;
  Counter* received = nullptr;
  Counter* sent = nullptr;
  std::array<Counter*, kCodeCount> handled{};
  Histogram* seconds = nullptr;  // Null unless --metrics=extensive is set.
};

using UnaryFn = void (*)(const CallPtr& call, Buffer request);
using StreamFn = std::unique_ptr<StreamHandler> (*)(const CallPtr& call);

// Computes this member's part of an Admin method, and passes it to `done`. See admin_fanout.h.
using PartFn = void (*)(Services& services, std::string_view request, server::AdminPartDone done);

struct Method {
  std::string_view service;  // For example "etcdserverpb.KV".
  std::string_view name;     // For example "Range".
  MethodType type = MethodType::kUnary;
  // Fully qualified names of the request and response messages.
  std::string_view request_type = {};
  std::string_view response_type = {};
  // The handler. `unary` is set for a unary method, and `stream` for a streaming method.
  UnaryFn unary = nullptr;
  StreamFn stream = nullptr;
  // The HTTP paths under which the JSON gateway accepts POST requests for this method.
  std::vector<std::string_view> routes = {};
  bool served_to_learner = false;
  // If true, the method is available even when the member cannot serve data. That is the case
  // during startup, and while the store is damaged or differs from the other members' stores.
  bool served_without_store = false;
  // If true, the method's metrics are registered at its first call. etcd does this for Lock and
  // Election.
  bool metrics_on_use = false;
  // If true, a call can wait indefinitely for other clients, so it is never logged as slow.
  bool waits_for_others = false;

  // Set for an Admin method that covers the whole cluster. Other members call it over the peer port.
  PartFn part = nullptr;

  std::string path = {};  // For example "/etcdserverpb.KV/Range".
  const wire::Schema* request_schema = nullptr;
  mutable MethodMetrics metrics = {};
};

// Returns all methods of the client port. Services fills in `path`, `request_schema` and `metrics`.
std::vector<Method> AllMethods();

}  // namespace mainstay::rpc
