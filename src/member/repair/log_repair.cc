#include "member/repair/log_repair.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "member/datadir/data_dir.h"
#include "store/membership/member.h"

namespace mainstay::server {
namespace {

constexpr std::chrono::seconds kMembersTimeout{2};
constexpr std::chrono::seconds kLogWarningInterval{10};

}  // namespace

LogRepair::LogRepair(Params params)
    : p_(std::move(params)),
      incomplete_(
          p_.metrics.AddGauge("mainstay_log_incomplete",
                              "1 while this member does not vote because its Raft log lacks "
                              "entries that it had acknowledged, and 0 otherwise.")) {
  if (!p_.fault.empty()) {
    Begin(p_.fault);
  }
}

void LogRepair::Begin(const std::string& fault) {
  MS_LOG(kError, "the Raft log is incomplete: this member does not vote until it has caught up")
      .Hex("local-member-id", p_.self.value())
      .Error(fault);
  incomplete_.Set(1);
  p_.shared.repair.Advance(RepairEvent::kLogLost);
}

void LogRepair::Tick(MonoTime now) {
  if (p_.shared.repair.log() == LogPhase::kMissing && !p_.shared.leadership.has_leader() &&
      now >= next_warning_) {
    next_warning_ = now + kLogWarningInterval;
    MS_LOG(kWarn, "waiting for the other members to elect a leader without this one")
        .Str("if-they-cannot",
             "run `mainstayutl log repair`, then start with --force-vote; acknowledged writes may "
             "be lost");
  }
  if (unmarking_.load() || p_.shared.repair.log() != LogPhase::kCaughtUp) {
    return;
  }
  unmarking_.store(true);
  const bool taken = p_.pool.TrySubmit([this] {
    // Without the marker, the member may vote after a restart, so its log must have caught up.
    MS_CHECK(p_.shared.repair.log() == LogPhase::kCaughtUp);
    if (const Status status = MarkLogComplete(p_.files, p_.member_dir); status.ok()) {
      MS_LOG(kInfo, "the Raft log is complete again; this member can vote");
      incomplete_.Set(0);
      p_.shared.repair.Advance(RepairEvent::kLogMarkerRemoved);
    } else {
      MS_LOG(kWarn, "failed to mark the Raft log as complete; trying again").Error(Message(status));
    }
    unmarking_.store(false);
  });
  if (!taken) {
    unmarking_.store(false);
  }
}

bool LogRepair::Admit(const raft::Message& message) {
  using enum raft::MessageType;
  if ((message.type != kVote && message.type != kPreVote) || message.log_term <= kBootstrapTerm ||
      !looks_new() || p_.force_vote || !p_.fault.empty() || vouching_.contains(message.from)) {
    return true;
  }
  if (!querying_.exchange(true)) {
    p_.peers->SendCall(
        message.from, {.path = "/members"}, kMembersTimeout,
        [this, from = message.from](const StatusOr<transport::CallResponse>& result) {
          OnMembers(from, result);
        });
  }
  return false;
}

// Learns from an election candidate's member list whether this member is new or has lost its data.
// If the list has client URLs for this member, this member ran before and has lost its data. If the
// response is unusable, the candidate's next vote request triggers another query.
void LogRepair::OnMembers(MemberId candidate, const StatusOr<transport::CallResponse>& result) {
  const auto members =
      membership::MembersFromJson(result.ok() && result->status == kHttpOk ? result->body : "");
  if (!members.ok() || !looks_new()) {
    return querying_.store(false);
  }
  if (std::none_of(members->begin(), members->end(), [this](const membership::Member& member) {
        return member.id == p_.self && !member.client_urls.empty();
      })) {
    vouching_.insert(candidate);
    return querying_.store(false);
  }
  // The candidate's member list has client URLs for this member, so this member ran before and has
  // lost its data. Mark the Raft log as incomplete, which keeps this member from voting until it
  // has caught up. No other candidate needs to be queried, so `querying_` stays true unless the
  // pool rejects the job.
  querying_.store(p_.pool.TrySubmit([this] {
    const std::string fault = "the member has served before, but its data directory was emptied";
    if (const Status status = MarkLogIncomplete(p_.files, p_.member_dir, fault); !status.ok()) {
      return p_.shared.fatal.Raise(status);
    }
    Begin(fault);
  }));
}

Status LogRepair::OnConflict(raft::Conflict conflict) {
  const std::string replace = fmt::format(
      "replace the member: `mainstayctl member remove {:x}`, `mainstayctl member add`, then start "
      "it "
      "with an empty --data-dir and --initial-cluster-state existing",
      p_.self.value());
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
        p_.member_dir, replace));
  }
  const std::string fault = fmt::format(
      "{}: this directory is older than what the member has acknowledged", p_.member_dir);
  // Record on disk that the Raft log is incomplete before the member exits. A supervisor will
  // probably restart the member. The restarted member must not vote, because it could help to elect
  // a leader that lacks the lost entries.
  const Status marked = MarkLogIncomplete(p_.files, p_.member_dir, fault);
  return DataLoss(fmt::format(
      "{}; put the right one back, or {}. {}", fault, replace,
      marked.ok() ? "If restarted unchanged, the member fetches the missing entries before it votes"
                  : "Do not restart it with this directory: " + std::string(Message(marked))));
}

}  // namespace mainstay::server
