// boot.h has the idea and the invariants. Read this file from Boot(), at its end.
//
// These fields of RecoveredLog, which is the opened WAL, occur throughout:
//   compacted    The entry just before the first of `entries`.
//   stored       The index of the newest snapshot record. The store was once durable up to there.
//   unloaded_to  The `entries` up to this index were loaded without their data, to save memory.

#include "member/datadir/boot.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "member/datadir/export_mark.h"
#include "member/datadir/first_entries.h"
#include "member/datadir/live_copy.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/non_key_state.h"
#include "member/request/request_kinds.h"
#include "member/state/removal.h"
#include "raft/codec.h"
#include "raft/conf_change.h"
#include "store/membership/member.h"

namespace mainstay::member {
namespace {

// Returns the initial members of the new cluster that this member must bootstrap, or an empty list
// if the member joins a running cluster. The WAL (`log`) is still empty in both cases, so its
// member ID and cluster ID decide. Only a bootstrapping member has the IDs that the flags yield.
std::vector<membership::Member> InitialMembersOf(const RecoveredLog& log, const Options& options) {
  StatusOr<NewMember> who = NewMemberFrom(options);
  if (!who.ok() || who->ids.member != log.identity.member ||
      who->ids.cluster != log.identity.cluster) {
    return {};
  }
  return std::move(who->initial_members);
}

// Completes a snapshot installation that a crash interrupted. An installation has two steps: the
// snapshot becomes the current store, and then the WAL's old entries are discarded. If only the
// first step happened, this function performs the second. See docs/dev/on-disk-format.md.
Status FinishInstall(const BootResult& out, RecoveredLog& log) {
  // PredatesInstall() is true if the store is exactly as a snapshot left it, and the WAL has not
  // committed that index. Any other mismatch is damage, which a restart of the WAL would hide. If
  // the WAL already fits the store, it needs no restart. Its later entries must then be kept,
  // because this member may have acknowledged them.
  if (!PredatesInstall(out.dir, out.applied, log.compacted.index, log.hard_state.commit) ||
      CheckLogFitsStore(log.compacted, log.entries, Index(0), out.applied).ok()) {
    return absl::OkStatus();
  }
  MS_LOG(kInfo, "finishing the installation of a snapshot")
      .Unsigned("snapshot-index", out.applied.index.value())
      .Unsigned("snapshot-term", out.applied.term.value());
  // Raft requires the current term to be at least that of the last entry. The recorded vote belongs
  // to the older term, so it is cleared.
  if (log.hard_state.term < out.applied.term) {
    log.hard_state = {out.applied.term, raft::kNoMember, Index(0)};
  }
  log.hard_state.commit = out.applied.index;
  log.entries.clear();
  log.compacted = out.applied;
  return log.log->Restart({out.initial.conf_state, out.applied.index, out.applied.term},
                          log.hard_state);
}

// The inputs to one attempt at loading the data directory. Boot() makes up to three attempts.
struct BootContext {
  const Options& options;
  const Environment& env;
  const LogOpener& open_log;
  const ForceCheck& may_force;
  // If true, damage to the store or the WAL starts a repair. If false, damage only returns an
  // error. Boot() first tries with false, because apparent damage may be a transient read error
  // that a second attempt does not see.
  bool acts_on_damage;
};

// Copies `status` to `out.store_fault` if the error means that the store is damaged or unreadable.
// Other errors, such as a full disk, are not copied, because a new store would not cure them.
// Returns `status` unchanged.
Status RecordStoreFault(Status status, BootResult& out) {
  if (absl::IsDataLoss(status) || absl::IsInternal(status)) {
    out.store_fault = status;
  }
  return status;
}

Status OpenBackend(const BootContext& boot, BootResult& out) {
  MS_ASSIGN_OR_RETURN(out.backend, boot.env.open_backend(out.dir.store));
  out.applied = {out.backend->applied().term, out.backend->applied().index};
  MS_ASSIGN_OR_RETURN(out.initial.conf_state, LoadConfState(*out.backend));
  return absl::OkStatus();
}

// Returns the index of the last compaction request among `entries`, or 0. Until that request is
// applied, a corrupt value does not make the store faulty, because the compaction may delete it.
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

// Checks that the store and the WAL belong together. The store records the checksum of its last
// applied entry, and the WAL's copy of that entry must have the same checksum. Comparing only the
// index and term would not be enough. If a data directory is copied and both copies are run, they
// can log different requests at the same index and term. Sets `out.last_request` to that entry.
Status CheckStoreWasAppliedFromLog(const RecoveredLog& log, BootResult& out) {
  MS_ASSIGN_OR_RETURN(const std::optional<backend::EntryChecksum> last, out.backend->LastEntry());
  // The checksum may be absent, and the empty log that stands in for a damaged WAL cannot be read.
  if (!last || !out.log_fault.ok()) {
    return absl::OkStatus();
  }
  // Read the WAL's copy of the store's last applied entry, and compare the checksums. The WAL may
  // rightly have dropped that entry, so a failed read proves nothing.
  const auto entries = log.log->Read(last->index, last->index.Next(), 0);
  if (!entries.ok()) {
    return absl::OkStatus();
  }
  if (Crc32c(entries->front().data.view()) == last->crc) {
    out.last_request = MarkOf(entries->front()).value_or(RequestMark());
    return absl::OkStatus();
  }
  return DataLoss(fmt::format(
      "the store in {} has applied an entry {} that differs from the WAL in {}; one of the two is "
      "from a copy of the data directory",
      out.dir.store, last->index.value(), out.dir.wal));
}

Status LoadNonKeyState(const BootContext& boot, ClusterId cluster, BootResult& out) {
  MS_ASSIGN_OR_RETURN(auth::View users, LoadUsers(*out.backend));
  out.users = std::make_unique<auth::Store>(std::move(users));
  MS_ASSIGN_OR_RETURN(out.cluster, LoadCluster(*out.backend, cluster, boot.options));
  MS_ASSIGN_OR_RETURN(out.lessor, LoadLessor(*out.backend, boot.options, boot.env.metrics));
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> alarms, LoadAlarmKeys(*out.backend));
  out.alarms = std::make_unique<Alarms>(boot.env.metrics);
  for (const std::string& key : alarms) {
    MS_RETURN_IF_ERROR(out.alarms->Load(key));
  }
  return absl::OkStatus();
}

Status LoadState(const BootContext& boot, const RecoveredLog& log, BootResult& out) {
  MS_RETURN_IF_ERROR(CheckStoreWasAppliedFromLog(log, out));
  const std::string index_checkpoint = out.dir.store + kIndexCheckpointFile;
  if (out.dir.fault_may_have_passed) {
    // Delete the index checkpoint, so that the index is rebuilt from the backend. The store was
    // marked as faulty earlier, and the checkpoint may be damaged too. Open() below verifies the
    // store's other files, but not the checkpoint.
    MS_RETURN_IF_ERROR(boot.env.files.RemoveTree(index_checkpoint));
  }
  mvcc::Store::Options options = StoreOptionsOf(boot.options, boot.env.files, index_checkpoint);
  // An entry whose data was not loaded counts as a possible compaction. Otherwise a corrupt value
  // that the replay is about to delete could get the whole store replaced.
  options.last_compaction_entry = std::max(LastCompactionEntry(log.entries), log.unloaded_to);
  // The caller removes the store's marker next, so the verification must have finished by then.
  // It must also be able to find whatever has made the store faulty.
  if (out.dir.fault_may_have_passed) {
    options.check_files_synchronously = true;
    options.value_check = backend::ValueCheck::kEveryRecord;
  }
  MS_ASSIGN_OR_RETURN(out.store, mvcc::Store::Open(*out.backend, options));
  return LoadNonKeyState(boot, log.identity.cluster, out);
}

// Returns a random ID. It is never 0, which stands for a member without a directory ID, such as
// etcd.
raft::DirectoryId NewDirectoryId(const BootContext& boot) {
  return boot.env.random.Next64() | 1;
}

// Creates the WAL of a new member. The WAL comes last in this function, because its existence makes
// the directory count as a member's. After a crash before that, the next startup repeats all steps.
StatusOr<RecoveredLog> CreateLog(const BootContext& boot, DataDir& dir) {
  MS_CHECK(dir.is_new);
  MS_ASSIGN_OR_RETURN(NewMember who, NewMemberFrom(boot.options));
  // If the cluster has seen this member serve, the member has forgotten what it acknowledged (I1).
  if (boot.options.join && boot.options.join->served_before) {
    MS_RETURN_IF_ERROR(MarkLogIncomplete(boot.env.files, dir.member, "the directory was emptied"));
    dir.log_incomplete = true;
  }
  MS_ASSIGN_OR_RETURN(const bool has_lineage,
                      CheckExists(boot.env.files, dir.member + kLineageFile));
  if (has_lineage) {
    // Reset the lineage file that an earlier member left in this otherwise empty directory. The
    // file identifies the old cluster's data, and the new member must not inherit that identity.
    MS_RETURN_IF_ERROR(WriteLineage(boot.env.files, dir.member, {}));
  }
  // Replace any old directory ID too. With it, the empty directory would keep the old one's place.
  MS_RETURN_IF_ERROR(WriteDirectoryId(boot.env.files, dir.member, NewDirectoryId(boot)));
  // The same flags always yield the same member ID and cluster ID. The random instance tells this
  // directory's files from those of an earlier directory of the same member.
  who.ids.instance = boot.env.random.Next64();
  return boot.open_log(dir.wal, who.ids, {});
}

// Opens the existing WAL and checks it against the store. Returns DataLoss if either is damaged. If
// the damage is in the store, this function also sets `out.store_fault`.
StatusOr<RecoveredLog> RecoverLog(const BootContext& boot, BootResult& out) {
  MS_ASSIGN_OR_RETURN(RecoveredLog log, boot.open_log(out.dir.wal, std::nullopt, out.applied));
  // A wrong --wal-dir could otherwise make this member run with another member's log and votes.
  MS_RETURN_IF_ERROR(CheckIdentity(out.dir, out.dir.wal, log.identity));
  // Treat the store as faulty if its applied index is lower than one that it reached earlier. The
  // store has then lost data, and replaying the WAL may not bring that data back. For example, data
  // that was restored from a snapshot was never in the WAL. Two indexes show how far it has been:
  // `installed`, at which it arrived from a peer, and `log.stored`, the WAL's record of a flush.
  //
  // That record may be about an earlier store. If a repair replaces a store at index 900 by a
  // peer's at 800, the new one must not count as faulty too. So only `installed` counts, as long as
  // the WAL has the entries that follow the store.
  const Index installed = out.dir.installed.value_or(raft::EntryId()).index;
  const bool log_continues = installed != Index(0) && log.compacted.index <= out.applied.index;
  if (const Index stored = log_continues ? installed : std::max(log.stored, installed);
      out.applied.index < stored) {
    return RecordStoreFault(
        DataLoss(fmt::format("the store in {} is at index {}, but has been at {} before",
                             out.dir.store, out.applied.index.value(), stored.value())),
        out);
  }
  MS_RETURN_IF_ERROR(FinishInstall(out, log));
  // The WAL must continue the store without a gap and reach the commit index, or committed entries
  // are missing. An interrupted installation would fail this check, so it was finished first.
  MS_RETURN_IF_ERROR(
      CheckLogFitsStore(log.compacted, log.entries, log.hard_state.commit, out.applied));
  return log;
}

// Returns an empty Raft log in place of a damaged WAL, so that the member can still start. The
// empty log begins after the store's applied index.
//
// The damaged files stay on disk until Raft first writes to the log, which happens only after the
// other members have elected a leader. Suppose that a mistake, such as a wrong
// file owner, makes every member's WAL unreadable. Then no leader is elected and no WAL is
// replaced, so the operator can still fix the mistake.
StatusOr<RecoveredLog> ReplaceLog(const BootContext& boot, const Status& damage, BootResult& out) {
  const Options& options = boot.options;
  MS_ASSIGN_OR_RETURN(LogSalvage plan, PlanLogSalvage(boot.env.files, out.dir, *out.backend));
  // Without a leader that can resend the lost entries, only the operator may give them up. A sole
  // voter has no such leader, and --force-new-cluster is about to remove all that could be one.
  const bool no_peer_can_repair = !plan.has_other_voters || options.force_new_cluster;
  if (no_peer_can_repair && IsLiveCopy(boot.env.files, plan)) {
    // The directory was copied while its member ran (live_copy.h), so its WAL merely ends early.
    // The operator has chosen to go back to that copy, as kubeadm's rollback does.
    WarnOfLiveCopy(plan);
    MS_RETURN_IF_ERROR(RebuildLog(boot.env.files, options, plan));
    // RebuildLog() has written log.incomplete in this case, which ApplyIncompleteMarker() must see.
    out.dir.log_incomplete = out.dir.log_incomplete || plan.has_other_voters;
    return RecoverLog(boot, out);
  }
  if (no_peer_can_repair) {
    const char* const from_peers =
        plan.has_other_voters ? "start the other voters and remove --force-new-cluster, " : "";
    return Annotate(absl::StatusCode::kDataLoss, damage, "",
                    fmt::format(". Check that {} is the right directory (--wal-dir), mounted and "
                                "readable. If it is, {}restore a snapshot, or run `mainstayutl log "
                                "repair --data-dir {}{}` to continue without the lost entries",
                                out.dir.wal, from_peers, options.data_dir,
                                options.wal_dir.empty() ? "" : " --wal-dir " + options.wal_dir));
  }
  // The leader resends everything after the store, so only the term and the vote are kept. The new
  // directory ID reaches the disk together with the new WAL, so that this startup changes neither
  // (I3).
  out.log_fault = damage;
  out.directory = NewDirectoryId(boot);
  plan.damage = Message(damage);
  plan.kept.entries = {};
  plan.kept.hard_state.commit = out.applied.index;
  RecoveredLog log;
  log.identity = plan.kept.metadata;
  log.hard_state = plan.kept.hard_state;
  log.compacted = out.applied;
  log.log = OpenAtFirstWrite([&files = boot.env.files, options, plan, id = out.directory,
                              open_log = boot.open_log]() -> StatusOr<RecoveredLog> {
    MS_RETURN_IF_ERROR(RebuildLog(files, options, plan));
    MS_RETURN_IF_ERROR(WriteDirectoryId(files, plan.member_dir, id));
    // This startup has skipped ConfirmDataDir(), which would have raised the format.
    MS_RETURN_IF_ERROR(WriteMemberId(files, plan.member_dir, plan.kept.metadata));
    return open_log(plan.wal_dir, std::nullopt, plan.kept.snapshot.id());
  });
  return log;
}

// Frees unneeded parts of the WAL if the disk is nearly full. Startup needs free space, because
// opening the store and replaying the WAL both write files. A failure here is only logged, because
// the later steps of startup report any real problem with the WAL or the disk.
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
  // If nothing is known to be flushed, the whole WAL is still needed.
  out.release_log_at_start = flushed != Index(0);
}

StatusOr<RecoveredLog> OpenStoreAndLog(const BootContext& boot, BootResult& out) {
  if (out.dir.is_new) {
    // Create the WAL before the store. After a crash, a store without a WAL would look like a
    // member that has lost its WAL.
    MS_ASSIGN_OR_RETURN(RecoveredLog log, CreateLog(boot, out.dir));
    MS_RETURN_IF_ERROR(OpenBackend(boot, out));
    return log;
  }
  ShrinkLogIfDiskIsFull(boot, out);
  MS_RETURN_IF_ERROR(RecordStoreFault(OpenBackend(boot, out), out));
  StatusOr<RecoveredLog> log = RecoverLog(boot, out);
  // RecoverLog() also reports DataLoss for a store that is too old, and the WAL is then intact. A
  // shortage of memory or file descriptors says nothing about the files.
  const bool log_is_damaged = absl::IsDataLoss(log.status()) && out.store_fault.ok() &&
                              CauseOf(log.status()) != Cause::kShortage;
  if (log_is_damaged && boot.acts_on_damage) {
    return ReplaceLog(boot, log.status(), out);
  }
  return log;
}

void AdoptLog(RecoveredLog log, BootResult& out) {
  out.initial.hard_state = log.hard_state;
  // Raise the commit index to the store's applied index, since only committed entries are applied.
  // The commit index in the WAL can be lower, because the WAL is not synced when only that index
  // changes.
  out.initial.hard_state.commit = std::max(log.hard_state.commit, out.applied.index);
  // The WAL may not know the term of the entry before its start. The store does, if that is its
  // last applied entry.
  out.initial.compacted = log.compacted.index == out.applied.index ? out.applied : log.compacted;
  out.initial.entries = std::move(log.entries);
  out.initial.applied = out.applied.index;
  out.initial.unloaded_to = log.unloaded_to;
  // The members that --force-new-cluster has removed must be refused even before the removals are
  // applied (see BootResult::forced_out).
  out.forced_out = ForcedOut(out.initial.entries, log.hard_state.commit);
  out.release_log_at_start = out.release_log_at_start || log.has_surplus_segments;
  out.log = std::move(log.log);
}

// Loads the lineage file into `out.lineage`. etcd writes no such file.
// If the file is absent, its contents are inferred from the store.
//
// `elected` is true if the WAL shows that a leader has ever been elected.
Status LoadLineage(const BootContext& boot, bool elected, BootResult& out) {
  FileSystem& files = boot.env.files;
  const std::shared_ptr<const membership::View> view = out.cluster->view();
  // A member publishes its client URLs before it serves clients, and a restore clears them.
  const bool served = std::ranges::any_of(
      view->members, [](const auto& member) { return !member.second.client_urls.empty(); });
  const auto stored = ReadLineage(files, out.dir.member);
  if (stored.ok() && stored->has_value()) {
    out.lineage = **stored;
    // `unused` says that this restored member has not served yet. It is stale if a crash came after
    // the store was flushed but before the file was rewritten. Peers that have seen this member
    // serve would then refuse it. `first_peers` lists the peers that are trusted until the member
    // list shows who has served. It shows that already, so the set is empty. An election alone must
    // not clear the flag, because nothing else would detect a peer that was not restored.
    if (out.lineage.unused && served) {
      out.lineage.unused = false;
      out.lineage.first_peers.emplace();
    }
    return absl::OkStatus();
  }
  if (!stored.ok()) {
    // The store's member list may be out of date. LastKnownMembers() prefers the file members.copy.
    MS_ASSIGN_OR_RETURN(const auto known, LastKnownMembers(files, out.dir, *out.backend));
    if (known->members.size() < 2) {
      // The lineage file is unreadable. A single-member cluster has no peer that could supply the
      // ID. Refuse to start, so that the operator can make the file readable again. Generating a
      // new ID would overwrite the old one for good.
      return Annotate(absl::StatusCode::kFailedPrecondition, stored.status(), "",
                      fmt::format(". Make {} readable, remove it to continue under a new lineage "
                                  "ID, or restore a snapshot",
                                  out.dir.member + kLineageFile));
    }
    MS_LOG(kWarn, "failed to read the lineage file; the lineage ID will come from a peer")
        .Error(Message(stored.status()));
  }
  const bool has_run = elected || served;
  // Revision 1 is that of an empty store. A new or joining member has no members or no data yet,
  // and must not be recorded as restored.
  const bool has_data = !view->members.empty() && out.store->revision() != 1;
  if (has_run || !has_data) {
    return absl::OkStatus();
  }
  // The store has data, but no leader was ever elected and no member has published client URLs. So
  // the directory was just restored from a snapshot. Record the restore in the lineage file,
  // because etcdutl does not write that file.
  out.lineage.lineage.start = LineageStart::kRestored;
  out.lineage.lineage.first_revision = out.store->revision();
  out.lineage.unused = true;
  return WriteLineage(files, out.dir.member, out.lineage);
}

// Gives the data directory a new lineage ID for --force-new-cluster. Call this function before
// writing the Raft entries that remove the other members. Otherwise a crash between the two steps
// would leave the new cluster with the old ID.
Status ForceNewLineage(const BootContext& boot, BootResult& out) {
  Lineage lineage = SuccessorOf(out.lineage.lineage, LineageStart::kForced);
  // The lowest bit is set because an ID of 0 means that the ID is unknown.
  lineage.id = boot.env.random.Next64() | 1;
  lineage.first_revision = out.store->revision();
  lineage.origin = ForcedOrigin(out.self);
  lineage.began_at = boot.env.clock.WallNow();
  const std::shared_ptr<const membership::View> view = out.cluster->view();
  for (const auto& [id, member] : view->members) {
    lineage.AddFormerMember(id.value());
  }
  out.lineage = {.lineage = std::move(lineage)};
  return WriteLineage(boot.env.files, out.dir.member, out.lineage);
}

// Asks whether --force-new-cluster may go ahead, which it may not while the other members have a
// quorum. The store can lack the newest members, so the check also gets those that the WAL names.
Status CheckForce(const BootContext& boot, const RecoveredLog& log, const BootResult& out) {
  membership::View cluster = *out.cluster->view();
  for (const membership::Member& member : MembersNamedIn(log.entries)) {
    cluster.members[member.id] = member;
  }
  return boot.may_force(out.self, cluster);
}

Status BootFromStore(const BootContext& boot, BootResult& out) {
  const Options& options = boot.options;
  MS_ASSIGN_OR_RETURN(RecoveredLog log, OpenStoreAndLog(boot, out));
  // The WAL decides about a bootstrap, and `is_new` does not, so that a first startup that crashed
  // before its first entries is completed. A member that has lost its WAL can have a blank log and
  // the flags of an initial member too. Its cluster exists already, so it waits for the leader
  // (I1).
  const bool log_is_blank = log.hard_state.term == Term(0) && log.compacted.index == Index(0);
  const bool has_lost_entries = out.dir.log_incomplete || !out.log_fault.ok();
  if (log_is_blank && !has_lost_entries) {
    if (const auto initial_members = InitialMembersOf(log, options); !initial_members.empty()) {
      // The lineage comes first. Once the entries exist, the next startup would skip this step.
      MS_RETURN_IF_ERROR(WriteLineage(boot.env.files, out.dir.member, {BootstrappedLineage()}));
      MS_RETURN_IF_ERROR(WriteFirstEntries(log, FirstEntries(initial_members)));
    }
  }
  out.self = log.identity.member;
  MS_RETURN_IF_ERROR(RecordStoreFault(LoadState(boot, log, out), out));
  if (out.dir.fault_may_have_passed) {
    MS_LOG(kInfo, "the store was marked as faulty, but all its files are intact; using it again")
        .Str("path", out.dir.store)
        .Str("marked-because", Message(out.dir.fault));
    MS_RETURN_IF_ERROR(UnmarkStoreFaulty(boot.env.files, out.dir.member));
  }
  // ConfirmDataDir() deletes old stores. That is safe only if the WAL has shown that the current
  // store is the right one.
  if (out.log_fault.ok()) {
    MS_RETURN_IF_ERROR(ConfirmDataDir(boot.env.files, out.dir, log.identity));
    // The fingerprint tells this directory from a copy (live_copy.h). Without it, a later loss of
    // WAL entries here could be excused as the effect of copying.
    RecordFingerprint(boot.env.files, out.dir.member);
  }
  // The entries of a bootstrap or a restore have term 1, and every leader appends one of its own.
  const Term last_term = log.entries.empty() ? out.applied.term : log.entries.back().term;
  MS_RETURN_IF_ERROR(LoadLineage(boot, /*elected=*/last_term > Term(1), out));
  // A member that was just restored alone has nobody to remove. Forcing it would clear `unused`,
  // and the member would then skip the checks that keep a restore from splitting a running cluster.
  // A new directory has no cluster to leave.
  const bool restored_alone = out.lineage.unused && out.cluster->view()->members.size() == 1;
  if (options.force_new_cluster && !out.dir.is_new && !restored_alone) {
    // Both checks precede the first write, so that a refusal leaves the cluster's identity intact.
    // A member that was removed cannot become a voter again, so it cannot begin a cluster either.
    MS_RETURN_IF_ERROR(CheckForce(boot, log, out));
    MS_RETURN_IF_ERROR(CheckNotRemoved(*out.cluster->view(), log));
    MS_RETURN_IF_ERROR(ForceNewLineage(boot, out));
    // This commits the whole WAL, because the old leader may have acknowledged any of its entries.
    // It then appends the removals of all other members.
    MS_RETURN_IF_ERROR(WriteLastMember(*out.cluster->view(), options, out.dir.log_incomplete, log));
  } else if (out.cluster->view()->removed.contains(out.self)) {
    // Its peers refuse a removed member, so it could only serve ever older data.
    return RemovedFromCluster();
  }
  AdoptLog(std::move(log), out);
  return absl::OkStatus();
}

// Fails if the data directory was copied from another member, because two processes would then
// share one member ID. The directory counts as a copy if --name and the peer URLs in
// --initial-cluster match a member other than the directory's owner. A new --name alone is allowed,
// since a member may be renamed. So is --force-new-cluster on a copy, because the member then
// leaves the original's cluster.
Status CheckNotCloned(const BootContext& boot, const BootResult& out) {
  const Options& options = boot.options;
  if (options.force_new_cluster || out.dir.is_new) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const auto known, LastKnownMembers(boot.env.files, out.dir, *out.backend));
  const membership::Member* const self = known->Find(out.self);
  for (const auto& entry : known->members) {
    const membership::Member& other = entry.second;
    const auto is_other = [&other](const InitialMember& flags) {
      return flags.name == other.name && flags.peer_urls == other.peer_urls;
    };
    if (self != nullptr && self->name != options.name && other.name == options.name &&
        std::any_of(options.initial_cluster.begin(), options.initial_cluster.end(), is_other)) {
      return FailedPrecondition(fmt::format(
          "{} is the directory of member {} ({:x}), but the flags are those of member {} ({:x}); "
          "move it aside and start with --initial-cluster-state existing",
          options.data_dir, self->name, out.self.value(), other.name, entry.first.value()));
    }
  }
  return absl::OkStatus();
}

// Returns the directory ID that the store and the WAL last record for this member, or 0.
raft::DirectoryId RecordedDirectoryId(const BootResult& out) {
  raft::Places places = out.initial.conf_state.places;
  for (const raft::Entry& entry : out.initial.entries) {
    if (entry.is_conf_change() && entry.index > out.applied.index) {
      // The applier reports a malformed entry.
      const raft::ConfChange change = raft::DecodeChangeOf(entry).value_or(raft::ConfChange());
      places = raft::PlacesOf(change).value_or(places);
    }
  }
  return places.members[out.self].directory;
}

// Sets `out.directory`, unless ReplaceLog() has done so. A directory that has lost entries gets a
// new ID (I2). The other members then stop counting on the votes and acknowledgments that it has
// forgotten.
Status LoadDirectoryId(const BootContext& boot, BootResult& out) {
  if (out.directory != 0) {
    return absl::OkStatus();
  }
  if (!out.dir.log_incomplete) {
    const auto stored = ReadDirectoryId(boot.env.files, out.dir.member);
    if (stored.ok() && *stored != 0) {
      out.directory = *stored;
      return absl::OkStatus();
    }
    // If the store is unreadable too, the cause may be a mistake that affects all members, such as
    // a wrong file owner. Fail, because new IDs on all members would leave no quorum that counts.
    if (!stored.ok() && !out.store_fault.ok()) {
      return stored.status();
    }
    // Only directory.id is lost, and no vote or entry. The member keeps its place by taking the ID
    // that the Raft configuration records for it.
    out.directory = RecordedDirectoryId(out);
  }
  out.directory = out.directory != 0 ? out.directory : NewDirectoryId(boot);
  return WriteDirectoryId(boot.env.files, out.dir.member, out.directory);
}

// Sets `out.log_fault` if a marker file says that the WAL has lost entries. That field keeps the
// member from voting.
//
// --force-new-cluster removes the marker instead. The member is about to be the only voter, so it
// would wait forever for a leader to catch up with.
Status ApplyIncompleteMarker(const BootContext& boot, BootResult& out) {
  if (out.dir.log_incomplete && boot.options.force_new_cluster) {
    MS_LOG(kWarn, "forcing a cluster from an incomplete log; acknowledged writes may be lost");
    MS_RETURN_IF_ERROR(MarkLogComplete(boot.env.files, out.dir.member));
  } else if (out.dir.log_incomplete && out.log_fault.ok()) {
    out.log_fault = DataLoss("the data directory was emptied, rolled back or repaired");
  }
  return absl::OkStatus();
}

// Fills `out.expected_peers`. Peers begin to dial before the applier has replayed the WAL, so the
// store's own member list may be empty or out of date when they do.
Status FindExpectedPeers(const BootContext& boot, BootResult& out) {
  // A joining member has no entries yet, and knows only the list that the cluster gave it.
  if (boot.options.join) {
    out.expected_peers = boot.options.join->members;
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const auto known, LastKnownMembers(boot.env.files, out.dir, *out.backend));
  for (const auto& [id, member] : known->members) {
    out.expected_peers.push_back({id, member.peer_urls});
  }
  // The WAL may hold both the addition and the removal of a member. The replay would then dial that
  // member for a moment, although its address may have a new owner.
  out.forced_out.insert(out.forced_out.end(), known->removed.begin(), known->removed.end());
  // A new cluster has applied nothing yet, so only its first entries name the members.
  if (known->members.empty()) {
    for (const membership::Member& member : InitialMembersIn(out.initial.entries)) {
      out.expected_peers.push_back({member.id, member.peer_urls});
    }
  }
  return absl::OkStatus();
}

// Opens the WAL for a member that has no usable store. It reads from the oldest entry, so that the
// member can continue from the store of a peer that lags behind. If an old segment is damaged, it
// reads from the commit index instead.
StatusOr<RecoveredLog> OpenLogWithoutStore(const std::string& dir, const LogOpener& open_log) {
  if (StatusOr<RecoveredLog> whole = open_log(dir, std::nullopt, {});
      !absl::IsDataLoss(whole.status())) {
    return whole;
  }
  // The highest index reads only the end of the WAL, which yields the commit index.
  MS_ASSIGN_OR_RETURN(RecoveredLog end, open_log(dir, std::nullopt, {Term(0), Index(UINT64_MAX)}));
  end.log.reset();
  return open_log(dir, std::nullopt, {Term(0), end.hard_state.commit});
}

// Advances `log.compacted` to the oldest entry by which a peer's store can be recognized. Term 0 is
// unknown, and the entries of term 1 are the same after a restore and in a new, empty cluster. A
// store that matched only such an entry could therefore hold other data. Uncommitted entries are
// not skipped, because a leader may replace them.
void SkipToElectedTerm(RecoveredLog& log) {
  auto next = log.entries.begin();
  while (next != log.entries.end() && next->index <= log.hard_state.commit &&
         log.compacted.term <= Term(1)) {
    log.compacted = (next++)->id();
  }
  log.entries.erase(log.entries.begin(), next);
}

// Makes a new, empty store current, into which the next startup replays the whole WAL.
Status ResetStore(const Environment& env, const std::string& member_dir) {
  MS_ASSIGN_OR_RETURN(const std::string dir, NewStoreDir(env.files, member_dir, Index(0)));
  MS_RETURN_IF_ERROR(env.open_backend(dir).status());
  MS_RETURN_IF_ERROR(env.files.SyncDir(member_dir));
  return SetCurrentStore(env.files, member_dir, dir, {});
}

// Returns the error for a member that can use neither its store nor its WAL. It advises giving up
// the directory only if both are damaged. After a failed system call, a later startup may find one
// of the two intact, and then repairs the other.
Status BothUnusable(const Options& options, const Status& store, const Status& log) {
  // A Cause other than kNone means that a system call failed, so the file's content may be intact.
  const Cause cause =
      CauseOf(IsTransientDiskError(log) || CauseOf(store) == Cause::kNone ? log : store);
  const std::string errors = fmt::format("{}; {}", Message(store), Message(log));
  if (cause != Cause::kNone) {
    return WithCause(DataLoss(fmt::format("neither the store nor the WAL can be read ({}); keep "
                                          "{}, and start again once its files are readable",
                                          errors, options.data_dir)),
                     cause);
  }
  return DataLoss(
      fmt::format("both the store and the WAL are damaged ({}); if the other members are healthy, "
                  "move {} away and start with --initial-cluster-state existing",
                  errors, options.data_dir));
}

// Starts a member whose store is unusable, with an empty in-memory store as a placeholder. The
// member cannot become the leader, because it does not know the Raft configuration. It still
// receives the leader's messages.
//
// The store is not marked as faulty on disk yet, because a marked store may later be truncated or
// deleted. StoreRepair marks it once a peer can supply a new store. Suppose that a mistake, such
// as a wrong file owner, makes every member's store unreadable. Then no peer offers one and no
// store is marked, so the operator can still fix the mistake.
Status BootWithoutStore(const BootContext& boot, BootResult& out) {
  const auto& [options, env, open_log, may_force, acts_on_damage] = boot;
  out.cluster = std::make_unique<membership::Cluster>(
      membership::Cluster::Options{.learners_max = options.learners_max});
  // members.copy is a spare member list outside the store, so that this member can find its peers.
  const Status members = LoadMembersCopy(env.files, out.dir.member, out.cluster.get());
  // The file may be readable at the next start. The advice below would give up data too early.
  if (IsTransientDiskError(members)) {
    return members;
  }
  // Only a peer can supply a store. Without one, or if --force-new-cluster is to remove them all,
  // the member would wait forever.
  const bool knows_a_peer = members.ok() && out.cluster->view()->members.size() >= 2;
  if (options.force_new_cluster || !knows_a_peer) {
    if (CauseOf(out.store_fault) == Cause::kAccessDenied) {
      return out.store_fault;  // The data is intact, so a restore would only lose writes.
    }
    return Annotate(
        absl::StatusCode::kDataLoss, out.store_fault, "",
        fmt::format(
            "; no other member has the data: {}, or restore a snapshot into a new --data-dir",
            StoreRepairAdvice(env.files, out.dir)));
  }
  StatusOr<RecoveredLog> opened = OpenLogWithoutStore(out.dir.wal, open_log);
  // With a store, CheckLogFitsStore() would detect that the WAL has lost its end.
  if (opened.ok() && opened->compacted.index + opened->entries.size() < opened->hard_state.commit) {
    opened = DataLoss(fmt::format("index {} is committed but the WAL does not reach it",
                                  opened->hard_state.commit.value()));
  }
  if (absl::IsDataLoss(opened.status())) {
    return BothUnusable(options, out.store_fault, opened.status());
  }
  MS_ASSIGN_OR_RETURN(RecoveredLog log, std::move(opened));
  MS_RETURN_IF_ERROR(CheckIdentity(out.dir, out.dir.wal, log.identity));
  out.self = log.identity.member;
  out.cluster->SetClusterId(log.identity.cluster);
  if (out.cluster->view()->removed.contains(out.self)) {
    return RemovedFromCluster();
  }
  // A replay can rebuild the store only if the WAL reaches back to index 1 and has no snapshot
  // record. Such a record may stand for restored data, which was never in the WAL.
  if (log.compacted.index == Index(0) && log.stored == Index(0)) {
    out.reset_store = std::bind_front(ResetStore, boot.env, out.dir.member);
  }
  SkipToElectedTerm(log);
  out.applied = log.compacted;
  out.backend = backend::NewMemoryBackend();
  MS_RETURN_IF_ERROR(out.backend->Write({}, {out.applied.index, out.applied.term}));
  MS_ASSIGN_OR_RETURN(out.store, mvcc::Store::Open(*out.backend, {}));
  out.users = std::make_unique<auth::Store>();
  MS_ASSIGN_OR_RETURN(out.lessor, LoadLessor(*out.backend, options, env.metrics));
  out.alarms = std::make_unique<Alarms>(env.metrics);
  // The placeholder says nothing about a restore, and `elected` keeps one from being inferred.
  MS_RETURN_IF_ERROR(LoadLineage(boot, /*elected=*/true, out));
  AdoptLog(std::move(log), out);
  MS_LOG(kError, "the store is faulty: this member rejects clients until the store is replaced")
      .Hex("local-member-id", out.self.value())
      .Str("path", out.dir.store)
      .Error(Message(out.store_fault));
  return absl::OkStatus();
}

StatusOr<BootResult> AttemptBoot(const BootContext& boot) {
  BootResult out;
  MS_ASSIGN_OR_RETURN(out.dir, OpenDataDir(boot.env.files, boot.options));
  MS_RETURN_IF_ERROR(CheckNotExported(boot.env.files, out.dir.member));
  // A store that is marked as damaged gets another chance, in which all its files are verified.
  out.store_fault = out.dir.fault_may_have_passed ? Status() : out.dir.fault;
  if (out.store_fault.ok()) {
    const Status status = BootFromStore(boot, out);
    // ResourceExhausted has other causes too, so the advice is given only if the disk is full.
    if (absl::IsResourceExhausted(status) && !CheckFreeSpace(boot.env.files, out.dir.member).ok()) {
      return Annotate(absl::StatusCode::kResourceExhausted, status, "",
                      fmt::format("; the disk is full: free some space outside {} or enlarge the "
                                  "disk, then start again",
                                  out.dir.member));
    }
    if (out.store_fault.ok()) {
      MS_RETURN_IF_ERROR(status);
    }
  }
  // A shortage of memory or file descriptors is no damage, so it must not start a repair.
  if (CauseOf(out.store_fault) == Cause::kShortage) {
    return Annotate(absl::StatusCode::kInternal, out.store_fault);
  }
  if (!out.store_fault.ok()) {
    if (!boot.acts_on_damage) {
      return Annotate(absl::StatusCode::kDataLoss, out.store_fault);
    }
    // Drop whatever BootFromStore() has loaded from the faulty store.
    BootResult again;
    again.dir = std::move(out.dir);
    again.store_fault = out.store_fault;
    out.store.reset();  // Destroy the store before the backend that it borrows.
    out = std::move(again);
    MS_RETURN_IF_ERROR(BootWithoutStore(boot, out));
  }
  MS_RETURN_IF_ERROR(CheckNotCloned(boot, out));
  MS_RETURN_IF_ERROR(LoadDirectoryId(boot, out));
  MS_CHECK(out.directory != 0);  // I2
  MS_RETURN_IF_ERROR(ApplyIncompleteMarker(boot, out));
  MS_RETURN_IF_ERROR(FindExpectedPeers(boot, out));
  MS_LOG(kInfo, out.dir.is_new ? "starting local member" : "restarting local member")
      .Hex("cluster-id", out.cluster->view()->cluster_id.value())
      .Hex("local-member-id", out.self.value())
      .Hex("directory-id", out.directory)
      .Unsigned("commit-index", out.initial.hard_state.commit.value());
  if (out.store_fault.ok()) {
    MS_LOG(kInfo, "kvstore restored").Num("current-rev", out.store->revision());
  }
  return out;
}

}  // namespace

// A disk read can transiently return wrong bytes. So if the first attempt to boot finds damage, try
// again, and start a repair only if the second attempt also finds damage. The second attempt can
// itself misread a file, and so make real damage look irreparable. A third attempt rules that out.
StatusOr<BootResult> Boot(const Options& options,
                          const Environment& env,
                          const LogOpener& open_log,
                          const ForceCheck& may_force) {
  constexpr int kBootAttemptsMax = 3;
  for (int attempt = 1;; ++attempt) {
    StatusOr<BootResult> result =
        AttemptBoot({options, env, open_log, may_force, /*acts_on_damage=*/attempt > 1});
    if (!absl::IsDataLoss(result.status()) || attempt == kBootAttemptsMax) {
      return result;
    }
    MS_LOG(kWarn, "the data directory seems to be damaged; reading it again")
        .Error(Message(result.status()));
  }
}

}  // namespace mainstay::member
