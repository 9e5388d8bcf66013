// PinnedState is a consistent view of a member's complete state at one applied index. Snapshots are
// created from it.
//
// Ownership   It pins backend resources until it is destroyed, so do not hold it longer than
//             needed.
#pragma once

#include <memory>

#include "raft/types.h"
#include "store/backend/backend.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

struct PinnedState {
  mvcc::ReadView view;
  Index applied_index;
  Term applied_term;
  raft::ConfState conf_state;
  std::shared_ptr<const membership::View> members;
  // The backend, and a snapshot of it taken at the same moment as `view`. The snapshot is used to
  // read all buckets other than "key".
  std::shared_ptr<const backend::Backend> backend;
  std::shared_ptr<const backend::Snapshot> backend_snapshot;
};

}  // namespace mainstay::server
