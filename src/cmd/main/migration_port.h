// MigrationPort serves --listen-migration-urls, through which `mainstayctl migrate` copies a
// running etcd cluster into a new Mainstay cluster. Before it accepts connections, MigrationPort
// marks the new cluster as waiting for a migration. A cluster in that state serves no ordinary
// clients.
//
// Threads     Only the main thread calls the methods.
// Ownership   The port borrows the Services and the TLS context. It must be destroyed after the
//             thread pools, whose queued work may still respond to its connections.
#pragma once

#include <memory>

#include "api/etcd/migration.h"
#include "api/rpc/grpc_handler.h"
#include "base/common/status.h"
#include "cmd/config/config.h"
#include "net/server/server.h"

namespace mainstay::main {

class MigrationPort {
 public:
  // Takes ownership of `bound`, the network server for --listen-migration-urls.
  // REQUIRES: `bound` has one event loop, and ListenMigration() has bound its addresses.
  MigrationPort(const Config& config, rpc::Services& services, std::unique_ptr<net::Server> bound);
  // Starts the event loop. Connections are not accepted until Open().
  Status Start();
  // Records through Raft that the cluster is waiting for `mainstayctl migrate` to copy data into
  // it, and then starts accepting connections. Blocks until the Raft entry has been applied.
  // Returns FailedPrecondition if the cluster already has data, because only an empty cluster can
  // receive a migration.
  // REQUIRES: the member is ready.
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
