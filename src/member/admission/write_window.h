// WriteWindow limits the writes that one member has proposed and not applied yet. The Raft log, the
// peer connections, the WAL and the applier all work in order of arrival. Keeping their queues
// short is therefore the only way to let an urgent write overtake a flood.
//
// A fixed limit would be too small for a slow disk or a distant peer, or too large for a fast
// cluster. So the limit adapts like a delay-based congestion window. One write at a time, the
// "probe", is timed from its proposal until it is applied. A limit that holds writes back grows if
// that latency is below a target. A crowded window shrinks if it is above.
//
// The target is twice the "base latency", which is that of a pipeline without a queue, plus 20 ms.
// That favors throughput. A "quiet client" sends few small writes and waits for each, so it suffers
// from any queue. While there is one, the target is twice the mean latency of small writes in the
// smallest window, plus only 5 ms.
//
// A lasting flood would hide the base latency. So the window drops to its smallest size whenever
// that latency has not been measured for five seconds.
//
// The probes are too rare to follow a disk whose syncs take a large part of a second, and there are
// none at all if every write is abandoned before it is applied. The smallest size therefore grows
// in proportion to the duration of a slow sync.
//
// Invariants  I1 Writes finish in the order of their sequence numbers. Raft keeps the order of one
//                member's proposals, so a write that a later one overtakes has been lost.
// Threads     The class is not thread-safe.
// Sources     The periodic measurement of the base latency follows TCP BBR (Cardwell et al., 2016).
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>

#include "base/common/types.h"
#include "base/env/clock.h"

namespace mainstay::member {

// Recognizes the connection of a quiet client, which depends on latency and not on throughput.
class QuietDetector {
 public:
  // Records a write. Returns true if it is small and the connection writes at a low rate. Such
  // writes may overlap, but only because the pipeline is long.
  bool OnArrival(size_t bytes, MonoTime arrived);
  // Records the commit of a write. Returns true if the connection sends one write at a time.
  bool OnCommitted(MonoTime arrived, MonoTime now);

 private:
  MonoTime last_{0}, previous_{0};  // The arrival times of the last two writes.
  std::chrono::nanoseconds mean_gap_{0};
  bool was_alone_ = false;  // True if the last committed write overlapped with no other.
};

class WriteWindow {
 public:
  // The cost of a write is its size plus this number, which stands for the work that every write
  // causes. Otherwise the window would admit a huge number of tiny writes.
  static constexpr int64_t kCostPerWrite = 1024;
  // On a fast disk, the smallest window still lets about 60 small writes share one sync of the WAL.
  static constexpr int64_t kCostMin = 64 << 10;
  // The largest window bounds the queue that builds up if the pipeline suddenly slows down.
  static constexpr int64_t kCostMax = 32 << 20;

  // The window never grows beyond `cost_max`, which is clamped to [kCostMin, kCostMax].
  explicit WriteWindow(int64_t cost_max);

  // Returns true if another write may start, whatever its size. A write that is larger than the
  // window could otherwise never start.
  bool HasSpace(MonoTime now);
  // Records that a write of `bytes` is proposed, and returns its sequence number. An `express`
  // write is a small one that skips the wait, so that a flood cannot delay it. It does not count
  // against the window, but toward express_cost(), which WriteScheduler limits separately.
  // `extra_cost` stands for work that does not show in the size, such as comparing large values.
  uint64_t Start(size_t bytes, bool express, MonoTime now, int64_t extra_cost = 0);
  // Records that the write `sequence` has been committed at `index`.
  void OnCommitted(uint64_t sequence, Index index);
  // Finishes the writes up to the Raft index `applied`.
  void OnApplied(Index applied, MonoTime now);
  // Reports a write whose client would suffer from a long pipeline.
  void OnQuietClient(MonoTime now) { last_quiet_client_ = now; }
  // Reports how long a write to the WAL takes at present until it has been synced.
  void SetSyncTime(std::chrono::nanoseconds sync_time);
  // Gives up on the writes that started before `time`, because they may have been lost. Lost writes
  // would otherwise keep the window closed forever.
  void Abandon(MonoTime time);

  uint64_t next_sequence() const { return finished_ + writes_.size() + 1; }
  // Returns the sequence number up to which all writes have been applied or abandoned.
  uint64_t finished() const { return finished_; }
  // Returns the total cost of the unfinished express writes.
  int64_t express_cost() const { return express_cost_; }
  // Returns the current limit on the cost of the other unfinished writes.
  int64_t limit() const { return limit_; }

 private:
  struct Write {
    int64_t cost;
    MonoTime started;
    bool express;
  };
  struct Committed {
    uint64_t sequence;
    Index index;
  };
  // The one write whose latency is being measured.
  struct Probe {
    uint64_t sequence;
    MonoTime started;
    bool crowded = false;  // A write started while `limit_min_` or more was in flight.
    bool small = true;     // Only a few small writes were in flight during the measurement.
    bool limited = false;  // A write had to wait for the window during the measurement.
  };
  void FinishOldest();
  void Adapt(const Probe& probe, MonoTime now);

  const int64_t limit_max_;
  int64_t limit_min_ = kCostMin;  // The smallest window.
  int64_t limit_;
  int64_t cost_ = 0;
  int64_t express_cost_ = 0;
  uint64_t finished_ = 0;
  std::deque<Write> writes_;  // The unfinished writes, beginning with number finished_ + 1.
  std::deque<Committed> committed_;
  std::optional<Probe> probe_;
  std::optional<std::chrono::nanoseconds> base_latency_;   // The latency without a queue.
  std::optional<std::chrono::nanoseconds> small_latency_;  // Its mean, for small writes only.
  MonoTime last_quiet_client_ = MonoTime::min();
  // From this time on, the window stays smallest until `base_latency_` has been measured again.
  MonoTime calibrate_at_ = MonoTime::min();
};

}  // namespace mainstay::member
