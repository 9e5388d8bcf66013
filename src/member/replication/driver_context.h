// The state that RaftDriver shares with its helper classes, and the queue type through which other
// threads send work to them.
#pragma once

#include <algorithm>
#include <utility>
#include <vector>

#include "base/common/queue.h"
#include "base/env/clock.h"
#include "member/replication/leader_log.h"
#include "member/request/responder.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"
#include "raft/core.h"
#include "store/membership/cluster.h"

namespace mainstay::member {

// The state that RaftDriver shares with its helper classes. The fields that are references or const
// may be used from any thread. All other fields may be used only on the raft thread.
struct DriverContext {
  // Returns true if a majority of the voters, counting this member, have been connected
  // continuously from `since` until now.
  bool QuorumConnectedSince(MonoTime since) const {
    const auto connected =
        std::count_if(conf_state.voters.begin(), conf_state.voters.end(),
                      [&](MemberId id) { return id == self || peers.ActiveSince(id) <= since; });
    return connected >= membership::QuorumOf(std::ssize(conf_state.voters));
  }

  const Options& options;
  Clock& clock;
  SharedState& shared;
  transport::Peers& peers;
  const MemberId self;
  raft::Core core;
  raft::ConfState conf_state;
  // Output collected during the current RaftDriver::RunOnce() call: replies to clients, and work
  // for the applier. RunOnce() sends both before it returns.
  ReplyBatch replies = {};
  std::vector<ApplyItem> to_apply = {};
  LeaderLog leader_log = {};
};

// A queue that wakes the raft thread when an item is added while the queue is empty.
template <class T>
class Inbox : public BoundedQueue<T> {
 public:
  // `count_max` is the capacity that TryPost() enforces. Post() ignores it.
  explicit Inbox(DriverContext& context, size_t count_max = 0)
      : BoundedQueue<T>(count_max), waker_(context.shared.raft) {}
  // Adds `item`. Returns false, and leaves `item` unchanged, if the queue is full.
  bool TryPost(T&& item) { return WakeFor(this->TryPush(std::move(item))); }
  // Adds `item` even if the queue is full. The caller must bound the number of such items.
  void Post(T&& item) { WakeFor(this->Push(std::move(item))); }
  // Removes all items and calls `handle` for each. Returns true if there were any.
  template <class Handle>
  bool Drain(Handle handle) {
    std::vector<T> items;
    this->PopAll(&items);
    std::for_each(items.begin(), items.end(), handle);
    return !items.empty();
  }

 private:
  using Result = typename BoundedQueue<T>::PushResult;
  bool WakeFor(Result result) {
    if (result == Result::kPushedFirst) {
      waker_.Wake();
    }
    return result != Result::kFull;
  }

  Waker& waker_;
};

}  // namespace mainstay::member
