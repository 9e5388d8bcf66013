// The input and output types of raft::Core. The core performs no I/O. It returns an Output, the
// counterpart of Ready in etcd's raft library, and the driver carries it out in this order:
//
// 1. Pass all `messages` to the transport immediately. The core itself holds back votes, vote
//    requests and acknowledgments until Persisted() reports that they are safe to send. A leader
//    may send entries before they are in its own WAL (Raft thesis 10.2.1).
// 2. If persist_seq > 0, write `snapshot`, `entries` and `hard_state` to the WAL, in that order.
//    Sync if must_sync is set, and then call Core::Persisted(persist_seq). Several writes may be in
//    flight, but they must keep the order of their Outputs.
// 3. If there is a `snapshot`, install it in the store before applying any entry of this or a later
//    Output. Then call Core::AppliedTo() with its index. The snapshot must be durable in the store
//    before step 2 records it in the WAL, because that discards the earlier entries.
// 4. Apply the `committed` entries in order. Call Core::ApplyConfChange() for each configuration
//    change, and report progress with Core::AppliedTo().
// 5. Handle `reads`, `log_requests` and `snapshot_requests`.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "raft/types.h"

namespace mainstay::raft {

// A proposed log entry. The leader assigns its term and index.
struct Proposal {
  EntryType type = EntryType::kNormal;
  Buffer data{};
};

// The result of Core::Propose(). In the last three cases, the proposals were dropped and the caller
// may retry.
enum class ProposeOutcome : uint8_t {
  kAccepted,  // Appended to this leader's log. A later leader may still overwrite them.
  kForwarded,  // Sent to the leader, which may still drop them.
  kNoLeader,  // No leader is known.
  kTransferring,  // A leadership transfer is in progress.
  kTooMuchUncommitted,  // CoreOptions::uncommitted_bytes_max would be exceeded.
};

struct ProposeResult {
  ProposeOutcome outcome = ProposeOutcome::kNoLeader;
  // The index range [first, last] and the term of the new entries. Set only for kAccepted.
  Index first{};
  Index last{};
  Term term{};
};

enum class ReadOutcome : uint8_t {
  kOk,  // The read may be served once the store has applied ReadResult::index.
  kNoLeader,  // No leader is known.
  kLeaderChanged,  // The leader changed before the read index was confirmed.
};

struct ReadResult {
  uint64_t token = 0;  // The token that was passed to Core::ReadIndex().
  ReadOutcome outcome = ReadOutcome::kNoLeader;
  Index index{};
};

// Asks the driver to read the entries [first, end) from the WAL and pass them to Core::LogRead().
// The core needs this when a slow follower or the applier requires entries that are no longer in
// memory. Each reader has at most one request outstanding.
struct LogRequest {
  // The follower that needs the entries, or this member if they are to be applied.
  MemberId reader{};
  Index first{};
  Index end{};  // Exclusive. All requested entries are durable.
  size_t bytes_max = 0;  // The size limit for the result, which must still hold at least one entry.
};

// The role, leader and term, which the driver is notified of whenever one of them changes.
struct SoftState {
  Role role = Role::kFollower;
  MemberId leader{};  // kNoMember if no leader is known.
  Term term{};
  friend bool operator==(const SoftState&, const SoftState&) = default;
};

// A violation of Raft's safety properties that an incoming message has revealed. It can happen only
// if some member has lost data that it had made durable.
enum class Conflict : uint8_t {
  kLogIsOlder,  // This member lacks entries that it has acknowledged to the leader.
  kHistoryDiffers,  // The leader's log contradicts entries that this member has committed.
  kTwoLeaders,  // Another member is the leader of the same term.
};

// The work that the driver must carry out. The top of this file describes the order.
struct Output {
  // If set, the member must stop and ignore the rest of this Output. The offending message has not
  // changed the log.
  std::optional<Conflict> conflict{};

  // The sequence number of this WAL write, to pass to Core::Persisted(). It is 0 if there is
  // nothing to write, and otherwise increases by one with each write.
  uint64_t persist_seq = 0;
  // A snapshot received from the leader. It replaces the whole log.
  std::optional<Snapshot> snapshot{};
  // Entries to append to the WAL, with consecutive indexes. An entry whose index is already in the
  // WAL replaces that entry and all later ones.
  std::vector<Entry> entries{};
  // The new hard state, if it has changed.
  std::optional<HardState> hard_state{};
  // True if the write must be synced before Persisted() is called, because it has entries, a
  // snapshot, or a new term or vote. A new commit index alone needs no sync, because Raft treats it
  // as volatile state (Raft paper, figure 2).
  bool must_sync = false;

  std::vector<Message> messages{};
  std::vector<Entry> committed{};
  std::vector<ReadResult> reads{};
  std::vector<LogRequest> log_requests{};
  // The peers that need a snapshot. For each one, call Core::SendSnapshot(), or
  // Core::ReportSnapshot(peer, false) if no snapshot can be created.
  std::vector<MemberId> snapshot_requests{};
  // Set if the role, the leader or the term has changed.
  std::optional<SoftState> soft_state{};
};

// The state that was recovered from the WAL and the store at startup.
struct InitialState {
  HardState hard_state{};
  // The configuration as of the index `applied`.
  ConfState conf_state{};
  // The entry just before the first retained entry. It is {0, 0} for a log that was never
  // compacted, and the snapshot's last entry after a snapshot was installed.
  EntryId compacted{};
  // The first entry of each term among the retained entries that precede `entries`. It is empty if
  // `entries` begins at compacted.index + 1.
  std::vector<EntryId> term_starts{};
  // The tail of the log, with consecutive indexes and all durable. It must include every entry
  // after `applied`, and may be empty only if the log is empty.
  std::vector<Entry> entries{};
  // The store's applied index. It lies between compacted.index and the index of the last entry.
  Index applied{};
};

struct CoreOptions {
  MemberId id{};
  int election_ticks = 10;
  int heartbeat_ticks = 1;
  // The seed for election timeouts and read round IDs. It must differ on every startup, so that a
  // response to a read from before a restart cannot match a new round.
  uint64_t seed = 0;
  bool pre_vote = true;  // Hold a pre-vote before each election (Raft thesis 9.6).
  // A leader steps down if it loses contact with a quorum (Raft thesis 6.2), and followers ignore
  // vote requests while they hear from a leader (Raft thesis 4.2.3).
  bool check_quorum = true;
  // The maximum payload of one kApp message. A single larger entry is still sent.
  size_t message_bytes_max = 1 << 20;
  // The maximum number and total payload of unacknowledged kApp messages to one follower.
  size_t inflight_count_max = 512;
  size_t inflight_bytes_max = 64 << 20;
  // A leader drops proposals while the payload of its uncommitted entries would exceed this size.
  size_t uncommitted_bytes_max = 256 << 20;
  // The maximum size of the durable entries that stay cached in memory. When it is exceeded, the
  // cache shrinks to half this size.
  size_t tail_bytes_max = 4 << 20;
  // The maximum size of the entries that are handed out to be applied and not yet reported by
  // AppliedTo(). Committed entries that wait for their turn may use the same amount of memory
  // again.
  size_t apply_bytes_max = 64 << 20;
  // If false, an entry is applied only once it is committed and also durable in this member's WAL.
  // If true, it is applied as soon as it is committed, so the store may be ahead of the WAL after a
  // crash. That is safe because a committed entry never changes, and the store then acts as a
  // snapshot. In that case, startup must set InitialState::compacted to the store's applied entry,
  // pass no entries, and restart the WAL after that entry.
  bool apply_before_persisted = false;
  // If a WAL sync has been pending for this many ticks, this member does not campaign. If it is the
  // leader, it steps down, unless it is the only voter. 0 disables this check.
  int disk_stall_ticks = 0;
};

// A leader's view of one member's replication progress. See progress.h.
struct PeerStatus {
  MemberId id{};
  bool is_learner = false;
  bool recent_active = false;
  const char* state = "probe";  // One of "probe", "replicate" and "snapshot".
  Index match{};
  Index next{};
  size_t inflight_count = 0;
  size_t inflight_bytes = 0;
};

// The result of Core::GetStatus().
struct CoreStatus {
  MemberId id{};
  Role role = Role::kFollower;
  MemberId leader{};
  MemberId vote{};
  Term term{};
  Index commit{};
  Index applied{};
  Index persisted{};
  EntryId last{};
  EntryId compacted{};
  MemberId transferee{};
  size_t uncommitted_bytes = 0;
  size_t tail_bytes = 0;
  size_t reads_pending = 0;
  bool disk_stalled = false;
  ConfState conf_state{};
  std::vector<PeerStatus> peers{};  // Set only on a leader. Sorted by ID, and includes the leader.
};

}  // namespace mainstay::raft
