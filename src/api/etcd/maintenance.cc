#include "api/etcd/maintenance.h"

#include <algorithm>
#include <utility>

#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "member/request/alarms.h"

namespace mainstay::api::maintenance {
namespace {

using Access = member::Access;

etcdserverpb::AlarmType ToProto(member::AlarmType type) {
  return static_cast<etcdserverpb::AlarmType>(type);
}

std::string AlarmLine(const member::AlarmMember& alarm) {
  return "memberID:" + std::to_string(alarm.member.value()) +
         " alarm:" + member::AlarmName(alarm.type);
}

// Returns true if the API defines the alarm type `type`, or if an alarm of that type is active. The
// second case lets clients clear an alarm of an undefined type, which an etcd member in the same
// cluster can raise.
bool IsKnownAlarm(const Call& call, etcdserverpb::AlarmType type) {
  return etcdserverpb::AlarmType_IsValid(type) ||
         std::ranges::any_of(
             ServerOf(call).GetHealth().alarms,
             [type](const member::AlarmMember& alarm) { return ToProto(alarm.type) == type; });
}

void Alarm(const CallPtr& call, Buffer request) {
  etcdserverpb::AlarmRequest alarm;
  if (!ParseRequest(call, request, &alarm)) {
    return;
  }
  if (!etcdserverpb::AlarmRequest_AlarmAction_IsValid(alarm.action()) ||
      !IsKnownAlarm(*call, alarm.alarm())) {
    return FinishError(call, Error::kUnknownEnum);
  }
  const bool read_only = alarm.action() == etcdserverpb::AlarmRequest::GET;
  if (!Permitted(call, read_only ? Access::kAuthenticated : Access::kAdmin)) {
    return;
  }
  // An alarm can name any member ID, and each one is stored.
  constexpr size_t kAlarmsMax = 1024;
  if (alarm.action() == etcdserverpb::AlarmRequest::ACTIVATE &&
      ServerOf(*call).GetHealth().alarms.size() >= kAlarmsMax) {
    return call->Finish(
        {Code::kResourceExhausted, "mainstay: there are too many alarms; run `alarm disarm`"});
  }
  ProposeFor(call, member::RequestKind::kAlarm, std::move(request),
             [read_only, type = alarm.alarm()](const CallPtr& c, member::Reply&& r) {
               std::vector<member::AlarmMember>& alarms =
                   std::get<member::AlarmResult>(r.body).alarms;
               if (read_only) {
                 alarms = ServerOf(*c).GetHealth().alarms;  // This list also shows a full store.
                 std::erase_if(alarms, [type](const member::AlarmMember& a) {
                   return type != etcdserverpb::NONE && ToProto(a.type) != type;
                 });
               }
               etcdserverpb::AlarmResponse response;
               FillHeader(response.mutable_header(), MakeHeader(*c, r));
               for (const member::AlarmMember& a : alarms) {
                 etcdserverpb::AlarmMember* to = response.add_alarms();
                 to->set_memberid(a.member.value());
                 to->set_alarm(ToProto(a.type));
               }
               ReplyWith(c, response);
             });
}

void Status(const CallPtr& call, const etcdserverpb::StatusRequest&) {
  const member::MemberStatus status = ServerOf(*call).GetStatus();
  etcdserverpb::StatusResponse response;
  FillHeader(response.mutable_header(), MakeHeader(*call, status.revision));
  response.set_version(status.version);
  response.set_dbsize(status.db_size_bytes);
  response.set_leader(status.leader.value());
  response.set_raftindex(status.raft_index);
  response.set_raftterm(status.raft_term);
  response.set_raftappliedindex(status.raft_applied_index);
  response.set_dbsizeinuse(status.db_size_in_use_bytes);
  response.set_islearner(status.is_learner);
  response.set_storageversion(status.storage_version);
  response.set_dbsizequota(status.db_size_quota_bytes);
  etcdserverpb::DowngradeInfo* downgrade = response.mutable_downgradeinfo();
  downgrade->set_enabled(!status.downgrade_target.empty());
  downgrade->set_targetversion(status.downgrade_target);
  if (status.leader == MemberId(0)) {
    response.add_errors(std::string(ErrorText(Error::kNoLeader)));
  } else if (const member::HealthInfo health = ServerOf(*call).GetHealth();
             !health.serving && !health.stall.empty()) {
    response.add_errors(health.StallError());
  }
  if (call->loop().services().starting()) {
    response.add_errors(std::string(kStartingText));
  }
  for (const member::AlarmMember& alarm : status.alarms) {
    response.add_errors(AlarmLine(alarm));
  }
  ReplyWith(call, response);
}

void Defragment(const CallPtr& call, const etcdserverpb::DefragmentRequest&) {
  const auto respond = [](const CallPtr& c, member::Reply&&) { c->Reply({}); };
  ServerOf(*call).Defragment(RespondTo(call, respond));
}

void Hash(const CallPtr& call, const etcdserverpb::HashRequest&) {
  const auto respond = [](const CallPtr& c, member::Reply&& r) {
    etcdserverpb::HashResponse response;
    FillHeader(response.mutable_header(), MakeCurrentHeader(*c));
    response.set_hash(std::get<member::HashResult>(r.body).hash);
    ReplyWith(c, response);
  };
  ServerOf(*call).Hash(RespondTo(call, respond));
}

void HashKv(const CallPtr& call, const etcdserverpb::HashKVRequest& hash) {
  const auto respond = [](const CallPtr& c, member::Reply&& r) {
    const auto& result = std::get<member::HashKvResult>(r.body);
    etcdserverpb::HashKVResponse response;
    FillHeader(response.mutable_header(), MakeCurrentHeader(*c));
    response.set_hash(result.hash);
    response.set_compact_revision(result.compact_revision);
    response.set_hash_revision(result.hash_revision);
    ReplyWith(c, response);
  };
  ServerOf(*call).HashKv(hash.revision(), RespondTo(call, respond));
}

void MoveLeader(const CallPtr& call, const etcdserverpb::MoveLeaderRequest& move) {
  const auto respond = [](const CallPtr& c, member::Reply&&) { c->Reply({}); };
  ServerOf(*call).MoveLeader(MemberId(move.targetid()), RespondTo(call, respond));
}

void Downgrade(const CallPtr& call, const etcdserverpb::DowngradeRequest& downgrade) {
  if (!etcdserverpb::DowngradeRequest_DowngradeAction_IsValid(downgrade.action())) {
    return FinishError(call, Error::kUnknownMethod);
  }
  const auto action = static_cast<member::Server::DowngradeAction>(downgrade.action());
  const auto respond = [](const CallPtr& c, member::Reply&& r) {
    etcdserverpb::DowngradeResponse response;
    FillHeader(response.mutable_header(), MakeCurrentHeader(*c));
    if (const auto* result = std::get_if<member::DowngradeResult>(&r.body)) {
      response.set_version(result->version);
    }
    ReplyWith(c, response);
  };
  ServerOf(*call).Downgrade(action, downgrade.version(), RespondTo(call, respond));
}

}  // namespace

void Register(MethodRegistry& registry) {
  ServiceBuilder service(registry, "Maintenance", etcdserverpb::AlarmRequest::descriptor(),
                         MetricsFrom::kStart);
  service.Add("Alarm", Alarm, {.who = Who::kHandlerDecides, .routes = {"/v3/maintenance/alarm"}});
  service.Add("Status", Status,
              {.who = Who::kAnyUser, .when = When::kAlways, .routes = {"/v3/maintenance/status"}});
  service.Add("Defragment", Defragment, {.routes = {"/v3/maintenance/defragment"}});
  service.Add("Hash", Hash, {.routes = {"/v3/maintenance/hash"}});
  service.Add("HashKV", HashKv, {.routes = {"/v3/maintenance/hashkv"}});
  service.Add(
      "Snapshot", Snapshot,
      {.who = Who::kHandlerDecides, .when = When::kReady, .routes = {"/v3/maintenance/snapshot"}});
  service.Add("MoveLeader", MoveLeader, {.routes = {"/v3/maintenance/transfer-leadership"}});
  service.Add("Downgrade", Downgrade, {.routes = {"/v3/maintenance/downgrade"}});
}

}  // namespace mainstay::api::maintenance
