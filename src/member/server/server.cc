// server.h has the invariants. Apart from Start() and Stop(), the methods mostly forward to a part
// of Components. docs/dev/requests.md shows where Open() and Start() are called.

#include "member/server/server.h"

#include <utility>

#include "base/common/log.h"
#include "member/repair/start_check.h"
#include "member/server/components.h"
#include "member/server/downgrade.h"
#include "member/state/version.h"

namespace mainstay::member {
namespace {

// Maximum number of passes that Stop() makes over the Raft, WAL and apply tasks to finish in-flight
// work. The limit only keeps a long backlog from blocking the shutdown. What remains is failed, and
// committed entries are applied at the next startup.
constexpr int kDrainRoundsMax = 10000;

}  // namespace

StatusOr<std::unique_ptr<Server>> Server::Open(Options options, Environment env) {
  const auto syncs = std::make_shared<RecentSyncs>();
  // Unlike Boot(), this refuses to start, or rejoins, if the start could create a second cluster
  // beside a running one (docs/two-clusters.md).
  MS_ASSIGN_OR_RETURN(BootResult boot,
                      BootWithoutSplit(options, env, WalOpener(options, env, syncs)));
  boot.syncs = syncs;
  return std::make_unique<Server>(std::move(options), std::move(env), std::move(boot));
}

Server::Server(Options options, Environment env, BootResult boot)
    : parts_(std::make_unique<Components>(std::move(options), std::move(env), std::move(boot))) {}

Server::~Server() {
  Stop();
}

// ---- Startup and shutdown

void Server::Start() {
  MS_CHECK(tasks_.empty() && !stopped_);
  MS_LOG(kInfo, "starting etcd server")
      .Hex("local-member-id", parts_->boot.self.value())
      .Str("local-server-version", kServerVersion)
      .Hex("cluster-id", Header().cluster_id.value());
  // Open watches must end when their user loses the permission.
  parts_->boot.users->OnChange([this] { parts_->hub.OnAccessChanged(); });
  // Raft charges each entry against the free disk space, so the first measurement must precede it.
  parts_->disk_monitor.RunOnce();
  parts_->shared.accepting.store(true, std::memory_order_release);
  parts_->hub.Start(parts_->env.executor);
  parts_->router->Start(*parts_->peer_host, Header().cluster_id, parts_->boot.self,
                        parts_->PeerMembers());
  const auto start = [this](const char* name, auto& task, Waker& waker) {
    waker.Open(*tasks_.emplace_back(parts_->env.executor.Start(name, task)));
  };
  start("apply", parts_->applier, parts_->shared.apply);
  start("wal", parts_->wal_task, parts_->shared.wal);
  start("raft", parts_->driver, parts_->shared.raft);
  start("timer", parts_->housekeeper, parts_->shared.timer);
  start("disk", parts_->disk_monitor, parts_->shared.disk_monitor);
  // SplitGuard stops this member if it would serve as a second cluster beside a rival. It has to
  // ask other servers, which it cannot do without this function.
  if (parts_->env.get_from_peer) {
    start("split", parts_->split_guard, parts_->split_guard.waker());
  }
  // Wake every task once, because Wake() calls made before the Open() calls above had no effect.
  parts_->shared.apply.Wake();
  parts_->shared.wal.Wake();
  parts_->shared.raft.Wake();
  parts_->shared.timer.Wake();
  parts_->shared.disk_monitor.Wake();
  parts_->split_guard.waker().Wake();
}

void Server::HandOver(absl::AnyInvocable<void(bool handed_over)> done) {
  parts_->shared.stopping.store(true);
  // The deadlines that the successor gets then leave each lease time for its client to reconnect.
  parts_->lease_handover.OnShutdown();
  // `led` is read now, because the transfer clears it. Only a former leader has lease deadlines. If
  // this member still leads, for example as the only voter, there is no successor to send them to.
  parts_->changes.HandOver([this, led = parts_->boot.lessor->primary_term(),
                            done = std::move(done)](bool handed_over) mutable {
    if (!handed_over || !led || parts_->shared.leadership.leads()) {
      return done(handed_over);
    }
    // Every transfer sends the deadlines in the background, but the shutdown would cut that short.
    // So send them again, and wait. kNever says that no fault has kept clients from renewing.
    parts_->lease_handover.Send(*led, kNever, [done = std::move(done)]() mutable { done(true); });
  });
}

void Server::Stop(const std::function<void()>& before_flush) {
  if (stopped_) {
    return;
  }
  stopped_ = true;
  // First cut off new work from clients and peers, so that the draining below can end.
  parts_->shared.accepting.store(false, std::memory_order_release);
  const bool started = !tasks_.empty();
  if (started) {
    parts_->router->Stop();
  }
  // Close all wakers before any task ends, because the tasks wake each other through their handles.
  for (Waker* waker :
       {&parts_->split_guard.waker(), &parts_->shared.disk_monitor, &parts_->shared.timer,
        &parts_->shared.raft, &parts_->shared.wal, &parts_->shared.apply}) {
    waker->Close();
  }
  while (!tasks_.empty()) {
    tasks_.pop_back();
  }
  // The task threads have exited. Run the tasks on this thread to finish the in-flight work.
  bool busy = started;
  for (int round = 0; busy && round < kDrainRoundsMax; ++round) {
    busy = parts_->driver.RunOnce();
    busy = parts_->wal_task.RunOnce() || busy;
    busy = parts_->applier.RunOnce() || busy;
  }
  // Every request that is still open gets its one response (I3).
  parts_->leader_calls.FailAll(Error::kStopped);
  // Demote the lessor. This also unblocks any keep-alive request that is waiting for an expired
  // lease to be revoked.
  parts_->boot.lessor->Demote();
  parts_->jobs.Stop();
  parts_->driver.FailAll(Error::kStopped);
  parts_->applier.FailAll(Error::kStopped);
  // This may mark the data directory for rejoining another cluster, so no write may follow it.
  parts_->split_guard.OnStopped();
  if (parts_->shared.fatal.raised()) {
    // The state in memory may be half applied, and a flush would make it durable. The next startup
    // replays the WAL instead.
    return;
  }
  // The server process uses this hook to pause briefly. Test harnesses remove the data directory
  // right after SIGTERM, which fails if the flush creates files in it meanwhile.
  if (before_flush) {
    before_flush();
  }
  const Status flushed = parts_->stores.backend()->Flush();
  if (!flushed.ok()) {
    MS_LOG(kError, "failed to flush the store; the next startup will replay the WAL")
        .Error(Message(flushed));
  }
  if (const Status status = parts_->boot.log->Close(); !status.ok()) {
    MS_LOG(kError, "failed to close the WAL").Error(Message(status));
  }
  // The index is of no use to the next startup if its store is faulty or did not reach the disk.
  if (flushed.ok() && store_ok()) {
    // Save the in-memory key index to disk as the last step. Saving can be slow and only speeds up
    // the next startup, so nothing important is lost if the process is killed here.
    parts_->jobs.CheckpointIndexAtShutdown();
  }
}

// ---- State

ResponseHeader Server::Header() const {
  return parts_->Header();
}

HealthInfo Server::GetHealth() const {
  HealthInfo health;
  health.ready = ready();
  health.has_leader = has_leader();
  health.is_leader = parts_->shared.leadership.leads();
  health.is_learner = is_learner();
  health.fatal = parts_->shared.fatal.raised();
  health.stopping = parts_->shared.stopping.load();
  health.disk_stalled = parts_->shared.health.Stalled(Stage::kWal);
  health.disk_full = parts_->shared.disk.verdict.Get().full;
  health.snapshot_lacks_space = parts_->shared.SnapshotLacksSpace();
  health.store_faulty = !store_ok();
  health.log_incomplete = parts_->shared.repair.log() != LogPhase::kComplete;
  health.serving = parts_->health_monitor.serving();
  health.stall = parts_->health_monitor.stall();
  health.hung = parts_->health_monitor.hung();
  health.alarms = parts_->ActiveAlarms();
  return health;
}

MemberActivity Server::GetActivity() const {
  return {.syncs = parts_->boot.syncs->Summarize(),
          .leader_changes = parts_->driver.leader_log().changes(),
          .compactions = parts_->shared.compactions.load(),
          .last_compaction = parts_->shared.last_compaction.load(),
          .emergency_compactions = parts_->shared.emergency_compactions.load()};
}

MemberStatus Server::GetStatus() const {
  const std::shared_ptr<const membership::View> cluster = parts_->boot.cluster->view();
  MemberStatus status;
  status.version = kServerVersion;
  status.db_size_in_use_bytes = parts_->DbSizeInUse();
  status.db_size_bytes = parts_->DbSize();
  status.db_size_quota_bytes = parts_->options.quota_bytes();
  status.leader = parts_->shared.leadership.leader();
  status.raft_index = parts_->shared.commit_index.load();
  status.raft_applied_index = parts_->shared.applied_index.load();
  // As in etcd, this is the term of the last applied entry.
  status.raft_term = parts_->shared.applied_term.load();
  status.is_learner = is_learner();
  status.cluster_version = cluster->cluster_version;
  // The same Raft entry sets the storage version and the cluster version, so report one value for
  // both (see member/apply/state_machine.cc).
  status.storage_version = cluster->cluster_version;
  status.downgrade_target = cluster->downgrade.enabled ? cluster->downgrade.target_version : "";
  status.alarms = parts_->ActiveAlarms();
  status.revision = parts_->shared.revision.load();
  return status;
}

StatusOr<std::vector<raft::Entry>> Server::ReadLog(Index from, Index to, size_t bytes_max) const {
  // Refuse to read until something has been written to the WAL. If startup replaced a damaged WAL,
  // the new WAL is not open before its first write.
  if (parts_->shared.persisted_seq.load(std::memory_order_acquire) == 0) {
    return NotFound("nothing has been written to the WAL yet");
  }
  return parts_->boot.log->Read(from, to, bytes_max);
}

void Server::CheckInvariants() const {
  parts_->boot.store->CheckInvariants();
  parts_->boot.lessor->CheckInvariants();
  parts_->hub.CheckInvariants();
}

// ---- Calls that one component serves

const Context& Server::context() const {
  return parts_->context;
}

PeerRoutes& Server::peer_routes() {
  // Once the member runs, other threads read the routes without a lock.
  MS_CHECK(tasks_.empty());
  return parts_->routes;
}

bool Server::ready() const {
  return parts_->housekeeper.ready();
}

void Server::OnReady(absl::AnyInvocable<void()> then) {
  parts_->housekeeper.OnReady(std::move(then));
}

void Server::OnFatal(absl::AnyInvocable<void(const Status&)> then) {
  parts_->shared.fatal.OnRaise(std::move(then));
}

void Server::OnNotServing(absl::AnyInvocable<void()> then) {
  parts_->health_monitor.OnNotServing(std::move(then));
}

void Server::OnCompaction(std::function<void()> then) {
  parts_->OnCompaction(std::move(then));
}

bool Server::has_leader() const {
  return parts_->shared.leadership.has_leader();
}

bool Server::is_learner() const {
  return parts_->applier.is_learner();
}

bool Server::store_ok() const {
  return parts_->shared.repair.store_ok();
}

uint64_t Server::stores_installed() const {
  return parts_->shared.installs.load();
}

const Options& Server::options() const {
  return parts_->options;
}

void Server::Propose(std::span<Proposal> batch) {
  parts_->proposer.Propose(batch);
}

Error Server::CheckQuota(RequestKind kind, std::string_view request) {
  // The permission is not checked yet, and a client without one must not be able to raise the
  // alarm.
  return authorizer().enabled() ? Error::kOk : parts_->proposer.CheckQuota(kind, request);
}

const Alarms& Server::stored_alarms() const {
  return *parts_->boot.alarms;
}

const SpaceState& Server::space() const {
  return parts_->space;
}

mvcc::ReadView Server::View() const {
  return parts_->boot.store->View();
}

bool Server::ReadBarrierInline() const {
  return upstream_ == nullptr && parts_->shared.ViewIsLinearizable();
}

void Server::ReadBarrier(Responder responder) {
  if (upstream_ != nullptr) {
    return upstream_->ReadBarrier(std::move(responder));
  }
  parts_->proposer.ReadBarrier(std::move(responder));
}

void Server::ProposeCopy(const Copy& copy, Responder responder) {
  parts_->proposer.ProposeCopy(copy, std::move(responder));
}

std::vector<HashKvResult> Server::CompactionHashes() const {
  return parts_->jobs.compaction_hashes().All();
}

const Authorizer& Server::authorizer() const {
  return parts_->authorizer;
}

Logins& Server::logins() {
  return parts_->logins;
}

std::shared_ptr<const auth::View> Server::Users() const {
  return parts_->boot.users->view();
}

void Server::LeaseRenew(LeaseId id, Responder responder) {
  if (options().shadow) {
    return responder.Send(Error::kShadow);
  }
  parts_->leases.Renew(id, LeaseRouter::From::kClient, std::move(responder));
}

void Server::LeaseTimeToLive(LeaseId id, Responder responder) {
  if (options().shadow) {
    return responder.Send(Error::kShadow);  // Only etcd sees the renewals.
  }
  parts_->leases.TimeToLive(id, LeaseRouter::From::kClient, std::move(responder));
}

const lease::Lessor& Server::lessor() const {
  return *parts_->boot.lessor;
}

void Server::AwaitRevocations(Responder responder) {
  parts_->applier.revocations().Pass(std::move(responder));
}

const mvcc::Store& Server::store() const {
  return *parts_->boot.store;
}

watch::Hub& Server::hub() {
  return parts_->hub;
}

bool Server::OnRevisionRead(uint64_t owner, watch::RevisionRead read) {
  parts_->hub.OnRevisionRead(owner, read.revision);
  return parts_->read_relay.OnRead(read);
}

std::shared_ptr<const membership::View> Server::Members() const {
  return parts_->boot.cluster->view();
}

void Server::OnArchived(int64_t revision) {
  parts_->emergency_compactor.OnArchived(revision);
}

Lineage Server::lineage() const {
  return parts_->lineage_guard.lineage();
}

void Server::ChangeMembers(MemberChange change, Responder responder) {
  parts_->changes.Change(std::move(change), std::move(responder));
}

void Server::Defragment(Responder responder) {
  parts_->jobs.Defragment(std::move(responder));
}

void Server::Hash(Responder responder) {
  parts_->jobs.Hash(std::move(responder));
}

void Server::HashKv(int64_t revision, Responder responder) {
  parts_->jobs.HashKv(revision, std::move(responder));
}

PinnedState Server::PinState() const {
  PinnedState state = parts_->applier.Pin();
  state.lineage = parts_->lineage_guard.lineage();
  return state;
}

void Server::MoveLeader(MemberId target, Responder responder) {
  parts_->changes.MoveLeader(target, std::move(responder));
}

void Server::Downgrade(DowngradeAction action, std::string_view version, Responder responder) {
  RunDowngrade(*parts_->boot.cluster, parts_->proposer, action, std::string(version),
               std::move(responder));
}

}  // namespace mainstay::member
