// AdminClient calls the service mainstay.Admin, which proto/mainstay/admin.proto documents. It is
// not part of the public client API.
//
// Threads     All methods are thread-safe.
// Errors      Errors are reported as in Client. An etcd member responds with Unimplemented.
#pragma once

#include <memory>

#include "base/common/status.h"
#include "mainstay/client.h"
#include "proto/mainstay/admin.pb.h"

namespace mainstay::client {

class AdminClient {
 public:
  // Creates a client that shares the connections and the login of `client`.
  explicit AdminClient(const Client& client) : transport_(client.transport_) {}

  // Returns the state of the cluster and of all its members.
  StatusOr<ClusterStatusResponse> ClusterStatus(CallOptions call);
  // Creates or replaces a prefix quota.
  StatusOr<QuotaSetResponse> QuotaSet(const QuotaSetRequest& request, CallOptions call);
  // Deletes a prefix quota. Fails with NotFound if there is no such quota.
  StatusOr<QuotaDeleteResponse> QuotaDelete(const QuotaDeleteRequest& request, CallOptions call);
  // Returns all prefix quotas with their usage.
  StatusOr<QuotaListResponse> QuotaList(const QuotaListRequest& request, CallOptions call);
  // Returns how full the store is, and which protections against a full store are active.
  StatusOr<SpaceStatusResponse> SpaceStatus(const SpaceStatusRequest& request, CallOptions call);

 private:
  std::shared_ptr<Transport> transport_;
};

}  // namespace mainstay::client
