#include "cmd/utl/local_snapshot.h"

#include <optional>
#include <utility>

#include "fmt/format.h"

#include "base/env/file_system.h"
#include "cmd/utl/compressed_snapshot.h"
#include "cmd/utl/stopped_member.h"

namespace mainstay::cmd {

bool NeedsConversion(const std::string& source) {
  const std::optional<MemberDirectory> member = FindMemberDirectory(source);
  return member ? !member->of_etcd || PosixFileSystem().Exists(source + "/")
                : IsCompressedSnapshot(source);
}

Status ConvertToSnapshot(const std::string& source,
                         const std::string& wal_dir,
                         const std::string& output) {
  const std::optional<MemberDirectory> member = FindMemberDirectory(source);
  const Status status =
      member ? SnapshotStoppedMember(*member, wal_dir, output) : UnpackSnapshot(source, output);
  if (status.ok()) {
    return status;
  }
  // Always return FailedPrecondition. If a file inside a data directory is missing, `status` is
  // NotFound, which callers would wrongly report as "`source` does not exist".
  return Annotate(
      absl::StatusCode::kFailedPrecondition, status,
      fmt::format("cannot {} {}: ", member ? "read" : "unpack", source),
      member && member->of_etcd && !absl::IsUnavailable(status)
          ? ". To use etcd's database without its WAL, name a copy of member/snap/db instead"
          : "");
}

StatusOr<LocalSnapshot> OpenLocalSnapshot(const FlagSet& flags, const std::string& source) {
  if (!NeedsConversion(source)) {
    return LocalSnapshot{source};
  }
  MS_ASSIGN_OR_RETURN(auto scratch, ScratchDir::Make(flags.String("scratch-dir")));
  const std::string path = scratch->path() + "/snapshot.db";
  MS_RETURN_IF_ERROR(ConvertToSnapshot(source, flags.String("source-wal-dir"), path));
  return LocalSnapshot{path, std::move(scratch)};
}

}  // namespace mainstay::cmd
