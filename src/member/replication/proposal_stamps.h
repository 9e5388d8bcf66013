// The two sides of the protocol by which a member repeats a proposal without the risk that it is
// applied twice. A forwarded batch of proposals has a "stamp": the leader's term, the sender's
// session and a sequence number. A session is one run of the sender's process.
//
// Role        PendingProposals uses StampSender. RaftDriver uses StampReceiver.
// Invariants  I1 A batch is appended only by the leader of its stamp's term, and at most once.
//             I2 A proposal gets a new stamp only after this member has seen every committed entry
//                of the old stamp's term, and the proposal was not among them.
//             I3 Nothing is repeated for a request that its client has abandoned.
// Threads     Both classes run on the raft thread.
// Limits      The sender keeps a proposal only while its request waits. It repeats about 4 MiB at a
//             time. The receiver remembers 16,384 sessions and 65,536 batches that came early.
// Sources     docs/internals/repeated-proposals.md, tests/model/proposals.pml and decision D151.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "base/common/metrics.h"
#include "member/replication/driver_context.h"

namespace mainstay {
class MessageExtension;
}

namespace mainstay::member {

class StampSender {
 public:
  static constexpr uint64_t kProbeToken = 0;
  // A proposal that can be appended only in `term`.
  struct Stamped {
    uint64_t id;  // The ID of the waiting request.
    raft::Proposal proposal;
    Term only_term;  // See PendingProposal::only_term.
    Term term;
    uint64_t sequence;  // 0 if this member has appended the proposal itself.
    MonoTime sent;
    bool obscured = false;  // True if a snapshot may contain the proposal.
  };

  // `seed` must differ at each startup. `waiters` tells which requests still wait.
  StampSender(DriverContext& context,
              MetricRegistry& metrics,
              const WaitTable& waiters,
              uint64_t seed);

  // Appends `batch` to the log, or forwards it to the leader. It has no stamp if the leader does not
  // check stamps. Returns false if Raft takes no proposals now.
  bool Propose(std::span<const PendingProposal> batch, MonoTime now);
  // Reports that the leader of `term` checks stamps, and reads its acknowledgment.
  void OnLeaderMessage(Term term, const MessageExtension& extension);
  // Sends a probe if batches are unacknowledged, because the leader is reachable again.
  void OnReconnected();
  // Sends a probe if the leader has not acknowledged a batch in time. A probe is a ReadIndex request,
  // which travels behind the batches.
  void Tick(MonoTime now);
  // Repeats the batches that the probe has overtaken. `result` has the token kProbeToken.
  void OnProbeResult(const raft::ReadResult& result);
  // Reports that a snapshot has replaced committed entries of terms up to `term`.
  void OnEntriesSkipped(Term term);
  // Returns the proposals that can never commit, oldest first. REQUIRES: this member has handled all
  // committed entries before the first one of `term`.
  std::vector<Stamped> TakeLost(Term term);
  // Releases the oldest proposals, as far as their requests no longer wait.
  void Trim();

  // Returns when the oldest proposal that the leader has not acknowledged was first sent, or kNever.
  // The value is as of the last Tick().
  MonoTime undelivered_since() const { return undelivered_since_; }
  // Returns true if some proposal waits for the end of an earlier term.
  bool awaits_proof() const { return !stamped_.empty() && stamped_.front().term < c_.core.term(); }

 private:
  bool LeaderChecksStamps() const;
  bool Undelivered(const Stamped& stamped) const;
  raft::Message NewBatch(uint64_t sequence) const;
  void Probe();

  DriverContext& c_;
  const WaitTable& waiters_;
  Counter& resent_total_;
  Counter& restamped_total_;
  const uint64_t session_;
  std::deque<Stamped> stamped_;  // In the order of their terms and sequence numbers.
  Term checking_term_;           // The latest term whose leader has said that it checks stamps.
  uint64_t next_sequence_ = 1;
  uint64_t settled_below_ = 1;  // Batches with lower numbers are never sent again.
  // The running probe follows the batches below this number. It is 0 if no probe is running.
  uint64_t probed_below_ = 0;
  MonoTime probe_ended_ = MonoTime::min();
  MonoTime undelivered_since_ = kNever;
};

class StampReceiver {
 public:
  explicit StampReceiver(DriverContext& context) : c_(context) {}

  // Returns false if the forwarded proposals in `batch` must be dropped. Otherwise they may be
  // appended, but only in the term of `batch` unless that is 0.
  bool Admit(raft::Message& batch, const MessageExtension& stamp);
  // Adds the announcement and the acknowledgment to the extension of a leader's `message`.
  void Acknowledge(const raft::Message& message, MessageExtension& extension) const;

 private:
  struct Session {
    uint64_t closed_below = 0;  // Batches with lower numbers were taken or given up.
    std::set<uint64_t> early;   // The other batches that were taken.
  };
  // Records a stamp of the member `from`. Returns false if it is known or cannot be recorded.
  bool Record(MemberId from, const MessageExtension& stamp);

  DriverContext& c_;
  Term term_;  // The term that the other fields belong to.
  std::map<std::pair<MemberId, uint64_t>, Session> sessions_;
  std::map<MemberId, uint64_t> latest_session_;
  size_t early_count_ = 0;
};

}  // namespace mainstay::member
