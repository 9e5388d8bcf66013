#include "server/member.h"

#include <algorithm>
#include <utility>

#include "common/coding.h"
#include "common/limits.h"
#include "common/log.h"
#include "request/version.h"

namespace mainstay::server {
namespace {

// Both are bounded by what the core hands out; these are nets below it.
constexpr size_t kWalItemsMax = 1 << 20;
constexpr size_t kApplyItemsMax = 1 << 22;
// A flush is asked for when this much would have to be replayed, or after this time at the latest.
constexpr uint64_t kUnflushedBytesMax = 64 << 20;
// A start that replayed more than so many entries is followed by a flush: a member that is killed
// again and again must not replay a log that grows with each start.
constexpr uint64_t kReplayedUnflushedMax = 1000;
// As for streams with `hasleader` metadata.
constexpr int kLeaderlessTimeouts = 3;
constexpr std::chrono::nanoseconds kUnflushedTimeMax = std::chrono::seconds(60);
// Rounds that Stop() gives the tasks to finish what is under way.
constexpr int kDrainRoundsMax = 10000;
// A stop takes no longer for it.
constexpr std::chrono::nanoseconds kSavingIndexMax = std::chrono::seconds(5);

watch::HubOptions HubOptionsOf(const Options& options) {
  watch::HubOptions out;
  out.progress_interval = options.watch_progress_interval;
  out.log_bytes_max = options.watch_log_bytes;
  out.chunk_bytes_max = options.watch_chunk_bytes;
  return out;
}

}  // namespace

Member::Member(Options options, Environment env, BootResult boot)
    : options_(std::move(options)),
      env_(std::move(env)),
      stores_(env_.files, {boot.dir.store, std::move(boot.backend), nullptr}),
      boot_(std::move(boot)),
      cluster_id_(boot_.cluster->view()->cluster_id),
      wal_queue_(kWalItemsMax),
      apply_queue_(kApplyItemsMax),
      ids_(boot_.self, env_.clock.WallNow()),
      logins_(options_, *boot_.users, env_.clock, env_.random),
      authorizer_(*boot_.users, *boot_.lessor),
      history_([this] { return boot_.store->View(); }),
      pool_(env_.pool),
      upkeep_pool_(env_.upkeep_pool),
      hub_({.options = HubOptionsOf(options_),
            .header = *this,
            .history = history_,
            .clock = env_.clock,
            .random = env_.random,
            .metrics = env_.metrics,
            .pool = &pool_,
            .revision = boot_.store->revision()}),
      driver_(DriverParams()),
      proposer_({.options = options_,
                 .clock = env_.clock,
                 .shared = shared_,
                 .driver = driver_,
                 .ids = ids_,
                 .authorizer = authorizer_,
                 .self = boot_.self}),
      leader_calls_({.options = options_,
                     .clock = env_.clock,
                     .shared = shared_,
                     .peers = env_.peers,
                     .self = boot_.self}),
      wal_task_({.shared = shared_,
                 .inbox = wal_queue_,
                 .log = *boot_.log,
                 .files = env_.files,
                 .member_dir = boot_.dir.member}),
      applier_(ApplierParams()),
      housekeeper_(HousekeeperParams()),
      jobs_(env_.upkeep_pool),
      snapshot_sender_(SenderParams()),
      snapshot_receiver_(ReceiverParams()),
      peer_calls_(*this),
      log_repair_(LogRepairParams()),
      peer_host_({.driver = driver_,
                  .snapshots_out = snapshot_sender_,
                  .snapshots_in = snapshot_receiver_,
                  .calls = peer_calls_,
                  .log_repair = log_repair_,
                  .shared = shared_,
                  .cluster = *boot_.cluster,
                  .removed = [this] { OnOwnRemoval(); }}),
      corruption_(CorruptionParams()),
      store_repair_(StoreRepairParams()),
      marked_(boot_.initial.compacted.index),
      replay_end_(boot_.initial.entries.empty() ? boot_.applied.index
                                                : boot_.initial.entries.back().index),
      flush_asked_(boot_.applied.index),
      flush_at_(env_.clock.Now()),
      metrics_(env_.metrics, boot_.self, options_.quota_bytes(), MetricSources()) {
  // The driver has its own copy of the entries.
  boot_.initial.entries.clear();
}

Member::~Member() {
  Stop();
  pool_.Close();
  upkeep_pool_.Close();
}

// Called while members are made: what these name by reference is declared before its user.
RaftDriver::Params Member::DriverParams() {
  return {.options = options_,
          .clock = env_.clock,
          .metrics = env_.metrics,
          .shared = shared_,
          .wal = wal_queue_,
          .apply = apply_queue_,
          .log = *boot_.log,
          .pool = pool_,
          .peers = env_.peers,
          .core = CoreOptions(),
          .initial = boot_.initial,
          .need_snapshot = [this](MemberId peer) { snapshot_sender_.Request(peer); },
          .on_conflict = [this](raft::Conflict found) { return log_repair_.OnConflict(found); }};
}

Housekeeper::Params Member::HousekeeperParams() {
  return {
      .options = options_,
      .clock = env_.clock,
      .metrics = env_.metrics,
      .shared = shared_,
      .proposer = proposer_,
      .driver = driver_,
      .lessor = *boot_.lessor,
      .cluster = *boot_.cluster,
      .alarms = *boot_.alarms,
      .leader_calls = leader_calls_,
      .peers = env_.peers,
      .self = boot_.self,
      .revision = [this] { return shared_.revision.load(); },
      .maintain = [this] { Maintain(); },
      .may_publish = [this] { return corruption_.start_checked() && !log_repair_.looks_new(); }};
}

SnapshotSender::Params Member::SenderParams() {
  return {.clock = env_.clock,
          .files = env_.files,
          .pool = upkeep_pool_,
          .driver = driver_,
          .spool_dir = boot_.dir.spool,
          .pin = [this] { return PinState(); },
          .log_bytes = [this] { return shared_.log_bytes.load(); },
          .limits = {}};
}

SnapshotReceiver::Params Member::ReceiverParams() {
  return {.prepare = {.options = options_,
                      .files = env_.files,
                      .metrics = env_.metrics,
                      .open_backend = env_.open_backend,
                      .member_dir = boot_.dir.member},
          .spool_dir = boot_.dir.spool,
          .pool = upkeep_pool_,
          .shared = shared_,
          .driver = driver_,
          .stores = stores_};
}

Applier::Params Member::ApplierParams() {
  return {.options = options_,
          .clock = env_.clock,
          .metrics = env_.metrics,
          .shared = shared_,
          .inbox = apply_queue_,
          .driver = driver_,
          .stores = stores_,
          .store = *boot_.store,
          .lessor = *boot_.lessor,
          .cluster = *boot_.cluster,
          .alarms = *boot_.alarms,
          .hub = hub_,
          .users = *boot_.users,
          .logins = logins_,
          .authorizer = authorizer_,
          .self = boot_.self,
          .applied = boot_.applied,
          .conf_state = boot_.initial.conf_state,
          .raise_no_space = [this] { proposer_.RaiseNoSpace(); },
          .compaction_begun = [this](CompactionBegun begun) { HashCompaction(std::move(begun)); },
          .members_changed =
              [this] {
                if (env_.peers != nullptr) {
                  env_.peers->SetMembers(PeerMembers());
                }
              },
          .removed = [this] { OnOwnRemoval(); },
          .store_failed = [this](const Status& status) { store_repair_.MustEnd(status); },
          .faulty_store_replaced = [this] { compaction_hashes_.Clear(); }};
}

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
  // From the first moment on, not only when their removal is applied: they may still have a leader.
  for (const MemberId id : boot_.forced_out) {
    std::erase_if(out.members, [id](const transport::PeerInfo& member) { return member.id == id; });
    out.removed.push_back(id);
  }
  return out;
}

MemberMetrics::Sources Member::MetricSources() {
  return {.db_size = [this] { return static_cast<double>(DbSize()); },
          .db_size_in_use = [this] { return static_cast<double>(DbSizeInUse()); },
          .revision = [this] { return static_cast<double>(shared_.revision.load()); },
          .compact_revision = [this] { return static_cast<double>(View().compact_revision()); },
          .open_views = [this] { return static_cast<double>(boot_.store->open_views()); },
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

// ---- life

void Member::Start() {
  MS_CHECK(!started_);
  started_ = true;
  MS_LOG(kInfo, "starting etcd server")
      .Hex("local-member-id", boot_.self.value())
      .Str("local-server-version", kServerVersion)
      .Hex("cluster-id", cluster_id_.value());
  shared_.accepting.store(true, std::memory_order_release);
  hub_.Start(env_.executor);
  if (env_.peers != nullptr) {
    env_.peers->Start(peer_host_, cluster_id_, boot_.self, PeerMembers());
  }
  apply_handle_ = env_.executor.Start("apply", applier_);
  shared_.apply.Open(*apply_handle_);
  wal_handle_ = env_.executor.Start("wal", wal_task_);
  shared_.wal.Open(*wal_handle_);
  raft_handle_ = env_.executor.Start("raft", driver_);
  shared_.raft.Open(*raft_handle_);
  timer_handle_ = env_.executor.Start("timer", housekeeper_);
  shared_.timer.Open(*timer_handle_);
  // Wake-ups from before a task had its handle were lost.
  shared_.apply.Wake();
  shared_.wal.Wake();
  shared_.raft.Wake();
  shared_.timer.Wake();
}

void Member::Stop() {
  if (stopped_) {
    return;
  }
  stopped_ = true;
  shared_.accepting.store(false, std::memory_order_release);
  if (started_ && env_.peers != nullptr) {
    env_.peers->Stop();
  }
  for (Waker* waker : {&shared_.timer, &shared_.raft, &shared_.wal, &shared_.apply}) {
    waker->Close();
  }
  timer_handle_.reset();
  raft_handle_.reset();
  wal_handle_.reset();
  apply_handle_.reset();
  // No thread runs the tasks now: this one finishes what was under way, in their place.
  bool busy = started_;
  for (int round = 0; busy && round < kDrainRoundsMax; ++round) {
    busy = driver_.RunOnce();
    busy = wal_task_.RunOnce() || busy;
    busy = applier_.RunOnce() || busy;
  }
  leader_calls_.FailAll(Error::kStopped);
  stops_.store(true);  // a defragmentation under way ends
  jobs_.Stop();
  driver_.FailAll(Error::kStopped);
  applier_.FailAll(Error::kStopped);
  if (shared_.fatal.raised()) {
    return;  // what is in memory is no better than what replay will give
  }
  const Status flushed = stores_.backend()->Flush();
  if (!flushed.ok()) {
    MS_LOG(kError, "the store could not be flushed; the next start replays the log")
        .Error(Message(flushed));
  }
  if (const Status status = boot_.log->Close(); !status.ok()) {
    MS_LOG(kError, "the log could not be closed").Error(Message(status));
  }
  if (flushed.ok() && store_ok()) {
    SaveIndex();  // last, so that a supervisor's SIGKILL costs only this
  }
}

void Member::SaveIndex() {
  const MonoTime end = env_.clock.Now() + kSavingIndexMax;
  const Status saved = boot_.store->SaveIndex({&env_.files, stores_.dir() + kSavedIndexFile},
                                              [&] { return env_.clock.Now() < end; });
  if (!saved.ok()) {
    MS_LOG(kInfo, "the next start reads all records: the key index was not saved")
        .Error(Message(saved));
  }
}

// ---- maintenance of the disk ("timer")

void Member::Maintain() {
  const MonoTime now = env_.clock.Now();
  stores_.Reap(upkeep_pool_);
  store_repair_.Tick(now);
  log_repair_.Tick(now);
  NoteHealth();
  if (!store_ok()) {
    return;  // the log must reach back to the store that is to come
  }
  MaybeFlush(now);
  MaybeTuneStore();
  MaybeReleaseLog();
  corruption_.Tick(now);
}

void Member::NoteHealth() {
  const bool serving = GetHealth().serving;
  if (std::exchange(was_serving_, serving) && !serving) {
    MS_LOG(kWarn, "this member cannot serve; its clients are told to go elsewhere")
        .Bool("has-leader", has_leader())
        .Bool("disk-stalled", shared_.disk_stalled.load())
        .Bool("store-faulty", !store_ok());
    if (not_serving_) {
      not_serving_();
    }
  }
}

void Member::MaybeFlush(MonoTime now) {
  const Index applied(shared_.applied_index.load());
  const std::shared_ptr<backend::Backend> backend = stores_.backend();
  const Index flushed = backend->flushed_applied_index();
  if (applied <= flushed) {
    flush_at_ = now;
    return;
  }
  bool replayed = false;
  if (!replay_flushed_ && applied >= replay_end_) {
    replay_flushed_ = true;
    replayed = replay_end_ > boot_.applied.index + kReplayedUnflushedMax;
  }
  const bool much = backend->unflushed_bytes() >= kUnflushedBytesMax && flush_asked_ <= flushed;
  if (much || replayed || now - flush_at_ >= kUnflushedTimeMax) {
    flush_at_ = now;
    flush_asked_ = applied;
    backend->RequestFlush();
  }
}

void Member::MaybeTuneStore() {
  std::shared_ptr<backend::Backend> backend = stores_.backend();
  if (backend->WantsTuning() &&
      !upkeep_pool_.TrySubmit([backend = std::move(backend)] { backend->Tune(); })) {
    MS_LOG(kWarn, "the store is not tuned now: the pool is full");
  }
}

// The store holds the log up to the flushed index: mark it, then let go of what no follower would
// ask for.
void Member::MaybeReleaseLog() {
  const Index flushed = stores_.backend()->flushed_applied_index();
  if (flushed < marked_ + options_.snapshot_count) {
    return;
  }
  WalItem item;
  item.snapshot_mark = applier_.MetaAt(flushed);
  if (!item.snapshot_mark) {
    return;  // a snapshot has just taken the store's place
  }
  item.must_sync = true;
  if (flushed.value() > options_.snapshot_catchup_entries) {
    item.release_below = flushed - options_.snapshot_catchup_entries;
    // A follower that installs a snapshot goes on behind it.
    if (const std::optional<Index> held = snapshot_sender_.HoldFrom()) {
      item.release_below = std::min(item.release_below, *held);
    }
    driver_.CompactLog(item.release_below);
  }
  marked_ = flushed;
  wal_queue_.Push(std::move(item));
  shared_.wal.Wake();
}

// ---- what others see

Reply Member::NewReply(Error error) const {
  Reply reply;
  reply.error = error;
  reply.revision = shared_.revision.load(std::memory_order_acquire);
  reply.raft_term = shared_.applied_term.load(std::memory_order_acquire);
  return reply;
}

HeaderInfo Member::Header() const {
  return {cluster_id_, boot_.self, shared_.applied_term.load(std::memory_order_acquire)};
}

// Never less than what is in use: the engine keeps part of it in memory, compressed on disk.
int64_t Member::DbSize() const {
  return std::max(static_cast<int64_t>(stores_.backend()->FilesBytes()), DbSizeInUse());
}

// Approximates what the rows take in an etcd database file. The quota counts the keys' rows only.
int64_t Member::DbSizeInUse() const {
  constexpr size_t kEmptyFileBytes = 4 * 4096;  // includes the rows of members and versions
  constexpr size_t kLeaseRowBytes = 40;
  constexpr size_t kAuthRowBytes = 128;
  const std::shared_ptr<const auth::View> users = Users();
  const size_t other_rows = kEmptyFileBytes + kLeaseRowBytes * boot_.lessor->size() +
                            kAuthRowBytes * (users->users.size() + users->roles.size());
  return shared_.store_used_bytes.load() + static_cast<int64_t>(other_rows);
}

MemberStatus Member::GetStatus() const {
  const std::shared_ptr<const membership::View> cluster = boot_.cluster->view();
  MemberStatus status;
  status.version = kServerVersion;
  status.db_size_in_use_bytes = DbSizeInUse();
  status.db_size_bytes = DbSize();
  status.db_size_quota_bytes = options_.quota_bytes();
  status.leader = MemberId(shared_.leader.load());
  status.raft_index = shared_.commit_index.load();
  status.raft_applied_index = shared_.applied_index.load();
  status.raft_term = shared_.applied_term.load();
  status.is_learner = is_learner();
  status.cluster_version = cluster->cluster_version;
  // Both are set by the same entry, so that they never differ for long (applier_requests.cc).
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
  health.is_leader = shared_.is_leader.load();
  health.is_learner = is_learner();
  health.defragmenting = defragmenting_.load() > 0;
  health.fatal = shared_.fatal.raised();
  health.disk_stalled = shared_.disk_stalled.load();
  health.store_faulty = !store_ok();
  health.log_incomplete = shared_.repair.log() != LogPhase::kWhole;
  const std::chrono::nanoseconds leaderless(env_.clock.Now().count() -
                                            shared_.leaderless_since_ns.load());
  health.serving =
      !health.fatal && !health.disk_stalled && !health.store_faulty &&
      (health.has_leader || leaderless < kLeaderlessTimeouts * options_.election_timeout);
  health.alarms = boot_.alarms->Get(AlarmType::kNone);
  return health;
}

bool Member::ReadBarrierInline() const {
  const uint64_t from = shared_.inline_reads_from.load(std::memory_order_acquire);
  return from != 0 && store_ok() && shared_.applied_index.load(std::memory_order_acquire) >= from;
}

void Member::Propose(std::span<Proposal> batch, std::span<Error> outcomes) {
  if (!store_ok()) {
    std::fill(outcomes.begin(), outcomes.end(), Error::kStoreFault);
    return;
  }
  proposer_.Propose(batch, outcomes);
}

Error Member::ReadBarrier(ReplyTo reply_to, MonoTime deadline) {
  if (!shared_.accepting.load(std::memory_order_acquire)) {
    return Error::kStopped;
  }
  if (!store_ok()) {
    return Error::kStoreFault;
  }
  if (shared_.reads_pending.fetch_add(1) >= kReadsPendingMax) {
    shared_.reads_pending.fetch_sub(1);
    return Error::kTooManyRequests;
  }
  const MonoTime now = env_.clock.Now();
  if (deadline == MonoTime{0}) {
    deadline = now + options_.request_timeout();
  }
  if (!driver_.Read({reply_to, now, deadline})) {
    shared_.reads_pending.fetch_sub(1);
    return Error::kTooManyRequests;
  }
  return Error::kOk;
}

PinnedState Member::PinState() const {
  Applier::Pinned pinned = applier_.Pin();
  return {std::move(pinned.view), pinned.applied.index,      pinned.applied.term,
          *pinned.conf_state,     std::move(pinned.members), std::move(pinned.backend),
          std::move(pinned.rows)};
}

// ---- opening

StatusOr<std::unique_ptr<Server>> OpenWithLog(Options options,
                                              Environment env,
                                              const LogOpener& open_log) {
  MS_ASSIGN_OR_RETURN(BootResult boot, Boot(options, env, open_log));
  return std::make_unique<Member>(std::move(options), std::move(env), std::move(boot));
}

StatusOr<std::unique_ptr<Server>> Server::Open(Options options, Environment env) {
  const LogOpener opener = WalOpener(options, env);
  return OpenWithLog(std::move(options), std::move(env), opener);
}

}  // namespace mainstay::server
