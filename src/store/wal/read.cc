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

Status Contents::ForEachEntry(const std::function<Status(raft::Entry)>& visit, Index after) const {
  constexpr size_t kChunkBytes = 4 << 20;
  for (auto at = std::ranges::upper_bound(entries, after, {}, &raft::Entry::index);
       at != entries.end();) {
    if (!read) {
      MS_RETURN_IF_ERROR(visit(*at++));
      continue;
    }
    MS_ASSIGN_OR_RETURN(std::vector<raft::Entry> chunk,
                        read(at->index, entries.back().index.Next(), kChunkBytes));
    at += std::ssize(chunk);
    for (raft::Entry& entry : chunk) {
      MS_RETURN_IF_ERROR(visit(std::move(entry)));
    }
  }
  return absl::OkStatus();
}

StatusOr<std::vector<raft::Entry>> Writer::Read(Index from, Index to, size_t bytes_max) const {
  return ReadEntries(fs_, dir_, *entry_offsets_, from, to, bytes_max);
}

StatusOr<std::vector<raft::Entry>> ReadEntries(FileSystem& fs,
                                               const std::string& dir,
                                               const EntryOffsets& offsets,
                                               Index from,
                                               Index to,
                                               size_t bytes_max) {
  std::vector<raft::Entry> out;
  size_t bytes = 0;
  Index next = from;
  EntryDecoder decoder;
  while (next < to) {
    const std::optional<EntryOffsets::Run> run = offsets.Find(next);
    if (!run) {
      break;
    }
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file,
                        fs.Open(dir + "/" + run->segment, OpenMode::kRead));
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
        // Skip this entry, which comes before the requested range. `offsets` has the file
        // offsets of only some entries, so reading may have started a few entries early.
        continue;
      }
      if (id.index > next) {
        return DataLoss(fmt::format("wal: {}: found index {} but expected {}", file->path(),
                                    id.index.value(), next.value()));
      }
      StatusOr<raft::Entry> entry = decoder.Decode(frame);
      if (!entry.ok()) {
        return Annotate(absl::StatusCode::kDataLoss, entry.status(),
                        fmt::format("wal: {}: entry {} ", file->path(), id.index.value()));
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
    return NotFound(fmt::format("wal: {}: index {} is not in the WAL", dir, from.value()));
  }
  return out;
}

}  // namespace mainstay::wal
