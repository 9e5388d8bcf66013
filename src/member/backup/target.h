// backup::Target: the place where backups are stored, a directory or an S3 bucket.
//
// Role        Stores named objects and knows nothing of their content.
// Invariants  I1 an object appears whole or not at all, and is durable when the call returns.
//             I2 every call ends soon after its WorkControl fails, even if the target hangs.
//             I3 no error text holds a credential.
// Threads     One at a time. Calls block.
// Errors      NotFound: no such object. ResourceExhausted: the target is full. PermissionDenied:
//             it refuses the credentials. Any other code: it is away or broken.
// Limits      kNamesMax in a listing, kCallTimeMax for one request. An upload holds one part.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/common/work_control.h"

namespace mainstay::backup {

inline constexpr size_t kNamesMax = 2'000'000;
inline constexpr std::chrono::minutes kCallTimeMax{5};
// How often a waiting call checks its WorkControl.
inline constexpr std::chrono::milliseconds kControlCheckPeriod{20};

struct TargetUrl {
  std::string directory;  // not empty for file://
  std::string bucket;
  std::string prefix;  // empty, or it ends with a slash
  std::string endpoint, region, ca_file;
};
// The error never quotes the URL.
StatusOr<TargetUrl> ParseTargetUrl(std::string_view url);

// A large object while it is written. It must not outlive its Target.
class Upload {
 public:
  virtual ~Upload() = default;
  virtual Status Append(std::string bytes) = 0;
  virtual Status Finish() = 0;
};

class Target {
 public:
  virtual ~Target() = default;
  // Names have the form "folder/.../name".
  virtual Status Put(const std::string& name, std::string bytes) = 0;
  virtual StatusOr<std::unique_ptr<Upload>> BeginUpload(const std::string& name,
                                                        uint64_t expected_bytes) = 0;
  // Returns fewer than `length` bytes only at the object's end. REQUIRES: length > 0.
  virtual StatusOr<std::string> Get(const std::string& name, uint64_t offset, size_t length) = 0;
  // The sorted names of objects and folders in `folder` that are greater than `after`. `folder` is
  // empty or ends with a slash.
  virtual StatusOr<std::vector<std::string>> List(const std::string& folder,
                                                  const std::string& after) = 0;
  // Succeeds if the object is absent.
  virtual Status Remove(const std::string& name) = 0;
  // Frees the space of all unfinished uploads below this top-level folder.
  virtual Status AbortUploads(const std::string& folder) = 0;
};

// These do not contact the target.
StatusOr<std::unique_ptr<Target>> OpenTarget(std::string_view url,
                                             const std::string& credentials_file,
                                             WorkControl control);
std::unique_ptr<Target> OpenDirectoryTarget(std::string directory, WorkControl control);
StatusOr<std::unique_ptr<Target>> OpenS3Target(TargetUrl url,
                                               std::string credentials_file,
                                               WorkControl control);

}  // namespace mainstay::backup
