// SpooledFile: a file that its last owner removes. It holds a snapshot that is received.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "base/common/log.h"
#include "base/env/file_system.h"

namespace mainstay {

// Shared by std::shared_ptr. Threads: the last owner removes the file, on whichever thread it is.
class SpooledFile {
 public:
  // `path` need not exist yet. `files` outlives this.
  SpooledFile(FileSystem& files, std::string path) : files_(files), path_(std::move(path)) {}
  SpooledFile(const SpooledFile&) = delete;
  SpooledFile& operator=(const SpooledFile&) = delete;
  ~SpooledFile() {
    if (!files_.Exists(path_)) {
      return;
    }
    if (const Status status = files_.Remove(path_); !status.ok()) {
      MS_LOG(kWarn, "failed to remove a spool file").Str("path", path_).Error(Message(status));
    }
  }
  FileSystem& files() const { return files_; }
  const std::string& path() const { return path_; }

 private:
  FileSystem& files_;
  const std::string path_;
};

}  // namespace mainstay
