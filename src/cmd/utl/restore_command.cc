// Implements the mainstayutl commands that create or modify a data directory while no server is
// using it: `snapshot restore`, `log repair`, `defrag` and `export`.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "base/common/log.h"
#include "base/common/status.h"
#include "base/common/text.h"
#include "base/env/disk_errors.h"
#include "base/env/file_system.h"
#include "base/env/name_service.h"
#include "cmd/utl/commands.h"
#include "cmd/utl/local_snapshot.h"
#include "cmd/utl/stopped_member.h"
#include "kube/encoding.h"
#include "kube/layout.h"
#include "kube/objects.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/etcd_v2.h"
#include "member/datadir/export_mark.h"
#include "member/datadir/initial_cluster.h"
#include "member/datadir/log_salvage.h"
#include "member/datadir/restore.h"
#include "member/takeover/export.h"
#include "store/backend/backend.h"
#include "store/membership/member.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"
#include "store/snapshot/bolt_reader.h"
#include "store/snapshot/digest.h"

namespace mainstay::cmd {
namespace {

StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<backend::Backend> store, backend::OpenRocks(dir, {}));
  MS_RETURN_IF_ERROR(mvcc::CheckStoreFormat(*store));
  return store;
}

StatusOr<member::RestoreOptions> ReadRestoreFlags(const Invocation& in) {
  member::RestoreOptions options;
  options.bump_revision = in.flags.Uint("bump-revision");
  member::Options& member = options.member;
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
  MS_ASSIGN_OR_RETURN(const member::UrlsByName cluster,
                      membership::ParseInitialCluster(in.flags.String("initial-cluster")));
  MS_RETURN_IF_ERROR(member::CheckNewCluster(member.name, advertised, cluster, SystemNames()));
  member.initial_cluster = member::InitialMembers(cluster);
  return options;
}

// Returns true if the command is `snapshot restore DIR/member/snap/db --skip-hash-check` and the
// member's WAL is available. Many etcd runbooks contain this command, but the database file alone
// lacks the newest writes. If this function returns true, the caller also replays the WAL to
// recover those writes.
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

bool IsKubernetesObject(std::string_view value) {
  // The first test spares the values of other applications a scan of all their bytes.
  return kube::PlainValue(value).encoding() != kube::Encoding::kOther &&
         kube::ReadObjectMetadata(value).is_object;
}

// Returns true if the snapshot file has data of a Kubernetes API server, under any prefix.
StatusOr<bool> HoldsKubernetesData(const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                      PosixFileSystem().Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(snapshot::BoltReader reader, snapshot::BoltReader::Open(*file));
  bool found = false;
  const auto check = [&found, layout = kube::Layout()](std::string_view bucket, std::string_view,
                                                       std::string_view value) {
    mvcc::Record record;
    found = bucket == "key" && mvcc::DecodeRecord(value, &record) &&
            (layout.Owns(record.key) || IsKubernetesObject(record.value));
    return found ? absl::CancelledError("found") : absl::OkStatus();
  };
  const Status status = reader.Walk([](std::string_view) { return absl::OkStatus(); }, check);
  MS_RETURN_IF_ERROR(found ? absl::OkStatus() : status);
  return found;
}

// Returns the bump for a restore without --bump-revision. Kubernetes' controllers keep stale objects
// and miss changes if a revision is used twice, and so does any watcher whose writes were dropped.
StatusOr<uint64_t> DefaultBump(const member::RestoreOptions& options, bool lacks_writes) {
  const StatusOr<bool> needed = lacks_writes ? true : HoldsKubernetesData(options.snapshot);
  if (!needed.ok() && !options.skip_hash_check) {
    // A wrong digest is the better explanation of an unreadable page.
    MS_ASSIGN_OR_RETURN(const auto file, PosixFileSystem().Open(options.snapshot, OpenMode::kRead));
    MS_RETURN_IF_ERROR(snapshot::CheckDigest(*file, snapshot::DigestCheck::kRequired));
  }
  MS_RETURN_IF_ERROR(needed.status());
  if (*needed) {
    Err(fmt::format(
        "The source {}, so the revision is raised by {} and marked as compacted.\n"
        "Restore all members in the same way. --bump-revision 0 keeps the revision.\n",
        lacks_writes ? "has lost writes" : "holds Kubernetes data", kRecoveryRevisionBump));
  }
  return *needed ? kRecoveryRevisionBump : 0;
}

Status Restore(const Invocation& in) {
  if (in.flags.Changed("initial-memory-map-size")) {
    MS_LOG(kWarn, "this flag has no effect in Mainstay")
        .Str("flag", "initial-memory-map-size")
        .Str("reason", "the store is not bbolt");
  }
  MS_ASSIGN_OR_RETURN(member::RestoreOptions options, ReadRestoreFlags(in));
  options.snapshot = in.args[0];
  options.skip_hash_check = in.flags.Bool("skip-hash-check");
  bool lacks_writes = false;
  // Under etcd's names, the result must equal that of etcd's tools, which other members may use.
  if (!in.flags.Changed("bump-revision") && !ActsAsEtcdTool(in.program)) {
    options.choose_bump = [&] { return DefaultBump(options, lacks_writes); };
  }
  std::unique_ptr<ScratchDir> scratch;
  if (const Status source = CheckLocalSource(in.args[0]); !source.ok()) {
    // As in etcdutl, a mistake in the directories is reported first.
    options.make_snapshot = [source] { return source; };
  } else if (NeedsConversion(in.args[0]) || NamesEtcdMemberWithWal(in)) {
    MS_ASSIGN_OR_RETURN(scratch, ScratchDir::Make(in.flags.String("scratch-dir")));
    options.snapshot = scratch->path() + "/snapshot.db";
    options.make_snapshot = [&] {
      return ConvertToSnapshot(in.args[0], in.flags.String("source-wal-dir"), options.snapshot,
                               &lacks_writes);
    };
  }
  return RestoreFrom(in.args[0], options);
}

int RunRestore(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "snapshot restore requires exactly one argument");
  }
  if ((in.flags.Uint("bump-revision") > 0) != in.flags.Bool("mark-compacted")) {
    return Fail(kExitBadArguments, "--mark-compacted required if --revision-bump > 0");
  }
  const Status status = Restore(in);
  if (absl::IsNotFound(status) && !NeedsConversion(in.args[0]) &&
      !PosixFileSystem().Exists(in.args[0])) {
    return Fail(kExitError, fmt::format("open {}: no such file or directory", in.args[0]));
  }
  return status.ok() ? kExitOk : Fail(kExitError, Message(status));
}

Status CheckOwner(const std::string& member_dir) {
  // Refuse to run as root on another user's data. Opening the store would create root-owned files
  // that the server could not read.
  struct stat info{};
  if (::geteuid() == 0 && ::stat((member_dir + member::kLockFile).c_str(), &info) == 0 &&
      info.st_uid != 0) {
    return FailedPrecondition(
        fmt::format("run this as user {}, who owns the data directory", info.st_uid));
  }
  return absl::OkStatus();
}

// Opens and locks the data directory of a stopped member. Fails if the member is running, or if its
// store is missing or marked as faulty.
StatusOr<member::DataDir> OpenStopped(const member::Options& options) {
  FileSystem& files = PosixFileSystem();
  if (!files.Exists(options.data_dir + "/member/store") &&
      !files.Exists(options.data_dir + "/member/store.current")) {
    return NotFound("the directory contains no Mainstay store; check --data-dir");
  }
  MS_RETURN_IF_ERROR(CheckOwner(options.data_dir + "/member"));
  MS_ASSIGN_OR_RETURN(member::DataDir dir, member::OpenDataDir(files, options));
  MS_RETURN_IF_ERROR(dir.fault);
  return dir;
}

// Prints where the WAL is damaged, and which entries a repair keeps and loses.
void PrintSalvage(const member::LogSalvage& plan) {
  const uint64_t kept = plan.last_kept.value();
  fmt::print("Damage: {}\nKept:   entries up to {} ({} in the store, {} in the WAL)\n", plan.damage,
             kept, plan.kept.snapshot.index.value(), plan.kept.entries.size());
  if (!plan.last_synced) {
    fmt::print(
        "Lost:   all entries after {}; their number is unknown, because the WAL has no sync mark\n",
        kept);
  } else if (const uint64_t last = plan.last_synced->value(); last > kept) {
    fmt::print("Lost:   entries {} to {} ({} requests that may have been acknowledged)\n", kept + 1,
               last, last - kept);
  } else {
    fmt::print("Lost:   no entry that is known to have been synced\n");
  }
}

Status RepairLog(const member::Options& options, bool dry_run) {
  FileSystem& files = DataFileSystem();
  MS_ASSIGN_OR_RETURN(const member::DataDir dir, OpenStopped(options));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, OpenStore(dir.store));
  MS_ASSIGN_OR_RETURN(member::LogSalvage plan, member::PlanLogSalvage(files, dir, *store));
  // If the WAL looks damaged, read it a second time before repairing it. The first result may come
  // from a transient read error, and a repair would then discard intact entries.
  if (!plan.damage.empty()) {
    MS_ASSIGN_OR_RETURN(plan, member::PlanLogSalvage(files, dir, *store));
  }
  if (plan.damage.empty()) {
    fmt::print("The WAL in {} is intact; there is nothing to repair.\n", dir.wal);
    return absl::OkStatus();
  }
  PrintSalvage(plan);
  if (::access(dir.wal.c_str(), W_OK) != 0 && errno != ENOENT) {
    return ErrnoStatus("write to " + dir.wal, errno);
  }
  if (dry_run) {
    fmt::print("The WAL was not changed (--dry-run).\n");
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(member::RebuildLog(files, options, plan));
  if (dir.has_log) {
    fmt::print("Copy:   {}/*.damaged\n", dir.wal);
  }
  fmt::print("The member can start. {}\n",
             plan.has_other_voters
                 ? "It votes again when it has caught up with a leader. If none can be elected, "
                   "run `mainstayctl recover-quorum`."
                 : "It raises its revision and compacts its history, so that clients which cache "
                   "or watch read everything again.");
  return absl::OkStatus();
}

int RunLogRepair(Invocation& in) {
  member::Options options;
  options.data_dir = in.flags.String("data-dir");
  options.wal_dir = in.flags.String("wal-dir");
  if (options.data_dir.empty()) {
    return Fail(kExitError, "required flag(s) \"data-dir\" not set");
  }
  const Status status = RepairLog(options, in.flags.Bool("dry-run"));
  return status.ok() ? kExitOk
                     : Fail(kExitError, fmt::format("failed to repair the WAL of {}: {}",
                                                    options.data_dir, Message(status)));
}

Status Defragment(const std::string& data_dir) {
  member::Options options;
  options.data_dir = data_dir;
  MS_ASSIGN_OR_RETURN(const member::DataDir dir, OpenStopped(options));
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

// Converts the data directory of a stopped member into an etcd data directory. An in-place export
// that was interrupted can be run again: if etcd's files have already been written, this function
// only calls FinishExport().
Status ExportMember(const member::Options& member, const takeover::ExportOptions& options) {
  FileSystem& files = PosixFileSystem();
  const std::string member_dir = member.data_dir + "/member";
  MS_RETURN_IF_ERROR(CheckOwner(member_dir));
  const bool in_place = options.output_dir.empty();
  if (!in_place || !files.Exists(member_dir + member::kExportedDir)) {
    // An export can be interrupted after its last step. The operator who then runs it again must
    // not be told to look for the member in another directory.
    if (const auto found = FindMemberDirectory(member.data_dir); found && found->of_etcd) {
      return FailedPrecondition("it is already a data directory of etcd");
    }
    MS_ASSIGN_OR_RETURN(const member::DataDir dir, OpenStopped(member));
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
  const auto version = member::ParseDowngradeTarget(in.flags.String("storage-version"));
  if (version < member::kEtcd35 || version > ParseServerVersion(member::kServerVersion)) {
    return Fail(kExitBadArguments, "--storage-version must be 3.5, 3.6 or 3.7");
  }
  member::Options member;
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
      "{0} is a data directory for etcd {1}. Its WAL is in {0}/member/wal.\n"
      "Both directories are the same member, so Mainstay no longer starts on {2}.\n"
      "To cancel the export before etcd has run, delete {0} and {2}/member{3}.\n",
      options.output_dir, version->Short(), member.data_dir, member::kExportMarkFile);
  return kExitOk;
}

}  // namespace

Command SnapshotRestoreCommand() {
  return {
      .name = "restore",
      .arguments = "<filename> --data-dir {output dir} [options]",
      .summary = "Creates a member's data directory from a snapshot file",
      .description =
          "Creates the data directory for one member of a new cluster from a snapshot file.\n"
          "Run the command for each member with the same file, --initial-cluster and\n"
          "--initial-cluster-token, and then start all members.\n\n"
          "The file may be compressed with gzip, zstd or zip. You can give the data\n"
          "directory of a stopped member instead of a file. The command then includes the\n"
          "writes in that member's WAL, and does not modify its directory.\n\n"
          "Without --bump-revision, the revision is raised and marked as compacted if the\n"
          "source holds Kubernetes data, or is a data directory that has lost writes. Under\n"
          "the name etcdutl, only the flag raises it.",
      .flags = {{"data-dir", 0, FlagType::kString, "",
                 "data directory to create (default: <name>.etcd)"},
                {"wal-dir", 0, FlagType::kString, "",
                 "directory for the new member's WAL (default: inside the data directory)"},
                {"name", 0, FlagType::kString, "default", "name of the member that is restored"},
                {"initial-cluster", 0, FlagType::kString, "default=http://localhost:2380",
                 "all members of the new cluster, as comma-separated name=peer-URL pairs"},
                {"initial-cluster-token", 0, FlagType::kString, "etcd-cluster",
                 "token that gives the new cluster a different ID from other clusters with the "
                 "same URLs"},
                {"initial-advertise-peer-urls", 0, FlagType::kString, "http://localhost:2380",
                 "comma-separated peer URLs of the member that is restored"},
                {"skip-hash-check", 0, FlagType::kBool, "false",
                 "do not verify the file's SHA-256 digest; required for a database file copied "
                 "from etcd's data directory"},
                {"initial-memory-map-size", 0, FlagType::kUint, "10737418240",
                 "has no effect; accepted for compatibility with etcdutl", /*hidden=*/true},
                {"bump-revision", 0, FlagType::kUint, "0",
                 "number to add to the snapshot's revision (requires --mark-compacted, unless it "
                 "is 0; default: 1000000000 for Kubernetes data, and otherwise 0)"},
                {"mark-compacted", 0, FlagType::kBool, "false",
                 "mark all revisions before the new one as compacted (requires --bump-revision)"},
                kSourceWalDirFlag,
                kScratchDirFlag},
      .run = RunRestore};
}

Command UtilityLogCommand() {
  const Command repair{
      .name = "repair",
      .summary = "Repairs a stopped member's damaged WAL by discarding the lost entries",
      .description =
          "Shows where the WAL of a stopped member is damaged and which entries are lost,\n"
          "and then writes a new WAL with the remaining entries. The old segments are kept\n"
          "as *.damaged. Run the command as the user that runs the server. The only voter\n"
          "of a cluster then raises its revision, so that no revision is used twice.\n\n"
          "A member of a healthy cluster of three or more does not need this command. Start\n"
          "the member, and it fetches the lost entries from the leader.",
      .flags = {{"data-dir", 0, FlagType::kString, "",
                 "data directory of the stopped member (required)"},
                {"wal-dir", 0, FlagType::kString, "", "the member's --wal-dir, if it has one"},
                {"dry-run", 0, FlagType::kBool, "false",
                 "show what would be lost, without changing the WAL"}},
      .run = RunLogRepair};
  return {.name = "log",
          .summary = "Commands for a stopped member's write-ahead log (WAL)",
          .subcommands = {repair}};
}

Command UtilityExportCommand() {
  return {.name = "export",
          .summary = "Converts a stopped member's data into an etcd data directory",
          .description =
              "Writes a data directory on which etcd can start as the same member, with the\n"
              "same IDs, revisions, leases, users and Raft state. The other members may keep\n"
              "running. Run the command as the user that runs the server.\n\n"
              "After an export to --output-dir, Mainstay does not start on the old directory\n"
              "until you remove the file member/exported from it.",
          .flags = {{"data-dir", 0, FlagType::kString, "",
                     "data directory of the stopped member (required)"},
                    {"wal-dir", 0, FlagType::kString, "", "the member's --wal-dir, if it has one"},
                    {"output-dir", 0, FlagType::kString, "",
                     "new or empty directory to write etcd's data directory to"},
                    {"in-place", 0, FlagType::kBool, "false",
                     "convert the member's own data directory, instead of writing to --output-dir"},
                    {"storage-version", 0, FlagType::kString, "",
                     "version of etcd that will use the directory: 3.5, 3.6 or 3.7 (required)"},
                    {"whole-cluster", 0, FlagType::kBool, "false",
                     "confirm that all members are stopped and will be exported, which allows "
                     "lowering the cluster version"}},
          .run = RunExport};
}

Command UtilityDefragCommand() {
  return {.name = "defrag",
          .summary = "Frees the disk space of deleted data in a stopped member's data directory",
          .description =
              "Runs garbage collection on the data directory of a stopped member, which frees\n"
              "the disk space of deleted data. This is rarely needed, because a running member\n"
              "collects garbage automatically.",
          .flags = {{"data-dir", 0, FlagType::kString, "",
                     "data directory of the stopped member (required)"}},
          .run = RunOfflineDefrag};
}

}  // namespace mainstay::cmd
