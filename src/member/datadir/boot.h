// From a data directory to the parts of a member: made on first boot, recovered afterwards. A
// damaged store or log does not keep a member of several from starting.
//
// Errors   As Server::Open().
// Threads  The caller's; touches the disk, may take seconds.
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
  raft::EntryId applied;  // in the store
  std::string storage_version;
  bool was_initialised = false;  // there was a log before this start
  // Not empty: what is wrong with the store in `dir`. `backend` and all that came of it then stand
  // in for it, at the log's commit index and without content, until another member has sent its
  // own.
  std::string store_fault;
  // Not empty: why the log lacks entries that this member has acknowledged. It must not vote.
  std::string log_fault;
  // Members that the store may not know of yet, and members that it may not know to be forced out.
  std::vector<JoinedCluster::Peer> expected_peers;
  std::vector<MemberId> forced_out;
  // The WAL is to get a snapshot record and be released at once. Otherwise a member that restarts
  // often might never write enough in one run to reach a release.
  bool release_log_at_start = false;
  raft::InitialState initial;
};

StatusOr<BootResult> Boot(const Options& options,
                          const Environment& env,
                          const LogOpener& open_log);

}  // namespace mainstay::server
