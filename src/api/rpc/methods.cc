// The table of all RPC methods. It contains every method that etcd 3.7 serves on its client port,
// plus server reflection and Mainstay's own Admin service.
//
// Sources     etcd: server/etcdserver/api/v3rpc/grpc.go.
#include "api/rpc/admin.h"
#include "api/rpc/auth.h"
#include "api/rpc/cluster.h"
#include "api/rpc/election.h"
#include "api/rpc/health.h"
#include "api/rpc/kv.h"
#include "api/rpc/lease.h"
#include "api/rpc/lock.h"
#include "api/rpc/maintenance.h"
#include "api/rpc/method.h"
#include "api/rpc/watch.h"

namespace mainstay::rpc {
namespace {

constexpr MethodType kUnary = MethodType::kUnary;
constexpr MethodType kServerStream = MethodType::kServerStream;
constexpr MethodType kBidiStream = MethodType::kBidiStream;

constexpr std::string_view kKv = "etcdserverpb.KV";
constexpr std::string_view kWatch = "etcdserverpb.Watch";
constexpr std::string_view kLease = "etcdserverpb.Lease";
constexpr std::string_view kCluster = "etcdserverpb.Cluster";
constexpr std::string_view kMaintenance = "etcdserverpb.Maintenance";
constexpr std::string_view kAuth = "etcdserverpb.Auth";
constexpr std::string_view kLock = "v3lockpb.Lock";
constexpr std::string_view kElection = "v3electionpb.Election";
constexpr std::string_view kHealth = "grpc.health.v1.Health";

// Expands "Range" to the two type names "etcdserverpb.RangeRequest" and
// "etcdserverpb.RangeResponse".
#define MS_TYPES(name) "etcdserverpb." name "Request", "etcdserverpb." name "Response"

void AddKv(std::vector<Method>* to) {
  to->push_back({kKv,
                 "Range",
                 kUnary,
                 MS_TYPES("Range"),
                 kv::Range,
                 nullptr,
                 {"/v3/kv/range"},
                 /*served_to_learner=*/true});
  to->push_back({kKv, "RangeStream", kServerStream, "etcdserverpb.RangeRequest",
                 "etcdserverpb.RangeStreamResponse", nullptr, kv::RangeStream});
  to->push_back({kKv, "Put", kUnary, MS_TYPES("Put"), kv::Put, nullptr, {"/v3/kv/put"}});
  to->push_back({kKv,
                 "DeleteRange",
                 kUnary,
                 MS_TYPES("DeleteRange"),
                 kv::DeleteRange,
                 nullptr,
                 {"/v3/kv/deleterange"}});
  to->push_back({kKv, "Txn", kUnary, MS_TYPES("Txn"), kv::Txn, nullptr, {"/v3/kv/txn"}});
  to->push_back({kKv,
                 "Compact",
                 kUnary,
                 MS_TYPES("Compaction"),
                 kv::Compact,
                 nullptr,
                 {"/v3/kv/compaction"}});
}

void AddWatchAndLease(std::vector<Method>* to) {
  to->push_back({kWatch, "Watch", kBidiStream, MS_TYPES("Watch"), nullptr, Watch, {"/v3/watch"}});
  to->push_back({kLease,
                 "LeaseGrant",
                 kUnary,
                 MS_TYPES("LeaseGrant"),
                 lease_service::Grant,
                 nullptr,
                 {"/v3/lease/grant"}});
  to->push_back({kLease,
                 "LeaseRevoke",
                 kUnary,
                 MS_TYPES("LeaseRevoke"),
                 lease_service::Revoke,
                 nullptr,
                 {"/v3/lease/revoke", "/v3/kv/lease/revoke"}});
  to->push_back({kLease,
                 "LeaseKeepAlive",
                 kBidiStream,
                 MS_TYPES("LeaseKeepAlive"),
                 nullptr,
                 lease_service::KeepAlive,
                 {"/v3/lease/keepalive"}});
  to->push_back({kLease,
                 "LeaseTimeToLive",
                 kUnary,
                 MS_TYPES("LeaseTimeToLive"),
                 lease_service::TimeToLive,
                 nullptr,
                 {"/v3/lease/timetolive", "/v3/kv/lease/timetolive"}});
  to->push_back({kLease,
                 "LeaseLeases",
                 kUnary,
                 MS_TYPES("LeaseLeases"),
                 lease_service::Leases,
                 nullptr,
                 {"/v3/lease/leases", "/v3/kv/lease/leases"}});
}

void AddCluster(std::vector<Method>* to) {
  const auto add = [to](std::string_view name, std::string_view request, std::string_view response,
                        UnaryFn fn, std::string_view route) {
    to->push_back({kCluster, name, kUnary, request, response, fn, nullptr, {route}});
  };
  add("MemberAdd", MS_TYPES("MemberAdd"), cluster::MemberAdd, "/v3/cluster/member/add");
  add("MemberRemove", MS_TYPES("MemberRemove"), cluster::MemberRemove, "/v3/cluster/member/remove");
  add("MemberUpdate", MS_TYPES("MemberUpdate"), cluster::MemberUpdate, "/v3/cluster/member/update");
  add("MemberList", MS_TYPES("MemberList"), cluster::MemberList, "/v3/cluster/member/list");
  add("MemberPromote", MS_TYPES("MemberPromote"), cluster::MemberPromote,
      "/v3/cluster/member/promote");
}

void AddMaintenance(std::vector<Method>* to) {
  namespace m = maintenance;
  to->push_back({kMaintenance,
                 "Alarm",
                 kUnary,
                 MS_TYPES("Alarm"),
                 m::Alarm,
                 nullptr,
                 {"/v3/maintenance/alarm"}});
  to->push_back({kMaintenance,
                 "Status",
                 kUnary,
                 MS_TYPES("Status"),
                 m::Status,
                 nullptr,
                 {"/v3/maintenance/status"},
                 /*served_to_learner=*/true,
                 /*served_without_store=*/true});
  to->push_back({kMaintenance,
                 "Defragment",
                 kUnary,
                 MS_TYPES("Defragment"),
                 m::Defragment,
                 nullptr,
                 {"/v3/maintenance/defragment"}});
  to->push_back(
      {kMaintenance, "Hash", kUnary, MS_TYPES("Hash"), m::Hash, nullptr, {"/v3/maintenance/hash"}});
  to->push_back({kMaintenance,
                 "HashKV",
                 kUnary,
                 MS_TYPES("HashKV"),
                 m::HashKv,
                 nullptr,
                 {"/v3/maintenance/hashkv"}});
  to->push_back({kMaintenance,
                 "Snapshot",
                 kServerStream,
                 MS_TYPES("Snapshot"),
                 nullptr,
                 m::Snapshot,
                 {"/v3/maintenance/snapshot"},
                 /*served_to_learner=*/true});
  to->push_back({kMaintenance,
                 "MoveLeader",
                 kUnary,
                 MS_TYPES("MoveLeader"),
                 m::MoveLeader,
                 nullptr,
                 {"/v3/maintenance/transfer-leadership"}});
  to->push_back({kMaintenance,
                 "Downgrade",
                 kUnary,
                 MS_TYPES("Downgrade"),
                 m::Downgrade,
                 nullptr,
                 {"/v3/maintenance/downgrade"}});
}

void AddAuth(std::vector<Method>* to) {
  const auto add = [to](std::string_view name, std::string_view request, std::string_view response,
                        UnaryFn fn, std::string_view route) {
    to->push_back({kAuth, name, kUnary, request, response, fn, nullptr, {route}});
  };
  namespace a = auth_service;
  add("AuthEnable", MS_TYPES("AuthEnable"), a::Enable, "/v3/auth/enable");
  add("AuthDisable", MS_TYPES("AuthDisable"), a::Disable, "/v3/auth/disable");
  add("AuthStatus", MS_TYPES("AuthStatus"), a::Status, "/v3/auth/status");
  add("Authenticate", MS_TYPES("Authenticate"), a::Authenticate, "/v3/auth/authenticate");
  add("UserAdd", MS_TYPES("AuthUserAdd"), a::UserAdd, "/v3/auth/user/add");
  add("UserGet", MS_TYPES("AuthUserGet"), a::UserGet, "/v3/auth/user/get");
  add("UserList", MS_TYPES("AuthUserList"), a::UserList, "/v3/auth/user/list");
  add("UserDelete", MS_TYPES("AuthUserDelete"), a::UserDelete, "/v3/auth/user/delete");
  add("UserChangePassword", MS_TYPES("AuthUserChangePassword"), a::UserChangePassword,
      "/v3/auth/user/changepw");
  add("UserGrantRole", MS_TYPES("AuthUserGrantRole"), a::UserGrantRole, "/v3/auth/user/grant");
  add("UserRevokeRole", MS_TYPES("AuthUserRevokeRole"), a::UserRevokeRole, "/v3/auth/user/revoke");
  add("RoleAdd", MS_TYPES("AuthRoleAdd"), a::RoleAdd, "/v3/auth/role/add");
  add("RoleGet", MS_TYPES("AuthRoleGet"), a::RoleGet, "/v3/auth/role/get");
  add("RoleList", MS_TYPES("AuthRoleList"), a::RoleList, "/v3/auth/role/list");
  add("RoleDelete", MS_TYPES("AuthRoleDelete"), a::RoleDelete, "/v3/auth/role/delete");
  add("RoleGrantPermission", MS_TYPES("AuthRoleGrantPermission"), a::RoleGrantPermission,
      "/v3/auth/role/grant");
  add("RoleRevokePermission", MS_TYPES("AuthRoleRevokePermission"), a::RoleRevokePermission,
      "/v3/auth/role/revoke");
}

void AddLockAndElection(std::vector<Method>* to) {
  const auto add = [to](std::string_view service, std::string_view name, std::string_view request,
                        std::string_view response, UnaryFn fn, std::string_view route) {
    Method method{service, name, kUnary, request, response, fn, nullptr, {route}};
    method.metrics_on_use = true;
    method.waits_for_others = name == "Lock" || name == "Campaign";
    to->push_back(std::move(method));
  };
  add(kLock, "Lock", "v3lockpb.LockRequest", "v3lockpb.LockResponse", lock::Lock, "/v3/lock/lock");
  add(kLock, "Unlock", "v3lockpb.UnlockRequest", "v3lockpb.UnlockResponse", lock::Unlock,
      "/v3/lock/unlock");
  add(kElection, "Campaign", "v3electionpb.CampaignRequest", "v3electionpb.CampaignResponse",
      election::Campaign, "/v3/election/campaign");
  add(kElection, "Proclaim", "v3electionpb.ProclaimRequest", "v3electionpb.ProclaimResponse",
      election::Proclaim, "/v3/election/proclaim");
  add(kElection, "Leader", "v3electionpb.LeaderRequest", "v3electionpb.LeaderResponse",
      election::Leader, "/v3/election/leader");
  add(kElection, "Resign", "v3electionpb.ResignRequest", "v3electionpb.ResignResponse",
      election::Resign, "/v3/election/resign");
  Method observe{kElection,
                 "Observe",
                 kServerStream,
                 "v3electionpb.LeaderRequest",
                 "v3electionpb.LeaderResponse",
                 nullptr,
                 election::Observe,
                 {"/v3/election/observe"}};
  observe.metrics_on_use = true;
  to->push_back(std::move(observe));
}

void AddStandardServices(std::vector<Method>* to) {
  constexpr std::string_view kCheckRequest = "grpc.health.v1.HealthCheckRequest";
  constexpr std::string_view kCheckResponse = "grpc.health.v1.HealthCheckResponse";
  to->push_back({kHealth, "Check", kUnary, kCheckRequest, kCheckResponse, HealthCheck});
  to->push_back(
      {kHealth, "Watch", kServerStream, kCheckRequest, kCheckResponse, nullptr, HealthWatch});
  to->push_back({kHealth, "List", kUnary, "grpc.health.v1.HealthListRequest",
                 "grpc.health.v1.HealthListResponse", HealthList});
  const auto reflection = [to](std::string_view service, std::string_view request,
                               std::string_view response, StreamFn fn) {
    Method method{service, "ServerReflectionInfo", kBidiStream, request, response, nullptr, fn};
    // Register the metrics of this method only when it is first called. etcd has no reflection
    // service, so /metrics should not list one unless a client uses it.
    method.metrics_on_use = true;
    to->push_back(std::move(method));
  };
  reflection("grpc.reflection.v1.ServerReflection", "grpc.reflection.v1.ServerReflectionRequest",
             "grpc.reflection.v1.ServerReflectionResponse", ReflectionV1);
  reflection("grpc.reflection.v1alpha.ServerReflection",
             "grpc.reflection.v1alpha.ServerReflectionRequest",
             "grpc.reflection.v1alpha.ServerReflectionResponse", ReflectionV1Alpha);
}

#undef MS_TYPES
#define MS_ADMIN_METHOD(name)                                                                   \
  Method {                                                                                      \
    "mainstay.Admin", #name, kUnary, "mainstay." #name "Request", "mainstay." #name "Response", \
        admin::name                                                                             \
  }

void AddAdmin(std::vector<Method>* to) {
  const auto add = [to](Method method) -> Method& {
    method.metrics_on_use = true;
    return to->emplace_back(std::move(method));
  };
  // Adds a method that only a member with a usable store serves. `part` is null unless the method covers
  // the whole cluster.
  const auto add_reading = [&add](Method method, PartFn part = nullptr) -> Method& {
    method.served_to_learner = true;
    method.part = part;
    return add(std::move(method));
  };
  // Adds a method that also works while the member is starting or its store is faulty.
  const auto add_diagnostic = [&add_reading](Method method, PartFn part = nullptr) {
    add_reading(std::move(method), part).served_without_store = true;
  };
  add(MS_ADMIN_METHOD(QuotaSet));
  add(MS_ADMIN_METHOD(QuotaDelete));
  add(MS_ADMIN_METHOD(QuotaList));
  add_reading(MS_ADMIN_METHOD(SpaceStatus));
  add_reading(MS_ADMIN_METHOD(Usage));
  add_reading(MS_ADMIN_METHOD(HotKeys));
  add_reading(MS_ADMIN_METHOD(KeyHistory), admin::KeyHistoryPart);
  add_reading(MS_ADMIN_METHOD(RevisionAtTime), admin::RevisionAtTimePart);
  add_reading(MS_ADMIN_METHOD(LeaseHolders), admin::LeaseUsesPart);
  add_reading(MS_ADMIN_METHOD(Locks), admin::LeaseUsesPart);
  add_diagnostic(MS_ADMIN_METHOD(ClusterStatus));
  add_diagnostic(MS_ADMIN_METHOD(Diagnostics), admin::DiagnosticsPart);
  add_diagnostic(MS_ADMIN_METHOD(Clients), admin::ClientsPart);
  add_diagnostic(MS_ADMIN_METHOD(KillClient), admin::KillClientPart);
  add_diagnostic(MS_ADMIN_METHOD(Watchers), admin::WatchersPart);
  add_diagnostic(MS_ADMIN_METHOD(SlowRequests), admin::SlowRequestsPart);
  for (Method method : {MS_ADMIN_METHOD(BackupStatus), MS_ADMIN_METHOD(BackupNow),
                        MS_ADMIN_METHOD(BackupList), MS_ADMIN_METHOD(BackupCheck)}) {
    method.response_type = "mainstay.BackupResponse";
    add_diagnostic(std::move(method), admin::BackupPart);
  }
}

#undef MS_ADMIN_METHOD

}  // namespace

std::vector<Method> AllMethods() {
  std::vector<Method> methods;
  AddKv(&methods);
  AddWatchAndLease(&methods);
  AddCluster(&methods);
  AddAuth(&methods);
  AddMaintenance(&methods);
  const size_t standard = methods.size();
  AddStandardServices(&methods);
  for (size_t i = standard; i < methods.size(); ++i) {
    methods[i].served_without_store = true;
  }
  AddLockAndElection(&methods);
  AddAdmin(&methods);
  return methods;
}

}  // namespace mainstay::rpc
