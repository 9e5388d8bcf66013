// export.h has the invariants.

#include "member/takeover/export.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "base/wire/parse.h"
#include "member/datadir/ballast.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/etcd_v2.h"
#include "member/datadir/export_mark.h"
#include "member/datadir/first_entries.h"
#include "member/datadir/lineage_file.h"
#include "member/datadir/live_copy.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/non_key_state.h"
#include "member/datadir/restore.h"
#include "member/datadir/split_marks.h"
#include "member/datadir/stored_places.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "member/space/quota_table.h"
#include "member/takeover/etcd_dir.h"
#include "member/takeover/etcd_log.h"
#include "member/takeover/swap.h"
#include "member/takeover/takeover.h"
#include "proto/membershippb/membership.pb.h"
#include "store/membership/buckets.h"
#include "store/snapshot/export.h"

namespace mainstay::takeover {
namespace {

// An in-place export moves Mainstay's files into these subdirectories of member/ and of the WAL
// directory.
constexpr char kOwnFilesDir[] = "/files.mainstay";
constexpr char kOwnLogDir[] = "/wal.mainstay";
// The entries of member/ that an in-place export moves aside. They would be out of date once etcd
// has run, and some would make the directory look like Mainstay's. A later takeover would then not
// recognize etcd's data. datadir/data_dir.h describes each file.
constexpr std::string_view kOtherOwnFiles[] = {"/members.copy",          "/spool",
                                               member::kMemberIdFile,    wal::kNewestMarkFile,
                                               wal::kSyncedMarkFile,     member::kLineageFile,
                                               member::kSplitFile,       member::kForceUsedFile,
                                               member::kFingerprintFile, kKeptSnapDir};

// An entry of member/ whose name has one of these prefixes is moved aside too. They are the stores
// with their marks, and the marks of --replace.
constexpr std::string_view kOwnFilePrefixes[] = {"store", "replace."};

// All data to export.
struct ExportPlan {
  backend::Backend& store;  // The source of the keys.
  wal::Contents log{};
  membership::View cluster{};
  snapshot::BucketEntries buckets{};
  raft::DirectoryId directory = member::kUnchosenDirectoryId;
};

// The temporary directories in which an export builds etcd's files.
struct ExportParts {
  std::string member, wal;
};

// Returns the WAL entries after the store's applied index. Fails if the WAL is damaged or has lost
// entries. Exporting such a WAL would be unsafe, because etcd would not notice the loss and would
// vote with an incomplete Raft log.
StatusOr<wal::Contents> LogAfterStore(FileSystem& files,
                                      const member::DataDir& dir,
                                      const backend::Backend& store) {
  const raft::EntryId applied{store.applied().term, store.applied().index};
  if (dir.log_incomplete) {
    return DataLoss("the member has lost entries; start it and let it catch up first");
  }
  MS_ASSIGN_OR_RETURN(wal::Salvaged found,
                      wal::Salvage(files, dir.wal, applied.index, {.marks_dir = dir.member}));
  if (!found.damage.ok()) {
    return Annotate(found.damage, "", "; check --wal-dir");
  }
  wal::Contents log = std::move(found);
  // A wrong --wal-dir would combine this store with another member's votes and entries.
  MS_RETURN_IF_ERROR(member::CheckIdentity(dir, dir.wal, log.metadata));
  // The store was once durable up to the WAL's snapshot record, and up to the snapshot from which
  // it was built (`dir.installed`). If it is older now, it has lost data that the WAL may not hold.
  if (applied.index < std::max(log.snapshot.index, dir.installed.value_or(raft::EntryId()).index)) {
    return DataLoss("the store in " + dir.store + " is older than it has been before");
  }
  // The WAL must continue the store without a gap, and reach its own commit index. etcd would
  // otherwise miss entries, or apply those of another history.
  if (Status fits =
          member::CheckLogFitsStore(log.before, log.entries, log.hard_state.commit, applied);
      !fits.ok()) {
    // A crash between the installation of a snapshot's store and the reset of the WAL is no damage.
    // Startup completes the installation, so the operator gets that advice.
    return member::PredatesInstall(dir, applied, log.before.index, log.hard_state.commit)
               ? DataLoss("the member was installing a snapshot; start it once first")
               : fits;
  }
  // The exported WAL begins with a snapshot record at the store's applied index, so that etcd needs
  // no older entries.
  MS_ASSIGN_OR_RETURN(log.snapshot.conf_state, member::LoadConfState(store));
  log.snapshot.index = applied.index;
  log.snapshot.term = applied.term;
  // The WAL's commit index can lag, but etcd ignores a snapshot record beyond that index.
  log.hard_state.commit = std::max(log.hard_state.commit, applied.index);
  // The instance number is a random ID of a data directory, which only Mainstay writes. A later
  // takeover would refuse a WAL that has one.
  log.metadata.instance = 0;
  return log;
}

// Rewrites a normal Raft entry if the given etcd version would panic on the entry or interpret it
// differently from Mainstay. Returns true if the rewrite lowers the cluster version.
bool AdaptEntry(Version version, raft::Entry* entry) {
  if (entry->is_conf_change()) {
    return false;
  }
  // When exporting for etcd 3.5, leave v2 requests as they are instead of translating them to v3.
  // The exported member may later replicate this entry to the etcd 3.5 member that proposed it.
  // That member may still be waiting for its request, and needs it in its v2 form.
  if (version == member::kEtcd35 &&
      member::ReadV2Request(entry->data.view()).kind == member::V2Request::Kind::kTranslated) {
    return false;
  }
  member::DecodedEntry request;
  if (!member::DecodeAnyEntry(entry->data.view(), &request)) {
    // Replace a malformed entry with an empty one. etcd would panic on it, whereas Mainstay members
    // skip it (D41 in docs/dev/replication.md).
    entry->data = {};
    return false;
  }
  // etcd panics when it applies a cluster version above its own, so set its own version instead.
  if (membershippb::ClusterVersionSetRequest set;
      static_cast<member::RequestKind>(request.kind) == member::RequestKind::kClusterVersionSet &&
      wire::Parse(request.request, &set) && ParseServerVersion(set.ver()) > version) {
    set.set_ver(version.Full());
    entry->data = member::EncodeEntry(request.header, request.kind, set.SerializeAsString());
    return true;
  }
  if (membershippb::DowngradeInfoSetRequest set;
      static_cast<member::RequestKind>(request.kind) == member::RequestKind::kDowngradeInfoSet &&
      wire::Parse(request.request, &set) && set.enabled() &&
      ParseServerVersion(set.ver()) > version) {
    // This entry starts a downgrade whose target is still newer than `version`, such as a downgrade
    // to 3.6 in an export for 3.5. During a downgrade, etcd 3.5 refuses to start unless it is the
    // target. So replace the entry with an empty one.
    entry->data = {};
    return true;
  }
  // Mainstay has decoded the request from a translated or normalized form. Export that form, so
  // that etcd applies the same request.
  if (!request.rewritten.empty()) {
    entry->data = member::EncodeEntry(request.header, request.kind, request.request);
  }
  return false;
}

// Changes `plan` so that the given etcd version can run on the exported data. etcd refuses to start
// if the cluster version is newer than its own, so the cluster version is lowered if necessary.
// Returns true if it was lowered.
StatusOr<bool> AdaptPlan(Version version, ExportPlan* plan) {
  std::string& cluster_version = plan->cluster.cluster_version;
  bool lowered = ParseServerVersion(cluster_version) > version;
  if (lowered) {
    cluster_version = version.Full();
    // Replace the whole "cluster" bucket with just the new version. This also removes the record of
    // any downgrade in progress. etcd 3.5 would refuse to start with a downgrade to another
    // version. The quota table is put back below.
    plan->buckets[std::string(membership::kClusterBucket)] = {
        {std::string(membership::kClusterVersionKey), cluster_version}};
  }
  auto& meta = plan->buckets[std::string(member::kMetaBucket)];
  // etcd checks the storage version at startup, so it must follow the cluster version. etcd 3.5 has
  // no such key, and later versions recognize its databases by that.
  meta.erase(std::string(member::kStorageVersionKey));
  if (ParseServerVersion(cluster_version) > member::kEtcd35) {
    meta.emplace(member::kStorageVersionKey, cluster_version);
  }
  wal::Contents& log = plan->log;
  // The quota table holds the prefix quotas. etcd keeps it for a later takeover, but would skip the
  // changes that are in the WAL. So apply those changes here. An uncommitted change counts only in
  // a cluster of one, where no other leader can replace it. That test uses the store's member list,
  // which is the membership before the first of these entries.
  std::string& quotas = plan->cluster.quota_table;
  MS_RETURN_IF_ERROR(log.ForEachEntry([&](raft::Entry entry) {
    lowered = AdaptEntry(version, &entry) || lowered;
    member::DecodedEntry request;
    const bool is_request =
        !entry.is_conf_change() && member::DecodeEntry(entry.data.view(), &request);
    if (is_request && request.kind == static_cast<uint32_t>(member::RequestKind::kRevisionBump)) {
      return FailedPrecondition(
          "its WAL was repaired, and etcd cannot raise the revision; start and stop it once first");
    }
    const bool changes_quotas = is_request && member::IsQuotaRequest(request);
    const bool will_commit =
        entry.index <= log.hard_state.commit || plan->cluster.members.size() == 1;
    if (changes_quotas && will_commit) {
      quotas = member::QuotaTableAfter(request, quotas).value_or(quotas);
    }
    return absl::OkStatus();
  }));
  if (!quotas.empty()) {
    plan->buckets[std::string(membership::kClusterBucket)]
                 [std::string(membership::kQuotaTableKey)] = quotas;
  }
  const auto adapted = [version](std::vector<raft::Entry> entries) {
    for (raft::Entry& entry : entries) {
      AdaptEntry(version, &entry);
    }
    return entries;
  };
  // The entries of a long WAL are not in memory, so they are adapted whenever they are read.
  if (log.read) {
    log.read = [adapted, read = log.read](Index from, Index to,
                                          size_t bytes_max) -> StatusOr<std::vector<raft::Entry>> {
      MS_ASSIGN_OR_RETURN(std::vector<raft::Entry> entries, read(from, to, bytes_max));
      return adapted(std::move(entries));
    };
  } else {
    log.entries = adapted(std::move(log.entries));
  }
  return lowered;
}

Status MakeEmptyDir(FileSystem& files, const std::string& dir) {
  MS_RETURN_IF_ERROR(files.MakeDirs(dir));
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(dir));
  for (const std::string& name : names) {
    // Old files would mix with the exported ones. lost+found is allowed, because the root of a
    // fresh file system has it.
    if (name != "lost+found") {
      return FailedPrecondition(fmt::format("{} is not empty: it holds {}", dir, name));
    }
  }
  return absl::OkStatus();
}

Status WriteEtcdMember(FileSystem& files, const ExportPlan& plan, const ExportParts& parts) {
  const std::string snap_dir = parts.member + member::kSnapDir;
  MS_RETURN_IF_ERROR(files.MakeDirs(snap_dir));
  MS_ASSIGN_OR_RETURN(const auto store, mvcc::Store::Open(plan.store, {}));
  MS_RETURN_IF_ERROR(
      snapshot::ExportSnapshotFile(store->View(), plan.buckets, files, snap_dir + kEtcdDatabase));
  MS_ASSIGN_OR_RETURN(const auto database,
                      files.Open(snap_dir + kEtcdDatabase, OpenMode::kReadWrite));
  // The rename that publishes the export must not become durable before the data does (I2).
  MS_RETURN_IF_ERROR(database->DataSync());
  // etcd 3.5 and 3.6 need a .snap file for the WAL's snapshot record (datadir/etcd_v2.h). They read
  // the v2 store from it, which is a JSON copy of the membership. A WAL that begins at index 0 has
  // no snapshot to load.
  if (plan.log.snapshot.index > Index(0)) {
    MS_RETURN_IF_ERROR(WriteSnapFile(
        files, snap_dir, {plan.log.snapshot, Buffer::Copy(member::EncodeV2Store(plan.cluster))}));
  }
  MS_RETURN_IF_ERROR(files.SyncDir(snap_dir));
  // Pass a segment size of 1 byte so that the WAL file is not preallocated. etcd extends the file
  // as it appends.
  MS_RETURN_IF_ERROR(wal::Writer::Rebuild(files, parts.wal, plan.log, {.segment_bytes = 1}));
  return files.SyncDir(parts.member);
}

Status RemoveParts(FileSystem& files, const ExportParts& parts) {
  // Both directories must be temporary ones. A wrong path would delete the member's own data.
  MS_CHECK(parts.member.ends_with(".part") &&
           (parts.wal == parts.member + "/wal" || parts.wal.ends_with(kWaitingLogDir)));
  MS_RETURN_IF_ERROR(files.RemoveTree(parts.wal));
  return files.RemoveTree(parts.member);
}

// Removes the files of the export if `status` is an error. Returns `status`.
Status RemovePartsOnError(Status status, FileSystem& files, const ExportParts& parts) {
  if (const Status removed = status.ok() ? Status() : RemoveParts(files, parts); !removed.ok()) {
    MS_LOG(kWarn, "failed to remove the files of the incomplete export").Error(Message(removed));
  }
  return status;
}

Status WriteOrRemove(FileSystem& files, const ExportPlan& plan, const ExportParts& parts) {
  // An interrupted export may have left files, which must not become part of this one.
  MS_RETURN_IF_ERROR(RemoveParts(files, parts));
  return RemovePartsOnError(WriteEtcdMember(files, plan, parts), files, parts);
}

// Leaves directory.id beside etcd's files, so that a later takeover continues as the same directory.
//
// Suppose that A and B go back to etcd, that A leads, and that B is then taken over again. C still
// has the record of B's directory, which an etcd leader never updates. With a new ID, B and C could
// elect nobody once A has failed. Keeping the ID is safe, because the export forgets no vote or
// entry (I1), and LogAfterStore() has refused a directory that has lost any.
Status KeepDirectoryId(FileSystem& files, const ExportPlan& plan, const std::string& member_dir) {
  return plan.directory != member::kUnchosenDirectoryId
             ? member::WriteDirectoryId(files, member_dir, plan.directory)
             : absl::OkStatus();
}

// Removes the files of an interrupted export if `output_dir` holds nothing else, so that the same
// command can be run again. A restore builds its member under the same name, but has a lock file
// there. Its files are not touched.
// REQUIRES: the caller has locked `output_dir`, so no other export is writing to it.
Status RemoveInterruptedExport(FileSystem& files,
                               const std::string& output_dir,
                               const ExportParts& parts) {
  MS_ASSIGN_OR_RETURN(std::vector<std::string> names, files.List(output_dir));
  std::erase(names, "lost+found");
  if (names.size() != 1 || output_dir + "/" + names.front() != parts.member) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const bool is_restore, CheckExists(files, parts.member + member::kLockFile));
  return is_restore ? absl::OkStatus() : RemoveParts(files, parts);
}

Status ExportTo(FileSystem& files,
                const ExportPlan& plan,
                const member::DataDir& dir,
                const std::string& output_dir) {
  // A second copy would be the same member, without what etcd has written to the first.
  MS_RETURN_IF_ERROR(member::CheckNotExported(files, dir.member, output_dir));
  const std::string part = output_dir + member::kRestoringDir;
  const ExportParts parts{part, part + "/wal"};
  MS_RETURN_IF_ERROR(files.MakeDirs(output_dir));
  const StatusOr<std::unique_ptr<FileLock>> lock = files.Lock(output_dir);
  if (absl::IsUnavailable(lock.status())) {
    return FailedPrecondition(output_dir + " is in use by another process");
  }
  // NFS cannot lock a directory. Files in it may then belong to a running export, and are refused.
  if (lock.ok()) {
    MS_RETURN_IF_ERROR(RemoveInterruptedExport(files, output_dir, parts));
  }
  MS_RETURN_IF_ERROR(MakeEmptyDir(files, output_dir));
  MS_RETURN_IF_ERROR(WriteOrRemove(files, plan, parts));
  MS_RETURN_IF_ERROR(RemovePartsOnError(KeepDirectoryId(files, plan, part), files, parts));
  // The mark comes first, so that no crash leaves two directories on which the member can start (I5).
  MS_RETURN_IF_ERROR(
      RemovePartsOnError(member::MarkExported(files, dir.member, output_dir), files, parts));
  std::unique_ptr<FileLock> no_lock;
  return RemovePartsOnError(member::PublishMemberDir(files, output_dir, no_lock), files, parts);
}

// Performs the first half of an in-place export. It writes etcd's files into temporary
// subdirectories, and marks them as complete with one rename. FinishExport() later moves the files
// into place. The export never renames member/ or the WAL directory, because they may be mount
// points.
Status ExportInPlace(FileSystem& files, const ExportPlan& plan, const member::DataDir& dir) {
  // etcd knows no mark, and would serve the old data.
  MS_RETURN_IF_ERROR(member::CheckNotExported(files, dir.member));
  const std::string part = dir.member + "/export.part";
  // Everything that needs disk space or can be refused comes before the rename, because neither
  // program could start if the export got stuck after it (I4). Two obstacles keep etcd from
  // starting on a mixture of both programs' files. KeepEtcdOut() puts a regular file where etcd
  // needs its directory `snap`. kLogFence, the "fence", is a directory that etcd takes for its
  // newest WAL segment and fails to read. member.id lets FinishExport() check that it was given the
  // same WAL directory.
  MS_RETURN_IF_ERROR(MakeEmptyDir(files, dir.member + kOwnFilesDir));
  MS_RETURN_IF_ERROR(MakeEmptyDir(files, dir.wal + kOwnLogDir));
  MS_RETURN_IF_ERROR(KeepDirectoryId(files, plan, dir.member));
  MS_RETURN_IF_ERROR(member::KeepEtcdOut(files, dir.member));
  MS_RETURN_IF_ERROR(WriteOrRemove(files, plan, {part, dir.wal + kWaitingLogDir}));
  MS_RETURN_IF_ERROR(member::WriteMemberId(files, part, plan.log.metadata));
  MS_RETURN_IF_ERROR(files.MakeDirs(dir.wal + kLogFence));
  MS_RETURN_IF_ERROR(files.SyncDir(dir.wal));
  return files.Rename(part, dir.member + member::kExportedDir);
}

// Moves Mainstay's files into the subdirectory files.mainstay. If the data directory was once
// converted from etcd, it also has the directories snap.etcd and wal.etcd with etcd's original
// files. They are moved too, because converting to Mainstay again would fail while they exist.
//
// directory.id stays (see KeepDirectoryId()).
Status PutOwnFilesAside(FileSystem& files,
                        const std::string& member_dir,
                        const std::string& wal_dir) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(member_dir));
  for (const std::string& plain : names) {
    const std::string name = "/" + plain;
    const bool has_own_prefix = std::ranges::any_of(
        kOwnFilePrefixes, [&plain](std::string_view prefix) { return plain.starts_with(prefix); });
    const bool is_own = has_own_prefix || std::ranges::count(kOtherOwnFiles, name) > 0;
    // The lock file is not moved here, because the caller holds its lock. If it moved, another
    // process could create and lock a new one.
    if (is_own && name != member::kLockFile) {
      MS_RETURN_IF_ERROR(MoveDurably(files, name, member_dir, member_dir + kOwnFilesDir));
    }
  }
  MS_ASSIGN_OR_RETURN(const bool log_is_kept, CheckExists(files, wal_dir + kKeptLogDir));
  return log_is_kept ? MoveDurably(files, kKeptLogDir, wal_dir, wal_dir + kOwnLogDir)
                     : absl::OkStatus();
}

}  // namespace

Status ExportEtcdDir(FileSystem& files,
                     const member::DataDir& dir,
                     backend::Backend& store,
                     const ExportOptions& options) {
  ExportPlan plan{store};
  MS_ASSIGN_OR_RETURN(plan.log, LogAfterStore(files, dir, store));
  // The exported store has no places, so a lost directory.id could not be recovered from it later.
  MS_ASSIGN_OR_RETURN(const auto places, member::ReadPlaceState(files, dir, store, plan.log));
  plan.directory = places.directory.id;
  MS_ASSIGN_OR_RETURN(plan.buckets,
                      member::LoadNonKeyBuckets(store, nullptr, plan.log.snapshot.id()));
  MS_ASSIGN_OR_RETURN(const auto cluster, member::LoadCluster(store, ClusterId(0), {}));
  plan.cluster = *cluster->view();
  MS_ASSIGN_OR_RETURN(const auto known, member::LastKnownMembers(files, dir, store));
  MS_ASSIGN_OR_RETURN(const bool lowered, AdaptPlan(options.version, &plan));
  // Lowering the version on one member alone would make it disagree with the others. The members
  // are counted in `known` and not in `plan.cluster`. The store has only the list of its last
  // flush, so after a crash it may show a cluster of one that has since grown. `known` comes from
  // members.copy, which is written soon after each change. Before its first write, only the WAL
  // has the members.
  const size_t members = known->members.empty() ? member::MembersNamedIn(plan.log.entries).size()
                                                : known->members.size();
  if (lowered && members != 1 && !options.whole_cluster) {
    return FailedPrecondition(
        fmt::format("the cluster version is above {0}, so etcd {0} cannot run beside the other "
                    "members; lower it with `mainstayctl downgrade enable` first, or stop all "
                    "members and export each with --whole-cluster",
                    options.version.Short()));
  }
  MS_LOG(kInfo, "exporting a data directory for etcd")
      .Str("output-dir", options.output_dir)
      .Hex("cluster-id", plan.log.metadata.cluster.value())
      .Hex("local-member-id", plan.log.metadata.member.value())
      .Bool("lowers-cluster-version", lowered)
      .Unsigned("applied-index", plan.log.snapshot.index.value())
      .Unsigned("entries-only-in-log", plan.log.entries.size());
  return options.output_dir.empty() ? ExportInPlace(files, plan, dir)
                                    : ExportTo(files, plan, dir, options.output_dir);
}

Status FinishExport(FileSystem& files, const member::Options& member) {
  const std::string member_dir = member.data_dir + "/member";
  const std::string wal_dir = member.wal_dir.empty() ? member_dir + "/wal" : member.wal_dir;
  const std::string ready = member_dir + member::kExportedDir;
  MS_ASSIGN_OR_RETURN(const auto lock, files.Lock(member_dir + member::kLockFile));
  // Make the rename that committed the export durable before anything that depends on it. If a
  // power failure undid it after the moves below, the directory would lack Mainstay's files, and
  // nothing would say that an export is unfinished.
  MS_RETURN_IF_ERROR(files.SyncDir(member_dir));
  MS_ASSIGN_OR_RETURN(const auto own, member::ReadMemberId(files, ready));
  MS_ASSIGN_OR_RETURN(const wal::Metadata found, IdentityOfNewLog(files, wal_dir));
  MS_ASSIGN_OR_RETURN(const bool database_waits, CheckExists(files, ready + member::kSnapDir));
  // etcd's snap directory is the last thing to move, so the swap is complete once it has left
  // `ready`. Repeating the swap would then delete etcd's database.
  const bool is_swapped = !database_waits;
  // With a wrong --wal-dir, the swap would move another member's WAL. The copy of member.id may be
  // missing only if a crash interrupted the removal of `ready`, which is the last step.
  if (own ? *own != found : !is_swapped) {
    return FailedPrecondition(wal_dir + " is not as the export left it; check --wal-dir");
  }
  // The steps below retire Mainstay's files and let etcd start, so etcd's database must exist.
  MS_RETURN_IF_ERROR(
      CheckHasEtcdDatabase(files, (is_swapped ? member_dir : ready) + member::kSnapDir));
  if (!is_swapped) {
    // A ballast has no content, and etcd would never release its space.
    MS_RETURN_IF_ERROR(files.RemoveTree(member_dir + "/" + member::kBallastName));
    MS_RETURN_IF_ERROR(files.RemoveTree(wal_dir + "/" + member::kBallastName));
    MS_RETURN_IF_ERROR(SwapLogs(files, wal_dir, wal_dir + kOwnLogDir));
    MS_RETURN_IF_ERROR(PutOwnFilesAside(files, member_dir, wal_dir));
    // This is the regular file from KeepEtcdOut(). The fence still keeps etcd from starting.
    MS_RETURN_IF_ERROR(files.RemoveTree(member_dir + member::kSnapDir));
    MS_RETURN_IF_ERROR(MoveDurably(files, member::kSnapDir, ready, member_dir));
  }
  // All of etcd's files are in place, so etcd may start. `ready` goes last, because its existence
  // makes a repeated export continue here.
  MS_RETURN_IF_ERROR(files.RemoveTree(wal_dir + kLogFence));
  MS_RETURN_IF_ERROR(files.SyncDir(wal_dir));
  // The lock has nothing left to protect. While `ready` exists, Mainstay refuses to start, and
  // another export could only repeat these removals.
  MS_RETURN_IF_ERROR(files.RemoveTree(member_dir + member::kLockFile));
  MS_RETURN_IF_ERROR(files.SyncDir(member_dir));
  MS_RETURN_IF_ERROR(files.RemoveTree(ready));
  return files.SyncDir(member_dir);
}

}  // namespace mainstay::takeover
