// FrameReader reads the frames (length-prefixed records) of a WAL segment in order. It reads the
// file in small chunks. So it needs little memory, and each chunk is still in the CPU cache when
// its checksums are verified.
//
// Threads     A FrameReader is not thread-safe.
#pragma once

#include <cstdint>
#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/wal/record.h"

namespace mainstay::wal {

class FrameReader {
 public:
  // Starts reading at `offset`. `*crc` must be the running checksum at that offset, and the reader
  // updates it with each frame. `file` and `crc` must outlive the reader.
  FrameReader(const File& file, uint64_t offset, uint32_t* crc);

  // Decodes the frame at offset() into `*frame`, and returns the same result as ReadFrame().
  // Returns kEnd at the end of the file. If the result is kFrame, offset() advances to the next
  // frame. `*frame` is valid until the next call.
  StatusOr<FrameResult> Next(FrameView* frame);
  // Returns the file offset of the frame that Next() will read.
  uint64_t offset() const { return base_ + at_; }

 private:
  Status Load(size_t wanted);

  const File& file_;
  uint32_t* const crc_;
  uint64_t base_;  // File offset at which bytes_ starts. It is a multiple of the sector size.
  uint64_t at_;    // Position of the next frame within bytes_.
  std::string bytes_;
  bool at_end_ = false;
};

// Returns the offset just past the file's last nonzero byte, or `offset` if the file holds only
// zeros from `offset` on.
StatusOr<uint64_t> EndOfData(const File& file, uint64_t offset);

}  // namespace mainstay::wal
