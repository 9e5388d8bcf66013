// Disk is an in-memory file system that simulates power loss and disk faults. Synced data survives
// a power loss. Unsynced data may be lost, torn or reordered.
//
// Role        Disk implements FileSystem. A test runs production code on it, cuts the power at a
//             chosen operation, calls PowerOn(), and then runs recovery on the surviving data.
// Invariants  I1 Each sector of kSectorBytes is written atomically, but sectors reach the disk in
//                any order.
//             I2 File data is durable after DataSync() on the file.
//             I3 A creation, rename or removal is durable after SyncDir() on its directory. A crash
//                preserves a prefix of the unsynced directory changes, as a journaling file system
//                does, except with Survival::kReordered. A rename is atomic.
// Threads     All methods are thread-safe. A run is repeatable if the calls come in the same order.
// Errors      While the power is off, file operations return Unavailable("power is off").
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/file_system.h"
#include "base/env/random.h"

namespace mainstay::sim {

inline constexpr uint64_t kSectorBytes = 512;

// Selects how much unsynced data survives a power loss.
enum class Survival : uint8_t {
  kNothing,     // Only synced data survives.
  kEverything,  // All written data survives and becomes durable.
  kRandom,      // Each sector reverts to any state that it has had since the last sync.
  // Like kRandom, but directory changes also survive out of order, as POSIX allows. This exposes a
  // missing SyncDir() between two changes. Changes of the same name keep their order. A rename
  // survives only with the earlier creations in its directory, which RocksDB relies on.
  kReordered,
  // Only the process was killed. All written data is still there, but a later power loss can lose
  // the unsynced part.
  kUnsynced,
};

// An operation that modifies or syncs a file or a directory.
struct DiskStep {
  enum class Kind : uint8_t { kCreate, kWrite, kResize, kSync, kRename, kRemove, kSyncDir };
  Kind kind;
  std::string_view path;  // For a rename, the new path.
};

// The ways in which Damage() can corrupt a synced file.
enum class DamageKind : uint8_t {
  kFlipped,  // One bit is flipped.
  kZeroed,   // Up to eight consecutive sectors are zeroed.
  kStale,    // A sector loses its last write, or holds a copy of an earlier sector.
  kCut,      // The file is truncated at a random offset.
  kRemoved,
  kUnreadable,  // Opening the file fails with an I/O error.
};
inline constexpr uint64_t kDamageKindCount = 6;

class Disk : public FileSystem {
 public:
  Disk();
  ~Disk() override;

  StatusOr<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override;
  Status Rename(const std::string& from, const std::string& to) override;
  Status Remove(const std::string& path) override;
  Status RemoveTree(const std::string& path) override;
  Status MakeDirs(const std::string& path) override;
  StatusOr<std::vector<std::string>> List(const std::string& dir) override;
  bool Exists(const std::string& path) override;
  StatusOr<std::vector<FileSize>> ListSizes(const std::string& dir) override;
  std::optional<uint64_t> FreeBytes(const std::string& path) override;
  Status SyncDir(const std::string& dir) override;
  StatusOr<std::unique_ptr<FileLock>> Lock(const std::string& path) override;

  // Creates a directory like mkdir(). Unlike with MakeDirs(), the directory and all files in it can
  // be lost until SyncDir() is called on its parent. Succeeds if the directory already exists.
  Status MakeUnsyncedDir(const std::string& path);

  // Returns the number of steps so far. A step is an operation that modifies or syncs a file or a
  // directory. Steps are numbered from 1.
  uint64_t steps() const;
  // Cuts the power during the disk operation with the number `step` (see steps()). An interrupted
  // write or directory change may or may not reach the disk, and an interrupted sync has no effect.
  // Passing 0 cancels the power cut.
  void PowerOffAt(uint64_t step);
  // Calls `decide` at each step, on the thread that takes the step, and cuts the power during the
  // step if it returns true. Calls do not overlap. `decide` must not use the disk.
  void PowerOffWhen(std::function<bool(const DiskStep&)> decide);
  // Makes each step fail with the status that `decide` returns for it, as FailAt() does. The rules
  // of PowerOffWhen() apply to `decide`.
  void FailWhen(std::function<Status(const DiskStep&)> decide);
  // Cuts the power now. File operations fail until PowerOn() is called.
  void PowerOff();
  bool powered() const;
  // Restores the power and discards unsynced data according to `survival`. Files that were open
  // before remain unusable, and all file locks are released.
  void PowerOn(Survival survival, Random& random);
  // Makes the disk operation with the number `step` (see steps()) fail with `status` and have no
  // effect. Other operations are unaffected.
  void FailAt(uint64_t step, Status status);
  // While `fails(path)` returns true, reading, opening and listing that path fail with EIO, and
  // Exists() returns false. The stored data does not change.
  void FailReadsWhile(std::function<bool(const std::string& path)> fails);
  // Returns the error that FailReadsWhile() currently injects for `path`, or OK if there is none.
  Status TryRead(const std::string& path);
  // Sets a callback that is called with a file's new path whenever the file is created or renamed.
  // The callback must not use the disk.
  void OnNewPath(std::function<void(const std::string& path, bool renamed)> then);
  // Returns how many operations have failed because of FailAt(), FailReadsWhile() or a full disk.
  uint64_t refusals() const;
  // Limits the total size of all files. A write that exceeds the limit fails with ResourceExhausted
  // (ENOSPC).
  void SetCapacity(uint64_t bytes);
  // Sets the capacity, and keeps SetCapacity() from raising it above `bytes`.
  void SetVolumeBytes(uint64_t bytes);
  uint64_t volume_bytes() const;

  // Corrupts the file at a random offset before its trailing zeros.
  // REQUIRES: the file exists and has no unsynced changes.
  void Damage(const std::string& path, DamageKind kind, Random& random);
  // Returns the paths of all files under `dir`, including those in subdirectories.
  std::vector<std::string> FilesBelow(const std::string& dir) const;
  // Flips one bit in both the synced and the current content. REQUIRES: the byte exists.
  void FlipBit(const std::string& path, uint64_t byte, int bit);
  // Returns the current content of a file, including unsynced writes. REQUIRES: the file exists.
  std::string Content(const std::string& path) const;
  // Creates or replaces a file durably. The call does not count toward steps(), so it triggers no
  // injected fault.
  void SetContent(const std::string& path, std::string bytes);

 private:
  friend class SimFile;
  struct Inode;
  struct DirChange;
  class Held;

  Status Step(DiskStep::Kind kind, std::string_view path) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // Returns, for each unsynced directory change, whether it survives a power loss.
  std::vector<bool> ChooseSurvivors(Survival survival, Random& random) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status Readable(const std::string& path) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  Status Alive(uint64_t epoch) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void Change(std::string dir, std::string from, std::string to, std::shared_ptr<Inode> inode)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  uint64_t Used() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  mutable Mutex mu_;
  std::map<std::string, std::shared_ptr<Inode>> names_ ABSL_GUARDED_BY(mu_);
  std::map<std::string, std::shared_ptr<Inode>> durable_names_ ABSL_GUARDED_BY(mu_);
  std::vector<DirChange> changes_ ABSL_GUARDED_BY(mu_);
  std::map<std::string, bool> dirs_ ABSL_GUARDED_BY(mu_);
  std::map<std::string, uint64_t> locks_ ABSL_GUARDED_BY(mu_);
  uint64_t steps_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t refusals_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t power_off_at_ ABSL_GUARDED_BY(mu_) = 0;
  uint64_t epoch_ ABSL_GUARDED_BY(mu_) = 1;  // Incremented by each PowerOn().
  bool off_ ABSL_GUARDED_BY(mu_) = false;
  uint64_t volume_bytes_ ABSL_GUARDED_BY(mu_) = UINT64_MAX;
  uint64_t capacity_ ABSL_GUARDED_BY(mu_) = ~uint64_t{0};
  std::function<bool(const DiskStep&)> power_off_when_ ABSL_GUARDED_BY(mu_);
  std::function<Status(const DiskStep&)> fail_when_ ABSL_GUARDED_BY(mu_);
  std::map<uint64_t, Status> failures_ ABSL_GUARDED_BY(mu_);
  std::function<bool(const std::string&)> read_fails_ ABSL_GUARDED_BY(mu_);
  std::function<void(const std::string&, bool)> on_new_path_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::sim
