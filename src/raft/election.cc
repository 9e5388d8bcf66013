// Implements leader election in raft::Core: election timeouts, pre-votes, campaigns and voting.
//
// Sources     Raft paper 5.2 and 5.4.1. Raft thesis 3.10, 4.2.3 and 9.6.
#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "raft/core.h"

namespace mainstay::raft {

void Core::TickFollower() {
  // Cap the counter at the longest possible timeout, so that it cannot overflow.
  election_elapsed_ = std::min(election_elapsed_ + 1, 2 * options_.election_ticks);
  if (election_elapsed_ >= election_timeout_ && Promotable()) {
    election_elapsed_ = 0;
    Campaign();
  }
}

bool Core::Promotable() const {
  const bool snapshot_pending = snapshot_ || snapshot_seq_ != 0;
  return config_.IsVoter(options_.id) && !snapshot_pending && !DiskStalled() && may_lead_ &&
         !recovering();
}

void Core::Campaign() {
  StartCampaign(/*transfer=*/false);
}

void Core::StartCampaign(bool transfer) {
  // Do not campaign while a committed configuration change is unapplied. This member would count
  // votes in an outdated configuration, whose majority need not overlap that of the current one.
  if (role_ == Role::kLeader || !Promotable() || log_.HasUnappliedConfChange()) {
    return;
  }
  // A leadership transfer skips the pre-vote. Pre-votes protect a healthy leader from disruption,
  // but here the leader itself requested the election.
  StartElection(options_.pre_vote && !transfer, transfer);
}

void Core::StartElection(bool pre_vote, bool transfer) {
  if (pre_vote) {
    role_ = Role::kPreCandidate;
  } else {
    EnterTerm(term_.Next());
    role_ = Role::kCandidate;
    vote_ = options_.id;
  }
  const bool early = pre_vote && leader_lost_;
  SetLeader(kNoMember);
  ResetTimers();
  if (early) {
    // Retry soon. The other members may notice the loss of the leader slightly later, and they do
    // not grant pre-votes until then.
    const auto soon = static_cast<int>(2 * config_.voters.All().size());
    election_timeout_ = std::min(election_timeout_, soon);
  }
  votes_.clear();
  const EntryId last = log_.last_id();
  for (MemberId id : config_.voters.All()) {
    if (id == options_.id) {
      continue;
    }
    Message request = Make(pre_vote ? MessageType::kPreVote : MessageType::kVote, id);
    request.term = pre_vote ? term_.Next() : term_;
    request.index = last.index;
    request.log_term = last.term;
    if (transfer) {
      request.context = Buffer::Static(kCampaignTransfer);
    }
    // Send vote requests only after the new term and this member's own vote are durable. Otherwise
    // it could win, crash, forget the term, and win the same term again. It could then create two
    // different entries with the same index and term, which would violate Log Matching.
    pre_vote ? Send(std::move(request)) : SendAfterPersist(std::move(request));
  }
  if (pre_vote) {
    votes_[options_.id] = true;
    TallyVotes();
  } else {
    SendAfterPersist(Make(MessageType::kVoteResp, options_.id));
  }
}

void Core::HandleVoteRequest(const Message& message) {
  const bool pre_vote = message.type == MessageType::kPreVote;
  // Election Safety: a member votes for at most one candidate per term (Raft paper 5.2). A pre-vote
  // for a later term is not binding, so it can always be granted.
  const bool free_to_vote = vote_ == message.from || (vote_ == kNoMember && leader_ == kNoMember) ||
                            (pre_vote && message.term > term_);
  Message response =
      Make(pre_vote ? MessageType::kPreVoteResp : MessageType::kVoteResp, message.from);
  // Leader Completeness: vote only for a candidate whose log is at least as up to date as ours.
  // Every committed entry is on a majority, so the winner has them all (Raft paper 5.4.1).
  const bool up_to_date =
      log_.IsUpToDate({message.log_term, message.index}) || MS_FAULT(kIgnoreUpToDate);
  if (!free_to_vote || !up_to_date || recovering()) {
    response.reject = true;
    Send(std::move(response));
    if (role_ == Role::kFollower && free_to_vote) {
      // This member may have a more recent log than the rejected candidate, and so a better chance
      // to win. Campaign soon instead of waiting for the full election timeout.
      Voters rivals = config_.voters.All();
      EraseMember(&rivals, message.from);
      EraseMember(&rivals, leader_);
      CampaignWithin(1, rivals);
    }
    return;
  }
  // A grant carries the term of the request. For a pre-vote, that differs from this member's term.
  response.term = message.term;
  if (pre_vote) {
    Send(std::move(response));
    return;
  }
  election_elapsed_ = 0;
  vote_ = message.from;
  SendAfterPersist(std::move(response));
}

void Core::HandleVoteResponse(const Message& message) {
  const bool pre_vote = message.type == MessageType::kPreVoteResp;
  if (!pre_vote && message.type != MessageType::kVoteResp) {
    return;
  }
  if (role_ != (pre_vote ? Role::kPreCandidate : Role::kCandidate)) {
    return;
  }
  // Ignore a late grant that belongs to a pre-vote for a different term.
  if (pre_vote && !message.reject && message.term != term_.Next()) {
    return;
  }
  votes_.emplace(message.from, !message.reject);
  TallyVotes();
}

void Core::TallyVotes() {
  switch (config_.voters.Vote(votes_)) {
    case VoteResult::kPending:
      break;
    case VoteResult::kLost:
      BecomeFollower(term_, kNoMember);
      break;
    case VoteResult::kWon:
      if (role_ == Role::kPreCandidate) {
        StartElection(/*pre_vote=*/false, /*transfer=*/false);
      } else {
        BecomeLeader();
      }
      break;
  }
}

void Core::BecomeLeader() {
  MS_CHECK(role_ == Role::kCandidate && vote_ == options_.id);
  role_ = Role::kLeader;
  votes_.clear();
  SetLeader(options_.id);
  ResetTimers();
  MS_CHECK(progress_.empty());
  SetConfig(config_);
  for (auto& [id, progress] : progress_) {
    progress.recent_active = false;
  }
  // The log may hold an unapplied configuration change from an earlier leader. To be safe, accept
  // no new change until the whole existing log is applied.
  pending_conf_index_ = log_.last_index();
  // Append an empty entry in the new term. A leader can commit entries from earlier terms only by
  // committing an entry of its own term (Raft paper 5.4.2 and 8).
  AppendOwn(std::vector<Entry>(1));
  ScheduleSends(PendingSend::kAlways);
}

void Core::ReportDisconnected(MemberId peer) {
  ReportUnreachable(peer);
  if (role_ != Role::kFollower || peer != leader_) {
    return;
  }
  leader_lost_ = true;
  Voters others = config_.voters.All();
  EraseMember(&others, peer);
  CampaignWithin(1, others);
}

void Core::ShortenElectionTimeout() {
  if (role_ == Role::kFollower && leader_ == kNoMember) {
    CampaignWithin(3, config_.voters.All());
  }
}

// Shortens the election timeout to `ticks` from now, plus two ticks for each rival with a lower ID.
// Staggering the candidates in this way makes split votes rare.
void Core::CampaignWithin(int ticks, const Voters& rivals) {
  const auto rank = std::lower_bound(rivals.begin(), rivals.end(), options_.id) - rivals.begin();
  const int soon = election_elapsed_ + ticks + 2 * static_cast<int>(rank);
  election_timeout_ = std::min(election_timeout_, soon);
}

}  // namespace mainstay::raft
