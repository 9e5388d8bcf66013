// What RaftDriver shares with its parts, and the queue by which other threads reach them.
#pragma once

#include <algorithm>
#include <utility>
#include <vector>

#include "base/common/queue.h"
#include "base/env/clock.h"
#include "member/request/responder.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"
#include "raft/core.h"

namespace mainstay::server {

// Threads  The references: any. Everything else: "raft".
struct DriverContext {
  // Whether the links to a majority of the voters have been up since then.
  bool QuorumConnectedSince(MonoTime since) const {
    const auto connected =
        std::count_if(conf_state.voters.begin(), conf_state.voters.end(), [&](MemberId id) {
          return id == self || (peers != nullptr && peers->ActiveSince(id) <= since);
        });
    return static_cast<size_t>(connected) > conf_state.voters.size() / 2;
  }

  const Options& options;
  Clock& clock;
  SharedState& shared;
  transport::Peers* const peers;  // null: this member is alone
  const MemberId self;
  raft::Core core;
  raft::ConfState conf_state;
  // The driver flushes both at the end of its round.
  ReplyBatch replies = {};
  std::vector<ApplyItem> to_apply = {};
};

// A queue that wakes "raft" when its first item arrives.
template <class T>
class Inbox : public BoundedQueue<T> {
 public:
  // `count_max` applies to TryPost() only.
  explicit Inbox(DriverContext& context, size_t count_max = 0)
      : BoundedQueue<T>(count_max), waker_(context.shared.raft) {}
  // False if the queue is full; `item` is then unchanged.
  bool TryPost(T&& item) { return WakeFor(this->TryPush(std::move(item))); }
  // For items whose number is bounded elsewhere.
  void Post(T&& item) { WakeFor(this->Push(std::move(item))); }
  // Calls `handle` for each item. True if there were any.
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

}  // namespace mainstay::server
