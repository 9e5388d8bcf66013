#include "member/repair/survey.h"

#include <algorithm>

#include "base/common/fault_injection.h"
#include "base/common/http_status.h"
#include "base/common/url.h"
#include "member/transport/peers.h"

namespace mainstay::member {
namespace {

constexpr size_t kMemberListBytesMax = 64 << 10;

bool IsTlsUrl(const std::string& url) {
  return SplitUrl(url).is_tls();
}

}  // namespace

const Survey::Report* Survey::ReportOf(const std::string& url) {
  if (const auto known = reports_.find(url); known != reports_.end()) {
    const std::optional<Report>& report = known->second;
    return report ? &*report : nullptr;
  }
  if (reports_.size() >= kSurveyUrlsMax) {
    return nullptr;
  }
  std::optional<Report>& report = reports_[url];
  const StatusOr<PeerDocument> list = get_(url, transport::kMembersRoute.path);
  if (!list.ok() || list->status != kHttpOk || list->body.size() > kMemberListBytesMax) {
    return nullptr;
  }
  StatusOr<std::vector<membership::Member>> members = membership::MembersFromJson(list->body);
  const StatusOr<PeerDocument> lineage = get_(url, transport::kLineageRoute.path);
  if (!members.ok() || !lineage.ok()) {
    return nullptr;
  }
  const std::optional<LineageClaim> claim =
      lineage->status == kHttpNotFound ? LineageClaim() : DecodeClaim(lineage->body);
  return claim ? &report.emplace(Report{list->cluster_id, *std::move(members), *claim}) : nullptr;
}

// Returns true if the server at the address of `voter` is that member of `rival`, and can vote. The
// server may instead have been emptied, restored or forced.
bool Survey::VotesIn(const Rival& rival, const membership::Member& voter) {
  for (const std::string& url : voter.peer_urls) {
    const Report* const report = ReportOf(url);
    if (report == nullptr) {
      continue;
    }
    // A server that replays its WAL reports old member lists. A list without this member does not
    // speak for a voter that knows this member.
    if (PlaceOf(self_, rival.members) == nullptr && PlaceOf(self_, report->members) != nullptr) {
      return false;
    }
    const auto listed = [report](const membership::Member& member) {
      return std::ranges::count(report->members, member.id, &membership::Member::id) > 0;
    };
    const membership::Member* const own_entry = PlaceOf({.id = voter.id}, report->members);
    const uint64_t lineage_id = report->claim.lineage.id;
    return report->cluster_id == rival.cluster_id && !report->claim.recovering &&
           own_entry != nullptr && !own_entry->client_urls.empty() &&
           (lineage_id == 0 || rival.lineage.id == 0 || lineage_id == rival.lineage.id) &&
           std::ranges::count_if(rival.members, listed) >=
               membership::QuorumOf(std::ssize(rival.members));
  }
  return false;
}

// A majority that responds is about to elect a leader, even if it has none at this moment.
bool Survey::HasVotingMajority(const Rival& rival) {
  const membership::Member* const own_place = PlaceOf(self_, rival.members);
  size_t voters = 0, voting = 0;
  for (const membership::Member& member : rival.members) {
    if (!member.is_learner) {
      ++voters;
      voting += &member != own_place && VotesIn(rival, member) ? 1U : 0U;
    }
  }
  return voting >= membership::QuorumOf(voters);
}

bool Survey::ReadsAt(const std::vector<std::string>& urls) const {
  return std::ranges::any_of(urls, [this](const std::string& url) {
    const StatusOr<PeerDocument> read = get_(url, transport::kDowngradeEnabledRoute.path);
    return read.ok() && read->status == kHttpOk;
  });
}

// A linearizable read on one server proves a quorum, whichever other servers this member can reach.
bool Survey::HasWorkingLeader(const Rival& rival) {
  MS_PLANT(kQuorumNeedsAllLinks, return false);
  // Without a leader the request times out, which must not delay the first start of a cluster.
  const bool has_never_served =
      std::ranges::all_of(rival.members, [](const auto& m) { return m.client_urls.empty(); });
  if (has_never_served || !ReadsAt({rival.url})) {
    return false;
  }
  // The server may have been catching up. Only a report from after the read is current.
  reports_.erase(rival.url);
  const Report* const now = ReportOf(rival.url);
  return now != nullptr && now->claim.lineage == rival.lineage && now->members == rival.members;
}

Rival* Survey::Ask(const std::string& url, Contact contact) {
  // A caller names its own URL, so it could otherwise evade the check of its certificate.
  const bool evades_tls = contact == Contact::kCalled && !IsTlsUrl(url) &&
                          std::ranges::all_of(self_.peer_urls, IsTlsUrl);
  const Report* const report = evades_tls ? nullptr : ReportOf(url);
  if (report == nullptr) {
    return nullptr;
  }
  Rival rival{contact, url, report->cluster_id, report->members, report->claim.lineage};
  rival.has_quorum = HasVotingMajority(rival) || HasWorkingLeader(rival);
  return &rivals_.emplace_back(std::move(rival));
}

Survey::Decision Survey::Decide(const OwnSide& own) const {
  Decision out;
  for (const Rival& rival : rivals_) {
    if (const Ruling ruling = RuleOn(own, rival); ruling > out.ruling) {
      out = {ruling, rival};
    }
  }
  return out;
}

}  // namespace mainstay::member
