// Scrubber reads a store's files in the background and decides whether they are damaged.
//
// It runs after a large store has been opened, after the value log has been copied from or to
// another member, and whenever a read has failed. It retries each failed step, so a single bad read
// never marks a store as damaged. Only repeated checksum mismatches count as damage. Other errors
// are reported by read_error() for as long as they last.
//
// Threads     All methods are thread-safe. The callbacks run on the "scrub" thread, which the first
//             request starts.
// Limits      It checks at most 64 MiB of records per second, so 50 GB take at least a quarter of
//             an hour.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <thread>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/work_control.h"
#include "store/backend/backend.h"
#include "store/backend/value_log_jobs.h"

namespace mainstay::backend {

class Scrubber {
 public:
  struct Params {
    // Compares all RocksDB table files with their checksums.
    std::function<Status(const WorkControl&)> check_tables;
    // Verifies the next chunk of value log records. If they are intact, advances the ValueScan past
    // them.
    std::function<Status(const CheckJob&, ValueScan*, const WorkControl&)> check_values;
    // Reads the given value log records and returns any error.
    std::function<Status(std::span<const RecordRef>)> read_values;
    // Called once when damage is confirmed. The scrubber then stops.
    std::function<void(const Status&)> on_damage;
    // The pause before a failed step is repeated.
    std::chrono::microseconds pause_after_failure;
  };
  explicit Scrubber(Params params) : p_(std::move(params)) {}
  Scrubber(const Scrubber&) = delete;
  Scrubber& operator=(const Scrubber&) = delete;
  ~Scrubber() { Stop(); }

  // Tells the scrubber which backend entries point into the value log, and how to decode them.
  // Until this call, CheckAll() cannot check the value log, and checks only RocksDB's table files.
  void SetJob(CheckJob job);
  // Requests a check of the table files. Also starts a scan of the records before `end_address`.
  // If a scan is already running and is at least as thorough, that one is extended instead.
  void CheckAll(uint64_t end_address, ValueCheck check);
  // Asks the scrubber to reread the value log records `refs` after a read of them has failed. The
  // result shows whether the disk error persists (see read_error()). The retry runs before the
  // scrubber's other work. Does nothing if an earlier retry is still pending.
  void CheckAgain(std::span<const RecordRef> refs);
  // Returns the I/O error with which the scrubber's last read failed, or OK if that read succeeded.
  // Checksum mismatches are not reported here. They are reported through `on_damage` once they are
  // confirmed.
  Status read_error() const;
  // Stops the thread and waits for it to exit. Later requests are ignored.
  void Stop();

 private:
  struct Outcome {
    Status status;
    // True if an MVCC compaction was pending while value log records were checked. A corrupt record
    // then does not mark the store as damaged, because the compaction may still delete the record.
    bool may_be_garbage = false;
  };
  void StartThread() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void Run();
  // Waits for a request. Returns false after Stop().
  bool WaitForWork();
  Outcome Step();
  Outcome ScanValues(const CheckJob& job, ValueScan scan, const WorkControl& control);
  // Sleeps for `length`. Returns Cancelled as soon as Stop() is called.
  Status Pause(std::chrono::nanoseconds length);

  const Params p_;
  std::thread thread_;
  mutable Mutex mu_;
  CondVar changed_;
  bool stopped_ ABSL_GUARDED_BY(mu_) = false;
  std::optional<CheckJob> job_ ABSL_GUARDED_BY(mu_);
  // The next three fields are the pending work, in order of priority: records to read again, a
  // check of the table files, and a scan of the value log.
  std::vector<RecordRef> failed_values_ ABSL_GUARDED_BY(mu_);
  bool tables_wanted_ ABSL_GUARDED_BY(mu_) = false;
  std::optional<ValueScan> scan_ ABSL_GUARDED_BY(mu_);
  Status read_error_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::backend
