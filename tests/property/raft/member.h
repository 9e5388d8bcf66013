// TestMember wraps a raft::Core with an in-memory disk and state machine. It processes the core's
// Output as src/raft/output.h requires, but queues each write, apply and request so that a test
// controls when it happens. The golden scenarios and RandomCluster both use it.
//
// In a crash, the disk loses the writes that were not persisted, and the store reverts to its last
// flush.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "raft/core.h"

namespace mainstay::raft {

// The state machine of a member. Its content is a hash chain over all applied entries.
struct StoreState {
  EntryId applied;
  ConfState conf;
  uint64_t hash = 0;
};

// Extends the hash chain `before` with `entry`.
uint64_t HashOf(uint64_t before, const Entry& entry);

class TestMember {
 public:
  // Creates a stopped member with an empty disk and the initial configuration `conf`.
  TestMember(const CoreOptions& options, const ConfState& conf);

  // Replaces the hard state and the log on the disk. REQUIRES: !up().
  void SetDisk(const HardState& hard, std::vector<Entry> entries);

  bool up() const { return core_ != nullptr; }
  Core& core() { return *core_; }
  MemberId id() const { return options_.id; }
  CoreOptions& options() { return options_; }

  // Starts raft::Core from the log on disk and the last flushed store. If `omit_applied` is true,
  // the core is not given the log entries that are already applied.
  void Start(uint64_t seed, bool omit_applied = false);
  // Simulates a crash. The oldest `writes_kept` pending writes still reach the disk, and all other
  // volatile state is lost.
  void Crash(size_t writes_kept = 0);

  // Takes one Output from raft::Core. Queues its writes, applies and requests, and returns its Raft
  // messages.
  std::vector<Message> Pump();
  // Pump() fills four queues: log writes, entries to apply, log reads and snapshot requests. Each
  // method below processes the oldest item of one queue, and returns false if no item is ready.
  bool PersistOne();
  bool ApplyOne();
  bool ServeLogRequest();
  bool ServeSnapshotRequest(bool ok);

  // Makes the store's current state survive a crash.
  void FlushStore() { flushed_ = store_; }
  // Discards the log up to `index`, but not beyond the store's flushed index.
  void Compact(Index index);

  const StoreState& store() const { return store_; }
  const HardState& disk_hard_state() const { return disk_hard_; }
  Index disk_last() const { return disk_compacted_.index + disk_log_.size(); }
  // Returns true if this member's disk has the entry, either in the log or in a snapshot.
  bool HasDurably(EntryId id) const;
  // Returns the term of the log entry at `index`, or std::nullopt if there is no such entry.
  // Entries that are not yet persisted count too.
  std::optional<Term> ViewTermAt(Index index) const;
  Index view_compacted() const { return view_compacted_.index; }
  const std::vector<Entry>& view() const { return view_; }

  // These vectors record the member's output. The test reads and clears them.
  std::vector<ReadResult> reads;
  std::vector<Entry> written;  // Log entries, in the order in which raft::Core asked to write them.
  std::vector<Entry> applied;
  std::vector<SoftState> soft_states;
  std::optional<Conflict> conflict;  // The conflict that the last Pump() found.
  bool applies_pending() const { return !apply_queue_.empty(); }
  size_t writes_in_flight() const { return writes_.size(); }

 private:
  struct Write {
    uint64_t seq;
    std::optional<Snapshot> snapshot;
    std::vector<Entry> entries;
    std::optional<HardState> hard_state;
  };
  void WriteToDisk(const Write& write);
  void InstallSnapshot(const Snapshot& snapshot);

  CoreOptions options_;
  std::unique_ptr<Core> core_;
  std::deque<Write> writes_;
  std::deque<Entry> apply_queue_;
  std::deque<LogRequest> log_requests_;
  std::deque<MemberId> snapshot_requests_;
  StoreState store_;

  // These four fields survive a crash.
  StoreState flushed_;
  HardState disk_hard_;
  EntryId disk_compacted_;
  std::vector<Entry> disk_log_;

  // The log as it will be once all pending writes have reached the disk.
  EntryId view_compacted_;
  std::vector<Entry> view_;
};

}  // namespace mainstay::raft
