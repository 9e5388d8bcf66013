// The ballast is a file that only holds back disk space. When something else has filled
// the disk, the member shrinks the file, so that it can still start, delete keys and compact.
// Limits on the member's own writes cannot ensure that, because other programs ignore them.
//
// Threads     The functions block on the disk. Only one thread may use a directory's ballast.
#pragma once

#include <cstdint>
#include <string>

#include "base/env/file_system.h"
#include "member/control/disk_plan.h"
#include "member/state/options.h"

namespace mainstay::member {

inline constexpr char kBallastName[] = "ballast";

// Returns the free space of the disk that holds `dir`. If it is unknown, returns kUnlimitedDisk, so
// that a file system that cannot report it does not count as full.
int64_t FreeBytesOf(FileSystem& files, const std::string& dir);
// Brings the ballast in `dir` to its full size. Returns the file system's error.
Status FillBallast(FileSystem& files, const Options& options, const std::string& dir);
// Frees a part of the ballast in `dir`, if there is one. The last quarter is used only
// `at_startup`. Returns the file system's error.
Status ShrinkBallast(FileSystem& files,
                     const Options& options,
                     const std::string& dir,
                     bool at_startup);

}  // namespace mainstay::member
