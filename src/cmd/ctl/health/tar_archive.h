// Builds a tar archive of regular files in memory.
//
// Threads     TarArchive() is thread-safe.
// Sources     POSIX.1-2017, pax, "ustar Interchange Format".
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace mainstay::cmd {

// Returns an archive with one file for each path and content in `files`. All files have the mode 0600
// and the modification time `time`, in seconds since the Unix epoch.
// REQUIRES: each path has at most 100 bytes, and each content is smaller than 8 GiB.
std::string TarArchive(const std::map<std::string, std::string>& files, int64_t time);

}  // namespace mainstay::cmd
