// undelete::Cluster reads the current keys and the retained history of the running cluster.
//
// Errors      Errors of the client keep their code, and get the text that mainstayctl prints for
//             them.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "cmd/session/session.h"
#include "cmd/undelete/past.h"
#include "proto/mainstay/history.pb.h"

namespace mainstay::undelete {

class Cluster {
 public:
  // `to` must be open and outlive this object.
  explicit Cluster(const cli::ConnectedSession& to) : to_(to) {}

  // Returns a reader for linearizable range requests. It must not outlive this object.
  RangeReader reader() const;
  // Returns the current version of `key`, or nullopt if the key does not exist.
  StatusOr<std::optional<mvccpb::KeyValue>> Get(const std::string& key) const;
  // Executes a transaction. After Unavailable or a timeout, it may have been applied.
  StatusOr<pb::TxnResponse> Txn(const pb::TxnRequest& request) const;
  // Returns the last retained write of `key` up to `revision`, where 0 means the current revision.
  // The response also has the store's revisions, time and lineage ID. Fails with Unimplemented on
  // etcd.
  StatusOr<KeyHistoryResponse> LastWrite(const std::string& key, int64_t revision = 0) const;
  // Returns the store's revisions, time and lineage ID, as LastWrite() does.
  StatusOr<KeyHistoryResponse> Describe() const { return LastWrite("/"); }
  // Returns the revision that was current at `time_ms`. Fails with OutOfRange or FailedPrecondition
  // if that cannot be determined from the retained history.
  StatusOr<int64_t> RevisionAt(int64_t time_ms) const;
  // Returns true if the lease exists or `lease` is 0. The cluster is asked once for each lease.
  StatusOr<bool> HasLease(int64_t lease);
  // Adds the changes after revision `after`, at least up to revision `until`, to `log`. Fails with
  // OutOfRange if they have been compacted.
  Status ReadChanges(int64_t after, int64_t until, ChangeLog& log) const;

 private:
  const cli::ConnectedSession& to_;
  std::map<int64_t, bool> leases_{{0, true}};
};

}  // namespace mainstay::undelete
