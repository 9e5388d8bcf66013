// DistributedLock is the lock behind the `lock` and `elect` commands. Each contender puts a key
// with its own lease under the lock's name, and the key with the lowest create revision holds the
// lock. The keys have the same layout as in etcd's client/v3/concurrency package, so these commands
// and etcd's clients can contend for the same lock.
//
// Threads     Interrupt() may be called from any thread, and from a signal handler. All other
//             methods must be called from one thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "absl/status/status.h"

#include "mainstay/client.h"

namespace mainstay::cmd {

class DistributedLock {
 public:
  explicit DistributedLock(client::Client& client) : client_(client) {}

  // Grants a lease with a TTL of `ttl_s` seconds and keeps it alive. If the process dies, the lease
  // expires and releases the lock. Call this before Acquire().
  absl::Status StartSession(int64_t ttl_s);
  // Puts this client's key with `value` under `name`, and blocks until that key holds the lock.
  // Returns Cancelled if Interrupt() is called while it waits.
  absl::Status Acquire(const std::string& name, const std::string& value);
  // Deletes this client's key, which passes the lock to the next waiter. As in etcdctl, the lease
  // is not revoked and is left to expire.
  absl::Status Release();
  // Blocks until the lease is lost or Interrupt() is called. Returns true if the lease was lost.
  bool WaitUntilLost();
  // Makes Acquire() and WaitUntilLost() stop waiting.
  void Interrupt();

  const std::string& key() const { return key_; }
  // Returns the cluster's revision at the time when the lock was acquired.
  int64_t revision() const { return header_revision_; }
  bool interrupted() const { return interrupted_.load(); }

 private:
  // Blocks until no key under `prefix` is older than this client's key.
  absl::Status WaitForOlder(const std::string& prefix);

  client::Client& client_;
  int64_t lease_ = 0;
  std::unique_ptr<client::LeaseKeeper> keeper_;
  std::string key_;
  int64_t create_revision_ = 0;
  int64_t header_revision_ = 0;
  // Set by Interrupt(), which another thread may call. Acquire() and WaitUntilLost() poll this flag
  // while they wait.
  std::atomic<bool> interrupted_{false};
};

}  // namespace mainstay::cmd
