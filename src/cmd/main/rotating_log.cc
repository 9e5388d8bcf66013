#include "cmd/main/rotating_log.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <set>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/json.h"
#include "base/common/log.h"
#include "base/common/time_text.h"
#include "base/env/disk_errors.h"

namespace mainstay::cmd::main {
namespace {

// Makes the file accessible only to its owner, because the server log may contain the names of keys
// and users. Does nothing on a file system without permissions.
Status MakePrivate(const std::string& path) {
  return ::chmod(path.c_str(), 0600) == 0 || IsUnsupportedCall(errno)
             ? absl::OkStatus()
             : ErrnoStatus("chmod " + path, errno);
}

Status RemoveIfPresent(const std::string& path) {
  return std::remove(path.c_str()) == 0 || errno == ENOENT ? absl::OkStatus()
                                                           : ErrnoStatus("remove " + path, errno);
}

// Returns true if the last byte of the file is readable and is not a newline.
bool EndsInsideLine(const std::string& path) {
  std::ifstream in(path, std::ios::binary);
  char last = '\n';
  in.seekg(-1, std::ios::end).get(last);
  return last != '\n';
}

// Compresses the file `path` to "<path>.gz" and deletes the original. The original is deleted last,
// so an interrupted compression is simply repeated by the next call.
Status GzipIfPresent(const std::string& path) {
  std::ifstream in(path, std::ios::binary);
  if (!in) {
    return errno == ENOENT ? absl::OkStatus() : ErrnoStatus("open " + path, errno);
  }
  // Create a new file, so that a link with this name is not followed.
  MS_RETURN_IF_ERROR(RemoveIfPresent(path + ".gz"));
  const int fd = ::open((path + ".gz").c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  const gzFile out = gzdopen(fd, "wb");
  bool ok = out != nullptr;
  if (!ok && fd >= 0) {
    ::close(fd);
  }
  std::array<char, 64 << 10> part;
  while (ok && in.read(part.data(), part.size()).gcount() > 0) {
    ok = gzwrite(out, part.data(), static_cast<unsigned>(in.gcount())) > 0;
  }
  if (gzclose(out) != Z_OK || !ok || in.bad()) {
    return ErrnoStatus("compress " + path, errno);
  }
  return RemoveIfPresent(path);
}

}  // namespace

StatusOr<Rotation> ParseRotation(const std::string& json) {
  const Json object(json);
  const std::vector<std::string> names = object.FieldNames();
  if (!object.ok()) {
    return InvalidArgument("improperly formatted log rotation config: not a JSON object");
  }
  Rotation out;
  for (const std::string& name : names) {
    const std::string key = absl::AsciiStrToLower(name);
    const Json value = object[name];
    if (value.is_null()) {
      continue;
    }
    if (key == "maxsize") {
      const uint64_t mib = std::min<uint64_t>(value.Unsigned(), UINT32_MAX);
      out.bytes_max = mib > 0 ? mib << 20 : out.bytes_max;
    } else if (key == "maxage" || key == "maxbackups") {
      (key == "maxage" ? out.age_days_max : out.backups_max) = value.Signed();
    } else if (key == "localtime" || key == "compress") {
      (key == "localtime" ? out.local_time : out.compress) = value.Bool();
    } else {
      MS_LOG(kWarn, "ignoring an unknown key of the log rotation config").Str("key", key);
    }
    if (!object.ok()) {
      return InvalidArgument("invalid log rotation config: bad value for " + key);
    }
  }
  return out;
}

Status RotatingLog::Open() {
  std::error_code error;
  // Ignore an error here. If the directory cannot be created, opening the file below fails.
  std::filesystem::create_directories(path_.parent_path(), error);
  const bool is_new = !std::filesystem::exists(path_, error);
  file_ = std::ofstream(path_, std::ios::app);
  if (!file_) {
    return ErrnoStatus("open log output " + path_.string(), errno);
  }
  bytes_ = std::filesystem::file_size(path_, error);
  if (error) {
    file_.close();
    return ErrnoStatus("rotate log output " + path_.string(), error.value());
  }
  if (EndsInsideLine(path_)) {
    // A crash or a full disk has cut off the last line. End it, so that the next line is intact.
    file_ << '\n';
    ++bytes_;
  }
  cleaning_ = {};  // Destroying the old future blocks until the previous cleanup has finished.
  cleaning_ = std::async(std::launch::async, [this, now = clock_.WallNow()] {
    if (const Status status = CleanUp(now); !status.ok()) {
      std::fprintf(stderr, "log rotation: %s\n", std::string(Message(status)).c_str());
    }
  });
  return is_new ? MakePrivate(path_) : absl::OkStatus();
}

Status RotatingLog::Append(std::string_view line) {
  if (!file_.is_open()) {
    MS_RETURN_IF_ERROR(Open());
  }
  if (bytes_ > 0 && bytes_ + line.size() + 1 > rotation_.bytes_max) {
    MS_RETURN_IF_ERROR(Rotate());
  }
  if (!(file_ << line << '\n' << std::flush)) {
    const Status failure = ErrnoStatus("write " + path_.string(), errno);
    file_.close();
    return failure;
  }
  bytes_ += line.size() + 1;
  return absl::OkStatus();
}

Status RotatingLog::Rotate() {
  last_backup_ = std::max(clock_.WallNow(), last_backup_ + std::chrono::milliseconds(1));
  // Never overwrite an older file. Its name can be in use if the clock was set back.
  for (std::error_code ignored;
       std::filesystem::exists(BackupPath(last_backup_), ignored) ||
       std::filesystem::exists(BackupPath(last_backup_) + ".gz", ignored);) {
    last_backup_ += std::chrono::milliseconds(1);
  }
  if (std::rename(path_.c_str(), BackupPath(last_backup_).c_str()) != 0 && errno != ENOENT) {
    return ErrnoStatus("rename " + path_.string(), errno);
  }
  return Open();
}

std::string RotatingLog::BackupPath(WallTime time) const {
  constexpr char kFormat[] = "%FT%H-%M-%E3S";
  const std::string stamp =
      rotation_.local_time ? FormatLocalTime(kFormat, time) : FormatWallTime(kFormat, time);
  return path_.parent_path() /
         fmt::format("{}-{}{}", path_.stem().string(), stamp, path_.extension().string());
}

Status RotatingLog::CleanUp(WallTime now) const {
  // Compute `oldest`, the name that a file would have if it had been rotated exactly `age_days_max`
  // days ago. The names contain the rotation time, so any file whose name sorts before `oldest` is
  // too old.
  const bool by_age =
      rotation_.age_days_max > 0 && rotation_.age_days_max < now / std::chrono::days(1);
  const std::string oldest =
      BackupPath(by_age ? now - std::chrono::days(rotation_.age_days_max) : WallTime());
  const auto same_shape = [](unsigned char a, unsigned char b) {
    return a == b || (absl::ascii_isdigit(a) && absl::ascii_isdigit(b));
  };
  // Rotated files, newest first, without the ".gz" suffix.
  std::set<std::string, std::greater<>> backups;
  std::error_code error;
  for (std::filesystem::directory_iterator at(path_.parent_path(), error), end; at != end;
       at.increment(error)) {
    const std::string name = at->path().string().substr(0, oldest.size());
    if (at->path().filename().string().starts_with(path_.stem().string()) &&
        name.ends_with(path_.extension().string()) &&
        (at->path() == name || at->path() == name + ".gz") &&
        std::equal(name.begin(), name.end(), oldest.begin(), oldest.end(), same_shape)) {
      backups.insert(name);
    }
  }
  Status status =
      error ? ErrnoStatus("list " + path_.parent_path().string(), error.value()) : Status();
  int64_t count = 0;
  for (const std::string& name : backups) {
    if (name < oldest || (rotation_.backups_max > 0 && ++count > rotation_.backups_max)) {
      status.Update(RemoveIfPresent(name));
      status.Update(RemoveIfPresent(name + ".gz"));
    } else if (rotation_.compress) {
      status.Update(GzipIfPresent(name));
    }
  }
  return status;
}

}  // namespace mainstay::cmd::main
