// etcd_log.h explains why etcd's WAL needs a reader of its own.

#include "member/takeover/etcd_log.h"

#include <memory>
#include <optional>
#include <span>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "proto/snappb/snap.pb.h"
#include "raft/codec.h"
#include "store/wal/frame_reader.h"

namespace mainstay::takeover {
namespace {

// A .snap file is read into memory as a whole. It is normally a few kilobytes, and large only if it
// holds v2 data. The limit is a round number that keeps a damaged or foreign file from exhausting
// the memory.
constexpr uint64_t kSnapFileBytesMax = 256 << 20;

using RecordVisitor = std::function<Status(const wal::FrameView&)>;

// Returns the offset at which the partly written WAL record at `offset` would end if it were
// complete. The result is computed from the record's length field.
StatusOr<uint64_t> EndOfTornFrame(const File& file, uint64_t offset) {
  // The top byte of the length field describes the padding.
  constexpr uint64_t kLengthMask = (uint64_t{1} << 56) - 1;
  std::string word;
  MS_RETURN_IF_ERROR(file.ReadAt(offset, sizeof(uint64_t), &word));
  word.resize(sizeof(uint64_t));
  return offset + word.size() + (LoadLE<uint64_t>(word.data()) & kLengthMask);
}

// Checks that a WAL segment ends cleanly at `offset` and that no data follows. etcd is less strict:
// it treats the first zeroed sector as the end of its WAL, and can silently drop acknowledged
// entries after that sector.
Status CheckSegmentEnd(const File& file, uint64_t offset, wal::FrameResult end, bool is_last) {
  // A crash can tear only the last segment, because etcd syncs a segment before it begins the next.
  if (end == wal::FrameResult::kBad || (end == wal::FrameResult::kTorn && !is_last)) {
    return DataLoss("walpb: crc mismatch");
  }
  // etcd gives a segment its name only after writing the header, so an empty segment has lost data.
  if (offset == 0) {
    return DataLoss("the header of the segment is missing");
  }
  // The bytes of the torn record itself are expected. Data behind its end suggests that the record
  // was complete once, and that acknowledged entries follow it.
  if (end == wal::FrameResult::kTorn) {
    MS_ASSIGN_OR_RETURN(offset, EndOfTornFrame(file, offset));
  }
  MS_ASSIGN_OR_RETURN(const uint64_t data_end, wal::EndOfData(file, offset));
  return data_end == offset ? absl::OkStatus()
                            : DataLoss("the WAL has a hole, and records follow it");
}

Status ForEachRecord(FileSystem& files,
                     const std::string& dir,
                     std::span<const wal::Segment> segments,
                     const RecordVisitor& visit) {
  uint32_t crc = 0;
  for (size_t i = 0; i < segments.size(); ++i) {
    const std::string path = dir + "/" + segments[i].name;
    // A missing segment may have held entries or a vote that this member has acknowledged.
    if (i > 0 && segments[i].sequence != segments[i - 1].sequence + 1) {
      return DataLoss("the segment before " + path + " is missing");
    }
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
    wal::FrameReader frames(*file, 0, &crc);
    for (auto result = wal::FrameResult::kFrame; result == wal::FrameResult::kFrame;) {
      const uint64_t offset = frames.offset();
      wal::FrameView frame;
      MS_ASSIGN_OR_RETURN(result, frames.Next(&frame));
      Status status;
      if (result != wal::FrameResult::kFrame) {
        status = CheckSegmentEnd(*file, offset, result, i + 1 == segments.size());
      } else if (frame.type != wal::kCrc) {
        status = visit(frame);
      } else if (i == 0 && offset == 0) {
        // The checksum runs across segments. The earlier ones are deleted or skipped, so the first
        // segment's starting value cannot be verified.
        crc = frame.crc;
      } else if (frame.crc != crc) {
        // Each segment begins with the checksum of all earlier records. A mismatch means that the
        // previous segment has lost its end, or belongs to another WAL.
        status = DataLoss("the checksum does not continue that of the records before");
      }
      if (!status.ok()) {
        return Annotate(absl::StatusCode::kDataLoss, status,
                        fmt::format("{} at offset {}: ", path, offset));
      }
    }
  }
  return absl::OkStatus();
}

std::string SnapFilePath(const std::string& dir, raft::EntryId id) {
  return fmt::format("{}/{:016x}-{:016x}.snap", dir, id.term.value(), id.index.value());
}

}  // namespace

StatusOr<EtcdLog> ScanEtcdLog(FileSystem& files, const std::string& dir) {
  EtcdLog log;
  log.dir = dir;
  MS_ASSIGN_OR_RETURN(log.segments, wal::ListSegments(files, dir));
  std::vector<raft::SnapshotMeta> snapshots;
  const RecordVisitor visit = [&](const wal::FrameView& record) -> Status {
    if (record.type == wal::kMetadata) {
      const std::optional<wal::Metadata> identity = wal::DecodeMetadata(record.data);
      // Every segment repeats the metadata. A difference means that the WALs of two members are
      // mixed.
      if (!identity || (log.identity.member != MemberId(0) && *identity != log.identity)) {
        return DataLoss("the metadata is not that of this member");
      }
      log.identity = *identity;
    } else if (record.type == wal::kState) {
      MS_ASSIGN_OR_RETURN(log.hard_state, raft::DecodeHardState(record.data));
    } else if (record.type == wal::kSnapshot) {
      MS_ASSIGN_OR_RETURN(snapshots.emplace_back(), wal::DecodeSnapshotRecord(record.data));
    } else if (record.type != wal::kEntry) {
      // etcd refuses such a record too. Skipping it could drop state that a newer etcd has written.
      return DataLoss(fmt::format("a record of unknown type {}", record.type));
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(ForEachRecord(files, dir, log.segments, visit));
  if (log.identity.member == MemberId(0)) {
    return DataLoss("there is no WAL in " + dir + "; check --wal-dir");
  }
  // etcd writes a snapshot record before the hard state that commits it. After a crash in between,
  // etcd ignores that record, and its database does not have the snapshot's data. Of the other
  // records, the one with the highest index counts, because etcd may have deleted the entries
  // before it.
  for (const raft::SnapshotMeta& meta : snapshots) {
    if (meta.index <= log.hard_state.commit && meta.index > log.snapshot.index) {
      log.snapshot = meta;
    }
  }
  return log;
}

StatusOr<std::vector<raft::Entry>> ReadEtcdEntries(
    FileSystem& files,
    const EtcdLog& log,
    const std::function<bool(const raft::Entry&)>& needs_data) {
  const raft::EntryId base = log.snapshot.id();
  std::vector<raft::Entry> entries;
  // The term of the WAL entry at the snapshot's index. If it differs from the snapshot's term when
  // the snapshot's WAL record is read, the entries read so far are discarded. They then continue a
  // log that the leader has replaced, and must not be applied on top of the snapshot.
  Term term_at_base = base.term;
  const RecordVisitor visit = [&](const wal::FrameView& record) -> Status {
    if (record.type == wal::kState) {
      // etcd 3.5 may write a snapshot's WAL record late, after entries that follow the snapshot. If
      // this hard state commits such an entry, the entries read so far are valid. Reset
      // `term_at_base`, so that the late record does not discard them.
      MS_ASSIGN_OR_RETURN(const raft::HardState state, raft::DecodeHardState(record.data));
      term_at_base = state.commit > base.index ? base.term : term_at_base;
    } else if (record.type == wal::kSnapshot) {
      MS_ASSIGN_OR_RETURN(const raft::SnapshotMeta meta, wal::DecodeSnapshotRecord(record.data));
      if (meta.id() == base && std::exchange(term_at_base, base.term) != base.term) {
        // The entries read so far disagree with the snapshot about the term at the snapshot's
        // index. So etcd replaced that part of its log with a snapshot from the leader. Discard
        // those entries.
        entries.clear();
      }
    }
    if (record.type != wal::kEntry) {
      return absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(raft::Entry entry, raft::DecodeEntry(Buffer::Static(record.data)));
    if (entry.index <= base.index) {
      term_at_base = entry.term;
      // Discard the entries collected so far, which all have higher indexes than this entry.
      // Writing an entry to a WAL replaces all entries with the same or a higher index.
      entries.clear();
      return absl::OkStatus();
    }
    // Raft's log has no gaps, so the WAL has lost entries.
    if (entry.index - base.index > entries.size() + 1) {
      return DataLoss(fmt::format("entries before index {} are missing", entry.index.value()));
    }
    // An entry at an index that was already read replaces the log from there on.
    entries.resize(entry.index - base.index - 1);
    // The data is copied, because `record` points into the reader's buffer, which the next record
    // reuses.
    entry.data = needs_data(entry) ? Buffer::Copy(entry.data.view()) : Buffer();
    entries.push_back(std::move(entry));
    return absl::OkStatus();
  };
  // Begin at the newest segment that reaches back to the snapshot, as etcd does. Older segments
  // hold only entries that the snapshot covers or that were replaced.
  size_t first = log.segments.size() - 1;
  while (first > 0 && log.segments[first].first > base.index) {
    --first;
  }
  MS_RETURN_IF_ERROR(ForEachRecord(files, log.dir, std::span(log.segments).subspan(first), visit));
  return entries;
}

StatusOr<Buffer> ReadSnapFile(FileSystem& files, const std::string& dir, raft::EntryId id) {
  const std::string path = SnapFilePath(dir, id);
  MS_ASSIGN_OR_RETURN(const std::string bytes, ReadWholeFile(files, path, kSnapFileBytesMax));
  snappb::snapshot envelope;
  if (!envelope.ParseFromString(bytes) || envelope.crc() != Crc32c(envelope.data())) {
    return DataLoss(path + ": snap: crc mismatch");
  }
  const StatusOr<raft::Snapshot> snapshot = raft::DecodeSnapshot(Buffer::Copy(envelope.data()));
  // A file that was renamed or copied would give the membership as of another index.
  if (!snapshot.ok() || snapshot->meta.id() != id) {
    return DataLoss(path + " does not hold the snapshot that it is named after");
  }
  return snapshot->data;
}

Status WriteSnapFile(FileSystem& files, const std::string& dir, const raft::Snapshot& snapshot) {
  snappb::snapshot envelope;
  raft::AppendSnapshot(envelope.mutable_data(), snapshot);
  envelope.set_crc(Crc32c(envelope.data()));
  return WriteFileAtomically(files, SnapFilePath(dir, snapshot.meta.id()),
                             envelope.SerializeAsString());
}

}  // namespace mainstay::takeover
