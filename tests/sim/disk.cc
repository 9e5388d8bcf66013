#include "tests/sim/disk.h"

#include <algorithm>
#include <cerrno>
#include <set>
#include <utility>

#include "base/common/check.h"

namespace mainstay::sim {
namespace {

std::string Parent(const std::string& path) {
  const size_t slash = path.rfind('/');
  return slash == std::string::npos || slash == 0 ? "/" : path.substr(0, slash);
}

Status PowerIsOff() {
  return Unavailable("power is off");
}

Status Missing(const std::string& path) {
  return NotFound(path + ": no such file or directory");
}

template <class Map>
void MoveTree(Map* paths, const std::string& from, const std::string& to) {
  Map moved;
  for (auto& [path, value] : *paths) {
    const bool inside = path == from || path.starts_with(from + "/");
    moved[inside ? to + path.substr(from.size()) : path] = std::move(value);
  }
  *paths = std::move(moved);
}

template <class Map>
void EraseTree(Map* paths, const std::string& root) {
  std::erase_if(*paths, [&](const auto& entry) {
    return entry.first == root || entry.first.starts_with(root + "/");
  });
}

template <class Map>
uint64_t BytesOf(const Map& files) {
  uint64_t out = 0;
  for (const auto& [name, inode] : files) {
    out += inode->current.size();
  }
  return out;
}

}  // namespace

struct Disk::Inode {
  struct Write {
    uint64_t offset;
    std::string bytes;
  };
  std::string durable;
  std::string current;
  std::vector<Write> pending;   // The writes since the last sync.
  std::vector<uint64_t> sizes;  // Every size that the file has had since the last sync.
  bool unreadable = false;

  void Put(uint64_t offset, std::string_view bytes) {
    if (bytes.empty()) {
      return;
    }
    if (current.size() < offset + bytes.size()) {
      current.resize(offset + bytes.size());
      sizes.push_back(current.size());
    }
    current.replace(offset, bytes.size(), bytes);
    pending.push_back({offset, std::string(bytes)});
  }

  void Resize(uint64_t size) {
    if (size < current.size()) {
      // Record the truncation as a pending write of zeros. If the file grows again, the truncated
      // range must then read as zeros instead of its old content.
      pending.push_back({size, std::string(current.size() - size, '\0')});
    }
    current.resize(size);
    sizes.push_back(size);
  }

  void Sync() {
    if (sizes.empty()) {
      for (const Write& write : pending) {
        durable.replace(write.offset, write.bytes.size(), write.bytes);
      }
    } else {
      durable = current;
    }
    pending.clear();
    sizes.clear();
  }

  void DiscardUnsynced() {
    current = durable;
    pending.clear();
    sizes.clear();
  }

  // Simulates a power loss. The file reverts to a random size that it has had since the last sync.
  // In each sector, the unsynced writes survive only up to a random point.
  void LoseAtRandom(Random& random) {
    sizes.push_back(durable.size());
    const uint64_t size = sizes[random.Below(sizes.size())];
    std::string out = durable;
    out.resize(std::max<uint64_t>(size, current.size()));
    std::map<uint64_t, std::vector<const Write*>> sectors;
    for (const Write& write : pending) {
      for (uint64_t at = write.offset / kSectorBytes;
           at <= (write.offset + write.bytes.size() - 1) / kSectorBytes; ++at) {
        sectors[at].push_back(&write);
      }
    }
    for (const auto& [sector, writes] : sectors) {
      const uint64_t kept = random.Below(writes.size() + 1);
      for (uint64_t i = 0; i < kept; ++i) {
        const Write& write = *writes[i];
        const uint64_t from = std::max(write.offset, sector * kSectorBytes);
        const uint64_t to = std::min(
            {write.offset + write.bytes.size(), (sector + 1) * kSectorBytes, uint64_t{out.size()}});
        if (from < to) {
          out.replace(from, to - from, write.bytes, from - write.offset, to - from);
        }
      }
    }
    out.resize(size);
    current = std::move(out);
    Sync();
  }
};

// A directory change that has not been synced yet. `from` is empty for a creation, and `to` is
// empty for a removal. `inode` is null when a directory is created or renamed.
struct Disk::DirChange {
  std::string dir;
  std::string from;
  std::string to;
  std::shared_ptr<Inode> inode;

  bool creates() const { return from.empty(); }
  bool moves_tree() const { return inode == nullptr && !creates(); }
  bool Names(const std::string& path) const {
    return !path.empty() && (from == path || to == path);
  }
  // Returns true if this change cannot survive a power loss without the earlier change `lost`.
  bool DependsOn(const DirChange& lost) const {
    const bool renames = !from.empty() && !to.empty();
    return moves_tree() || lost.moves_tree() || Names(lost.from) || Names(lost.to) ||
           (renames && lost.creates() && lost.dir == dir);
  }

  void Apply(std::map<std::string, std::shared_ptr<Inode>>* names) const {
    if (inode == nullptr) {
      return creates() ? void() : MoveTree(names, from, to);
    }
    if (!from.empty()) {
      names->erase(from);
    }
    if (!to.empty()) {
      (*names)[to] = inode;
    }
  }
};

class Disk::Held : public FileLock {
 public:
  Held(Disk& disk, std::string path, uint64_t epoch)
      : disk_(disk), path_(std::move(path)), epoch_(epoch) {}
  ~Held() override {
    MutexLock lock(disk_.mu_);
    const auto it = disk_.locks_.find(path_);
    if (it != disk_.locks_.end() && it->second == epoch_) {
      disk_.locks_.erase(it);
    }
  }

 private:
  Disk& disk_;
  const std::string path_;
  const uint64_t epoch_;
};

class SimFile : public File {
 public:
  SimFile(Disk& disk, std::string path, std::shared_ptr<Disk::Inode> inode, uint64_t epoch)
      : disk_(disk), path_(std::move(path)), inode_(std::move(inode)), epoch_(epoch) {}

  Status ReadAt(uint64_t offset, size_t length, std::string* out) const override {
    MutexLock lock(disk_.mu_);
    MS_RETURN_IF_ERROR(disk_.Alive(epoch_));
    MS_RETURN_IF_ERROR(disk_.Readable(path_));
    out->clear();
    if (offset < inode_->current.size()) {
      *out = inode_->current.substr(offset, length);
    }
    return absl::OkStatus();
  }

  Status WriteAt(uint64_t offset, std::string_view bytes) override {
    MutexLock lock(disk_.mu_);
    MS_RETURN_IF_ERROR(disk_.Alive(epoch_));
    const bool fits = Fits(offset + bytes.size());
    const Status status = disk_.Step(DiskStep::Kind::kWrite, path_);
    // Record the write even if a power loss has just interrupted it, because some of its sectors
    // may still reach the disk.
    if (fits && (status.ok() || disk_.off_)) {
      inode_->Put(offset, bytes);
    }
    MS_RETURN_IF_ERROR(status);
    return fits ? absl::OkStatus() : NoSpace();
  }

  Status DataSync() override {
    MutexLock lock(disk_.mu_);
    MS_RETURN_IF_ERROR(disk_.Alive(epoch_));
    MS_RETURN_IF_ERROR(disk_.Step(DiskStep::Kind::kSync, path_));
    inode_->Sync();
    return absl::OkStatus();
  }

  Status Truncate(uint64_t size) override { return Resize(size, true); }
  Status Preallocate(uint64_t size) override { return Resize(size, false); }

  StatusOr<uint64_t> Size() const override {
    MutexLock lock(disk_.mu_);
    MS_RETURN_IF_ERROR(disk_.Alive(epoch_));
    return inode_->current.size();
  }

  const std::string& path() const override { return path_; }

 private:
  bool Fits(uint64_t size) ABSL_EXCLUSIVE_LOCKS_REQUIRED(disk_.mu_) {
    const uint64_t now = inode_->current.size();
    // FileBackend rewrites all entries at each flush, whereas RocksDB writes only the new ones. On
    // a small volume, that file therefore needs space only for its growth.
    uint64_t replaced = 0;
    if (disk_.volume_bytes_ != UINT64_MAX && path_.ends_with("/rows.tmp")) {
      const auto old = disk_.names_.find(path_.substr(0, path_.rfind('.')));
      replaced = old == disk_.names_.end() ? 0 : old->second->current.size();
    }
    return size <= now || disk_.Used() - replaced + (size - now) <= disk_.capacity_;
  }
  Status NoSpace() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(disk_.mu_) {
    ++disk_.refusals_;
    return ErrnoStatus(path_, ENOSPC);
  }
  Status Resize(uint64_t size, bool shrink) {
    MutexLock lock(disk_.mu_);
    MS_RETURN_IF_ERROR(disk_.Alive(epoch_));
    if (!Fits(size)) {
      return NoSpace();
    }
    const Status status = disk_.Step(DiskStep::Kind::kResize, path_);
    if ((status.ok() || disk_.off_) && (shrink || size > inode_->current.size())) {
      inode_->Resize(size);
    }
    return status;
  }

  Disk& disk_;
  const std::string path_;
  const std::shared_ptr<Disk::Inode> inode_;
  const uint64_t epoch_;
};

Disk::Disk() = default;
Disk::~Disk() = default;

Status Disk::Alive(uint64_t epoch) const {
  return off_ || epoch != epoch_ ? PowerIsOff() : absl::OkStatus();
}

Status Disk::Readable(const std::string& path) {
  if (!read_fails_ || !read_fails_(path)) {
    return absl::OkStatus();
  }
  ++refusals_;
  return ErrnoStatus("read " + path, EIO);
}

void Disk::FailReadsWhile(std::function<bool(const std::string&)> fails) {
  MutexLock lock(mu_);
  read_fails_ = std::move(fails);
}

Status Disk::TryRead(const std::string& path) {
  MutexLock lock(mu_);
  return Readable(path);
}

Status Disk::Step(DiskStep::Kind kind, std::string_view path) {
  ++steps_;
  if (steps_ == power_off_at_ || (power_off_when_ && power_off_when_({kind, path}))) {
    off_ = true;
    return PowerIsOff();
  }
  Status status = fail_when_ ? fail_when_({kind, path}) : absl::OkStatus();
  if (const auto failure = failures_.find(steps_); failure != failures_.end()) {
    status.Update(failure->second);
  }
  refusals_ += status.ok() ? 0 : 1;
  return status;
}

uint64_t Disk::Used() const {
  return BytesOf(names_);
}

void Disk::Change(std::string dir, std::string from, std::string to, std::shared_ptr<Inode> inode) {
  const DirChange change{std::move(dir), std::move(from), std::move(to), std::move(inode)};
  change.Apply(&names_);
  changes_.push_back(change);
  if (on_new_path_ && !off_ && !change.to.empty()) {
    on_new_path_(change.to, !change.from.empty());
  }
}

void Disk::OnNewPath(std::function<void(const std::string&, bool)> then) {
  MutexLock lock(mu_);
  on_new_path_ = std::move(then);
}

StatusOr<std::unique_ptr<File>> Disk::Open(const std::string& path, OpenMode mode) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  const auto it = names_.find(path);
  if (it != names_.end()) {
    MS_RETURN_IF_ERROR(Readable(path));
    if (it->second->unreadable) {
      return Internal("open " + path + ": input/output error");
    }
    if (mode == OpenMode::kCreate) {
      return absl::AlreadyExistsError(path + ": file exists");
    }
    return std::unique_ptr<File>(new SimFile(*this, path, it->second, epoch_));
  }
  if (mode != OpenMode::kCreate && mode != OpenMode::kCreateOrOpen) {
    return Missing(path);
  }
  const Status status = Step(DiskStep::Kind::kCreate, path);
  if (!status.ok() && !off_) {
    return status;
  }
  auto inode = std::make_shared<Inode>();
  Change(Parent(path), "", path, inode);
  MS_RETURN_IF_ERROR(status);
  return std::unique_ptr<File>(new SimFile(*this, path, inode, epoch_));
}

Status Disk::Rename(const std::string& from, const std::string& to) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  const auto it = names_.find(from);
  const bool is_dir = dirs_.contains(from);
  if (it == names_.end() && !is_dir) {
    return Missing(from);
  }
  const Status status = Step(DiskStep::Kind::kRename, to);
  if (status.ok() || off_) {
    Change(Parent(to), from, to, is_dir ? nullptr : it->second);
    if (is_dir) {
      MoveTree(&dirs_, from, to);
    }
  }
  return status;
}

Status Disk::Remove(const std::string& path) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  const auto it = names_.find(path);
  if (it == names_.end()) {
    return Missing(path);
  }
  const Status status = Step(DiskStep::Kind::kRemove, path);
  if (status.ok() || off_) {
    Change(Parent(path), path, "", it->second);
  }
  return status;
}

Status Disk::RemoveTree(const std::string& path) {
  std::vector<std::string> paths;
  {
    MutexLock lock(mu_);
    MS_RETURN_IF_ERROR(Alive(epoch_));
    for (const auto& [name, inode] : names_) {
      if (name == path || name.starts_with(path + "/")) {
        paths.push_back(name);
      }
    }
    EraseTree(&dirs_, path);
  }
  for (const std::string& name : paths) {
    MS_RETURN_IF_ERROR(Remove(name));
  }
  return absl::OkStatus();
}

Status Disk::MakeDirs(const std::string& path) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  for (std::string dir = path; dir != "/" && !dir.empty(); dir = Parent(dir)) {
    dirs_[dir] = true;
  }
  return absl::OkStatus();
}

Status Disk::MakeUnsyncedDir(const std::string& path) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  if (dirs_.contains(path)) {
    return absl::OkStatus();
  }
  if (!dirs_.contains(Parent(path))) {
    return Missing(Parent(path));
  }
  const Status status = Step(DiskStep::Kind::kCreate, path);
  if (status.ok() || off_) {
    dirs_[path] = true;
    changes_.push_back({Parent(path), "", path, nullptr});
  }
  return status;
}

StatusOr<std::vector<std::string>> Disk::List(const std::string& dir) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  MS_RETURN_IF_ERROR(Readable(dir));
  std::set<std::string> found;
  const auto add = [&](const std::string& path) {
    if (path.size() > dir.size() && path.starts_with(dir) && path[dir.size()] == '/') {
      const size_t begin = dir.size() + 1;
      found.insert(path.substr(begin, path.find('/', begin) - begin));
    }
  };
  for (const auto& [path, inode] : names_) {
    add(path);
  }
  for (const auto& [path, yes] : dirs_) {
    add(path);
  }
  if (found.empty() && !dirs_.contains(dir)) {
    return Missing(dir);
  }
  return std::vector<std::string>(found.begin(), found.end());
}

bool Disk::Exists(const std::string& path) {
  MutexLock lock(mu_);
  return !off_ && Readable(path).ok() && (names_.contains(path) || dirs_.contains(path));
}

Status Disk::SyncDir(const std::string& dir) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  MS_RETURN_IF_ERROR(Step(DiskStep::Kind::kSyncDir, dir));
  std::vector<DirChange> rest;
  for (DirChange& change : changes_) {
    if (change.dir == dir) {
      change.Apply(&durable_names_);
    } else {
      rest.push_back(std::move(change));
    }
  }
  changes_ = std::move(rest);
  return absl::OkStatus();
}

StatusOr<std::unique_ptr<FileLock>> Disk::Lock(const std::string& path) {
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(Alive(epoch_));
  if (locks_.contains(path)) {
    return Unavailable(path + ": locked by another process");
  }
  locks_[path] = epoch_;
  return std::unique_ptr<FileLock>(new Held(*this, path, epoch_));
}

uint64_t Disk::steps() const {
  MutexLock lock(mu_);
  return steps_;
}

void Disk::PowerOffAt(uint64_t step) {
  MutexLock lock(mu_);
  power_off_at_ = step;
}

void Disk::PowerOffWhen(std::function<bool(const DiskStep&)> decide) {
  MutexLock lock(mu_);
  power_off_when_ = std::move(decide);
}

void Disk::FailWhen(std::function<Status(const DiskStep&)> decide) {
  MutexLock lock(mu_);
  fail_when_ = std::move(decide);
}

void Disk::PowerOff() {
  MutexLock lock(mu_);
  off_ = true;
}

bool Disk::powered() const {
  MutexLock lock(mu_);
  return !off_;
}

std::vector<bool> Disk::ChooseSurvivors(Survival survival, Random& random) const {
  std::vector<bool> survives(changes_.size(), survival == Survival::kEverything);
  if (survival == Survival::kRandom) {
    std::fill_n(survives.begin(), random.Below(changes_.size() + 1), true);
  }
  for (size_t i = 0; survival == Survival::kReordered && i < changes_.size(); ++i) {
    survives[i] = random.Below(2) == 0;
    for (size_t earlier = 0; earlier < i; ++earlier) {
      survives[i] = survives[i] && (survives[earlier] || !changes_[i].DependsOn(changes_[earlier]));
    }
  }
  // A file system commits its journal before it reuses the space of a deleted file. So deleted
  // files cannot come back if the volume has no space for them.
  auto names = durable_names_;
  for (size_t i = 0; i < changes_.size(); ++i) {
    if (survives[i]) {
      changes_[i].Apply(&names);
    }
  }
  return BytesOf(names) <= volume_bytes_ ? survives : std::vector<bool>(changes_.size(), true);
}

void Disk::PowerOn(Survival survival, Random& random) {
  MutexLock lock(mu_);
  ++epoch_;
  off_ = false;
  power_off_at_ = 0;
  failures_.clear();
  locks_.clear();
  if (survival == Survival::kUnsynced) {
    return;
  }
  const std::vector<bool> survives = ChooseSurvivors(survival, random);
  for (size_t i = 0; i < changes_.size(); ++i) {
    if (survives[i]) {
      changes_[i].Apply(&durable_names_);
    }
  }
  for (size_t i = changes_.size(); i-- > 0;) {
    const DirChange& change = changes_[i];
    if (!survives[i] && change.moves_tree()) {
      MoveTree(&dirs_, change.to, change.from);
    } else if (!survives[i] && change.inode == nullptr) {
      EraseTree(&dirs_, change.to);
      EraseTree(&durable_names_, change.to);
    }
  }
  changes_.clear();
  names_ = durable_names_;
  for (const auto& [path, inode] : names_) {
    if (survival == Survival::kNothing) {
      inode->DiscardUnsynced();
    } else if (survival == Survival::kEverything) {
      inode->Sync();
    } else {
      inode->LoseAtRandom(random);
    }
  }
}

void Disk::FailAt(uint64_t step, Status status) {
  MutexLock lock(mu_);
  failures_[step] = std::move(status);
}

uint64_t Disk::refusals() const {
  MutexLock lock(mu_);
  return refusals_;
}

std::optional<uint64_t> Disk::FreeBytes(const std::string&) {
  MutexLock lock(mu_);
  return capacity_ - std::min(capacity_, Used());
}

StatusOr<std::vector<FileSize>> Disk::ListSizes(const std::string& dir) {
  MutexLock lock(mu_);
  std::vector<FileSize> out;
  const std::string prefix = dir + "/";
  for (const auto& [path, inode] : names_) {
    if (path.starts_with(prefix) && path.find('/', prefix.size()) == std::string::npos) {
      out.push_back({path.substr(prefix.size()), static_cast<int64_t>(inode->current.size())});
    }
  }
  return out;
}

void Disk::SetCapacity(uint64_t bytes) {
  MutexLock lock(mu_);
  capacity_ = std::min(bytes, volume_bytes_);
}

void Disk::SetVolumeBytes(uint64_t bytes) {
  MutexLock lock(mu_);
  capacity_ = volume_bytes_ = bytes;
}

uint64_t Disk::volume_bytes() const {
  MutexLock lock(mu_);
  return volume_bytes_;
}

void Disk::Damage(const std::string& path, DamageKind kind, Random& random) {
  MutexLock lock(mu_);
  const std::shared_ptr<Inode> inode = names_.at(path);
  std::string& bytes = inode->current;
  const size_t used = bytes.find_last_not_of('\0') + 1;
  const size_t at = random.Below(std::max<size_t>(used, 1));
  const size_t sector = at / kSectorBytes * kSectorBytes;
  const auto overwrite = [&](size_t from, const std::string& with) {
    std::copy_n(with.begin(), std::min(with.size(), bytes.size() - from), bytes.data() + from);
  };
  switch (kind) {
    case DamageKind::kFlipped:
      overwrite(at, std::string(1, static_cast<char>(bytes[at] ^ (1 << random.Below(8)))));
      break;
    case DamageKind::kZeroed:
      overwrite(sector, std::string((1 + random.Below(8)) * kSectorBytes, '\0'));
      break;
    case DamageKind::kStale:
      if (sector == 0 || random.Below(2) == 0) {
        overwrite(at / 8 * 8, std::string(sector + kSectorBytes - at / 8 * 8, '\0'));
      } else {
        overwrite(sector,
                  bytes.substr(random.Below(sector) / kSectorBytes * kSectorBytes, kSectorBytes));
      }
      break;
    case DamageKind::kCut:
      bytes.resize(at);
      break;
    case DamageKind::kRemoved:
      names_.erase(path);
      durable_names_.erase(path);
      break;
    case DamageKind::kUnreadable:
      inode->unreadable = true;
      break;
  }
  inode->durable = bytes;
}

std::vector<std::string> Disk::FilesBelow(const std::string& dir) const {
  MutexLock lock(mu_);
  std::vector<std::string> out;
  for (const auto& [path, inode] : names_) {
    if (path.starts_with(dir + "/")) {
      out.push_back(path);
    }
  }
  return out;
}

void Disk::FlipBit(const std::string& path, uint64_t byte, int bit) {
  MutexLock lock(mu_);
  Inode& inode = *names_.at(path);
  MS_CHECK(byte < inode.current.size());
  const auto flip = [&](std::string& bytes) {
    if (byte < bytes.size()) {
      bytes[byte] = static_cast<char>(bytes[byte] ^ (1 << bit));
    }
  };
  flip(inode.current);
  flip(inode.durable);
}

std::string Disk::Content(const std::string& path) const {
  MutexLock lock(mu_);
  return names_.at(path)->current;
}

void Disk::SetContent(const std::string& path, std::string bytes) {
  MutexLock lock(mu_);
  auto inode = std::make_shared<Inode>();
  inode->durable = inode->current = std::move(bytes);
  names_[path] = inode;
  durable_names_[path] = inode;
  dirs_[Parent(path)] = true;
}

}  // namespace mainstay::sim
