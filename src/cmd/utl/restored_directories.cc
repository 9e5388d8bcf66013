#include "cmd/utl/restored_directories.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <tuple>
#include <utility>

#include "fmt/format.h"

#include "base/env/file_system.h"
#include "cmd/utl/snapshot_source.h"
#include "cmd/utl/stopped_member.h"
#include "member/datadir/data_dir.h"
#include "store/backend/backend.h"

namespace mainstay::cmd {
namespace {

namespace fs = std::filesystem;

struct DirectorySetting {
  const char *flag, *variable;
};
constexpr DirectorySetting kDirectorySettings[] = {{"data-dir", "ETCD_DATA_DIR"},
                                                   {"wal-dir", "ETCD_WAL_DIR"}};

// Returns the absolute path of `dir`, without dots or a slash at the end.
fs::path NormalPath(const std::string& dir) {
  std::error_code unused;  // Without a working directory, the later file operations fail.
  return (fs::absolute(dir, unused) / "").lexically_normal().parent_path();
}

StatusOr<member::Options> ChooseDirectories(const FlagSet& flags) {
  if (!flags.Changed("data-dir")) {
    if (!FlagOrServerVariable(flags, "config-file").empty()) {
      return FailedPrecondition(
          "ETCD_CONFIG_FILE is set, so the server ignores its other variables; give --data-dir");
    }
    const std::string name = FlagOrServerVariable(flags, "name");
    if (const std::string own = FlagOrServerVariable(FlagSet(), "name");
        !own.empty() && own != name) {
      return FailedPrecondition(
          fmt::format("--name is {}, but ETCD_NAME is {}; run the command for {} here, or give "
                      "--data-dir to override the variables",
                      name, own, own));
    }
  }
  for (const auto& [flag, variable] : kDirectorySettings) {
    if (const std::string dir = FlagOrServerVariable(flags, flag);
        !flags.Changed(flag) && !dir.empty() && !dir.starts_with('/')) {
      return InvalidArgument(fmt::format(
          "{} is relative to the server's working directory, which is unknown; give --{}", variable,
          flag));
    }
  }
  member::Options out;
  out.data_dir = FlagOrServerVariable(flags, "data-dir");
  out.wal_dir = FlagOrServerVariable(flags, "wal-dir");
  if (out.data_dir.empty()) {
    return InvalidArgument(
        "the data directory is unknown; give --data-dir, or an --env-file that sets ETCD_DATA_DIR");
  }
  return out;
}

// Returns the user and the group of the last existing part of the path `dir` that does not belong
// to root, or root if there is none. Follows only root's symbolic links. It walks by descriptors,
// so that a user cannot pose as another by replacing a directory meanwhile.
std::pair<uid_t, gid_t> FindOwner(const std::string& dir) {
  std::pair<uid_t, gid_t> owner{0, 0};
  int at = ::open("/", O_PATH | O_CLOEXEC);
  for (const fs::path& name : NormalPath(dir).relative_path()) {
    struct stat info{};
    int next = ::openat(at, name.c_str(), O_PATH | O_CLOEXEC | O_NOFOLLOW);
    if (::fstat(next, &info) == 0 && S_ISLNK(info.st_mode) && info.st_uid == 0) {
      ::close(std::exchange(next, ::openat(at, name.c_str(), O_PATH | O_CLOEXEC)));
    }
    ::close(std::exchange(at, next));
    if (::fstat(at, &info) != 0) {
      return owner;
    }
    if (info.st_uid != 0) {
      owner = {info.st_uid, info.st_gid};
    }
  }
  ::close(at);
  return owner;
}

// Returns `dir` and its ancestors as far as they do not exist, deepest first.
std::vector<std::string> MissingDirectories(const std::string& dir) {
  std::vector<std::string> missing;
  struct stat info{};
  for (fs::path path = NormalPath(dir); ::lstat(path.c_str(), &info) != 0 && errno == ENOENT;
       path = path.parent_path()) {
    missing.push_back(path);
  }
  return missing;
}

// Returns `dir` if it exists, or else its deepest ancestor that does.
fs::path ExistingPart(const std::string& dir) {
  const std::vector<std::string> missing = MissingDirectories(dir);
  return missing.empty() ? fs::path(dir) : fs::path(missing.back()).parent_path();
}

// Returns true if the effective user may write to the directory `dir`, or may create it.
bool MayWrite(const std::string& dir) {
  return ::faccessat(AT_FDCWD, (ExistingPart(dir) / ".").c_str(), W_OK, AT_EACCESS) == 0;
}

// Fails if the restore needs a file inside `dir`, which must be empty by then.
Status CheckHoldsNoInput(const FlagSet& flags, const std::string& dir) {
  for (const std::string_view flag :
       {"from", "env-file", "backup-key-file", "backup-credentials-file"}) {
    std::string path =
        flag == "from" ? FindBackupUrl(flags).value_or("") : FlagOrServerVariable(flags, flag);
    if (constexpr std::string_view kScheme = "file://"; path.starts_with(kScheme)) {
      path.erase(0, kScheme.size());
    }
    if (!path.empty() && !IsUrl(path) &&
        (NormalPath(path) / "").string().starts_with((NormalPath(dir) / "").string())) {
      return FailedPrecondition(
          fmt::format("{} is inside {}, which must be moved aside; copy it elsewhere, and give the "
                      "copy in --{}",
                      path, dir, flag));
    }
  }
  return absl::OkStatus();
}

}  // namespace

StatusOr<std::unique_ptr<RestoredDirectories>> RestoredDirectories::Reserve(const FlagSet& flags) {
  auto out = std::make_unique<RestoredDirectories>();
  MS_ASSIGN_OR_RETURN(out->member_, ChooseDirectories(flags));
  out->user_ = ::geteuid();
  for (const std::string& dir : {out->member_.data_dir, out->member_.wal_dir}) {
    MS_RETURN_IF_ERROR(dir.empty() ? absl::OkStatus() : CheckHoldsNoInput(flags, dir));
    if (out->user_ == 0 && !dir.empty()) {
      std::tie(out->user_, out->group_) = FindOwner(dir);
    }
  }
  MS_RETURN_IF_ERROR(out->AsOwner([&] { return out->CheckAndMark(flags.Bool("dry-run")); }));
  return out;
}

RestoredDirectories::~RestoredDirectories() {
  if (created_.empty()) {
    return;
  }
  const Status status = AsOwner([this] {
    for (const std::string& dir : created_) {
      if (::rmdir(dir.c_str()) != 0 && errno != ENOENT) {
        return ErrnoStatus("remove " + dir, errno);
      }
    }
    return absl::OkStatus();
  });
  if (!status.ok()) {
    Err(fmt::format("Warning: {}.\n", Message(status)));
  }
}

Status RestoredDirectories::CheckAndMark(bool dry_run) {
  for (const std::string& dir : {member_.data_dir, member_.wal_dir}) {
    if (!dir.empty() && !MayWrite(dir)) {
      return FailedPrecondition(fmt::format(
          "the restore writes as user {0}, who cannot write to {1}; move it aside if it exists, "
          "and run `install -d -m 700 -o {0} {1}`",
          OwnerName(), dir));
    }
  }
  Status free = member::CheckRestoreDirectories(PosixFileSystem(), member_);
  if (dry_run && !absl::IsFailedPrecondition(free)) {
    return free;
  }
  // The plan tells the operator to move the old member aside, even a damaged one, but nothing else.
  if (dry_run && PosixFileSystem().Exists(member_.data_dir + "/member")) {
    if (!MayWrite(NormalPath(member_.data_dir).parent_path())) {
      Err(fmt::format("Warning: user {} cannot create {} again, so move only its contents aside.\n",
                      OwnerName(), member_.data_dir));
    }
    return absl::OkStatus();
  }
  if (const auto member = FindMemberDirectory(member_.data_dir); member && IsRunning(*member)) {
    return Unavailable(
        fmt::format("a member is running in {}; stop all members first", member_.data_dir));
  }
  if (absl::IsFailedPrecondition(free)) {
    return Annotate(absl::StatusCode::kFailedPrecondition, free, "",
                    "; move the old directory aside, and keep it until the restored cluster works");
  }
  MS_RETURN_IF_ERROR(free);
  const std::string marker = member_.data_dir + member::kRestoringDir;
  created_ = MissingDirectories(marker);
  return PosixFileSystem().MakeDirs(marker);
}

std::string RestoredDirectories::OwnerName() const {
  const passwd* const entry = ::getpwuid(user_);  // NOLINT(concurrency-mt-unsafe): main thread
  return entry != nullptr ? entry->pw_name : std::to_string(user_);
}

void RestoredDirectories::WarnIfShortOfSpace(uint64_t bytes) const {
  if (const auto free = PosixFileSystem().FreeBytes(ExistingPart(member_.data_dir));
      free && *free < bytes) {
    Err(fmt::format("Warning: the restore needs about {} MiB, but only {} MiB are free for {}.\n",
                    (bytes >> 20) + 1, *free >> 20, member_.data_dir));
  }
}

Status RestoredDirectories::Write(member::RestoreOptions options) {
  // The owner cannot enter root's scratch directory, so it reaches the file through a descriptor.
  // The directory still hides the file from all other processes.
  const int snapshot = ::open(options.snapshot.c_str(), O_RDONLY | O_CLOEXEC);
  Status status = snapshot < 0 ? ErrnoStatus("open " + options.snapshot, errno) : Status();
  if (status.ok() && user_ != ::geteuid()) {
    status =
        ::fchmod(snapshot, 0444) != 0 ? ErrnoStatus("chmod " + options.snapshot, errno) : status;
    options.snapshot = fmt::format("/proc/self/fd/{}", snapshot);
  }
  if (status.ok()) {
    status = AsOwner([&options] {
      return member::RestoreMember(
          PosixFileSystem(), [](const std::string& dir) { return backend::OpenRocks(dir, {}); },
          options);
    });
  }
  ::close(snapshot);
  if (status.ok()) {
    created_.clear();
  }
  return status;
}

Status RestoredDirectories::AsOwner(const std::function<Status()>& work) const {
  if (user_ == ::geteuid()) {
    return work();
  }
  const gid_t own_group = ::getegid();
  std::vector<gid_t> own_groups(static_cast<size_t>(::getgroups(0, nullptr)));
  const passwd* const entry = ::getpwuid(user_);  // NOLINT(concurrency-mt-unsafe): main thread
  const gid_t group = entry != nullptr ? entry->pw_gid : group_;
  const bool switched =
      ::getgroups(static_cast<int>(own_groups.size()), own_groups.data()) >= 0 &&
      (entry != nullptr ? ::initgroups(entry->pw_name, group) : ::setgroups(0, nullptr)) == 0 &&
      ::setegid(group) == 0 && ::seteuid(user_) == 0;
  const int error = errno;
  Status status = switched ? work() : ErrnoStatus("become user " + OwnerName(), error);
  if (::seteuid(0) != 0 || ::setegid(own_group) != 0 ||
      ::setgroups(own_groups.size(), own_groups.data()) != 0) {
    status.Update(ErrnoStatus("become root again", errno));
  }
  return status;
}

void WarnIfServerLooksElsewhere(const FlagSet& flags) {
  for (const auto& [flag, variable] : kDirectorySettings) {
    const std::string servers = FlagOrServerVariable(FlagSet(), flag);
    if (flags.Changed(flag) && servers.starts_with('/') &&
        NormalPath(servers) != NormalPath(flags.String(flag))) {
      Err(fmt::format("Warning: --{} is not {}, where a server with this {} looks for its data.\n",
                      flag, servers, variable));
    }
  }
}

}  // namespace mainstay::cmd
