// Scrubber: reads a store's files in the background, and decides whether they are damaged.
//
// It runs after the start of a large store, and whenever a read has failed. A step that fails is
// repeated until it succeeds, so one bad read never condemns a store. Only checksum mismatches that
// repeat count as damage. Other errors show in read_error() for as long as they last.
//
// Threads  All methods are thread-safe. The callbacks run on the thread "scrub", which starts with
//          the first request.
// Limits   It reads 64 MiB a second, so 50 GB take a quarter of an hour.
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
#include "store/backend/backend.h"
#include "store/backend/value_log_segment.h"

namespace mainstay::backend {

// The position of a check of the value log against the RocksDB entries that refer to it.
struct ValueScan {
  std::string next_key;      // of the first entry that has not been checked
  uint64_t end_address = 0;  // values from here on were written after the check began
  bool done = false;
};

class Scrubber {
 public:
  struct Params {
    // Compares all RocksDB table files with their checksums.
    std::function<Status(const Pacer&)> check_tables;
    // Checks the next few values, and advances the scan if they are intact.
    std::function<Status(const CheckJob&, ValueScan*, const Pacer&)> check_values;
    // Reads the given values.
    std::function<Status(std::span<const RecordRef>)> read_values;
    // Is called once, with the damage that was confirmed. The scrubber then stops.
    std::function<void(const Status&)> on_damage;
  };
  explicit Scrubber(Params params) : p_(std::move(params)) {}
  Scrubber(const Scrubber&) = delete;
  Scrubber& operator=(const Scrubber&) = delete;
  ~Scrubber() { Stop(); }

  // Says how to find the values that are in use. Until then, CheckAll() checks only the tables.
  void SetJob(CheckJob job);
  // Requests a check of the tables, and of the values before `end_address` unless one is under way.
  void CheckAll(uint64_t end_address);
  // Requests that values whose read has failed are read again, before any other work. It is ignored
  // while an earlier such request is open.
  void CheckAgain(std::span<const RecordRef> refs);
  // Returns the error of the step that is being repeated, unless that is a checksum mismatch.
  Status read_error() const;
  // Ends the thread and waits for it. Later requests are ignored.
  void Stop();

 private:
  struct Outcome {
    Status status;
    bool may_be_garbage = false;  // a pending compaction may remove the value that failed
  };
  void StartThread() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void Run();
  // Waits for a request. Returns false after Stop().
  bool WaitForWork();
  Outcome Step();
  Outcome ScanValues(const CheckJob& job, ValueScan scan, const Pacer& pacer);
  // Sleeps. Returns Cancelled as soon as Stop() is called.
  Status Pause(std::chrono::nanoseconds length);

  const Params p_;
  std::thread thread_;
  mutable Mutex mu_;
  CondVar changed_;
  bool stopped_ ABSL_GUARDED_BY(mu_) = false;
  std::optional<CheckJob> job_ ABSL_GUARDED_BY(mu_);
  // The open requests, in the order in which they are served.
  std::vector<RecordRef> failed_values_ ABSL_GUARDED_BY(mu_);
  bool tables_wanted_ ABSL_GUARDED_BY(mu_) = false;
  std::optional<ValueScan> scan_ ABSL_GUARDED_BY(mu_);
  Status read_error_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::backend
