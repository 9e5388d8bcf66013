// AdminClient calls the service mainstay.Admin, which proto/mainstay/admin.proto documents. It is
// not part of the public client API.
//
// Threads     All methods are thread-safe.
// Errors      Errors are reported as in Client. An etcd member responds with Unimplemented.
#pragma once

#include <google/protobuf/message.h>

#include <cstdint>
#include <memory>

#include "base/common/status.h"
#include "mainstay/client.h"

namespace mainstay::client {

class AdminClient {
 public:
  // Creates a client that shares the connections and the login of `client`.
  explicit AdminClient(const Client& client) : transport_(client.transport_) {}

  // Whether a call is sent again if its response is lost. Choose kNo if the second execution would fail.
  enum class Retry : uint8_t { kYes, kNo };

  // Calls the method that the type of `request` is named after, and returns its response. For example,
  // a QuotaListRequest goes to Admin.QuotaList.
  template <class Response>
  StatusOr<Response> Call(const google::protobuf::Message& request,
                          CallOptions call,
                          Retry retry = Retry::kYes) {
    Response response;
    MS_RETURN_IF_ERROR(Call(request, &response, call, retry));
    return response;
  }
  // Like the overload above, for a caller that learns the types only at run time.
  Status Call(const google::protobuf::Message& request,
              google::protobuf::Message* response,
              CallOptions call,
              Retry retry = Retry::kYes);

 private:
  std::shared_ptr<Transport> transport_;
};

}  // namespace mainstay::client
