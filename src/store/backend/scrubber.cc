#include "store/backend/scrubber.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "base/env/this_thread.h"

namespace mainstay::backend {
namespace {

constexpr uint64_t kScrubBytesPerSecond = 64 << 20;
// The store is declared damaged once a check has found a checksum mismatch this many times in a
// row. One mismatch is not enough, because a disk can return wrong bytes for a moment.
constexpr int kMismatchesForDamage = 4;
// A failed read may have covered many records. CheckAgain() rereads only about this many bytes,
// starting at the first record that was not read. That is normally enough to include the system
// call that failed.
constexpr uint64_t kFailedReadBytesMax = 512 << 10;

}  // namespace

void Scrubber::SetJob(CheckJob job) {
  MutexLock lock(mu_);
  job_ = std::move(job);
}

void Scrubber::CheckAll(uint64_t end_address, ValueCheck check) {
  MutexLock lock(mu_);
  tables_wanted_ = true;
  if (job_ && (!scan_ || scan_->check < check)) {
    scan_ = ValueScan{std::string(job_->lower), end_address, check};
  } else if (scan_) {
    scan_->end_address = std::max(scan_->end_address, end_address);
  }
  StartThread();
}

void Scrubber::CheckAgain(std::span<const RecordRef> refs) {
  MutexLock lock(mu_);
  if (!failed_values_.empty()) {
    return;
  }
  for (const RecordRef& ref : refs) {
    if (ref.address - refs.front().address >= kFailedReadBytesMax) {
      break;
    }
    failed_values_.push_back(ref);
  }
  StartThread();
}

Status Scrubber::read_error() const {
  MutexLock lock(mu_);
  return read_error_;
}

void Scrubber::Stop() {
  {
    MutexLock lock(mu_);
    stopped_ = true;
  }
  changed_.notify_one();
  if (thread_.joinable()) {
    thread_.join();
  }
}

void Scrubber::StartThread() {
  if (!stopped_ && !thread_.joinable()) {
    thread_ = std::thread([this] { Run(); });
  }
  changed_.notify_one();
}

void Scrubber::Run() {
  NameThisThread("scrub");
  for (int mismatches = 0; WaitForWork();) {
    const Outcome outcome = Step();
    const bool mismatch = absl::IsDataLoss(outcome.status);
    mismatches = mismatch && !outcome.may_be_garbage ? mismatches + 1 : 0;
    {
      MutexLock lock(mu_);
      read_error_ = mismatch ? Status() : outcome.status;
    }
    if (mismatches == kMismatchesForDamage) {
      MS_LOG(kError, "the check of the store's files failed").Error(Message(outcome.status));
      return p_.on_damage(outcome.status);
    }
    if (!outcome.status.ok() && !Pause(p_.pause_after_failure).ok()) {
      return;
    }
  }
}

bool Scrubber::WaitForWork() {
  MutexLock lock(mu_);
  while (!stopped_ && failed_values_.empty() && !tables_wanted_ && !scan_) {
    changed_.wait(mu_);
  }
  return !stopped_;
}

Scrubber::Outcome Scrubber::Step() {
  std::vector<RecordRef> failed_values;
  bool tables = false;
  std::optional<CheckJob> job;
  std::optional<ValueScan> scan;
  {
    MutexLock lock(mu_);
    failed_values = failed_values_;
    tables = failed_values.empty() && std::exchange(tables_wanted_, false);
    job = job_;
    scan = scan_;
  }
  if (!failed_values.empty()) {
    const Status read = p_.read_values(failed_values);
    // NotFound counts as success. It means that a record has been garbage collected since the
    // failed read, so there is nothing left to retry.
    if (!read.ok() && !absl::IsNotFound(read)) {
      return {read};
    }
    MutexLock lock(mu_);
    failed_values_.clear();
    return {};
  }
  const WorkControl control([this](size_t bytes) {
    return Pause(std::chrono::microseconds(bytes * 1'000'000 / kScrubBytesPerSecond));
  });
  if (!tables) {
    return ScanValues(*job, *std::move(scan), control);
  }
  const Status checked = p_.check_tables(control);
  MutexLock lock(mu_);
  tables_wanted_ = tables_wanted_ || !checked.ok();
  return {checked};
}

Scrubber::Outcome Scrubber::ScanValues(const CheckJob& job,
                                       ValueScan scan,
                                       const WorkControl& control) {
  // Note whether an MVCC compaction is pending. If so, a corrupt record does not count as damage,
  // because the compaction may delete that record anyway. Ask before reading the records, because
  // the compaction could finish during the read.
  const bool compaction_pending = job.compaction_pending();
  if (const Status checked = p_.check_values(job, &scan, control); !checked.ok()) {
    return {checked, compaction_pending};
  }
  if (scan.done) {
    MS_LOG(kInfo, "all files of the store match their checksums");
  }
  MutexLock lock(mu_);
  if (scan_->check == scan.check) {  // Otherwise CheckAll() has replaced the scan meanwhile.
    scan.end_address = scan_->end_address;
    scan_ = scan.done ? std::nullopt : std::optional(std::move(scan));
  }
  return {};
}

Status Scrubber::Pause(std::chrono::nanoseconds length) {
  const auto end = std::chrono::steady_clock::now() + length;
  MutexLock lock(mu_);
  while (!stopped_ && changed_.wait_until(mu_, end) != std::cv_status::timeout) {
  }
  return stopped_ ? absl::CancelledError("store: closed") : absl::OkStatus();
}

}  // namespace mainstay::backend
