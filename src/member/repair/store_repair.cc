#include "member/repair/store_repair.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "member/datadir/data_dir.h"

namespace mainstay::server {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::nanoseconds;
using std::chrono::seconds;

constexpr nanoseconds kRequestRetryInterval = seconds(2);
constexpr nanoseconds kCopyAgain = seconds(10);
constexpr nanoseconds kWarnAgain = minutes(1);
constexpr nanoseconds kPauseMin = minutes(1);
constexpr nanoseconds kPauseMax = hours(1);
constexpr uint32_t kStoreMemberField = 1, kStoreIndexField = 2;

}  // namespace

std::string EncodeStoreRequest(const StoreRequest& request) {
  std::string out;
  AppendVarintField(&out, kStoreMemberField, request.member.value());
  AppendVarintField(&out, kStoreIndexField, request.at.value());
  return out;
}

std::optional<StoreRequest> DecodeStoreRequest(std::string_view bytes) {
  StoreRequest out;
  WireReader r(bytes);
  while (r.Next()) {
    if (r.field() == kStoreMemberField) {
      out.member = MemberId(r.varint());
    } else if (r.field() == kStoreIndexField) {
      out.at = Index(r.varint());
    }
  }
  return r.ok() && out.member != MemberId(0) ? std::optional(out) : std::nullopt;
}

StoreRepair::StoreRepair(Params params)
    : p_(std::move(params)),
      faulty_(p_.metrics.AddGauge("mainstay_store_faulty",
                                  "1 while this member rejects client requests because its store "
                                  "is damaged or has diverged and is being replaced, and 0 "
                                  "otherwise.")),
      unreadable_(p_.metrics.AddGauge("mainstay_store_unreadable",
                                      "1 while reads of this member's store keep failing with I/O "
                                      "errors, and 0 otherwise.")),
      replaced_(p_.metrics.AddCounter("mainstay_store_replaced_total",
                                      "Number of times that this member replaced its faulty store "
                                      "with a copy from another member.")),
      comparisons_(p_.metrics.AddCounter("mainstay_state_hash_comparisons_total",
                                         "Number of times that this member compared its state hash "
                                         "with those of the other members.")),
      differences_(p_.metrics.AddCounter(
          "mainstay_state_hash_differences_total",
          "Number of state hash comparisons which found that the members hold different data.")) {
  MutexLock lock(mu_);
  reason_ = p_.fault;
  if (!reason_.empty()) {
    p_.stores.Keep(p_.stores.dir());
    p_.shared.repair.Advance(RepairEvent::kStoreUnreadable);
    p_.shared.repair.Advance(RepairEvent::kLeadershipEnded);
  }
}

std::vector<MemberId> StoreRepair::Others() const {
  std::vector<MemberId> out;
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  for (const auto& [id, member] : view->members) {
    if (id != p_.self) {
      out.push_back(id);
    }
  }
  return out;
}

void StoreRepair::Tick(MonoTime now) {
  if (p_.peers == nullptr) {
    return;
  }
  const bool faulty = !p_.shared.repair.store_ok();
  if (std::exchange(was_faulty_, faulty) && !faulty) {
    replaced_.Add();
    give_up_at_ = kNever;
    next_request_ = MonoTime{0};
    next_helper_.store(0);
    MS_LOG(kInfo, "the faulty store has been replaced; this member serves again")
        .Hex("local-member-id", p_.self.value());
  }
  faulty_.Set(faulty ? 1 : 0);
  if (faulty) {
    HandOverLeadership();
    return RequestReplacementStore(now);
  }
  CopyMembers(now);
  if (const Status status = p_.stores.backend()->failure(); absl::IsDataLoss(status)) {
    return Fence(RepairEvent::kStoreUnreadable, std::string(Message(status)));
  }
  if (!WatchReadErrors(now)) {
    Compare();
  }
}

bool StoreRepair::WatchReadErrors(MonoTime now) {
  const Status error = p_.stores.backend()->read_error();
  unreadable_.Set(error.ok() ? 0 : 1);
  if (error.ok()) {
    if (std::exchange(give_up_at_, kNever) != kNever) {
      MS_LOG(kInfo, "the store can be read again");
    }
    return false;
  }
  if (give_up_at_ == kNever) {
    give_up_at_ = now + kUnreadableMax;
    MS_LOG(kError, "the store cannot be read; requests that need it fail until the errors stop")
        .Str("path", p_.stores.dir())
        .Error(Message(error));
  }
  if (now >= give_up_at_ && !IsResourceShortage(Message(error)) && !comparing_.exchange(true)) {
    give_up_at_ = now + kUnreadableMax;
    // Check whether another member has a readable store that this member could copy. A request for
    // kStateHashPath works as a probe, because a member responds with 200 only if it can read its
    // store.
    QueryMembers(*p_.peers, Others(), {.path = kStateHashPath}, kRequestTimeout,
                 [this, error](const std::vector<MemberResponse>& responses) {
                   GiveUpUnreadableStore(responses, std::string(Message(error)));
                   comparing_.store(false);
                 });
  }
  return true;
}

void StoreRepair::GiveUpUnreadableStore(const std::vector<MemberResponse>& responses,
                                        const std::string& reason) {
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  const auto can_help = [&](const MemberResponse& one) {
    const membership::Member* const member = cluster->Find(one.member);
    return one.result.ok() && one.result->status == kHttpOk && member != nullptr &&
           !member->is_learner;
  };
  if (std::none_of(responses.begin(), responses.end(), can_help) ||
      p_.stores.backend()->read_error().ok()) {
    return;
  }
  const MemberId leader = p_.shared.leadership.leader();
  if (leader == p_.self) {
    // Transfer leadership first. Only a follower may discard its store, so that the leader's store
    // survives even if all members have read errors at once. WatchReadErrors() calls this function
    // again later.
    p_.hand_over([](bool) {});
  } else if (leader != raft::kNoMember) {
    Fence(RepairEvent::kStoreUnreadable, reason);
  }
}

// Saves a copy of the member list outside the store, so that the member can find its peers if the
// store is lost. An outdated copy could point to the wrong peers, so an older list must never
// overwrite a newer one. Therefore only one write runs at a time, and nothing is written while
// startup replays old membership changes.
void StoreRepair::CopyMembers(MonoTime now) {
  if (!p_.ready() || copying_.load() || (copy_failed_.load() && now < next_copy_)) {
    return;
  }
  std::shared_ptr<const membership::View> view = p_.cluster.view();
  if ((view == copied_ && !copy_failed_.load()) || view->members.empty()) {
    return;
  }
  next_copy_ = now + kCopyAgain;
  copying_.store(true);
  const bool taken = p_.pool.TrySubmit([this, view] {
    const Status status = WriteMembersCopy(p_.files, p_.member_dir, *view);
    if (!status.ok()) {
      MS_LOG(kWarn, "failed to save a copy of the member list").Error(Message(status));
    }
    copy_failed_.store(!status.ok());
    copying_.store(false);
  });
  if (taken) {
    copied_ = std::move(view);
  } else {
    copying_.store(false);
  }
}

// ---- Comparing state hashes

void StoreRepair::Compare() {
  const std::vector<MemberId> others = Others();
  if (p_.shared.applied_index.load() == agreed_at_.load() || others.empty() ||
      comparing_.exchange(true)) {
    return;
  }
  QueryMembers(*p_.peers, others, {.path = kStateHashPath}, kRequestTimeout,
               [this](const std::vector<MemberResponse>& responses) {
                 Judge(responses);
                 comparing_.store(false);
               });
}

void StoreRepair::Judge(const std::vector<MemberResponse>& responses) {
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  std::vector<HashReport> reports;
  const auto add = [&](MemberId id, HashSummary summary) {
    if (const membership::Member* member = cluster->Find(id); member != nullptr) {
      reports.push_back({id, !member->is_learner, std::move(summary)});
    }
  };
  bool all_heard = true;
  for (const MemberResponse& one : responses) {
    const int status = one.result.ok() ? one.result->status : 0;
    std::optional<HashSummary> summary =
        status == kHttpOk ? DecodeHashSummary(one.result->body) : std::nullopt;
    // Count a 404 as a valid response. It comes from an etcd member, which does not compute these
    // hashes. Waiting for that member's hash would repeat the comparison forever.
    all_heard = all_heard && (summary || status == kHttpNotFound);
    if (summary) {
      add(one.member, *std::move(summary));
    }
  }
  add(p_.self, p_.summary());
  if (!p_.shared.repair.store_ok() || reports.empty() || reports.back().member != p_.self) {
    // Skip the comparison. Either the store is already known to be faulty, or this member is not in
    // the member list yet.
    return;
  }
  comparisons_.Add(reports.size() > 1 ? 1 : 0);
  const size_t quorum = cluster->Voters().size() / 2 + 1;
  if (const auto revision = OutvotedAtCompaction(
          reports.back().summary, std::span(reports).first(reports.size() - 1), quorum)) {
    differences_.Add();
    return Fence(RepairEvent::kStoreDiverged,
                 fmt::format("{}history than the majority's at revision {}", kDivergedFaultPrefix,
                             *revision));
  }
  const HashVerdict verdict = CompareStateHashes(reports, quorum);
  if (verdict.kind == HashVerdict::Kind::kSame) {
    undecided_.store(0);
    const Index newest = reports.back().summary.samples.back().index;
    const bool level = std::all_of(reports.begin(), reports.end(), [&](const HashReport& report) {
      const HashSamples& samples = report.summary.samples;
      return !samples.empty() && samples.back().index == newest;
    });
    if (all_heard && level) {
      agreed_at_.store(newest.value());
    }
    return;
  }
  differences_.Add();
  Decide(verdict, *cluster);
}

void StoreRepair::Decide(const HashVerdict& verdict, const membership::View& cluster) {
  const std::string where = "entries after index " + std::to_string(verdict.after.value()) +
                            " up to " + std::to_string(verdict.to.value());
  if (verdict.kind == HashVerdict::Kind::kFound) {
    undecided_.store(0);
    for (const MemberId id : verdict.wrong) {
      MS_LOG(kError, "the state of a member differs from that of the majority")
          .Hex("corrupted-member-id", id.value())
          .Str("since", where);
    }
    if (std::find(verdict.wrong.begin(), verdict.wrong.end(), p_.self) != verdict.wrong.end()) {
      Fence(RepairEvent::kStoreDiverged,
            fmt::format("{}state than the majority's since {}", kDivergedFaultPrefix, where));
    }
    return;
  }
  MS_LOG(kError, "members hold different states, and there is no majority that agrees")
      .Unsigned("members", cluster.members.size())
      .Str("since", where);
  if (undecided_.fetch_add(1) + 1 >= kUndecidedMax && p_.shared.leadership.leads() &&
      !p_.alarm_raised()) {
    undecided_.store(0);
    p_.raise_alarm(MemberId(0));
  }
}

// ---- Fencing a faulty store

void StoreRepair::Fence(RepairEvent fault, const std::string& reason) {
  if (Others().empty()) {
    p_.shared.fatal.Raise(DataLoss(reason +
                                   "; no other member has the data: restore a snapshot into "
                                   "a new --data-dir"));
    return;
  }
  {
    MutexLock lock(mu_);
    reason_ = reason;
  }
  if (!p_.shared.repair.Advance(fault)) {
    return;
  }
  marked_.store(false);
  MS_LOG(kError, "the store is faulty: this member rejects clients until the store is replaced")
      .Hex("local-member-id", p_.self.value())
      .Str("path", p_.stores.dir())
      .Error(reason);
  hand_overs_.store(0);
  MarkOnDisk();
  HandOverLeadership();
}

// Gives up leadership, because a member must stop applying entries while its faulty store is
// replaced. If the store has diverged, the leader first tries to transfer leadership, which avoids
// an election timeout. If the store is unreadable, the leader steps down immediately.
void StoreRepair::HandOverLeadership() {
  if (p_.shared.repair.store() != StorePhase::kFenced || handing_over_.load()) {
    return;
  }
  const bool may_go_on =
      p_.shared.repair.store_diverged() && hand_overs_.fetch_add(1) < kHandOversMax;
  if (!p_.shared.leadership.leads() || !may_go_on) {
    return StopLeading();
  }
  handing_over_.store(true);
  p_.hand_over([this](bool handed_over) {
    handing_over_.store(false);
    if (handed_over) {
      StopLeading();
    }
  });
}

void StoreRepair::StopLeading() {
  p_.shared.repair.Advance(RepairEvent::kLeadershipEnded);
  p_.shared.raft.Wake();
  p_.shared.apply.Wake();
}

void StoreRepair::MarkOnDisk() {
  const std::string dir = p_.stores.dir();
  std::string reason;
  {
    MutexLock lock(mu_);
    reason = reason_;
  }
  p_.stores.Keep(dir);
  const bool taken = p_.pool.TrySubmit([this, dir, reason] {
    const Status status = MarkStoreFaulty(p_.files, p_.member_dir, dir, reason);
    if (!status.ok()) {
      MS_LOG(kWarn, "failed to mark the faulty store").Str("path", dir).Error(Message(status));
    }
    marked_.store(status.ok());
  });
  if (!taken) {
    MS_LOG(kWarn, "the worker pool is full; the faulty store will be marked later")
        .Str("path", dir);
  }
}

void StoreRepair::OnFatalStoreError(const Status& status) {
  // If the error suggests damage, write a marker file that makes the next startup verify all of the
  // store's files. A normal startup reads only part of the store and could miss a bad sector. The
  // member would then fail at the same Raft entry after every restart.
  const bool store_is_suspect =
      absl::IsDataLoss(status) || (IsRestartNeeded(status) && !IsResourceShortage(Message(status)));
  // Write no marker file if the store has diverged from the other members, because a marker for the
  // divergence already exists. Overwriting that marker would make the next startup merely verify
  // the files. A diverged store would pass that check and be used again.
  if (p_.peers == nullptr || !store_is_suspect || Others().empty() ||
      p_.shared.repair.store_diverged()) {
    return;
  }
  if (const Status marked =
          MarkStoreFaulty(p_.files, p_.member_dir, p_.stores.dir(), Message(status));
      !marked.ok()) {
    MS_LOG(kWarn, "failed to mark the faulty store").Error(Message(marked));
  }
}

// ---- Replacing a faulty store

void StoreRepair::RequestReplacementStore(MonoTime now) {
  if (p_.shared.repair.store() != StorePhase::kParked || p_.receiving()) {
    return;
  }
  // Write the marker file that names this store as faulty, unless that was already done. The marker
  // is still missing if the store failed to open at startup. Wait until there is a leader, because
  // the store cannot be replaced without one.
  if (!marked_.load() && p_.shared.leadership.has_leader()) {
    MarkOnDisk();
  }
  if (next_request_ == MonoTime{0}) {
    const bool again = fenced_at_ != kNever && now - fenced_at_ < kPauseMax;
    pause_ = again ? std::clamp(2 * pause_, kPauseMin, kPauseMax) : nanoseconds(0);
    fenced_at_ = now;
    next_request_ = now + pause_;
  }
  if (now < next_request_) {
    return;
  }
  next_request_ = now + kRequestRetryInterval;
  std::vector<MemberId> helpers = Others();
  if (!p_.shared.leadership.has_leader() || helpers.empty()) {
    if (now >= next_warning_) {
      next_warning_ = now + kWarnAgain;
      MS_LOG(kWarn,
             "there is no leader from which to request a new store; if the stores of all members "
             "are faulty, restore a snapshot");
    }
    return;  // Try again after kRequestRetryInterval.
  }
  // Rotate `helpers`, the peers to request a store from, so that the leader comes first. If the
  // leader is not among them, keep the order.
  const auto leader = std::find(helpers.begin(), helpers.end(), p_.shared.leadership.leader());
  std::rotate(helpers.begin(), leader == helpers.end() ? helpers.begin() : leader, helpers.end());
  const MemberId helper = helpers[next_helper_.load() % helpers.size()];
  transport::Call call{.method = "POST", .path = kStorePath};
  call.content_type = "application/protobuf";
  call.body = EncodeStoreRequest({p_.self, Index(p_.shared.applied_index.load())});
  p_.peers->SendCall(helper, std::move(call), kRequestTimeout,
                     [this, helper](const StatusOr<transport::CallResponse>& result) {
                       OnStoreResponse(helper, result);
                     });
}

void StoreRepair::OnStoreResponse(MemberId from, const StatusOr<transport::CallResponse>& result) {
  if (result.ok() && result->status == kHttpAccepted) {
    return;
  }
  next_helper_.fetch_add(1);
  MS_LOG(kWarn, "a member could not provide a copy of its store; trying another member")
      .Hex("remote-peer-id", from.value())
      .Error(result.ok() ? "status " + std::to_string(result->status) + ": " + result->body
                         : std::string(Message(result.status())));
}

}  // namespace mainstay::server
