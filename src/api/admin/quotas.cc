// Implements the Admin methods QuotaSet, QuotaDelete, QuotaList and SpaceStatus.
#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "fmt/format.h"

#include "api/admin/service.h"
#include "api/rpc/protobuf.h"
#include "base/common/coding.h"
#include "member/space/prefix_usage.h"
#include "proto/mainstay/quota.pb.h"

namespace mainstay::rpc::admin {
namespace {

constexpr int kRequestedPrefixesMax = 100;
constexpr size_t kLargestPrefixes = 10;

std::string QuotaKey(const std::string& pattern) {
  return std::string(server::kQuotaKeyPrefix) + pattern;
}

void FillSpace(PrefixSpace* to, std::string_view prefix, const mvcc::Usage& usage) {
  to->set_prefix(server::PrintablePrefix(prefix));
  to->set_keys(usage.keys);
  to->set_live_bytes(usage.live_bytes);
  to->set_history_bytes(usage.history_bytes);
}

// Sends `response` with the names of the members that keep the reserve and the quotas off.
template <class Response>
void ReplyWithUnsupported(const CallPtr& call, Response& response) {
  const std::shared_ptr<const membership::View> cluster = ServerOf(*call).Members();
  for (const MemberId id : ServerOf(*call).space().unsupported_members()) {
    const membership::Member* member = cluster->Find(id);
    response.add_unsupported_members(
        member != nullptr && !member->name.empty() ? member->name : HexId(id.value()));
  }
  ReplyWith(call, response);
}

QuotaListResponse ListQuotas(const server::Server& server) {
  QuotaListResponse response;
  for (const server::QuotaUsage& measured :
       server::MeasureQuotas(server.View(), *server.space().quotas())) {
    QuotaListResponse::Entry& entry = *response.add_quotas();
    entry.mutable_quota()->set_pattern(measured.quota.pattern);
    entry.mutable_quota()->set_bytes(measured.quota.bytes);
    entry.mutable_quota()->set_keys(measured.quota.keys);
    entry.mutable_quota()->set_warn_only(measured.quota.warn_only);
    for (const auto& [prefix, usage] : measured.fullest) {
      FillSpace(entry.add_prefixes(), prefix, usage);
    }
    entry.set_omitted_prefixes(measured.omitted);
    entry.set_incomplete(measured.incomplete);
  }
  return response;
}

void QuotaSet(const CallPtr& call, const QuotaSetRequest& set) {
  const QuotaSpec& spec = set.quota();
  const server::PrefixQuota quota{spec.pattern(), spec.bytes(), spec.keys(), spec.warn_only()};
  if (const mainstay::Status status = server::CheckQuota(quota); !status.ok()) {
    return call->Finish({Code::kInvalidArgument, "mainstay: " + std::string(Message(status))});
  }
  etcdserverpb::PutRequest put;
  put.set_key(QuotaKey(quota.pattern));
  put.set_value(server::EncodeQuota(quota));
  const mvcc::ReadView view = ServerOf(*call).View();
  if (view.Count({put.key(), {}}) == 0 &&
      std::cmp_greater_equal(view.UsageOfPrefix(server::kQuotaKeyPrefix).keys,
                             server::kQuotasMax)) {
    return call->Finish(
        {Code::kResourceExhausted,
         fmt::format("mainstay: there are already {} quotas; delete one, or use a pattern with *",
                     server::kQuotasMax)});
  }
  ProposeFor(call, server::RequestKind::kPut, wire::Serialize(put),
             [](const CallPtr& c, server::Reply&&) {
               QuotaSetResponse response;
               ReplyWithUnsupported(c, response);
             });
}

void QuotaDelete(const CallPtr& call, const QuotaDeleteRequest& which) {
  etcdserverpb::DeleteRangeRequest del;
  del.set_key(QuotaKey(which.pattern()));
  ProposeFor(
      call, server::RequestKind::kDeleteRange, wire::Serialize(del),
      [](const CallPtr& c, server::Reply&& reply) {
        if (std::get<mvcc::DeleteResult>(reply.body).deleted == 0) {
          return c->Finish({Code::kNotFound,
                            "mainstay: no quota has this pattern; see `mainstayctl quota list`"});
        }
        ReplyWith(c, QuotaDeleteResponse());
      });
}

void QuotaList(const CallPtr& call, const QuotaListRequest&) {
  AfterBarrier(call, [call] {
    const auto response = std::make_shared<QuotaListResponse>();
    InPool(
        call, [response, &server = ServerOf(*call)] { *response = ListQuotas(server); },
        [call, response] { ReplyWithUnsupported(call, *response); });
  });
}

void SpaceStatus(const CallPtr& call, const SpaceStatusRequest& asked) {
  if (asked.prefixes_size() > kRequestedPrefixesMax) {
    return call->Finish(
        {Code::kInvalidArgument,
         fmt::format("mainstay: a request may have at most {} prefixes", kRequestedPrefixesMax)});
  }
  const server::Server& server = ServerOf(*call);
  const server::Options& options = server.options();
  const mvcc::ReadView view = server.View();
  SpaceStatusResponse response;
  response.set_quota_bytes(options.quota_bytes());
  FillSpace(response.mutable_total(), "", view.UsageOfPrefix(""));
  for (const std::string& prefix : asked.prefixes()) {
    FillSpace(response.add_prefixes(), prefix, view.UsageOfPrefix(prefix));
  }
  if (asked.prefixes().empty()) {
    for (const auto& [prefix, usage] :
         server::LargestPrefixes(*options.key_schema, view, kLargestPrefixes)) {
      FillSpace(response.add_prefixes(), prefix, usage);
    }
  }
  const server::SpaceState& space = server.space();
  response.set_used_bytes(space.fill().bytes);
  response.set_limit_bytes(std::min(
      space.fill().limit, options.quota_bytes() < 0 ? server::kNoLimit : options.quota_bytes()));
  response.set_reserve_bytes(
      space.quota_raises_alarm() && options.quota_bytes() >= 0 ? 0 : space.reserve_bytes());
  const server::CompactionPolicy policy = space.compaction_policy();
  response.set_emergency_objection(policy.objection);
  if (policy.objection.empty()) {
    response.set_emergency_retention_seconds(policy.retention / std::chrono::seconds(1));
  }
  response.set_no_space_alarm(std::ranges::count(server.GetHealth().alarms,
                                                 server::AlarmType::kNoSpace,
                                                 &server::AlarmMember::type) > 0);
  ReplyWithUnsupported(call, response);
}

}  // namespace

void AddQuotaMethods(Service& admin) {
  admin.Add("QuotaSet", When::kReadyVoter, QuotaSet);
  admin.Add("QuotaDelete", When::kReadyVoter, QuotaDelete);
  admin.Add("QuotaList", When::kReadyVoter, QuotaList);
  admin.Add("SpaceStatus", When::kReady, SpaceStatus);
}

}  // namespace mainstay::rpc::admin
