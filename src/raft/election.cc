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
  // The driver gives a `campaign_delay_` to a member that would make a poor leader, for example one
  // that is unfit or has just handed over (member/control/placement.cc). If it won, a second leader
  // change would follow. The delay only lets other members go first. Once this member campaigns,
  // they have had their turn.
  const int delay = role_ == Role::kFollower ? campaign_delay_ : 0;
  // Cap the counter at the longest possible timeout, so that it cannot overflow.
  election_elapsed_ = std::min(election_elapsed_ + 1, 2 * options_.election_ticks + delay);
  if (!Promotable()) {
    return;
  }
  if (election_elapsed_ >= election_timeout_ + delay) {
    election_elapsed_ = 0;
    Campaign();
  } else if (role_ != Role::kFollower && election_elapsed_ % RetryTicks() == 0) {
    // A lost request or response would otherwise cost a whole election timeout.
    RequestVotes();
  }
}

// Returns true if this member may campaign. A member that could not do a leader's work must leave
// the term to another one. Until a received snapshot is durable, the member's log claims entries
// that a crash would lose. With a stalled disk, it could not sync its term or its entries. Without
// `may_lead_`, its store may be corrupt, so it could neither serve clients nor send snapshots. A
// recovering member may have voted in the next term already, and may lack entries that it has
// acknowledged.
bool Core::Promotable() const {
  const bool snapshot_pending = snapshot_ || snapshot_seq_ != 0;
  const bool storage_is_ready = !snapshot_pending && !DiskStalled() && may_lead_;
  return IsVoter(options_.id) && storage_is_ready &&
         OwnDirectory().standing != Standing::kRecovering;  // I3 in places.cc
}

void Core::Campaign() {
  StartCampaign(/*transfer=*/false);
}

void Core::StartCampaign(bool transfer) {
  // Do not campaign while a committed configuration change is unapplied. This member would count
  // votes among an outdated set of voters. A majority of that set need not overlap a majority of
  // the current set, so two leaders could be elected.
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
    // This member is campaigning because its connection to the leader broke. The other members may
    // not have noticed the leader's failure yet, and would then ignore this pre-vote. Shorten the
    // election timeout, so that the pre-vote is retried soon. Two ticks for each voter give all
    // others their turn first (see CampaignWithin()).
    const auto soon = static_cast<int>(2 * config_.voters.size());
    election_timeout_ = std::min(election_timeout_, soon);
  }
  votes_.clear();
  campaign_is_transfer_ = transfer;
  RequestVotes();
  if (pre_vote) {
    votes_[options_.id] = true;
    TallyVotes();
  } else {
    // The member's own vote counts only once it is durable, like any other.
    SendAfterPersist(Make(MessageType::kVoteResp, options_.id));
  }
}

// Sends the request of the current campaign to each voter that has not responded.
void Core::RequestVotes() {
  const bool pre_vote = role_ == Role::kPreCandidate;
  const EntryId last = log_.last_id();
  for (MemberId id : config_.voters) {
    if (id == options_.id || votes_.contains(id)) {
      continue;
    }
    Message request = Make(pre_vote ? MessageType::kPreVote : MessageType::kVote, id);
    request.term = pre_vote ? term_.Next() : term_;
    request.index = last.index;
    request.log_term = last.term;
    // Name the directory that holds the voter's place. If the voter runs on another directory, it
    // learns that its votes no longer count (see ShowsLostPlace()).
    request.to_directory = RecordedPlace(id).value_or(Place()).directory;
    if (campaign_is_transfer_) {
      request.context = Buffer::Static(kCampaignTransfer);
    }
    // Send a vote request only after the new term and this member's own vote are durable. Otherwise
    // this member could win, crash, forget the term, and win the same term again. Two different
    // entries could then get the same index and term, which violates Raft's Log Matching property.
    // A pre-vote request waits too, so that a crash cannot take this member back to an earlier term
    // while grants are in flight. That is only a precaution, because a pre-vote is not binding.
    SendAfterPersist(std::move(request));
  }
}

// Handles the vote request of another candidate of the same term. If the remaining voters are down,
// neither candidate can win. The one with the better log, or else the lower ID, tries again soon:
// the other can vote for it, and if both tried, they would split the vote again. The wait lets the
// current election finish first. It includes `campaign_delay_`, which TickFollower() adds only for
// a follower.
void Core::ResolveSplitVote(const Message& rival) {
  const EntryId theirs{rival.log_term, rival.index};
  if (theirs == log_.last_id() ? options_.id < rival.from : !log_.IsUpToDate(theirs)) {
    CampaignWithin(RetryTicks() + campaign_delay_, {});
  }
}

void Core::HandleVoteRequest(const Message& message) {
  if (ShowsLostPlace(message)) {
    // Another directory has acknowledged entries for this member. It stops, and recovers later.
    conflict_ = Conflict::kLogIsOlder;
    return;
  }
  const bool pre_vote = message.type == MessageType::kPreVote;
  // A member votes for at most one candidate per term (Election Safety, Raft paper 5.2). This limit
  // does not apply to a pre-vote for a later term, because a pre-vote is not binding. A repeated
  // request is granted again, because the first response may have been lost. A term with a known
  // leader is decided, so a vote in it would be useless.
  const bool repeats_vote = vote_ == message.from;
  const bool term_is_open = vote_ == kNoMember && leader_ == kNoMember;
  const bool free_to_vote = repeats_vote || term_is_open || (pre_vote && message.term > term_);
  Message response =
      Make(pre_vote ? MessageType::kPreVoteResp : MessageType::kVoteResp, message.from);
  // Bind the vote to the directory whose log it has judged (see HandleVoteResponse()).
  response.to_directory = message.directory.id;
  // Vote only for a candidate whose log is at least as up to date as this member's log. Every
  // committed entry is stored on a majority, so this rule ensures that the winner has all committed
  // entries (Leader Completeness, Raft paper 5.4.1).
  bool up_to_date = log_.IsUpToDate({message.log_term, message.index});
  MS_PLANT(kIgnoreUpToDate, up_to_date = true);
  // MayVoteFor() (places.cc) keeps a directory that has forgotten its votes from deciding an
  // election, which could give a term two leaders. It refuses a candidate that lacks its place,
  // because a candidate always counts its own vote. A recovering member also refuses an etcd
  // candidate, which knows no places and would count the vote.
  if (!free_to_vote || !up_to_date || !MayVoteFor(message)) {
    // A rejection promises nothing, so it need not wait for the WAL.
    response.reject = true;
    Send(std::move(response));
    if (role_ == Role::kFollower && free_to_vote) {
      // This member has just rejected the candidate, probably because the candidate's log is older
      // than its own. This member is then more likely to win an election, so campaign soon instead
      // of waiting for the full election timeout. A member that is not free to vote has a leader or
      // has voted, and leaves that election alone. Neither the rejected candidate nor the silent
      // leader is likely to win, so this member does not wait for their turns.
      Voters rivals = config_.voters;
      EraseMember(&rivals, message.from);
      EraseMember(&rivals, leader_);
      CampaignWithin(1, rivals);
    } else if (role_ == Role::kCandidate && !pre_vote && options_.pre_vote) {
      // The early retry is harmless only as a pre-vote. A real vote would depose the other
      // candidate if that has won after all. A pre-vote request from another member shows no split,
      // because it takes no votes away.
      ResolveSplitVote(message);
    }
    return;
  }
  // Grant the vote with the request's term instead of this member's term. The two terms can differ
  // in a pre-vote, and the candidate counts only grants for the term that it requested.
  response.term = message.term;
  if (!pre_vote) {
    // A candidate that hears no responses must not hold this member back by repeating its request.
    if (std::exchange(vote_, message.from) != message.from) {
      election_elapsed_ = 0;
    }
  }
  SendAfterPersist(std::move(response));
}

void Core::HandleVoteResponse(const Message& message) {
  const bool pre_vote = message.type == MessageType::kPreVoteResp;
  if (!pre_vote && message.type != MessageType::kVoteResp) {
    return;
  }
  // A late pre-vote must not count as a vote. It is not binding, so a term could get two leaders.
  if (role_ != (pre_vote ? Role::kPreCandidate : Role::kCandidate)) {
    return;
  }
  // Ignore a granted pre-vote unless it is for the next term. A grant for any other term is a late
  // response to an earlier campaign.
  if (pre_vote && !message.reject && message.term != term_.Next()) {
    return;
  }
  // A late vote for a lost directory of this member was granted to that directory's log, which may
  // have had entries that this one lacks. An etcd voter names no directory.
  if (message.to_directory != 0 && message.to_directory != options_.directory) {
    return;
  }
  // A displaced directory may have forgotten a vote in this term (I1 in places.cc). This member's
  // own directory was checked by Promotable().
  if (message.from == options_.id || Counts(message.from, message.directory)) {
    votes_.emplace(message.from, !message.reject);
    TallyVotes();
  }
}

void Core::TallyVotes() {
  switch (MajorityVote(config_.voters, votes_)) {
    case VoteResult::kPending:
      break;
    case VoteResult::kLost:
      // Stop repeating the requests, and wait a new random timeout, so that another member can win.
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
  MS_CHECK(!recovering_);  // I3 in places.cc
  role_ = Role::kLeader;
  votes_.clear();
  SetLeader(options_.id);
  ResetTimers();
  MS_CHECK(progress_.empty());
  SetConfig(config_);
  // No follower has responded to this leader yet, so none may pass the first quorum check for free.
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
  // The leader's process is probably gone, so waiting for the election timeout would only prolong
  // the outage. `leader_lost_` stops this member from ignoring vote requests for that leader's sake
  // (see InLease()). If the leader is alive, it will probe with an append message. Clearing
  // `acknowledged_` ensures a response, which HandleAppend() omits if it would repeat the last one.
  leader_lost_ = true;
  acknowledged_ = {};
  Voters others = config_.voters;
  EraseMember(&others, peer);
  CampaignWithin(1, others);
}

// The driver calls this after startup, once a majority is connected and if it has not seen a leader
// yet. A cluster that starts as a whole would otherwise be without a leader for a full election
// timeout.
void Core::ShortenElectionTimeout() {
  if (role_ == Role::kFollower && leader_ == kNoMember) {
    // Three ticks leave time for an existing leader's heartbeat, which restores the normal timeout.
    CampaignWithin(3, config_.voters);
  }
}

// Shortens the election timeout so that this member campaigns within `ticks` ticks. `rivals` are
// the voters that may do the same now, sorted by ID. To avoid split votes, the member waits two
// more ticks for each member of `rivals` that has a lower ID. The ticks of two members are not
// aligned, so a difference of one tick could be no time at all.
void Core::CampaignWithin(int ticks, const Voters& rivals) {
  const auto rank = std::lower_bound(rivals.begin(), rivals.end(), options_.id) - rivals.begin();
  const int soon = election_elapsed_ + ticks + 2 * static_cast<int>(rank);
  election_timeout_ = std::min(election_timeout_, soon);
}

}  // namespace mainstay::raft
