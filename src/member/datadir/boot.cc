#include "member/datadir/boot.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "member/datadir/conf_state_json.h"
#include "member/datadir/first_entries.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/non_key_state.h"
#include "member/request/request_kinds.h"
#include "member/state/removal.h"
#include "store/membership/member.h"

namespace mainstay::server {
namespace {

// Returns the initial members for a WAL that has no hard state. Either the bootstrap has not
// written its first entries yet, or the member is joining a running cluster and has not heard from
// it. In the first case, the flags must produce the IDs stored in the WAL. Otherwise the result is
// empty.
std::vector<membership::Member> InitialMembersOf(const RecoveredLog& log, const Options& options) {
  StatusOr<NewMember> who = NewMemberFrom(options);
  if (!who.ok() || who->ids.member != log.identity.member ||
      who->ids.cluster != log.identity.cluster) {
    return {};
  }
  return std::move(who->initial_members);
}

Status LoadNonKeyState(BootResult& out,
                     ClusterId cluster,
                     const Options& options,
                     MetricRegistry& metrics) {
  MS_ASSIGN_OR_RETURN(auth::View users, LoadUsers(*out.backend));
  out.users = std::make_unique<auth::Store>(std::move(users));
  MS_ASSIGN_OR_RETURN(out.cluster, LoadCluster(*out.backend, cluster, options));
  MS_ASSIGN_OR_RETURN(out.lessor, LoadLessor(*out.backend, *out.store, options, metrics));
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> alarms, LoadAlarmKeys(*out.backend));
  out.alarms = std::make_unique<Alarms>(metrics);
  for (const std::string& key : alarms) {
    MS_RETURN_IF_ERROR(out.alarms->Load(key));
  }
  return out.backend
      ->Get(nullptr, backend::StateKey(kMetaBucket, kStorageVersionKey), &out.storage_version)
      .status();
}

// Completes the installation of a leader's snapshot after a crash. If the snapshot had become the
// current store but the WAL was not yet restarted after it, this restarts the WAL. See
// docs/internals/on-disk-format.md.
Status FinishInstall(const BootResult& out, RecoveredLog& log) {
  if (!PredatesInstall(out.dir, out.applied, log.compacted.index, log.hard_state.commit) ||
      CheckLogFitsStore(log.compacted, log.entries, Index(0), out.applied).ok()) {
    return absl::OkStatus();
  }
  MS_LOG(kInfo, "finishing the installation of a snapshot")
      .Unsigned("snapshot-index", out.applied.index.value())
      .Unsigned("snapshot-term", out.applied.term.value());
  if (log.hard_state.term < out.applied.term) {
    log.hard_state = {out.applied.term, raft::kNoMember, Index(0)};
  }
  log.hard_state.commit = out.applied.index;
  log.entries.clear();
  log.compacted = out.applied;
  return log.log->Restart({out.initial.conf_state, out.applied.index, out.applied.term},
                          log.hard_state);
}

// The inputs that all steps of one boot attempt share.
struct BootContext {
  const Options& options;
  const Environment& env;
  const LogOpener& open_log;
  // False in the first attempt, which reports damage but does not start a repair. See Boot().
  bool acts_on_damage;
};

// Records `status` as a store fault if it means that the store is damaged or unreadable, and
// returns it. A full disk does not count as a store fault.
Status RecordStoreFault(Status status, BootResult& out) {
  if (absl::IsDataLoss(status) || absl::IsInternal(status)) {
    out.store_fault = Message(status);
  }
  return status;
}

Status OpenBackend(const BootContext& boot, BootResult& out) {
  MS_ASSIGN_OR_RETURN(out.backend, boot.env.open_backend(out.dir.store));
  out.applied = {out.backend->applied().term, out.backend->applied().index};
  MS_ASSIGN_OR_RETURN(out.initial.conf_state, LoadConfState(*out.backend));
  return absl::OkStatus();
}

// Returns the index of the last compaction request among `entries`, or 0.
Index LastCompactionEntry(const std::vector<raft::Entry>& entries) {
  for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
    for (WireReader r(entry->data.view()); !entry->is_conf_change() && r.Next();) {
      if (r.field() == static_cast<uint32_t>(RequestKind::kCompaction)) {
        return entry->index;
      }
    }
  }
  return Index(0);
}

// Checks that the last Raft entry which the store applied has the same contents in the WAL. Two
// copies of a data directory that were both started can reach the same index and term with
// different requests, so comparing positions is not enough.
Status CheckStoreWasAppliedFromLog(const RecoveredLog& log, const BootResult& out) {
  MS_ASSIGN_OR_RETURN(const std::optional<backend::EntryChecksum> last, out.backend->LastEntry());
  if (!last || !out.log_fault.empty()) {
    return absl::OkStatus();
  }
  // If the entry can no longer be read from the WAL, there is nothing to compare.
  const auto entries = log.log->Read(last->index, last->index.Next(), 0);
  if (!entries.ok() || Crc32c(entries->front().data.view()) == last->crc) {
    return absl::OkStatus();
  }
  return DataLoss(fmt::format(
      "the store in {} has applied an entry {} that differs from the WAL in {}; one of the two is "
      "from a copy of the data directory",
      out.dir.store, last->index.value(), out.dir.wal));
}

Status LoadState(const BootContext& boot, const RecoveredLog& log, BootResult& out) {
  MS_RETURN_IF_ERROR(CheckStoreWasAppliedFromLog(log, out));
  const std::string index_checkpoint = out.dir.store + kIndexCheckpointFile;
  if (out.dir.fault_may_have_passed) {
    // The file verification does not cover the index checkpoint, so delete it and rebuild the key
    // index from the backend.
    MS_RETURN_IF_ERROR(boot.env.files.RemoveTree(index_checkpoint));
  }
  MS_ASSIGN_OR_RETURN(
      out.store, mvcc::Store::Open(
                     *out.backend,
                     {.compaction_batch = static_cast<size_t>(boot.options.compaction_batch_limit),
                      .held_view_bytes_max = boot.options.held_view_bytes_max,
                      .reader_growth_bytes_max = boot.options.reader_growth_bytes(),
                      .index_checkpoint = {&boot.env.files, index_checkpoint},
                      .last_compaction_entry = LastCompactionEntry(log.entries),
                      .check_files_synchronously = out.dir.fault_may_have_passed}));
  return LoadNonKeyState(out, log.identity.cluster, boot.options, boot.env.metrics);
}

StatusOr<RecoveredLog> CreateLog(const BootContext& boot, DataDir& dir) {
  MS_ASSIGN_OR_RETURN(NewMember who, NewMemberFrom(boot.options));
  if (boot.env.peers == nullptr && who.initial_members.size() != 1) {
    return FailedPrecondition("the cluster has several members, but this member has no peer transport");
  }
  if (boot.options.join && boot.options.join->served_before) {
    MS_RETURN_IF_ERROR(MarkLogIncomplete(boot.env.files, dir.member, "the directory was emptied"));
    dir.log_incomplete = true;
  }
  MS_ASSIGN_OR_RETURN(const bool has_history,
                      CheckExists(boot.env.files, dir.member + kHistoryFile));
  if (has_history) {
    // A history file survived when the directory was emptied. Reset it.
    MS_RETURN_IF_ERROR(WriteHistory(boot.env.files, dir.member, {}));
  }
  who.ids.instance = boot.env.random.Next64();
  return boot.open_log(dir.wal, who.ids, {});
}

// Opens the existing WAL and checks it against the store. If this returns DataLoss and has not set
// `out.store_fault`, the WAL is damaged.
StatusOr<RecoveredLog> RecoverLog(const BootContext& boot, BootResult& out) {
  MS_ASSIGN_OR_RETURN(RecoveredLog log, boot.open_log(out.dir.wal, std::nullopt, out.applied));
  MS_RETURN_IF_ERROR(CheckIdentity(out.dir, out.dir.wal, log.identity));
  // A store that went backward is faulty. Replaying the WAL would not fix it, because the WAL of a
  // restored member starts at index 1 but does not contain the restored data.
  if (const Index stored = std::max(log.stored, out.dir.installed.value_or(raft::EntryId()).index);
      out.applied.index < stored) {
    return RecordStoreFault(
        DataLoss(fmt::format("the store in {} is at index {}, but has been at {} before",
                             out.dir.store, out.applied.index.value(), stored.value())),
        out);
  }
  MS_RETURN_IF_ERROR(FinishInstall(out, log));
  MS_RETURN_IF_ERROR(
      CheckLogFitsStore(log.compacted, log.entries, log.hard_state.commit, out.applied));
  return log;
}

// Substitutes an empty WAL that starts at the store's applied index for a damaged WAL. No file
// changes until the Raft core's first write, which happens only after the other members have formed
// a majority with a leader (raft/recovery.cc). Until then the operator can still fix a mistake that
// affects all members, such as a wrong file owner.
StatusOr<RecoveredLog> ReplaceLog(const BootContext& boot, const Status& damage, BootResult& out) {
  const Options& options = boot.options;
  MS_ASSIGN_OR_RETURN(LogSalvage plan, PlanLogSalvage(boot.env.files, out.dir, *out.backend));
  std::vector<MemberId> others = plan.members->Voters();
  const size_t quorum = others.size() / 2 + 1;
  std::erase(others, plan.kept.metadata.member);
  if (others.size() < quorum || boot.env.peers == nullptr || options.force_new_cluster ||
      options.force_vote) {
    return DataLoss(fmt::format(
        "{}. Check that {} is the right directory (--wal-dir), mounted and readable. If it is, "
        "restore "
        "a snapshot, or run `mainstayutl log repair --data-dir {}{}` to continue without the lost entries",
        Message(damage), out.dir.wal, options.data_dir,
        options.wal_dir.empty() ? "" : " --wal-dir " + options.wal_dir));
  }
  out.log_fault = plan.damage = Message(damage);
  plan.kept.entries = {};
  plan.kept.hard_state.commit = out.applied.index;
  RecoveredLog log;
  log.identity = plan.kept.metadata;
  log.hard_state = plan.kept.hard_state;
  log.compacted = out.applied;
  log.log = OpenAtFirstWrite([&files = boot.env.files, options, plan,
                              open_log = boot.open_log]() -> StatusOr<RecoveredLog> {
    MS_RETURN_IF_ERROR(RebuildLog(files, options, plan));
    return open_log(plan.wal_dir, std::nullopt, plan.kept.snapshot.id());
  });
  return log;
}

// Frees WAL space if the disk is nearly full, because opening the store and replaying the WAL both
// write files. A failure is only logged. The later steps report what is wrong with the WAL or the
// disk.
void ShrinkLogIfDiskIsFull(const BootContext& boot, BootResult& out) {
  FileSystem& files = boot.env.files;
  const Status space = CheckFreeSpace(files, out.dir.wal);
  if (space.ok()) {
    return;
  }
  MS_LOG(kWarn, "the disk is nearly full; freeing the parts of the WAL that are no longer needed")
      .Error(Message(space));
  const Index flushed = backend::KnownFlushedIndex(files, out.dir.store);
  if (const Status shrunk = ShrinkWal(files, boot.options, out.dir.wal, flushed); !shrunk.ok()) {
    MS_LOG(kWarn, "failed to free space in the WAL").Error(Message(shrunk));
  }
  out.release_log_at_start = flushed != Index(0);
}

StatusOr<RecoveredLog> OpenStoreAndLog(const BootContext& boot, BootResult& out) {
  if (out.dir.is_new) {  // Create the WAL before the store (invariant I1 in data_dir.h).
    MS_ASSIGN_OR_RETURN(RecoveredLog log, CreateLog(boot, out.dir));
    MS_RETURN_IF_ERROR(OpenBackend(boot, out));
    return log;
  }
  ShrinkLogIfDiskIsFull(boot, out);
  MS_RETURN_IF_ERROR(RecordStoreFault(OpenBackend(boot, out), out));
  StatusOr<RecoveredLog> log = RecoverLog(boot, out);
  if (absl::IsDataLoss(log.status()) && out.store_fault.empty() && boot.acts_on_damage &&
      !IsResourceShortage(Message(log.status()))) {
    return ReplaceLog(boot, log.status(), out);
  }
  return log;
}

void AdoptLog(RecoveredLog log, BootResult& out) {
  out.initial.hard_state = log.hard_state;
  // Everything that the store has applied was committed, even if the last update of the commit
  // index was not synced.
  out.initial.hard_state.commit = std::max(log.hard_state.commit, out.applied.index);
  out.initial.compacted = log.compacted.index == out.applied.index ? out.applied : log.compacted;
  out.initial.entries = std::move(log.entries);
  out.initial.applied = out.applied.index;
  out.forced_out = ForcedOut(out.initial.entries, log.hard_state.commit);
  out.release_log_at_start = out.release_log_at_start || log.has_surplus_segments;
  out.log = std::move(log.log);
}

// Loads the history file. A directory written by etcd or by an older version has none, so its
// history is inferred. `elected` is true if the WAL shows that a leader has ever been elected.
Status LoadHistory(const BootContext& boot, bool elected, BootResult& out) {
  FileSystem& files = boot.env.files;
  const std::shared_ptr<const membership::View> view = out.cluster->view();
  const auto stored = ReadHistory(files, out.dir.member);
  if (stored.ok() && stored->has_value()) {
    out.history = **stored;
    // Version 0.1.0 may have served from this directory without clearing `unused`.
    out.history.unused = out.history.unused && !elected;
    return absl::OkStatus();
  }
  if (!stored.ok()) {
    MS_ASSIGN_OR_RETURN(const auto known, LastKnownMembers(files, out.dir, *out.backend));
    if (known->members.size() < 2) {
      // There is no peer to supply the history ID, and generating a new ID could not be undone.
      return FailedPrecondition(fmt::format(
          "{}. Make {} readable, remove it to continue under a new history ID, or restore a "
          "snapshot",
          Message(stored.status()), out.dir.member + kHistoryFile));
    }
    MS_LOG(kWarn, "failed to read the history file; the history ID will come from a peer")
        .Error(Message(stored.status()));
  }
  out.history.history.origin = ReadOrigin(files, out.dir.member);
  const bool served = std::ranges::any_of(
      view->members, [](const auto& member) { return !member.second.client_urls.empty(); });
  if (elected || served || view->members.empty() || out.store->revision() == 1) {
    return absl::OkStatus();
  }
  // etcdutl, or an older mainstayutl, has just restored this directory.
  out.history.history.start = HistoryStart::kRestored;
  out.history.history.first_revision = out.store->revision();
  out.history.unused = true;
  return WriteHistory(files, out.dir.member, out.history);
}

// Starts a new history for --force-new-cluster. This must precede the entries that remove the other
// members, so that a crash cannot leave a forced cluster with the old history ID.
Status ForceNewHistory(const BootContext& boot, BootResult& out) {
  out.history = {{.id = boot.env.random.Next64() | 1,
                  .parent = out.history.history.id,
                  .start = HistoryStart::kForced,
                  .first_revision = out.store->revision(),
                  .origin = fmt::format("the store of member {:x}", out.self.value())}};
  return WriteHistory(boot.env.files, out.dir.member, out.history);
}

Status BootFromStore(const BootContext& boot, BootResult& out) {
  const Options& options = boot.options;
  MS_ASSIGN_OR_RETURN(RecoveredLog log, OpenStoreAndLog(boot, out));
  if (log.hard_state.term == Term(0) && log.compacted.index == Index(0) &&
      !out.dir.log_incomplete && out.log_fault.empty()) {
    if (const auto initial_members = InitialMembersOf(log, options); !initial_members.empty()) {
      MS_RETURN_IF_ERROR(WriteHistory(boot.env.files, out.dir.member, {BootstrappedHistory()}));
      MS_RETURN_IF_ERROR(WriteFirstEntries(log, FirstEntries(initial_members)));
    }
  }
  out.self = log.identity.member;
  MS_RETURN_IF_ERROR(RecordStoreFault(LoadState(boot, log, out), out));
  if (out.dir.fault_may_have_passed) {
    MS_LOG(kInfo, "the store was marked as faulty, but all its files are intact; using it again")
        .Str("path", out.dir.store)
        .Str("marked-because", out.dir.fault);
    MS_RETURN_IF_ERROR(UnmarkStoreFaulty(boot.env.files, out.dir.member));
  }
  if (out.log_fault.empty()) {
    MS_RETURN_IF_ERROR(ConfirmDataDir(boot.env.files, out.dir, log.identity));
  }
  MS_RETURN_IF_ERROR(LoadHistory(boot, log.hard_state.term > Term(1), out));
  if (options.force_new_cluster && !out.dir.is_new) {
    MS_RETURN_IF_ERROR(ForceNewHistory(boot, out));
    MS_RETURN_IF_ERROR(WriteLastMember(*out.cluster->view(), out.applied.index, options, log));
  } else if (out.cluster->view()->removed.contains(out.self)) {
    return RemovedFromCluster();
  }
  AdoptLog(std::move(log), out);
  return absl::OkStatus();
}

// Fails if the data directory is a copy of another member's. A member may be renamed, but if its
// flags have both the name and the peer URLs of a different member, two processes would share one
// member ID.
Status CheckNotCloned(const BootContext& boot, const BootResult& out) {
  const Options& options = boot.options;
  if (options.force_new_cluster || out.dir.is_new) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const auto known, LastKnownMembers(boot.env.files, out.dir, *out.backend));
  const membership::Member* const self = known->Find(out.self);
  for (const auto& [id, other] : known->members) {
    const auto is_other = [&other = other](const InitialMember& flags) {
      return flags.name == other.name && flags.peer_urls == other.peer_urls;
    };
    if (self != nullptr && self->name != options.name && other.name == options.name &&
        std::any_of(options.initial_cluster.begin(), options.initial_cluster.end(), is_other)) {
      return FailedPrecondition(fmt::format(
          "{} is the directory of member {} ({:x}), but the flags are those of member {} ({:x}); "
          "empty it and start with --initial-cluster-state existing",
          options.data_dir, self->name, out.self.value(), other.name, id.value()));
    }
  }
  return absl::OkStatus();
}

// Decides whether this member may vote, and which peers it dials until its store knows them.
Status DecideStanding(const BootContext& boot, BootResult& out) {
  if (out.dir.log_incomplete && (boot.options.force_vote || boot.options.force_new_cluster)) {
    MS_LOG(kWarn, "this member votes with an incomplete log; acknowledged writes may be lost");
    MS_RETURN_IF_ERROR(MarkLogComplete(boot.env.files, out.dir.member));
  } else if (out.dir.log_incomplete && out.log_fault.empty()) {
    out.log_fault = "the data directory was emptied, rolled back or repaired";
  }
  if (boot.options.join) {
    out.expected_peers = boot.options.join->members;
  } else if (!out.log_fault.empty() || out.dir.log_incomplete) {
    MS_ASSIGN_OR_RETURN(const auto known, LastKnownMembers(boot.env.files, out.dir, *out.backend));
    for (const auto& [id, member] : known->members) {
      out.expected_peers.push_back({id, member.peer_urls});
    }
  }
  return absl::OkStatus();
}

// Opens the WAL for a member that has no usable store. Only the entries after the commit index stay
// in memory, because the replacement store will contain the earlier entries.
StatusOr<RecoveredLog> OpenLogAtCommit(const std::string& dir, const LogOpener& open_log) {
  Index commit;
  {
    MS_ASSIGN_OR_RETURN(const RecoveredLog log,
                        open_log(dir, std::nullopt, {Term(0), Index(~uint64_t{0})}));
    commit = log.hard_state.commit;
  }
  MS_ASSIGN_OR_RETURN(RecoveredLog log, open_log(dir, std::nullopt, {Term(0), commit}));
  const auto behind = std::find_if(log.entries.begin(), log.entries.end(),
                                   [&](const raft::Entry& entry) { return entry.index > commit; });
  if (behind != log.entries.begin()) {
    log.compacted = std::prev(behind)->id();
    log.entries.erase(log.entries.begin(), behind);
  }
  if (log.compacted.index != commit) {
    return DataLoss("index " + std::to_string(commit.value()) +
                    " is committed but the WAL does not reach it");
  }
  return log;
}

// Boots with an empty placeholder in place of a faulty store. The Raft configuration stays unknown,
// so this member cannot lead, but a leader still reaches it. The fault is not marked on disk until
// a leader can supply another store (member/repair/store_repair.cc). Until then the operator can
// still fix a mistake that affects all members.
Status BootWithoutStore(const BootContext& boot, BootResult& out) {
  const auto& [options, env, open_log, acts_on_damage] = boot;
  out.cluster = std::make_unique<membership::Cluster>(
      membership::Cluster::Options{.learners_max = options.learners_max});
  const Status members = LoadMembersCopy(env.files, out.dir.member, out.cluster.get());
  if (IsTransientDiskError(Message(members))) {
    return members;
  }
  if (env.peers == nullptr || options.force_new_cluster || !members.ok() ||
      out.cluster->view()->members.size() < 2) {
    return DataLoss(fmt::format(
        "{}; no other member has the data: {}, or restore a snapshot into a new --data-dir",
        out.store_fault, StoreRepairAdvice(env.files, out.dir)));
  }
  StatusOr<RecoveredLog> opened = OpenLogAtCommit(out.dir.wal, open_log);
  if (absl::IsDataLoss(opened.status())) {
    return DataLoss(
        fmt::format("both the store and the WAL are damaged ({}; {}); if the other members are healthy, "
                    "move {} away and "
                    "start with --initial-cluster-state existing",
                    out.store_fault, Message(opened.status()), options.data_dir));
  }
  MS_ASSIGN_OR_RETURN(RecoveredLog log, std::move(opened));
  MS_RETURN_IF_ERROR(CheckIdentity(out.dir, out.dir.wal, log.identity));
  out.self = log.identity.member;
  out.cluster->SetClusterId(log.identity.cluster);
  if (out.cluster->view()->removed.contains(out.self)) {
    return RemovedFromCluster();
  }
  out.applied = log.compacted;
  out.backend = backend::NewMemoryBackend();
  MS_RETURN_IF_ERROR(out.backend->Write({}, {out.applied.index, out.applied.term}));
  MS_ASSIGN_OR_RETURN(out.store, mvcc::Store::Open(*out.backend, {}));
  out.users = std::make_unique<auth::Store>();
  MS_ASSIGN_OR_RETURN(out.lessor, LoadLessor(*out.backend, *out.store, options, env.metrics));
  out.alarms = std::make_unique<Alarms>(env.metrics);
  MS_RETURN_IF_ERROR(LoadHistory(boot, /*elected=*/true, out));
  AdoptLog(std::move(log), out);
  MS_LOG(kError, "the store is faulty: this member rejects clients until the store is replaced")
      .Hex("local-member-id", out.self.value())
      .Str("path", out.dir.store)
      .Error(out.store_fault);
  return absl::OkStatus();
}

StatusOr<BootResult> AttemptBoot(const BootContext& boot) {
  BootResult out;
  MS_ASSIGN_OR_RETURN(out.dir, OpenDataDir(boot.env.files, boot.options));
  out.was_initialized = !out.dir.is_new;
  out.store_fault = out.dir.fault_may_have_passed ? "" : out.dir.fault;
  if (out.store_fault.empty()) {
    const Status status = BootFromStore(boot, out);
    if (absl::IsResourceExhausted(status) && !CheckFreeSpace(boot.env.files, out.dir.member).ok()) {
      return ResourceExhausted(fmt::format(
          "{}; the disk is full: free some space outside {} or enlarge the disk, then start again",
          Message(status), out.dir.member));
    }
    if (out.store_fault.empty()) {
      MS_RETURN_IF_ERROR(status);
    }
  }
  if (IsResourceShortage(out.store_fault)) {
    return Internal(out.store_fault);
  }
  if (!out.store_fault.empty()) {
    if (!boot.acts_on_damage) {
      return DataLoss(out.store_fault);
    }
    BootResult again;
    again.dir = std::move(out.dir);
    again.was_initialized = out.was_initialized;
    again.store_fault = out.store_fault;
    out.store.reset();  // Destroy the store before the backend that it borrows.
    out = std::move(again);
    MS_RETURN_IF_ERROR(BootWithoutStore(boot, out));
  }
  MS_RETURN_IF_ERROR(CheckNotCloned(boot, out));
  MS_RETURN_IF_ERROR(DecideStanding(boot, out));
  MS_LOG(kInfo, out.was_initialized ? "restarting local member" : "starting local member")
      .Hex("cluster-id", out.cluster->view()->cluster_id.value())
      .Hex("local-member-id", out.self.value())
      .Unsigned("commit-index", out.initial.hard_state.commit.value());
  if (out.store_fault.empty()) {
    MS_LOG(kInfo, "kvstore restored").Num("current-rev", out.store->revision());
  }
  return out;
}

}  // namespace

// A disk read can transiently return wrong bytes, so damage is acted on only if a second attempt
// also finds it.
StatusOr<BootResult> Boot(const Options& options,
                          const Environment& env,
                          const LogOpener& open_log) {
  StatusOr<BootResult> first = AttemptBoot({options, env, open_log, /*acts_on_damage=*/false});
  if (!absl::IsDataLoss(first.status())) {
    return first;
  }
  MS_LOG(kWarn, "the data directory seems to be damaged; reading it again")
      .Error(Message(first.status()));
  return AttemptBoot({options, env, open_log, /*acts_on_damage=*/true});
}

}  // namespace mainstay::server
