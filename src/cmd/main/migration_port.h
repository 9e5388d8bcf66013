// MigrationPort: the listener of --listen-migration-urls, and the step with which a new cluster
// begins to wait for `mainstayctl migrate`.
//
// Threads     The main thread.
// Ownership   Borrows the Services and the TLS context. Destroy it after the pools.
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
  // REQUIRES: `bound` has one loop, and listens on the migration URLs (ListenMigration()).
  MigrationPort(const Config& config, rpc::Services& services, std::unique_ptr<net::Server> bound);
  // Starts the loop. Connections wait until Open().
  Status Start();
  // Makes a new cluster wait, then accepts connections. Blocks until the cluster has agreed.
  // FailedPrecondition if it has data of its own. REQUIRES: the member is ready.
  Status Open();
  void Shutdown() { net_->Shutdown({}); }

 private:
  const Config& config_;
  rpc::Services& services_;
  rpc::MigrationFront front_;
  std::unique_ptr<net::Handler> handler_;
  std::unique_ptr<rpc::NetLoop> loop_;
  std::unique_ptr<net::Server> net_;  // last: its connections use the above
};

}  // namespace mainstay::main
