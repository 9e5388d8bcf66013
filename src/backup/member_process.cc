#include "backup/member_process.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/openat2.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <sstream>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "fmt/format.h"

#include "backup/format/frame_codec.h"
#include "base/common/coding.h"
#include "base/common/log.h"
#include "base/common/sha256.h"
#include "base/common/text.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "objstore/aws_config.h"

namespace mainstay::backup {
namespace {

constexpr char kNoteName[] = "mainstay-backup-settings";
constexpr size_t kProcFileBytesMax = 2 << 20;
constexpr int kOpenAttemptsMax = 1000;
constexpr int kNoteSeals = F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL;
// The fields of a note, which null bytes separate.
enum NoteField : uint8_t { kNonce, kUrl, kKeyFile, kCredentialsFile, kWorkingDir, kNoteFields };

std::string PathOfDescriptor(int fd) {
  return fmt::format("/proc/self/fd/{}", fd);
}

// Returns the start of a file in /proc, or "" if its process has ended or is closed to this user.
std::string ReadProcFile(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  if (fd < 0) {
    return "";
  }
  std::string text(kProcFileBytesMax, '\0');
  text.resize(static_cast<size_t>(std::max<ssize_t>(::read(fd, text.data(), text.size()), 0)));
  ::close(fd);
  return text;
}

// Returns the numbers in the line `name` of the text of /proc/PID/status.
std::vector<uint32_t> IdsIn(const std::string& status, std::string_view name) {
  std::vector<uint32_t> ids;
  for (const std::string& line : Split(status, '\n')) {
    std::istringstream words(line.starts_with(name) ? line.substr(name.size()) : "");
    for (uint32_t id = 0; words >> id;) {
      ids.push_back(id);
    }
  }
  return ids;
}

// Returns the note at `path`, or "" unless the process with this `status` has only the IDs of the
// note's creator. A set-user-ID program can inherit a note and an environment from any user.
std::string ReadOwnNote(const std::string& path, const std::string& status) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  if (fd < 0) {
    return "";
  }
  const absl::Cleanup close_note = [fd] { ::close(fd); };
  // A mount can give another user's file the name of a note, but not its seals.
  const int seals = ::fcntl(fd, F_GET_SEALS);
  struct stat file{};
  const bool own = seals >= 0 && (seals & kNoteSeals) == kNoteSeals && ::fstat(fd, &file) == 0 &&
                   IdsIn(status, "Uid:") == std::vector<uint32_t>(4, file.st_uid) &&
                   IdsIn(status, "Gid:") == std::vector<uint32_t>(4, file.st_gid);
  return own ? ReadProcFile(PathOfDescriptor(fd)) : "";
}

bool IsSameFile(const std::string& one, const std::string& other) {
  std::error_code missing;
  return std::filesystem::equivalent(one, other, missing);
}

Status RefuseAccess() {
  return Internal("a member's files can only be read");
}

// A read-only view of the files of the process whose directory in /proc is `proc`.
class FilesOfProcess final : public FileSystem {
 public:
  FilesOfProcess(const std::string& proc, std::string working_dir, std::string status)
      : root_(proc + "/root"), working_dir_(std::move(working_dir)), status_(std::move(status)) {}

  // Returns a path by which this process reaches the file. Fails if the other one cannot read it.
  StatusOr<std::string> Translate(const std::string& path) const {
    MS_ASSIGN_OR_RETURN(const int fd, OpenAsProcess(path));
    const std::string opened = PathOfDescriptor(fd);
    std::error_code error;
    const std::string resolved = std::filesystem::read_symlink(opened, error);
    const bool shared = IsSameFile(opened, resolved);
    ::close(fd);
    if (error) {
      return ErrnoStatus("resolve " + path, error.value());
    }
    return shared ? resolved : root_ + resolved;
  }

  StatusOr<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    MS_RETURN_IF_ERROR(mode == OpenMode::kRead ? absl::OkStatus() : RefuseAccess());
    MS_ASSIGN_OR_RETURN(const int fd, OpenAsProcess(path));
    auto file = PosixFileSystem().Open(PathOfDescriptor(fd), mode);
    ::close(fd);
    return file;
  }
  bool Exists(const std::string& path) override { return Translate(path).ok(); }

  Status Rename(const std::string&, const std::string&) override { return RefuseAccess(); }
  Status Remove(const std::string&) override { return RefuseAccess(); }
  Status RemoveTree(const std::string&) override { return RefuseAccess(); }
  Status MakeDirs(const std::string&) override { return RefuseAccess(); }
  StatusOr<std::vector<std::string>> List(const std::string&) override { return RefuseAccess(); }
  std::optional<uint64_t> FreeBytes(const std::string&) override { return std::nullopt; }
  StatusOr<std::vector<FileSize>> ListSizes(const std::string&) override { return RefuseAccess(); }
  Status SyncDir(const std::string&) override { return RefuseAccess(); }
  StatusOr<std::unique_ptr<FileLock>> Lock(const std::string&) override { return RefuseAccess(); }

 private:
  // Gives the calling thread the real IDs of the process. Returns false and sets errno if it fails.
  // The C library's functions would change all threads.
  bool AdoptUser() const {
    const auto user = IdsIn(status_, "Uid:");
    const auto group = IdsIn(status_, "Gid:");
    const auto groups = IdsIn(status_, "Groups:");
    errno = ESRCH;
    return !user.empty() && !group.empty() &&
           (user[0] == ::geteuid() ||
            (::syscall(SYS_setgroups, groups.size(), groups.data()) == 0 &&
             ::syscall(SYS_setgid, group[0]) == 0 && ::syscall(SYS_setuid, user[0]) == 0));
  }

  // Takes from the calling thread the capabilities that the process lacks, as root in a container
  // does. Returns false and sets errno if it fails.
  bool DropCapabilities() const {
    constexpr std::string_view kLine = "\nCapEff:";
    uint64_t allowed = 0;
    if (const size_t at = status_.find(kLine); at != std::string::npos) {
      std::istringstream(status_.substr(at + kLine.size())) >> std::hex >> allowed;
    }
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    __user_cap_data_struct sets[2]{};
    if (::syscall(SYS_capget, &header, sets) != 0) {
      return false;
    }
    const uint64_t held = uint64_t{sets[1].effective} << 32 | sets[0].effective;
    sets[0].effective &= static_cast<uint32_t>(allowed);
    sets[1].effective &= static_cast<uint32_t>(allowed >> 32);
    return (held & ~allowed) == 0 || ::syscall(SYS_capset, &header, sets) == 0;
  }

  // Returns a descriptor, which the caller must close.
  StatusOr<int> OpenAsProcess(const std::string& path) const {
    constexpr int kFlags = O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC;
    const std::string absolute = path.starts_with('/') ? path : working_dir_ + "/" + path;
    const bool same_root = IsSameFile(root_, "/");
    const int root = ::open(root_.c_str(), O_PATH | O_CLOEXEC);
    if (root < 0) {
      return ErrnoStatus("open " + root_, errno);
    }
    int fd = -1, error = 0;
    std::thread([&] {
      if (AdoptUser() && DropCapabilities()) {
        const open_how how{kFlags, 0, RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS};
        // With ".." in the path, any rename or mount on the host makes the call fail with EAGAIN.
        int attempts = 0;
        do {
          fd = static_cast<int>(::syscall(SYS_openat2, root, absolute.c_str(), &how, sizeof(how)));
        } while (fd < 0 && errno == EAGAIN && ++attempts < kOpenAttemptsMax);
        // Kernels before 5.6 and old seccomp profiles lack openat2().
        if (fd < 0 && (errno == ENOSYS || errno == EPERM) && same_root) {
          fd = ::openat(root, ("." + absolute).c_str(), kFlags);
        }
      }
      error = errno;
    }).join();
    ::close(root);
    return fd >= 0 ? StatusOr<int>(fd) : ErrnoStatus("open the member's " + absolute, error);
  }

  const std::string root_, working_dir_, status_;
};

// A read-only file:// target. Each file is opened as the member, whose user can put a link to
// another cluster's backups into the directory.
class DirectoryOfProcess final : public objstore::Target {
 public:
  DirectoryOfProcess(FilesOfProcess& files, const std::string& directory)
      : files_(files), root_(directory + "/") {}

  StatusOr<std::string> Get(const std::string& name, uint64_t offset, size_t length) override {
    MS_ASSIGN_OR_RETURN(const auto file, files_.Open(root_ + name, OpenMode::kRead));
    MS_ASSIGN_OR_RETURN(const uint64_t size, file->Size());
    std::string bytes;
    MS_RETURN_IF_ERROR(
        file->ReadAt(offset, std::min<uint64_t>(length, size - std::min(size, offset)), &bytes));
    return bytes;
  }
  StatusOr<std::vector<std::string>> List(const std::string& directory,
                                          const std::string& after) override {
    MS_ASSIGN_OR_RETURN(std::string root, files_.Translate(root_));
    return objstore::OpenDirectoryTarget(std::move(root), {})->List(directory, after);
  }
  std::string Describe() const override { return "directory " + root_; }

  Status Put(const std::string&, std::string) override { return RefuseAccess(); }
  StatusOr<std::unique_ptr<objstore::Upload>> BeginUpload(const std::string&, uint64_t) override {
    return RefuseAccess();
  }
  Status Remove(const std::string&) override { return RefuseAccess(); }
  Status AbortUploads(const std::string&) override { return RefuseAccess(); }

 private:
  FilesOfProcess& files_;
  const std::string root_;
};

class FoundProcess final : public MemberProcess {
 public:
  // Takes ownership of `proc`, the descriptor of the process's directory in /proc.
  FoundProcess(int proc, std::string status, std::vector<std::string> note)
      : proc_(proc),
        note_(std::move(note)),
        variables_(Split(ReadProcFile(PathOfDescriptor(proc) + "/environ"), '\0')),
        files_(PathOfDescriptor(proc), note_[kWorkingDir], std::move(status)) {}
  FoundProcess(const FoundProcess&) = delete;
  FoundProcess& operator=(const FoundProcess&) = delete;
  ~FoundProcess() override { ::close(proc_); }

  const std::string& url() const override { return note_[kUrl]; }
  StatusOr<FrameCodec> LoadCodec() override { return FrameCodec::Load(note_[kKeyFile], files_); }

  StatusOr<std::unique_ptr<objstore::Target>> OpenTarget() override {
    MS_ASSIGN_OR_RETURN(objstore::TargetUrl where, objstore::ParseTargetUrl(url()));
    if (!where.directory.empty()) {
      return std::make_unique<DirectoryOfProcess>(files_, where.directory);
    }
    const objstore::AwsEnvironment env{SystemClock(), files_,
                                       [this](const std::string& name) { return Variable(name); }};
    MS_ASSIGN_OR_RETURN(const objstore::AwsConfig config, objstore::AwsConfig::Load(env));
    for (const std::string& ca_file :
         {where.ca_file, config.Setting("AWS_CA_BUNDLE", "ca_bundle"), Variable("SSL_CERT_FILE")}) {
      if (!ca_file.empty()) {
        MS_ASSIGN_OR_RETURN(where.ca_file, files_.Translate(ca_file));
        break;
      }
    }
    return objstore::OpenS3Target(std::move(where), note_[kCredentialsFile], {}, env);
  }

 private:
  std::string Variable(const std::string& name) const {
    const auto found = std::ranges::find_if(
        variables_, [&name](const std::string& entry) { return entry.starts_with(name + "="); });
    return found == variables_.end() ? "" : found->substr(name.size() + 1);
  }

  const int proc_;
  const std::vector<std::string> note_, variables_;
  FilesOfProcess files_;
};

}  // namespace

SettingsNote::SettingsNote(const Settings& settings) {
  if (settings.url.empty()) {
    return;
  }
  std::error_code removed;  // Without a working directory, relative paths fail for the member too.
  const std::string note = Join(
      {fmt::format("{:x}-{:x}", SystemRandom().Next64(), SystemRandom().Next64()), settings.url,
       settings.key_file, settings.credentials_file, std::filesystem::current_path(removed)},
      std::string(1, '\0'));
  fd_ = ::memfd_create(kNoteName, MFD_CLOEXEC | MFD_ALLOW_SEALING);
  if (fd_ >= 0 && ::write(fd_, note.data(), note.size()) == std::ssize(note) &&
      ::fcntl(fd_, F_ADD_SEALS, kNoteSeals) == 0) {
    digest_ = Hex(Sha256Of(note));
    return;
  }
  const Status status = ErrnoStatus("create an anonymous file", errno);
  MS_LOG(kWarn, "mainstayctl on this host will need flags to read the backups")
      .Error(Message(status));
}

SettingsNote::~SettingsNote() {
  if (fd_ >= 0) {
    ::close(fd_);
  }
}

std::unique_ptr<MemberProcess> MemberProcess::Find(const std::vector<std::string>& digests) {
  // Errors are normal here: processes end, and most belong to other users.
  const auto list = [](const std::string& dir) {
    return PosixFileSystem().List(dir).value_or(std::vector<std::string>());
  };
  const std::string link = fmt::format("/memfd:{} (deleted)", kNoteName);
  for (const std::string& pid : list("/proc")) {
    // Unlike the path, the descriptor never refers to a later process with the same ID.
    const int proc =
        ::open(("/proc/" + pid).c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (proc < 0) {
      continue;
    }
    const std::string dir = PathOfDescriptor(proc);
    for (const std::string& fd : list(dir + "/fd")) {
      const std::string path = fmt::format("{}/fd/{}", dir, fd);
      if (std::error_code closed; std::filesystem::read_symlink(path, closed).native() != link) {
        continue;
      }
      std::string status = ReadProcFile(dir + "/status");
      const std::string note = ReadOwnNote(path, status);
      std::vector<std::string> fields = Split(note, '\0');
      if (fields.size() >= kNoteFields && std::ranges::count(digests, Hex(Sha256Of(note))) > 0) {
        return std::make_unique<FoundProcess>(proc, std::move(status), std::move(fields));
      }
    }
    ::close(proc);
  }
  return nullptr;
}

}  // namespace mainstay::backup
