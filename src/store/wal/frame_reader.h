// FrameReader: the frames of a segment in order, read a piece at a time. What is checked stays in
// the processor's cache, and a segment of any size takes little memory.
//
// Threads  One at a time.
#pragma once

#include <cstdint>
#include <string>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/wal/record.h"

namespace mainstay::wal {

class FrameReader {
 public:
  // Both are borrowed; `*crc` is the running checksum before the frame at `offset`, and moves on.
  FrameReader(const File& file, uint64_t offset, uint32_t* crc);

  // What ReadFrame() says of the frame at offset(); kEnd also at the end of the file. `*frame` is
  // valid until the next call. After kFrame offset() is that of the next one.
  StatusOr<FrameResult> Next(FrameView* frame);
  uint64_t offset() const { return base_ + at_; }

 private:
  Status Load(size_t wanted);

  const File& file_;
  uint32_t* const crc_;
  uint64_t base_;  // file offset of bytes_, at a sector
  uint64_t at_;    // in bytes_
  std::string bytes_;
  bool at_end_ = false;
};

// The end of the last byte from `offset` on that is not zero; `offset` if there is none.
StatusOr<uint64_t> EndOfData(const File& file, uint64_t offset);

}  // namespace mainstay::wal
