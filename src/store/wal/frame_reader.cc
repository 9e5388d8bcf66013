#include "store/wal/frame_reader.h"

#include <cstring>

#include "store/wal/entry_offsets.h"

namespace mainstay::wal {
namespace {

constexpr size_t kReadAheadBytes = EntryOffsets::kRunBytes + (64 << 10);
static_assert(kReadAheadBytes % kSectorBytes == 0);

}  // namespace

FrameReader::FrameReader(const File& file, uint64_t offset, uint32_t* crc)
    : file_(file),
      crc_(crc),
      base_(offset / kSectorBytes * kSectorBytes),
      at_(offset % kSectorBytes) {}

StatusOr<FrameResult> FrameReader::Next(FrameView* frame) {
  size_t wanted = kReadAheadBytes;
  while (true) {
    if (at_ < bytes_.size()) {
      const FrameResult result = ReadFrame(bytes_, at_, crc_, frame);
      if (result == FrameResult::kFrame) {
        at_ = frame->end;
        return result;
      }
      if (result != FrameResult::kTorn || at_end_) {
        return result;
      }
      // The frame looks like a torn write, but it may just extend past the end of our buffer. Load
      // more of the file below, and try again.
    } else if (at_end_) {
      return FrameResult::kEnd;
    }
    MS_RETURN_IF_ERROR(Load(wanted));
    wanted *= 2;
  }
}

// Refills the buffer with `wanted` bytes of the file, starting at the sector that contains the next
// frame. The buffer must start on a sector boundary, because ReadFrame() detects a torn write by
// looking for sectors that are all zeros.
Status FrameReader::Load(size_t wanted) {
  base_ += at_ / kSectorBytes * kSectorBytes;
  at_ %= kSectorBytes;
  MS_RETURN_IF_ERROR(file_.ReadAt(base_, wanted, &bytes_));
  at_end_ = bytes_.size() < wanted;
  return absl::OkStatus();
}

StatusOr<uint64_t> EndOfData(const File& file, uint64_t offset) {
  constexpr size_t kChunkBytes = 256 << 10;
  uint64_t end = offset;
  std::string chunk;
  do {
    MS_RETURN_IF_ERROR(file.ReadAt(offset, kChunkBytes, &chunk));
    // Skip the slow search for the last nonzero byte if the chunk is all zeros. The memcmp() tests
    // this quickly: a chunk is all zeros if it starts with zero and each byte equals the next.
    if (!chunk.empty() &&
        (chunk[0] != '\0' || std::memcmp(chunk.data(), chunk.data() + 1, chunk.size() - 1) != 0)) {
      end = offset + chunk.find_last_not_of('\0') + 1;
    }
    offset += chunk.size();
  } while (chunk.size() == kChunkBytes);
  return end;
}

}  // namespace mainstay::wal
