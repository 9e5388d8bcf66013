#include "tests/support/file_backend.h"

#include <utility>

#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::testing {
namespace {

// The entries at one point in time, together with the value log segments that they refer to.
struct FileSnapshot : backend::Snapshot {
  std::shared_ptr<const backend::Snapshot> entries;
  std::shared_ptr<const backend::ValueLog::Segments> segments;
};

const backend::Snapshot* EntriesOf(const backend::Snapshot* snapshot) {
  return snapshot != nullptr ? static_cast<const FileSnapshot*>(snapshot)->entries.get() : nullptr;
}

}  // namespace

StatusOr<std::unique_ptr<backend::Backend>> FileBackend::Open(FileSystem& files,
                                                              const std::string& dir,
                                                              FileBackendOptions options) {
  auto out = std::make_unique<FileBackend>(files, dir, options);
  MS_RETURN_IF_ERROR(out->Load());
  return out;
}

FileBackend::FileBackend(FileSystem& files, std::string dir, FileBackendOptions options)
    : files_(files), dir_(std::move(dir)), options_(options) {}

Status FileBackend::Load() {
  MS_RETURN_IF_ERROR(files_.MakeDirs(dir_));
  MutexLock lock(mu_);
  uint64_t store_id = options_.new_store_id;
  const StatusOr<std::string> bytes = ReadWholeFile(files_, entries_path_, uint64_t{1} << 30);
  if (!absl::IsNotFound(bytes.status())) {
    MS_RETURN_IF_ERROR(bytes.status());
    MS_ASSIGN_OR_RETURN(store_id, Decode(*bytes));
    saved_ = true;
  }
  flushed_ = applied().index;
  value_log_.emplace(backend::ValueLogDir{files_, dir_, store_id, /*large_record_bytes=*/128},
                     options_.segment_bytes_min);
  value_log_jobs_.emplace(*this, *value_log_, [this] {
    MutexLock sync_lock(mu_);
    failure_.Update(value_log_->Sync());
    return failure_;
  });
  return value_log_->Open(records_end_, flushed_);
}

std::string FileBackend::Encode() const {
  std::string out;
  const backend::AppliedPosition position = applied();
  for (const uint64_t word :
       {id(), records_end_, last_entry_.index.value(), uint64_t{last_entry_.crc},
        position.index.value(), position.term.value()}) {
    AppendBE64(&out, word);
  }
  for (const uint64_t word : position.metadata) {
    AppendBE64(&out, word);
  }
  for (const auto it = entries_->NewIterator(nullptr, "", "\xFF"); it->Valid(); it->Next()) {
    for (const std::string_view part : {it->key(), it->value()}) {
      AppendBE64(&out, part.size());
      out.append(part);
    }
  }
  AppendBE64(&out, Crc32c(out));
  return out;
}

StatusOr<uint64_t> FileBackend::Decode(std::string_view bytes) {
  if (bytes.size() <= sizeof(uint64_t)) {
    return DataLoss(entries_path_ + ": too short");
  }
  std::string_view rest = bytes.substr(0, bytes.size() - sizeof(uint64_t));
  if (LoadBE64(bytes.data() + rest.size()) != Crc32c(rest)) {
    return DataLoss(entries_path_ + ": checksum mismatch");
  }
  const auto take = [&rest](size_t size) {
    return std::exchange(rest, rest.substr(size)).substr(0, size);
  };
  const auto take_word = [&take] { return LoadBE64(take(sizeof(uint64_t)).data()); };
  const uint64_t store_id = take_word();
  records_end_ = take_word();
  last_entry_ = {Index(take_word()), static_cast<uint32_t>(take_word())};
  backend::AppliedPosition position{Index(take_word()), Term(take_word())};
  for (uint64_t& word : position.metadata) {
    word = take_word();
  }
  backend::WriteBatch batch;
  while (!rest.empty()) {
    const std::string_view key = take(take_word());
    batch.Put(key, take(take_word()));
  }
  MS_RETURN_IF_ERROR(entries_->Write(batch, position));
  return store_id;
}

Status FileBackend::Write(const backend::WriteBatch& batch, backend::AppliedPosition position) {
  MS_RETURN_IF_ERROR(batch.status());
  MutexLock lock(mu_);
  if (failure_.ok() && value_log_->Append(batch.records()) >= options_.write_out_bytes) {
    failure_ = value_log_->WriteOut();
  }
  MS_RETURN_IF_ERROR(failure_);
  backend::WriteBatch without_records;
  for (size_t i = 0; i < batch.count(); ++i) {
    const backend::WriteBatch::Change change = batch.at(i);
    change.is_delete ? without_records.Delete(change.key)
                     : without_records.Put(change.key, change.value);
  }
  if (!batch.records().empty()) {
    records_end_ = batch.records().back().ref().end();
  }
  last_entry_ = batch.last_entry().value_or(last_entry_);
  unflushed_bytes_ += batch.bytes();
  saved_ = false;
  return entries_->Write(without_records, position);
}

Status FileBackend::PutLocalEntry(std::string_view key, std::string_view value) {
  backend::WriteBatch batch;
  batch.Put(key, value);
  MutexLock lock(mu_);
  MS_RETURN_IF_ERROR(failure_);
  saved_ = false;
  return entries_->Write(batch, applied());
}

Status FileBackend::Flush() {
  MutexLock lock(mu_);
  if (!failure_.ok() || saved_) {
    return failure_;
  }
  // Sync the value log first, so that a durable entry never points to a missing record.
  failure_ = value_log_->Sync();
  MS_RETURN_IF_ERROR(failure_);
  failure_ = WriteFileAtomically(files_, entries_path_, Encode());
  MS_RETURN_IF_ERROR(failure_);
  saved_ = true;
  flushed_ = applied().index;
  unflushed_bytes_ = 0;
  return absl::OkStatus();
}

Status FileBackend::CheckFiles(const backend::CheckJob& job) {
  for (backend::ValueScan scan{std::string(job.lower), records_end(), job.check}; !scan.done;) {
    const auto entries = NewIterator(nullptr, scan.next_key, job.upper);
    MS_RETURN_IF_ERROR(value_log_jobs_->VerifyChunk(job, *entries, *value_log_->Pin(), &scan, {}));
  }
  return absl::OkStatus();
}

Index FileBackend::flushed_applied_index() const {
  MutexLock lock(mu_);
  return flushed_;
}

uint64_t FileBackend::unflushed_bytes() const {
  MutexLock lock(mu_);
  return unflushed_bytes_;
}

Status FileBackend::failure() const {
  MutexLock lock(mu_);
  return damage_.ok() ? failure_ : damage_;
}

uint64_t FileBackend::records_end() const {
  MutexLock lock(mu_);
  return records_end_;
}

StatusOr<std::optional<backend::EntryChecksum>> FileBackend::LastEntry() const {
  MutexLock lock(mu_);
  return last_entry_.index != Index(0) ? std::optional(last_entry_) : std::nullopt;
}

std::shared_ptr<const backend::Snapshot> FileBackend::NewSnapshot() const {
  auto out = std::make_shared<FileSnapshot>();
  out->entries = entries_->NewSnapshot();
  out->segments = value_log_->Pin();
  return out;
}

StatusOr<bool> FileBackend::Get(const backend::Snapshot* snapshot,
                                std::string_view key,
                                std::string* value) const {
  return entries_->Get(EntriesOf(snapshot), key, value);
}

std::unique_ptr<backend::Iterator> FileBackend::NewIterator(const backend::Snapshot* snapshot,
                                                            std::string_view lower,
                                                            std::string_view upper) const {
  return entries_->NewIterator(EntriesOf(snapshot), lower, upper);
}

Status FileBackend::ReadRecords(const backend::Snapshot* snapshot,
                                std::span<const backend::RecordRef> refs,
                                backend::RecordVisitor visit) const {
  const auto* const pinned = static_cast<const FileSnapshot*>(snapshot);
  const Status read =
      value_log_->Read(pinned != nullptr ? pinned->segments.get() : nullptr, refs, visit);
  if (absl::IsDataLoss(read)) {
    MutexLock lock(mu_);
    damage_.Update(read);
  }
  return read;
}

StatusOr<std::unique_ptr<backend::SegmentCopy>> FileBackend::CopySegments(
    const backend::Snapshot& snapshot) const {
  return value_log_->Copy(static_cast<const FileSnapshot&>(snapshot).segments);
}

Status FileBackend::AdoptSegments(const backend::ValueLogIdentity& identity, Index applied) {
  MutexLock lock(mu_);
  records_end_ = identity.end;
  return value_log_->Adopt(identity, applied);
}

}  // namespace mainstay::testing
