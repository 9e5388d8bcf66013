// Connects the gRPC server in src/net to the service handlers. GrpcFront turns each incoming gRPC
// call into an api::Call, and NetLoop attaches an api::Loop to each network event loop.
//
// Role        At startup, the process creates one NetLoop for each net::Loop, and one GrpcFront,
//             which it passes to net::NewGrpcHandler().
// Threads     GrpcFront can be used from any event loop. A NetLoop must be created before its event
//             loop starts.
// Ownership   Both classes must outlive the net::Server. A NetLoop must also outlive
//             member::Server::Stop() and the worker pools.
#pragma once

#include <memory>
#include <string_view>

#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "net/grpc/grpc.h"
#include "net/io/loop.h"

namespace mainstay::api {

// Attaches the RPC layer's per-thread state (api::Loop) to one network event loop (net::Loop). A
// NetLoop owns the api::Loop, and runs its tasks and timers on the net::Loop.
class NetLoop : public LoopHost {
 public:
  NetLoop(Services& services, net::Loop& loop);
  // Returns the api::Loop of `loop`. REQUIRES: a NetLoop was created for `loop`.
  static Loop& Of(net::Loop& loop) { return *static_cast<Loop*>(loop.context()); }

  void Post(absl::AnyInvocable<void()> work) override { loop_.Post(std::move(work)); }
  void PostShort(absl::AnyInvocable<void()> work) override { loop_.PostShort(std::move(work)); }
  uint64_t After(std::chrono::nanoseconds delay, absl::AnyInvocable<void()> work) override;
  void Cancel(uint64_t timer) override;
  MonoTime woke_at() const override { return loop_.now(); }

 private:
  net::Loop& loop_;
  absl::flat_hash_map<uint64_t, net::Loop::Timer> timers_;
  uint64_t last_timer_ = 0;
  Loop rpc_loop_;
};

// Starts serving the gRPC call `call` with the handler of `method`. Returns the object that
// receives the call's request messages.
std::unique_ptr<net::GrpcSink> BeginGrpcCall(Services& services,
                                             const Method& method,
                                             net::GrpcCall& call);

// Routes the gRPC calls of the client port to the methods in Services.
class GrpcFront : public net::GrpcRouter {
 public:
  explicit GrpcFront(Services& services) : services_(services) {}
  std::unique_ptr<net::GrpcSink> OnCall(net::GrpcCall& call) override;
  bool HasService(std::string_view service) const override;

 private:
  Services& services_;
};

}  // namespace mainstay::api
