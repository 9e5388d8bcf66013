// MigrationClient: the calls that a member serves on --listen-migration-urls. Internal.
//
// Threads  Any.
// Errors   As Client's. No call is repeated after Unavailable.
#pragma once

#include <memory>
#include <utility>

#include "base/common/status.h"
#include "mainstay/client.h"
#include "proto/migrationpb/migration.pb.h"

namespace mainstay::client {

class MigrationClient {
 public:
  static StatusOr<MigrationClient> Create(Options options, CallOptions login);

  Status Login(CallOptions call);
  StatusOr<migrationpb::State> Step(const migrationpb::StepRequest& request, CallOptions call);
  StatusOr<pb::RangeResponse> Range(const pb::RangeRequest& request, CallOptions call);
  StatusOr<pb::HashKVResponse> HashKv(const pb::HashKVRequest& request, CallOptions call);

 private:
  explicit MigrationClient(std::shared_ptr<Transport> transport)
      : transport_(std::move(transport)) {}
  std::shared_ptr<Transport> transport_;
};

}  // namespace mainstay::client
