// What travels between the tasks of a member. The queue of each consumer is declared here with its
// bound.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/limits.h"
#include "base/common/queue.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "member/request/responder.h"
#include "member/request/wait_table.h"
#include "raft/output.h"
#include "raft/types.h"

namespace mainstay::server {

struct PreparedStore;  // snapshot_image.h

// ---- any thread -> "raft"
// When full: Error::kTooManyRequests to the client.
struct PendingProposal {
  raft::EntryType type = raft::EntryType::kNormal;
  Buffer data;
  Waiter waiter;  // id 0: no request on this member waits for this proposal
  // Not 0: only as the leader of this term; else refused with kNotLeader. Fences what a leader
  // decides on its own, as the end of a lease: a deposed one's decision must not reach the log by
  // way of its successor.
  Term only_term = {};
};

// When full: Error::kTooManyRequests to the client.
struct PendingRead {
  Responder responder = {};
  MonoTime deadline{0};
};

// A leader's snapshot: its message, and the store that was made of its image; null if the commit
// index had passed it already.
struct IncomingSnapshot {
  raft::Message message;
  std::shared_ptr<PreparedStore> prepared;
  // Called once, on "raft". The store comes back if the core did not want it.
  absl::AnyInvocable<void(std::shared_ptr<PreparedStore> unwanted)> decided;
};

// ---- "apply" -> "raft"
// Apply reached a conf-change entry and stands still until the answer is there: one at a time.
struct ConfRequest {
  raft::ConfChangeV2 change;
  Index index;
};

// ---- "raft" -> "wal"
// Bounded by the core: uncommitted_bytes_max, and followers' in-flight windows.
struct WalItem {
  uint64_t seq = 0;  // 0 = nothing to acknowledge
  std::vector<raft::Entry> entries;
  std::optional<raft::HardState> hard_state;
  bool must_sync = false;
  // Runs first: the store in this directory, made from the leader's snapshot `meta`, becomes the
  // current one, and the log restarts after it.
  struct Install {
    raft::SnapshotMeta meta;
    std::string store_dir;
    bool keeps_log = false;  // ... but for this one: the log holds `meta` as committed, and stays
  };
  std::optional<Install> install;
  // Mark this index as a snapshot (the store has it, synced), then release the log below
  // `release_below`.
  std::optional<raft::SnapshotMeta> snapshot_mark;
  Index release_below;
};
using WalQueue = BoundedQueue<WalItem>;

// ---- "raft" -> "apply"
struct ReadBatch {
  Index index;  // answer once applied >= index
  std::vector<PendingRead> reads;
};
struct ApplyItem {
  enum class Kind : uint8_t { kEntry, kReads, kLeadership, kInstall };
  Kind kind = Kind::kEntry;
  raft::Entry entry;             // kEntry
  std::optional<Waiter> waiter;  // kEntry: who waits here, if anyone
  std::unique_ptr<ReadBatch> reads;
  std::shared_ptr<PreparedStore> prepared;  // kInstall: takes the place of the store in use
  bool leads = false;                       // kLeadership
  Term term;                                // kLeadership
};
// Entries are bounded by the core (apply_bytes_max), reads by kReadsPendingMax.
using ApplyQueue = BoundedQueue<ApplyItem>;

}  // namespace mainstay::server
