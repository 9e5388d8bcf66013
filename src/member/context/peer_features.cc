#include "member/context/peer_features.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/common/json.h"
#include "base/common/json_writer.h"

namespace mainstay::member {
namespace {

constexpr std::chrono::seconds kFeaturePollInterval{5};
constexpr std::chrono::seconds kFeaturePollTimeout{3};

constexpr std::pair<Feature, const char*> kFeatureNames[] = {
    {Feature::kSpaceRules, "space-rules"},
    {Feature::kQuotaTable, "quota-table"},
};

}  // namespace

std::set<Feature> FeaturesIn(const MemberResponse& response) {
  const std::vector<std::string> names = Json(response.body())["features"].Strings();
  std::set<Feature> out;
  for (const auto& [feature, name] : kFeatureNames) {
    if (std::ranges::count(names, name) > 0) {
      out.insert(feature);
    }
  }
  return out;
}

uint64_t QuotaVersionIn(const MemberResponse& response) {
  return Json(response.body())["quota-version"].Unsigned();
}

std::string OwnFeatures(uint64_t quota_version) {
  std::vector<std::string> names;
  for (const auto& [feature, name] : kFeatureNames) {
    names.emplace_back(name);
  }
  return JsonObject().Add("features", names).AddIfSet("quota-version", quota_version).Finish();
}

void PeerFeatures::Tick(MonoTime now) {
  const auto awaits = [this](MemberId id) { return AwaitsResponse(id); };
  if (!poll_.running() && (now >= next_poll_ || std::ranges::any_of(c_.Others(), awaits))) {
    next_poll_ = now + kFeaturePollInterval;
    poll_ = Poll(now);
  }
}

Round PeerFeatures::Poll(MonoTime now) {
  Pending asked = c_.Ask(c_.Others(), CallOf(transport::kFeaturesRoute), kFeaturePollTimeout);
  const MemberResponses responses = co_await asked;
  const std::shared_ptr<const membership::View> cluster = c_.cluster.view();
  MutexLock lock(mu_);
  for (const MemberResponse& response : responses) {
    if (response.support() != Support::kUnknown) {
      records_[response.member] = {FeaturesIn(response), now};
    }
  }
  std::erase_if(records_, [&](const auto& entry) { return cluster->Find(entry.first) == nullptr; });
}

bool PeerFeatures::AwaitsResponse(MemberId id) const {
  const MonoTime connected_at = c_.peers.ActiveSince(id);
  MutexLock lock(mu_);
  const auto record = records_.find(id);
  return connected_at != kNever &&
         (record == records_.end() || record->second.asked_at < connected_at);
}

Support PeerFeatures::Of(MemberId id, Feature feature) const {
  const bool stale = AwaitsResponse(id);
  MutexLock lock(mu_);
  const auto record = records_.find(id);
  if (record == records_.end()) {
    return Support::kUnknown;
  }
  if (!record->second.features.contains(feature)) {
    return Support::kNo;
  }
  return stale ? Support::kUnknown : Support::kYes;
}

Support PeerFeatures::OfAll(Feature feature) const {
  Support lowest = Support::kYes;
  for (const MemberId id : c_.Others()) {
    lowest = std::min(lowest, Of(id, feature));
  }
  return lowest;
}

std::vector<MemberId> PeerFeatures::Lacking(Feature feature) const {
  std::vector<MemberId> out = c_.Others();
  std::erase_if(out, [&](MemberId id) { return Of(id, feature) != Support::kNo; });
  return out;
}

}  // namespace mainstay::member
