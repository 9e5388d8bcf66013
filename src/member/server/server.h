// server::Server: one member. Joins the Raft core, the log, the store, leases, membership and
// watches, and is all that rpc and http see of them.
//
// Role        Above it rpc, http and main; below it every other folder. A write goes Propose() ->
//             RaftDriver ("raft") -> WalTask ("wal") -> Applier ("apply") -> Responder.
// Invariants  I1 an acknowledged write is in the synced log of a majority and in the published
//                view.
//             I2 views only move forward; View() taken after an answer shows what that answer
//                reports.
//             I3 every request is answered exactly once, at the latest after
//                request_timeout() (but for those that ask for no deadline), or by Stop() with
//                kStopped.
//             I4 what apply does depends on the entry and the state before it only: times, ids and
//                random numbers were chosen by the proposer.
// Threads     Open(), Start(), Stop(): the owner's. Everything else: any, without blocking and
//             without touching the disk. Tasks: "raft", "wal", "apply", "timer", on
//             Environment::executor.
// Ownership   Owns the store, the log, the hub, the lessor and the cluster record. Borrows the
//             Environment.
// Errors      Error values for clients. Fatal conditions of the machine (failed sync, broken file)
//             end in fatal(): the member has stopped acknowledging; main prints the status and
//             exits.
// Limits      kProposalsPendingMax, kReadsPendingMax, kApplyLagMax (base/common/limits.h),
//             Options::max_request_bytes, Options::quota_backend_bytes.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/history.h"
#include "base/common/status.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "member/datadir/pinned_state.h"
#include "member/request/authorize.h"
#include "member/request/proposal.h"
#include "member/request/reply.h"
#include "member/state/logins.h"
#include "member/state/options.h"
#include "member/state/removal.h"
#include "raft/types.h"
#include "store/backend/backend.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"
#include "store/watch/hub.h"

namespace mainstay::server {

// One change of the membership.
struct MemberChange {
  enum class Kind : uint8_t { kAdd, kRemove, kUpdate, kPromote };
  Kind kind = Kind::kAdd;
  MemberId id = {};                         // of an existing member; kAdd: chosen by the server
  std::vector<std::string> peer_urls = {};  // kAdd, kUpdate
  bool is_learner = false;                  // kAdd
};

// What every response header needs beside the revision.
struct HeaderInfo {
  ClusterId cluster_id;
  MemberId member_id;
  uint64_t raft_term = 0;  // of the last applied entry
};

// All that Maintenance.Status and the metrics page tell.
struct MemberStatus {
  std::string version;  // "3.7.4"
  int64_t db_size_bytes = 0;
  int64_t db_size_in_use_bytes = 0;
  int64_t db_size_quota_bytes = 0;
  MemberId leader;          // 0 = none known
  uint64_t raft_index = 0;  // committed
  uint64_t raft_term = 0;
  uint64_t raft_applied_index = 0;
  bool is_learner = false;
  std::string storage_version;      // "3.7.0"; empty if not decided yet
  std::string cluster_version;      // "3.7.0"; empty if not decided yet
  std::string downgrade_target;     // "3.6.0"; empty = no job
  std::vector<AlarmMember> alarms;  // of all members, by member and type
  int64_t revision = 0;
};

// For /health, /livez, /readyz and grpc.health.v1.
struct HealthInfo {
  bool ready = false;  // published, see ready()
  bool has_leader = false;
  bool is_leader = false;
  bool is_learner = false;
  bool defragmenting = false;
  bool fatal = false;
  bool disk_stalled = false;    // the log's disk has not answered for an election timeout
  bool store_faulty = false;    // see Server::store_ok()
  bool log_incomplete = false;  // it lost entries and is fetching them; it does not vote
  bool migrating = false;       // see membership::View
  // False: clients should use another member, because the disk hangs or there has been no leader
  // for three election timeouts. An ordinary election is no reason to move.
  bool serving = true;
  std::vector<AlarmMember> alarms;
};

class Server {
 public:
  // Recovers (or makes, on first boot) the member in `options.data_dir`: opens the store, reads the
  // log, replays nothing yet. Touches the disk; may take seconds.
  // Errors  FailedPrecondition and DataLoss, with a text for the operator, for a directory that
  //         cannot be used or is damaged. Unavailable: another process holds it.
  static StatusOr<std::unique_ptr<Server>> Open(Options options, Environment env);
  virtual ~Server() = default;

  // Starts the four tasks. Replay of the log's tail, election and publishing go on from there.
  virtual void Start() = 0;
  // Orderly stop: refuses new work with kStopped, finishes or answers what waits, flushes the
  // store, closes the log. Idempotent. REQUIRES: no other call is running; rpc's loops have
  // stopped, or make no more calls.
  virtual void Stop() = 0;

  // ---- state of the member
  // True
  // once this member has published its name and client URLs through the log: clients may be served.
  virtual bool ready() const = 0;
  // Called once, on thread "apply" (or at once if ready already). Must not block.
  virtual void OnReady(absl::AnyInvocable<void()> then) = 0;
  // Called once, on any task's thread, when the member must not go on (see also WasRemoved()). Must
  // not call back into the Server.
  virtual void OnFatal(absl::AnyInvocable<void(const Status&)> then) = 0;
  // Called on thread "timer" each time that HealthInfo::serving has turned false: clients that can
  // go elsewhere should. Must not block. Set before Start().
  virtual void OnNotServing(absl::AnyInvocable<void()> then) = 0;
  virtual HeaderInfo Header() const = 0;  // cheap: atomics
  virtual MemberStatus GetStatus() const = 0;
  virtual HealthInfo GetHealth() const = 0;
  virtual bool has_leader() const = 0;  // cheap; for `hasleader` metadata
  virtual bool is_learner() const = 0;  // cheap; for the learner gate
  // Cheap. False: the store is damaged or has diverged, and another one is on its way from the
  // leader. Nothing that comes from it may be answered; writes and read barriers are refused with
  // kStoreFault.
  virtual bool store_ok() const = 0;
  // Cheap. How often another member's store has replaced this one's since the start.
  virtual uint64_t stores_installed() const = 0;
  virtual const Options& options() const = 0;

  // For tests: checks store, leases and watchers. REQUIRES: no task is running.
  virtual void CheckInvariants() const = 0;

  // ---- writes
  // Takes proposals that arrived together with one lock and one wake-up. Refuses at once with
  // kTooManyRequests (apply lags, or the inbox is full), kRequestTooLarge, kNoSpace (the alarm is
  // being raised) or kStopped. Without a leader proposals wait, and fail with kNoLeader once a known
  // leader has been gone for an election timeout, else with kContextDeadlineExceeded.
  virtual void Propose(std::span<Proposal> batch) = 0;
  // Costs kNoSpace-relevant bytes only for put, txn and lease grant. rpc calls it before its own
  // checks, since etcd tests the quota first. Raises the alarm when it refuses.
  virtual Error CheckQuota(RequestKind kind, std::string_view request) = 0;

  // ---- reads
  // The newest published view. Serializable reads use it at once.
  virtual mvcc::ReadView View() const = 0;
  // True if a View() taken after this call shows every write acknowledged before this call: a
  // linearizable read needs no barrier. Holds while this member is the sole voter and has applied
  // an entry of its own term.
  virtual bool ReadBarrierInline() const = 0;
  // Answers kOk when a View() taken then is linearizable. Errors: kTooManyRequests, kTimeout,
  // kNoLeader, kLeaderChanged, kStopped.
  virtual void ReadBarrier(Responder responder) = 0;

  // ---- authorisation
  // The one decision about who may do what: asked here for reads, and again when a write is
  // applied. Allows all while authentication is off.
  virtual const Authorizer& authorizer() const = 0;
  // Who asks.
  virtual Logins& logins() = 0;
  virtual std::shared_ptr<const auth::View> Users() const = 0;
  Error Authorize(const RequestInfo& who, std::span<const Operation> operations) const {
    return authorizer().Check({who.username, who.auth_revision}, operations);
  }

  // ---- leases (grant and revoke are proposals)
  // Body LeaseRenewResult. Errors: kNoLeader, kTimeout, kNotPrimaryLessor.
  virtual void LeaseRenew(LeaseId id, Responder responder) = 0;
  // Body LeaseTimeToLiveResult. Errors: kNoLeader, kTimeout, kLeaderChanged.
  virtual void LeaseTimeToLive(LeaseId id, bool keys, Responder responder) = 0;
  // Local and not linearizable. On the leader by remaining time.
  virtual std::vector<LeaseId> Leases() const = 0;
  // Keys attached to a lease, for permission checks.
  virtual std::vector<std::string> LeaseKeys(LeaseId id) const = 0;

  // ---- watch
  virtual watch::Hub& hub() = 0;

  // ---- cluster
  virtual std::shared_ptr<const membership::View> Members() const = 0;
  // Returns the history that this member belongs to. Its ID is 0 until the member has learned it,
  // and does not change afterwards (member/repair/history_guard.h). Any thread.
  virtual History history() const = 0;
  // Body MembersResult, once the change is applied here. Errors: kMemberBadUrls, kMemberNotFound,
  // kMemberExist, kPeerUrlExist, kTooManyLearners, kMemberNotLearner, kLearnerNotReady, kLastVoter;
  // with Options::strict_reconfig_check also kMemberNotEnoughStarted and kUnhealthy, whose body is
  // an ErrorDetail that names the members; and those of a write. A leader that is to go hands over
  // first. The proposal waits for at most kMemberChangeTimeMax.
  virtual void ChangeMembers(MemberChange change, Responder responder) = 0;

  // ---- maintenance (long work runs on Environment::maintenance_pool)
  // Errors: kTooManyRequests, kStopped, kInternal.
  virtual void Defragment(Responder responder) = 0;
  virtual void Hash(Responder responder) = 0;  // body HashResult
  virtual void HashKv(int64_t revision,
                      Responder responder) = 0;  // body HashKvResult; kCompacted, kFutureRev
  virtual PinnedState PinState() const = 0;      // for Maintenance.Snapshot
  // Entries of [from, to) as the log's files have them now, committed or not: at most `bytes_max`,
  // but at least one. It waits for the disk. NotFound or DataLoss if they are not written yet, or
  // are gone. REQUIRES: ready().
  virtual StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                                     Index to,
                                                     size_t bytes_max) const = 0;
  // kOk at once if `target` is this member and it leads; otherwise once `target` leads. kNotLeader,
  // kBadLeaderTransferee, kLeaderTransferTimeout (it is not responding, or did not take over within
  // an election timeout).
  virtual void MoveLeader(MemberId target, Responder responder) = 0;
  // Before an orderly stop, while clients are still served: if this member leads others, the
  // fittest voter takes over. `done` once, from inside this call or on a thread of this member; must
  // not block. A successor that does not take over costs an election timeout, and then one other
  // is tried. True: this member does not lead others now.
  virtual void HandOver(absl::AnyInvocable<void(bool handed_over)> done) = 0;
  enum class DowngradeAction : uint8_t { kValidate = 0, kEnable = 1, kCancel = 2 };
  virtual void Downgrade(DowngradeAction action, std::string_view version, Responder responder) = 0;
};

}  // namespace mainstay::server
