// The encoding of a WAL segment, which is the same as in etcd. A segment is a sequence of frames.
// Each frame holds an 8-byte length word, one walpb.Record, and padding to a multiple of 8 bytes.
// This file also has helpers for the payloads of the records and for segment files.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/common/types.h"
#include "raft/types.h"
#include "store/wal/wal.h"

namespace mainstay::wal {

// The values of walpb.Record.type. kCompressedEntry (entry_codec.h) is unknown to etcd.
enum RecordType : int64_t {
  kMetadata = 1,
  kEntry = 2,
  kState = 3,
  kCrc = 4,
  kSnapshot = 5,
  kCompressedEntry = 100,
};

// The unit that a disk is assumed to write atomically.
inline constexpr size_t kSectorBytes = 512;
// The usual size of a page in the kernel's cache, and of a file system block.
inline constexpr size_t kPageBytes = 4096;

// A decoded WAL frame, with the fields of the walpb.Record in it. `data` points into the bytes that
// were passed to ReadFrame().
struct FrameView {
  int64_t type = 0;
  uint32_t crc = 0;
  std::string_view data;
  uint64_t end = 0;  // Offset of the next frame.
};

enum class FrameResult {
  kFrame,  // A valid frame.
  kEnd,    // The frame's 8-byte length field is zero, so the written data ends here.
  // The frame was only partly written: the file ends inside it, or one of its sectors is all zeros.
  kTorn,
  kBad,  // The frame was written completely, but is corrupt.
};
// Decodes the frame at `offset` in `segment` into `*out`. Verifies the frame against `*crc`, the
// WAL's running checksum, and advances `*crc` if the frame is valid.
//
// A kCrc record, which starts each segment, is not verified. The caller must compare out->crc with
// the running checksum at the end of the previous segment.
FrameResult ReadFrame(std::string_view segment, uint64_t offset, uint32_t* crc, FrameView* out);

// Appends one frame to `out`: an 8-byte length, an encoded walpb.Record and padding. If `with_data`
// is false, the record's `data` field is omitted.
void AppendFrame(
    std::string* out, int64_t type, uint32_t crc, std::string_view data, bool with_data);

// Writes zeros to the byte range [from, to), without syncing. Returns the file system's error.
Status Zero(File& file, uint64_t from, uint64_t to);

// Preallocates a WAL segment to `size` bytes. On a nearly full disk, does nothing and leaves the
// free space to the key-value store. The segment file then grows as it is written.
Status PreallocateIfSpace(FileSystem& fs, File& file, uint64_t size);

// Returns the payload of a kMetadata record, which is an encoded etcdserverpb.Metadata.
std::string EncodeMetadata(const Metadata& metadata);
// Decodes the payload of a kMetadata record. Returns nullopt if it is malformed.
std::optional<Metadata> DecodeMetadata(std::string_view bytes);
// Returns the payload of a kSnapshot record, which is an encoded walpb.Snapshot.
std::string EncodeSnapshot(const raft::SnapshotMeta& meta);
// Decodes the payload of a kSnapshot record. Returns an error if it is malformed.
StatusOr<raft::SnapshotMeta> DecodeSnapshotRecord(std::string_view bytes);

// Returns the file name of a segment, "<sequence>-<first index>.wal", in hexadecimal as in etcd.
std::string SegmentName(uint64_t sequence, Index first);
struct SegmentId {
  uint64_t sequence;
  Index first;
};
// Parses a result of SegmentName(). Returns nullopt for any other file name.
std::optional<SegmentId> ParseSegmentName(std::string_view name);

}  // namespace mainstay::wal
