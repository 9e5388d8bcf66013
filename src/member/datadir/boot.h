// Boot() loads a member's state from its data directory. It creates the store and the WAL at the
// first startup and recovers them at later startups. A member of a multi-member cluster starts even
// if its store or its WAL is damaged, and is then repaired from its peers (see member/repair).
//
// Threads     Boot() runs on the caller's thread, does disk I/O and may take seconds.
// Errors      See Server::Open().
#pragma once

#include <memory>

#include "member/datadir/data_dir.h"
#include "member/datadir/durable_log.h"
#include "member/datadir/history_file.h"
#include "member/request/alarms.h"
#include "member/state/options.h"
#include "raft/output.h"
#include "store/auth/store.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

// Everything that Boot() loaded, from which the Server is assembled.
struct BootResult {
  DataDir dir;
  std::shared_ptr<backend::Backend> backend;
  std::unique_ptr<mvcc::Store> store;
  std::unique_ptr<lease::Lessor> lessor;
  std::unique_ptr<membership::Cluster> cluster;
  std::unique_ptr<Alarms> alarms;
  std::unique_ptr<auth::Store> users;
  std::unique_ptr<DurableLog> log;
  MemberId self;
  StoredHistory history;
  raft::EntryId applied;  // The last entry that the store has applied.
  std::string storage_version;
  bool was_initialized = false;  // True if the member had a WAL before this startup.
  // If not empty, describes why the store in `dir` is unusable. `backend` and the objects loaded
  // from it are then empty placeholders at the WAL's commit index, until another member sends a
  // copy of its store.
  std::string store_fault;
  // If not empty, describes why the Raft log lacks entries that this member has acknowledged. The
  // member must not vote then.
  std::string log_fault;
  // Peers to connect to although the store may not list them yet.
  std::vector<JoinedCluster::Peer> expected_peers;
  // Members that --force-new-cluster removed, although the store may still list them.
  std::vector<MemberId> forced_out;
  // If true, the member writes a snapshot record and releases old WAL segments right after startup.
  // Otherwise a member that restarts often might never write enough in one run to release any.
  bool release_log_at_start = false;
  raft::InitialState initial;
};

// Opens the data directory and loads the member's state. `open_log` opens or creates the WAL.
StatusOr<BootResult> Boot(const Options& options,
                          const Environment& env,
                          const LogOpener& open_log);

}  // namespace mainstay::server
