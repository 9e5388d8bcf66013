// The input and output types of raft::Core. The core performs no I/O. It returns an Output, the
// counterpart of Ready in etcd's raft library. The core's caller, the "driver", carries out each
// Output in this order:
//
// 1. Pass all `messages` to the transport immediately. The core itself holds back votes, vote
//    requests and acknowledgments until Persisted() reports that they are safe to send. A leader
//    may send entries before they are in its own WAL (Raft thesis 10.2.1).
// 2. If persist_seq > 0, write `snapshot`, `entries` and `hard_state` to the WAL, in that order.
//    Sync if must_sync is set, and then call Core::Persisted(persist_seq). Several writes may be in
//    flight, but they must keep the order of their Outputs.
// 3. If there is a `snapshot`, install it in the store before applying any further entry. Then call
//    Core::AppliedTo() with its index. Recording a snapshot in the WAL (step 2) discards the
//    earlier entries, so the snapshot must already be durable in the store by then.
// 4. Apply the `committed` entries in order. Call Core::ApplyConfChange() for each configuration
//    change, and report progress with Core::AppliedTo().
// 5. Handle `reads`, `log_requests` and `snapshot_requests`.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "raft/types.h"

namespace mainstay::raft {

// A proposed log entry. The leader assigns its term and index.
struct Proposal {
  EntryType type = EntryType::kNormal;
  Buffer data{};
  // For a configuration change, the applied index at which the proposer found it safe, or 0 if it
  // is unconditional. The leader drops the change if the configuration may have changed after that
  // index. Otherwise two removals that are each safe alone could together cost the quorum. An etcd
  // leader ignores the value.
  Index checked_at{};
};

// Adds `proposal` to the kProp message `forward`. A message has only one `checked_at`, so it keeps
// the oldest. The leader may then refuse a change needlessly, but never accepts one whose check is
// outdated.
inline void AddProposal(Message& forward, Proposal proposal) {
  forward.entries.push_back({.type = proposal.type, .data = std::move(proposal.data)});
  if (proposal.checked_at != Index(0) &&
      (forward.checked_at == Index(0) || proposal.checked_at < forward.checked_at)) {
    forward.checked_at = proposal.checked_at;
  }
}

// The result of Core::Propose(). Any value other than kAccepted and kForwarded means that the
// proposals were dropped, and that the caller may retry.
enum class ProposeOutcome : uint8_t {
  // The proposals were appended to this leader's log. A later leader may still overwrite them.
  kAccepted,
  kForwarded,           // The proposals were sent to the leader, which may still drop them.
  kNoLeader,            // No leader is known.
  kTransferring,        // A leadership transfer is in progress.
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
  kOk,             // The read may be served once the store has applied ReadResult::index.
  kNoLeader,       // No leader is known.
  kLeaderChanged,  // The leader changed before the read index was confirmed.
};

struct ReadResult {
  uint64_t token = 0;  // The token that was passed to Core::ReadIndex().
  ReadOutcome outcome = ReadOutcome::kNoLeader;
  Index index{};
};

// Asks the caller of Core to read the entries [first, end) from the WAL and pass them to
// Core::LogRead(). The core makes this request when it must send or apply entries that are no
// longer in memory. At most one request is outstanding for each value of `reader`.
struct LogRequest {
  // The member for which the entries are read. A follower's ID means that the entries will be sent
  // to that follower. The local member's ID means that they will be applied.
  MemberId reader{};
  Index first{};
  Index end{};  // The index after the last requested entry. All requested entries are durable.
  // The maximum total size of the entries to read. The first entry must be returned even if it is
  // larger.
  size_t bytes_max = 0;
};

// This member's role, its term and its current leader. Output::soft_state reports every change to
// these values.
struct SoftState {
  Role role = Role::kFollower;
  MemberId leader{};  // kNoMember if no leader is known.
  Term term{};
  friend bool operator==(const SoftState&, const SoftState&) = default;
};

// A violation of Raft's safety properties that an incoming message has revealed. It can happen only
// if some member has lost data that it had made durable.
enum class Conflict : uint8_t {
  kLogIsOlder,      // This member lacks entries that it has acknowledged to the leader.
  kHistoryDiffers,  // The leader's log contradicts entries that this member has committed.
  kTwoLeaders,      // Another member is the leader of the same term.
  // This member has lost data, and its leader cannot tell it from the directory that it replaces.
  // That leader would count it at once, although it may have forgotten a vote (see
  // Core::MayFollow()).
  kLeaderLacksPlaces,
};

// The work that the caller of Core::TakeOutput() must carry out, like Ready in etcd's raft library.
// The comment at the top of this file gives the required order.
struct Output {
  // Set if an incoming Raft message proved that some member has lost data. Core has left its Raft
  // log unchanged. The caller must ignore the rest of this Output and stop this member.
  std::optional<Conflict> conflict{};

  // The sequence number of the WAL write that this Output asks for. Pass it to Core::Persisted()
  // when the write is done. The number increases by one with each write, and is 0 if there is
  // nothing to write.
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
  // The last entry that was discarded from the log, by compaction or by installing a snapshot. It
  // is {0, 0} if no entry was ever discarded.
  EntryId compacted{};
  // The index and term of the first entry of each term, for the part of the log that precedes
  // `entries`. That part stays in the WAL and is not loaded into memory, but Core must still know
  // the term of each entry. Empty if `entries` holds the whole log.
  std::vector<EntryId> term_starts{};
  // The most recent entries of the log. They must be durable, have consecutive indexes, and include
  // every entry after `applied`. The list may be empty only if the log is empty.
  std::vector<Entry> entries{};
  // The store's applied index. It lies between compacted.index and the index of the last entry.
  Index applied{};
  // The `entries` up to this index may lack their data, which Core then reads from the WAL. They
  // must be committed.
  Index unloaded_to{};
};

struct CoreOptions {
  MemberId id{};
  DirectoryId directory = 0;  // See places.cc. With 0, the member records no places, like etcd.
  // Returns true if the given member has served clients, according to the applied entries. With two
  // voters, a leader records the other's place only after that. A first join that fails and is
  // retried with an empty directory would otherwise cost the quorum (see
  // Core::MayRecordFirstDirectory()).
  std::function<bool(MemberId)> has_served = [](MemberId) { return true; };
  // The election timeout and the heartbeat interval. The defaults have etcd's ratio, with which
  // several lost heartbeats in a row cause no election.
  int election_ticks = 10;
  int heartbeat_ticks = 1;
  // Seeds the random election timeouts and the IDs of ReadIndex requests. Use a different seed at
  // every startup. Otherwise request IDs would repeat, and a late response from before a restart
  // could match a new request.
  uint64_t seed = 0;
  bool pre_vote = true;  // Hold a pre-vote before each election (Raft thesis 9.6).
  // If true, a leader steps down when it loses contact with a quorum (Raft thesis 6.2). Followers
  // also ignore vote requests while they hear from a leader (Raft thesis 4.2.3).
  bool check_quorum = true;
  // The maximum payload of one kApp message. A single larger entry is still sent. Larger messages
  // would delay the messages behind them. The default is etcd's.
  size_t message_bytes_max = 1 << 20;
  // The maximum number and total payload of unacknowledged kApp messages to one follower. They keep
  // a slow follower from filling the transport's queues. Lower limits would reduce the throughput
  // on a link with long round trips. The count is etcd's, and the size is a round choice.
  size_t inflight_count_max = 512;
  size_t inflight_bytes_max = 64 << 20;
  // A leader drops proposals while the payload of its uncommitted entries would exceed this size.
  // Those entries cannot be evicted, so a leader without a quorum would otherwise run out of
  // memory.
  size_t uncommitted_bytes_max = 256 << 20;
  // The maximum total size of the recent log entries that stay cached in memory after they are
  // durable. When the cache exceeds this size, it shrinks to half this size. A larger cache would
  // spare a lagging follower more reads from the WAL, at the cost of memory.
  size_t tail_bytes_max = 4 << 20;
  // The maximum total size of the entries that Core has handed out in Output::committed and that
  // are not applied yet. The limit keeps a slow store's queue from using up the memory. Further
  // committed entries wait in memory. If those waiting entries also exceed this size, Core evicts
  // some and later reads them back from the WAL.
  size_t apply_bytes_max = 64 << 20;
  // The disk counts as stalled once a WAL sync has been pending for this many ticks. A member with
  // a stalled disk does not campaign, because it could not sync its term or its entries. Whether a
  // leader with a stalled disk hands over is up to the driver. 0 disables the check.
  int disk_stall_ticks = 0;
};

// A leader's view of one member's replication progress. See progress.h.
struct PeerStatus {
  MemberId id{};
  bool is_learner = false;
  // True if the directory that holds the place has responded since the last quorum check. An
  // earlier response still counts for half an election timeout after that check, so that a healthy
  // follower does not look silent just after it.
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
