#include "cmd/bootstrap/cluster_client.h"

#include "fmt/format.h"

#include "base/common/error_table.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {
namespace {

// Sends `request` to each endpoint in turn, and parses the first successful response.
Status CallAnyEndpoint(const ClusterClient& client,
                       const std::string& method,
                       const std::string& token,
                       const google::protobuf::MessageLite& request,
                       google::protobuf::MessageLite* response) {
  const net::GrpcRequest call{.method = "/etcdserverpb." + method,
                              .message = request.SerializeAsString(),
                              .token = token,
                              .timeout = client.timeout};
  Status last = Unavailable("no endpoint");
  for (const std::string& endpoint : client.endpoints) {
    const StatusOr<std::string> got = client.call_grpc(endpoint, call);
    if (got.ok() && response->ParseFromString(*got)) {
      return absl::OkStatus();
    }
    last = Annotate(absl::StatusCode::kUnavailable,
                    got.ok() ? Unavailable("invalid response") : got.status(),
                    fmt::format("{} at {}: ", method, endpoint));
  }
  return last;
}

}  // namespace

Status ClusterClient::Call(const std::string& method,
                           const google::protobuf::MessageLite& request,
                           google::protobuf::MessageLite* response) const {
  etcdserverpb::AuthenticateResponse session;
  if (!user.empty()) {
    etcdserverpb::AuthenticateRequest login;
    login.set_name(user);
    login.set_password(password);
    const Status status = CallAnyEndpoint(*this, "Auth/Authenticate", {}, login, &session);
    // Like etcd's client, continue without a token if the cluster needs none.
    if (!status.ok() && EtcdErrorOf(status) != Error::kAuthNotEnabled) {
      return status;
    }
  }
  return CallAnyEndpoint(*this, method, session.token(), request, response);
}

}  // namespace mainstay::cmd
