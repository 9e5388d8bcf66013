// Helpers for tests which check that code does not load a whole WAL into memory.
#pragma once

#include <sys/resource.h>

#include <cstdint>
#include <string>

#include "store/wal/wal.h"

namespace mainstay::testing {

inline constexpr uint64_t kLargeWalBytes = 256 << 20;

// Creates a WAL in `dir` whose entries take kLargeWalBytes in memory, but little space on disk.
inline Status WriteLargeWal(FileSystem& files, const std::string& dir) {
  MS_RETURN_IF_ERROR(files.MakeDirs(dir));
  MS_ASSIGN_OR_RETURN(const auto writer,
                      wal::Writer::Create(files, dir, {MemberId(1), ClusterId(2)},
                                          {.segment_bytes = 1 << 20, .compress_entries = true}));
  const Buffer data = Buffer::Copy(std::string(1 << 20, 'v'));
  for (uint64_t index = 1; index <= kLargeWalBytes / data.size(); ++index) {
    const raft::Entry entry{Term(1), Index(index), raft::EntryType::kNormal, data};
    MS_RETURN_IF_ERROR(writer->Append({&entry, 1}, std::nullopt));
  }
  return writer->Sync();
}

// Returns the largest resident size that this process has had so far.
inline uint64_t PeakMemoryBytes() {
  rusage usage{};
  getrusage(RUSAGE_SELF, &usage);
  return static_cast<uint64_t>(usage.ru_maxrss) * 1024;
}

}  // namespace mainstay::testing
