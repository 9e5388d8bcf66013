// PinnedState: a member's whole state at one applied index, which is what a snapshot writes out.
//
// Ownership  Holds resources of the engine until it is destroyed: release it soon.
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
  // The engine's content at the same moment: the buckets beside `key`.
  std::shared_ptr<const backend::Backend> backend;
  std::shared_ptr<const backend::Snapshot> rows;
};

}  // namespace mainstay::server
