// MigrationFront routes the gRPC calls that arrive on --listen-migration-urls. `mainstayctl
// migrate` uses that port to copy the data of an etcd cluster into a new Mainstay cluster
// (docs/migration/live.md).
//
// Role        The port offers Auth.Authenticate and Migration.Step, which carries one step of the
//             migration and is not available on the client port. Until the migration is complete,
//             the port also offers Range, HashKV and Snapshot.
// Threads     A MigrationFront can be used from any event loop.
// Ownership   Services must outlive the MigrationFront, which must outlive the net::Server.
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
  MethodRegistry methods_;  // The methods that the client port does not have.
  const Method& step_;
};

}  // namespace mainstay::rpc
