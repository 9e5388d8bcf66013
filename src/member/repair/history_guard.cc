#include "member/repair/history_guard.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "base/common/fault_injection.h"
#include "base/common/http_status.h"
#include "base/common/log.h"
#include "member/repair/store_repair.h"
#include "store/membership/member.h"

namespace mainstay::server {
namespace {

constexpr std::chrono::seconds kHistoryRound{1};
constexpr std::chrono::seconds kHistoryRequestTimeout{1};
constexpr std::chrono::seconds kRefusalWarningInterval{30};
// A peer that is not in the member list is forgotten after it has sent nothing for this long.
constexpr std::chrono::seconds kStrangerSilenceMax{60};
constexpr char kOlderStore[] =
    "the second sent a snapshot with a lower revision than the first has";

bool HasServed(const membership::Member& member) {
  return !member.client_urls.empty();
}

size_t ServedVoters(const membership::View& view) {
  return static_cast<size_t>(std::ranges::count_if(view.members, [](const auto& entry) {
    return !entry.second.is_learner && HasServed(entry.second);
  }));
}

// Returns the member list in a response to GET /members, or an empty list if the request failed.
std::vector<membership::Member> MemberListOf(const MemberResponse& response) {
  if (!response.result.ok() || response.result->status != kHttpOk) {
    return {};
  }
  return membership::MembersFromJson(response.result->body)
      .value_or(std::vector<membership::Member>());
}

// Builds a HistoryClaim on behalf of a peer that does not send one, such as an etcd member. The
// HistoryClaim is used to detect a peer that was left out of a restore. `members` is the member
// list that the peer reported.
HistoryClaim ClaimFromMembers(const std::vector<membership::Member>& members,
                              MemberId peer,
                              MemberId self) {
  // `receiver` says whether the peer has seen this member serve clients. The default is kServed,
  // for the case that this member is missing from the peer's list. This member must then have been
  // removed, and removed members count as having served.
  HistoryClaim out{.history = {}, .receiver = Service::kServed};
  for (const membership::Member& member : members) {
    if (member.id == peer) {
      out.served = HasServed(member);
    } else if (member.id == self && !HasServed(member)) {
      out.receiver = Service::kUnknown;
    }
  }
  return out;
}

}  // namespace

HistoryGuard::HistoryGuard(Params params)
    : p_(std::move(params)),
      generated_id_(p_.random.Next64() | 1),
      refused_gauge_(p_.metrics.AddGauge(
          "mainstay_history_refused_peers",
          "Number of peers that this member rejects because they belong to another history, for "
          "example because they were left out of a restore.")),
      stored_(p_.stored),
      saved_(p_.stored) {
  MutexLock lock(mu_);
  began_here_ = AwaitsId(*p_.cluster.view());
  if (stored_.history.id != 0) {
    ShowHistory();
  }
}

History HistoryGuard::history() const {
  MutexLock lock(mu_);
  return stored_.history;
}

// ---- Determining the history ID

bool HistoryGuard::AwaitsId(const membership::View& view) const {
  return stored_.history.id == 0 && stored_.history.start != HistoryStart::kInherited &&
         view.removed.empty() &&
         std::ranges::none_of(view.members, [](const auto& m) { return HasServed(m.second); });
}

void HistoryGuard::BeforePublishEntry(std::string_view entry) {
  {
    MutexLock lock(mu_);
    if (!AwaitsId(*p_.cluster.view())) {
      return;
    }
    // Compute the history ID (a cluster identifier that changes with each restore) from `entry`,
    // unless a peer reports that etcd bootstrapped this cluster (kInherited). In that case, the
    // peers have already generated a random ID, so copy their ID.
    if (const History* offered = OfferedHistory();
        offered != nullptr && offered->start == HistoryStart::kInherited) {
      SetHistory(*offered);
    } else {
      History history = stored_.history;
      history.id = HistoryIdOfEntry(entry);
      SetHistory(std::move(history));
    }
  }
  Save();
}

const History* HistoryGuard::OfferedHistory() const {
  const History* out = nullptr;
  for (const auto& [id, peer] : peers_) {
    if (!peer.sends_claims || !peer.verdict.ok()) {
      continue;
    }
    // If the peers report different cluster histories (for example, from before and after a
    // restore), choose the leader's. This member will get its data from the leader.
    if (id == p_.shared.leadership.leader()) {
      return peer.claim->history.id != 0 ? &peer.claim->history : nullptr;
    }
    if (peer.claim->history.id != 0) {
      out = &peer.claim->history;
    }
  }
  return out;
}

void HistoryGuard::SetHistory(History history) {
  if (history.parent == 0) {
    history.parent = stored_.history.parent;
  }
  stored_ = {std::move(history)};
  ShowHistory();
  // Check the peers again, because this member has just learned its history ID (a cluster
  // identifier that changes with each restore). A peer that was accepted earlier must be rejected
  // if its ID differs.
  for (auto& [id, peer] : peers_) {
    if (peer.sends_claims && peer.claim->history.id != 0) {
      SetVerdict(id, peer, Judge(id, peer));
    }
  }
}

void HistoryGuard::ShowHistory() {
  const History& history = stored_.history;
  const std::string id = fmt::format("{:016x}", history.id);
  MS_LOG(kInfo, "this member belongs to a history")
      .Str("history-id", id)
      .Str("history-start", NameOf(history.start))
      .Str("history-origin", history.origin);
  p_.metrics
      .AddGauge("mainstay_history_info",
                "Always 1. The labels give the ID of the history (the sequence of committed "
                "writes) that this member belongs to, and how that history started.",
                {{"history_id", id}, {"start", std::string(NameOf(history.start))}})
      .Set(1);
}

bool HistoryGuard::MayPublish() {
  {
    MutexLock lock(mu_);
    publishing_ = true;
    const bool first_call = std::exchange(stored_.unused, false);
    if (!first_call) {
      // Return true only once the file on disk no longer marks this member as freshly restored
      // (`unused`). If writing the file failed, Tick() retries.
      return !saved_.unused;
    }
  }
  SaveLater();
  return false;
}

void HistoryGuard::Tick(MonoTime now, bool ready) {
  std::vector<MemberId> peers;
  bool save = false, query_claims = false, query_members = false, may_generate = false;
  {
    MutexLock lock(mu_);
    const bool needs_id = stored_.history.id == 0 && !AwaitsId(*p_.cluster.view());
    if (needs_id && p_.shared.leadership.has_leader() && OfferedHistory() != nullptr) {
      SetHistory(*OfferedHistory());
      next_round_ = now;
    }
    if (std::exchange(was_ready_, ready) == ready && now < next_round_) {
      return;
    }
    peers = ReviewPeers(now, ready);
    next_round_ = now + kHistoryRound;
    const bool doubts = refused_count_.load() > 0;
    save = stored_ != saved_;
    may_generate = ready && needs_id && stored_.history.id == 0 && p_.shared.repair.store_ok();
    query_claims = (may_generate || doubts) && !std::exchange(querying_claims_, true);
    query_members = doubts && !std::exchange(querying_members_, true);
    outranked_ = outranked_ && !query_claims;
  }
  if (save) {
    SaveLater();
  }
  if (query_claims) {
    Query(peers, transport::kHistoryPath,
          [this, may_generate](std::vector<MemberResponse> responses) {
            OnClaims(responses, may_generate);
          });
  }
  if (query_members) {
    Query(peers, "/members",
          [this](std::vector<MemberResponse> responses) { OnMemberLists(responses); });
  }
}

std::vector<MemberId> HistoryGuard::ReviewPeers(MonoTime now, bool ready) {
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  std::erase_if(peers_, [&](const auto& entry) {
    return view->Find(entry.first) == nullptr && now - entry.second.heard_at > kStrangerSilenceMax;
  });
  CountRefusals();
  std::vector<MemberId> out;
  for (auto& [id, peer] : peers_) {
    // Recheck each peer that was accepted without proof that it belongs to this cluster. At the
    // first check, this member's Raft log may have been too far behind to show that the peer was
    // left out of a restore.
    if (ready && peer.verdict.ok() && !peer.vouched) {
      SetVerdict(id, peer, Judge(id, peer));
    }
    out.push_back(id);
  }
  // Also query the members that have not contacted this member yet. Skip members that have never
  // started, because they have no data to report on.
  for (const auto& [id, member] : view->members) {
    if (id != p_.self && member.IsStarted() && !peers_.contains(id)) {
      out.push_back(id);
    }
  }
  return out;
}

void HistoryGuard::Query(const std::vector<MemberId>& peers,
                         const char* path,
                         absl::AnyInvocable<void(std::vector<MemberResponse>)> then) {
  if (p_.peers == nullptr) {
    return then({});
  }
  QueryMembers(*p_.peers, peers, {.path = path}, kHistoryRequestTimeout, std::move(then));
}

// Decides whether this member generates the cluster's history ID (a cluster identifier that changes
// with each restore). `responses` holds each peer's report of its own history ID. Only one member
// may generate the ID, so this member does so only under two conditions:
//   - No peer has a history ID or is about to compute one from the Raft log.
//   - This member has the lowest member ID of all Mainstay members.
// An etcd peer with a lower member ID may be switched to Mainstay right after responding. That peer
// then queries this member. The query sets `outranked_`, which keeps this member from generating a
// second ID.
void HistoryGuard::OnClaims(const std::vector<MemberResponse>& responses, bool may_generate) {
  std::vector<MemberId> without_claim;
  {
    MutexLock lock(mu_);
    for (const auto& [id, response] : responses) {
      const int status = response.ok() ? response->status : 0;
      if (status == kHttpNotFound) {
        may_generate = AdmitLocked(id, "").ok() && may_generate;
        without_claim.push_back(id);
      } else if (status == kHttpOk && AdmitLocked(id, response->body).ok()) {
        const std::optional<HistoryClaim>& claim = Remember(id).claim;
        may_generate =
            may_generate && claim && claim->history.id == 0 && !claim->awaits_id && p_.self < id;
      } else {
        may_generate = false;
      }
    }
    querying_claims_ = may_generate;
  }
  if (!may_generate) {
    // Wake the timer thread, so that Tick() adopts any history ID that a peer has just reported.
    return p_.shared.timer.Wake();
  }
  // Confirm that the peers in `without_claim`, which responded with 404, really run etcd. An older
  // Mainstay responds with 404 too, but may have a history ID (a cluster identifier that changes
  // with each restore) on disk. This member must then not generate a second ID. To tell the two
  // apart, request kStateHashPath, which only Mainstay serves.
  Query(without_claim, kStateHashPath, [this](std::vector<MemberResponse> all) {
    GenerateIdIf(std::ranges::all_of(all, [](const MemberResponse& one) {
      return one.result.ok() && one.result->status == kHttpNotFound;
    }));
  });
}

void HistoryGuard::GenerateIdIf(bool nobody_has_one) {
  MutexLock lock(mu_);
  querying_claims_ = false;
  if (nobody_has_one && !outranked_ && stored_.history.id == 0) {
    History history = stored_.history;
    history.id = generated_id_;
    history.start = HistoryStart::kInherited;
    SetHistory(std::move(history));
    next_round_ = MonoTime{0};
    p_.shared.timer.Wake();
  }
}

std::string HistoryGuard::Respond(MemberId peer) {
  MutexLock lock(mu_);
  if (peer != raft::kNoMember && peer != p_.self) {
    // Add the peer to `peers_`, because a newly added peer may be missing from the member list.
    // This member queries everyone in `peers_` before it generates the cluster's history ID. That
    // keeps two members from generating different IDs.
    Remember(peer);
    outranked_ = outranked_ || peer < p_.self;
  }
  return EncodeClaim(OwnClaim(peer));
}

void HistoryGuard::SaveLater() {
  if (saving_.exchange(true)) {
    return;
  }
  const bool taken = p_.pool.TrySubmit([this] {
    Save();
    saving_.store(false);
    p_.shared.timer.Wake();
  });
  if (!taken) {
    saving_.store(false);
  }
}

void HistoryGuard::Save() {
  MutexLock file_lock(file_mu_);
  StoredHistory stored;
  {
    MutexLock lock(mu_);
    stored = stored_;
  }
  if (const Status status = WriteHistory(p_.files, p_.member_dir, stored); !status.ok()) {
    MS_LOG(kWarn, "failed to write the history file; trying again in a second")
        .Error(Message(status));
    return;
  }
  MutexLock lock(mu_);
  saved_ = std::move(stored);
}

// ---- Admitting peers

Service HistoryGuard::ServiceOf(MemberId peer, const membership::View& view) const {
  const membership::Member* const member = view.Find(peer);
  if (view.removed.contains(peer) || (member != nullptr && HasServed(*member))) {
    return Service::kServed;
  }
  // The peer has not published its client URLs in this cluster. Set `suspect` if the peer could be
  // left over from the cluster that ran before a restore. Two kinds of peer could be:
  //   - An initial member, because a restore can reuse the IDs of initial members. IsStarted() is
  //     true for initial members, because they have a name from the beginning.
  //   - A peer that is not in the member list, because it may have been added before the restore.
  const bool suspect =
      member != nullptr ? member->IsStarted() : stored_.history.start != HistoryStart::kInherited;
  const bool well_informed =
      ServedVoters(view) > view.Voters().size() / 2 || (began_here_ && publishing_);
  const auto known = peers_.find(peer);
  const bool vouched =
      peer == p_.shared.leadership.leader() || (known != peers_.end() && known->second.vouched);
  return suspect && well_informed && !vouched ? Service::kNever : Service::kUnknown;
}

HistoryClaim HistoryGuard::OwnClaim(MemberId peer) const {
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  const membership::Member* const self = view->Find(p_.self);
  return {.history = stored_.history,
          .unused = stored_.unused,
          .awaits_id = AwaitsId(*view),
          .served = self != nullptr && HasServed(*self),
          .receiver = ServiceOf(peer, *view),
          .revision = p_.shared.repair.store_ok() ? p_.shared.revision.load() : 0};
}

std::string HistoryGuard::ClaimFor(MemberId peer) const {
  MutexLock lock(mu_);
  return EncodeClaim(OwnClaim(peer));
}

HistoryGuard::Peer& HistoryGuard::Remember(MemberId id) {
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  if (!peers_.contains(id) && peers_.size() >= view->members.size() + kPeersMax) {
    const auto stranger = std::ranges::find_if(
        peers_, [&](const auto& entry) { return view->Find(entry.first) == nullptr; });
    peers_.erase(stranger);
    CountRefusals();
  }
  Peer& peer = peers_[id];
  peer.heard_at = p_.clock.Now();
  return peer;
}

void HistoryGuard::CountRefusals() {
  size_t refused = 0, foreign = 0;
  for (const auto& [id, peer] : peers_) {
    refused += peer.verdict.ok() ? 0 : 1;
    foreign += absl::IsFailedPrecondition(peer.verdict) ? 1 : 0;
  }
  refused_count_.store(refused, std::memory_order_release);
  refused_gauge_.Set(static_cast<double>(foreign));
}

Status HistoryGuard::Admit(MemberId peer, std::string_view claim) {
  MutexLock lock(mu_);
  return AdmitLocked(peer, claim);
}

Status HistoryGuard::AdmitLocked(MemberId id, std::string_view claim) {
  std::optional<HistoryClaim> decoded = claim.empty() ? std::nullopt : DecodeClaim(claim);
  if (!claim.empty() && !decoded) {
    return FailedPrecondition(fmt::format("{}: the claim of member {:x} is malformed",
                                          transport::kHistoryMismatch, id.value()));
  }
  Peer& peer = Remember(id);
  if (decoded || peer.sends_claims) {
    peer.sends_claims = decoded.has_value();
    peer.claim = std::move(decoded);
  }
  SetVerdict(id, peer, Judge(id, peer));
  return peer.verdict;
}

Status HistoryGuard::Judge(MemberId id, Peer& peer) {
  if (MS_FAULT(kAdmitAnyHistory)) {
    return absl::OkStatus();
  }
  const HistoryClaim own = OwnClaim(id);
  const uint64_t their_id = peer.claim ? peer.claim->history.id : 0;
  // Keep rejecting a peer that once sent a snapshot with a lower revision than this member's. Stop
  // only when the peer has emptied its data directory, or reports the same history ID as this
  // member.
  if (peer.claim && (!peer.claim->served || (their_id != 0 && their_id == own.history.id))) {
    peer.sent_older_store = false;
  }
  if (peer.sent_older_store) {
    return Refusal(id, peer, kOlderStore);
  }
  if (!peer.claim) {
    return own.unused || own.receiver == Service::kNever
               ? Unavailable("the history of the member is being checked")
               : absl::OkStatus();
  }
  if (const std::string_view conflict = HistoryConflict(own, *peer.claim); !conflict.empty()) {
    peer.foreign_id = own.unused ? their_id : peer.foreign_id;
    return Refusal(id, peer, conflict);
  }
  if (own.history.id == 0 && their_id != 0 && their_id == peer.foreign_id) {
    return Refusal(id, peer, "the second has seen the first serve before the first was restored");
  }
  return absl::OkStatus();
}

Status HistoryGuard::Refusal(MemberId id, const Peer& peer, std::string_view reason) const {
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  const auto name = [&view](MemberId member_id) {
    const membership::Member* const member = view->Find(member_id);
    return member != nullptr && member->IsStarted()
               ? fmt::format("{} ({:x})", member->name, member_id.value())
               : fmt::format("{:x}", member_id.value());
  };
  return FailedPrecondition(fmt::format(
      "{}: members {} and {} belong to different histories, because {}. The first has {}. The "
      "second has {}. If the cluster was restored or forced, stop the member that was left out, "
      "move its data directory away, and start it with --initial-cluster-state existing (after "
      "`mainstayctl member add`, if it is no longer a member)",
      transport::kHistoryMismatch, name(p_.self), name(id), reason,
      DescribeHistory(stored_.history),
      peer.sends_claims ? DescribeHistory(peer.claim->history)
                        : "no history ID, because it runs etcd or an older Mainstay"));
}

void HistoryGuard::SetVerdict(MemberId id, Peer& peer, Status verdict) {
  const MonoTime now = p_.clock.Now();
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  const membership::Member* const member = view->Find(id);
  MonoTime& next_warning = member != nullptr ? peer.next_warning : next_stranger_warning_;
  if (absl::IsFailedPrecondition(verdict) && now >= next_warning) {
    next_warning = now + kRefusalWarningInterval;
    MS_LOG(kError, "refusing a member of another history")
        .Hex("local-member-id", p_.self.value())
        .Hex("remote-peer-id", id.value())
        .Error(Message(verdict));
  }
  if (verdict.ok() != peer.verdict.ok()) {
    next_round_ = MonoTime{0};
    p_.shared.timer.Wake();
  }
  // Set `vouched` if the accepted peer cannot be left over from before a restore. That is certain
  // if the peer is the leader, has published its client URLs in this cluster, or has never
  // published client URLs at all.
  const bool proved = (member != nullptr && HasServed(*member)) ||
                      id == p_.shared.leadership.leader() || (peer.claim && !peer.claim->served);
  peer.vouched = peer.vouched || (verdict.ok() && proved);
  peer.verdict = std::move(verdict);
  CountRefusals();
}

bool HistoryGuard::Refuses(MemberId peer) const {
  if (refused_count_.load(std::memory_order_acquire) == 0) {
    return false;
  }
  MutexLock lock(mu_);
  const auto found = peers_.find(peer);
  return found != peers_.end() && !found->second.verdict.ok();
}

// Handles the peers' responses to GET /members, and uses the lists to learn which peers belong to
// this cluster. If a known member of this cluster lists client URLs for another peer, that other
// peer belongs to the cluster too. Without this rule, a peer that joined while this member was down
// could stay rejected forever.
void HistoryGuard::OnMemberLists(const std::vector<MemberResponse>& responses) {
  MutexLock lock(mu_);
  querying_members_ = false;
  for (const MemberResponse& response : responses) {
    const std::vector<membership::Member> members = MemberListOf(response);
    const auto sender = peers_.find(response.member);
    if (members.empty() || sender == peers_.end()) {
      continue;
    }
    if (!sender->second.sends_claims) {
      sender->second.claim = ClaimFromMembers(members, response.member, p_.self);
    }
    for (const membership::Member& member : members) {
      const auto peer = peers_.find(member.id);
      if (sender->second.verdict.ok() && sender->second.vouched && HasServed(member) &&
          peer != peers_.end()) {
        peer->second.vouched = true;
      }
    }
  }
  for (auto& [id, peer] : peers_) {
    if (!peer.verdict.ok() && !peer.sends_claims) {
      SetVerdict(id, peer, Judge(id, peer));
    }
  }
}

Status HistoryGuard::AdmitSnapshot(MemberId sender, Index index, int64_t revision) {
  // Accept the snapshot unless it would lower the revision of a healthy store. A snapshot at or
  // below the commit index is harmless, because Raft will not install it.
  if (!p_.shared.repair.store_ok() || revision >= p_.shared.revision.load() ||
      index.value() <= p_.shared.commit_index.load()) {
    return absl::OkStatus();
  }
  MutexLock lock(mu_);
  Peer& peer = Remember(sender);
  if (peer.sends_claims && peer.claim->history.id != 0 &&
      peer.claim->history.id == stored_.history.id) {
    // Accept the snapshot despite its lower revision. The matching history ID proves that the
    // sender was not left out of a restore. The sender is also further ahead in the Raft log, so
    // this member's own store must be wrong.
    return absl::OkStatus();
  }
  peer.sent_older_store = true;
  SetVerdict(sender, peer, Refusal(sender, peer, kOlderStore));
  return peer.verdict;
}

}  // namespace mainstay::server
