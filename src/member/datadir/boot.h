// Boot() loads a member's state from its data directory. It creates the store and the WAL at the
// first startup and recovers them at later startups. A member of a multi-member cluster starts even
// if its store or its WAL is damaged, and is then repaired from its peers (see member/repair).
// docs/dev/requests.md#the-life-of-a-start shows what comes before and after.
//
// Two dangers shape the rules. Missing data must not be mistaken for a new member, because a member
// that has forgotten its votes or entries can make the cluster lose writes. And an unreadable file
// must not be mistaken for a lost one, because one mistake can affect all members at once.
//
// Invariants  I1 A member that knows that it has lost WAL entries never bootstraps a cluster.
//                Unless --force-new-cluster is given, it starts with `log_fault` set.
//             I2 Every member starts with a nonzero directory ID. The ID is new after such a loss.
//             I3 Boot() replaces no damaged store or WAL that a peer is to repair. That happens
//                later, once a peer supplies the data.
//             I4 Only damage that a second attempt finds too starts a repair.
// Threads     Boot() runs on the caller's thread, does disk I/O and may take seconds.
// Errors      See Server::Open().
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "member/datadir/data_dir.h"
#include "member/datadir/durable_log.h"
#include "member/datadir/lineage_file.h"
#include "member/datadir/request_mark.h"
#include "member/request/alarms.h"
#include "member/state/options.h"
#include "raft/output.h"
#include "store/auth/store.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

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
  // The durations of the syncs of `log`. The caller of Boot() sets it if the log measures them.
  std::shared_ptr<const RecentSyncs> syncs = std::make_shared<RecentSyncs>();
  MemberId self;
  // Identifies this data directory to Raft, which ties each member's votes and acknowledgments to
  // one directory (raft/places.cc).
  raft::DirectoryId directory = 0;
  StoredLineage lineage;
  raft::EntryId applied;     // The last entry that the store has applied.
  RequestMark last_request;  // The last request up to `applied`, if the WAL still has it.
  // Why the store on disk is unusable, or OK if the store is fine. With an unusable store,
  // `backend`, `store` and the other state are empty placeholders until a peer sends a copy of its
  // store. The placeholders count as applied up to the oldest usable entry of the WAL.
  Status store_fault;
  // Makes an empty store current for the next startup. It is set only if the store is faulty and
  // the WAL holds the cluster's whole history.
  std::function<Status()> reset_store;
  // Why the Raft log lacks entries that this member acknowledged, or OK if the log is complete. A
  // member with an incomplete log counts toward no quorum until it has caught up and the leader has
  // given it its place again. Otherwise it could help to elect a leader that lacks those entries.
  Status log_fault;
  // Peers to connect to in addition to the members listed in the store. The store's list may be
  // empty or out of date until this member has applied its WAL or has caught up with the leader.
  std::vector<JoinedCluster::Peer> expected_peers;
  // The members that must not connect, because --force-new-cluster or an earlier membership change
  // has removed them. The store lists them until their removal entries are applied. They may still
  // be running with a leader of their own, which could overwrite this member's Raft log.
  std::vector<MemberId> forced_out;
  // If true, the member deletes unneeded WAL segments right after startup. This is set if the disk
  // is nearly full or the WAL has more segments than --max-wals. Normally segments are deleted only
  // after many writes, so a member that restarts often might never delete any.
  bool release_log_at_start = false;
  raft::InitialState initial;
};

// Returns an error if the member `self` must not carry out --force-new-cluster. `cluster` lists all
// members that the data directory knows of. If the others still have a quorum, forcing would create
// a second cluster beside theirs.
using ForceCheck = std::function<Status(MemberId self, const membership::View& cluster)>;

// Opens the data directory and loads the member's state. `open_log` opens or creates the WAL.
StatusOr<BootResult> Boot(const Options& options,
                          const Environment& env,
                          const LogOpener& open_log,
                          const ForceCheck& may_force);

}  // namespace mainstay::member
