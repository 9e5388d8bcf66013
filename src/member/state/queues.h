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
  Waiter waiter;  // Its ID is 0 if no request on this member waits for the proposal.
  // If nonzero, the entry is proposed only while this member is the leader of this term, and
  // otherwise fails with kNotLeader. This fences decisions that a leader makes on its own, such as
  // expiring a lease: a deposed leader must not forward them to its successor.
  Term only_term = {};
};

// A linearizable read that is waiting for its read index. If the queue is full, the client gets
// Error::kTooManyRequests.
struct PendingRead {
  Responder responder = {};
  MonoTime deadline{0};
};

// A snapshot received from another member: the Raft message, and the store that was built from the
// snapshot's data. `prepared` is null if this member's commit index had already passed the
// snapshot.
struct IncomingSnapshot {
  raft::Message message;
  std::shared_ptr<PreparedStore> prepared;
  // Called once on the raft thread. The argument is the prepared store if it will not be installed,
  // and otherwise null.
  absl::AnyInvocable<void(std::shared_ptr<PreparedStore> unwanted)> decided;
};

// ---- From the apply thread to the raft thread
//
// A configuration change that the applier has reached. The applier waits until the Raft core has
// applied the change, so at most one request is outstanding.
struct ConfRequest {
  raft::ConfChangeV2 change;
  Index index;
};

// ---- From the raft thread to the wal thread
//
// One write to the WAL. The Raft core bounds the queue through uncommitted_bytes_max on a leader
// and through the leader's in-flight window on a follower.
struct WalItem {
  uint64_t seq = 0;  // Sequence number to report once the item is persisted, or 0 for no report.
  std::vector<raft::Entry> entries;
  std::optional<raft::HardState> hard_state;
  bool must_sync = false;
  // Installs a snapshot before the rest of the item is written. The store in `store_dir` becomes
  // the current store, and the WAL restarts after the snapshot `meta`.
  struct Install {
    raft::SnapshotMeta meta;
    std::string store_dir;
    // If true, the WAL is kept, because it already holds the committed entry of `meta`.
    bool keeps_log = false;
  };
  std::optional<Install> install;
  // If set, a snapshot record is written to the WAL. The store must already be durable up to that
  // index. The WAL segments below `release_below` are released afterwards.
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
// The Raft core bounds the queued entries (apply_bytes_max), and kReadsPendingMax bounds the reads.
using ApplyQueue = BoundedQueue<ApplyItem>;

}  // namespace mainstay::server
