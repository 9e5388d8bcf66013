#include "cmd/bootstrap/gateway_client.h"

#include "fmt/format.h"

#include "api/http/json.h"
#include "base/common/error_table.h"
#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/text.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {
namespace {

constexpr size_t kGatewayErrorBytesMax = 1000;

// Sends `request` as JSON to each endpoint in turn, and parses the first successful response.
Status PostToGateway(const GatewayClient& client,
                     const std::string& path,
                     const std::string& token,
                     const google::protobuf::Message& request,
                     google::protobuf::Message* response) {
  MS_ASSIGN_OR_RETURN(std::string json,
                      http::BytesToJson(request.GetTypeName(), request.SerializeAsString()));
  const transport::Call call{.method = "POST",
                             .path = path,
                             .content_type = "application/json",
                             .body = std::move(json),
                             .authorization = token};
  Status last = Unavailable("no endpoint");
  for (const std::string& endpoint : client.endpoints) {
    const auto failed = [&](std::string_view reason) {
      return Unavailable(fmt::format("{}{}: {}", endpoint, path, reason));
    };
    const StatusOr<transport::UrlResponse> got = client.call_url(endpoint, call, client.timeout);
    if (!got.ok()) {
      last = failed(Message(got.status()));
    } else if (got->response.status != kHttpOk) {
      const std::string body = got->response.body.substr(0, kGatewayErrorBytesMax);
      const std::string message = Json(body)["message"].String();
      last = Annotate(Unavailable(Trim(message.empty() ? body : message)),
                      fmt::format("{}{}: HTTP status {}: ", endpoint, path, got->response.status));
    } else {
      const auto bytes = http::JsonToBytes(response->GetTypeName(), got->response.body);
      return bytes.ok() && response->ParseFromString(*bytes) ? absl::OkStatus()
                                                             : failed("invalid response");
    }
  }
  return last;
}

}  // namespace

Status GatewayClient::Call(const std::string& path,
                           const google::protobuf::Message& request,
                           google::protobuf::Message* response) const {
  etcdserverpb::AuthenticateResponse session;
  if (!user.empty()) {
    etcdserverpb::AuthenticateRequest login;
    login.set_name(user);
    login.set_password(password);
    const Status status = PostToGateway(*this, "/v3/auth/authenticate", {}, login, &session);
    // Like etcd's client, continue without a token if the cluster needs none.
    if (!status.ok() && EtcdErrorOf(status) != Error::kAuthNotEnabled) {
      return status;
    }
  }
  return PostToGateway(*this, path, session.token(), request, response);
}

}  // namespace mainstay::cmd
