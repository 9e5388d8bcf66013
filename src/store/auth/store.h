// auth::Store: users, roles, permissions, and whether authentication is on.
//
// Role        apply changes it, in the same atomic batch as the applied index; everyone else reads
//             immutable views.
// Invariants  I1 the rows say what view() says, in etcd's bytes.
//             I2 a change depends on the request and the state before it only.
// Threads     view(), enabled(): any. All else: "apply".
// Errors      etcd's; a refused change has no effect. Malformed rows are DataLoss.
// Limits      None on the number of users and roles. A change copies their lists.
// Sources     etcd: server/auth/store.go; docs/on-disk-format.md, buckets auth*.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/common/error.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "store/auth/records.h"
#include "store/auth/view.h"

namespace mainstay::backend {
class WriteBatch;
}

namespace mainstay::auth {

inline constexpr std::string_view kBuckets[] = {"auth", "authRoles", "authUsers"};

// Recovery: one row of one of kBuckets, in their order.
Status LoadEntry(std::string_view bucket, std::string_view key, std::string_view value, View* to);

class Store {
 public:
  explicit Store(View loaded = {});
  Store(const Store&) = delete;
  Store& operator=(const Store&) = delete;

  // ---- apply
  // A snapshot replaced the store.
  void Adopt(View loaded) { Publish(std::move(loaded)); }
  // Replaces all rows by those of `next`, which came from another cluster.
  void Replace(View next, backend::WriteBatch& batch);
  Error Enable(backend::WriteBatch& batch);
  void Disable(backend::WriteBatch& batch);
  // `password` is bcrypt's text, which the proposer made; nullopt: the request has none that can be
  // read (kNoPasswordUser).
  Error AddUser(std::string_view name,
                std::optional<std::string> password,
                bool no_password,
                backend::WriteBatch& batch);
  Error DeleteUser(std::string_view name, backend::WriteBatch& batch);
  Error ChangePassword(std::string_view name,
                       std::optional<std::string> password,
                       backend::WriteBatch& batch);
  Error GrantRole(std::string_view user, std::string_view role, backend::WriteBatch& batch);
  Error RevokeRole(std::string_view user, std::string_view role, backend::WriteBatch& batch);
  Error AddRole(std::string_view name, backend::WriteBatch& batch);
  Error DeleteRole(std::string_view name, backend::WriteBatch& batch);
  Error GrantPermission(std::string_view role,
                        const std::optional<Permission>& permission,
                        backend::WriteBatch& batch);
  Error RevokePermission(std::string_view role,
                         std::string_view key,
                         std::string_view range_end,
                         backend::WriteBatch& batch);

  // ---- reads
  std::shared_ptr<const View> view() const;
  // Cheap.
  bool enabled() const { return enabled_.load(std::memory_order_acquire); }

 private:
  // The next state, one revision further; its row is in the batch.
  View Next(backend::WriteBatch& batch) const;
  void Publish(View next);

  std::atomic<bool> enabled_{false};
  mutable Mutex mu_;
  std::shared_ptr<const View> view_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::auth
