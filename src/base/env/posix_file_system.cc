#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <deque>
#include <filesystem>
#include <system_error>
#include <thread>

#include "base/common/mutex.h"
#include "base/env/file_system.h"
#include "base/env/this_thread.h"

namespace mainstay {
namespace {

// What a writer may leave to the kernel. Without a limit it collects a snapshot's gigabytes and
// writes them in one go, and every sync of the log waits for that.
constexpr uint64_t kUnsyncedBytesMax = 256 << 10;
constexpr off_t kSlowBytes = 1 << 20;

// Frees the blocks of files that have no name any more, slowly and in small pieces: where the file
// system tells the disk of free blocks (mounted with `discard`), a sync waits for that, half a
// millisecond for each MiB.
class Closer {
 public:
  static Closer& Get() {
    static Closer& closer = *new Closer;  // its thread has no end
    return closer;
  }
  // False: too many wait, or there is no thread to be had.
  bool Take(int fd, off_t bytes) {
    MutexLock lock(mu_);
    if (!runs_) {
      pthread_t thread;
      runs_ = ::pthread_create(&thread, nullptr, Run, this) == 0 && ::pthread_detach(thread) == 0;
    }
    if (!runs_ || waiting_.size() == kWaitingMax) {
      return false;
    }
    waiting_.push_back({fd, bytes});
    waiting_bytes_ += bytes;
    any_.notify_one();
    return true;
  }

 private:
  struct Waiting {
    int fd;
    off_t bytes;
  };
  static constexpr size_t kWaitingMax = 200;
  static constexpr off_t kTruncateChunkBytes = 1 << 20;
  static constexpr std::chrono::milliseconds kPause{20};
  // Whatever waits is freed in about that time.
  static constexpr std::chrono::seconds kDelay{20};

  static void* Run(void* self) {
    NameThisThread("closer");
    for (;;) {
      static_cast<Closer*>(self)->FreeNext();
    }
  }
  void FreeNext() {
    const Waiting next = Next();
    const std::string self = "/proc/self/fd/" + std::to_string(next.fd);
    const int file = ::open(self.c_str(), O_RDWR | O_CLOEXEC);
    ::close(next.fd);
    off_t left = next.bytes;
    // A lease is given only if no other descriptor has the file open; it is not kept. An open() that
    // began before the removal may break it: SIGURG is ignored, while SIGIO would end the process.
    if (::fcntl(file, F_SETSIG, SIGURG) == 0 && ::fcntl(file, F_SETLEASE, F_WRLCK) == 0 &&
        ::fcntl(file, F_SETLEASE, F_UNLCK) == 0) {
      while (left > 0) {
        // The odd end goes first: a cut inside a block would have that block read and written.
        const off_t freed = (left - 1) % kTruncateChunkBytes + 1;
        if (::ftruncate(file, left - freed) != 0) {
          break;
        }
        left -= freed;
        Pause(file, Forget(freed));
      }
    }
    if (file >= 0) {
      ::close(file);
    }
    Forget(left);
  }
  // Returns how much still waits.
  off_t Forget(off_t bytes) {
    MutexLock lock(mu_);
    return waiting_bytes_ -= bytes;
  }
  // `file` is on the disk that `waiting` bytes are to be freed on.
  static void Pause(int file, off_t waiting) {
    struct statvfs disk{};
    if (::fstatvfs(file, &disk) == 0 &&
        disk.f_bavail * disk.f_frsize < 4 * static_cast<uint64_t>(waiting)) {
      return;  // the room is needed
    }
    const off_t chunks = std::max<off_t>(1, waiting / kTruncateChunkBytes);
    std::this_thread::sleep_for(
        std::min<std::chrono::microseconds>(kPause, std::chrono::microseconds(kDelay) / chunks));
  }
  Waiting Next() {
    MutexLock lock(mu_);
    while (waiting_.empty()) {
      any_.wait(mu_);
    }
    const Waiting next = waiting_.front();
    waiting_.pop_front();
    return next;
  }

  Mutex mu_;
  CondVar any_;
  std::deque<Waiting> waiting_ ABSL_GUARDED_BY(mu_);
  off_t waiting_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  bool runs_ ABSL_GUARDED_BY(mu_) = false;
};

// The blocks go with the last descriptor of a file without a name.
void Close(int fd) {
  struct stat info{};
  const bool is_slow = ::fstat(fd, &info) == 0 && info.st_nlink == 0 && info.st_size >= kSlowBytes;
  if (!is_slow || !Closer::Get().Take(fd, info.st_size)) {
    ::close(fd);
  }
}

class PosixFile : public File {
 public:
  PosixFile(int fd, std::string path) : fd_(fd), path_(std::move(path)) {}
  PosixFile(const PosixFile&) = delete;
  PosixFile& operator=(const PosixFile&) = delete;
  ~PosixFile() override { Close(fd_); }

  Status ReadAt(uint64_t offset, size_t length, std::string* out) const override {
    out->resize(length);
    size_t done = 0;
    while (done < length) {
      const ssize_t n =
          ::pread(fd_, out->data() + done, length - done, static_cast<off_t>(offset + done));
      if (n < 0) {
        if (errno == EINTR) {
          continue;
        }
        return Fail("read");
      }
      if (n == 0) {
        break;
      }
      done += static_cast<size_t>(n);
    }
    out->resize(done);
    return absl::OkStatus();
  }
  bool ReadCached(uint64_t offset, std::span<char> out) const override {
    const iovec to{out.data(), out.size()};
    return ::preadv2(fd_, &to, 1, static_cast<off_t>(offset), RWF_NOWAIT) ==
           static_cast<ssize_t>(out.size());
  }
  void Prefetch(uint64_t offset, size_t length) const override {
    // Only a hint: the read that follows reports what is wrong.
    ::posix_fadvise(fd_, static_cast<off_t>(offset), static_cast<off_t>(length),
                    POSIX_FADV_WILLNEED);
  }
  Status WriteAt(uint64_t offset, std::string_view bytes) override {
    while (!bytes.empty()) {
      const ssize_t n = ::pwrite(fd_, bytes.data(), bytes.size(), static_cast<off_t>(offset));
      if (n < 0) {
        if (errno == EINTR) {
          continue;
        }
        return Fail("write");
      }
      bytes.remove_prefix(static_cast<size_t>(n));
      offset += static_cast<uint64_t>(n);
      unsynced_ += static_cast<uint64_t>(n);
    }
    return unsynced_ < kUnsyncedBytesMax ? absl::OkStatus() : WriteBack();
  }
  Status DataSync() override {
    unsynced_ = 0;
    return ::fdatasync(fd_) == 0 ? absl::OkStatus() : Fail("sync");
  }
  Status Truncate(uint64_t size) override {
    return ::ftruncate(fd_, static_cast<off_t>(size)) == 0 ? absl::OkStatus() : Fail("truncate");
  }
  Status Preallocate(uint64_t size) override {
    // tmpfs undoes the whole allocation at a signal, and a CPU profile sends one every 10 ms.
    sigset_t profiling, before;
    sigemptyset(&profiling);
    sigaddset(&profiling, SIGPROF);
    ::pthread_sigmask(SIG_BLOCK, &profiling, &before);
    const int error = ::posix_fallocate(fd_, 0, static_cast<off_t>(size));
    ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return error == 0 ? absl::OkStatus() : ErrnoStatus("allocate " + path_, error);
  }
  StatusOr<uint64_t> Size() const override {
    struct stat info{};
    if (::fstat(fd_, &info) != 0) {
      return Fail("stat");
    }
    return static_cast<uint64_t>(info.st_size);
  }
  const std::string& path() const override { return path_; }

 private:
  Status Fail(std::string_view what) const {
    return ErrnoStatus(std::string(what) + " " + path_, errno);
  }
  // Starts to write what is there, and waits for what was started before.
  Status WriteBack() {
    unsynced_ = 0;
    return ::sync_file_range(fd_, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) == 0
               ? absl::OkStatus()
               : Fail("write");
  }

  const int fd_;
  const std::string path_;
  uint64_t unsynced_ = 0;  // bytes; owned by the writing thread
};

class PosixLock : public FileLock {
 public:
  explicit PosixLock(int fd) : fd_(fd) {}
  PosixLock(const PosixLock&) = delete;
  PosixLock& operator=(const PosixLock&) = delete;
  ~PosixLock() override { ::close(fd_); }

 private:
  const int fd_;
};

class Posix : public FileSystem {
 public:
  StatusOr<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    int flags = O_CLOEXEC | (mode == OpenMode::kRead ? O_RDONLY : O_RDWR);
    if (mode == OpenMode::kCreate) {
      flags |= O_CREAT | O_EXCL;
    } else if (mode == OpenMode::kCreateOrOpen) {
      flags |= O_CREAT;
    }
    const int fd = ::open(path.c_str(), flags, 0600);
    if (fd < 0) {
      return ErrnoStatus("open " + path, errno);
    }
    return std::make_unique<PosixFile>(fd, path);
  }
  Status Rename(const std::string& from, const std::string& to) override {
    return ::rename(from.c_str(), to.c_str()) == 0
               ? absl::OkStatus()
               : ErrnoStatus("rename " + from + " to " + to, errno);
  }
  Status Remove(const std::string& path) override {
    const int fd = ::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    const int error = ::remove(path.c_str()) == 0 ? 0 : errno;
    if (fd >= 0) {
      Close(fd);
    }
    return error == 0 ? absl::OkStatus() : ErrnoStatus("remove " + path, error);
  }
  Status RemoveTree(const std::string& path) override {
    std::error_code error;
    std::filesystem::remove_all(path, error);
    return error ? ErrnoStatus("remove " + path, error.value()) : absl::OkStatus();
  }
  Status MakeDirs(const std::string& path) override {
    std::string made;
    for (size_t at = 0; at != std::string::npos;) {
      at = path.find('/', at + 1);
      made = path.substr(0, at);
      if (::mkdir(made.c_str(), 0700) == 0) {
        // A synced file is lost with its directory. A parent that may not be read cannot be synced.
        if (const std::string parent = made + "/.."; ::access(parent.c_str(), R_OK) == 0) {
          MS_RETURN_IF_ERROR(SyncDir(parent));
        }
      } else if (errno != EEXIST) {
        return ErrnoStatus("create directory " + made, errno);
      }
    }
    struct stat info{};
    if (::stat(path.c_str(), &info) != 0 || !S_ISDIR(info.st_mode)) {
      return ErrnoStatus("create directory " + path, ENOTDIR);
    }
    return absl::OkStatus();
  }
  StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    std::vector<std::string> names;
    std::error_code error;
    for (std::filesystem::directory_iterator it(dir, error), end; !error && it != end;
         it.increment(error)) {
      names.push_back(it->path().filename().string());
    }
    if (error) {
      return ErrnoStatus("list " + dir, error.value());
    }
    std::sort(names.begin(), names.end());
    return names;
  }
  uint32_t Permissions(const std::string& path) override {
    struct stat info{};
    return ::stat(path.c_str(), &info) == 0 ? info.st_mode & 07777 : 0700;
  }
  bool Exists(const std::string& path) override { return ::access(path.c_str(), F_OK) == 0; }
  std::optional<uint64_t> FreeBytes(const std::string& path) override {
    struct statvfs disk{};
    if (::statvfs(path.c_str(), &disk) != 0 || disk.f_blocks == 0) {
      return std::nullopt;
    }
    return disk.f_bavail * disk.f_frsize;
  }
  void Evict(const std::string& path) override {
    if (const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC); fd >= 0) {
      ::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
      Close(fd);
    }
  }
  Status SyncDir(const std::string& dir) override {
    const int fd = ::open(dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
      return ErrnoStatus("open " + dir, errno);
    }
    const int error = ::fsync(fd) == 0 ? 0 : errno;
    ::close(fd);
    return error == 0 ? absl::OkStatus() : ErrnoStatus("sync " + dir, error);
  }
  StatusOr<std::unique_ptr<FileLock>> Lock(const std::string& path) override {
    int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 && errno == EISDIR) {
      fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    }
    if (fd < 0) {
      return ErrnoStatus("open " + path, errno);
    }
    if (::flock(fd, LOCK_EX | LOCK_NB) != 0) {
      const int error = errno;
      ::close(fd);
      return error == EWOULDBLOCK ? Unavailable("lock " + path + ": held by another process")
                                  : ErrnoStatus("lock " + path, error);
    }
    return std::make_unique<PosixLock>(fd);
  }
};

}  // namespace

FileSystem& PosixFileSystem() {
  static Posix fs;
  return fs;
}

Status CheckFreeSpace(FileSystem& fs, const std::string& path, uint64_t bytes) {
  const uint64_t needed = bytes + (96 << 20);
  const uint64_t free = fs.FreeBytes(path).value_or(needed);
  if (free >= needed) {
    return absl::OkStatus();
  }
  return ResourceExhausted("the disk of " + path + " has " + std::to_string(free >> 20) +
                           " MiB free, and " + std::to_string(needed >> 20) + " are needed");
}

StatusOr<std::string> ReadWholeFile(FileSystem& fs, const std::string& path, uint64_t size_max) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file, fs.Open(path, OpenMode::kRead));
  std::string out;
  // Not by size: files of /proc and pipes say 0.
  MS_RETURN_IF_ERROR(file->ReadAt(0, 64 << 10, &out));
  if (out.size() == 64 << 10) {
    MS_ASSIGN_OR_RETURN(const uint64_t size, file->Size());
    if (size > size_max) {
      return ResourceExhausted("read " + path + ": larger than allowed");
    }
    MS_RETURN_IF_ERROR(file->ReadAt(0, size, &out));
  }
  return out;
}

Status WriteFileAtomically(FileSystem& fs, const std::string& path, std::string_view bytes) {
  const std::string part = path + ".tmp";
  {
    MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file, fs.Open(part, OpenMode::kCreateOrOpen));
    MS_RETURN_IF_ERROR(file->Truncate(0));
    MS_RETURN_IF_ERROR(file->WriteAt(0, bytes));
    MS_RETURN_IF_ERROR(file->DataSync());
  }
  MS_RETURN_IF_ERROR(fs.Rename(part, path));
  const size_t slash = path.rfind('/');
  return fs.SyncDir(slash == std::string::npos ? "." : slash == 0 ? "/" : path.substr(0, slash));
}

}  // namespace mainstay
