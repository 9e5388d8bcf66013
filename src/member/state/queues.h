// The items that a member's threads (raft, wal and apply) pass to each other through queues, and
// the bounds of those queues. See docs/internals/threads.md.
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

struct PreparedStore;  // Defined in member/replication/snapshot_file.h.

// ---- From any thread to the raft thread
//
// An encoded Raft entry that is waiting to be proposed. If the queue is full, the client gets
// Error::kTooManyRequests.
struct PendingProposal {
  raft::EntryType type = raft::EntryType::kNormal;
  Buffer data;
  // The local request that waits for this entry. `waiter.id` is 0 if there is none, as for a
  // proposal that another member forwarded.
  Waiter waiter;
  // If nonzero, the entry is proposed only while this member is the leader of this term. Otherwise
  // the proposal fails with kNotLeader. A leader sets it for its own decisions, such as expiring a
  // lease. If that leader is deposed, its decision may be outdated and must not be forwarded to the
  // new leader.
  Term only_term = {};
};

// A linearizable read that is waiting for its read index. If the queue is full, the client gets
// Error::kTooManyRequests.
struct PendingRead {
  Responder responder = {};
  MonoTime deadline{0};
};

// A snapshot received from another member: the Raft message, and the store that was built from the
// snapshot's data. `prepared` is null if no store was built, because this member had already
// committed the snapshot's index.
struct IncomingSnapshot {
  raft::Message message;
  std::shared_ptr<PreparedStore> prepared;
  // Called once on the raft thread, when it is decided whether `prepared` will be installed. If it
  // will not, the store is handed back in `unwanted` for disposal. Otherwise `unwanted` is null.
  absl::AnyInvocable<void(std::shared_ptr<PreparedStore> unwanted)> decided;
};

// ---- From the apply thread to the raft thread
//
// A committed configuration change that the applier passes to the Raft core. The applier pauses
// until the core has applied the change, so at most one such request is outstanding.
struct ConfRequest {
  raft::ConfChangeV2 change;
  Index index;
};

// ---- From the raft thread to the wal thread
//
// One write to the WAL. Raft's flow control keeps the queue of these items short: a leader limits
// its uncommitted entries (uncommitted_bytes_max), and it limits the unacknowledged entries that it
// sends to each follower.
struct WalItem {
  // The wal thread publishes this number in SharedState::persisted_seq once the item is persisted.
  // 0 means that nothing is published.
  uint64_t seq = 0;
  std::vector<raft::Entry> entries;
  std::optional<raft::HardState> hard_state;
  bool must_sync = false;
  // Tells the wal thread to install a snapshot before it writes the rest of the item. The store in
  // `store_dir` becomes the current store, and the WAL is emptied and continues after index
  // `meta.index`.
  struct Install {
    raft::SnapshotMeta meta;
    std::string store_dir;
    // If true, only the store is replaced and the WAL stays as it is. This is used to replace a
    // faulty store, when the WAL already contains the committed entry at `meta.index`.
    bool keeps_log = false;
  };
  std::optional<Install> install;
  // If set, a snapshot record is written to the WAL. The store must already be durable up to the
  // record's index. Afterwards, the WAL segments that hold only entries below `release_below` may
  // be deleted.
  std::optional<raft::SnapshotMeta> snapshot_record;
  Index release_below;
};
using WalQueue = BoundedQueue<WalItem>;

// ---- From the raft thread to the apply thread
//
// Linearizable reads that share one read index.
struct ReadBatch {
  Index index;  // The reads complete once the applied index reaches this index.
  std::vector<PendingRead> reads;
};
// One unit of work for the applier. `kind` says which of the other fields are set.
struct ApplyItem {
  enum class Kind : uint8_t { kEntry, kReads, kLeadership, kInstall };
  Kind kind = Kind::kEntry;
  raft::Entry entry;  // kEntry: the committed entry.
  // kEntry: the request on this member that waits for the entry, if any.
  std::optional<Waiter> waiter;
  std::unique_ptr<ReadBatch> reads;
  std::shared_ptr<PreparedStore> prepared;  // kInstall: the store that replaces the current store.
  bool leads = false;  // kLeadership: whether this member is now the leader.
  Term term;  // kLeadership: the term in which leadership changed.
};
// The queue from the raft thread to the apply thread. Its size is limited by its producers: the
// Raft core hands out at most `apply_bytes_max` bytes of unapplied entries, and at most
// kReadsPendingMax reads are pending.
using ApplyQueue = BoundedQueue<ApplyItem>;

}  // namespace mainstay::server
