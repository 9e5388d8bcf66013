// MigrationPort serves --listen-migration-urls, through which `mainstayctl migrate` copies a live
// etcd cluster into a new Mainstay cluster. It also puts the new cluster into the state in which it
// waits for that migration.
//
// Threads     Only the main thread calls the methods.
// Ownership   The port borrows the Services and the TLS context. It must be destroyed after the
//             thread pools.
#pragma once

#include <memory>

#include "api/rpc/grpc_handler.h"
#include "api/rpc/migration.h"
#include "base/common/status.h"
#include "cmd/main/config.h"
#include "net/server/server.h"

namespace mainstay::main {

class MigrationPort {
 public:
  // REQUIRES: `bound` has one event loop, and ListenMigration() has bound the migration URLs on it.
  MigrationPort(const Config& config, rpc::Services& services, std::unique_ptr<net::Server> bound);
  // Starts the event loop. Connections are not accepted until Open().
  Status Start();
  // Puts the cluster into the state in which it waits for a migration, and then starts accepting
  // connections. Blocks until that change has been applied through Raft. Returns FailedPrecondition
  // if the cluster already has data.
  // REQUIRES: The member is ready.
  Status Open();
  void Shutdown() { net_->Shutdown({}); }

 private:
  const Config& config_;
  rpc::Services& services_;
  rpc::MigrationFront front_;
  std::unique_ptr<net::Handler> handler_;
  std::unique_ptr<rpc::NetLoop> loop_;
  // Declared last, so that its connections are destroyed before the fields that they use.
  std::unique_ptr<net::Server> net_;
};

}  // namespace mainstay::main
