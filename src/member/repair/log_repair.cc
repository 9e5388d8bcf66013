#include "member/repair/log_repair.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/log.h"
#include "member/datadir/data_dir.h"
#include "store/membership/member.h"

namespace mainstay::member {
namespace {

constexpr std::chrono::seconds kMembersTimeout{2};
constexpr char kEmptiedFault[] = "the member has served before, but its data directory was emptied";

}  // namespace

LogRepair::LogRepair(const Context& context, const Status& fault, const raft::InitialState& log)
    : c_(context),
      last_term_(log.entries.empty() ? log.compacted.term : log.entries.back().term),
      incomplete_at_start_(!fault.ok()),
      incomplete_(
          c_.metrics.AddGauge("mainstay_log_incomplete",
                              "1 while this member does not vote because its Raft log lacks "
                              "entries that it had acknowledged, and 0 otherwise.")) {
  if (!fault.ok()) {
    Begin(std::string(Message(fault)));
  }
}

void LogRepair::Begin(const std::string& fault) {
  MS_LOG(kError, "the Raft log is incomplete: this member does not vote until it has caught up")
      .Hex("local-member-id", c_.self.value())
      .Error(fault);
  incomplete_.Set(1);
  c_.shared.repair.Advance(RepairEvent::kLogLost);
}

void LogRepair::Tick(MonoTime now) {
  if (c_.shared.repair.log() == LogPhase::kMissing && !c_.shared.leadership.has_leader() &&
      warnings_.Allow(now)) {
    MS_LOG(kWarn, "waiting for the other members to elect a leader without this one")
        .Str("if-they-cannot",
             "run `mainstayutl log repair`, then start with --force-vote; acknowledged writes may "
             "be lost");
  }
  if (c_.shared.repair.log() == LogPhase::kCaughtUp && !unmarking_.running()) {
    unmarking_ = RemoveMarker();
  }
}

Round LogRepair::RemoveMarker() {
  Pending removed = c_.RunOnPool([this] {
    // Without the marker, the member may vote after a restart, so its log must have caught up.
    MS_CHECK(c_.shared.repair.log() == LogPhase::kCaughtUp);
    return MarkLogComplete(c_.files, c_.member_dir);
  });
  const Status status = co_await removed;
  if (!status.ok()) {
    MS_LOG(kWarn, "failed to mark the Raft log as complete; trying again").Error(Message(status));
    co_return;
  }
  MS_LOG(kInfo, "the Raft log is complete again; this member can vote");
  incomplete_.Set(0);
  c_.shared.repair.Advance(RepairEvent::kLogMarkerRemoved);
}

bool LogRepair::Admit(const raft::Message& message) {
  using enum raft::MessageType;
  if ((message.type != kVote && message.type != kPreVote) || message.log_term <= kBootstrapTerm ||
      !looks_new() || c_.options.force_vote || incomplete_at_start_) {
    return true;
  }
  MutexLock lock(mu_);
  if (vouching_.contains(message.from)) {
    return true;
  }
  if (inquiry_ == Inquiry::kIdle) {
    inquiry_.Move({Inquiry::kIdle}, Inquiry::kAsking);
    c_.mailbox.Post([this, candidate = message.from] { asking_ = AskCandidate(candidate); });
  }
  return false;
}

void LogRepair::EndInquiry(Inquiry outcome) {
  MutexLock lock(mu_);
  inquiry_.Move({Inquiry::kAsking}, outcome);
}

// Learns from an election candidate's member list whether this member is new or has lost its data.
// If the list has client URLs for this member, this member ran before and has lost its data. If the
// response is unusable, the candidate's next vote request triggers another query.
Round LogRepair::AskCandidate(MemberId candidate) {
  Pending asked = c_.Ask({candidate}, CallOf(transport::kMembersRoute), kMembersTimeout);
  const MemberResponses responses = co_await asked;
  const auto members = membership::MembersFromJson(responses.front().body());
  if (!members.ok() || !looks_new()) {
    co_return EndInquiry(Inquiry::kIdle);
  }
  if (std::ranges::none_of(*members, [this](const membership::Member& member) {
        return member.id == c_.self && !member.client_urls.empty();
      })) {
    MutexLock lock(mu_);
    vouching_.insert(candidate);
    co_return inquiry_.Move({Inquiry::kAsking}, Inquiry::kIdle);
  }
  // The marker keeps this member from voting until it has caught up, even after a restart.
  Pending marked =
      c_.RunOnPool([this] { return MarkLogIncomplete(c_.files, c_.member_dir, kEmptiedFault); });
  const Status status = co_await marked;
  if (absl::IsCancelled(status)) {
    co_return EndInquiry(Inquiry::kIdle);
  }
  EndInquiry(Inquiry::kEmptied);
  if (!status.ok()) {
    co_return c_.shared.fatal.Raise(status);
  }
  Begin(kEmptiedFault);
}

Status LogRepair::OnConflict(raft::Conflict conflict) {
  const std::string replace = fmt::format(
      "replace the member: start it with an empty --data-dir, --join and --replace {:x}",
      c_.self.value());
  if (conflict == raft::Conflict::kTwoLeaders) {
    return DataLoss(
        "another member leads the same term as this one: a data directory was copied or rolled "
        "back. Compare `mainstayctl endpoint hashkv --cluster`; if this member differs, " +
        replace);
  }
  if (conflict == raft::Conflict::kHistoryDiffers) {
    return DataLoss(fmt::format(
        "{} holds committed writes that the leader lacks: a majority of the members has lost data. "
        "This directory is left as it is. To keep its writes, stop the others and start this "
        "member "
        "with --force-new-cluster; to give them up, {}",
        c_.member_dir, replace));
  }
  const std::string fault = fmt::format(
      "{}: this directory is older than what the member has acknowledged", c_.member_dir);
  // Record on disk that the Raft log is incomplete before the member exits. A supervisor will
  // probably restart the member. The restarted member must not vote, because it could help to elect
  // a leader that lacks the lost entries.
  const Status marked = MarkLogIncomplete(c_.files, c_.member_dir, fault);
  return DataLoss(fmt::format(
      "{}; put the right one back, or {}. {}", fault, replace,
      marked.ok() ? "If restarted unchanged, the member fetches the missing entries before it votes"
                  : "Do not restart it with this directory: " + std::string(Message(marked))));
}

}  // namespace mainstay::member
