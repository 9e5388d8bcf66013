#include "member/datadir/ballast.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "base/env/random.h"

namespace mainstay::member {

int64_t FreeBytesOf(FileSystem& files, const std::string& dir) {
  return static_cast<int64_t>(
      std::min<uint64_t>(files.FreeBytes(dir).value_or(kUnlimitedDisk), kUnlimitedDisk));
}

Status FillBallast(FileSystem& files, const Options& options, const std::string& dir) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                      files.Open(dir + "/" + kBallastName, OpenMode::kCreateOrOpen));
  const auto full = static_cast<uint64_t>(kBallastUnits * options.disk_unit());
  MS_ASSIGN_OR_RETURN(const uint64_t size, file->Size());
  if (size >= full) {
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(file->Preallocate(full));
  // ListSizes() reports the space that a file occupies, whereas Size() reports only its length.
  MS_ASSIGN_OR_RETURN(const std::vector<FileSize> sizes, files.ListSizes(dir));
  if (std::ranges::any_of(sizes, [full](const FileSize& listed) {
        return listed.name == kBallastName && std::cmp_less(listed.bytes, full);
      })) {
    // The file system has not allocated the blocks, so shrinking the file would free nothing. Write
    // random bytes instead, because a file system may compress zeros away.
    MS_RETURN_IF_ERROR(file->Truncate(size));
    std::string noise;
    for (SeededRandom random(size); size + noise.size() < full;) {
      AppendBE64(&noise, random.Next64());
    }
    MS_RETURN_IF_ERROR(file->WriteAt(size, noise));
  }
  MS_RETURN_IF_ERROR(file->DataSync());
  return files.SyncDir(dir);
}

Status ShrinkBallast(FileSystem& files,
                     const Options& options,
                     const std::string& dir,
                     bool at_startup) {
  const std::string path = dir + "/" + kBallastName;
  if (!files.Exists(path)) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kReadWrite));
  MS_ASSIGN_OR_RETURN(const uint64_t size, file->Size());
  const auto unit = static_cast<uint64_t>(options.disk_unit());
  // The program that has filled the disk may take the freed space too. So each call frees at most
  // two disk units, and a later call can free more. A running member leaves a quarter for its next
  // startup, which cannot succeed without writing. A startup leaves at least half of what it finds,
  // so that a crash loop does not use up the rest at once.
  const uint64_t kept =
      std::max(size - std::min(size, 2 * unit), at_startup ? size / 2 : kBallastUnits / 4 * unit);
  if (kept >= size) {
    return absl::OkStatus();
  }
  MS_LOG(kWarn,
         "the disk is full; using space that was held back; free some space or enlarge the disk")
      .Str("path", path)
      .Unsigned("bytes-left", kept);
  MS_RETURN_IF_ERROR(file->Truncate(kept));
  return file->DataSync();  // Some file systems free the blocks only after a sync.
}

}  // namespace mainstay::member
