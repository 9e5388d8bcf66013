#include "member/server/components.h"

#include <algorithm>
#include <utility>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "base/common/log_limit.h"
#include "base/env/disk_errors.h"
#include "member/server/peer_calls.h"
#include "member/transport/router.h"
#include "store/mvcc/write_journal.h"

namespace mainstay::member {
namespace {

// If a member could not read its store or WAL at startup, it needs a copy of the data from the
// leader. If no leader appears for this long, the member may restart instead. The time allows for
// several elections at the default timeout of one second. See RestartIfDiskErrorsMayHavePassed().
constexpr std::chrono::seconds kUnreadableWithoutLeaderMax{10};

watch::HubOptions HubOptionsOf(const Options& options) {
  watch::HubOptions out;
  out.progress_interval = options.watch_progress_interval;
  out.follow_ups = options.watch_follow_ups;
  out.log_bytes_max = options.budgets.watch_log_bytes;
  out.all_streams_bytes_max = options.budgets.watch_output_bytes;
  out.watcher_bytes_max = options.budgets.watcher_bytes;
  // The hub's inbox holds the watch requests that wait for its thread. It keeps two buffers of
  // about 200 bytes for each request, so this limit keeps it below half of the watchers' budget. A
  // flood of requests could otherwise exhaust a small member's memory.
  out.inbox_max = std::min(out.inbox_max, options.budgets.watcher_bytes / 1024);
  // A match pairs an event with a watcher that will get it, and takes up to 32 bytes. The matches
  // may use a quarter of the budget for output, a round share that leaves most of it to the
  // responses.
  out.matches_max = std::min(out.matches_max, options.budgets.watch_output_bytes / 4 / 32);
  // The budgets are estimates, so the hub also watches the process's real memory. 0 means no limit.
  if (const size_t shortage = options.budgets.shortage_bytes; shortage > 0) {
    out.memory_is_short = [shortage] { return AnonymousMemoryBytes() > shortage; };
  }
  out.chunk_bytes_max = options.watch_chunk_bytes;
  return out;
}

// Returns the election timeout in ticks, where a tick is one heartbeat interval. With fewer than
// two, a follower could campaign between two heartbeats of a healthy leader. The floor of 1 ms
// prevents a division by zero.
int ElectionTicksOf(const Options& options) {
  return std::max(2, static_cast<int>(options.election_timeout /
                                      std::max(options.heartbeat, std::chrono::milliseconds(1))));
}

raft::CoreOptions CoreOptionsOf(const Context& context, const BootResult& boot) {
  const Options& options = context.options;
  raft::CoreOptions core;
  core.id = context.self;
  core.directory = boot.directory;
  // A member publishes its client URLs when it first serves. In a cluster of two, the leader waits
  // for that before it records the other's place. If that directory were lost before it has served,
  // no quorum would be left to move the place (see raft/places.cc).
  core.has_served = [&cluster = context.cluster](MemberId id) {
    const std::shared_ptr<const membership::View> view = cluster.view();
    const membership::Member* const member = view->Find(id);
    return member != nullptr && !member->client_urls.empty();
  };
  core.election_ticks = ElectionTicksOf(options);
  core.heartbeat_ticks = 1;
  // Members with the same seed would draw the same election timeouts. The seed is also the session
  // in the stamps of forwarded proposals. If it survived a restart, the leader could take the new
  // process's proposals for repetitions, and drop them.
  core.seed = context.random.Next64();
  core.pre_vote = options.pre_vote;
  core.message_bytes_max = options.append_bytes_max;
  core.inflight_bytes_max = core.apply_bytes_max = options.budgets.entry_queue_bytes;
  core.uncommitted_bytes_max = options.budgets.uncommitted_bytes;
  // A member with a stalled disk does not campaign, because it could not persist its vote or its
  // entries. A disk counts as stalled after the same time as a silent leader counts as dead.
  core.disk_stall_ticks = core.election_ticks;
  return core;
}

// The step is far more than a guessed secret saves in compression, and still fine enough for
// monitoring.
constexpr uint64_t kFilesBytesStep = 1 << 20;

// Returns the store's disk space, rounded down to a multiple of kFilesBytesStep. Clients must not
// see the exact size, because it tells how well a value that they wrote has compressed against the
// values of other clients (docs/guarantees.md#compression).
uint64_t CoarseFilesBytes(const backend::Backend& backend) {
  return backend.FilesBytes() / kFilesBytesStep * kFilesBytesStep;
}

}  // namespace

Components::Components(Options settings, Environment environment, BootResult recovered)
    : options(std::move(settings)),
      env(std::move(environment)),
      stores(env.files, {recovered.dir.store, std::move(recovered.backend), nullptr}),
      boot(std::move(recovered)),
      router(transport::NewRouter({env.peers, env.clock, env.metrics, ElectionTicksOf(options),
                                   options.heartbeat, env.random.Next64()})),
      context{.options = options,
              .clock = env.clock,
              .files = env.files,
              .random = env.random,
              .metrics = env.metrics,
              .pool = pool,
              .maintenance_pool = maintenance_pool,
              .peers = *router,
              .shared = shared,
              .mailbox = mailbox,
              .cluster = *boot.cluster,
              .self = boot.self,
              .member_dir = boot.dir.member},
      health_monitor(context, boot.dir.wal),
      logins(options, *boot.users, env.clock, env.random),
      authorizer(*boot.users, *boot.store, /*enforced=*/!options.shadow),
      routes([this] { return CheckStoreForPeers(); }),
      lineage_guard(context, boot.lineage, boot.directory, boot.initial.hard_state.commit),
      store_history([this] { return boot.store->View(); }),
      read_relay(context),
      hub({.options = HubOptionsOf(options),
           .header = *this,
           .history = store_history,
           .clock = env.clock,
           .random = env.random,
           .metrics = env.metrics,
           .pool = &health_monitor.read_pool(),
           .revision = boot.store->revision(),
           .others = &read_relay}),
      space(options, shared),
      examiner(options, env.metrics, space, *boot.store, *boot.users),
      space_gate(options, env.metrics, space, *boot.store, shared.disk),
      driver(context, *this, *boot.log, CoreOptionsOf(context, boot), boot.initial, &space_gate),
      proposer(context, driver, authorizer, *boot.alarms, space, examiner),
      leader_calls(context),
      wal_task(context, *boot.log, stores),
      applier(context,
              *this,
              {.driver = driver,
               .stores = stores,
               .state = {*boot.store, *boot.lessor, *boot.cluster, *boot.alarms, *boot.users,
                         logins, authorizer, boot.self, options.quota_bytes()},
               .hub = hub,
               .applied = boot.applied,
               .last_request = boot.last_request,
               .conf_state = boot.initial.conf_state,
               .space = space}),
      housekeeper(context, *this, proposer, *boot.lessor, *boot.store, leader_calls, lineage_guard),
      jobs(context, stores, *boot.store),
      flush_scheduler(context, *this, stores, boot.initial, boot.release_log_at_start),
      space_monitor(context, space, *boot.store, *boot.alarms),
      emergency_compactor(context, space, *boot.store, proposer),
      quota_repeater(context, space, proposer),
      leases(context, *boot.lessor, applier.revocations(), proposer, leader_calls),
      lease_handover(context, *boot.lessor, proposer),
      changes(context, proposer),
      snapshot_sender(context, *this, driver),
      snapshot_receiver(
          context,
          *this,
          driver,
          stores,
          {options, env.files, env.metrics, env.open_backend, boot.dir.member, boot.dir.spool}),
      disk_monitor(context, boot.dir.wal, stores, *boot.store, space, snapshot_receiver),
      log_repair(context, boot.log_fault, boot.initial, boot.lineage.served_at),
      // A new member has no data to compare, so it skips the initial corruption check.
      corruption(context, *this, /*was_initialized=*/!boot.dir.is_new),
      store_repair(context, *this, stores, boot),
      split_guard(context, *this, lineage_guard, log_repair, env.get_from_peer),
      peer_host(NewPeerHost(*this)),
      cluster_id_(boot.cluster->view()->cluster_id),
      metrics_(*this) {
  AddPeerCalls(*this);
  // Free the Raft entries that were read from the WAL at startup. RaftDriver has made its own copy.
  boot.initial.entries.clear();
}

// Waits for the running jobs before any part is destroyed, because the jobs use the parts.
Components::~Components() {
  pool.Close();
  maintenance_pool.Close();
}

// ---- Compaction

void Components::OnCompaction(std::function<void()> then) {
  MutexLock lock(compaction_mu_);
  on_compaction_ = std::move(then);
}

void Components::OnCompactionBegun(CompactionBegun begun) {
  jobs.HashCompaction(std::move(begun));
  MutexLock lock(compaction_mu_);
  if (on_compaction_) {
    on_compaction_();
  }
}

// ---- Peers

void Components::OnMembersChanged() {
  router->SetMembers(PeerMembers());
}

transport::Members Components::PeerMembers() const {
  const std::shared_ptr<const membership::View> view = boot.cluster->view();
  transport::Members out;
  for (const auto& [id, member] : view->members) {
    out.members.push_back({id, member.peer_urls});
  }
  out.removed.assign(view->removed.begin(), view->removed.end());
  // The applied member list can be empty or old. Without these peers, the member could not reach
  // the leader that brings the list up to date.
  for (const JoinedCluster::Peer& peer : boot.expected_peers) {
    if (view->Find(peer.id) == nullptr && !view->removed.contains(peer.id)) {
      out.members.push_back({peer.id, peer.peer_urls});
    }
  }
  // Treat the members that --force-new-cluster dropped as removed, even if their removal is not
  // applied yet. Those members may still be running with a leader of their own. If they could
  // connect, that leader could overwrite this member's Raft log.
  for (const MemberId id : boot.forced_out) {
    std::erase_if(out.members, [id](const transport::PeerInfo& member) { return member.id == id; });
    out.removed.push_back(id);
  }
  return out;
}

void Components::OnSnapshotNeeded(MemberId peer) {
  snapshot_sender.Request(peer);
}

Status Components::CheckStoreForPeers() const {
  // A faulty store must not spread to a peer, and its hash must not count against a healthy one.
  if (!shared.repair.store_ok()) {
    return Unavailable("the store of this member is faulty");
  }
  return stores.backend()->read_error().ok()
             ? absl::OkStatus()
             : Unavailable("the store of this member cannot be read");
}

// ---- Maintenance and repair

void Components::Maintain() {
  const MonoTime now = env.clock.Now();
  stores.Reap(maintenance_pool);
  store_repair.Tick(now);
  log_repair.Tick(now);
  RestartIfDiskErrorsMayHavePassed(now);
  // This store differs from the majority's, and a snapshot in progress would spread that to a
  // follower.
  if (shared.repair.store_diverged()) {
    snapshot_sender.CancelSnapshots();
  }
  FreeSpace();
  space_monitor.Tick(now);
  emergency_compactor.Tick(now, lineage_guard.lineage());
  // QuotaRepeater proposes the prefix quotas again for members that skipped them while they ran
  // etcd. A member that is not ready may still be catching up, so its quotas may be outdated. A
  // shadow has no other members.
  if (IsReady() && !options.shadow) {
    quota_repeater.Tick();
  }
  metrics_.UpdateFailureTolerance(context);
  ReportSuppressedLogLines();
  // A faulty store's hashes could blame healthy members.
  if (shared.repair.store_ok()) {
    corruption.Tick(now);
  }
}

void Components::FreeSpace() {
  const MonoTime now = env.clock.Now();
  jobs.Tick(now);
  if (const bool is_short = shared.disk.short_of_space();
      !std::exchange(was_short_of_space_, is_short) && is_short && IsReady()) {
    // A shortage has just begun. The WAL can delete its current segment only after one more entry,
    // which an idle cluster would never write. An empty AlarmRequest lists the alarms, so it adds
    // an entry without an effect. One is enough, and if it is lost, any later entry serves as well.
    // A member that is not ready may not be able to propose yet. Term(0) allows any term.
    proposer.ProposeOwn(RequestKind::kAlarm, Buffer(), Term(0), {});
  }
  // Skip the flush scheduler while the store is faulty, because the scheduler deletes old WAL
  // entries. This member is about to get a copy of a peer's store, and may need those entries to
  // bring the copy up to date.
  if (shared.repair.store_ok()) {
    flush_scheduler.Tick(now);
  }
}

// Makes the process exit, so that its supervisor restarts it, if a disk error at startup may have
// been transient. A member that cannot read its store or WAL normally fetches the data from the
// leader. But no leader can be elected if a majority had such errors. So the member exits once it
// has been without a leader for a while. The files were left unchanged, so a restart succeeds once
// the errors have stopped.
void Components::RestartIfDiskErrorsMayHavePassed(MonoTime now) {
  // A member that is ready or is receiving a store has been repaired, or is about to be.
  if (IsReady() || IsReceivingSnapshot() ||
      shared.leadership.LeaderlessFor(now) < kUnreadableWithoutLeaderMax) {
    return;
  }
  for (const Status* fault : {&boot.store_fault, &boot.log_fault}) {
    if (IsTransientDiskError(*fault)) {
      shared.fatal.Raise(RestartNeeded(*fault));
    }
  }
}

void Components::RaiseCorruptAlarm(MemberId member) {
  const auto done = [member](const Reply& reply) {
    if (reply.error != Error::kOk) {
      MS_LOG(kError, "failed to raise the CORRUPT alarm; the next check will find it again")
          .Hex("corrupted-member-id", member.value());
    }
  };
  proposer.ProposeOwn(RequestKind::kAlarm,
                      EncodeAlarmRequest({member, AlarmType::kCorrupt}, /*active=*/true), Term(0),
                      Responder::Calling(done));
}

// A member publishes its name and client URLs through Raft, and is then ready for clients. So every
// check that must precede serving is here:
//   - The initial corruption check has passed, or clients could read a diverged store.
//   - The Raft log has an entry of an elected leader. Published URLs count as proof that a member
//     has run before, so a new member would otherwise be mistaken for an emptied one.
//   - The member has not lost entries, or has caught up and holds its place again. Until then, its
//     serializable reads could return older data than it has served before. Only a current member
//     list also shows whether the member has moved to another host. The old host would otherwise
//     serve beside the new one, and overwrite its client URLs.
//   - A founder or a restored member has waited for its former peers, or it could serve as a second
//     cluster beside them.
bool Components::MayPublish() const {
  return corruption.start_checked() && !log_repair.looks_new() &&
         shared.repair.log() == LogPhase::kComplete && split_guard.MayPublish();
}

// Only a member without data may discard its files and rejoin another cluster by itself, or
// acknowledged writes would be lost. An empty store has the revision 1. Leases, users and roles do
// not raise the revision, and a faulty store may hold anything.
bool Components::HoldsData() const {
  const std::shared_ptr<const auth::View> auth = boot.users->view();
  return !shared.repair.store_ok() || shared.revision.load() > 1 || boot.lessor->size() > 0 ||
         !auth->users.empty() || !auth->roles.empty();
}

StatusOr<WallTime> Components::LastWriteTime() const {
  const PinnedState state = applier.Pin();
  std::string buffer;
  MS_ASSIGN_OR_RETURN(const auto record,
                      mvcc::FindJournalRecord(*state.backend, {state.view.revision(), 0}, &buffer));
  if (record && record->origin.time_ms != 0) {
    return WallTime(std::chrono::milliseconds(record->origin.time_ms));
  }
  if (state.view.revision() <= std::max<int64_t>(lineage_guard.lineage().first_revision, 1)) {
    return WallTime(0);
  }
  return absl::NotFoundError("the write journal lacks the time of the last write");
}

// ---- Sizes and alarms

uint64_t Components::DiskBytes() const {
  // Round up, so that monitoring never underestimates the disk usage.
  return CoarseFilesBytes(*stores.backend()) + kFilesBytesStep;
}

int64_t Components::DbSize() const {
  const auto backend = stores.backend();
  // The files are compressed, and the size in use is not. By the files alone, the garbage would be
  // invisible to tools that compare the two sizes to decide on a defragmentation.
  const uint64_t bytes = std::max(CoarseFilesBytes(*backend), backend->ValueLogBytes());
  return std::max(static_cast<int64_t>(bytes), DbSizeInUse());
}

int64_t Components::DbSizeInUse() const {
  // An etcd database without keys, leases, users or roles has four bbolt pages. Adding them only
  // makes an empty store report the same size as in etcd.
  constexpr int64_t kEmptyFileBytes = 4 * int64_t{4096};
  // Clients compare this size with the quota, so it is counted as the quota counts it, even while
  // the quota is enforced by etcd's alarm and fill() ignores it.
  return space.fill_within_quota().bytes + kEmptyFileBytes;
}

std::vector<AlarmMember> Components::ActiveAlarms() const {
  std::vector<AlarmMember> alarms = boot.alarms->Get(AlarmType::kNone);
  // A full store is a measurement and no stored alarm (decision D147), but tools for etcd look for
  // the alarm. While the quota does raise a stored alarm, as in a mixed cluster, fill() ignores the
  // quota, so that no alarm shows that was never raised.
  const AlarmMember own{boot.self, AlarmType::kNoSpace};
  if (space.fill().full() && !std::ranges::binary_search(alarms, own)) {
    alarms.insert(std::ranges::upper_bound(alarms, own), own);
  }
  return alarms;
}

}  // namespace mainstay::member
