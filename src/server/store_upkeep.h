// server::StoreUpkeep: decides when the store is flushed, and releases the log that it then holds.
//
// Invariants  I1 the log is released only below what the store has flushed, and never where a
//                follower that installs a snapshot will need it.
// Threads     "timer", about once a second, while the store is sound.
// Limits      A large store keeps a log of a sixteenth of its size (docs/decisions.md, D95).
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>

#include "env/clock.h"
#include "request/options.h"
#include "request/shared_state.h"
#include "storage/store_registry.h"

namespace mainstay::server {

class StoreUpkeep {
 public:
  struct Params {
    const Options& options;
    SharedState& shared;
    StoreRegistry& stores;
    std::function<std::optional<raft::SnapshotMeta>(Index)> meta_at;  // Applier::MetaAt()
    std::function<std::optional<Index>()> hold_from;                  // SnapshotSender::HoldFrom()
    std::function<void(Index)> compact_log;                           // RaftDriver::CompactLog()
    std::function<uint64_t()> log_bytes;                              // WalTask::log_bytes()
  };
  // `log` is what the start has found.
  StoreUpkeep(Params params, const raft::InitialState& log, MonoTime now);
  void Tick(MonoTime now);

 private:
  // The log behind `index` holds at least what was written after `log_bytes`.
  struct LogPlace {
    Index index;
    uint64_t log_bytes = 0;
  };
  void MaybeFlush(MonoTime now);
  void MaybeReleaseLog();
  Index KeptForCatchUp(Index flushed);

  const Params p_;
  Index marked_;       // the log's newest snapshot mark
  Index flush_asked_;  // what was applied when the last flush was asked for
  MonoTime flush_at_;
  std::optional<Index> long_replay_end_;  // a flush follows when this is applied
  std::deque<LogPlace> places_;  // ascending and never empty; the log is kept from the first on
};

}  // namespace mainstay::server
