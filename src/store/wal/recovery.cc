// Implements Recover(), Salvage() and Shrink() of wal.h, which read the WAL at startup. They
// compare the WAL's end with the last synced position (sync_mark.h), to tell a harmless torn write
// from the loss of acknowledged entries.
#include <algorithm>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/log.h"
#include "raft/codec.h"
#include "store/wal/entry_codec.h"
#include "store/wal/frame_reader.h"

namespace mainstay::wal {
namespace {

// Searches for a frame from which reading can resume after corruption at `offset`. Each frame's
// checksum continues from that of the previous frame, so a single frame cannot be verified on its
// own. The search therefore looks for two adjacent frames where the second verifies against the
// checksum stored in the first.
//
// Returns the offset of the second frame, and sets `*crc` to the first frame's checksum. Returns
// nullopt if there is no such pair.
std::optional<uint64_t> NextIntactFrame(std::string_view segment, uint64_t offset, uint32_t* crc) {
  for (; offset + 8 <= segment.size(); offset += 8) {
    FrameView frame, next;
    if (LoadLE<uint64_t>(segment.data() + offset) == 0) {
      continue;
    }
    uint32_t running = 0;
    // Decode the bytes at `offset` as a frame, to learn its stored checksum and its end. Ignore the
    // return value: verification is expected to fail, because the WAL's running checksum at
    // `offset` is unknown. ReadFrame() fills in `frame` anyway.
    ReadFrame(segment, offset, &running, &frame);
    running = frame.crc;
    if (frame.end > offset &&
        ReadFrame(segment, frame.end, &running, &next) == FrameResult::kFrame &&
        !next.data.empty()) {
      *crc = frame.crc;
      return frame.end;
    }
  }
  return std::nullopt;
}

// The file and offset of a WAL record, for error messages. Text() formats them on demand.
struct RecordLocation {
  const std::string& path;
  uint64_t offset;
  std::string Text() const { return fmt::format("{} at offset {}", path, offset); }
};

// Rebuilds the Raft state that a WAL holds (metadata, hard state, snapshot and entries). The caller
// passes the WAL's records to Add() in order.
class Replay {
 public:
  Replay(Index after, size_t bytes_max) : after_(after), bytes_max_(bytes_max) {}

  // Starts the next segment. `first` is the Raft index in the segment's file name.
  void BeginSegment(Index first) {
    segment_first_ = first;
    segment_has_entries_ = false;
    if (first_ == Index(0) && last_ == Index(0) && first > Index(0)) {
      // This is the first segment that is read, and its entries start at index `first`. Older
      // segments were deleted or are not needed. So treat index `first` - 1 as the last entry read.
      last_ = first.Prev();
      before_.index = last_;
    }
  }

  // Lets the next entry have any index, instead of reporting a gap. Call this after skipping
  // corrupt records.
  void AllowGap() { first_ = Index(0); }

  Status Add(const FrameView& frame, const RecordLocation& where) {
    switch (frame.type) {
      case kMetadata: {
        const auto metadata = DecodeMetadata(frame.data);
        if (!metadata) {
          return DataLoss("wal: " + where.Text() + ": the metadata does not decode");
        }
        if (has_metadata_ && !(*metadata == metadata_)) {
          return DataLoss("wal: " + where.Text() +
                          ": the metadata is that of another member or cluster");
        }
        metadata_ = *metadata;
        has_metadata_ = true;
        return absl::OkStatus();
      }
      case kEntry:
      case kCompressedEntry:
        return AddEntry(frame, where);
      case kState: {
        const StatusOr<raft::HardState> state = raft::DecodeHardState(frame.data);
        if (!state.ok()) {
          return DataLoss("wal: " + where.Text() + ": a hard state does not decode");
        }
        state_ = *state;
        return absl::OkStatus();
      }
      case kSnapshot: {
        StatusOr<raft::SnapshotMeta> meta = DecodeSnapshotRecord(frame.data);
        if (!meta.ok()) {
          return DataLoss("wal: " + where.Text() + ": a snapshot record does not decode");
        }
        AddSnapshot(meta->id());
        snapshots_.push_back(*std::move(meta));
        return absl::OkStatus();
      }
      default:
        return DataLoss(
            fmt::format("wal: {}: a record of unknown type {}", where.Text(), frame.type));
    }
  }

  // Returns true if the entries were too large to keep their data.
  bool unloaded() const { return bytes_ > bytes_max_; }
  bool has_metadata() const { return has_metadata_; }
  Index last() const { return last_; }
  Term term() const { return state_.term; }
  const Metadata& metadata() const { return metadata_; }
  Contents Finish() {
    Contents out;
    out.metadata = metadata_;
    out.hard_state = state_;
    for (const raft::SnapshotMeta& meta : snapshots_) {
      if (meta.index <= state_.commit && meta.index >= out.snapshot.index) {
        out.snapshot = meta;
      }
    }
    out.before = before_;
    if (entries_.empty() && before_.index < out.snapshot.index && first_ == Index(0)) {
      // The WAL holds a snapshot record but no entries, so the next entry will follow that
      // snapshot.
      out.before = out.snapshot.id();
    }
    out.entries = std::move(entries_);
    return out;
  }

 private:
  // Handles a snapshot record. Usually the record only states that the store is durable up to `id`,
  // and this method does nothing.
  //
  // A snapshot received from the leader, however, replaces the Raft log, so all entries read so far
  // are discarded. Such a snapshot is recognized in two ways (I4 in wal.h). Either its index is
  // beyond the last entry, or its record begins a segment whose file name has the same index.
  // Writer::Restart() creates such segments.
  void AddSnapshot(raft::EntryId id) {
    const bool heads_segment = id.index == segment_first_ && !segment_has_entries_;
    if (id.index == Index(0) || (id.index <= last_ && !heads_segment)) {
      return;
    }
    entries_.clear();
    before_ = id;
    last_ = id.index;
    first_ = id.index.Next();
  }

  // Decodes the entry in `frame`. Leaves out its data if the store has already applied the entry,
  // as it has most of them. That saves the copy and the decompression.
  StatusOr<raft::Entry> DecodeNeededPart(const FrameView& frame) {
    MS_ASSIGN_OR_RETURN(const raft::EntryId id, DecodeEntryId(frame));
    if (id.index > after_) {
      return decoder_.Decode(frame);
    }
    return raft::Entry{id.term, id.index, raft::EntryType::kNormal, Buffer()};
  }

  Status AddEntry(const FrameView& frame, const RecordLocation& where) {
    StatusOr<raft::Entry> decoded = DecodeNeededPart(frame);
    if (!decoded.ok()) {
      return Annotate(absl::StatusCode::kDataLoss, decoded.status(),
                      fmt::format("wal: {}: an entry does not decode: ", where.Text()));
    }
    raft::Entry& entry = *decoded;
    if (entry.index == Index(0) || (first_ != Index(0) && entry.index > last_.Next())) {
      return DataLoss(fmt::format("wal: {}: gap: index {} follows {}", where.Text(),
                                  entry.index.value(), last_.value()));
    }
    // Keep first_ at the lowest entry index seen so far, and before_ at the ID of the entry before
    // it. A later record can lower first_, because a new leader may overwrite the log from an
    // earlier index.
    if (first_ == Index(0) || (entry.index < first_ && before_.term == Term(0))) {
      first_ = entry.index;
      before_ = {Term(0), entry.index.Prev()};
      for (const raft::SnapshotMeta& meta : snapshots_) {
        if (meta.index == before_.index) {
          before_ = meta.id();
        }
      }
    }
    last_ = entry.index;
    segment_has_entries_ = true;
    if (entry.index <= after_) {
      // Do not keep this entry, because the store has already applied it. Also discard the entries
      // collected so far, which all have higher indexes. In Raft, writing an entry invalidates all
      // entries after its index.
      entries_.clear();
      before_ = entry.id();
      return absl::OkStatus();
    }
    while (!entries_.empty() && entries_.back().index >= entry.index) {
      entries_.pop_back();
    }
    const size_t already_unloaded = unloaded() ? entries_.size() : 0;
    bytes_ += entry.data.size();
    entries_.push_back(std::move(entry));
    for (size_t i = already_unloaded; unloaded() && i < entries_.size(); ++i) {
      if (!entries_[i].is_conf_change()) {
        entries_[i].data = {};
      }
    }
    return absl::OkStatus();
  }

  const Index after_;
  const size_t bytes_max_;
  size_t bytes_ = 0;
  EntryDecoder decoder_;
  bool has_metadata_ = false;
  Metadata metadata_;
  raft::HardState state_;
  std::vector<raft::SnapshotMeta> snapshots_;
  std::vector<raft::Entry> entries_;
  raft::EntryId before_;
  Index first_;
  Index last_;
  Index segment_first_;
  bool segment_has_entries_ = false;
};

}  // namespace

// Reads the segments of a WAL, and implements Recover(), Salvage() and Shrink(). It uses the sync
// mark, which records how far the WAL was synced, to detect missing records.
class Recovery {
 public:
  Recovery(FileSystem& fs, const std::string& dir, Index after, LogOptions options)
      : fs_(fs),
        dir_(dir),
        after_(after),
        options_(std::move(options)),
        replay_(after, options_.loaded_bytes_max) {}

  StatusOr<Recovered> Recover() {
    MS_RETURN_IF_ERROR(Scan());
    MS_RETURN_IF_ERROR(damage_);
    std::unique_ptr<Writer> writer(new Writer(fs_, dir_, replay_.metadata(), options_));
    MS_ASSIGN_OR_RETURN(writer->file_, fs_.Open(path_, OpenMode::kReadWrite));
    MS_RETURN_IF_ERROR(CutTail(*writer->file_));
    // Sync the last segment and the directory. After a process crash, some recovered entries may
    // exist only in the page cache, but Raft will treat all of them as durable.
    MS_RETURN_IF_ERROR(writer->file_->DataSync());
    MS_RETURN_IF_ERROR(fs_.SyncDir(dir_));
    // Reading the segment has cached its unused end in large folios. See Zero() for their cost.
    fs_.Evict(path_);
    writer->segments_ = std::move(segments_);
    writer->synced_to_ = writer->offset_ = end_;
    writer->crc_ = crc_;
    writer->last_ = replay_.last();
    writer->entry_offsets_ = entry_offsets_;
    Contents contents = TakeContents();
    writer->state_ = contents.hard_state;
    MS_RETURN_IF_ERROR(writer->OpenMarks());
    return Recovered{std::move(contents), std::move(writer)};
  }

  StatusOr<Salvaged> Salvage() {
    skips_damage_ = true;
    MS_RETURN_IF_ERROR(Scan());
    return Salvaged{TakeContents(), damage_, mark_};
  }

  Status Shrink() {
    MS_RETURN_IF_ERROR(Scan());
    if (!damage_.ok() || !mark_ || replay_.last() < after_) {
      return absl::OkStatus();
    }
    const size_t unneeded = options_.segments_kept == 0 ? 0 : FirstNeededSegment();
    for (const Segment& segment : std::span(segments_).first(unneeded)) {
      const std::string path = dir_ + "/" + segment.name;
      MS_CHECK_NE(path, path_);  // Never delete the newest segment.
      // Delete the segment, and truncate it through an open handle to free its disk space
      // immediately. Remove() alone frees a large file's blocks only gradually, in the background.
      MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, fs_.Open(path, OpenMode::kReadWrite));
      MS_RETURN_IF_ERROR(fs_.Remove(path));
      MS_RETURN_IF_ERROR(fs_.SyncDir(dir_));
      MS_RETURN_IF_ERROR(file->Truncate(0));
      MS_LOG(kInfo, "purged").Str("path", path);
    }
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> newest, fs_.Open(path_, OpenMode::kReadWrite));
    MS_ASSIGN_OR_RETURN(const uint64_t data_end, EndOfData(*newest, end_));
    CheckTailIsUnsynced(data_end);
    MS_RETURN_IF_ERROR(newest->Truncate(data_end));
    return newest->DataSync();
  }

 private:
  Contents TakeContents() {
    Contents contents = replay_.Finish();
    if (replay_.unloaded()) {
      contents.read = [&fs = fs_, dir = dir_, offsets = entry_offsets_](Index from, Index to,
                                                                        size_t bytes_max) {
        return ReadEntries(fs, dir, *offsets, from, to, bytes_max);
      };
    }
    return contents;
  }

  // Aborts unless the bytes of the segment `path_` from `offset` on may be discarded. The segment
  // must be the newest one, and the sync mark must not lie beyond `offset`.
  void CheckTailIsUnsynced(uint64_t offset) const {
    const Segment& newest = segments_.back();
    MS_CHECK_EQ(path_, dir_ + "/" + newest.name);
    MS_CHECK(!mark_ ||
             std::pair(mark_->sequence, mark_->offset) <= std::pair(newest.sequence, offset));
  }

  size_t FirstNeededSegment() const {
    size_t first = segments_.size() - 1;
    while (first > 0 && segments_[first].first > after_) {
      --first;
    }
    return first;
  }

  // Reads the WAL's segments into `replay_`. Returns an error only if the directory cannot be
  // listed, or if the WAL belongs to another member. Any other problem is recorded in `damage_`.
  Status Scan() {
    MS_ASSIGN_OR_RETURN(segments_, ListSegments(fs_, dir_));
    Status mark_error;
    mark_ = ReadSyncMark(fs_, options_.marks_dir, &mark_error);
    RecordDamage(ReadSegments());
    // Also treat it as damage if a disk error prevented reading the sync mark, the file that tells
    // how far the WAL was synced. Without that file, lost entries would look like a harmless torn
    // write.
    RecordDamage(mark_error);
    if (mark_ && replay_.has_metadata() && replay_.metadata() != mark_->metadata) {
      return FailedPrecondition(fmt::format(
          "wal: {} holds a foreign log: it belongs to {}, but {} to {}; check --wal-dir and "
          "--data-dir",
          dir_, replay_.metadata().ToString(), options_.marks_dir, mark_->metadata.ToString()));
    }
    return absl::OkStatus();
  }

  void RecordDamage(const Status& status) {
    if (status.ok() || !damage_.ok()) {
      return;
    }
    damage_ = Annotate(absl::StatusCode::kDataLoss, status);
    fs_.Evict(path_);  // Drop the cached pages, so that a second attempt reads from the disk.
    const Index intact = std::max(replay_.last(), after_);
    if (mark_ && mark_->last > intact) {
      damage_ = Annotate(damage_, "",
                         fmt::format("; acknowledged entries {} to {} may be lost",
                                     intact.value() + 1, mark_->last.value()));
    }
  }

  Status ReadSegments() {
    if (segments_.empty()) {
      return DataLoss("the data directory holds data, but there is no log in " + dir_);
    }
    const size_t begin = FirstNeededSegment();
    for (size_t i = begin; i < segments_.size(); ++i) {
      if (i > begin && segments_[i].sequence != segments_[i - 1].sequence + 1) {
        return DataLoss(fmt::format("wal: {}: the segment between {} and {} is missing", dir_,
                                    segments_[i - 1].name, segments_[i].name));
      }
      MS_RETURN_IF_ERROR(ReadSegment(segments_[i]));
    }
    if (mark_ && mark_->sequence > segments_.back().sequence) {
      return DataLoss(fmt::format("wal: the newest segment {}/{} is missing", dir_,
                                  SegmentName(mark_->sequence, mark_->first)));
    }
    return absl::OkStatus();
  }

  Status ReadSegment(const Segment& segment) {
    previous_end_ = path_.empty() ? "" : RecordLocation{path_, end_}.Text();
    path_ = dir_ + "/" + segment.name;
    end_ = 0;
    MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, fs_.Open(path_, OpenMode::kRead));
    replay_.BeginSegment(segment.first);
    entry_offsets_->BeginSegment(segment.sequence, segment.name);
    Status status = ReadFrames(*file, segment);
    std::string bytes;
    while (absl::IsDataLoss(status) && skips_damage_ && replay_.last() < after_) {
      RecordDamage(status);
      if (bytes.empty()) {
        MS_ASSIGN_OR_RETURN(const uint64_t size, file->Size());
        MS_RETURN_IF_ERROR(file->ReadAt(0, size, &bytes));
      }
      const std::optional<uint64_t> next = NextIntactFrame(bytes, end_, &crc_);
      if (!next) {
        break;
      }
      end_ = *next;
      replay_.AllowGap();
      // A later read must not start before the damage.
      entry_offsets_->Clear();
      entry_offsets_->BeginSegment(segment.sequence, segment.name);
      status = ReadFrames(*file, segment);
    }
    return status;
  }

  // Reads the segment's frames from offset `end_` on, and passes their records to replay_. Leaves
  // `end_` at the first offset without a valid frame.
  Status ReadFrames(const File& file, const Segment& segment) {
    const uint64_t synced = mark_ && mark_->sequence == segment.sequence ? mark_->offset : 0;
    FrameReader frames(file, end_, &crc_);
    for (;; end_ = frames.offset()) {
      FrameView frame;
      const uint32_t crc_before = crc_;
      MS_ASSIGN_OR_RETURN(const FrameResult result, frames.Next(&frame));
      if (result != FrameResult::kFrame) {
        return CheckEnd(file, result, synced, &segment == &segments_.back());
      }
      MS_RETURN_IF_ERROR(frame.type == kCrc ? CheckChain(frame.crc)
                                            : replay_.Add(frame, {path_, end_}));
      if (HoldsEntry(frame)) {
        entry_offsets_->Record(replay_.last(), end_, crc_before);
      }
      if (end_ < synced && frames.offset() >= synced &&
          (frames.offset() != synced || crc_ != mark_->crc || replay_.last() != mark_->last ||
           replay_.term() != mark_->term)) {
        return Corruption("the records up to here are not those that were synced");
      }
    }
  }

  Status CheckChain(uint32_t stated) {
    if (end_ == 0 && previous_end_.empty()) {
      // This is the first record that recovery reads, so the previous segment's checksum is
      // unknown. Accept the checksum in this record, and use it to verify the records that follow.
      crc_ = stated;
    }
    if (stated == crc_) {
      return absl::OkStatus();
    }
    return Corruption(end_ > 0 ? "walpb: crc mismatch"
                               : "the checksum does not continue from the end of " + previous_end_);
  }

  // Decides whether `end_` is the legitimate end of the segment's records. `result` tells why
  // reading stopped there. Returns DataLoss if records are corrupt or missing.
  //
  // A torn frame is accepted only in the last segment, at or after the offset `synced`. A power
  // failure cannot tear data that was already synced.
  Status CheckEnd(const File& file, FrameResult result, uint64_t synced, bool is_last) const {
    if (result == FrameResult::kBad) {
      return Corruption("walpb: crc mismatch");
    }
    if (end_ < synced) {
      return Corruption(
          fmt::format("records are missing; the file was synced up to offset {}", synced));
    }
    if (end_ == 0 || !replay_.has_metadata()) {
      return Corruption("the head of the segment is missing");
    }
    if (is_last) {
      return absl::OkStatus();
    }
    MS_ASSIGN_OR_RETURN(const uint64_t data_end, EndOfData(file, end_));
    return data_end == end_ ? absl::OkStatus()
                            : Corruption("records are missing, but later segments follow");
  }

  Status Corruption(const std::string& what) const {
    return DataLoss("wal: " + RecordLocation{path_, end_}.Text() + ": " + what);
  }

  // Rereads the apparently torn frame at `end_` from the disk, and returns DataLoss if the frame is
  // valid this time. CutTail() calls this before erasing the frame, so that one faulty read cannot
  // make it erase valid records.
  Status ConfirmEnd(const File& file) const {
    fs_.Evict(path_);
    uint32_t crc = crc_;
    FrameView frame;
    MS_ASSIGN_OR_RETURN(const FrameResult again, FrameReader(file, end_, &crc).Next(&frame));
    return again == FrameResult::kFrame ? Corruption("two reads returned different bytes")
                                        : absl::OkStatus();
  }

  // Removes a torn write by overwriting everything after `end_` with zeros. Otherwise torn bytes
  // could remain behind newly appended records, and the next recovery would report them as
  // corruption. Overwriting needs no free space, so this also works on a full disk.
  Status CutTail(File& file) {
    MS_ASSIGN_OR_RETURN(const uint64_t data_end, EndOfData(file, end_));
    if (data_end > end_) {
      MS_RETURN_IF_ERROR(ConfirmEnd(file));
      std::string bytes;
      MS_RETURN_IF_ERROR(file.ReadAt(end_, data_end - end_, &bytes));
      const Status kept = WriteFileAtomically(fs_, path_ + ".broken", bytes);
      MS_LOG(kWarn, "found a torn record at the end of the WAL; cutting it off")
          .Str("path", path_)
          .Unsigned("offset", end_)
          .Str("kept-as", kept.ok() ? path_ + ".broken" : "nothing: " + std::string(Message(kept)));
      CheckTailIsUnsynced(end_);
      MS_RETURN_IF_ERROR(Zero(file, end_, data_end));
    }
    MS_ASSIGN_OR_RETURN(const uint64_t size, file.Size());
    return size < options_.segment_bytes ? PreallocateIfSpace(fs_, file, options_.segment_bytes)
                                         : absl::OkStatus();
  }

  FileSystem& fs_;
  const std::string dir_;
  const Index after_;
  const LogOptions options_;
  bool skips_damage_ = false;
  std::vector<Segment> segments_;
  std::optional<SyncMark> mark_;
  Replay replay_;
  std::shared_ptr<EntryOffsets> entry_offsets_ = std::make_shared<EntryOffsets>();
  Status damage_;
  // The read position: the current segment, the offset in it, and the running checksum.
  std::string path_;
  uint64_t end_ = 0;
  uint32_t crc_ = 0;
  std::string previous_end_;  // Where the previous segment ended, formatted for error messages.
};

StatusOr<std::vector<Segment>> ListSegments(FileSystem& fs, const std::string& dir) {
  std::vector<Segment> out;
  const StatusOr<std::vector<std::string>> names = fs.List(dir);
  if (absl::IsNotFound(names.status())) {
    return out;
  }
  MS_RETURN_IF_ERROR(names.status());
  // List() returns the names sorted. Each name starts with a fixed-width sequence number, so the
  // segments come out oldest first.
  for (const std::string& name : *names) {
    if (const auto id = ParseSegmentName(name)) {
      out.push_back({id->sequence, id->first, name});
    }
  }
  return out;
}

StatusOr<Recovered> Recover(FileSystem& fs,
                            const std::string& dir,
                            Index after,
                            LogOptions options) {
  return Recovery(fs, dir, after, std::move(options)).Recover();
}

Status Shrink(FileSystem& fs, const std::string& dir, Index after, LogOptions options) {
  return Recovery(fs, dir, after, std::move(options)).Shrink();
}

StatusOr<Salvaged> Salvage(FileSystem& fs,
                           const std::string& dir,
                           Index after,
                           LogOptions options) {
  return Recovery(fs, dir, after, std::move(options)).Salvage();
}

}  // namespace mainstay::wal
