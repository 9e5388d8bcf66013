// Commands that make or change a data directory while no server runs on it.
#include <fmt/format.h>

#include "backend/backend.h"
#include "cli/commands.h"
#include "common/log.h"
#include "common/status.h"
#include "env/file_system.h"
#include "env/name_service.h"
#include "membership/member.h"
#include "storage/data_dir.h"
#include "storage/initial_cluster.h"
#include "storage/restore.h"

namespace mainstay::cli {
namespace {

std::vector<std::string> Split(const std::string& text) {
  std::vector<std::string> out;
  for (size_t at = 0; at <= text.size();) {
    const size_t comma = std::min(text.find(',', at), text.size());
    out.push_back(text.substr(at, comma - at));
    at = comma + 1;
  }
  return out;
}

StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir) {
  return backend::OpenRocks(dir, {});
}

Status Restore(const Invocation& in) {
  server::RestoreOptions options;
  options.snapshot = in.args[0];
  options.skip_hash_check = in.flags.Bool("skip-hash-check");
  options.bump_revision = in.flags.Uint("bump-revision");
  server::Options& member = options.member;
  member.name = in.flags.String("name");
  member.data_dir = in.flags.String("data-dir");
  if (member.data_dir.empty()) {
    member.data_dir = member.name + ".etcd";
  }
  member.wal_dir = in.flags.String("wal-dir");
  member.initial_cluster_token = in.flags.String("initial-cluster-token");
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> advertised,
                      membership::ParseUrls(Split(in.flags.String("initial-advertise-peer-urls"))));
  MS_ASSIGN_OR_RETURN(const server::UrlsByName cluster,
                      membership::ParseInitialCluster(in.flags.String("initial-cluster")));
  MS_RETURN_IF_ERROR(server::CheckNewCluster(member.name, advertised, cluster, SystemNames()));
  member.initial_cluster = server::InitialMembers(cluster);
  return server::RestoreMember(PosixFileSystem(), OpenStore, options);
}

int RunRestore(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "snapshot restore requires exactly one argument");
  }
  if ((in.flags.Uint("bump-revision") > 0) != in.flags.Bool("mark-compacted")) {
    return Fail(kExitBadArguments, "--mark-compacted required if --revision-bump > 0");
  }
  const Status status = Restore(in);
  if (absl::IsNotFound(status)) {
    return Fail(kExitError, fmt::format("open {}: no such file or directory", in.args[0]));
  }
  return status.ok() ? kExitOk : Fail(kExitError, Message(status));
}

Status Defragment(const std::string& data_dir) {
  server::Options options;
  options.data_dir = data_dir;
  FileSystem& files = PosixFileSystem();
  if (!files.Exists(data_dir + "/member/store") &&
      !files.Exists(data_dir + "/member/store.current")) {
    return NotFound("there is no store of Mainstay in it");
  }
  MS_ASSIGN_OR_RETURN(const server::DataDir dir, server::OpenDataDir(files, options));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, OpenStore(dir.store));
  const uint64_t before = store->FilesBytes();
  MS_RETURN_IF_ERROR(store->CompactAll(nullptr));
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

}  // namespace

Command SnapshotRestoreCommand() {
  return {
      .name = "restore",
      .arguments = "<filename> --data-dir {output dir} [options]",
      .summary = "Makes a member's data directory of a snapshot file",
      .description =
          "Makes a data directory of a snapshot file, for one member of a new cluster. Run it for "
          "each member with the same file, --initial-cluster and --initial-cluster-token, then "
          "start them all.",
      .flags =
          {{"data-dir", 0, FlagType::kString, "", "directory to make ('<name>.etcd' if empty)"},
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
            "mark everything up to the new revision as compacted (goes with --bump-revision)"}},
      .run = RunRestore};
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
