// WaitTable holds the requests that were proposed and are waiting for their Raft entry to commit.
// It finds them by request ID and by deadline.
//
// Threads     It is not thread-safe. Only the raft thread uses it.
// Limits      The table has no limit of its own. Every waiter was admitted through a bounded queue
//             and is removed at its deadline at the latest. Proposer gives every request a
//             deadline, so no waiter in the table keeps the default kNever.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"

#include "base/env/clock.h"
#include "member/request/responder.h"

namespace mainstay::member {

// A proposed request whose client is waiting for the result.
struct Waiter {
  uint64_t id = 0;
  // The request's field number in InternalRaftRequest, or 0 for a configuration change.
  uint32_t kind = 0;
  MonoTime started{0};
  MonoTime deadline = kNever;
  Responder responder = {};
  // When the request's entry was appended to the Raft log, and when it was committed. Both times
  // are copied into the reply's WriteTimes.
  MonoTime appended{0}, committed{0};
  // The number under which the WriteWindow tracks this write, or 0 if it does not track it.
  uint64_t sequence = 0;
  // Identifies the client's connection, for fair scheduling. It is 0 for the member's own requests.
  uint64_t connection = 0;
  // While this exists, the space rules count the write as unfinished. Concurrent writes could
  // otherwise each pass a limit that they exceed together (see Admission::hold).
  std::shared_ptr<const void> space_hold = {};
};

class WaitTable {
 public:
  // Adds a waiter. REQUIRES: no waiter with the same ID is in the table.
  void Add(Waiter waiter);
  // Removes and returns the waiter with this request ID, or nullopt if there is none.
  std::optional<Waiter> Take(uint64_t id);
  bool Contains(uint64_t id) const { return by_id_.contains(id); }
  // Returns true if the request is in the table, and its client still waits for it.
  bool IsAwaited(uint64_t id) const {
    const auto found = by_id_.find(id);
    return found != by_id_.end() && !found->second.responder.abandoned();
  }
  // Removes the waiters whose deadline has passed and appends them to `out`, earliest deadline
  // first.
  void TakeExpired(MonoTime now, std::vector<Waiter>* out);
  // Moves all waiters to `out`, in the order of their IDs.
  void TakeAll(std::vector<Waiter>* out) { TakeProposedBefore(kNever, out); }
  // Moves the waiters that were proposed before `time` to `out`, in the order of their IDs. It
  // serves to fail the requests that a leader change has probably lost. This scans the whole table.
  void TakeProposedBefore(MonoTime time, std::vector<Waiter>* out);
  // Returns the earliest deadline, or kNever if no waiter has one.
  MonoTime next_deadline() const { return deadlines_.empty() ? kNever : deadlines_.begin()->first; }
  size_t size() const { return by_id_.size(); }

 private:
  absl::flat_hash_map<uint64_t, Waiter> by_id_;
  absl::btree_set<std::pair<MonoTime, uint64_t>> deadlines_;  // The deadline and ID of each waiter.
};

}  // namespace mainstay::member
