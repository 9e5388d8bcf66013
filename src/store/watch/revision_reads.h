// RevisionReads passes the revision reads of clients (see Hub::OnRevisionRead()) from the event
// loops to a shard. It drops those that need no notification, so they wake no thread.
//
// Threads     All methods are thread-safe.
// Limits      An owner has at most one subscribed stream, with at most one waiting read. A flood of
//             reads therefore takes no memory, and causes no work for the streams of other owners.
#pragma once

#include <cstdint>
#include <utility>

#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"

#include "base/common/mutex.h"

namespace mainstay::watch {

class RevisionReads {
 public:
  // Makes `stream` the stream that the reads of `owner` concern, in place of any other. `revision`
  // has just been reported on it.
  void Subscribe(uint64_t owner, uint64_t stream, int64_t revision) {
    MutexLock lock(mu_);
    subscribed_[owner] = {.stream = stream, .revision = revision};
  }
  // Undoes Subscribe(). Does nothing if `owner` has subscribed another stream since.
  void Unsubscribe(uint64_t owner, uint64_t stream) {
    MutexLock lock(mu_);
    if (const auto at = subscribed_.find(owner);
        at != subscribed_.end() && at->second.stream == stream) {
      subscribed_.erase(at);
    }
  }
  // Records that `owner` has read `revision`. Returns true if the caller must wake the shard.
  [[nodiscard]] bool Add(uint64_t owner, int64_t revision) {
    MutexLock lock(mu_);
    const auto at = subscribed_.find(owner);
    if (at == subscribed_.end() || revision <= at->second.revision) {
      return false;
    }
    at->second.revision = revision;
    return waiting_.insert(at->second.stream).second;
  }
  // Returns the streams whose owners have read a new revision since the previous call. Some of them
  // may have been closed.
  absl::btree_set<uint64_t> Take() {
    MutexLock lock(mu_);
    return std::exchange(waiting_, {});
  }
  // Returns the number of streams that Take() would return.
  size_t size() const {
    MutexLock lock(mu_);
    return waiting_.size();
  }

 private:
  struct Subscription {
    uint64_t stream;
    int64_t revision;  // The newest revision that the stream has been told, or is about to be.
  };

  mutable Mutex mu_;
  absl::flat_hash_map<uint64_t, Subscription> subscribed_ ABSL_GUARDED_BY(mu_);  // By owner.
  absl::btree_set<uint64_t> waiting_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::watch
