// ReadAhead serves small reads at mostly ascending offsets from one pass over a file. The leaves of
// a bbolt database are often in that order, so a walk then needs few system calls, and the same
// pass can compute the file's digest.
//
// Invariants  I1 The pass starts at offset 0, and neither skips nor repeats a byte. A read that is
//                behind the pass, or far ahead of it, goes to the file and does not move the pass.
// Threads     Not thread-safe.
// Ownership   The file must outlive the object.
// Limits      The object keeps kChunkBytes of the file in memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::snapshot {

class ReadAhead {
 public:
  // A chunk is small enough to stay in the processor's cache while it is used.
  static constexpr size_t kChunkBytes = 128 << 10;
  using ChunkVisitor = std::function<void(uint64_t offset, std::string_view chunk)>;

  // `visit`, if set, is called with each chunk of the pass.
  explicit ReadAhead(const File& file, ChunkVisitor visit = nullptr)
      : file_(file), visit_(std::move(visit)) {}

  // Like File::ReadAt(). Fails only if the requested bytes cannot be read.
  Status ReadAt(uint64_t offset, size_t length, std::string* out);
  // Continues the pass until it has covered `end` bytes. Returns DataLoss if the file is shorter,
  // and the error of a failed read.
  Status PassUpTo(uint64_t end);

 private:
  // Replaces the chunk with the next one. After an error, the chunk is empty.
  Status NextChunk();
  uint64_t chunk_end() const { return chunk_offset_ + chunk_.size(); }

  const File& file_;
  const ChunkVisitor visit_;
  std::string chunk_;
  uint64_t chunk_offset_ = 0;
  bool has_stopped_ = false;  // The pass has met an error or the end of the file.
};

}  // namespace mainstay::snapshot
