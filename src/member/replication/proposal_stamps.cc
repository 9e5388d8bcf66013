#include "member/replication/proposal_stamps.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
#include "member/replication/message_extension.h"

namespace mainstay::member {
namespace {

constexpr int kHeartbeatsBeforeProbe = 2;
constexpr size_t kRepeatedBytesMax = 4 << 20;
constexpr size_t kRepeatedBatchesMax = 1024;
constexpr size_t kStampSessionsMax = 16'384;
constexpr size_t kEarlyBatchesMax = 65'536;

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
      session_(seed | 1) {}

bool StampSender::LeaderChecksStamps() const {
  return c_.core.role() == raft::Role::kFollower && c_.core.leader() != raft::kNoMember &&
         c_.core.term() == checking_term_;
}

bool StampSender::Undelivered(const Stamped& stamped) const {
  return stamped.term == c_.core.term() && stamped.sequence >= settled_below_;
}

raft::Message StampSender::NewBatch(uint64_t sequence) const {
  MS_CHECK(LeaderChecksStamps() && settled_below_ <= sequence && sequence < next_sequence_);
  MessageExtension stamp;
  stamp.set_session(session_);
  stamp.set_sequence(sequence);
  stamp.set_settled_below(settled_below_);
  // The term also makes a receiver drop the batch if it has been replaced by etcd or by 0.3.0.
  return {.type = raft::MessageType::kProp,
          .to = c_.core.leader(),
          .from = c_.self,
          .term = c_.core.term(),
          .extension = wire::Serialize(stamp)};
}

bool StampSender::Propose(std::span<const PendingProposal> batch, MonoTime now) {
  uint64_t sequence = 0;
  if (LeaderChecksStamps()) {
    sequence = next_sequence_++;
    std::vector<raft::Message> messages;
    raft::Message& forward = messages.emplace_back(NewBatch(sequence));
    forward.entries.reserve(batch.size());
    for (const PendingProposal& pending : batch) {
      raft::AddProposal(forward, ForRaft(pending));
    }
    c_.peers.Send(std::move(messages));
  } else {
    std::vector<raft::Proposal> proposals(batch.size());
    std::ranges::transform(batch, proposals.begin(), ForRaft);
    const raft::ProposeOutcome outcome = c_.core.Propose(std::move(proposals)).outcome;
    if (outcome != raft::ProposeOutcome::kAccepted) {
      return outcome == raft::ProposeOutcome::kForwarded;
    }
  }
  // TakeLost() relies on this order.
  MS_CHECK(stamped_.empty() || stamped_.back().term <= c_.core.term());
  for (const PendingProposal& pending : batch) {
    stamped_.push_back(
        {pending.waiter.id, ForRaft(pending), pending.only_term, c_.core.term(), sequence, now});
  }
  return true;
}

void StampSender::OnLeaderMessage(Term term, const MessageExtension& extension) {
  if (std::exchange(checking_term_, term) != term) {
    settled_below_ = next_sequence_;
  }
  MS_CHECK_LE(settled_below_, next_sequence_);
  if (extension.acknowledged_session() == session_) {
    settled_below_ = std::clamp(extension.acknowledged_below(), settled_below_, next_sequence_);
  }
}

void StampSender::Tick(MonoTime now) {
  std::erase_if(stamped_, [this](const Stamped& one) { return !waiters_.Contains(one.id); });
  const auto oldest =
      std::ranges::find_if(stamped_, [this](const Stamped& one) { return Undelivered(one); });
  if (oldest == stamped_.end()) {
    settled_below_ = next_sequence_;
    undelivered_since_ = kNever;
    return;
  }
  settled_below_ = oldest->sequence;
  undelivered_since_ = oldest->sent;
  if (std::max(oldest->sent, probe_ended_) <= now - kHeartbeatsBeforeProbe * c_.options.heartbeat) {
    Probe();
  }
}

void StampSender::OnReconnected() {
  if (settled_below_ < next_sequence_) {
    Probe();
  }
}

void StampSender::Probe() {
  if (probed_below_ == 0 && LeaderChecksStamps()) {
    probed_below_ = next_sequence_;
    c_.core.ReadIndex(kProbeToken);
  }
}

// The leader sends a heartbeat before it responds, so `settled_below_` is up to date. Batches that
// are merely slow are therefore not repeated, which would congest their link further.
void StampSender::OnProbeResult(const raft::ReadResult& result) {
  const uint64_t lost_below = std::exchange(probed_below_, 0);
  if (result.outcome != raft::ReadOutcome::kOk || !LeaderChecksStamps()) {
    return;
  }
  probe_ended_ = c_.clock.Now();
  std::erase_if(stamped_, [this](const Stamped& one) { return !waiters_.IsAwaited(one.id); });
  std::vector<raft::Message> messages;
  size_t bytes = 0;
  uint64_t sequence = 0;
  for (const Stamped& stamped : stamped_) {
    if (!Undelivered(stamped) || stamped.sequence >= lost_below) {
      continue;
    }
    // The leader takes each number once, so a batch must not be split.
    MS_CHECK_LE(sequence, stamped.sequence);
    if (std::exchange(sequence, stamped.sequence) != stamped.sequence) {
      if (bytes >= kRepeatedBytesMax || messages.size() >= kRepeatedBatchesMax) {
        break;
      }
      messages.push_back(NewBatch(stamped.sequence));
    }
    bytes += stamped.proposal.data.size();
    raft::AddProposal(messages.back(), stamped.proposal);
    resent_total_.Add();
  }
  c_.peers.Send(std::move(messages));
}

void StampSender::OnEntriesSkipped(Term term) {
  MS_PLANT(kReproposeAfterSnapshot, return);
  for (Stamped& stamped : stamped_) {
    stamped.obscured |= stamped.term <= term;
  }
}

std::vector<StampSender::Stamped> StampSender::TakeLost(Term term) {
  MS_CHECK(term <= c_.core.term());
  std::vector<Stamped> lost;
  for (; !stamped_.empty() && stamped_.front().term < term; stamped_.pop_front()) {
    if (!stamped_.front().obscured && waiters_.IsAwaited(stamped_.front().id)) {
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
  if (batch.term == Term(0)) {
    return true;
  }
  if (c_.core.role() == raft::Role::kLeader && c_.core.term() == batch.term) {
    const bool is_first_copy = stamp.session() != 0 && Record(batch.from, stamp);
    MS_PLANT(kAppendDuplicate, return true);
    return is_first_copy;
  }
  batch.term = Term(0);
  MS_PLANT(kIgnoreStampTerm, return true);
  return false;
}

bool StampReceiver::Record(MemberId from, const MessageExtension& stamp) {
  // A leader that forgot the stamps of its term would append their batches again.
  MS_CHECK(term_ <= c_.core.term());
  if (std::exchange(term_, c_.core.term()) != c_.core.term()) {
    sessions_.clear();
    latest_session_.clear();
    early_count_ = 0;
  }
  if (sessions_.size() >= kStampSessionsMax) {
    // A session must be remembered until the term ends, because its messages may still arrive.
    MS_LOG(kWarn,
           "starting a new term because other members have restarted too often; find out why they "
           "restart")
        .Hex("remote-peer-id", from.value());
    c_.core.StepDown();
    return false;
  }
  latest_session_[from] = stamp.session();
  Session& session = sessions_[{from, stamp.session()}];
  const auto close_below = [&](uint64_t number) {
    session.closed_below = std::max(session.closed_below, number);
    while (!session.early.empty() && *session.early.begin() <= session.closed_below) {
      session.closed_below = std::max(session.closed_below, *session.early.begin() + 1);
      session.early.erase(session.early.begin());
      MS_CHECK_GT(early_count_--, 0U);
    }
  };
  close_below(stamp.settled_below());
  const uint64_t sequence = stamp.sequence();
  if (sequence == session.closed_below) {
    close_below(sequence + 1);
    return true;
  }
  if (sequence < session.closed_below || early_count_ >= kEarlyBatchesMax ||
      !session.early.insert(sequence).second) {
    return false;
  }
  ++early_count_;
  return true;
}

void StampReceiver::Acknowledge(const raft::Message& message, MessageExtension& extension) const {
  extension.set_checks_stamps(true);
  if (const auto latest = latest_session_.find(message.to);
      latest != latest_session_.end() && message.term == term_) {
    extension.set_acknowledged_session(latest->second);
    extension.set_acknowledged_below(sessions_.at(*latest).closed_below);
  }
}

}  // namespace mainstay::member
