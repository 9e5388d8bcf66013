// MigrationFront: what is served on --listen-migration-urls.
//
// Role        Routes the steps of `mainstayctl migrate`, which no client port knows, and its login.
//             Until the hand-over it also routes the two reads that the command needs.
// Threads     Any loop.
// Ownership   Borrows the Services, and outlives the net::Server.
// Errors      A step needs the role root once authentication is on. A refused step is
//             FailedPrecondition; one over the quota is kNoSpace, and raises no alarm.
#pragma once

#include <memory>
#include <string_view>

#include "api/rpc/services.h"
#include "net/grpc/grpc.h"

namespace mainstay::rpc {

class MigrationFront : public net::GrpcRouter {
 public:
  explicit MigrationFront(Services& services);
  std::unique_ptr<net::GrpcSink> OnCall(net::GrpcCall& call) override;
  bool HasService(std::string_view service) const override { return service == step_.service; }

 private:
  Services& services_;
  Method step_;
};

}  // namespace mainstay::rpc
