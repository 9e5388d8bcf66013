// Commands that make or change a data directory while no server runs on it.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/common/log.h"
#include "base/common/status.h"
#include "base/common/text.h"
#include "base/env/disk_errors.h"
#include "base/env/file_system.h"
#include "base/env/name_service.h"
#include "cmd/utl/commands.h"
#include "cmd/utl/local_snapshot.h"
#include "cmd/utl/snapshot_source.h"
#include "cmd/utl/stopped_member.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/etcd_guard.h"
#include "member/datadir/etcd_v2.h"
#include "member/datadir/initial_cluster.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/restore.h"
#include "member/takeover/export.h"
#include "store/backend/backend.h"
#include "store/membership/member.h"
#include "store/mvcc/store.h"

namespace mainstay::cli {
namespace {

StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<backend::Backend> store, backend::OpenRocks(dir, {}));
  MS_RETURN_IF_ERROR(mvcc::CheckStoreFormat(*store));
  return store;
}

StatusOr<server::RestoreOptions> ReadRestoreFlags(const Invocation& in) {
  server::RestoreOptions options;
  options.bump_revision = in.flags.Uint("bump-revision");
  server::Options& member = options.member;
  member.name = in.flags.String("name");
  member.data_dir = in.flags.String("data-dir");
  if (member.data_dir.empty()) {
    member.data_dir = member.name + ".etcd";
  }
  member.wal_dir = in.flags.String("wal-dir");
  member.initial_cluster_token = in.flags.String("initial-cluster-token");
  MS_ASSIGN_OR_RETURN(
      const std::vector<std::string> advertised,
      membership::ParseUrls(Split(in.flags.String("initial-advertise-peer-urls"), ',')));
  MS_ASSIGN_OR_RETURN(const server::UrlsByName cluster,
                      membership::ParseInitialCluster(in.flags.String("initial-cluster")));
  MS_RETURN_IF_ERROR(server::CheckNewCluster(member.name, advertised, cluster, SystemNames()));
  member.initial_cluster = server::InitialMembers(cluster);
  return options;
}

// Returns true if the runbook's `DIR/member/snap/db --skip-hash-check` names a member of etcd whose
// WAL can be replayed. etcdutl ignores the WAL, and so loses the newest writes.
bool NamesEtcdMemberWithWal(const Invocation& in) {
  const std::optional<MemberDirectory> member = FindMemberDirectory(in.args[0]);
  if (!member || !in.flags.Bool("skip-hash-check")) {
    return false;
  }
  const auto segments = wal::ListSegments(PosixFileSystem(), member->path + "/wal");
  if (in.flags.Changed("source-wal-dir") || (segments.ok() && !segments->empty())) {
    return true;
  }
  MS_LOG(kWarn,
         "found no WAL beside the database, so the newest writes may be missing; give the "
         "member's --wal-dir as --source-wal-dir");
  return false;
}

Status Restore(const Invocation& in) {
  if (in.flags.Changed("initial-memory-map-size")) {
    MS_LOG(kWarn, "this flag has no effect in Mainstay")
        .Str("flag", "initial-memory-map-size")
        .Str("reason", "the store is not bbolt");
  }
  MS_ASSIGN_OR_RETURN(server::RestoreOptions options, ReadRestoreFlags(in));
  options.snapshot = in.args[0];
  options.skip_hash_check = in.flags.Bool("skip-hash-check");
  std::unique_ptr<ScratchDir> scratch;
  if (NeedsConversion(in.args[0]) || NamesEtcdMemberWithWal(in)) {
    MS_ASSIGN_OR_RETURN(scratch, ScratchDir::Make(in.flags.String("scratch-dir")));
    options.snapshot = scratch->path() + "/snapshot.db";
    options.make_snapshot = [&] {
      return ConvertToSnapshot(in.args[0], in.flags.String("source-wal-dir"), options.snapshot);
    };
  }
  return server::RestoreMember(PosixFileSystem(), OpenStore, options);
}

Status RestoreFromBackups(const Invocation& in) {
  if (in.flags.String("from").empty() || !in.args.empty()) {
    return InvalidArgument("restore requires --from URL and takes no arguments");
  }
  if ((in.flags.Uint("bump-revision") > 0) != in.flags.Bool("mark-compacted")) {
    return InvalidArgument("--bump-revision and --mark-compacted go together");
  }
  MS_ASSIGN_OR_RETURN(const auto scratch, ScratchDir::Make(in.flags.String("scratch-dir")));
  MS_ASSIGN_OR_RETURN(server::RestoreOptions options, ReadRestoreFlags(in));
  options.snapshot = scratch->path() + "/snapshot.db";
  RebuiltState rebuilt;
  options.make_snapshot = [&]() -> Status {
    MS_ASSIGN_OR_RETURN(rebuilt, RebuildFrom(in.flags, in.flags.String("from"), options.snapshot));
    // RestoreMember() reads these two options only after this function has run.
    options.parent_history = rebuilt.history;
    if (options.bump_revision > 0) {
      MS_ASSIGN_OR_RETURN(const int64_t highest, rebuilt.highest_revision);
      options.bump_revision = backup::BumpAbove(rebuilt.revision, highest, options.bump_revision);
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(server::RestoreMember(PosixFileSystem(), OpenStore, options));
  Out(fmt::format("Restored {}\n", Describe(rebuilt)));
  if (options.bump_revision == 0) {
    WarnIfRevisionGoesBack(rebuilt);
  } else {
    Out(fmt::format("The cluster starts at revision {}. The highest one on the target is {}.\n",
                    static_cast<uint64_t>(rebuilt.revision) + options.bump_revision,
                    *rebuilt.highest_revision));
  }
  return absl::OkStatus();
}

int RunRestore(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "snapshot restore requires exactly one argument");
  }
  if ((in.flags.Uint("bump-revision") > 0) != in.flags.Bool("mark-compacted")) {
    return Fail(kExitBadArguments, "--mark-compacted required if --revision-bump > 0");
  }
  const Status status = Restore(in);
  if (absl::IsNotFound(status) && !NeedsConversion(in.args[0])) {
    return Fail(kExitError, fmt::format("open {}: no such file or directory", in.args[0]));
  }
  return status.ok() ? kExitOk : Fail(kExitError, Message(status));
}

Status CheckOwner(const std::string& member_dir) {
  // Opening the store writes files, which the server could then not read.
  struct stat info{};
  if (::geteuid() == 0 && ::stat((member_dir + server::kLockFile).c_str(), &info) == 0 &&
      info.st_uid != 0) {
    return FailedPrecondition(fmt::format("run this as user {}, who owns the data", info.st_uid));
  }
  return absl::OkStatus();
}

// The directory of a member that does not run and has a store that may be opened.
StatusOr<server::DataDir> OpenStopped(const server::Options& options) {
  FileSystem& files = PosixFileSystem();
  if (!files.Exists(options.data_dir + "/member/store") &&
      !files.Exists(options.data_dir + "/member/store.current")) {
    return NotFound("there is no store of Mainstay in it");
  }
  MS_RETURN_IF_ERROR(CheckOwner(options.data_dir + "/member"));
  MS_ASSIGN_OR_RETURN(server::DataDir dir, server::OpenDataDir(files, options));
  if (!dir.fault.empty()) {
    return DataLoss(dir.fault);
  }
  return dir;
}

void PrintSalvage(const server::LogSalvage& plan) {
  const uint64_t kept = plan.last_kept.value();
  fmt::print("Damage: {}\nKept:   entries up to {} ({} in the store, {} in the log)\n", plan.damage,
             kept, plan.kept.snapshot.index.value(), plan.kept.entries.size());
  if (!plan.last_synced) {
    fmt::print("Lost:   all entries behind {}; no sync mark says how many there were\n", kept);
  } else if (const uint64_t last = plan.last_synced->value(); last > kept) {
    fmt::print("Lost:   entries {} to {} ({} requests that may have been acknowledged)\n", kept + 1,
               last, last - kept);
  } else {
    fmt::print("Lost:   no entry that is known to have been synced\n");
  }
}

Status RepairLog(const server::Options& options, bool dry_run) {
  FileSystem& files = DataFileSystem();
  MS_ASSIGN_OR_RETURN(const server::DataDir dir, OpenStopped(options));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, OpenStore(dir.store));
  MS_ASSIGN_OR_RETURN(server::LogSalvage plan, server::PlanLogSalvage(files, dir, *store));
  if (!plan.damage.empty()) {  // one bad read must not cost entries
    MS_ASSIGN_OR_RETURN(plan, server::PlanLogSalvage(files, dir, *store));
  }
  if (plan.damage.empty()) {
    fmt::print("The log in {} is whole; there is nothing to repair.\n", dir.wal);
    return absl::OkStatus();
  }
  PrintSalvage(plan);
  if (dry_run) {
    fmt::print("The log was not changed (--dry-run).\n");
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(server::RebuildLog(files, options, plan));
  if (dir.has_log) {
    fmt::print("Copy:   {}/*.damaged\n", dir.wal);
  }
  fmt::print("The member can start. {}\n",
             plan.has_other_voters
                 ? "It votes again when it has caught up with a leader, or with --force-vote."
                 : "Lost revisions will be used again: restart clients that cache or watch.");
  return absl::OkStatus();
}

int RunLogRepair(Invocation& in) {
  server::Options options;
  options.data_dir = in.flags.String("data-dir");
  options.wal_dir = in.flags.String("wal-dir");
  if (options.data_dir.empty()) {
    return Fail(kExitError, "required flag(s) \"data-dir\" not set");
  }
  const Status status = RepairLog(options, in.flags.Bool("dry-run"));
  return status.ok() ? kExitOk
                     : Fail(kExitError, fmt::format("failed to repair the log of {}: {}",
                                                    options.data_dir, Message(status)));
}

Status Defragment(const std::string& data_dir) {
  server::Options options;
  options.data_dir = data_dir;
  MS_ASSIGN_OR_RETURN(const server::DataDir dir, OpenStopped(options));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, OpenStore(dir.store));
  const uint64_t before = store->FilesBytes();
  MS_RETURN_IF_ERROR(mvcc::CollectGarbage(*store, /*everything=*/true));
  MS_LOG(kInfo, "finished defragmenting directory")
      .Str("path", dir.store)
      .Unsigned("current-db-size-bytes-before", before)
      .Unsigned("current-db-size-bytes", store->FilesBytes());
  return absl::OkStatus();
}

int RunOfflineDefrag(Invocation& in) {
  const std::string& data_dir = in.flags.String("data-dir");
  if (data_dir.empty()) {
    return Fail(kExitError, "required flag(s) \"data-dir\" not set");
  }
  const Status status = Defragment(data_dir);
  return status.ok() ? kExitOk
                     : Fail(kExitError, fmt::format("Failed to defragment etcd data[{}] ({})",
                                                    data_dir, Message(status)));
}

Status ExportMember(const server::Options& member, const takeover::ExportOptions& options) {
  FileSystem& files = PosixFileSystem();
  const std::string member_dir = member.data_dir + "/member";
  MS_RETURN_IF_ERROR(CheckOwner(member_dir));
  const bool in_place = options.output_dir.empty();
  if (!in_place || !files.Exists(member_dir + server::kExportedDir)) {
    MS_ASSIGN_OR_RETURN(const server::DataDir dir, OpenStopped(member));
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, OpenStore(dir.store));
    MS_RETURN_IF_ERROR(takeover::ExportEtcdDir(files, dir, *store, options));
  }
  return in_place ? takeover::FinishExport(files, member) : absl::OkStatus();
}

int RunExport(Invocation& in) {
  for (const char* flag : {"data-dir", "storage-version"}) {
    if (in.flags.String(flag).empty()) {
      return Fail(kExitError, fmt::format("required flag(s) \"{}\" not set", flag));
    }
  }
  if (in.flags.Bool("in-place") != in.flags.String("output-dir").empty()) {
    return Fail(kExitBadArguments, "give either --in-place or --output-dir");
  }
  const auto version = server::ParseDowngradeTarget(in.flags.String("storage-version"));
  if (version < server::kEtcd35 || version > ParseServerVersion(server::kServerVersion)) {
    return Fail(kExitBadArguments, "--storage-version must be 3.5, 3.6 or 3.7");
  }
  server::Options member;
  member.data_dir = in.flags.String("data-dir");
  member.wal_dir = in.flags.String("wal-dir");
  const takeover::ExportOptions options{.output_dir = in.flags.String("output-dir"),
                                        .version = *version,
                                        .whole_cluster = in.flags.Bool("whole-cluster")};
  if (const Status status = ExportMember(member, options); !status.ok()) {
    return Fail(kExitError,
                fmt::format("failed to export {}: {}", member.data_dir, Message(status)));
  }
  if (options.output_dir.empty()) {
    fmt::print("{} is now a data directory of etcd.\n", member.data_dir);
    return kExitOk;
  }
  fmt::print(
      "{0} is a data directory for etcd {1}. Its log is in {0}/member/wal.\n"
      "Both directories are the same member: once one has run, never start the other.\n",
      options.output_dir, version->Short());
  return kExitOk;
}

}  // namespace

Command SnapshotRestoreCommand() {
  return {
      .name = "restore",
      .arguments = "<filename> --data-dir {output dir} [options]",
      .summary = "Makes a member's data directory of a snapshot file",
      .description =
          "Makes a data directory of a snapshot file, for one member of a new cluster. Run it for "
          "each member with the same file, --initial-cluster and --initial-cluster-token, then "
          "start them all. The file may be compressed with gzip or zip. It may also be the data "
          "directory of a stopped member, whose WAL is then replayed; that directory is only read.",
      .flags = {{"data-dir", 0, FlagType::kString, "",
                 "directory to make ('<name>.etcd' if empty)"},
                {"wal-dir", 0, FlagType::kString, "",
                 "directory of the log, when it is to live apart from the data"},
                {"name", 0, FlagType::kString, "default", "name of this member"},
                {"initial-cluster", 0, FlagType::kString, "default=http://localhost:2380",
                 "members of the new cluster: name=url,name=url"},
                {"initial-cluster-token", 0, FlagType::kString, "etcd-cluster",
                 "tells clusters with equal URLs apart"},
                {"initial-advertise-peer-urls", 0, FlagType::kString, "http://localhost:2380",
                 "peer URLs of this member"},
                {"skip-hash-check", 0, FlagType::kBool, "false",
                 "take a file without a digest, as copied from a data directory"},
                {"initial-memory-map-size", 0, FlagType::kUint, "10737418240",
                 "accepted for etcdutl's sake"},
                {"bump-revision", 0, FlagType::kUint, "0",
                 "how much greater than the file's the new revision is"},
                {"mark-compacted", 0, FlagType::kBool, "false",
                 "mark everything up to the new revision as compacted (goes with --bump-revision)"},
                kSourceWalDirFlag,
                kScratchDirFlag},
      .run = RunRestore};
}

Command UtilityRestoreCommand() {
  std::vector<FlagSpec> flags = SnapshotRestoreCommand().flags;
  std::erase_if(flags, [](const FlagSpec& flag) {
    return flag.name == "skip-hash-check" || flag.name == "initial-memory-map-size" ||
           flag.name == kSourceWalDirFlag.name || flag.name == kScratchDirFlag.name;
  });
  for (FlagSpec& flag : flags) {
    if (flag.name == "bump-revision") {
      flag.usage = "added to the revision as often as needed to pass every revision on the target";
    }
  }
  flags.push_back({"from", 0, FlagType::kString, "", "required: the URL that --backup-to had"});
  return {.name = "restore",
          .summary = "Makes a member's data directory of any moment in the backups",
          .description =
              "Makes a data directory of the newest saved state, or of the moment that --at or "
              "--revision "
              "names, for one member of a new cluster. Every member must be restored to the same "
              "index.",
          .flags = WithPointInTimeFlags(std::move(flags)),
          .run = [](Invocation& in) { return ExitWith(RestoreFromBackups(in)); }};
}

Command UtilityLogCommand() {
  const Command repair{
      .name = "repair",
      .summary = "Lets a member with a damaged log start without what is lost",
      .description =
          "Shows where the log of a stopped member is damaged and which entries are lost, then "
          "writes a new log of the rest. The old segments are kept as *.damaged. Run it as the "
          "user "
          "that runs the server. A member of a healthy cluster needs no repair: just start it.",
      .flags = {{"data-dir", 0, FlagType::kString, "", "required: the member's data directory"},
                {"wal-dir", 0, FlagType::kString, "", "the member's --wal-dir, if it has one"},
                {"dry-run", 0, FlagType::kBool, "false", "only show what would be lost"}},
      .run = RunLogRepair};
  return {.name = "log", .summary = "Works on a member's Raft log", .subcommands = {repair}};
}

Command UtilityExportCommand() {
  return {
      .name = "export",
      .summary = "Writes a stopped member's data as a data directory of etcd",
      .description =
          "Writes a data directory on which etcd starts as the same member, with the same ids, "
          "revisions, leases, users and Raft state. The other members may keep running. Run it "
          "as the user that runs the server.",
      .flags = {{"data-dir", 0, FlagType::kString, "", "required: the member's data directory"},
                {"wal-dir", 0, FlagType::kString, "", "the member's --wal-dir, if it has one"},
                {"output-dir", 0, FlagType::kString, "", "a new or empty directory to write to"},
                {"in-place", 0, FlagType::kBool, "false",
                 "instead of --output-dir: convert the member's own directory"},
                {"storage-version", 0, FlagType::kString, "",
                 "required: the version of etcd that will run on it (3.5, 3.6 or 3.7)"},
                {"whole-cluster", 0, FlagType::kBool, "false",
                 "all members are stopped and exported: the cluster version may be lowered"}},
      .run = RunExport};
}

Command UtilityDefragCommand() {
  return {
      .name = "defrag",
      .summary = "Gives back the space that deleted data takes in a data directory",
      .description =
          "Gives back the space that deleted data takes in the data directory of a member that "
          "does not run. A running one does so by itself.",
      .flags = {{"data-dir", 0, FlagType::kString, "", "required: the member's data directory"}},
      .run = RunOfflineDefrag};
}

}  // namespace mainstay::cli
