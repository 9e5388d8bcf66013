// Forges WAL records that have a valid checksum but arbitrary content.
#pragma once

#include <string>
#include <string_view>

#include "base/common/crc32c.h"
#include "store/wal/record.h"
#include "tests/sim/disk.h"

namespace mainstay::testing {

// Appends a record after the last valid record of `path`, which must be a WAL's first segment.
inline void AppendWalRecord(sim::Disk& disk,
                            const std::string& path,
                            int64_t type,
                            std::string_view data) {
  std::string bytes = disk.Content(path);
  uint32_t crc = 0;
  uint64_t end = 0;
  for (wal::FrameView f; wal::ReadFrame(bytes, end, &crc, &f) == wal::FrameResult::kFrame;) {
    end = f.end;
  }
  bytes.resize(end);
  wal::AppendFrame(&bytes, type, Crc32cExtend(crc, data), data, true);
  disk.SetContent(path, bytes);
}

}  // namespace mainstay::testing
