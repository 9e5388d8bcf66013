// SpooledFile owns a temporary file, such as a snapshot that is being received, and deletes the
// file in its destructor.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "base/common/log.h"
#include "base/env/file_system.h"

namespace mainstay {

// Owns a temporary file and deletes it on destruction. If the object is shared through
// std::shared_ptr, the deletion runs on whichever thread drops the last reference.
class SpooledFile {
 public:
  // Takes ownership of the file at `path`, which need not exist yet. `files` must outlive this
  // object.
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
