// store_repair.h has the idea and the invariants. Read this file from Tick().

#include "member/repair/store_repair.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/http_status.h"
#include "base/common/log.h"
#include "base/common/text.h"
#include "base/env/disk_errors.h"
#include "member/datadir/data_dir.h"
#include "proto/mainstay/peer.pb.h"

namespace mainstay::member {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::nanoseconds;
using std::chrono::seconds;

constexpr nanoseconds kRequestRetryInterval = seconds(2);
constexpr nanoseconds kCopyAgain = seconds(10);
// The bounds of the pause before a store is replaced again.
constexpr nanoseconds kPauseMin = minutes(1);
constexpr nanoseconds kPauseMax = hours(1);
// A snapshot must leave this many disk units free anyway. Giving up a smaller store gains little.
// So does giving up any store on a disk with less free space, because a snapshot of its size would
// not fit.
constexpr int64_t kBlockingStoreUnitsMin = 32;

StoreFault DamageFrom(const Status& error) {
  return {StoreFault::Kind::kDamaged, std::string(Message(error))};
}

}  // namespace

StoreRepair::StoreRepair(const Context& context,
                         RepairHost& host,
                         StoreRegistry& stores,
                         const BootResult& boot)
    : c_(context),
      host_(host),
      stores_(stores),
      reset_store_(boot.reset_store),
      replacements_(kPauseMin, kPauseMax, Backoff::FirstRetry::kAtOnce),
      faulty_(c_.metrics.AddGauge("mainstay_store_faulty",
                                  "1 while this member rejects client requests because its store "
                                  "is damaged or has diverged and is being replaced, and 0 "
                                  "otherwise.")),
      unreadable_(c_.metrics.AddGauge("mainstay_store_unreadable",
                                      "1 while reads of this member's store keep failing with I/O "
                                      "errors, and 0 otherwise.")),
      replaced_(c_.metrics.AddCounter("mainstay_store_replaced_total",
                                      "Number of times that this member replaced its faulty store "
                                      "with a copy from another member.")),
      comparisons_(c_.metrics.AddCounter("mainstay_state_hash_comparisons_total",
                                         "Number of times that this member compared its state hash "
                                         "with those of the other members.")),
      differences_(c_.metrics.AddCounter(
          "mainstay_state_hash_differences_total",
          "Number of state hash comparisons which found that the members hold different data.")) {
  if (!boot.store_fault.ok()) {
    fault_ = {boot.dir.fault_kind, std::string(Message(boot.store_fault))};
    state_.Move({State::kHealthy}, State::kFenced);
    faulty_dir_ = stores_.dir();
    stores_.Keep(faulty_dir_);
    // The member has not begun to run, so it has no leadership to give up.
    c_.shared.repair.Advance(RepairEvent::kStoreUnreadable);
    c_.shared.repair.Advance(RepairEvent::kLeadershipEnded);
  }
}

void StoreRepair::NoticeReplacement() {
  if (IsReplacing() && c_.shared.repair.store_ok()) {
    state_.Move({State::kFenced, State::kRequesting}, State::kHealthy);
    replaced_.Add();
    MS_LOG(kInfo, "the faulty store has been replaced; this member serves again")
        .Hex("local-member-id", c_.self.value());
  }
}

void StoreRepair::Tick(MonoTime now) {
  NoticeReplacement();
  faulty_.Set(IsReplacing() ? 1 : 0);
  if (IsReplacing()) {
    return ContinueReplacement(now);
  }
  if (!copy_.running()) {
    copy_ = CopyMembers(now);
  }
  if (const Status status = stores_.backend()->failure(); absl::IsDataLoss(status)) {
    return Fence(DamageFrom(status));
  }
  if (BlocksSnapshot()) {
    return Fence(
        {.detail = "the store is outdated, and the leader's snapshot does not fit beside it"});
  }
  if (!WatchReadErrors(now) && !comparison_.running()) {
    comparison_ = Compare();
  }
}

// Returns true if the store must make room for a snapshot. Suppose that B has been down for so long
// that it needs a snapshot, and that its disk cannot hold two stores. Every snapshot then fails
// (DiskState::oversized_snapshot), and B stays behind forever.
//
// No committed data depends on such a store, because a quorum of other members has committed
// entries that this member lacks. etcd cannot send a store on request, so the operator decides in a
// mixed cluster.
bool StoreRepair::BlocksSnapshot() {
  DiskState& disk = c_.shared.disk;
  const int64_t bytes_min = kBlockingStoreUnitsMin * c_.options.disk_unit();
  const int64_t free = disk.free_before_snapshot.exchange(0);
  return c_.shared.commit_index.load() < disk.oversized_snapshot.load() &&
         c_.shared.leadership.has_leader() && c_.EtcdMembers().empty() && free > bytes_min &&
         std::cmp_greater(stores_.backend()->FilesBytes(), bytes_min);
}

bool StoreRepair::WatchReadErrors(MonoTime now) {
  const Status error = stores_.backend()->read_error();
  unreadable_.Set(error.ok() ? 0 : 1);
  if (error.ok()) {
    if (state_ == State::kReadsFail) {
      state_.Move({State::kReadsFail}, State::kHealthy);
      MS_LOG(kInfo, "the store can be read again");
    }
    return false;
  }
  if (state_ != State::kReadsFail) {
    state_.Move({State::kHealthy}, State::kReadsFail);
    give_up_at_ = now + kUnreadableMax;
    MS_LOG(kError, "the store cannot be read; requests that need it fail until the errors stop")
        .Str("path", stores_.dir())
        .Error(Message(error));
  }
  // A shortage, such as a lack of memory, says nothing about the files. A new store would not help.
  if (now >= give_up_at_ && CauseOf(error) != Cause::kShortage && !comparison_.running()) {
    give_up_at_ = now + kUnreadableMax;
    comparison_ = GiveUpUnreadableStore(error);
  }
  return true;
}

Round StoreRepair::GiveUpUnreadableStore(Status error) {
  // Look for a voter whose store could be copied. A member sends its hashes only if it can read its
  // store.
  Pending asked = c_.Ask(c_.Others(), CallOf(transport::kStateHashRoute), kRequestTimeout);
  const MemberResponses responses = co_await asked;
  const std::shared_ptr<const membership::View> cluster = c_.cluster.view();
  const auto can_help = [&](const MemberResponse& one) {
    return one.ok() && cluster->IsVoter(one.member);
  };
  if (std::ranges::none_of(responses, can_help) || stores_.backend()->read_error().ok()) {
    co_return;
  }
  const MemberId leader = c_.shared.leadership.leader();
  if (leader == c_.self) {
    // I3. Suppose that the storage network of A, B and C stalls, and that all three give up their
    // stores. No store would be left to copy, although all files are intact. So only a follower of
    // a known leader may discard its store. WatchReadErrors() calls this function again later.
    host_.HandOver([](bool) {});
  } else if (leader != raft::kNoMember) {
    Fence(DamageFrom(error));
  }
}

// Saves a copy of the member list outside the store, so that the member can find its peers if the
// store is lost. An outdated copy could point to the wrong peers, so an older list must never
// overwrite a newer one. Therefore only one write runs at a time, and nothing is written while
// startup replays old membership changes.
Round StoreRepair::CopyMembers(MonoTime now) {
  if (!host_.IsReady() || now < next_copy_) {
    co_return;
  }
  const std::shared_ptr<const membership::View> view = c_.cluster.view();
  if (view == copied_ || view->members.empty()) {
    co_return;
  }
  Pending written =
      c_.RunOnPool([this, view] { return WriteMembersCopy(c_.files, c_.member_dir, *view); });
  const Status status = co_await written;
  if (status.ok()) {
    copied_ = view;
  } else if (!absl::IsCancelled(status)) {
    MS_LOG(kWarn, "failed to save a copy of the member list").Error(Message(status));
    next_copy_ = now + kCopyAgain;
  }
}

// ---- Comparing state hashes

Round StoreRepair::Compare() {
  const std::vector<MemberId> others = c_.Others();
  if (c_.shared.applied_index.load() != agreed_at_ && !others.empty()) {
    Pending asked = c_.Ask(others, CallOf(transport::kStateHashRoute), kRequestTimeout);
    Judge(co_await asked);
  }
}

void StoreRepair::Judge(const MemberResponses& responses) {
  const std::shared_ptr<const membership::View> cluster = c_.cluster.view();
  std::vector<HashReport> reports;
  const auto add = [&](MemberId id, HashSummary summary) {
    if (const membership::Member* member = cluster->Find(id); member != nullptr) {
      reports.push_back({id, !member->is_learner, std::move(summary)});
    }
  };
  bool all_heard = true;
  for (const MemberResponse& one : responses) {
    std::optional<HashSummary> summary = one.ok() ? DecodeHashSummary(one.body()) : std::nullopt;
    // An etcd member does not compute these hashes. Waiting for its hash would repeat the
    // comparison forever.
    all_heard = all_heard && (summary || one.support() == Support::kNo);
    if (summary) {
      add(one.member, *std::move(summary));
    }
  }
  add(c_.self, host_.StateHashes());
  if (!c_.shared.repair.store_ok() || reports.empty() || reports.back().member != c_.self) {
    // Skip the comparison. Either the store is already known to be faulty, or this member is not in
    // the member list yet.
    return;
  }
  comparisons_.Add(reports.size() > 1 ? 1 : 0);
  const size_t quorum = cluster->Quorum();
  // The state hash covers only what recent entries have written. A difference in data that no entry
  // touches shows only in the hashes of compactions. The last report is this member's own.
  if (const auto revision = OutvotedAtCompaction(
          reports.back().summary, std::span(reports).first(reports.size() - 1), quorum)) {
    differences_.Add();
    return Diverged(fmt::format("another history than the majority's at revision {}", *revision));
  }
  const HashVerdict verdict = CompareStateHashes(reports, quorum);
  if (verdict.kind == HashVerdict::Kind::kSame) {
    undecided_ = 0;
    // The comparisons pause only once all members have been compared up to the same entry. Suppose
    // that B is one entry behind, and then the cluster becomes idle. If A paused now, it would not
    // compare the result of that entry with B until the next write.
    const Index newest = reports.back().summary.samples.back().index;
    const bool level = std::all_of(reports.begin(), reports.end(), [&](const HashReport& report) {
      const HashSamples& samples = report.summary.samples;
      return !samples.empty() && samples.back().index == newest;
    });
    if (all_heard && level) {
      agreed_at_ = newest.value();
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
    undecided_ = 0;
    for (const MemberId id : verdict.wrong) {
      MS_LOG(kError, "the state of a member differs from that of the majority")
          .Hex("corrupted-member-id", id.value())
          .Str("since", where);
    }
    // Each member fences only itself. The others reach the same verdict in their own comparisons.
    if (std::find(verdict.wrong.begin(), verdict.wrong.end(), c_.self) != verdict.wrong.end()) {
      Diverged(fmt::format("another state than the majority's since {}", where));
    }
    return;
  }
  if (verdict.kind == HashVerdict::Kind::kLearnerDiffers) {
    // The alarm would stop the writes of voters against which there is no evidence.
    undecided_ = 0;
    MS_LOG(kError, "the state of a learner differs, and too few voters report a hash to decide")
        .Str("since", where)
        .Str("advice", "compare `mainstayctl endpoint hashkv --cluster` before you promote it");
    return;
  }
  MS_LOG(kError, "members hold different states, and there is no majority that agrees")
      .Unsigned("members", cluster.members.size())
      .Str("since", where);
  // I1. Nobody knows which store is right, so none is replaced. The alarm stops further writes.
  if (++undecided_ >= kUndecidedMax && c_.shared.leadership.leads() && !host_.HasCorruptAlarm()) {
    undecided_ = 0;
    host_.RaiseCorruptAlarm(MemberId(0));
  }
}

// ---- Fencing a faulty store

void StoreRepair::Fence(const StoreFault& fault) {
  if (c_.Others().empty()) {
    c_.shared.fatal.Raise(DataLoss(fault.detail +
                                   "; no other member has the data: restore a snapshot into "
                                   "a new --data-dir"));
    return;
  }
  // A new store may have been installed since the last tick. Its fault must not be taken for that
  // of the old store, and be ignored.
  NoticeReplacement();
  if (IsReplacing()) {
    return;
  }
  state_.Move({State::kHealthy, State::kReadsFail}, State::kFenced);
  c_.shared.repair.Advance(fault.kind == StoreFault::Kind::kDiverged
                               ? RepairEvent::kStoreDiverged
                               : RepairEvent::kStoreUnreadable);
  fault_ = fault;
  faulty_dir_ = stores_.dir();
  stores_.Keep(faulty_dir_);
  fenced_while_running_ = true;
  marked_ = false;
  MS_LOG(kError, "the store is faulty: this member rejects clients until the store is replaced")
      .Hex("local-member-id", c_.self.value())
      .Str("path", stores_.dir())
      .Error(fault.detail);
  hand_overs_ = 0;
  EnsureMarked();
  ContinueReplacement(c_.clock.Now());
}

// Gives up leadership, because a member must stop applying entries while its faulty store is
// replaced. If the store has diverged, the leader first tries to transfer leadership, which avoids
// an election timeout. If the store is unreadable, the leader steps down immediately.
Round StoreRepair::GiveUpLeadership() {
  const bool may_transfer = c_.shared.repair.store_diverged() && hand_overs_++ < kHandOversMax;
  if (may_transfer && c_.shared.leadership.leads()) {
    Pending<bool> transfer(c_.mailbox);
    host_.HandOver(transfer.callback());
    const bool handed_over = co_await transfer;
    if (!handed_over) {
      co_return;  // The next tick tries again.
    }
  }
  c_.shared.repair.Advance(RepairEvent::kLeadershipEnded);
  c_.shared.raft.Wake();
  c_.shared.apply.Wake();
}

void StoreRepair::EnsureMarked() {
  if (!marked_ && !marking_.running()) {
    marking_ = MarkOnDisk();
  }
}

Round StoreRepair::MarkOnDisk() {
  const std::string dir = faulty_dir_;
  Pending written = c_.RunOnPool(
      [this, dir, fault = fault_] { return MarkStoreFaulty(c_.files, c_.member_dir, dir, fault); });
  const Status status = co_await written;
  if (!status.ok()) {
    MS_LOG(kWarn, "failed to mark the faulty store").Str("path", dir).Error(Message(status));
  }
  // During the write, the store may have been replaced, and the new one fenced as well.
  marked_ = status.ok() && dir == faulty_dir_;
}

void StoreRepair::OnFatalStoreError(const Status& status) {
  // If the error suggests damage, write a marker file that makes the next startup verify all of the
  // store's files. A normal startup reads only part of the store and could miss a bad sector. The
  // member would then fail at the same Raft entry after every restart.
  const bool store_is_suspect =
      absl::IsDataLoss(status) || (IsRestartNeeded(status) && CauseOf(status) != Cause::kShortage);
  // Write no marker file if the store has diverged from the other members, because a marker for the
  // divergence already exists. Overwriting that marker would make the next startup merely verify
  // the files. A diverged store would pass that check and be used again.
  if (!store_is_suspect || c_.Others().empty() || c_.shared.repair.store_diverged()) {
    return;
  }
  if (const Status marked =
          MarkStoreFaulty(c_.files, c_.member_dir, stores_.dir(), DamageFrom(status));
      !marked.ok()) {
    MS_LOG(kWarn, "failed to mark the faulty store").Error(Message(marked));
  }
}

// ---- Replacing a faulty store

void StoreRepair::ContinueReplacement(MonoTime now) {
  if (c_.shared.repair.store() == StorePhase::kFenced && !handover_.running()) {
    handover_ = GiveUpLeadership();
  }
  if (c_.shared.repair.store() != StorePhase::kParked || host_.IsReceivingSnapshot()) {
    return;
  }
  // A store that failed to open at startup is marked only once a replacement is in sight. The cause
  // may be a mistake such as a wrong file owner, so the directory stays untouched until then
  // (member/datadir/boot.h). A leader counts as such a prospect, because it may send a snapshot
  // unasked.
  if (c_.shared.leadership.has_leader()) {
    EnsureMarked();
  }
  if (state_ != State::kRequesting) {
    state_.Move({State::kFenced}, State::kRequesting);
    // The pauses end once a store has lasted. The pause before it does not count toward that.
    if (now - requested_at_ >= kPauseMax) {
      replacements_.Reset();
    }
    next_request_ = now + replacements_.NextPause();
  }
  if (now >= next_request_ && !request_.running() && !fallback_.running()) {
    requested_at_ = now;
    next_request_ = now + kRequestRetryInterval;
    request_ = RequestStore();
  }
}

// Asks one member after the other, beginning with the leader, until one agrees to send its store.
Round StoreRepair::RequestStore() {
  std::vector<MemberId> helpers = c_.Others();
  std::ranges::rotate(helpers, std::ranges::find(helpers, c_.shared.leadership.leader()));
  StoreRequest request;
  request.set_member_id(c_.self.value());
  request.set_applied_index(c_.shared.applied_index.load());
  std::vector<std::string> refusals;
  bool refused_for_good = false;
  for (const MemberId helper : helpers) {
    Pending asked = c_.Ask({helper}, CallOf(transport::kStoreRoute, request.SerializeAsString()),
                           kRequestTimeout);
    const MemberResponses responses = co_await asked;
    const MemberResponse& one = responses.front();
    if (one.status() == kHttpAccepted || c_.shared.repair.store() != StorePhase::kParked ||
        host_.IsReceivingSnapshot()) {
      co_return EnsureMarked();
    }
    // Two refusals do not end by waiting. etcd never sends a store. And a helper refuses while its
    // store is older than this member's, but cannot catch up without a leader. Suppose that A has
    // applied entries that the log of B lacks, and that C is down. B waits for a leader, which only
    // A can become, and A waits for the store of B. FallBackOnWal() ends that wait.
    const bool runs_etcd = one.support() == Support::kNo;
    const bool stays_behind = one.status() == kHttpConflict && !c_.shared.leadership.has_leader();
    refused_for_good = refused_for_good || runs_etcd || stays_behind;
    const std::string_view reason =
        one.result.ok() ? Trim(one.result->body) : Message(one.result.status());
    refusals.push_back(
        fmt::format("{:x}: {}", helper.value(), runs_etcd ? "etcd cannot send a store" : reason));
  }
  if (refused_for_good && (fenced_while_running_ || reset_store_)) {
    fallback_ = FallBackOnWal();
  } else if (warnings_.Allow(c_.clock.Now())) {
    MS_LOG(kWarn, "no member can provide a copy of its store")
        .Error(Join(refusals, "; "))
        .Str("advice",
             "start the members that are down; if the others run etcd, replace this member with "
             "`member remove` and `member add`; if all stores are faulty, restore a snapshot");
  }
}

// Restarts the member, because only startup can go back in the WAL. A member that starts without a
// store accepts an older store than it had. If even that has not helped, it gets an empty store, to
// which the next startup applies the whole WAL.
Round StoreRepair::FallBackOnWal() {
  if (!marked_) {
    co_return EnsureMarked();  // Startup would use an unmarked store again, or delete it.
  }
  if (!fenced_while_running_) {
    Pending reset = c_.RunOnPool([this] { return reset_store_(); });
    const Status status = co_await reset;
    if (!status.ok()) {
      MS_LOG(kWarn, "failed to create an empty store; will retry").Error(Message(status));
      co_return;
    }
  }
  c_.shared.fatal.Raise(RestartNeeded(
      Unavailable("no member can provide a recent store, so the repair must replay the WAL")));
}

}  // namespace mainstay::member
