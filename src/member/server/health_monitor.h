// HealthMonitor decides whether this member makes progress, and publishes the verdict in Health.
//
// Invariants  I1 Stalls are measured in Raft ticks, so a pause of the whole process is no stall.
//             I2 No stall needs a new request in order to end.
// Threads     Tick() runs on the raft thread, which never waits for the disk. OnNotServing() must be
//             called before the first Tick(). The other methods are thread-safe.
// Sources     docs/internals/health.md, and decision D153.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <string>
#include <utility>

#include "absl/functional/any_invocable.h"

#include "member/context/context.h"
#include "member/replication/host.h"

namespace mainstay::member {

class HealthMonitor : private WorkPool {
 public:
  HealthMonitor(const Context& context, std::string wal_dir);

  // Examines all stages and updates the verdict.
  void Tick(const ReplicationProgress& progress, MonoTime now);
  // Implements Server::OnNotServing().
  void OnNotServing(absl::AnyInvocable<void()> then) { not_serving_ = std::move(then); }
  // Returns Context::pool in a form whose jobs count toward Stage::kWatches.
  WorkPool& read_pool() { return *this; }

  // These return the fields of HealthInfo that have the same names.
  bool serving() const;
  bool hung() const { return hung_; }
  std::string stall() const;

 private:
  using Ticks = int64_t;
  // Counts the ticks for which something is awaited while its position stays the same.
  struct Standstill {
    Ticks Observe(bool awaited, uint64_t at) {
      return ticks = std::exchange(position, at) == at && awaited ? ticks + 1 : 0;
    }
    uint64_t position = 0;
    Ticks ticks = 0;
  };

  bool TrySubmit(absl::AnyInvocable<void()> work) override;
  // Returns for how long replication has been delayed in a way that may let some requests through.
  Ticks ReplicationDelay(const ReplicationProgress& progress);
  // Publishes that `stage` has stood still for `ticks`. Returns `ticks` if that is a stall, or 0.
  Ticks Publish(Stage stage, Ticks ticks, MonoTime now);
  // Returns true while the member is distrusted because lasting stalls have recurred.
  bool OnProbation(bool lasting);
  bool AllLinksLossy() const;
  std::string Describe(Stage stage) const;

  const Context& c_;
  const std::string wal_dir_;
  const Ticks election_, lasting_;
  std::array<Gauge*, kStages.size()> stalled_seconds_{};
  absl::AnyInvocable<void()> not_serving_;
  std::atomic<int> queued_reads_{0};
  std::atomic<bool> hung_{false};

  // ---- Used only on the raft thread
  Ticks ticks_ = 0;
  Standstill leader_, commit_, proposals_, reads_;
  std::deque<ReplicationProgress>
      recent_;  // The reports of the last `lasting_` ticks, oldest first.
  Ticks lagging_ = 0;
  Ticks wary_until_ = 0;  // Until this tick, even a short delay makes the member suspect.
  int recent_stalls_ = 0;
  Ticks since_stall_ = 1;  // The ticks since the last lasting stall ended.
  bool was_serving_ = true;
};

}  // namespace mainstay::member
