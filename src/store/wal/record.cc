#include "store/wal/record.h"

#include <algorithm>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/text.h"
#include "raft/codec.h"

namespace mainstay::wal {
namespace {

// Field numbers of walpb.Record.
constexpr uint32_t kRecordTypeField = 1, kRecordCrcField = 2, kRecordDataField = 3;
// Field numbers of etcdserverpb.Metadata. Mainstay adds kInstanceField, a random ID of the data
// directory, which etcd ignores.
constexpr uint32_t kMemberField = 1, kClusterField = 2, kInstanceField = 20000;
// Field numbers of walpb.Snapshot.
constexpr uint32_t kIndexField = 1, kTermField = 2, kConfStateField = 3;

bool AllZero(std::string_view bytes) {
  return std::all_of(bytes.begin(), bytes.end(), [](char c) { return c == '\0'; });
}

// Returns true if the byte range [from, to) shows signs of a torn write. The range is split at
// sector boundaries, and the result is true if any part is all zeros. A sector that never reached
// the disk reads as zeros.
bool HasLostSector(std::string_view segment, uint64_t from, uint64_t to) {
  for (uint64_t at = from; at < to;) {
    const uint64_t sector_end = std::min(to, (at / kSectorBytes + 1) * kSectorBytes);
    if (AllZero(segment.substr(at, sector_end - at))) {
      return true;
    }
    at = sector_end;
  }
  return false;
}

// Returns true if there is a nonzero byte between `at` and the end of its sector.
bool SectorHasDataAfter(std::string_view segment, uint64_t at) {
  const uint64_t end = std::min<uint64_t>(segment.size(), (at / kSectorBytes + 1) * kSectorBytes);
  return !AllZero(segment.substr(at, end - at));
}

// The maximum size of a record's header: three tags and three varints, for the type, the checksum
// and the length of the data.
constexpr uint64_t kHeadBytesMax = 1 + 10 + 1 + 10 + 1 + 10;

// Computes the length of the encoded walpb.Record at the start of `bytes` from its protobuf fields.
// ReadFrame() compares the result with the frame's length field, which no checksum protects.
// Returns nullopt if `bytes` does not start like a walpb.Record.
std::optional<uint64_t> LengthByContent(std::string_view bytes) {
  size_t at = 0;
  const auto field = [&](char tag, uint64_t* value) {
    if (at >= bytes.size() || bytes[at] != tag) {
      return false;
    }
    ++at;
    *value = 0;
    for (int shift = 0; shift < 64 && at < bytes.size(); shift += 7) {
      const auto byte = static_cast<uint8_t>(bytes[at++]);
      *value |= static_cast<uint64_t>(byte & 0x7F) << shift;
      if (byte < 0x80) {
        return true;
      }
    }
    return false;
  };
  uint64_t value = 0;
  if (!field(0x08, &value) || !field(0x10, &value)) {
    return std::nullopt;
  }
  const size_t without_data = at;
  return field(0x1A, &value) ? at + value : without_data;
}

void AppendProto2(std::string* to, uint32_t field, uint64_t v) {
  AppendVarint(to, WireTag(field, WireType::kVarint));
  AppendVarint(to, v);
}

}  // namespace

FrameResult ReadFrame(std::string_view segment, uint64_t offset, uint32_t* crc, FrameView* out) {
  if (segment.size() - offset < 8) {
    return AllZero(segment.substr(offset)) ? FrameResult::kEnd : FrameResult::kTorn;
  }
  const auto word = LoadLE<uint64_t>(segment.data() + offset);
  if (word == 0) {
    // A length of zero normally marks the end of the WAL. But if data follows in the same sector,
    // report corruption. It cannot be a torn write, because the disk writes each sector atomically.
    return SectorHasDataAfter(segment, offset) ? FrameResult::kBad : FrameResult::kEnd;
  }
  const uint64_t length = word & 0x00FF'FFFF'FFFF'FFFF;
  const uint64_t padding = (word >> 63) != 0 ? (word >> 56) & 7 : 0;
  const uint64_t begin = offset + 8;
  if ((length + padding) % 8 != 0 || length > kRecordBytesMax) {
    return FrameResult::kBad;
  }
  // Compare the frame's length field with the length that the record's protobuf fields imply.
  // Without this check, a corrupt length could point past the end of the file or into zeros, and
  // the corruption would be mistaken for a harmless torn write.
  const uint64_t head_end =
      std::min<uint64_t>(begin + std::min(length, kHeadBytesMax), segment.size());
  const bool head_is_there = begin + std::min(length, kHeadBytesMax) <= segment.size() &&
                             !HasLostSector(segment, begin, head_end);
  if (head_is_there && LengthByContent(segment.substr(begin, head_end - begin)) != length) {
    return FrameResult::kBad;
  }
  if (length + padding > segment.size() - begin) {
    return FrameResult::kTorn;
  }
  const auto broken = [&] {
    return HasLostSector(segment, begin, begin + length) ? FrameResult::kTorn : FrameResult::kBad;
  };
  *out = FrameView();
  out->end = begin + length + padding;
  WireReader r(segment.substr(begin, length));
  while (r.Next()) {
    if (r.field() == kRecordTypeField) {
      out->type = r.i64();
    } else if (r.field() == kRecordCrcField) {
      out->crc = static_cast<uint32_t>(r.varint());
    } else if (r.field() == kRecordDataField) {
      out->data = r.bytes();
    }
  }
  if (!r.ok()) {
    return broken();
  }
  if (out->type == kCrc) {
    return FrameResult::kFrame;
  }
  const uint32_t moved = Crc32cExtend(*crc, out->data);
  if (moved != out->crc) {
    return broken();
  }
  *crc = moved;
  return FrameResult::kFrame;
}

void AppendFrame(
    std::string* out, int64_t type, uint32_t crc, std::string_view data, bool with_data) {
  const size_t length = 1 + VarintSize(static_cast<uint64_t>(type)) + 1 + VarintSize(crc) +
                        (with_data ? 1 + VarintSize(data.size()) + data.size() : 0);
  const size_t padding = (8 - length % 8) % 8;
  const uint64_t word = length | (padding != 0 ? (0x80 | padding) << 56 : 0);
  char head[8];
  StoreLE(head, word);
  out->append(head, 8);
  AppendProto2(out, kRecordTypeField, static_cast<uint64_t>(type));
  AppendProto2(out, kRecordCrcField, crc);
  if (with_data) {
    AppendBytesField(out, kRecordDataField, data);
  }
  out->append(padding, '\0');
}

Status PreallocateIfSpace(FileSystem& fs, File& file, uint64_t size) {
  return CheckFreeSpace(fs, file.path(), size).ok() ? file.Preallocate(size) : absl::OkStatus();
}

// Each write covers one page. The kernel caches a larger write as one group of pages (a folio). It
// then charges the process for the whole folio whenever a sync writes a few bytes of it.
Status Zero(File& file, uint64_t from, uint64_t to) {
  const std::string zeros(kPageBytes, '\0');
  for (uint64_t at = from; at < to; at += kPageBytes) {
    MS_RETURN_IF_ERROR(file.WriteAt(at, std::string_view(zeros).substr(0, to - at)));
  }
  return absl::OkStatus();
}

std::string EncodeMetadata(const Metadata& metadata) {
  std::string out;
  AppendProto2(&out, kMemberField, metadata.member.value());
  AppendProto2(&out, kClusterField, metadata.cluster.value());
  AppendVarintField(&out, kInstanceField, metadata.instance);
  return out;
}

std::optional<Metadata> DecodeMetadata(std::string_view bytes) {
  Metadata out;
  WireReader r(bytes);
  while (r.Next()) {
    if (r.field() == kMemberField) {
      out.member = MemberId(r.varint());
    } else if (r.field() == kClusterField) {
      out.cluster = ClusterId(r.varint());
    } else if (r.field() == kInstanceField) {
      out.instance = r.varint();
    }
  }
  return r.ok() ? std::optional(out) : std::nullopt;
}

std::string EncodeSnapshot(const raft::SnapshotMeta& meta) {
  std::string out;
  AppendProto2(&out, kIndexField, meta.index.value());
  AppendProto2(&out, kTermField, meta.term.value());
  if (!meta.conf_state.voters.empty()) {
    std::string conf_state;
    raft::AppendConfState(&conf_state, meta.conf_state);
    AppendBytesField(&out, kConfStateField, conf_state);
  }
  return out;
}

StatusOr<raft::SnapshotMeta> DecodeSnapshotRecord(std::string_view bytes) {
  raft::SnapshotMeta out;
  WireReader r(bytes);
  while (r.Next()) {
    if (r.field() == kIndexField) {
      out.index = Index(r.varint());
    } else if (r.field() == kTermField) {
      out.term = Term(r.varint());
    } else if (r.field() == kConfStateField) {
      MS_ASSIGN_OR_RETURN(out.conf_state, raft::DecodeConfState(r.bytes()));
    }
  }
  if (!r.ok()) {
    return DataLoss("wal: a snapshot record does not decode");
  }
  return out;
}

std::string SegmentName(uint64_t sequence, Index first) {
  return fmt::format("{:016x}-{:016x}.wal", sequence, first.value());
}

std::optional<SegmentId> ParseSegmentName(std::string_view name) {
  if (name.size() != 16 + 1 + 16 + 4 || name[16] != '-' || !name.ends_with(".wal")) {
    return std::nullopt;
  }
  const std::optional<uint64_t> sequence = ToInteger<uint64_t>(name.substr(0, 16), 16);
  const std::optional<uint64_t> first = ToInteger<uint64_t>(name.substr(17, 16), 16);
  return sequence && first ? std::optional(SegmentId{*sequence, Index(*first)}) : std::nullopt;
}

}  // namespace mainstay::wal
