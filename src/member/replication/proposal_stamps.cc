// proposal_stamps.h explains the protocol and its invariants I1 to I3.
#include "member/replication/proposal_stamps.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "member/replication/message_extension.h"

namespace mainstay::member {
namespace {

// Acknowledgments travel in heartbeats. The first heartbeat after a batch may have left the leader
// before the batch arrived, so only the second one can be expected to acknowledge it.
constexpr int kHeartbeatsBeforeProbe = 2;
// One probe causes the repetition of about this much. A whole backlog at once could overflow the
// queue of the stream and be lost again. The rest follows after the next probe.
constexpr size_t kRepeatedBytesMax = 4 << 20;
constexpr size_t kRepeatedBatchesMax = 1024;
// These two bound the leader's memory. A member begins a session only when it restarts, and a batch
// is out of order only while an earlier one is missing, so a healthy cluster stays far below both.
constexpr size_t kStampSessionsMax = 16'384;
constexpr size_t kOutOfOrderBatchesMax = 65'536;

raft::Proposal ForRaft(const PendingProposal& pending) {
  return {pending.type, pending.data, pending.checked_at};
}

Counter& RepeatCounter(MetricRegistry& metrics, const char* cause) {
  return metrics.AddCounter("mainstay_proposals_repeated_total",
                            "Proposals that this member has repeated, because the leader did not "
                            "acknowledge them or because a leader change lost them.",
                            {{"cause", cause}});
}

}  // namespace

// ---- StampSender

StampSender::StampSender(DriverContext& context,
                         MetricRegistry& metrics,
                         const WaitTable& waiters,
                         uint64_t seed)
    : c_(context),
      waiters_(waiters),
      resent_total_(RepeatCounter(metrics, "unacknowledged")),
      restamped_total_(RepeatCounter(metrics, "leader-change")),
      session_(seed | 1) {}  // The session 0 means that a message has no stamp.

// A leader that does not check stamps, such as etcd, would append every copy of a batch. The
// announcement holds for a whole term, because one process leads that term.
bool StampSender::LeaderChecksStamps() const {
  return c_.core.role() == raft::Role::kFollower && c_.core.leader() != raft::kNoMember &&
         c_.core.term() == checking_term_;
}

// Returns true if the current leader may still lack the proposal. That is never so for the sequence
// number 0, because `settled_below_` is at least 1.
bool StampSender::Undelivered(const Stamped& stamped) const {
  return stamped.term == c_.core.term() && stamped.sequence >= settled_below_;
}

raft::Message StampSender::NewBatch(uint64_t sequence) const {
  MS_CHECK(LeaderChecksStamps() && settled_below_ <= sequence && sequence < next_sequence_);
  MessageExtension stamp;
  stamp.set_session(session_);
  stamp.set_sequence(sequence);
  stamp.set_settled_below(settled_below_);
  // The term also makes a receiver drop the batch if it has been replaced by etcd.
  return {.type = raft::MessageType::kProp,
          .to = c_.core.leader(),
          .from = c_.self,
          .term = c_.core.term(),
          .extension = wire::Serialize(stamp)};
}

bool StampSender::Propose(std::span<const PendingProposal> batch, MonoTime now) {
  MS_CHECK(!batch.empty());
  uint64_t sequence = 0;
  if (LeaderChecksStamps()) {
    sequence = next_sequence_++;
    std::vector<raft::Message> messages;
    raft::Message& forward = messages.emplace_back(NewBatch(sequence));
    forward.entries.reserve(batch.size());
    for (const PendingProposal& pending : batch) {
      // A batch that this member took as the leader must not reach another leader (I1).
      MS_CHECK_EQ(pending.only_term, Term(0));
      raft::AddProposal(forward, ForRaft(pending));
    }
    c_.peers.Send(std::move(messages));
  } else {
    std::vector<raft::Proposal> proposals(batch.size());
    std::ranges::transform(batch, proposals.begin(), ForRaft);
    const raft::ProposeOutcome outcome = c_.core.Propose(std::move(proposals)).outcome;
    if (outcome != raft::ProposeOutcome::kAccepted) {
      // A batch without a stamp is not remembered. Any later leader may append it, so its loss can
      // never be proven.
      return outcome == raft::ProposeOutcome::kForwarded;
    }
  }
  // A leader remembers its own proposals too, because it may be deposed before they commit.
  // TakeLost() relies on the order of the terms.
  MS_CHECK(stamped_.empty() || stamped_.back().term <= c_.core.term());
  for (const PendingProposal& pending : batch) {
    stamped_.push_back(
        {pending.waiter.id, ForRaft(pending), pending.only_term, c_.core.term(), sequence, now});
  }
  return true;
}

void StampSender::OnLeaderMessage(Term term, const MessageExtension& extension) {
  // The new leader will never get the batches of earlier terms. Unless the next stamp says that
  // they are settled, it would wait for their numbers and acknowledge nothing.
  if (std::exchange(checking_term_, term) != term) {
    settled_below_ = next_sequence_;
  }
  MS_CHECK_LE(settled_below_, next_sequence_);
  // After a restart, the leader still acknowledges the previous session, whose numbers say nothing
  // about this one. The clamp ignores an outdated heartbeat, and numbers that were never sent.
  if (extension.acknowledged_session() == session_) {
    settled_below_ = std::clamp(extension.acknowledged_below(), settled_below_, next_sequence_);
  }
}

void StampSender::Tick(MonoTime now) {
  std::erase_if(stamped_, [this](const Stamped& one) { return !waiters_.Contains(one.id); });
  const auto oldest =
      std::ranges::find_if(stamped_, [this](const Stamped& one) { return Undelivered(one); });
  // No request needs any of the batches so far, so the leader must not wait for their numbers.
  if (oldest == stamped_.end()) {
    settled_below_ = next_sequence_;
    undelivered_since_ = kNever;
    return;
  }
  // This gives up the earlier batches, whose requests have ended. The leader then stops waiting for
  // their numbers.
  MS_CHECK_LT(oldest->sequence, next_sequence_);
  settled_below_ = oldest->sequence;
  undelivered_since_ = oldest->sent;
  // The wait begins again after a probe, so that the repeated batches have time to arrive.
  if (std::max(oldest->sent, probe_ended_) <= now - kHeartbeatsBeforeProbe * c_.options.heartbeat) {
    Probe();
  }
}

void StampSender::OnReconnected() {
  if (settled_below_ < next_sequence_) {
    Probe();
  }
}

// One probe runs at a time. Raft repeats the ReadIndex request itself if that is lost. A second
// probe would have the same token, so its result could not be told from that of the first. Batches
// that are merely slow would then be repeated.
void StampSender::Probe() {
  if (probed_below_ == 0 && LeaderChecksStamps()) {
    probed_below_ = next_sequence_;
    c_.core.ReadIndex(kProbeToken);
  }
}

// The leader sends a heartbeat before it responds, so `settled_below_` is up to date. Batches that
// are merely slow are therefore not repeated, which would congest their link further. If that
// heartbeat is lost, the needless copies are still safe (I1).
void StampSender::OnProbeResult(const raft::ReadResult& result) {
  const uint64_t lost_below = std::exchange(probed_below_, 0);
  // If the leader is lost, TakeLost() or a later probe deals with the batches.
  if (result.outcome != raft::ReadOutcome::kOk || !LeaderChecksStamps()) {
    return;
  }
  probe_ended_ = c_.clock.Now();
  // Leave out the requests that their clients have abandoned (I3).
  std::erase_if(stamped_, [this](const Stamped& one) { return !waiters_.IsAwaited(one.id); });
  std::vector<raft::Message> messages;
  size_t bytes = 0;
  uint64_t sequence = 0;
  for (const Stamped& stamped : stamped_) {
    // The probe says nothing about a batch that was sent after it.
    if (!Undelivered(stamped) || stamped.sequence >= lost_below) {
      continue;
    }
    // The limits apply only between batches. The leader takes each number once, so it would drop
    // the second part of a split batch.
    MS_CHECK_LE(sequence, stamped.sequence);
    if (std::exchange(sequence, stamped.sequence) != stamped.sequence) {
      if (bytes >= kRepeatedBytesMax || messages.size() >= kRepeatedBatchesMax) {
        break;
      }
      messages.push_back(NewBatch(stamped.sequence));
    }
    MS_CHECK(waiters_.Contains(stamped.id));  // I3
    bytes += stamped.proposal.data.size();
    raft::AddProposal(messages.back(), stamped.proposal);
    resent_total_.Add();
  }
  c_.peers.Send(std::move(messages));
}

// Follower B forwards a put, which commits in term 5. B falls behind and catches up from a
// snapshot, so it never sees that entry. At the first entry of term 6, B would take the put for
// lost and have it applied again. Its client gets a timeout instead.
void StampSender::OnEntriesSkipped(Term term) {
  MS_PLANT(kReproposeAfterSnapshot, return);
  for (Stamped& stamped : stamped_) {
    stamped.may_be_in_snapshot |= stamped.term <= term;
  }
}

std::vector<StampSender::Stamped> StampSender::TakeLost(Term term) {
  MS_CHECK(term <= c_.core.term());
  std::vector<Stamped> lost;
  for (; !stamped_.empty() && stamped_.front().term < term; stamped_.pop_front()) {
    if (!stamped_.front().may_be_in_snapshot && waiters_.IsAwaited(stamped_.front().id)) {
      lost.push_back(std::move(stamped_.front()));
      restamped_total_.Add();
    }
  }
  return lost;
}

void StampSender::Trim() {
  while (!stamped_.empty() && !waiters_.Contains(stamped_.front().id)) {
    stamped_.pop_front();
  }
}

// ---- StampReceiver

bool StampReceiver::Admit(raft::Message& batch, const MessageExtension& stamp) {
  // A batch without a term has no stamp. Its sender never repeats it, so any leader may append it.
  if (batch.term == Term(0)) {
    return true;
  }
  if (c_.core.role() == raft::Role::kLeader && c_.core.term() == batch.term) {
    // The session is 0 if the stamp is missing or malformed. Copies could then not be recognized.
    const bool is_first_copy = stamp.session() != 0 && Record(batch.from, stamp);
    MS_PLANT(kAppendDuplicate, return true);
    return is_first_copy;
  }
  // The batch is neither appended nor forwarded (I1). Follower B stamps a put for A in term 5, and
  // the message is delayed. B sees an entry of term 6 commit, and proposes the put again. If the
  // delayed message now reached the log of term 6, the put would be applied twice.
  MS_PLANT(kIgnoreStampTerm, batch.term = Term(0));
  MS_PLANT(kIgnoreStampTerm, return true);
  return false;
}

bool StampReceiver::Record(MemberId from, const MessageExtension& stamp) {
  // A leader that forgot the stamps of its term would append their batches again. Those of earlier
  // terms can go, because Admit() refuses such batches by their term.
  MS_CHECK(term_ <= c_.core.term());
  if (std::exchange(term_, c_.core.term()) != c_.core.term()) {
    sessions_.clear();
    latest_session_.clear();
    out_of_order_count_ = 0;
  }
  if (sessions_.size() >= kStampSessionsMax) {
    // No session can be evicted, not even one whose process has ended. A copy of one of its batches
    // may still be on its way, and would then be appended again. Only a new term frees the table.
    MS_LOG(kWarn,
           "starting a new term because other members have restarted too often; find out why they "
           "restart")
        .Hex("remote-peer-id", from.value());
    c_.core.StepDown();
    return false;
  }
  // A heartbeat acknowledges only one session. If a delayed batch of an ended session displaces the
  // current one here, the sender's next batch or repetition corrects that.
  latest_session_[from] = stamp.session();
  Session& session = sessions_[{from, stamp.session()}];
  // Raises `closed_below` to `number`, and on past the batches that follow it without a gap.
  const auto close_below = [&](uint64_t number) {
    session.closed_below = std::max(session.closed_below, number);
    while (!session.out_of_order.empty() && *session.out_of_order.begin() <= session.closed_below) {
      session.closed_below = std::max(session.closed_below, *session.out_of_order.begin() + 1);
      session.out_of_order.erase(session.out_of_order.begin());
      MS_CHECK_GT(out_of_order_count_--, 0U);
    }
  };
  // Without this, a lost batch that its sender has given up would leave a gap forever, and no later
  // batch would be acknowledged.
  close_below(stamp.settled_below());
  const uint64_t sequence = stamp.sequence();
  if (sequence == session.closed_below) {
    close_below(sequence + 1);
    return true;
  }
  // A batch behind a gap is appended at once, so that one loss does not delay the other writes. If
  // there is no room to record it, it is dropped, and its sender repeats it later.
  if (sequence < session.closed_below || out_of_order_count_ >= kOutOfOrderBatchesMax ||
      !session.out_of_order.insert(sequence).second) {
    return false;
  }
  ++out_of_order_count_;
  // A recorded batch at `closed_below` would be taken a second time above (I1).
  MS_CHECK_GT(*session.out_of_order.begin(), session.closed_below);
  return true;
}

void StampReceiver::Acknowledge(const raft::Message& message, MessageExtension& extension) const {
  extension.set_checks_stamps(true);
  // Until the first stamp of a term arrives, the table still describes an earlier term, and says
  // nothing about the batches that were sent in this one.
  if (const auto latest = latest_session_.find(message.to);
      latest != latest_session_.end() && message.term == term_) {
    extension.set_acknowledged_session(latest->second);
    extension.set_acknowledged_below(sessions_.at(*latest).closed_below);
  }
}

}  // namespace mainstay::member
