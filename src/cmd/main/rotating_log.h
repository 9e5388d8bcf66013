// RotatingLog is a file of the server log or the audit log with size-based rotation, configured as
// by etcd's --log-rotation-config-json.
//
// Role        When "etcd.log" is full, it is renamed to a name such as
//             "etcd-2006-01-02T15-04-05.000.log". Rotated files are compressed or deleted at
//             startup and after each rotation.
// Threads     The class is not thread-safe. A background thread compresses and deletes the rotated
//             files, and the destructor waits for it.
// Errors      If Append() fails, its line is lost and the next call tries again. Errors with
//             rotated files are printed to standard error.
#pragma once

#include <cstdint>
#include <filesystem>
#include <fstream>
#include <future>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/env/clock.h"

namespace mainstay::cmd::main {

struct Rotation {
  uint64_t bytes_max = 100 << 20;
  int64_t age_days_max = 0;  // Delete rotated files that are older than this. 0 means no limit.
  int64_t backups_max = 0;   // Keep at most this many rotated files. 0 means no limit.
  bool local_time = false;   // Use local time instead of UTC in the names of rotated files.
  bool compress = false;
};
// Parses --log-rotation-config-json. Returns InvalidArgument, in etcd's wording, if it is
// malformed. Logs a warning for an unknown key.
StatusOr<Rotation> ParseRotation(const std::string& json);

class RotatingLog {
 public:
  RotatingLog(const std::string& path, Rotation rotation, const Clock& clock)
      : path_("." / std::filesystem::path(path)), rotation_(rotation), clock_(clock) {}
  // Opens or creates the log file, and starts cleaning up rotated files in the background.
  Status Open();
  // Writes `line` and a newline, after rotating the file if it would become too large.
  Status Append(std::string_view line);

 private:
  Status Rotate();
  std::string BackupPath(WallTime time) const;
  Status CleanUp(WallTime now) const;

  const std::filesystem::path path_;
  const Rotation rotation_;
  const Clock& clock_;
  std::ofstream file_;
  uint64_t bytes_ = 0;
  WallTime last_backup_{};
  std::future<void> cleaning_;  // Declared last, because the cleanup thread uses the fields above.
};

}  // namespace mainstay::cmd::main
