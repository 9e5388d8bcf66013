#include "member/repair/split_guard.h"

#include <algorithm>
#include <chrono>
#include <iterator>

#include "base/common/log.h"
#include "base/env/disk_errors.h"
#include "member/datadir/first_entries.h"

namespace mainstay::member {
namespace {

constexpr std::chrono::seconds kSurveyInterval{1};
// How often a founder checks whether it has elected itself.
constexpr std::chrono::milliseconds kFoundingPoll{20};
// A server is surveyed for this long after its last contact. A refused peer dials again after at
// most four seconds.
constexpr std::chrono::seconds kLeadLifetime{6};
constexpr ptrdiff_t kUrlsOfCallerMax = 3;

}  // namespace

SplitGuard::SplitGuard(const Context& context,
                       const RepairHost& host,
                       LineageGuard& lineage,
                       const LogRepair& log,
                       const PeerGetter& get_from_peer)
    : c_(context),
      host_(host),
      lineage_(lineage),
      log_(log),
      get_from_peer_(get_from_peer),
      founding_(get_from_peer_ && BeginsLineage()),
      holding_(founding_) {}

bool SplitGuard::IsServing() const {
  const Leadership& leadership = c_.shared.leadership;
  return host_.IsReady() && leadership.has_leader() && !leadership.WasStalled(c_.clock.Now());
}

bool SplitGuard::BeginsLineage() const {
  return (c_.cluster.view()->members.size() <= 1 && lineage_.IsFounding()) || lineage_.IsUnused();
}

void SplitGuard::NoticeCaller(const std::vector<std::string>& urls, bool same_cluster) {
  if (same_cluster) {
    MutexLock lock(mu_);
    called_until_ = c_.clock.Now() + kLeadLifetime;
  }
  Notice(Contact::kCalled,
         {urls.begin(), urls.begin() + std::min(std::ssize(urls), kUrlsOfCallerMax)});
}

void SplitGuard::Notice(Contact contact, const std::vector<std::string>& urls) {
  const MonoTime now = c_.clock.Now();
  const bool serving = IsServing();
  bool any_new = false;
  {
    MutexLock lock(mu_);
    for (const std::string& url : urls) {
      const Lead lead{contact, url};
      if (contact != Contact::kCalled || leads_.size() < kCallersMax || leads_.contains(lead)) {
        const auto [at, is_new] = leads_.try_emplace(lead, Meeting{now, serving});
        at->second.forget_at = now + kLeadLifetime;
        any_new = any_new || is_new;
      }
    }
    next_round_ = any_new ? now : next_round_;
  }
  if (any_new) {
    waker_.Wake();
  }
}

MonoTime SplitGuard::NextWake() const {
  MutexLock lock(mu_);
  return c_.shared.fatal.raised() ? kNever : next_round_;
}

std::optional<SplitGuard::Leads> SplitGuard::BeginRound(MonoTime now) {
  MutexLock lock(mu_);
  if (now < next_round_ || c_.shared.fatal.raised()) {
    return std::nullopt;
  }
  std::erase_if(leads_, [now](const auto& entry) { return entry.second.forget_at < now; });
  for (auto& [lead, meeting] : leads_) {
    meeting.was_serving = meeting.was_serving && c_.shared.leadership.has_leader();
  }
  next_round_ = leads_.empty() ? kNever : now + kSurveyInterval;
  return leads_;
}

OwnSide SplitGuard::DescribeSelf() const {
  // While the WAL is replayed, the store passes through old states, in which a member may be empty
  // and alone. A leader that has applied an entry of its own term has left those states behind.
  const Leadership& leadership = c_.shared.leadership;
  const bool is_current = leadership.leads() && c_.shared.repair.store_ok() &&
                          Term(c_.shared.applied_term.load()) == leadership.term();
  OwnSide own{Position::kMember,
              {.id = c_.self},
              *c_.cluster.view(),
              lineage_.lineage(),
              HasClusterToken(c_.options)};
  if (const membership::Member* const listed = own.cluster.Find(c_.self)) {
    own.self = *listed;
  }
  const bool is_empty = own.lineage.start == LineageStart::kBootstrapped && !host_.HoldsData();
  if (lineage_.IsUnused()) {
    own.position = Position::kRestored;
    // A restore without flags lists the member under the default URL.
    std::ranges::copy(PeerUrlsInFlags(c_.options), std::back_inserter(own.self.peer_urls));
  } else if (is_current && own.cluster.IsOnlyVoter(c_.self)) {
    const bool had_peers = own.cluster.members.size() > 1 || !own.cluster.removed.empty();
    own.position = is_empty && !had_peers ? Position::kEmptyFounder : Position::kAlone;
  } else if (is_empty && !founding_ && own.lineage.id == 0 && log_.looks_new()) {
    own.position = Position::kEmpty;
  }
  return own;
}

Survey SplitGuard::AskAll(const Leads& leads) {
  const OwnSide own = DescribeSelf();
  const auto get = [this](const std::string& url, const char* path) -> StatusOr<PeerDocument> {
    if (!c_.shared.accepting.load()) {
      return Unavailable("the member is stopping");
    }
    return get_from_peer_(url, path);
  };
  Survey survey(get, own.self);
  for (const auto& [lead, meeting] : leads) {
    const auto& [contact, url] = lead;
    const bool matters = contact != Contact::kCalled || own.position != Position::kMember;
    Rival* const rival = matters ? survey.Ask(url, contact) : nullptr;
    if (rival == nullptr || rival->lineage.id == 0) {
      continue;
    }
    // A member still believes in its leader for a moment after the quorum is lost. The meeting goes
    // on record only once a read has proved that belief.
    const uint64_t rival_id = rival->lineage.id;
    const bool proved = rival->has_quorum && meeting.was_serving &&
                        !lineage_.Outlives(rival_id, /*serving=*/false) &&
                        survey.ReadsAt(own.self.peer_urls);
    rival->outlived =
        rival->has_quorum && (lineage_.Outlives(rival_id, proved) || meeting.was_serving);
    // A rival that does not list this member never dials it, so LineageGuard may not know of it.
    for (const auto& [id, member] : own.cluster.members) {
      if (contact == Contact::kRejected && rival->cluster_id == own.cluster.cluster_id &&
          std::ranges::count(member.peer_urls, url) > 0) {
        lineage_.OnOtherLineage(id, rival->lineage);
      }
    }
  }
  return survey;
}

bool SplitGuard::RunOnce() {
  const MonoTime now = c_.clock.Now();
  const std::optional<Leads> leads = BeginRound(now);
  if (!leads) {
    return false;
  }
  const Position surveyed_as = DescribeSelf().position;
  const Survey survey = AskAll(*leads);
  // Look at this member again, because the survey may have taken seconds.
  const OwnSide own = DescribeSelf();
  const Survey::Decision decision = survey.Decide(own);
  const bool yields = decision.ruling != Ruling::kContinue;
  // A member that cannot serve anyway need not stop. Its directory then stays usable, in case the
  // operator gives up the rival. A member without a lineage ID may just be catching up.
  const bool could_serve = host_.IsReady() || own.position == Position::kEmptyFounder ||
                           (c_.shared.leadership.has_leader() &&
                            (own.lineage.id != 0 || own.position == Position::kRestored));
  if (decision.ruling == Ruling::kRejoin || (yields && could_serve)) {
    StopMember(own, decision);
    return true;
  }
  if (founding_) {
    ContinueFounding(now, surveyed_as);
  }
  if (holding_.exchange(founding_ || yields)) {
    c_.shared.timer.Wake();
  }
  return true;
}

// Ends the founder's wait if its time is over, and otherwise schedules the next look.
void SplitGuard::ContinueFounding(MonoTime round_began, Position position) {
  // A restore that has served is never undone, whereas a founder can still give way later.
  const auto margin = c_.options.election_timeout * (lineage_.IsUnused() ? 1 : 0);
  founding_until_ = std::min(founding_until_, round_began + c_.options.founder_wait + margin);
  MutexLock lock(mu_);
  if (!BeginsLineage()) {
    founding_ = false;  // The WAL has shown that this is not the member's first start.
  } else if (position == Position::kMember) {
    next_round_ = std::min(next_round_, round_began + kFoundingPoll);
  } else if (round_began < founding_until_) {
    next_round_ = std::min(next_round_, founding_until_);
  } else if (round_began < called_until_ && position != Position::kRestored) {
    next_round_ = std::min(next_round_, round_began + kSurveyInterval);
    if (warnings_.Allow(round_began)) {
      MS_LOG(kError, "not creating a new cluster, because a member of an existing one is calling")
          .Str("remote-peer-url", leads_.empty() ? "" : leads_.begin()->first.second)
          .Str("advice",
               "this member has probably lost its data, and rejoins once it can reach the caller's "
               "peer URL; to create a new cluster instead, stop the old members");
    }
  } else {
    founding_ = false;
  }
}

void SplitGuard::StopMember(const OwnSide& own, const Survey::Decision& decision) {
  holding_.store(true);
  const auto& [ruling, rival] = decision;
  const bool rejoins =
      ruling == Ruling::kRejoin || ruling == Ruling::kAwaitQuorum || ruling == Ruling::kRefuseMoved;
  // A client can still write before the member has stopped. So this first mark allows no rejoin.
  const SplitMark mark{ExplainRuling(rejoins ? Ruling::kStopAsStray : ruling, own, rival)};
  if (const Status status = WriteSplitMark(c_.files, c_.member_dir, mark); !status.ok()) {
    return c_.shared.fatal.Raise(
        FailedPrecondition(mark.reason +
                           ". Do not restart the member on this directory, which "
                           "could not be marked: " +
                           std::string(Message(status))));
  }
  if (!rejoins) {
    return c_.shared.fatal.Raise(StoppedBySplit(c_.member_dir, mark));
  }
  rejoin_ = {mark.reason, RejoinUrls(own, rival)};
  c_.shared.fatal.Raise(
      RestartNeeded(FailedPrecondition(ExplainRuling(Ruling::kRejoin, own, rival))));
}

void SplitGuard::OnStopped() {
  if (!rejoin_ || host_.HoldsData()) {
    return;
  }
  if (const Status status = WriteSplitMark(c_.files, c_.member_dir, *rejoin_); !status.ok()) {
    MS_LOG(kError, "failed to record the cluster that this member must rejoin")
        .Error(Message(status));
  }
}

}  // namespace mainstay::member
