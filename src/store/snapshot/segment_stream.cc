#include "store/snapshot/segment_stream.h"

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::snapshot {
namespace {

constexpr size_t kWordBytes = sizeof(uint32_t);
constexpr size_t kFrameHeaderBytes = 1 + 2 * kWordBytes;  // The kind and the two lengths.
static_assert(kFrameOverheadBytes == kFrameHeaderBytes + kWordBytes);

void AppendWord(std::string* out, size_t word) {
  char bytes[kWordBytes];
  StoreLE(bytes, static_cast<uint32_t>(word));
  out->append(bytes, kWordBytes);
}

}  // namespace

void FrameWriter::Add(FrameKind kind,
                      std::string_view key,
                      std::string_view value,
                      std::string* out) {
  const size_t begin = out->size();
  out->push_back(static_cast<char>(kind));
  AppendWord(out, key.size());
  AppendWord(out, value.size());
  out->append(key).append(value);
  crc_ = Crc32cExtend(crc_, std::string_view(*out).substr(begin));
  AppendWord(out, crc_);
}

Status FrameReader::Feed(std::string_view bytes) {
  unread_ += bytes;
  std::string_view rest = unread_;
  while (last_kind_ != FrameKind::kEnd && rest.size() >= kFrameHeaderBytes) {
    const uint64_t key_bytes = LoadLE<uint32_t>(rest.data() + 1);
    const uint64_t pair_bytes = key_bytes + LoadLE<uint32_t>(rest.data() + 1 + kWordBytes);
    if (pair_bytes > pair_bytes_max_) {
      return DataLoss(fmt::format(
          "snapshot: an entry has {} bytes, and the limit is {}; raise --max-request-bytes",
          pair_bytes, pair_bytes_max_));
    }
    if (rest.size() < kFrameOverheadBytes + pair_bytes) {
      break;
    }
    MS_RETURN_IF_ERROR(Take(rest.substr(0, kFrameOverheadBytes + pair_bytes), key_bytes));
    rest.remove_prefix(kFrameOverheadBytes + pair_bytes);
  }
  unread_.erase(0, unread_.size() - rest.size());
  return last_kind_ == FrameKind::kEnd && !unread_.empty()
             ? DataLoss("snapshot: unexpected bytes follow the end of the segment stream")
             : absl::OkStatus();
}

Status FrameReader::Take(std::string_view frame, size_t key_bytes) {
  const std::string_view covered = frame.substr(0, frame.size() - kWordBytes);
  crc_ = Crc32cExtend(crc_, covered);
  if (crc_ != LoadLE<uint32_t>(frame.data() + covered.size())) {
    return DataLoss("snapshot: the segment stream has a checksum mismatch");
  }
  const auto kind = static_cast<FrameKind>(frame.front());
  if (kind < last_kind_ || kind > FrameKind::kEnd) {
    return DataLoss("snapshot: a frame of the segment stream is unknown or out of order");
  }
  last_kind_ = kind;
  const std::string_view pair = covered.substr(kFrameHeaderBytes);
  return kind == FrameKind::kEnd ? absl::OkStatus()
                                 : visit_(kind, pair.substr(0, key_bytes), pair.substr(key_bytes));
}

Status FrameReader::Finish() const {
  return last_kind_ == FrameKind::kEnd ? absl::OkStatus()
                                       : DataLoss("snapshot: the segment stream is truncated");
}

}  // namespace mainstay::snapshot
