// Method describes one RPC that the server offers: its names, its handler, its gateway routes and
// its metrics. A MethodRegistry (method_registry.h) creates the methods.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/wire/schema.h"

namespace mainstay::api {

enum class MethodType : uint8_t { kUnary, kServerStream, kBidiStream };

// The gRPC metrics of one method. They have the names that go-grpc-middleware uses in etcd.
struct MethodMetrics {
  Counter* started = nullptr;
  Counter* received = nullptr;
  Counter* sent = nullptr;
  std::array<Counter*, kCodeCount> handled{};
  Histogram* seconds = nullptr;  // Null unless --metrics=extensive is set.
};

// Who may call a method while authentication is enabled.
enum class Who : uint8_t {
  kRoot,     // Users with the root role.
  kAnyUser,  // Every client that has logged in.
  // The handler, or the applier after it, checks the permission. This is for methods whose
  // permission depends on the request, and for those in which etcd reports another error first.
  kHandlerDecides,
  kAnybody,  // Anonymous clients too.
};

// Which members serve a method. A member is not ready while it starts or its store is faulty.
enum class When : uint8_t { kReadyVoter, kReady, kVoter, kAlways };

// What a .proto file does not say about a method. The defaults are the strictest choices.
struct MethodRules {
  Who who = Who::kRoot;
  When when = When::kReadyVoter;
  // The HTTP paths under which the JSON gateway accepts POST requests for this method.
  std::vector<std::string_view> routes = {};
  // If true, a call can wait indefinitely for other clients, so it is never logged as slow.
  bool waits_for_others = false;
  // If true, any member serves the method alike, so a stalled member may send its calls away. The
  // handler must not call ProposeFor(), AfterBarrier() or InPool() once it has proposed a write,
  // except after Call::MarkApplied().
  bool movable = false;
  Awaits stream_awaits = Awaits::kNothing;  // What a new stream waits for.
};

using UnaryFn = std::function<void(const CallPtr& call, Buffer request)>;
using StreamFn = std::unique_ptr<StreamHandler> (*)(const CallPtr& call);

// Receives a member's encoded part of a response that covers the whole cluster, or an error whose
// text continues the member's name.
using PartDone = absl::AnyInvocable<void(StatusOr<std::string>)>;
// Computes this member's part, and passes it to `done` on any thread. It must not block.
using PartFn = std::function<void(std::string_view request, PartDone done)>;

struct Method : MethodRules {
  bool served_to_learner() const { return when == When::kReady || when == When::kAlways; }
  bool served_without_store() const { return when == When::kVoter || when == When::kAlways; }

  std::string_view service;  // For example "etcdserverpb.KV".
  std::string_view name;     // For example "Range".
  std::string path;          // For example "/etcdserverpb.KV/Range".
  MethodType type = MethodType::kUnary;
  // Fully qualified names of the request and response messages.
  std::string_view request_type, response_type;
  const wire::Schema* request_schema = nullptr;
  // The handler. `unary` is set for a unary method, and `stream` for a streaming method.
  UnaryFn unary;
  StreamFn stream = nullptr;
  PartFn part;  // Set for a method that covers the whole cluster.

  mutable MethodMetrics metrics;
  std::shared_ptr<std::once_flag> first_call;  // Set if the first call registers the metrics.
};

}  // namespace mainstay::api
