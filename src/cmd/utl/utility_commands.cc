// Builds the command tree of mainstayutl, and implements `snapshot status` and `hashkv`.
// mainstayctl also offers `snapshot status`, because etcdctl had it before 3.6 and many runbooks
// still use it.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/common/go_text.h"
#include "base/common/json_writer.h"
#include "base/common/status.h"
#include "base/env/file_system.h"
#include "cmd/cli/standard_commands.h"
#include "cmd/cli/table.h"
#include "cmd/session/printer.h"
#include "cmd/utl/commands.h"
#include "cmd/utl/local_snapshot.h"
#include "cmd/utl/snapshot_source.h"
#include "store/snapshot/snapshot_status.h"

namespace mainstay::cmd {
namespace {

const std::vector<FlagSpec>& UtilityFlags() {
  static const auto& flags = *new std::vector<FlagSpec>{
      {"write-out", 'w', FlagType::kString, "simple",
       "output format: simple, table, json or fields; not every command supports all of them"},
      {"timeout", 0, FlagType::kDuration, "10s",
       "has no effect, because snapshot files are read without a lock; accepted for compatibility "
       "with etcdutl",
       /*hidden=*/true},
  };
  return flags;
}

// One value of a command's result, with its name and text in each output format.
struct Column {
  std::string head;    // Column heading for -w table.
  std::string field;   // Field name for -w fields.
  std::string json;    // Field name for -w json.
  std::string value;   // Text for -w simple and -w table.
  std::string number;  // Text for -w fields and -w json.
};

int Print(Invocation& in, const std::vector<Column>& columns) {
  const std::string& wanted = in.flags.String("write-out");
  const std::optional<Format> format = ParseFormat(wanted);
  if (!format) {
    return Fail(kExitBadFeature, "unsupported output format " + wanted);
  }
  if (*format == Format::kProtobuf) {
    return Fail(kExitError, "protobuf not supported as output format");
  }
  std::vector<std::string> heads, values;
  std::string fields;
  JsonWriter json = JsonObject(JsonEscapes::kMarshal);
  for (const Column& column : columns) {
    heads.push_back(column.head);
    values.push_back(column.value);
    fields += fmt::format("\"{}\" : {}\n", column.field, column.number);
    if (column.json == "version") {
      json.Add(column.json, column.number);
    } else {
      json.Add(column.json, RawJson{column.number});
    }
  }
  switch (*format) {
    case Format::kFields:
      Out(fields);
      break;
    case Format::kJson:
      Out(json.Finish() + "\n");
      break;
    case Format::kTable:
      Out(RenderTable(heads, {values}));
      break;
    default:
      Out(fmt::format("{}\n", fmt::join(values, ", ")));
  }
  return kExitOk;
}

// Returns the error text for a snapshot file that cannot be read. A missing file and an invalid
// database are reported in etcdutl's words.
std::string FileError(const std::string& path, const Status& status) {
  if (absl::IsNotFound(status)) {
    return fmt::format("stat {}: no such file or directory", path);
  }
  std::string text{Message(status)};
  return text == "bbolt: invalid database" ? "invalid database" : text;
}

int RunSnapshotStatus(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "snapshot status requires exactly one argument");
  }
  const StatusOr<LocalSnapshot> file = OpenLocalSnapshot(in.flags, in.args[0]);
  MS_RETURN_IF_FAILED(ExitWith(file.status()));
  const auto status = snapshot::ReadSnapshotFileStatus(PosixFileSystem(), file->path);
  if (!status.ok()) {
    return Fail(kExitError, FileError(in.args[0], status.status()));
  }
  return Print(
      in,
      {{"HASH", "Hash", "hash", fmt::format("{:x}", status->hash), std::to_string(status->hash)},
       {"REVISION", "Revision", "revision", std::to_string(status->revision),
        std::to_string(status->revision)},
       {"TOTAL KEYS", "Keys", "totalKey", std::to_string(status->total_keys),
        std::to_string(status->total_keys)},
       {"TOTAL SIZE", "Size", "totalSize", HumanBytes(static_cast<uint64_t>(status->total_bytes)),
        std::to_string(status->total_bytes)},
       {"VERSION", "Version", "version", status->version, status->version}});
}

int RunOfflineHashKv(Invocation& in) {
  if (in.args.size() != 1) {
    Fail(kExitError, fmt::format("accepts 1 arg(s), received {}", in.args.size()));
    Err(UsageText(in.program, {in.root, in.command}) + "\n");
    return kExitError;
  }
  const StatusOr<LocalSnapshot> file = OpenLocalSnapshot(in.flags, in.args[0]);
  MS_RETURN_IF_FAILED(ExitWith(file.status()));
  const auto hash =
      snapshot::ReadSnapshotFileHash(PosixFileSystem(), file->path, in.flags.Int("rev"));
  if (!hash.ok()) {
    return Fail(kExitError, FileError(in.args[0], hash.status()));
  }
  const auto column = [](std::string head, std::string field, std::string json, auto number) {
    return Column{std::move(head), std::move(field), std::move(json), std::to_string(number),
                  std::to_string(number)};
  };
  return Print(in, {column("HASH", "Hash", "hash", hash->hash),
                    column("HASH REVISION", "Hash revision", "hashRevision", hash->hash_revision),
                    column("COMPACT REVISION", "Compact revision", "compactRevision",
                           hash->compact_revision)});
}

int RunMigrate(Invocation&) {
  return Fail(kExitError,
              "not applicable: Mainstay's store has one format; `mainstayutl export "
              "--storage-version` writes a data directory for etcd 3.5, 3.6 or 3.7");
}

Command MigrateCommand() {
  return {.name = "migrate",
          .summary = "Always fails, because etcdutl's migrate does not apply to Mainstay",
          .description =
              "Always fails. etcdutl's migrate changes the storage version of an etcd data\n"
              "directory, which Mainstay does not need. To write a data directory for a\n"
              "specific etcd version, use `export`.",
          .flags = {{"data-dir", 0, FlagType::kString, "",
                     "has no effect; accepted for compatibility with etcdutl"},
                    {"target-version", 0, FlagType::kString, "",
                     "has no effect; accepted for compatibility with etcdutl"},
                    {"force", 0, FlagType::kBool, "false",
                     "has no effect; accepted for compatibility with etcdutl"}},
          .run = RunMigrate};
}

}  // namespace

Command SnapshotStatusCommand() {
  return {.name = "status",
          .arguments = "<filename>",
          .summary = "Verifies a snapshot file and prints a summary of it",
          .description =
              "Prints the hash, revision, number of keys, size and storage version of a\n"
              "snapshot file. It checks every page of the file, and the SHA-256 digest at its\n"
              "end if there is one. The file may be compressed with gzip, zstd or zip. You can\n"
              "give the data directory of a stopped member instead of a file.",
          .flags = {kSourceWalDirFlag, kScratchDirFlag},
          .run = RunSnapshotStatus};
}

Command MainstayutlRoot() {
  Command hashkv{.name = "hashkv",
                 .arguments = "<filename>",
                 .summary = "Prints the hash of a snapshot file's key-value history",
                 .flags = {{"rev", 0, FlagType::kInt, "0",
                            "hash the history up to this revision (0 means the newest revision)"},
                           kSourceWalDirFlag,
                           kScratchDirFlag},
                 .run = RunOfflineHashKv};
  Command snapshot{
      .name = "snapshot",
      .summary = "Commands that inspect and restore snapshot files and backups",
      .subcommands = {SnapshotStatusCommand(), SnapshotRestoreCommand(),
                      WithEnvFile(SnapshotLsCommand()), WithEnvFile(SnapshotGetCommand()),
                      WithEnvFile(SnapshotDiffCommand()), WithEnvFile(SnapshotUnpackCommand())}};
  Command migrate = MigrateCommand();
  migrate.hidden = true;
  return {
      .name = "mainstayutl",
      .summary =
          "Works on the snapshot files, backups, data directories and certificates of a cluster",
      .examples =
          "  mainstayutl drill --from URL                       test the backups\n"
          "  mainstayutl restore --from URL --at 15m --dry-run  plan a restore\n"
          "  mainstayutl snapshot ls snapshot.db                see what takes the space\n",
      .inherited_flags = UtilityFlags(),
      .subcommands = {hashkv, snapshot, WithEnvFile(UtilityRestoreCommand()),
                      WithEnvFile(UtilityDrillCommand()), UtilityLogCommand(),
                      UtilityDefragCommand(), UtilityExportCommand(), UtilityCertCommand(), migrate,
                      CompletionCommand(), VersionCommand()}};
}

}  // namespace mainstay::cmd
