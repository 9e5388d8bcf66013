// RotatingLog: a log file that rotates like etcd's (--log-rotation-config-json).
//
// Role        A full "etcd.log" becomes "etcd-2006-01-02T15-04-05.000.log". Old files are compressed
//             and removed at the start and after each rotation.
// Threads     One at a time. Old files are handled by a thread that the destructor waits for.
// Errors      A failed Append() loses its line; the next one tries again. Errors with old files go
//             to standard error.
#pragma once

#include <cstdint>
#include <filesystem>
#include <fstream>
#include <future>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/env/clock.h"

namespace mainstay::main {

struct Rotation {
  uint64_t bytes_max = 100 << 20;
  int64_t age_days_max = 0;  // 0: no limit
  int64_t backups_max = 0;   // 0: no limit
  bool local_time = false;   // in the names of old files, instead of UTC
  bool compress = false;
};
// InvalidArgument, in etcd's words. An unknown key is logged.
StatusOr<Rotation> ParseRotation(const std::string& json);

class RotatingLog {
 public:
  RotatingLog(const std::string& path, Rotation rotation, const Clock& clock)
      : path_("." / std::filesystem::path(path)), rotation_(rotation), clock_(clock) {}
  Status Open();
  // Writes the line and a line end.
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
  std::future<void> cleaning_;  // last: it uses the fields above
};

}  // namespace mainstay::main
