// MigrationClient calls the API that a member serves on --listen-migration-urls during a live
// migration. `mainstayctl migrate` uses it. It is not part of the public client API.
//
// Threads     All methods are thread-safe.
// Errors      Errors are reported as in Client. Step(), Range() and HashKv() are not retried after
//             Unavailable.
#pragma once

#include <memory>
#include <utility>

#include "base/common/status.h"
#include "mainstay/client.h"
#include "proto/migrationpb/migration.pb.h"

namespace mainstay::client {

class MigrationClient {
 public:
  // Creates a client and logs in. `login` sets the timeout of the login.
  static StatusOr<MigrationClient> Create(Options options, CallOptions login);

  // Logs in and stores the token for later calls. Does nothing if Options::user is empty.
  Status Login(CallOptions call);
  // Asks a member of the new cluster to perform one step of `mainstayctl migrate`, such as
  // importing a batch of changes. Returns the state of the migration after the step.
  StatusOr<migrationpb::State> Step(const migrationpb::StepRequest& request, CallOptions call);
  // Reads keys from the new cluster, into which `mainstayctl migrate` copies the data.
  StatusOr<pb::RangeResponse> Range(const pb::RangeRequest& request, CallOptions call);
  // Returns the hash of the key-value history of the new cluster, into which `mainstayctl migrate`
  // copies the data.
  StatusOr<pb::HashKVResponse> HashKv(const pb::HashKVRequest& request, CallOptions call);

 private:
  explicit MigrationClient(std::shared_ptr<Transport> transport)
      : transport_(std::move(transport)) {}
  std::shared_ptr<Transport> transport_;
};

}  // namespace mainstay::client
