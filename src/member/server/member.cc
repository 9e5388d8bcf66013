#include "member/server/member.h"

#include <algorithm>
#include <utility>

#include "base/common/coding.h"
#include "base/common/limits.h"
#include "base/common/log.h"
#include "base/common/log_limit.h"
#include "base/env/disk_errors.h"
#include "member/repair/start_check.h"
#include "member/state/version.h"

namespace mainstay::server {
namespace {

// A member reports that it is not serving after this many election timeouts without a leader.
// Streams that require a leader (`hasleader` metadata) are closed after the same time.
constexpr int kLeaderlessTimeouts = 3;
// If a member could not read its store or WAL at startup, it needs a copy of the data from the
// leader. If no leader appears for this long, the member may restart instead. See
// RestartIfDiskErrorsMayHavePassed().
constexpr std::chrono::seconds kUnreadableWithoutLeaderMax{10};
// Maximum number of passes that Stop() makes over the Raft, WAL and apply tasks to finish in-flight
// work.
constexpr int kDrainRoundsMax = 10000;

watch::HubOptions HubOptionsOf(const Options& options) {
  watch::HubOptions out;
  out.progress_interval = options.watch_progress_interval;
  out.follow_ups = options.watch_follow_ups;
  out.log_bytes_max = options.watch_log_bytes;
  out.chunk_bytes_max = options.watch_chunk_bytes;
  return out;
}

// Returns a Responder that converts a HashKv reply to a PeerHashResponse and passes it to `then`.
Responder AsHashResponder(CorruptionMonitor::HashThen then) {
  return Responder::Calling([then = std::move(then)](const Reply& reply) mutable {
    PeerHashResponse response{.error = reply.error, .revision = reply.revision};
    if (const auto* hash = std::get_if<HashKvResult>(&reply.body)) {
      response.hash = {hash->hash, hash->compact_revision, hash->hash_revision};
    }
    then(response);
  });
}

constexpr uint64_t kFilesBytesStep = 1 << 20;

// Returns the store's disk space, rounded down to a multiple of kFilesBytesStep. Clients must not
// see the exact size, because it tells how well a value that they wrote has compressed against the
// values of other clients (docs/concepts/compression.md).
uint64_t CoarseFilesBytes(const backend::Backend& backend) {
  return backend.FilesBytes() / kFilesBytesStep * kFilesBytesStep;
}

}  // namespace

Member::Member(Options options, Environment env, BootResult boot)
    : options_(std::move(options)),
      env_(std::move(env)),
      stores_(env_.files, {boot.dir.store, std::move(boot.backend), nullptr}),
      boot_(std::move(boot)),
      cluster_id_(boot_.cluster->view()->cluster_id),
      logins_(options_, *boot_.users, env_.clock, env_.random),
      authorizer_(*boot_.users, *boot_.lessor),
      history_([this] { return boot_.store->View(); }),
      pool_(env_.pool),
      maintenance_pool_(env_.maintenance_pool),
      lineage_guard_(LineageGuardParams()),
      hub_(HubParams()),
      space_gate_(SpaceGateParams()),
      driver_(DriverParams()),
      proposer_({.options = options_,
                 .clock = env_.clock,
                 .shared = shared_,
                 .driver = driver_,
                 .authorizer = authorizer_,
                 .alarms = *boot_.alarms,
                 .space = space_,
                 .self = boot_.self}),
      leader_calls_({.options = options_,
                     .clock = env_.clock,
                     .shared = shared_,
                     .peers = env_.peers,
                     .self = boot_.self}),
      wal_task_({.shared = shared_,
                 .log = *boot_.log,
                 .files = env_.files,
                 .member_dir = boot_.dir.member,
                 .on_growth = [this] { housekeeper_.OnLogGrowth(); },
                 .growth_bytes = options_.wal_segment_bytes / 4,
                 .flushed_index = [this] { return stores_.backend()->flushed_applied_index(); }}),
      applier_(ApplierParams()),
      housekeeper_(HousekeeperParams()),
      jobs_({options_, env_.clock, env_.random, env_.metrics, shared_, stores_, *boot_.store,
             maintenance_pool_}),
      flush_scheduler_(FlushSchedulerParams(), boot_.initial, env_.clock.Now()),
      space_monitor_({options_, env_.clock, env_.metrics, shared_, space_, *boot_.store,
                      *boot_.cluster, proposer_, maintenance_pool_, env_.peers, boot_.self}),
      status_({*this, env_.clock, env_.metrics, shared_, driver_.leader_log(), env_.peers}),
      leases_({env_.clock, shared_, *boot_.lessor, proposer_, leader_calls_}),
      membership_({options_, env_.clock, env_.metrics, shared_, *boot_.cluster, proposer_,
                   env_.peers, boot_.self}),
      snapshot_sender_(SenderParams()),
      snapshot_receiver_(ReceiverParams()),
      repairs_{LogRepair(LogRepairParams()), CorruptionMonitor(CorruptionParams()),
               StoreRepair(StoreRepairParams())},
      split_guard_(SplitGuardParams()),
      peer_host_(PeerHostParams()),
      metrics_(env_.metrics, boot_.self, options_.quota_bytes(), MetricSources()) {
  // Free the Raft entries that were read from the WAL at startup. RaftDriver has made its own copy.
  boot_.initial.entries.clear();
}

Member::~Member() {
  Stop();
  pool_.Close();
  maintenance_pool_.Close();
}

// The ...Params() methods below run during construction. They may pass a reference to a component
// that is constructed later, as long as nothing uses that reference before Start().

LineageGuard::Params Member::LineageGuardParams() {
  return {.clock = env_.clock,
          .random = env_.random,
          .metrics = env_.metrics,
          .files = env_.files,
          .pool = pool_,
          .shared = shared_,
          .cluster = *boot_.cluster,
          .peers = env_.peers,
          .self = boot_.self,
          .member_dir = boot_.dir.member,
          .stored = boot_.lineage,
          .is_only_initial_member = options_.initial_cluster.size() == 1};
}

watch::Hub::Params Member::HubParams() {
  return {.options = HubOptionsOf(options_),
          .header = *this,
          .history = history_,
          .clock = env_.clock,
          .random = env_.random,
          .metrics = env_.metrics,
          .pool = &pool_,
          .revision = boot_.store->revision()};
}

SpaceGate::Params Member::SpaceGateParams() {
  return {.options = options_,
          .metrics = env_.metrics,
          .shared = shared_,
          .space = space_,
          .alarms = *boot_.alarms,
          .view = [this] { return View(); },
          .lease_count = [this] { return boot_.lessor->size(); },
          .raise_no_space = [this] { proposer_.RaiseNoSpace(); }};
}

RaftDriver::Params Member::DriverParams() {
  return {.options = options_,
          .clock = env_.clock,
          .metrics = env_.metrics,
          .shared = shared_,
          .log = *boot_.log,
          .pool = pool_,
          .peers = env_.peers,
          .core = CoreOptions(),
          .initial = boot_.initial,
          .need_snapshot = [this](MemberId peer) { snapshot_sender_.Request(peer); },
          .on_conflict = [this](raft::Conflict found) { return repairs_.log.OnConflict(found); },
          .space_gate = &space_gate_,
          .handed_over = [this](Term term) { lease_handover_.Send(term, [] {}); }};
}

Housekeeper::Params Member::HousekeeperParams() {
  return {.options = options_,
          .clock = env_.clock,
          .metrics = env_.metrics,
          .shared = shared_,
          .consensus = proposer_,
          .lessor = *boot_.lessor,
          .cluster = *boot_.cluster,
          .alarms = *boot_.alarms,
          .leader_calls = leader_calls_,
          .lineage = lineage_guard_,
          .peers = env_.peers,
          .self = boot_.self,
          .health = [this] { return GetHealth(); },
          .maintain = [this] { Maintain(); },
          .free_space = [this] { FreeSpace(); },
          .may_publish =
              [this] {
                return repairs_.corruption.start_checked() && !repairs_.log.looks_new() &&
                       split_guard_.MayPublish();
              }};
}

SnapshotSender::Params Member::SenderParams() {
  return {.clock = env_.clock,
          .pool = maintenance_pool_,
          .driver = driver_,
          .control = WorkControl::While([this] { return shared_.accepting.load(); }),
          .pin = [this] { return PinState(); },
          .log_bytes = [this] { return wal_task_.log_bytes(); },
          .limits = {}};
}

SnapshotReceiver::Params Member::ReceiverParams() {
  return {.prepare = {.options = options_,
                      .files = env_.files,
                      .metrics = env_.metrics,
                      .open_backend = env_.open_backend,
                      .member_dir = boot_.dir.member,
                      .spool_dir = boot_.dir.spool},
          .clock = env_.clock,
          .pool = maintenance_pool_,
          .shared = shared_,
          .driver = driver_,
          .stores = stores_,
          .admit = [this](MemberId from, Index index, int64_t revision) {
            return lineage_guard_.AdmitSnapshot(from, index, revision);
          }};
}

Applier::Params Member::ApplierParams() {
  return {
      .options = options_,
      .clock = env_.clock,
      .metrics = env_.metrics,
      .shared = shared_,
      .driver = driver_,
      .stores = stores_,
      .state = {*boot_.store, *boot_.lessor, *boot_.cluster, *boot_.alarms, *boot_.users, logins_,
                authorizer_, boot_.self, options_.quota_bytes()},
      .hub = hub_,
      .applied = boot_.applied,
      .conf_state = boot_.initial.conf_state,
      .space = space_,
      .raise_no_space = [this] { proposer_.RaiseNoSpace(); },
      .compaction_begun = [this](CompactionBegun begun) { jobs_.HashCompaction(std::move(begun)); },
      .before_publish =
          [this](std::string_view entry) { lineage_guard_.BeforePublishEntry(entry); },
      .members_changed =
          [this] {
            if (env_.peers != nullptr) {
              env_.peers->SetMembers(PeerMembers());
            }
            if (env_.cluster_changed) {
              env_.cluster_changed();
            }
          },
      .removed = [this] { housekeeper_.OnRemoved(); },
      .store_failed = [this](const Status& status) { repairs_.store.OnFatalStoreError(status); },
      .faulty_store_replaced = [this] { jobs_.compaction_hashes().Clear(); }};
}

FlushScheduler::Params Member::FlushSchedulerParams() {
  return {.options = options_,
          .shared = shared_,
          .stores = stores_,
          .meta_at = [this](Index index) { return applier_.MetaAt(index); },
          .hold_from = [this] { return snapshot_sender_.HoldFrom(); },
          .compact_log = [this](Index index) { driver_.CompactLog(index); },
          .log_bytes = [this] { return wal_task_.log_bytes(); },
          .last_index = [this] { return wal_task_.last_index(); },
          .release_at_start = boot_.release_log_at_start};
}

CorruptionMonitor::Params Member::CorruptionParams() {
  return {
      .options = options_,
      .clock = env_.clock,
      .shared = shared_,
      .cluster = *boot_.cluster,
      .peers = env_.peers,
      .self = boot_.self,
      .was_initialized = boot_.was_initialized,
      .hash =
          [this](int64_t revision, CorruptionMonitor::HashThen then) {
            HashKv(revision, AsHashResponder(std::move(then)));
          },
      .compactions = [this] { return jobs_.compaction_hashes().All(); },
      .barrier =
          [this](absl::AnyInvocable<void(bool)> then) {
            ReadBarrier(Responder::Calling([then = std::move(then)](const Reply& reply) mutable {
              then(reply.error == Error::kOk);
            }));
          },
      .raise_alarm = [this](MemberId member) { RaiseCorruptAlarm(member); },
      .diverged = [this](const std::string& reason) { repairs_.store.Diverged(reason); }};
}

LogRepair::Params Member::LogRepairParams() {
  const raft::InitialState& log = boot_.initial;
  const Term last = log.entries.empty() ? log.compacted.term : log.entries.back().term;
  return {.metrics = env_.metrics,
          .files = env_.files,
          .pool = pool_,
          .shared = shared_,
          .peers = env_.peers,
          .self = boot_.self,
          .member_dir = boot_.dir.member,
          .fault = boot_.log_fault,
          .last_term = last,
          .force_vote = options_.force_vote};
}

StoreRepair::Params Member::StoreRepairParams() {
  return {
      .clock = env_.clock,
      .metrics = env_.metrics,
      .files = env_.files,
      .pool = pool_,
      .shared = shared_,
      .cluster = *boot_.cluster,
      .stores = stores_,
      .peers = env_.peers,
      .self = boot_.self,
      .member_dir = boot_.dir.member,
      .fault = boot_.store_fault,
      .ready = [this] { return ready(); },
      .summary = [this] { return Facts(); },
      .receiving = [this] { return snapshot_receiver_.busy(); },
      .hand_over =
          [this](absl::AnyInvocable<void(bool)> done) { membership_.HandOver(std::move(done)); },
      .alarm_raised = [this] { return boot_.alarms->corrupt(); },
      .raise_alarm = [this](MemberId member) { RaiseCorruptAlarm(member); }};
}

SplitGuard::Params Member::SplitGuardParams() {
  return {.options = options_,
          .env = env_,
          .shared = shared_,
          .cluster = *boot_.cluster,
          .lineage = lineage_guard_,
          .log = repairs_.log,
          .self = boot_.self,
          .member_dir = boot_.dir.member,
          .ready = [this] { return ready(); },
          .holds_data =
              [this] {
                const std::shared_ptr<const auth::View> auth = Users();
                return !store_ok() || shared_.revision.load() > 1 || boot_.lessor->size() > 0 ||
                       !auth->users.empty() || !auth->roles.empty();
              }};
}

PeerHost::Params Member::PeerHostParams() {
  return {.driver = driver_,
          .snapshots_out = snapshot_sender_,
          .snapshots_in = snapshot_receiver_,
          .calls = PeerCalls(*this),
          .log_repair = repairs_.log,
          .lineage = lineage_guard_,
          .split_guard = split_guard_,
          .shared = shared_,
          .cluster = *boot_.cluster,
          .removed = [this] {
            membership_.OnRemovedByPeers();
            housekeeper_.OnRemoved();
          }};
}

// Returns the members that the peer transport should connect to, and those that it must reject.
transport::Members Member::PeerMembers() const {
  const std::shared_ptr<const membership::View> view = boot_.cluster->view();
  transport::Members out;
  for (const auto& [id, member] : view->members) {
    out.members.push_back({id, member.peer_urls});
  }
  out.removed.assign(view->removed.begin(), view->removed.end());
  for (const JoinedCluster::Peer& peer : boot_.expected_peers) {
    if (view->Find(peer.id) == nullptr && !view->removed.contains(peer.id)) {
      out.members.push_back({peer.id, peer.peer_urls});
    }
  }
  // Treat the members that --force-new-cluster dropped as removed, even if their removal is not
  // applied yet. Those members may still be running with a leader of their own. If they could
  // connect, that leader could overwrite this member's Raft log.
  for (const MemberId id : boot_.forced_out) {
    std::erase_if(out.members, [id](const transport::PeerInfo& member) { return member.id == id; });
    out.removed.push_back(id);
  }
  return out;
}

MemberMetrics::Sources Member::MetricSources() {
  return {.db_size = [this] { return static_cast<double>(DbSize()); },
          .db_size_in_use = [this] { return static_cast<double>(DbSizeInUse()); },
          .disk_bytes =
              [this] {
                return static_cast<double>(CoarseFilesBytes(*stores_.backend()) + kFilesBytesStep);
              },
          .revision = [this] { return static_cast<double>(shared_.revision.load()); },
          .compact_revision = [this] { return static_cast<double>(View().compact_revision()); },
          .open_views = [this] { return static_cast<double>(boot_.store->open_views()); },
          .reader_costs = [this] { return boot_.store->reader_costs(); },
          .auth_revision = [this] { return static_cast<double>(authorizer_.revision()); }};
}

raft::CoreOptions Member::CoreOptions() const {
  raft::CoreOptions core;
  core.id = boot_.self;
  core.election_ticks =
      std::max(2, static_cast<int>(options_.election_timeout /
                                   std::max(options_.heartbeat, std::chrono::milliseconds(1))));
  core.heartbeat_ticks = 1;
  core.seed = env_.random.Next64();
  core.pre_vote = options_.pre_vote;
  core.message_bytes_max = options_.append_bytes_max;
  core.disk_stall_ticks = core.election_ticks;
  return core;
}

// ---- Startup and shutdown

void Member::Start() {
  MS_CHECK(tasks_.empty() && !stopped_);
  MS_LOG(kInfo, "starting etcd server")
      .Hex("local-member-id", boot_.self.value())
      .Str("local-server-version", kServerVersion)
      .Hex("cluster-id", cluster_id_.value());
  boot_.users->OnChange([this] { hub_.OnAccessChanged(); });
  shared_.accepting.store(true, std::memory_order_release);
  hub_.Start(env_.executor);
  if (env_.peers != nullptr) {
    env_.peers->Start(peer_host_, cluster_id_, boot_.self, PeerMembers());
  }
  shared_.apply.Open(*tasks_.emplace_back(env_.executor.Start("apply", applier_)));
  shared_.wal.Open(*tasks_.emplace_back(env_.executor.Start("wal", wal_task_)));
  shared_.raft.Open(*tasks_.emplace_back(env_.executor.Start("raft", driver_)));
  shared_.timer.Open(*tasks_.emplace_back(env_.executor.Start("timer", housekeeper_)));
  if (env_.get_from_peer) {
    split_guard_.waker().Open(*tasks_.emplace_back(env_.executor.Start("split", split_guard_)));
  }
  // Wake every task once, because Wake() calls made before the Open() calls above had no effect.
  shared_.apply.Wake();
  shared_.wal.Wake();
  shared_.raft.Wake();
  shared_.timer.Wake();
  split_guard_.waker().Wake();
}

void Member::HandOver(absl::AnyInvocable<void(bool handed_over)> done) {
  status_.OnShutdown();
  lease_handover_.OnShutdown();
  membership_.HandOver(
      [this, led = boot_.lessor->primary_term(), done = std::move(done)](bool handed_over) mutable {
        if (!handed_over || !led || shared_.leadership.leads()) {
          return done(handed_over);
        }
        // Every transfer sends the deadlines in the background, but the shutdown would cut that
        // short.
        lease_handover_.Send(*led, [done = std::move(done)]() mutable { done(true); });
      });
}

void Member::Stop() {
  if (stopped_) {
    return;
  }
  stopped_ = true;
  shared_.accepting.store(false, std::memory_order_release);
  const bool started = !tasks_.empty();
  if (started && env_.peers != nullptr) {
    env_.peers->Stop();
  }
  for (Waker* waker :
       {&split_guard_.waker(), &shared_.timer, &shared_.raft, &shared_.wal, &shared_.apply}) {
    waker->Close();
  }
  while (!tasks_.empty()) {
    tasks_.pop_back();
  }
  // The task threads have exited. Run the tasks on this thread to finish the in-flight work.
  bool busy = started;
  for (int round = 0; busy && round < kDrainRoundsMax; ++round) {
    busy = driver_.RunOnce();
    busy = wal_task_.RunOnce() || busy;
    busy = applier_.RunOnce() || busy;
  }
  leader_calls_.FailAll(Error::kStopped);
  // Demote the lessor. This also unblocks any keep-alive request that is waiting for an expired
  // lease to be revoked.
  boot_.lessor->Demote();
  jobs_.Stop();
  driver_.FailAll(Error::kStopped);
  applier_.FailAll(Error::kStopped);
  split_guard_.OnStopped();
  if (shared_.fatal.raised()) {
    return;  // After a fatal error, do not flush. The next startup replays the WAL instead.
  }
  const Status flushed = stores_.backend()->Flush();
  if (!flushed.ok()) {
    MS_LOG(kError, "failed to flush the store; the next startup will replay the WAL")
        .Error(Message(flushed));
  }
  if (const Status status = boot_.log->Close(); !status.ok()) {
    MS_LOG(kError, "failed to close the WAL").Error(Message(status));
  }
  if (flushed.ok() && store_ok()) {
    // Save the in-memory key index to disk as the last step. Saving can be slow and only speeds up
    // the next startup, so nothing important is lost if the process is killed here.
    jobs_.CheckpointIndexAtShutdown();
  }
}

// ---- Maintenance and repair

void Member::Maintain() {
  const MonoTime now = env_.clock.Now();
  stores_.Reap(maintenance_pool_);
  repairs_.store.Tick(now);
  repairs_.log.Tick(now);
  RestartIfDiskErrorsMayHavePassed(now);
  if (shared_.repair.store_diverged()) {
    snapshot_sender_.CancelSnapshots();
  }
  FreeSpace();
  space_monitor_.Tick(now);
  if (ready() && store_ok()) {
    space_monitor_.SampleUsage(now);
  }
  status_.UpdateMetrics();
  ReportSuppressedLogLines();
  if (store_ok()) {
    repairs_.corruption.Tick(now);
  }
}

void Member::FreeSpace() {
  const MonoTime now = env_.clock.Now();
  jobs_.Tick(now);
  // Skip the flush scheduler while the store is faulty, because the scheduler deletes old WAL
  // entries. This member is about to get a copy of a peer's store, and may need those entries to
  // bring the copy up to date.
  if (store_ok()) {
    flush_scheduler_.Tick(now);
  }
}

// Makes the process exit, so that its supervisor restarts it, if a disk error at startup may have
// been transient. A member that cannot read its store or WAL normally fetches the data from the
// leader. But no leader can be elected if a majority had such errors. So the member exits once it
// has been without a leader for a while. The files were left unchanged, so a restart succeeds once
// the errors have stopped.
void Member::RestartIfDiskErrorsMayHavePassed(MonoTime now) {
  if (ready() || shared_.leadership.LeaderlessFor(now) < kUnreadableWithoutLeaderMax) {
    return;
  }
  for (const std::string* fault : {&boot_.store_fault, &boot_.log_fault}) {
    if (IsTransientDiskError(*fault)) {
      shared_.fatal.Raise(RestartNeeded(*fault));
    }
  }
}

void Member::RaiseCorruptAlarm(MemberId member) {
  const auto done = [member](const Reply& reply) {
    if (reply.error != Error::kOk) {
      MS_LOG(kError, "failed to raise the CORRUPT alarm; the next check will find it again")
          .Hex("corrupted-member-id", member.value());
    }
  };
  proposer_.ProposeOwn(RequestKind::kAlarm,
                       EncodeAlarmRequest({member, AlarmType::kCorrupt}, /*active=*/true), Term(0),
                       Responder::Calling(done));
}

bool Member::GiveStore(const StoreRequest& request) {
  if (shared_.applied_index.load() < request.at.value()) {
    return false;
  }
  snapshot_sender_.RequestStore(request.member);
  return true;
}

// ---- Status and health

HeaderInfo Member::Header() const {
  return {cluster_id_, boot_.self, shared_.applied_term.load(std::memory_order_acquire)};
}

StatusOr<std::vector<raft::Entry>> Member::ReadLog(Index from, Index to, size_t bytes_max) const {
  // Refuse to read until something has been written to the WAL. If startup replaced a damaged WAL,
  // the new WAL is not open before its first write.
  if (shared_.persisted_seq.load(std::memory_order_acquire) == 0) {
    return NotFound("nothing has been written to the WAL yet");
  }
  return boot_.log->Read(from, to, bytes_max);
}

// Returns the size of the store with its garbage. As in etcd, it is never less than DbSizeInUse(),
// and the difference is what a defragmentation removes. So values count with their size before
// compression.
int64_t Member::DbSize() const {
  const auto backend = stores_.backend();
  const uint64_t bytes = std::max(CoarseFilesBytes(*backend), backend->ValueLogBytes());
  return std::max(static_cast<int64_t>(bytes), DbSizeInUse());
}

// Estimates the size that the data would have in an etcd database file. The estimate includes
// leases, users and roles, although only key-values count toward the quota.
int64_t Member::DbSizeInUse() const {
  // The size of an etcd database without keys, leases, users or roles.
  constexpr size_t kEmptyFileBytes = 4 * 4096;
  constexpr size_t kLeaseEntryBytes = 40;
  constexpr size_t kAuthEntryBytes = 128;
  const std::shared_ptr<const auth::View> users = Users();
  const size_t other_bytes = kEmptyFileBytes + kLeaseEntryBytes * boot_.lessor->size() +
                             kAuthEntryBytes * (users->users.size() + users->roles.size());
  return shared_.store_used_bytes.load() + static_cast<int64_t>(other_bytes);
}

MemberStatus Member::GetStatus() const {
  const std::shared_ptr<const membership::View> cluster = boot_.cluster->view();
  MemberStatus status;
  status.version = kServerVersion;
  status.db_size_in_use_bytes = DbSizeInUse();
  status.db_size_bytes = DbSize();
  status.db_size_quota_bytes = options_.quota_bytes();
  status.leader = shared_.leadership.leader();
  status.raft_index = shared_.commit_index.load();
  status.raft_applied_index = shared_.applied_index.load();
  status.raft_term = shared_.applied_term.load();
  status.is_learner = is_learner();
  status.cluster_version = cluster->cluster_version;
  // The same Raft entry sets the storage version and the cluster version, so report one value for
  // both (see member/apply/state_machine.cc).
  status.storage_version = cluster->cluster_version;
  status.downgrade_target = cluster->downgrade.enabled ? cluster->downgrade.target_version : "";
  status.alarms = boot_.alarms->Get(AlarmType::kNone);
  status.revision = shared_.revision.load();
  return status;
}

HealthInfo Member::GetHealth() const {
  HealthInfo health;
  health.ready = ready();
  health.has_leader = has_leader();
  health.is_leader = shared_.leadership.leads();
  health.is_learner = is_learner();
  health.defragmenting = jobs_.defragmenting();
  health.fatal = shared_.fatal.raised();
  health.disk_stalled = driver_.disk_stalled();
  health.migrating = boot_.cluster->migrating();
  health.store_faulty = !store_ok();
  health.log_incomplete = shared_.repair.log() != LogPhase::kComplete;
  const std::chrono::nanoseconds leaderless = shared_.leadership.LeaderlessFor(env_.clock.Now());
  health.serving = !health.fatal && !health.disk_stalled && !health.store_faulty &&
                   leaderless < kLeaderlessTimeouts * options_.election_timeout;
  health.alarms = boot_.alarms->Get(AlarmType::kNone);
  return health;
}

void Member::CheckInvariants() const {
  boot_.store->CheckInvariants();
  boot_.lessor->CheckInvariants();
  hub_.CheckInvariants();
}

// ---- Opening a member

StatusOr<std::unique_ptr<Server>> OpenWithLog(Options options,
                                              Environment env,
                                              const LogOpener& open_log) {
  MS_ASSIGN_OR_RETURN(BootResult boot, BootWithoutSplit(options, env, open_log));
  return std::make_unique<Member>(std::move(options), std::move(env), std::move(boot));
}

StatusOr<std::unique_ptr<Server>> Server::Open(Options options, Environment env) {
  const LogOpener opener = WalOpener(options, env);
  return OpenWithLog(std::move(options), std::move(env), opener);
}

}  // namespace mainstay::server
