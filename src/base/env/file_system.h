// Interfaces for file access. The server uses the POSIX implementation. Tests and the simulator use
// one that models crashes, in which unsynced data may be lost or partly written.
//
// Threads     FileSystem is thread-safe. A File may be read from any thread, but only one thread at
//             a time may change it.
// Errors      A failed system call returns NotFound for a missing path, AlreadyExists for a path
//             that must not exist, ResourceExhausted for a full disk, and Internal otherwise. Every
//             error message names the path. A failed sync must not be retried, because the kernel
//             may have dropped the data from the page cache. The caller must stop the member
//             instead.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"

namespace mainstay {

// An open file. Offsets and sizes are in bytes. Destroying the object closes the file without
// syncing it.
class File {
 public:
  virtual ~File() = default;
  // Reads `length` bytes at `offset` into `*out`, or fewer at the end of the file. Thread-safe.
  virtual Status ReadAt(uint64_t offset, size_t length, std::string* out) const = 0;
  // If all requested bytes at `offset` are in the page cache, copies them to `out` and returns
  // true. Otherwise returns false without blocking, and the caller should use ReadAt().
  // Thread-safe.
  virtual bool ReadCached(uint64_t /*offset*/, std::span<char> /*out*/) const { return false; }
  // Hints that the `length` bytes at `offset` will be read soon, so that the kernel can start
  // loading them. Thread-safe.
  virtual void Prefetch(uint64_t /*offset*/, size_t /*length*/) const {}
  // Writes `bytes` at `offset`. The data is not durable until DataSync() succeeds.
  virtual Status WriteAt(uint64_t offset, std::string_view bytes) = 0;
  // Makes the file's data durable, along with the metadata needed to read it, like fdatasync().
  virtual Status DataSync() = 0;
  // Sets the file's size, like ftruncate(). Growing a file fills the new part with zeros. The new
  // size is not durable until DataSync() succeeds.
  virtual Status Truncate(uint64_t size) = 0;
  // Allocates disk blocks for the first `size` bytes, so that later writes need not allocate any.
  // If the file is shorter than `size`, it is extended with zeros. Returns ResourceExhausted if the
  // disk is full.
  virtual Status Preallocate(uint64_t size) = 0;
  // Returns the file's current size in bytes, including preallocated space.
  virtual StatusOr<uint64_t> Size() const = 0;
  // Returns the path with which the file was opened, even if the file has been renamed since.
  virtual const std::string& path() const = 0;
  // Returns true if path() is known to lead to another file by now, or to none. Only a file that
  // was opened with kReadWrite can tell.
  virtual bool IsDisplaced() const { return false; }
};

enum class OpenMode : uint8_t {
  kRead,          // Opens an existing file for reading.
  kReadWrite,     // Opens an existing file for reading and writing.
  kCreate,        // Creates a file for reading and writing, and fails if it exists.
  kCreateOrOpen,  // Opens a file for reading and writing, and creates it if necessary.
};

// A held file lock. Destroying the object releases the lock.
class FileLock {
 public:
  virtual ~FileLock() = default;
};

// A file's name in its directory, and its size.
struct FileSize {
  std::string name;
  int64_t bytes = 0;
};

// The interface for opening, renaming and removing files and directories. A creation, rename or
// removal is durable only after SyncDir().
class FileSystem {
 public:
  virtual ~FileSystem() = default;
  // Opens the file at `path`. A new file is created with permissions 0600. Returns NotFound if
  // `mode` requires an existing file and there is none, and AlreadyExists if `mode` is kCreate and
  // the file exists.
  virtual StatusOr<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) = 0;
  // Renames `from` to `to` atomically, like rename(). An existing file at `to` is replaced.
  virtual Status Rename(const std::string& from, const std::string& to) = 0;
  // Removes a file or an empty directory. Returns NotFound if `path` does not exist. The disk space
  // of a large file is freed gradually in the background.
  virtual Status Remove(const std::string& path) = 0;
  // Removes `path` and everything below it. Succeeds if `path` does not exist.
  virtual Status RemoveTree(const std::string& path) = 0;
  // Creates the directory and any missing parents with permissions 0700. Succeeds if the directory
  // already exists.
  virtual Status MakeDirs(const std::string& path) = 0;
  // Returns the sorted names of the entries in `dir`, without "." and "..". Returns NotFound if
  // `dir` does not exist.
  virtual StatusOr<std::vector<std::string>> List(const std::string& dir) = 0;
  // Returns true if `path` exists. Returns false if it does not, or if that cannot be determined.
  virtual bool Exists(const std::string& path) = 0;
  // Returns the permission bits of `path`, or 0700 if they cannot be determined.
  virtual uint32_t Permissions(const std::string& path) {
    (void)path;
    return 0700;
  }
  // Returns the free space in bytes on the file system that holds `path`, or nullopt if it is
  // unknown.
  virtual std::optional<uint64_t> FreeBytes(const std::string& path) = 0;
  // Holds back some inodes of the file system of `dir`, where that is possible. Open() uses them when
  // all others are taken, and FreeBytes() returns 0 when few are left. A later call replaces used ones.
  virtual void HoldInodes(const std::string& /*dir*/) {}
  // Returns the files directly in `dir` with their sizes, without opening them. Returns NotFound if
  // `dir` does not exist.
  virtual StatusOr<std::vector<FileSize>> ListSizes(const std::string& dir) = 0;
  // Returns false if the two paths are known to take their space from different disks.
  virtual bool ShareSpace(const std::string& /*a*/, const std::string& /*b*/) { return true; }
  // Hints that the kernel should drop the file's already synced pages from the page cache.
  virtual void Evict(const std::string& /*path*/) {}
  // Makes creations, renames and removals in `dir` durable.
  virtual Status SyncDir(const std::string& dir) = 0;
  // Takes an exclusive advisory lock on `path`, creating the file if necessary. Returns Unavailable
  // if another process holds the lock. The call does not wait for the lock.
  virtual StatusOr<std::unique_ptr<FileLock>> Lock(const std::string& path) = 0;
  // Returns a text that tells the file at `path` from its copies, or an empty string if that is
  // not possible. The text stays the same across writes, renames and reboots.
  virtual std::string Fingerprint(const std::string& /*path*/) { return {}; }
};

// Returns the process-wide FileSystem that accesses the real disk.
FileSystem& PosixFileSystem();

// Returns ResourceExhausted unless the disk that holds `path` has `bytes` of free space, plus
// `reserve`. The default is for the member's next WAL segment and RocksDB flush. Call this
// function before optional work that could fill the disk.
Status CheckFreeSpace(FileSystem& fs,
                      const std::string& path,
                      uint64_t bytes = 0,
                      uint64_t reserve = 96 << 20);
// Returns the content of a file. Returns NotFound if the file does not exist, and ResourceExhausted
// if it is larger than `size_max`. The size limit is not enforced for files smaller than 64 KiB.
StatusOr<std::string> ReadWholeFile(FileSystem& fs, const std::string& path, uint64_t size_max);
// Replaces the content of `path` so that a crash leaves either the old or the new content. It
// writes and syncs a temporary file, renames it, and syncs the directory. Returns the error of the
// first step that fails.
Status WriteFileAtomically(FileSystem& fs, const std::string& path, std::string_view bytes);

}  // namespace mainstay
