// The --backup-* flags (docs/backups.md).
#pragma once

#include <chrono>
#include <string>

#include "base/common/status.h"

namespace mainstay::backup {

struct Settings {
  std::string url{};  // empty: no backups
  std::string key_file{};
  std::string credentials_file{};
  std::chrono::nanoseconds every = std::chrono::hours(1);
  std::chrono::nanoseconds timeout = std::chrono::hours(6);
  std::string keep = "24h 7d 4w";
  std::chrono::nanoseconds log_every = std::chrono::seconds(5);
  std::string keep_log = "7d";
};

// Returns what is wrong with the flags, or nothing. It opens no file.
std::string CheckSettings(const Settings& settings);
// Returns an error if the key file, the credentials or the target's CA file cannot be used. It does
// not contact the target and writes nothing.
Status CheckFiles(const Settings& settings);
// The URL for a log line. One that is invalid may hold a password and is hidden.
std::string PrintableUrl(const Settings& settings);

}  // namespace mainstay::backup
