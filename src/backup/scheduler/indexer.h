// backup::Indexer keeps the history index up to date while this member writes the backups.
//
// One task takes cuts of the store (see index/store_cut.h), and never waits for the target. It always
// holds a recent read view, so that a compaction deletes nothing before a cut has it. Another task
// writes the cuts to the target.
//
// Invariants  I1 A compaction wakes the task that cuts. It waits for that task for at most
//                kCutCheckPeriod, and that long only while many cuts wait to be written.
//             I2 Nothing is indexed from a store that is known to be in doubt. An image follows
//                each doubt and each change of the writer.
//             I3 Cuts that the target does not take are dropped. The index then has a gap.
// Threads     The methods are thread-safe.
// Errors      Failures are logged and counted, and never affect the backups.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "backup/environment.h"
#include "backup/format/retention.h"
#include "backup/index/index_writer.h"
#include "backup/scheduler/backup_metrics.h"
#include "backup/scheduler/member_source.h"
#include "backup/scheduler/timed_task.h"
#include "backup/settings.h"
#include "base/common/backoff.h"
#include "base/common/mutex.h"

namespace mainstay::backup {

inline constexpr std::chrono::milliseconds kCutCheckPeriod{250};

class Indexer {
 public:
  // Starts the tasks, which do nothing until Follow(). The arguments must outlive the indexer.
  Indexer(const Environment& env,
          MemberSource& member,
          const Settings& settings,
          const Retention& retention,
          const FrameCodec& codec,
          const BackupMetrics& metrics);
  ~Indexer();

  // Indexes the store into `timeline` of `dir` from now on. A `timeline` of 0 stops the work.
  // REQUIRES: The codec is loaded, and the member's WAL continues that timeline.
  void Follow(const LineageDir& dir, uint32_t timeline);
  // Asks for an image of the current state, after which the index needs no earlier table.
  void RequestImage();
  // Returns true if a revision that the store compacts will soon be in the index.
  bool is_working() const;

 private:
  struct Place {
    LineageDir dir{};
    uint32_t timeline = 0;
    friend bool operator==(const Place&, const Place&) = default;
  };

  // The functions of the two tasks. They return the time of their next call.
  MonoTime CutIfDue();
  MonoTime WriteIfDue();
  Status Write(const Place& place, const std::vector<StoreCut>& cuts, bool wants_image);
  StatusOr<LogPoint> FindPoint(raft::EntryId entry) const;
  Status CheckMayWrite();

  const Environment& env_;
  MemberSource& member_;
  const Settings& settings_;
  const IndexPolicy policy_;
  const FrameCodec& codec_;
  const BackupMetrics& metrics_;
  const WorkControl control_{[this](size_t) { return CheckMayWrite(); }};

  // These fields are used only by the task that cuts.
  std::optional<mvcc::HeldView> held_;
  int64_t cut_revision_ = 0;
  MonoTime next_cut_{0};
  MonoTime next_check_{0};

  // These fields are used only by the task that writes.
  std::unique_ptr<objstore::Target> target_;
  std::optional<IndexWriter> writer_;
  Place writer_place_;
  MonoTime next_write_{0};
  Backoff backoff_;

  mutable Mutex mu_;
  Place place_ ABSL_GUARDED_BY(mu_);
  Place written_place_ ABSL_GUARDED_BY(mu_);  // Where the running write goes.
  MonoTime deadline_ ABSL_GUARDED_BY(mu_){0};
  std::deque<StoreCut> cuts_ ABSL_GUARDED_BY(mu_);
  MonoTime cuts_since_ ABSL_GUARDED_BY(mu_){0};  // No cut has left `cuts_` since then.
  MonoTime paused_until_ ABSL_GUARDED_BY(mu_){0};
  bool is_failing_ ABSL_GUARDED_BY(mu_) = false;
  bool is_in_doubt_ ABSL_GUARDED_BY(mu_) = false;
  bool wants_cut_ ABSL_GUARDED_BY(mu_) = false;
  bool wants_image_ ABSL_GUARDED_BY(mu_) = false;

  TimedTask cut_task_{[this] { return CutIfDue(); }};
  TimedTask write_task_{[this] { return WriteIfDue(); }};
  std::unique_ptr<TaskHandle> write_handle_, cut_handle_;
};

}  // namespace mainstay::backup
