// Implements Writer::Read(), which reads Raft entries back from the WAL, for example for a slow
// follower. Another thread may append to the WAL at the same time.
#include <algorithm>

#include "fmt/format.h"

#include "store/wal/entry_codec.h"
#include "store/wal/frame_reader.h"
#include "store/wal/wal.h"

namespace mainstay::wal {
namespace {

// Returns the next frame. Returns NotFound at the end of the written data, and DataLoss if the
// frame is torn or corrupt.
StatusOr<FrameView> NextOf(FrameReader& frames, const std::string& path) {
  FrameView frame;
  MS_ASSIGN_OR_RETURN(const FrameResult result, frames.Next(&frame));
  switch (result) {
    case FrameResult::kFrame:
      return frame;
    case FrameResult::kEnd:
      return NotFound(fmt::format("wal: {} ends at offset {}", path, frames.offset()));
    case FrameResult::kTorn:
    case FrameResult::kBad:
      break;
  }
  return DataLoss(fmt::format("wal: {} at offset {}: walpb: crc mismatch", path, frames.offset()));
}

}  // namespace

StatusOr<std::vector<raft::Entry>> Writer::Read(Index from, Index to, size_t bytes_max) const {
  std::vector<raft::Entry> out;
  size_t bytes = 0;
  Index next = from;
  EntryDecoder decoder;
  while (next < to) {
    const std::optional<EntryOffsets::Run> run = entry_offsets_->Find(next);
    if (!run) {
      break;
    }
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                        fs_.Open(dir_ + "/" + run->segment, OpenMode::kRead));
    uint32_t crc = run->crc;
    FrameReader frames(*file, run->offset, &crc);
    const Index end = std::min(run->end, to);
    while (next < end) {
      MS_ASSIGN_OR_RETURN(const FrameView frame, NextOf(frames, file->path()));
      if (!HoldsEntry(frame)) {
        continue;
      }
      MS_ASSIGN_OR_RETURN(const raft::EntryId id, DecodeEntryId(frame));
      if (id.index < next) {
        // Skip this entry, which comes before the requested range. entry_offsets_ knows the file
        // offsets of only some entries, so reading may have started a few entries early.
        continue;
      }
      if (id.index > next) {
        return DataLoss(fmt::format("wal: {}: found index {} but expected {}", file->path(),
                                    id.index.value(), next.value()));
      }
      StatusOr<raft::Entry> entry = decoder.Decode(frame);
      if (!entry.ok()) {
        return DataLoss(fmt::format("wal: {}: entry {} {}", file->path(), id.index.value(),
                                    Message(entry.status())));
      }
      bytes += entry->cost_bytes();
      if (!out.empty() && bytes > bytes_max) {
        return out;
      }
      out.push_back(*std::move(entry));
      next = next.Next();
    }
  }
  if (out.empty()) {
    return NotFound(fmt::format("wal: {}: index {} is not in the WAL", dir_, from.value()));
  }
  return out;
}

}  // namespace mainstay::wal
