#include "store/snapshot/read_ahead.h"

namespace mainstay::snapshot {

Status ReadAhead::ReadAt(uint64_t offset, size_t length, std::string* out) {
  out->clear();
  for (uint64_t at = offset; out->size() < length; at = offset + out->size()) {
    if (has_stopped_ || at < chunk_offset_ || at >= chunk_end() + kChunkBytes) {
      return file_.ReadAt(offset, length, out);
    }
    if (at < chunk_end()) {
      out->append(chunk_, at - chunk_offset_, length - out->size());
    } else {
      // A bad sector among unused pages must not fail this read. If the caller needs that sector,
      // its own read reports the error.
      has_stopped_ = !NextChunk().ok() || chunk_.empty();
    }
  }
  return absl::OkStatus();
}

Status ReadAhead::PassUpTo(uint64_t end) {
  while (chunk_end() < end) {
    MS_RETURN_IF_ERROR(NextChunk());
    if (chunk_.empty()) {
      return DataLoss("snapshot: the file became shorter");
    }
  }
  return absl::OkStatus();
}

Status ReadAhead::NextChunk() {
  chunk_offset_ = chunk_end();
  const Status read = file_.ReadAt(chunk_offset_, kChunkBytes, &chunk_);
  if (!read.ok()) {
    chunk_.clear();
  } else if (visit_) {
    visit_(chunk_offset_, chunk_);
  }
  return read;
}

}  // namespace mainstay::snapshot
