// MigrationFront routes the gRPC calls that arrive on --listen-migration-urls, through which
// `mainstayctl migrate` fills a new cluster (docs/migration/live.md).
//
// Role        It serves Migration.Step, which the client port does not offer, and
//             Auth.Authenticate. Until the migration is complete, it also serves Range, HashKV and
//             Snapshot.
// Threads     It can be used from any event loop.
// Ownership   Services must outlive it, and it must outlive the net::Server.
// Errors      If authentication is enabled, a step requires the root role. A rejected step fails
//             with FailedPrecondition. A step that would exceed the quota fails with kNoSpace, but
//             raises no alarm.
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
