// member::Server is one cluster member. A member combines the Raft core, the WAL, the store,
// leases, membership and watches. The gRPC and HTTP layers (src/api) reach all of these through
// this class. components.h shows how the parts are connected.
//
// Role        A write passes from Propose() to RaftDriver (raft thread), WalTask (wal thread) and
//             Applier (apply thread), which sends the result to the write's Responder.
// Invariants  I1 An acknowledged write is in the synced WAL of a majority, and is visible in
//                View().
//             I2 Views only move forward. A View() that is taken after a response reflects
//                everything that the response reports.
//             I3 Every request gets exactly one response. Writes and read barriers time out after
//                Options::request_timeout(). Membership changes and maintenance can take longer.
//                Stop() fails pending requests with kStopped.
//             I4 Applying an entry is deterministic: the result depends only on the entry and the
//                previous state. The proposer chooses any times, IDs and random numbers.
// Threads     Only the owner calls Open(), Start() and Stop(). The other methods are thread-safe,
//             and neither block nor touch the disk unless their comment says so. The member runs
//             six tasks on Environment::executor, named raft, wal, apply, timer, disk and split.
//             The last one runs only if Environment::get_from_peer is set.
// Ownership   The server owns the store, the WAL, the watch hub, the lessor and the membership. It
//             borrows everything in the Environment.
// Errors      Requests fail with an Error value for the client. After a fatal condition, such as a
//             failed fsync, the member stops acknowledging writes and invokes the OnFatal()
//             callback. The process then logs the status and exits.
// Limits      See kProposalsPendingMax, kReadsPendingMax and kApplyLagMax in base/common/limits.h,
//             Options::max_request_bytes and Options::quota_backend_bytes.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/lineage.h"
#include "base/common/response_header.h"
#include "base/common/status.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "member/datadir/pinned_state.h"
#include "member/datadir/recent_syncs.h"
#include "member/replication/leader_log.h"
#include "member/request/authorize.h"
#include "member/request/proposal.h"
#include "member/request/reply.h"
#include "member/space/space_state.h"
#include "member/state/logins.h"
#include "member/state/options.h"
#include "member/state/removal.h"
#include "raft/types.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"
#include "store/watch/hub.h"

namespace mainstay {
class ShadowVerdict;
}

namespace mainstay::member {

class Alarms;
struct BootResult;
class Components;
struct Context;
class PeerRoutes;

// A request to add, remove, update or promote one member.
struct MemberChange {
  enum class Kind : uint8_t { kAdd, kRemove, kUpdate, kPromote };
  Kind kind = Kind::kAdd;
  MemberId id = {};  // The member to change. For kAdd, the server chooses the ID.
  std::vector<std::string> peer_urls = {};  // Used by kAdd and kUpdate.
  bool is_learner = false;                  // Used by kAdd.
};

// The state of a member, as Maintenance.Status reports it.
struct MemberStatus {
  std::string version;  // The etcd version that the server reports, such as "3.7.4".
  int64_t db_size_bytes = 0;
  int64_t db_size_in_use_bytes = 0;
  int64_t db_size_quota_bytes = 0;
  MemberId leader;          // 0 if no leader is known.
  uint64_t raft_index = 0;  // The commit index.
  uint64_t raft_term = 0;
  uint64_t raft_applied_index = 0;
  bool is_learner = false;
  std::string storage_version;      // For example "3.7.0". Empty until the leader has set it.
  std::string cluster_version;      // For example "3.7.0". Empty until the leader has set it.
  std::string downgrade_target;     // For example "3.6.0". Empty if no downgrade is in progress.
  std::vector<AlarmMember> alarms;  // The active alarms of all members, sorted by member and type.
  int64_t revision = 0;
};

// The member state from which /health, /livez, /readyz and grpc.health.v1 compute their responses.
struct HealthInfo {
  // Returns `stall` as an error text for any client, and therefore without the advice, which can
  // reveal a directory name.
  std::string StallError() const {
    return "mainstay: this member " + stall.substr(0, stall.find(':'));
  }

  bool ready = false;  // True once the member has published its client URLs. See Server::ready().
  bool has_leader = false;
  bool is_leader = false;
  bool is_learner = false;
  bool fatal = false;
  bool stopping = false;      // True once Server::HandOver() has been called.
  bool disk_full = false;     // The member takes no entries for lack of disk space.
  bool disk_stalled = false;  // A WAL write has been pending for an election timeout.
  // True while the store is damaged or has diverged from the other members. See Server::store_ok().
  bool store_faulty = false;
  // The member lost Raft log entries and does not vote until it has fetched them again.
  bool log_incomplete = false;
  // The member is behind, and the snapshot does not fit its disk.
  bool snapshot_lacks_space = false;
  // False if clients should use another member. That is the case if this member has had a fatal
  // error, its disk is full, its store is faulty, or a stall has lasted for
  // Options::lasting_stall().
  bool serving = true;
  // The current stall as a phrase that continues the member's name, or an empty string. Advice for
  // the operator may follow after a colon. It can name a directory.
  std::string stall;
  bool hung = false;  // A local stall has lasted so long that the process should be restarted.
  std::vector<AlarmMember> alarms;
};

// What a member has done since startup.
struct MemberActivity {
  RecentSyncs::Summary syncs;
  std::vector<LeaderLog::Change> leader_changes;
  int64_t compactions = 0;            // The number of finished compactions.
  MonoTime last_compaction{0};        // When the last of them finished.
  int64_t emergency_compactions = 0;  // Those that this member began because of a full store.
};

// The cluster that a shadow copies, as the shadow's member sees it. The methods are thread-safe.
class Upstream {
 public:
  virtual ~Upstream() = default;
  // Responds with kOk once the member has every write that the cluster has acknowledged before the
  // call. Fails with kShadowBehind, kTooManyRequests or kStopped.
  virtual void ReadBarrier(Responder responder) = 0;
  // Returns what the shadow knows about itself and the cluster.
  virtual ShadowVerdict verdict() const = 0;
};

// One cluster member. The top of this file describes threading and errors. Its counterpart in etcd
// is EtcdServer in server/etcdserver.
class Server {
 public:
  // Recovers the member in `options.data_dir`, or creates it on the first boot. Opens the store and
  // reads the WAL, but does not replay it yet. May block on the disk for seconds.
  // Returns FailedPrecondition or DataLoss, with a message for the operator, if the directory is
  // unusable or damaged. Returns Unavailable if another process has locked it.
  static StatusOr<std::unique_ptr<Server>> Open(Options options, Environment env);
  // Builds a member from the state that Boot() recovered. Nothing runs until Start() is called.
  Server(Options options, Environment env, BootResult boot);
  ~Server();

  // Starts the member's tasks (see Threads above) and returns. The tasks then replay
  // the WAL, take part in elections and publish the member's client URLs.
  void Start();
  // Shuts down gracefully: rejects new requests with kStopped, finishes or fails the pending ones,
  // flushes the store and closes the WAL. Calling it again has no effect. If `before_flush` is set,
  // it runs when the tasks have ended and before the shutdown creates any file.
  // REQUIRES: No other call is in progress, and the RPC event loops make no further calls.
  void Stop(const std::function<void()>& before_flush = nullptr);

  // ---- Member state
  //
  // Returns true once this member has published its name and client URLs through Raft. From then on
  // it may serve clients.
  bool ready() const;
  // Calls `then` once when the member becomes ready, on the timer thread. If the member is ready
  // already, calls it immediately. `then` must not block.
  void OnReady(absl::AnyInvocable<void()> then);
  // Calls `then` once, on any of the member's threads, if the member must stop because of a fatal
  // error or its removal from the cluster (see WasRemoved()). `then` must not call the Server.
  void OnFatal(absl::AnyInvocable<void(const Status&)> then);
  // Calls `then` on the raft thread each time HealthInfo::serving becomes false, so that clients
  // can be directed to other members. `then` must not block. Call this method before Start().
  void OnNotServing(absl::AnyInvocable<void()> then);
  // Returns a response header with a revision of 0. Cheap enough to call for every request.
  ResponseHeader Header() const;
  // Returns the data for Maintenance.Status.
  MemberStatus GetStatus() const;
  // Returns the measurements that help an operator to diagnose the member.
  MemberActivity GetActivity() const;
  // Returns the data for the health endpoints.
  HealthInfo GetHealth() const;
  // Returns true if this member knows a leader. Cheap enough to call for every request.
  bool has_leader() const;
  // Returns true if this member is a learner. Cheap enough to call for every request.
  bool is_learner() const;
  // Returns false while the store is faulty, that is, damaged or diverged from the other members.
  // The store is then being replaced with a copy from another member. Nothing read from a faulty
  // store may be sent to a client, and writes and read barriers fail with kStoreFault. Cheap enough
  // to call for every request.
  bool store_ok() const;
  // Returns how many times a snapshot from another member has replaced the store since startup.
  uint64_t stores_installed() const;
  // Returns the options with which the member runs.
  const Options& options() const;

  // ---- For the libraries on top of the member, such as backups and the admin API
  //
  // Returns the member's context (member/context/context.h), through which it reaches its peers.
  const Context& context() const;
  // Returns the table to which a library adds the calls that it serves for other members.
  // REQUIRES: Start() has not been called.
  PeerRoutes& peer_routes();
  // Calls `then` on the apply thread whenever a compaction has become visible in PinState(). It must
  // neither block nor call the Server. It replaces the previous function, which has ended when this
  // method returns. Null only removes that function.
  void OnCompaction(std::function<void()> then);

  // ---- For a shadow (Options::shadow)
  //
  // Makes `upstream` serve ReadBarrier(). It must outlive all calls of ReadBarrier() and upstream().
  // REQUIRES: Start() has not been called.
  void set_upstream(Upstream& upstream) { upstream_ = &upstream; }
  // Returns the cluster that this member copies, or null if it is not a shadow.
  const Upstream* upstream() const { return upstream_; }
  // Proposes `copy`, and responds once it is applied. Copies are applied in the order of the calls.
  // After kTimeout, the copy may still be applied.
  void ProposeCopy(const Copy& copy, Responder responder);
  // Returns the hashes that this member has computed at its last compactions, newest first.
  std::vector<HashKvResult> CompactionHashes() const;

  // Checks the invariants of the store, the lessor and watch::Hub. Used only by tests.
  // REQUIRES: None of the member's background tasks is running.
  void CheckInvariants() const;
  // Returns the parts of the member. Used only by tests.
  Components& components() { return *parts_; }

  // ---- Writes
  //
  // Proposes a batch of requests to Raft. Each result goes to the proposal's Responder once this
  // member has applied the request.
  //
  // A proposal fails without being proposed with kRequestTooLarge, kNoSpace, kPrefixQuota,
  // kStoreFault or kStopped. Under overload it waits for its turn, and fails with kTooManyRequests
  // if the wait is too long. Connections take turns by RequestInfo::client_address.
  //
  // While there is no leader, a proposal waits. At its deadline it fails with
  // kContextDeadlineExceeded, or with kNoLeader if it was still waiting for its turn.
  //
  // A proposal that Raft has accepted but not committed in time fails with kTimeout,
  // kTimeoutDueToLeaderFail or kTimeoutDueToConnectionLost. Such a write may still be applied
  // later.
  void Propose(std::span<Proposal> batch);
  // Returns kOk if `request` fits in the quota. Otherwise raises the NOSPACE alarm and returns
  // kNoSpace. Only Put, Txn and LeaseGrant use up quota. The RPC layer calls this before it
  // validates a request, because etcd checks the quota first.
  // The result is always kOk unless the quota works as in etcd, through a stored alarm
  // (SpaceState::quota_raises_alarm()). It is also kOk with authentication, so that a client
  // without permission cannot raise the alarm. Propose() then checks the space.
  Error CheckQuota(RequestKind kind, std::string_view request);
  // Returns the alarms that were raised through Raft. A full store is not among them.
  const Alarms& stored_alarms() const;
  // Returns how full the store is, and the prefix quotas.
  const SpaceState& space() const;
  // Records that the backups have the history up to `revision`, so that an emergency compaction may
  // delete it. Calls must not overlap.
  void OnArchived(int64_t revision);

  // ---- Reads
  //
  // Returns the newest view of the store. Serializable reads use it without a read barrier.
  mvcc::ReadView View() const;
  // Returns true if a linearizable read can skip ReadBarrier(), because View() already shows every
  // acknowledged write. That is the case while this member is the only voter and has applied an
  // entry of its own term.
  bool ReadBarrierInline() const;
  // Responds with kOk once this member has applied every write that was committed before the call.
  // A read from a View() taken after that is linearizable. Fails with kTooManyRequests, kTimeout,
  // kNoLeader, kStoreFault or kStopped. This is the ReadIndex protocol (Raft thesis 6.4).
  void ReadBarrier(Responder responder);

  // ---- Authentication and authorization
  //
  // Returns the object that makes all permission checks, both for reads and when a write is
  // applied. It allows everything while authentication is disabled.
  const Authorizer& authorizer() const;
  // Returns the object that identifies the user of a request from its token or certificate.
  Logins& logins();
  // Returns an immutable view of the current users and roles.
  std::shared_ptr<const auth::View> Users() const;
  // Returns kOk if the user in `who` may perform all `operations`. Otherwise returns the error to
  // send to the client.
  Error Authorize(const RequestInfo& who, std::span<const Operation> operations) const {
    return authorizer().Check({who.username, who.auth_revision}, operations);
  }

  // ---- Leases (LeaseGrant and LeaseRevoke go through Propose())
  //
  // Renews a lease on the leader and responds with a LeaseRenewResult, whose TTL is 0 if the lease
  // does not exist. Fails with kNoLeader, kTimeout, kNotPrimaryLessor, kTooManyRequests,
  // kStoreFault or kStopped.
  void LeaseRenew(LeaseId id, Responder responder);
  // Queries the leader for a lease's remaining time. Responds with a LeaseTimeToLiveResult, whose
  // TTL is in seconds, or -1 if the lease does not exist. Fails with the errors of ReadBarrier().
  void LeaseTimeToLive(LeaseId id, Responder responder);
  // Returns this member's copy of the leases. Reading it is not linearizable.
  const lease::Lessor& lessor() const;
  // Responds once View() lacks the keys of every lease that lessor() has dropped. Call this method
  // between listing the leases and telling a client, which could otherwise hear that a lock's lease
  // is gone and still find the lock held. Fails with kTooManyRequests, kStoreFault or kStopped.
  void AwaitRevocations(Responder responder);
  // Returns this member's store, which knows the keys of each lease.
  const mvcc::Store& store() const;

  // ---- Watches
  //
  // Returns the object that serves all watch streams of this member. It matches each new event
  // against the watches and sends the event to their clients.
  watch::Hub& hub();
  // Reports a revision read on the connection `owner` to the hub, and to the other members that
  // have asked for its topic. Returns true if there are such members. Thread-safe.
  bool OnRevisionRead(uint64_t owner, watch::RevisionRead read);

  // ---- Cluster membership
  //
  // Returns an immutable view of the member list and the cluster version, as applied on this
  // member.
  std::shared_ptr<const membership::View> Members() const;
  // Returns this member's lineage (see member/repair/lineage_guard.h). The lineage ID is 0 until
  // the member has learned it, and never changes afterward.
  Lineage lineage() const;
  // Adds, removes, updates or promotes a member. Responds with a MembersResult once this member has
  // applied the change. The proposal waits for at most kMemberChangeTimeMax. Before the leader is
  // removed, leadership is transferred to another member.
  // Fails with the errors of a write, or with kMemberBadUrls, kMemberNotFound, kMemberExist,
  // kPeerUrlExist, kTooManyLearners, kMemberNotLearner, kLearnerNotReady or kLastVoter. With
  // Options::strict_reconfig_check it can also fail with kMemberNotEnoughStarted or kUnhealthy,
  // whose ErrorDetail names the members at fault.
  void ChangeMembers(MemberChange change, Responder responder);

  // ---- Maintenance (long operations run on Environment::maintenance_pool)
  //
  // Frees the disk space of all compacted data while the member keeps serving, and responds with
  // kOk when that is done. Fails with kTooManyRequests if the maintenance pool is full, with
  // kInternal if the work fails, or with kStoreFault or kStopped.
  void Defragment(Responder responder);
  // Hashes the whole store for Maintenance.Hash and responds with a HashResult. Fails with the
  // errors of Defragment().
  void Hash(Responder responder);
  // Hashes the key-values up to `revision` and responds with a HashKvResult. Revision 0 means the
  // current revision. Fails with kCompacted or kFutureRev if `revision` is not available, or with
  // the errors of Defragment().
  void HashKv(int64_t revision, Responder responder);
  // Returns a consistent view of the whole applied state, from which a snapshot can be written.
  PinnedState PinState() const;
  // Reads the entries in [from, to) from the WAL files, whether or not they are committed. Returns
  // at least one entry, and beyond that at most `bytes_max` bytes. Blocks on the disk. Returns
  // NotFound or DataLoss if the entries are not written yet or have been deleted.
  // REQUIRES: ready().
  StatusOr<std::vector<raft::Entry>> ReadLog(Index from, Index to, size_t bytes_max) const;
  // Transfers leadership to `target` and responds with kOk once `target` is the leader. Fails with
  // kNotLeader if this member is not the leader, with kBadLeaderTransferee if `target` is not a
  // voter, and with kLeaderTransferTimeout if `target` is unreachable or does not take over within
  // an election timeout. Source: Raft thesis 3.10.
  void MoveLeader(MemberId target, Responder responder);
  // Transfers leadership to the most suitable voter before a graceful shutdown. Does nothing unless
  // this member is the leader and the cluster has other voters. If the successor does not take over
  // within an election timeout, tries once more. In any case, it sets HealthInfo::stopping.
  // Calls `done` once, possibly before returning. The argument is false only if the transfer
  // failed. `done` must not block.
  void HandOver(absl::AnyInvocable<void(bool handed_over)> done);
  enum class DowngradeAction : uint8_t { kValidate = 0, kEnable = 1, kCancel = 2 };
  // Implements Maintenance.Downgrade, and responds with a DowngradeResult. The target `version`
  // must be one minor version below the cluster version. kCancel ignores `version`. Fails with
  // kWrongDowngradeVersionFormat, kInvalidDowngradeTargetVersion, kDowngradeInProcess or
  // kClusterVersionUnavailable, or with the errors of ReadBarrier() or of a write.
  void Downgrade(DowngradeAction action, std::string_view version, Responder responder);

 private:
  // The parts lie behind a pointer, so that the users of this header need not compile theirs.
  const std::unique_ptr<Components> parts_;
  Upstream* upstream_ = nullptr;
  // The two fields below are used only by the thread that calls Start() and Stop(). `tasks_` is
  // empty before Start() and after Stop().
  std::vector<std::unique_ptr<TaskHandle>> tasks_;
  bool stopped_ = false;
};

}  // namespace mainstay::member
