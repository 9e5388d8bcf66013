#include "base/fetch/grpc_call.h"

#include <algorithm>
#include <memory>
#include <optional>

#include "base/common/coding.h"
#include "base/common/text.h"
#include "base/fetch/http_client.h"

namespace mainstay::fetch {

StatusOr<std::string> CallGrpc(const std::string& url,
                               const std::string& unix_socket,
                               std::string_view request,
                               std::chrono::milliseconds timeout) {
  constexpr size_t kPrefixBytes = 5;  // A compression flag and a four-byte length.
  std::string body(kPrefixBytes, '\0');
  StoreBE32(&body[1], static_cast<uint32_t>(request.size()));
  body += request;
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<HttpClient> client, HttpClient::Create({}));
  const HttpRequest call{.method = "POST",
                         .url = url,
                         .headers = {{"content-type", "application/grpc"},
                                     {"te", "trailers"},
                                     {"user-agent", "mainstay"}},
                         .body = body,
                         .timeout = timeout,
                         .response_bytes_max = 64 << 10,
                         .http2 = true,
                         .unix_socket = unix_socket};
  MS_ASSIGN_OR_RETURN(const HttpResponse response, client->Call(call));
  const std::optional<int> code = ToInteger<int>(response.Header("grpc-status"));
  if (!code.has_value()) {
    return Unavailable("the response has no gRPC status");
  }
  if (*code != 0) {
    return Status(static_cast<absl::StatusCode>(*code), response.Header("grpc-message"));
  }
  return response.body.substr(std::min(response.body.size(), kPrefixBytes));
}

}  // namespace mainstay::fetch
