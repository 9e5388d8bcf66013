// The handlers of the service mainstay.Admin. proto/mainstay/admin.proto documents each method.
//
// Threads     All handlers run on the call's event loop.
#pragma once

#include "api/rpc/call.h"
#include "base/common/buffer.h"

namespace mainstay::rpc::admin {

void ClusterStatus(const CallPtr& call, Buffer request);
void QuotaSet(const CallPtr& call, Buffer request);
void QuotaDelete(const CallPtr& call, Buffer request);
void QuotaList(const CallPtr& call, Buffer request);
void SpaceStatus(const CallPtr& call, Buffer request);

}  // namespace mainstay::rpc::admin
