#include "storage/restore.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "backend/backend.h"
#include "common/coding.h"
#include "common/log.h"
#include "membership/rows.h"
#include "snapshot/import.h"
#include "storage/conf_state_json.h"
#include "storage/first_entries.h"
#include "wal/wal.h"

namespace mainstay::server {
namespace {

constexpr Term kFirstTerm{1};

struct Places {
  std::string data_dir;
  std::string member;  // appears whole, at the end
  std::string part;
  std::string wal;  // where the log is written
  bool own_wal_dir = false;
};

StatusOr<Places> FindPlaces(FileSystem& files, const Options& member) {
  Places out;
  out.data_dir = member.data_dir;
  out.member = member.data_dir + "/member";
  out.part = out.member + ".part";
  out.own_wal_dir = !member.wal_dir.empty() && member.wal_dir != out.member + "/wal";
  out.wal = out.own_wal_dir ? member.wal_dir : out.part + "/wal";
  if (files.Exists(member.data_dir)) {
    const StatusOr<std::vector<std::string>> names = files.List(member.data_dir);
    if (!names.ok() || !names->empty()) {
      return FailedPrecondition(
          fmt::format("data-dir \"{}\" not empty or could not be read", member.data_dir));
    }
  }
  if (out.own_wal_dir && files.Exists(member.wal_dir)) {
    return FailedPrecondition(fmt::format("wal-dir \"{}\" exists", member.wal_dir));
  }
  return out;
}

raft::SnapshotMeta MetaOf(const std::vector<raft::Entry>& entries, const NewMember& who) {
  raft::SnapshotMeta meta;
  meta.index = entries.back().index;
  meta.term = kFirstTerm;
  for (const membership::Member& member : who.founders) {
    meta.conf_state.voters.push_back(member.id);
  }
  std::sort(meta.conf_state.voters.begin(), meta.conf_state.voters.end());
  return meta;
}

Status MakeStore(FileSystem& files,
                 const BackendFactory& open_backend,
                 const RestoreOptions& options,
                 const NewMember& who,
                 const raft::SnapshotMeta& meta,
                 const std::string& dir) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<backend::Backend> store, open_backend(dir));
  snapshot::ImportOptions import;
  import.mark = {meta.index, meta.term};
  import.digest =
      options.skip_hash_check ? snapshot::DigestCheck::kSkip : snapshot::DigestCheck::kRequired;
  import.with_membership = false;
  import.bump_revision = options.bump_revision;
  for (const membership::Member& member : who.founders) {
    import.rows.push_back({std::string(membership::kMembersBucket), HexId(member.id.value()),
                           membership::MemberToJson(member)});
  }
  import.rows.push_back(
      {std::string(kMetaBucket), std::string(kConfStateKey), ConfStateToJson(meta.conf_state)});
  MS_ASSIGN_OR_RETURN(const snapshot::Imported imported,
                      snapshot::ImportImage(files, options.snapshot, *store, import));
  if (options.bump_revision > 0) {
    MS_LOG(kInfo, "bumping latest revision")
        .Num("latest-revision", imported.image_revision)
        .Unsigned("bump-amount", options.bump_revision)
        .Num("new-latest-revision", imported.revision);
    MS_LOG(kInfo, "marking revision compacted").Num("revision", imported.compact_revision);
  }
  return absl::OkStatus();
}

Status MakeLog(FileSystem& files,
               const NewMember& who,
               const std::vector<raft::Entry>& entries,
               const raft::SnapshotMeta& meta,
               const std::string& dir) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<wal::Writer> log,
                      wal::Writer::Create(files, dir, {who.ids.member, who.ids.cluster}, {}));
  // All have voted for the same member in term 1, so that none of them wins it twice.
  const raft::HardState state{kFirstTerm, meta.conf_state.voters.front(), meta.index};
  MS_RETURN_IF_ERROR(log->Append(entries, state));
  MS_RETURN_IF_ERROR(log->SaveSnapshot(meta));
  return log->Sync();
}

Status MakeMember(FileSystem& files,
                  const BackendFactory& open_backend,
                  const RestoreOptions& options,
                  const NewMember& who,
                  const Places& places) {
  const std::vector<raft::Entry> entries = FirstEntries(who.founders);
  const raft::SnapshotMeta meta = MetaOf(entries, who);
  MS_RETURN_IF_ERROR(files.MakeDirs(places.part));
  MS_RETURN_IF_ERROR(MakeStore(files, open_backend, options, who, meta, places.part + "/store"));
  MS_RETURN_IF_ERROR(files.MakeDirs(places.wal));
  MS_RETURN_IF_ERROR(MakeLog(files, who, entries, meta, places.wal));
  MS_RETURN_IF_ERROR(files.SyncDir(places.part));
  MS_RETURN_IF_ERROR(files.Rename(places.part, places.member));
  return files.SyncDir(places.data_dir);
}

void LogPlaces(std::string_view message, const RestoreOptions& options, const Places& places) {
  MS_LOG(kInfo, message)
      .Str("path", options.snapshot)
      .Str("wal-dir", places.own_wal_dir ? places.wal : places.member + "/wal")
      .Str("data-dir", places.data_dir);
}

}  // namespace

Status RestoreMember(FileSystem& files,
                     const BackendFactory& open_backend,
                     const RestoreOptions& options) {
  MS_ASSIGN_OR_RETURN(const NewMember who, NewMemberFrom(options.member));
  MS_ASSIGN_OR_RETURN(const Places places, FindPlaces(files, options.member));
  LogPlaces("restoring snapshot", options, places);
  const Status made = MakeMember(files, open_backend, options, who, places);
  if (!made.ok()) {
    // So that the next attempt finds the place as free as this one did.
    for (const std::string& path : {places.part, places.own_wal_dir ? places.wal : ""}) {
      if (const Status removed = path.empty() ? Status() : files.RemoveTree(path); !removed.ok()) {
        MS_LOG(kWarn, "failed to remove what was restored in part").Error(Message(removed));
      }
    }
    return made;
  }
  LogPlaces("restored snapshot", options, places);
  return absl::OkStatus();
}

}  // namespace mainstay::server
