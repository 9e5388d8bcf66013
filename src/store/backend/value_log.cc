#include "store/backend/value_log.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"

namespace mainstay::backend {
namespace {

using Segments = ValueLog::Segments;

constexpr uint64_t kSegmentBytesMax = 1 << 30;
constexpr uint64_t kWriteBytes = 1 << 20;
// Records are read together if copying what lies between them costs less than a system call.
constexpr uint64_t kReadGapMax = 4 << 10;
constexpr uint64_t kReadBytesMax = 256 << 10;
constexpr uint64_t kEntriesPerStep = 4096;

uint64_t SegmentBytesFor(uint64_t all_bytes, uint64_t bytes_min) {
  return std::clamp(all_bytes / 16, bytes_min, kSegmentBytesMax);
}

Segments::const_iterator SegmentOf(const Segments& files, uint64_t address) {
  return std::prev(
      std::upper_bound(files.begin(), files.end(), address,
                       [](uint64_t a, const auto& file) { return a < file->begin(); }));
}

Status NoRecord(RecordRef ref) {
  return NotFound(fmt::format("store: no record has the address {}", ref.address));
}

// Reads records that are in the files, neighbours with one call.
class BatchRead {
 public:
  explicit BatchRead(std::span<const RecordRef> refs) : refs_(refs) {}

  Status Plan(const Segments& files) {
    offsets_.reserve(refs_.size());
    for (const RecordRef& ref : refs_) {
      const ValueLogSegment* const file = SegmentOf(files, ref.address)->get();
      const std::optional<uint64_t> offset = file->OffsetOf({ref.address, ref.end()});
      if (!offset) {
        return NoRecord(ref);
      }
      if (runs_.empty() || runs_.back().file != file || *offset - runs_.back().end > kReadGapMax ||
          runs_.back().bytes() >= kReadBytesMax) {
        runs_.push_back({file, *offset, 0, 0});
      }
      runs_.back().end = *offset + kRecordHeaderBytes + ref.bytes;
      ++runs_.back().records;
      offsets_.push_back(*offset);
    }
    return absl::OkStatus();
  }
  Status Visit(RecordVisitor visit) {
    size_t next = 0;
    for (size_t i = 0; i < runs_.size(); ++i) {
      MS_RETURN_IF_ERROR(Load(i));
      for (const size_t end = next + runs_[i].records; next < end; ++next) {
        const char* const stored = bytes_.data() + (offsets_[next] - runs_[i].offset);
        MS_RETURN_IF_ERROR(runs_[i].file->Verify(refs_[next], stored));
        visit(next, {stored + kRecordHeaderBytes, refs_[next].bytes});
      }
    }
    return absl::OkStatus();
  }

 private:
  struct Run {
    const ValueLogSegment* file;
    uint64_t offset, end;
    size_t records;
    size_t bytes() const { return end - offset; }
  };
  // At the first run that is not in memory, the disk is given all the others to work on meanwhile.
  Status Load(size_t i) {
    const Run& run = runs_[i];
    bytes_.resize(run.bytes());
    if (!prefetched_ && i + 1 < runs_.size()) {
      if (run.file->file().ReadCached(run.offset, bytes_)) {
        return absl::OkStatus();
      }
      prefetched_ = true;
      for (const Run& later : std::span(runs_).subspan(i + 1)) {
        later.file->file().Prefetch(later.offset, later.bytes());
      }
    }
    return run.file->ReadExactly(run.offset, run.bytes(), &bytes_);
  }

  const std::span<const RecordRef> refs_;
  std::vector<uint64_t> offsets_;
  std::vector<Run> runs_;
  std::string bytes_;
  bool prefetched_ = false;
};

// How much of a file is in use.
struct SegmentUsage {
  Extent addresses;
  uint64_t bytes = 0;
  uint64_t live_bytes = 0;
  std::string first_key{};  // that refers to it
};

// Reads all rows before anything is dropped, so that one which is out of order costs no record.
Status CountLiveBytes(const GarbageCollectionJob& job,
                      Iterator& entries,
                      std::span<SegmentUsage> files,
                      const Pacer& pacer) {
  uint64_t previous_end = 0;
  for (uint64_t count = 1; entries.Valid(); entries.Next(), ++count) {
    const std::optional<RecordRef> ref = job.decode(entries.value());
    if (!ref || ref->address < std::exchange(previous_end, ref->end())) {
      return DataLoss("store: a row does not name its record");
    }
    while (!files.empty() && ref->address >= files.front().addresses.end) {
      files = files.subspan(1);
    }
    if (!files.empty()) {
      if (files.front().live_bytes == 0) {
        files.front().first_key = entries.key();
      }
      files.front().live_bytes += ref->end() - ref->address;
    }
    if (count % kEntriesPerStep == 0) {
      MS_RETURN_IF_ERROR(pacer(0));
    }
  }
  return entries.status();
}

Status AddLiveExtents(const GarbageCollectionJob& job,
                      Iterator& entries,
                      const SegmentUsage& file,
                      std::vector<Extent>* out) {
  if (file.live_bytes > 0) {
    entries.Seek(file.first_key);
  }
  for (uint64_t found = 0; found < file.live_bytes; entries.Next()) {
    const std::optional<RecordRef> ref = entries.Valid() ? job.decode(entries.value()) : std::nullopt;
    if (!ref) {
      MS_RETURN_IF_ERROR(entries.status());
      return DataLoss("store: a row that was just read is gone");
    }
    if (found == 0 || out->back().end != ref->address) {
      out->push_back({ref->address, 0});
    }
    out->back().end = ref->end();
    found += ref->end() - ref->address;
  }
  return absl::OkStatus();
}

}  // namespace

Status ValueLog::Open(uint64_t end, Index applied) {
  MS_ASSIGN_OR_RETURN(const std::vector<std::string> names, dir_.files.List(dir_.path));
  std::vector<Extent> found;
  std::vector<std::string> leftovers;
  for (const std::string& name : names) {
    if (const std::optional<Extent> named = ValueLogSegment::ParseName(name)) {
      found.push_back(*named);
    } else if (name == ValueLogSegment::kUnfinishedName) {
      leftovers.push_back(dir_.path + "/" + name);
    }
  }
  // A packed file comes before the files that it was made of.
  std::sort(found.begin(), found.end(), [](const Extent& a, const Extent& b) {
    return std::tie(a.begin, b.end) < std::tie(b.begin, a.end);
  });
  Segments files;
  uint64_t covered = 0;
  for (const Extent& named : found) {
    auto file = std::make_shared<ValueLogSegment>(dir_, named);
    if (named.end > end) {
      return DataLoss("store: " + file->path() + " is newer than the rows");
    }
    if (named.begin >= end) {
      leftovers.push_back(file->path());
    } else if (named.begin < covered && files.back()->compacted()) {
      covered_paths_.push_back(file->path());
    } else if (named.begin < covered) {
      return DataLoss("store: " + files.back()->path() + " is too long");
    } else if (named.begin == covered) {
      MS_ASSIGN_OR_RETURN(covered, file->Open(applied));
      files.push_back(std::move(file));
    }
  }
  if (covered < end) {
    return DataLoss(fmt::format(
        "store: {} has lost the records from address {:016x} on{}", dir_.path, covered,
        files.empty() ? "" : ": " + files.back()->path() + " is cut, or the next file is missing"));
  }
  if (covered > end) {
    MS_RETURN_IF_ERROR(files.back()->CutAt(end));
  }
  if (!leftovers.empty()) {
    for (const std::string& path : leftovers) {
      MS_RETURN_IF_ERROR(dir_.files.Remove(path));
    }
    MS_RETURN_IF_ERROR(dir_.files.SyncDir(dir_.path));
  }
  if (files.empty() || files.back()->compacted()) {
    files.push_back(std::make_shared<ValueLogSegment>(dir_, Extent{end, 0}));
  }
  MutexLock lock(mu_);
  segments_ = std::make_shared<const Segments>(std::move(files));
  written_ = end_ = end;
  segment_bytes_max_ = SegmentBytesFor(BytesLocked(), segment_bytes_min_);
  return absl::OkStatus();
}

Status ValueLog::RemoveCoveredSegments() {
  if (covered_paths_.empty()) {
    return absl::OkStatus();
  }
  MS_RETURN_IF_ERROR(dir_.files.SyncDir(dir_.path));  // what replaces them must stay
  for (; !covered_paths_.empty(); covered_paths_.pop_back()) {
    MS_RETURN_IF_ERROR(dir_.files.Remove(covered_paths_.back()));
  }
  return absl::OkStatus();
}

// ---- writing

void ValueLog::BeginSegment() {
  auto next = std::make_shared<Segments>(*segments_);
  next->push_back(std::make_shared<ValueLogSegment>(dir_, Extent{end_, 0}));
  segments_ = std::move(next);
  segment_bytes_max_ = SegmentBytesFor(BytesLocked(), segment_bytes_min_);
}

uint64_t ValueLog::Append(std::span<const NewRecord> records) {
  MutexLock lock(mu_);
  for (const NewRecord& record : records) {
    MS_CHECK_EQ(record.address, end_);  // Backend, I5
    pending_.push_back(record);
    end_ = record.ref().end();
    if (end_ - segments_->back()->begin() >= segment_bytes_max_) {
      BeginSegment();
    }
  }
  return end_ - written_;
}

Status ValueLog::WritePending() {
  std::vector<const NewRecord*> chunk;  // a deque does not move them
  for (uint64_t wanted = UINT64_MAX; write_failure_.ok();) {
    std::shared_ptr<ValueLogSegment> file;
    {
      MutexLock lock(mu_);
      if (!chunk.empty()) {
        written_ = chunk.back()->ref().end();
        pending_.erase(pending_.begin(), pending_.begin() + std::ssize(chunk));
        chunk.clear();
      }
      wanted = std::min(wanted, end_);
      if (written_ >= wanted) {
        break;
      }
      MS_CHECK_EQ(pending_.front().address, written_);  // I2
      const auto at = SegmentOf(*segments_, written_);
      file = *at;
      const uint64_t end =
          std::min(written_ + kWriteBytes, at + 1 != segments_->end() ? at[1]->begin() : end_);
      for (auto next = pending_.begin(); next != pending_.end() && next->address < end; ++next) {
        chunk.push_back(&*next);
      }
      dir_unsynced_ = dir_unsynced_ || written_ == file->begin();
    }
    write_failure_ = file->Append(chunk, &scratch_);
    if (unsynced_.empty() || unsynced_.back() != file) {
      unsynced_.push_back(std::move(file));
    }
  }
  return write_failure_;
}

Status ValueLog::WriteOut() {
  MutexLock lock(write_mu_);
  return WritePending();
}

Status ValueLog::Sync() {
  MutexLock lock(write_mu_);
  MS_RETURN_IF_ERROR(WritePending());
  for (const std::shared_ptr<ValueLogSegment>& file : std::exchange(unsynced_, {})) {
    write_failure_.Update(file->Sync());
  }
  if (std::exchange(dir_unsynced_, false)) {
    write_failure_.Update(dir_.files.SyncDir(dir_.path));
  }
  return write_failure_;
}

// ---- reading

std::shared_ptr<const Segments> ValueLog::Pin() const {
  MutexLock lock(mu_);
  return segments_;
}

Buffer ValueLog::FindPending(RecordRef ref) const {
  const auto at = std::lower_bound(pending_.begin(), pending_.end(), ref.address,
                                   [](const NewRecord& r, uint64_t a) { return r.address < a; });
  return at != pending_.end() && at->address == ref.address ? at->bytes : Buffer();
}

Status ValueLog::Read(const Segments* pinned,
                       std::span<const RecordRef> refs,
                       RecordVisitor visit) const {
  std::shared_ptr<const Segments> newest;
  std::vector<Buffer> unwritten;  // the last one first
  size_t in_files = refs.size();
  {
    MutexLock lock(mu_);
    newest = segments_;
    for (; in_files > 0 && refs[in_files - 1].address >= written_; --in_files) {
      unwritten.push_back(FindPending(refs[in_files - 1]));
    }
  }
  const auto descends = [](const RecordRef& a, const RecordRef& b) { return a.end() > b.address; };
  if (std::adjacent_find(refs.begin(), refs.end(), descends) != refs.end()) {
    return DataLoss("store: the addresses of records are out of order");
  }
  BatchRead read(refs.first(in_files));
  MS_RETURN_IF_ERROR(read.Plan(pinned != nullptr ? *pinned : *newest));
  MS_RETURN_IF_ERROR(read.Visit(visit));
  for (size_t i = in_files; i < refs.size(); ++i, unwritten.pop_back()) {
    if (unwritten.back().size() != refs[i].bytes) {
      return NoRecord(refs[i]);
    }
    visit(i, unwritten.back().view());
  }
  return absl::OkStatus();
}

Buffer ValueLog::ReadCached(RecordRef ref) const {
  std::shared_ptr<const ValueLogSegment> file;
  {
    MutexLock lock(mu_);
    if (ref.address >= written_) {
      return Buffer::Copy(FindPending(ref).view());  // which may be a slice of a large block
    }
    file = *SegmentOf(*segments_, ref.address);
  }
  const std::optional<uint64_t> offset = file->OffsetOf({ref.address, ref.end()});
  const size_t size = kRecordHeaderBytes + ref.bytes;
  MutableBuffer stored(size);
  if (!offset || !file->file().ReadCached(*offset, {stored.data(), size}) ||
      !file->Verify(ref, stored.data()).ok()) {
    return {};  // Read() says why
  }
  return std::move(stored).Finish(size).Slice(kRecordHeaderBytes, ref.bytes);
}

uint64_t ValueLog::BytesLocked() const {
  uint64_t bytes = 0;
  uint64_t end = end_;
  for (auto file = segments_->rbegin(); file != segments_->rend(); ++file) {
    bytes += (*file)->BytesUpTo(std::exchange(end, (*file)->begin()));
  }
  return bytes;
}

uint64_t ValueLog::bytes() const {
  MutexLock lock(mu_);
  return BytesLocked();
}

// ---- giving space back

void ValueLog::Seal(uint64_t bytes_min) {
  MutexLock lock(mu_);
  if (end_ - segments_->back()->begin() > bytes_min) {
    BeginSegment();
  }
}

Status ValueLog::Replace(Extent addresses,
                          std::span<const Extent> live,
                          Index flushed,
                          const Pacer& pacer) {
  Segments old;
  {
    MutexLock lock(mu_);
    MS_CHECK_LE(addresses.end, written_);
    old.assign(SegmentOf(*segments_, addresses.begin), SegmentOf(*segments_, addresses.end));
  }
  const auto compacted = std::make_shared<ValueLogSegment>(dir_, addresses);
  MS_RETURN_IF_ERROR(compacted->WriteCompacted(old, live, flushed, pacer));
  {
    MutexLock lock(mu_);
    auto next = std::make_shared<Segments>(*segments_);
    const auto first = SegmentOf(*next, addresses.begin);
    const auto behind = next->erase(first, first + std::ssize(old));
    MS_CHECK_EQ((*behind)->begin(), addresses.end);  // I1
    next->insert(behind, compacted);
    segments_ = std::move(next);
  }
  MS_RETURN_IF_ERROR(dir_.files.SyncDir(dir_.path));
  for (const std::shared_ptr<ValueLogSegment>& file : old) {
    if (file->path() != compacted->path()) {
      MS_RETURN_IF_ERROR(dir_.files.Remove(file->path()));  // its readers keep it open
    }
  }
  return absl::OkStatus();
}

Status ValueLog::CollectGarbage(
    const GarbageCollectionJob& job, Iterator& entries, uint64_t end, Index flushed, const Pacer& pacer) {
  std::vector<SegmentUsage> files;
  {
    MutexLock lock(mu_);
    for (auto at = segments_->begin(); at + 1 != segments_->end() && at[1]->begin() <= end; ++at) {
      files.push_back({{at[0]->begin(), at[1]->begin()}, at[0]->BytesUpTo(at[1]->begin())});
    }
  }
  MS_RETURN_IF_ERROR(CountLiveBytes(job, entries, files, pacer));
  // These go first, because they make room and need none.
  for (SegmentUsage& file : files) {
    if (file.live_bytes == 0 && std::exchange(file.bytes, 0) > 0) {
      MS_RETURN_IF_ERROR(Replace(file.addresses, {}, flushed, pacer));
    }
  }
  const uint64_t bytes_max = SegmentBytesFor(bytes(), segment_bytes_min_);
  const auto wastes = [&](const SegmentUsage& file) {
    return file.live_bytes < (job.everything ? file.bytes : file.bytes - file.bytes / 4);
  };
  // Small neighbours are packed along, which bounds the number of files.
  const auto joins = [&](const SegmentUsage& file) {
    return wastes(file) || file.bytes < bytes_max / 8;
  };
  for (auto first = files.begin(), behind = first; first != files.end(); first = behind) {
    uint64_t live_bytes = behind++->live_bytes;
    for (; joins(*first) && behind != files.end() && joins(*behind) &&
           live_bytes + behind->live_bytes <= bytes_max;
         ++behind) {
      live_bytes += behind->live_bytes;
    }
    if (behind - first == 1 && !wastes(*first)) {
      continue;
    }
    std::vector<Extent> live;
    for (const SegmentUsage& file : std::span(first, behind)) {
      MS_RETURN_IF_ERROR(AddLiveExtents(job, entries, file, &live));
    }
    MS_RETURN_IF_ERROR(
        Replace({first->addresses.begin, behind[-1].addresses.end}, live, flushed, pacer));
  }
  return absl::OkStatus();
}

}  // namespace mainstay::backend
