// The way in for gRPC calls: joins net's gRPC engine and its loops with Services.
//
// Role        main makes one NetLoop per net::Loop and one GrpcFront, and gives the latter to
//             net::NewGrpcHandler().
// Threads     GrpcFront: any loop. A NetLoop: made before its loop starts.
// Ownership   All outlives the net::Server; NetLoops also outlive server::Server::Stop() and the
//             pool.
#pragma once

#include <memory>
#include <string_view>

#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "net/grpc/grpc.h"
#include "net/io/loop.h"

namespace mainstay::rpc {

// One net::Loop as Services need it. It is the loop's context().
class NetLoop : public LoopHost {
 public:
  NetLoop(Services& services, net::Loop& loop);
  // Of a loop that has a NetLoop.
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

// Begins `call` as one of `method`, and returns the sink for its input.
std::unique_ptr<net::GrpcSink> BeginGrpcCall(Services& services,
                                             const Method& method,
                                             net::GrpcCall& call);

class GrpcFront : public net::GrpcRouter {
 public:
  explicit GrpcFront(Services& services) : services_(services) {}
  std::unique_ptr<net::GrpcSink> OnCall(net::GrpcCall& call) override;
  bool HasService(std::string_view service) const override;

 private:
  Services& services_;
};

}  // namespace mainstay::rpc
