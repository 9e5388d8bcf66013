#include "api/etcd/migration.h"

#include <string>
#include <utility>

#include "api/rpc/grpc_handler.h"
#include "api/rpc/protobuf.h"
#include "api/rpc/service_builder.h"
#include "member/request/etcd_limits.h"
#include "member/request/quota.h"
#include "proto/migrationpb/migration.pb.h"

namespace mainstay::rpc {
namespace {

void RespondToMigrationStep(const CallPtr& call, const server::MigrateResult& result) {
  if (!result.refusal.empty()) {
    return call->Finish({Code::kFailedPrecondition, "mainstay: " + std::string(result.refusal)});
  }
  call->Reply(BufferChain(Buffer::Copy(result.state)));
}

void ServeMigrationStep(const CallPtr& call, Buffer request) {
  migrationpb::StepRequest step;
  if (!ParseRequest(call, request, &step)) {
    return;
  }
  if (step.action() == migrationpb::StepRequest::GET) {
    return AfterBarrier(call, [call] {
      RespondToMigrationStep(call, {.state = ServerOf(*call).Members()->migration});
    });
  }
  // If this cluster is not the target of a migration, reject the request before it reaches the Raft
  // log. Such a cluster may contain etcd members, which cannot apply a migration entry.
  if (!ServerOf(*call).Members()->migrating) {
    return RespondToMigrationStep(call, {.refusal = "the cluster does not wait for a migration"});
  }
  for (const migrationpb::AuthRow& entry : step.auth_rows()) {
    if (entry.name().size() > server::kAuthNameBytesMax) {
      return FinishError(call, Error::kNameTooLong);
    }
  }
  if (step.changes_size() + step.leases_size() > 0) {
    const server::MemberStatus status = ServerOf(*call).GetStatus();
    if (server::OverQuota(status.db_size_quota_bytes, status.db_size_in_use_bytes,
                          request.size())) {
      return FinishError(call, Error::kNoSpace);
    }
  }
  ProposeFor(call, server::RequestKind::kMigrate, std::move(request),
             [](const CallPtr& c, server::Reply&& reply) {
               RespondToMigrationStep(c, std::get<server::MigrateResult>(reply.body));
             });
}

}  // namespace

MigrationFront::MigrationFront(Services& services)
    : services_(services),
      methods_(services.metric_registry(), services.options().extensive_metrics),
      step_(ServiceBuilder(
                methods_, "Migration", migrationpb::StepRequest::descriptor(), MetricsFrom::kStart)
                .Add("Step", ServeMigrationStep)) {}

std::unique_ptr<net::GrpcSink> MigrationFront::OnCall(net::GrpcCall& call) {
  const std::string_view path = call.path();
  if (path == step_.path) {
    return BeginGrpcCall(services_, step_, call);
  }
  const bool reads = path == "/etcdserverpb.KV/Range" ||
                     path == "/etcdserverpb.Maintenance/HashKV" ||
                     path == "/etcdserverpb.Maintenance/Snapshot";
  if (path == "/etcdserverpb.Auth/Authenticate" ||
      (reads && services_.server().Members()->migrating)) {
    return BeginGrpcCall(services_, *services_.methods().Find(path), call);
  }
  return nullptr;
}

}  // namespace mainstay::rpc
