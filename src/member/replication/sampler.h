// Sampler fills Readings (member/control/readings.h) at each Raft tick. It has the member's only
// timers for the commit index and for the followers, and its only measure of the disk's speed. All
// decisions therefore rest on the same facts.
//
// The timers count ticks instead of reading the clock. If the whole process is paused for a minute,
// it must not conclude afterward that its leader or its followers were silent for that long.
//
// Threads     The class is not thread-safe. It runs on the raft thread, and never waits for the
//             disk.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>

#include "member/control/readings.h"
#include "member/replication/driver_context.h"

namespace mainstay::member {

// What the driver has seen, as far as the Raft core does not keep it.
struct ReplicationProgress {
  bool seen_leader = false;  // A leader has been known at some time since startup.
  Index last{};              // The last entry that was logged since startup or the last snapshot.
  Index leader_commit{};     // The commit index that the leader has last reported.
  // Whether writes wait to reach the leader, and reads wait for their read index.
  bool proposals_wait = false, reads_wait = false;
  // These grow whenever a write of this member commits, and whenever a read index arrives.
  uint64_t proposals_committed = 0, reads_confirmed = 0;
  MonoTime rejecting_since = kNever;  // See DiskGuard::rejecting_since().

  // ---- Sampler::Sample() clears these fields.
  bool heard_leader = false;
  std::set<MemberId> responded{};  // The followers that have responded to a heartbeat.
};

class Sampler {
 public:
  explicit Sampler(const DriverContext& context) : c_(context) {}

  // Counts a tick, and returns the new readings. They are valid until the next call.
  const Readings& Sample(ReplicationProgress& progress, MonoTime now);
  // Records a WAL write with entries, in any role. FollowWrite() then updates wal_write_time().
  void OnAnyWrite(uint64_t seq);
  // Returns how long it took until the WAL was synced after a write. Of the last two writes that
  // were timed, the faster one counts, so that a single stall does not.
  Span wal_write_time() const { return wal_write_time_; }
  // Returns the last readings, with the current state of the peers.
  const Readings& Refresh();
  const Readings& latest() const { return r_; }

  // Reports that the leader has queued WAL write number `seq`, whose last entry is `last`.
  void OnWrite(uint64_t seq, Index last);
  // Follows that write. Call it in each round of the driver, after the core has received its input.
  void FollowWrite(uint64_t persisted_seq);

 private:
  // Measures for how long something is awaited while its position stays the same. Neither an idle
  // member, which awaits nothing, nor a busy one, whose position moves, has a standstill.
  struct Standstill {
    // Counts one tick at the position `at`, and returns the length of the standstill.
    Span Observe(Span tick, bool awaited, uint64_t at);
    uint64_t position = 0;
    Span still{0};
  };
  // What this member knew at one tick. Its commit index should soon reach both values.
  struct Known {
    Index last_entry;     // The last entry that it knew to exist, in its log or the leader's.
    Index leader_commit;  // The leader's commit index.
  };
  // The times are values of Readings::time.
  struct Follower {
    std::optional<Span> responded_at{};
    Index match{};
    Span moved_at{0};  // When `match` last rose or covered the whole log.
    Index goal{};      // The commit index at the time when `match` reached the previous goal.
    Span goal_set_at{0};
  };
  // The one WAL write that is being timed.
  struct TimedWrite {
    uint64_t seq;
    Index last;
    MonoTime started;
    MonoTime committed = kNever;
  };

  void SampleReplication(const ReplicationProgress& progress);
  void SampleDisk(const ReplicationProgress& progress, MonoTime now);
  void SampleFollowers();

  const DriverContext& c_;
  Readings r_;
  MonoTime sampled_at_ = c_.clock.Now();
  Standstill leader_, commit_, proposals_, reads_, applier_;
  std::deque<Known> recent_;  // The ticks of the last Options::lasting_stall(), oldest first.
  std::map<MemberId, Follower> followers_;
  std::optional<TimedWrite> timed_write_;
  std::optional<WalWrite> fastest_write_;
  struct UnsyncedWrite {
    uint64_t seq;
    MonoTime started;
  };
  std::optional<UnsyncedWrite> unsynced_write_;  // The write that OnAnyWrite() is timing.
  Span wal_write_time_{0}, last_wal_write_time_{0};
};

}  // namespace mainstay::member
