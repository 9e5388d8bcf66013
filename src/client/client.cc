#include "mainstay/client.h"

#include <grpcpp/generic/generic_stub.h>

#include <utility>

#include "base/common/error_table.h"
#include "base/common/keys.h"
#include "base/common/status.h"
#include "client/admin_client.h"
#include "client/transport.h"
#include "proto/etcdserverpb/rpc.grpc.pb.h"

namespace mainstay::client {
namespace {

// Whether a call is safe to retry when the server may already have executed it.
enum class Kind { kRepeatable, kOnce };

// Calls the unary stub method `method` with `request`, with retries, and returns the response.
template <class Request, class Response, class Stub>
absl::StatusOr<Response> Run(Transport& transport,
                             Kind kind,
                             const CallOptions& call,
                             const Request& request,
                             grpc::Status (Stub::*method)(grpc::ClientContext*,
                                                          const Request&,
                                                          Response*)) {
  Response response;
  const absl::Status status = transport.Unary(
      kind == Kind::kRepeatable, call,
      [&](const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context) {
        return (Stub(channel).*method)(&context, request, &response);
      });
  MS_RETURN_IF_ERROR(status);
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
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::KV::Stub::Range);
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
  return Run(*transport_, Kind::kOnce, call, request, &pb::KV::Stub::Put);
}

absl::StatusOr<pb::DeleteRangeResponse> Client::DeleteRange(const pb::DeleteRangeRequest& request,
                                                            CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::KV::Stub::DeleteRange);
}

absl::StatusOr<pb::TxnResponse> Client::Txn(const pb::TxnRequest& request, CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::KV::Stub::Txn);
}

absl::StatusOr<pb::CompactionResponse> Client::Compact(const pb::CompactionRequest& request,
                                                       CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::KV::Stub::Compact);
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
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Lease::Stub::LeaseGrant);
}

absl::StatusOr<pb::LeaseRevokeResponse> Client::LeaseRevoke(int64_t id, CallOptions call) {
  pb::LeaseRevokeRequest request;
  request.set_id(id);
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Lease::Stub::LeaseRevoke);
}

absl::StatusOr<pb::LeaseTimeToLiveResponse> Client::LeaseTimeToLive(int64_t id,
                                                                    bool keys,
                                                                    CallOptions call) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(keys);
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Lease::Stub::LeaseTimeToLive);
}

absl::StatusOr<pb::LeaseLeasesResponse> Client::LeaseList(CallOptions call) {
  return Run(*transport_, Kind::kRepeatable, call, pb::LeaseLeasesRequest(),
             &pb::Lease::Stub::LeaseLeases);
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
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Cluster::Stub::MemberList);
}

absl::StatusOr<pb::MemberAddResponse> Client::MemberAdd(const std::vector<std::string>& peer_urls,
                                                        bool learner,
                                                        CallOptions call) {
  pb::MemberAddRequest request;
  request.mutable_peerurls()->Add(peer_urls.begin(), peer_urls.end());
  request.set_islearner(learner);
  return Run(*transport_, Kind::kOnce, call, request, &pb::Cluster::Stub::MemberAdd);
}

absl::StatusOr<pb::MemberRemoveResponse> Client::MemberRemove(uint64_t id, CallOptions call) {
  pb::MemberRemoveRequest request;
  request.set_id(id);
  return Run(*transport_, Kind::kOnce, call, request, &pb::Cluster::Stub::MemberRemove);
}

absl::StatusOr<pb::MemberUpdateResponse> Client::MemberUpdate(
    uint64_t id, const std::vector<std::string>& peer_urls, CallOptions call) {
  pb::MemberUpdateRequest request;
  request.set_id(id);
  request.mutable_peerurls()->Add(peer_urls.begin(), peer_urls.end());
  return Run(*transport_, Kind::kOnce, call, request, &pb::Cluster::Stub::MemberUpdate);
}

absl::StatusOr<pb::MemberPromoteResponse> Client::MemberPromote(uint64_t id, CallOptions call) {
  pb::MemberPromoteRequest request;
  request.set_id(id);
  return Run(*transport_, Kind::kOnce, call, request, &pb::Cluster::Stub::MemberPromote);
}

absl::StatusOr<pb::StatusResponse> Client::Status(CallOptions call) {
  return Run(*transport_, Kind::kRepeatable, call, pb::StatusRequest(),
             &pb::Maintenance::Stub::Status);
}

absl::StatusOr<pb::AlarmResponse> Client::Alarm(const pb::AlarmRequest& request, CallOptions call) {
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Maintenance::Stub::Alarm);
}

absl::StatusOr<pb::DefragmentResponse> Client::Defragment(CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, pb::DefragmentRequest(),
             &pb::Maintenance::Stub::Defragment);
}

absl::StatusOr<pb::HashKVResponse> Client::HashKv(int64_t revision, CallOptions call) {
  pb::HashKVRequest request;
  request.set_revision(revision);
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Maintenance::Stub::HashKV);
}

absl::StatusOr<pb::MoveLeaderResponse> Client::MoveLeader(uint64_t target, CallOptions call) {
  pb::MoveLeaderRequest request;
  request.set_targetid(target);
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Maintenance::Stub::MoveLeader);
}

absl::StatusOr<pb::DowngradeResponse> Client::Downgrade(const pb::DowngradeRequest& request,
                                                        CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::Maintenance::Stub::Downgrade);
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
  return Run(*transport_, Kind::kOnce, call, pb::AuthEnableRequest(), &pb::Auth::Stub::AuthEnable);
}

absl::StatusOr<pb::AuthDisableResponse> Client::AuthDisable(CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, pb::AuthDisableRequest(),
             &pb::Auth::Stub::AuthDisable);
}

absl::StatusOr<pb::AuthStatusResponse> Client::AuthStatus(CallOptions call) {
  return Run(*transport_, Kind::kRepeatable, call, pb::AuthStatusRequest(),
             &pb::Auth::Stub::AuthStatus);
}

absl::StatusOr<pb::AuthUserAddResponse> Client::UserAdd(const pb::AuthUserAddRequest& request,
                                                        CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::UserAdd);
}

absl::StatusOr<pb::AuthUserGetResponse> Client::UserGet(std::string_view name, CallOptions call) {
  pb::AuthUserGetRequest request;
  request.set_name(std::string(name));
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Auth::Stub::UserGet);
}

absl::StatusOr<pb::AuthUserListResponse> Client::UserList(CallOptions call) {
  return Run(*transport_, Kind::kRepeatable, call, pb::AuthUserListRequest(),
             &pb::Auth::Stub::UserList);
}

absl::StatusOr<pb::AuthUserDeleteResponse> Client::UserDelete(std::string_view name,
                                                              CallOptions call) {
  pb::AuthUserDeleteRequest request;
  request.set_name(std::string(name));
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::UserDelete);
}

absl::StatusOr<pb::AuthUserChangePasswordResponse> Client::UserChangePassword(
    std::string_view name, std::string_view password, CallOptions call) {
  pb::AuthUserChangePasswordRequest request;
  request.set_name(std::string(name));
  request.set_password(std::string(password));
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::UserChangePassword);
}

absl::StatusOr<pb::AuthUserGrantRoleResponse> Client::UserGrantRole(std::string_view user,
                                                                    std::string_view role,
                                                                    CallOptions call) {
  pb::AuthUserGrantRoleRequest request;
  request.set_user(std::string(user));
  request.set_role(std::string(role));
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::UserGrantRole);
}

absl::StatusOr<pb::AuthUserRevokeRoleResponse> Client::UserRevokeRole(std::string_view user,
                                                                      std::string_view role,
                                                                      CallOptions call) {
  pb::AuthUserRevokeRoleRequest request;
  request.set_name(std::string(user));
  request.set_role(std::string(role));
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::UserRevokeRole);
}

absl::StatusOr<pb::AuthRoleAddResponse> Client::RoleAdd(std::string_view role, CallOptions call) {
  pb::AuthRoleAddRequest request;
  request.set_name(std::string(role));
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::RoleAdd);
}

absl::StatusOr<pb::AuthRoleGetResponse> Client::RoleGet(std::string_view role, CallOptions call) {
  pb::AuthRoleGetRequest request;
  request.set_role(std::string(role));
  return Run(*transport_, Kind::kRepeatable, call, request, &pb::Auth::Stub::RoleGet);
}

absl::StatusOr<pb::AuthRoleListResponse> Client::RoleList(CallOptions call) {
  return Run(*transport_, Kind::kRepeatable, call, pb::AuthRoleListRequest(),
             &pb::Auth::Stub::RoleList);
}

absl::StatusOr<pb::AuthRoleDeleteResponse> Client::RoleDelete(std::string_view role,
                                                              CallOptions call) {
  pb::AuthRoleDeleteRequest request;
  request.set_role(std::string(role));
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::RoleDelete);
}

absl::StatusOr<pb::AuthRoleGrantPermissionResponse> Client::RoleGrantPermission(
    const pb::AuthRoleGrantPermissionRequest& request, CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::RoleGrantPermission);
}

absl::StatusOr<pb::AuthRoleRevokePermissionResponse> Client::RoleRevokePermission(
    const pb::AuthRoleRevokePermissionRequest& request, CallOptions call) {
  return Run(*transport_, Kind::kOnce, call, request, &pb::Auth::Stub::RoleRevokePermission);
}

Status AdminClient::Call(const google::protobuf::Message& request,
                         google::protobuf::Message* response,
                         CallOptions call,
                         Retry retry) {
  constexpr std::string_view kSuffix = "Request";
  const std::string type(request.GetDescriptor()->name());
  const std::string path = "/mainstay.Admin/" + type.substr(0, type.size() - kSuffix.size());
  return transport_->Unary(
      retry == Retry::kYes, call,
      [&](const std::shared_ptr<grpc::Channel>& channel, grpc::ClientContext& context) {
        using google::protobuf::MessageLite;
        grpc::CompletionQueue queue;
        const auto pending =
            grpc::TemplatedGenericStub<MessageLite, MessageLite>(channel).PrepareUnaryCall(
                &context, path, request, &queue);
        pending->StartCall();
        grpc::Status status;
        pending->Finish(response, &status, /*tag=*/&status);
        void* tag = nullptr;
        bool ok = false;
        queue.Next(&tag, &ok);
        return status;
      });
}

}  // namespace mainstay::client
