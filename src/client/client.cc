#include "mainstay/client.h"

#include <utility>

#include "base/common/error_table.h"
#include "base/common/keys.h"
#include "base/common/status.h"
#include "client/admin_client.h"
#include "client/transport.h"
#include "client/unary_call.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

// Whether a call is safe to retry when the server may already have executed it.
enum class Kind { kRepeatable, kOnce };

// Calls the unary method `path` with `request`, with retries, and returns the response.
template <class Response>
absl::StatusOr<Response> Run(Transport& transport,
                             Kind kind,
                             const CallOptions& call,
                             const google::protobuf::MessageLite& request,
                             const std::string& path) {
  Response response;
  MS_RETURN_IF_ERROR(
      transport.Unary(kind == Kind::kRepeatable, call, UnaryCall{path, request, response}));
  return response;
}

pb::LeaseKeepAliveRequest KeepAliveRequest(int64_t id) {
  pb::LeaseKeepAliveRequest request;
  request.set_id(id);
  return request;
}

}  // namespace

std::string PrefixEnd(std::string_view prefix) {
  return RangeEndOfPrefix(prefix);
}

absl::StatusOr<std::unique_ptr<Client>> Client::Create(Options options,
                                                       std::chrono::nanoseconds dial_timeout) {
  MS_ASSIGN_OR_RETURN(std::shared_ptr<Transport> transport, Transport::Create(std::move(options)));
  MS_RETURN_IF_ERROR(transport->Login(transport->Deadline(CallOptions{.timeout = dial_timeout})));
  return std::unique_ptr<Client>(new Client(std::move(transport)));
}

Client::Client(std::shared_ptr<Transport> transport) : transport_(std::move(transport)) {}
Client::~Client() = default;

const std::vector<std::string>& Client::endpoints() const {
  return transport_->options().endpoints;
}

absl::StatusOr<std::optional<std::string>> Client::Get(std::string_view key) {
  pb::RangeRequest request;
  request.set_key(key.data(), key.size());
  MS_ASSIGN_OR_RETURN(const pb::RangeResponse response, Range(request));
  if (response.kvs().empty()) {
    return std::optional<std::string>();
  }
  return std::optional<std::string>(response.kvs(0).value());
}

absl::Status Client::Put(std::string_view key, std::string_view value, int64_t lease) {
  pb::PutRequest request;
  request.set_key(key.data(), key.size());
  request.set_value(value.data(), value.size());
  request.set_lease(lease);
  return Put(request).status();
}

absl::StatusOr<int64_t> Client::Delete(std::string_view key, std::string_view range_end) {
  pb::DeleteRangeRequest request;
  request.set_key(key.data(), key.size());
  request.set_range_end(range_end.data(), range_end.size());
  MS_ASSIGN_OR_RETURN(const pb::DeleteRangeResponse response, DeleteRange(request));
  return response.deleted();
}

absl::StatusOr<pb::RangeResponse> Client::Range(const pb::RangeRequest& request, CallOptions call) {
  return Run<pb::RangeResponse>(*transport_, Kind::kRepeatable, call, request,
                                "/etcdserverpb.KV/Range");
}

absl::StatusOr<pb::RangeResponse> Client::RangeStream(const pb::RangeRequest& request,
                                                      CallOptions call) {
  pb::RangeResponse all;
  const absl::Status status = transport_->Unary(
      true, call, [&](const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context) {
        all.Clear();
        auto stub = pb::KV::NewStub(channel);
        auto reader = stub->RangeStream(&context, request);
        pb::RangeStreamResponse part;
        while (reader->Read(&part)) {
          all.MergeFrom(part.range_response());
        }
        return reader->Finish();
      });
  MS_RETURN_IF_ERROR(status);
  return all;
}

absl::StatusOr<pb::PutResponse> Client::Put(const pb::PutRequest& request, CallOptions call) {
  return Run<pb::PutResponse>(*transport_, Kind::kOnce, call, request, "/etcdserverpb.KV/Put");
}

absl::StatusOr<pb::DeleteRangeResponse> Client::DeleteRange(const pb::DeleteRangeRequest& request,
                                                            CallOptions call) {
  return Run<pb::DeleteRangeResponse>(*transport_, Kind::kOnce, call, request,
                                      "/etcdserverpb.KV/DeleteRange");
}

absl::StatusOr<pb::TxnResponse> Client::Txn(const pb::TxnRequest& request, CallOptions call) {
  return Run<pb::TxnResponse>(*transport_, Kind::kOnce, call, request, "/etcdserverpb.KV/Txn");
}

absl::StatusOr<pb::CompactionResponse> Client::Compact(const pb::CompactionRequest& request,
                                                       CallOptions call) {
  return Run<pb::CompactionResponse>(*transport_, Kind::kOnce, call, request,
                                     "/etcdserverpb.KV/Compact");
}

std::unique_ptr<Watch> Client::StartWatch(WatchOptions options) {
  return std::make_unique<Watch>(transport_, std::move(options));
}

absl::StatusOr<pb::LeaseGrantResponse> Client::LeaseGrant(int64_t ttl_s,
                                                          int64_t id,
                                                          CallOptions call) {
  pb::LeaseGrantRequest request;
  request.set_ttl(ttl_s);
  request.set_id(id);
  return Run<pb::LeaseGrantResponse>(*transport_, Kind::kRepeatable, call, request,
                                     "/etcdserverpb.Lease/LeaseGrant");
}

absl::StatusOr<pb::LeaseRevokeResponse> Client::LeaseRevoke(int64_t id, CallOptions call) {
  pb::LeaseRevokeRequest request;
  request.set_id(id);
  return Run<pb::LeaseRevokeResponse>(*transport_, Kind::kRepeatable, call, request,
                                      "/etcdserverpb.Lease/LeaseRevoke");
}

absl::StatusOr<pb::LeaseTimeToLiveResponse> Client::LeaseTimeToLive(int64_t id,
                                                                    bool keys,
                                                                    CallOptions call) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(keys);
  return Run<pb::LeaseTimeToLiveResponse>(*transport_, Kind::kRepeatable, call, request,
                                          "/etcdserverpb.Lease/LeaseTimeToLive");
}

absl::StatusOr<pb::LeaseLeasesResponse> Client::LeaseList(CallOptions call) {
  return Run<pb::LeaseLeasesResponse>(*transport_, Kind::kRepeatable, call,
                                      pb::LeaseLeasesRequest(), "/etcdserverpb.Lease/LeaseLeases");
}

absl::StatusOr<pb::LeaseKeepAliveResponse> Client::LeaseKeepAliveOnce(int64_t id,
                                                                      CallOptions call) {
  pb::LeaseKeepAliveResponse response;
  const absl::Status status = transport_->Unary(
      true, call, [&](const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context) {
        auto stub = pb::Lease::NewStub(channel);
        auto stream = stub->LeaseKeepAlive(&context);
        const bool responded = stream->Write(KeepAliveRequest(id)) && stream->Read(&response);
        stream->WritesDone();
        if (responded) {
          // The lease has been renewed, so cancel the stream instead of waiting for its final
          // status.
          context.TryCancel();
          return grpc::Status::OK;
        }
        return stream->Finish();
      });
  MS_RETURN_IF_ERROR(status);
  if (response.ttl() <= 0) {
    return EtcdStatus(Error::kLeaseNotFound);
  }
  return response;
}

std::unique_ptr<LeaseKeeper> Client::KeepAlive(int64_t id) {
  return std::make_unique<LeaseKeeper>(transport_, id);
}

absl::StatusOr<pb::MemberListResponse> Client::MemberList(bool linearizable, CallOptions call) {
  pb::MemberListRequest request;
  request.set_linearizable(linearizable);
  return Run<pb::MemberListResponse>(*transport_, Kind::kRepeatable, call, request,
                                     "/etcdserverpb.Cluster/MemberList");
}

absl::StatusOr<pb::MemberAddResponse> Client::MemberAdd(const std::vector<std::string>& peer_urls,
                                                        bool learner,
                                                        CallOptions call) {
  pb::MemberAddRequest request;
  request.mutable_peerurls()->Add(peer_urls.begin(), peer_urls.end());
  request.set_islearner(learner);
  return Run<pb::MemberAddResponse>(*transport_, Kind::kOnce, call, request,
                                    "/etcdserverpb.Cluster/MemberAdd");
}

absl::StatusOr<pb::MemberRemoveResponse> Client::MemberRemove(uint64_t id, CallOptions call) {
  pb::MemberRemoveRequest request;
  request.set_id(id);
  return Run<pb::MemberRemoveResponse>(*transport_, Kind::kOnce, call, request,
                                       "/etcdserverpb.Cluster/MemberRemove");
}

absl::StatusOr<pb::MemberUpdateResponse> Client::MemberUpdate(
    uint64_t id, const std::vector<std::string>& peer_urls, CallOptions call) {
  pb::MemberUpdateRequest request;
  request.set_id(id);
  request.mutable_peerurls()->Add(peer_urls.begin(), peer_urls.end());
  return Run<pb::MemberUpdateResponse>(*transport_, Kind::kOnce, call, request,
                                       "/etcdserverpb.Cluster/MemberUpdate");
}

absl::StatusOr<pb::MemberPromoteResponse> Client::MemberPromote(uint64_t id, CallOptions call) {
  pb::MemberPromoteRequest request;
  request.set_id(id);
  return Run<pb::MemberPromoteResponse>(*transport_, Kind::kOnce, call, request,
                                        "/etcdserverpb.Cluster/MemberPromote");
}

absl::StatusOr<pb::StatusResponse> Client::Status(CallOptions call) {
  return Run<pb::StatusResponse>(*transport_, Kind::kRepeatable, call, pb::StatusRequest(),
                                 "/etcdserverpb.Maintenance/Status");
}

absl::StatusOr<pb::AlarmResponse> Client::Alarm(const pb::AlarmRequest& request, CallOptions call) {
  return Run<pb::AlarmResponse>(*transport_, Kind::kRepeatable, call, request,
                                "/etcdserverpb.Maintenance/Alarm");
}

absl::StatusOr<pb::DefragmentResponse> Client::Defragment(CallOptions call) {
  return Run<pb::DefragmentResponse>(*transport_, Kind::kOnce, call, pb::DefragmentRequest(),
                                     "/etcdserverpb.Maintenance/Defragment");
}

absl::StatusOr<pb::HashKVResponse> Client::HashKv(int64_t revision, CallOptions call) {
  pb::HashKVRequest request;
  request.set_revision(revision);
  return Run<pb::HashKVResponse>(*transport_, Kind::kRepeatable, call, request,
                                 "/etcdserverpb.Maintenance/HashKV");
}

absl::StatusOr<pb::MoveLeaderResponse> Client::MoveLeader(uint64_t target, CallOptions call) {
  pb::MoveLeaderRequest request;
  request.set_targetid(target);
  return Run<pb::MoveLeaderResponse>(*transport_, Kind::kRepeatable, call, request,
                                     "/etcdserverpb.Maintenance/MoveLeader");
}

absl::StatusOr<pb::DowngradeResponse> Client::Downgrade(const pb::DowngradeRequest& request,
                                                        CallOptions call) {
  return Run<pb::DowngradeResponse>(*transport_, Kind::kOnce, call, request,
                                    "/etcdserverpb.Maintenance/Downgrade");
}

absl::StatusOr<SnapshotInfo> Client::Snapshot(
    const std::function<absl::Status(std::string_view)>& sink, CallOptions call) {
  SnapshotInfo info;
  absl::Status sink_status;
  const absl::Status status = transport_->Unary(
      true, call, [&](const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context) {
        auto stub = pb::Maintenance::NewStub(channel);
        auto reader = stub->Snapshot(&context, pb::SnapshotRequest());
        pb::SnapshotResponse part;
        while (sink_status.ok() && reader->Read(&part)) {
          sink_status = sink(part.blob());
          info.bytes += part.blob().size();
          info.version = part.version();
        }
        if (!sink_status.ok()) {
          context.TryCancel();
        }
        const grpc::Status ended = reader->Finish();
        if (info.bytes == 0 && sink_status.ok()) {
          return ended;
        }
        // Return OK so that Transport does not retry the download. A retry would pass the same data
        // to `sink` a second time. Any real error reaches the caller through `sink_status`.
        sink_status.Update(FromGrpc(ended));
        return grpc::Status();
      });
  MS_RETURN_IF_ERROR(sink_status);
  MS_RETURN_IF_ERROR(status);
  return info;
}

absl::StatusOr<pb::AuthEnableResponse> Client::AuthEnable(CallOptions call) {
  return Run<pb::AuthEnableResponse>(*transport_, Kind::kOnce, call, pb::AuthEnableRequest(),
                                     "/etcdserverpb.Auth/AuthEnable");
}

absl::StatusOr<pb::AuthDisableResponse> Client::AuthDisable(CallOptions call) {
  return Run<pb::AuthDisableResponse>(*transport_, Kind::kOnce, call, pb::AuthDisableRequest(),
                                      "/etcdserverpb.Auth/AuthDisable");
}

absl::StatusOr<pb::AuthStatusResponse> Client::AuthStatus(CallOptions call) {
  return Run<pb::AuthStatusResponse>(*transport_, Kind::kRepeatable, call, pb::AuthStatusRequest(),
                                     "/etcdserverpb.Auth/AuthStatus");
}

absl::StatusOr<pb::AuthUserAddResponse> Client::UserAdd(const pb::AuthUserAddRequest& request,
                                                        CallOptions call) {
  return Run<pb::AuthUserAddResponse>(*transport_, Kind::kOnce, call, request,
                                      "/etcdserverpb.Auth/UserAdd");
}

absl::StatusOr<pb::AuthUserGetResponse> Client::UserGet(std::string_view name, CallOptions call) {
  pb::AuthUserGetRequest request;
  request.set_name(std::string(name));
  return Run<pb::AuthUserGetResponse>(*transport_, Kind::kRepeatable, call, request,
                                      "/etcdserverpb.Auth/UserGet");
}

absl::StatusOr<pb::AuthUserListResponse> Client::UserList(CallOptions call) {
  return Run<pb::AuthUserListResponse>(*transport_, Kind::kRepeatable, call,
                                       pb::AuthUserListRequest(), "/etcdserverpb.Auth/UserList");
}

absl::StatusOr<pb::AuthUserDeleteResponse> Client::UserDelete(std::string_view name,
                                                              CallOptions call) {
  pb::AuthUserDeleteRequest request;
  request.set_name(std::string(name));
  return Run<pb::AuthUserDeleteResponse>(*transport_, Kind::kOnce, call, request,
                                         "/etcdserverpb.Auth/UserDelete");
}

absl::StatusOr<pb::AuthUserChangePasswordResponse> Client::UserChangePassword(
    std::string_view name, std::string_view password, CallOptions call) {
  pb::AuthUserChangePasswordRequest request;
  request.set_name(std::string(name));
  request.set_password(std::string(password));
  return Run<pb::AuthUserChangePasswordResponse>(*transport_, Kind::kOnce, call, request,
                                                 "/etcdserverpb.Auth/UserChangePassword");
}

absl::StatusOr<pb::AuthUserGrantRoleResponse> Client::UserGrantRole(std::string_view user,
                                                                    std::string_view role,
                                                                    CallOptions call) {
  pb::AuthUserGrantRoleRequest request;
  request.set_user(std::string(user));
  request.set_role(std::string(role));
  return Run<pb::AuthUserGrantRoleResponse>(*transport_, Kind::kOnce, call, request,
                                            "/etcdserverpb.Auth/UserGrantRole");
}

absl::StatusOr<pb::AuthUserRevokeRoleResponse> Client::UserRevokeRole(std::string_view user,
                                                                      std::string_view role,
                                                                      CallOptions call) {
  pb::AuthUserRevokeRoleRequest request;
  request.set_name(std::string(user));
  request.set_role(std::string(role));
  return Run<pb::AuthUserRevokeRoleResponse>(*transport_, Kind::kOnce, call, request,
                                             "/etcdserverpb.Auth/UserRevokeRole");
}

absl::StatusOr<pb::AuthRoleAddResponse> Client::RoleAdd(std::string_view role, CallOptions call) {
  pb::AuthRoleAddRequest request;
  request.set_name(std::string(role));
  return Run<pb::AuthRoleAddResponse>(*transport_, Kind::kOnce, call, request,
                                      "/etcdserverpb.Auth/RoleAdd");
}

absl::StatusOr<pb::AuthRoleGetResponse> Client::RoleGet(std::string_view role, CallOptions call) {
  pb::AuthRoleGetRequest request;
  request.set_role(std::string(role));
  return Run<pb::AuthRoleGetResponse>(*transport_, Kind::kRepeatable, call, request,
                                      "/etcdserverpb.Auth/RoleGet");
}

absl::StatusOr<pb::AuthRoleListResponse> Client::RoleList(CallOptions call) {
  return Run<pb::AuthRoleListResponse>(*transport_, Kind::kRepeatable, call,
                                       pb::AuthRoleListRequest(), "/etcdserverpb.Auth/RoleList");
}

absl::StatusOr<pb::AuthRoleDeleteResponse> Client::RoleDelete(std::string_view role,
                                                              CallOptions call) {
  pb::AuthRoleDeleteRequest request;
  request.set_role(std::string(role));
  return Run<pb::AuthRoleDeleteResponse>(*transport_, Kind::kOnce, call, request,
                                         "/etcdserverpb.Auth/RoleDelete");
}

absl::StatusOr<pb::AuthRoleGrantPermissionResponse> Client::RoleGrantPermission(
    const pb::AuthRoleGrantPermissionRequest& request, CallOptions call) {
  return Run<pb::AuthRoleGrantPermissionResponse>(*transport_, Kind::kOnce, call, request,
                                                  "/etcdserverpb.Auth/RoleGrantPermission");
}

absl::StatusOr<pb::AuthRoleRevokePermissionResponse> Client::RoleRevokePermission(
    const pb::AuthRoleRevokePermissionRequest& request, CallOptions call) {
  return Run<pb::AuthRoleRevokePermissionResponse>(*transport_, Kind::kOnce, call, request,
                                                   "/etcdserverpb.Auth/RoleRevokePermission");
}

Status AdminClient::Call(const google::protobuf::Message& request,
                         google::protobuf::Message* response,
                         CallOptions call,
                         Retry retry) {
  constexpr std::string_view kSuffix = "Request";
  const std::string type(request.GetDescriptor()->name());
  const std::string path = "/mainstay.Admin/" + type.substr(0, type.size() - kSuffix.size());
  return transport_->Unary(retry == Retry::kYes, call, UnaryCall{path, request, *response});
}

}  // namespace mainstay::client
