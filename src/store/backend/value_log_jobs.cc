#include "store/backend/value_log_jobs.h"

#include <memory>
#include <optional>
#include <vector>

#include "fmt/format.h"

#include "base/common/log.h"

namespace mainstay::backend {
namespace {

// VerifyChunk() reads about this many bytes of records.
constexpr size_t kCheckedValueBytes = 2 << 20;

}  // namespace

// A record may be removed only after the deletion of its entry is durable. Otherwise a crash could
// bring back an entry without its record. So this method creates its iterator first and calls
// Flush() second, which makes every deletion that the iterator sees durable.
Status ValueLogJobs::CollectGarbage(const GarbageCollectionJob& job) {
  MutexLock one_at_a_time(removal_mu_);
  value_log_.Seal(job.everything ? 0 : value_log_.segment_bytes_min() / 8);
  MS_RETURN_IF_ERROR(sync_());
  const uint64_t end = backend_.records_end();
  const std::unique_ptr<Iterator> entries = backend_.NewIterator(nullptr, job.lower, job.upper);
  MS_RETURN_IF_ERROR(backend_.Flush());
  const WorkControl while_space_lasts([&](size_t written) -> Status {
    if (written > 0) {
      MS_RETURN_IF_ERROR(CheckFreeSpace(value_log_.dir().files, value_log_.dir().path, written,
                                        value_log_.segment_bytes_min() / 64));
    }
    return job.control.Check(written);
  });
  return value_log_.CollectGarbage(job, *entries, end, backend_.flushed_applied_index(),
                                   while_space_lasts);
}

Status ValueLogJobs::VerifyChunk(const CheckJob& job,
                                 Iterator& entries,
                                 const ValueLog::Segments& segments,
                                 ValueScan* scan,
                                 const WorkControl& control) {
  std::vector<RecordRef> refs;
  std::vector<std::pair<std::string, std::string>> to_compare;  // The entries of `refs`, or none.
  size_t bytes = 0;
  for (; entries.Valid() && bytes < kCheckedValueBytes; entries.Next()) {
    const std::optional<RecordRef> ref = job.decode(entries.value());
    if (!ref) {
      return DataLoss("store: an entry has an invalid value log reference");
    }
    refs.push_back(*ref);
    if (scan->check == ValueCheck::kEveryRecord && job.describes != nullptr) {
      to_compare.emplace_back(entries.key(), entries.value());
    }
    bytes += ref->end() - ref->address;
  }
  MS_RETURN_IF_ERROR(entries.status());
  Status read;
  if (scan->check == ValueCheck::kEveryRecord) {
    Status compared;
    read = value_log_.Read(&segments, refs, [&](size_t i, std::string_view record) {
      if (!to_compare.empty() &&
          !job.describes(to_compare[i].first, to_compare[i].second, record)) {
        compared.Update(
            DataLoss(fmt::format("store: the record at address {} in {} contradicts its entry",
                                 refs[i].address, value_log_.dir().path)));
      }
    });
    read.Update(compared);
  } else {
    MS_RETURN_IF_ERROR(value_log_.CheckBlocks(segments, scan->checked_address, refs, control));
    read = value_log_.VerifyRecords(segments, refs);
  }
  if (absl::IsNotFound(read)) {
    return Annotate(absl::StatusCode::kDataLoss, read, "",
                    fmt::format(" in {}", value_log_.dir().path));
  }
  MS_RETURN_IF_ERROR(read);
  if (entries.Valid() && refs.back().end() < scan->end_address) {
    scan->next_key = entries.key();
    scan->checked_address = refs.back().end();
    return control.Check(bytes);
  }
  scan->done = true;
  MutexLock no_garbage_collection(removal_mu_);
  if (const Status removed = value_log_.RemoveCoveredSegments(); !removed.ok()) {
    MS_LOG(kWarn, "failed to remove an obsolete value log segment").Error(Message(removed));
  }
  return absl::OkStatus();
}

}  // namespace mainstay::backend
