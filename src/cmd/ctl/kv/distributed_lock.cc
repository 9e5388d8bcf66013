#include "cmd/ctl/kv/distributed_lock.h"

#include <fmt/format.h>

#include "base/common/status.h"

namespace mainstay::cmd {
namespace {

namespace pb = ::etcdserverpb;

// How often a waiting method checks whether Interrupt() was called.
constexpr std::chrono::milliseconds kInterruptPollInterval{100};
constexpr char kSessionExpired[] = "mutex: session is expired";

}  // namespace

absl::Status DistributedLock::StartSession(int64_t ttl_s) {
  MS_ASSIGN_OR_RETURN(const auto lease, client_.LeaseGrant(ttl_s));
  lease_ = lease.id();
  keeper_ = client_.KeepAlive(lease_);
  return absl::OkStatus();
}

absl::Status DistributedLock::Acquire(const std::string& name, const std::string& value) {
  const std::string prefix = name + "/";
  key_ = fmt::format("{}{:x}", prefix, static_cast<uint64_t>(lease_));
  pb::TxnRequest request;
  pb::Compare& absent = *request.add_compare();
  absent.set_key(key_);
  absent.set_target(pb::Compare::CREATE);
  absent.set_create_revision(0);
  pb::PutRequest& put = *request.add_success()->mutable_request_put();
  put.set_key(key_);
  put.set_value(value);
  put.set_lease(lease_);
  request.add_failure()->mutable_request_range()->set_key(key_);
  MS_ASSIGN_OR_RETURN(const auto response, client_.Txn(request));
  header_revision_ = response.header().revision();
  create_revision_ = response.succeeded()
                         ? header_revision_
                         : response.responses(0).response_range().kvs(0).create_revision();
  MS_RETURN_IF_ERROR(WaitForOlder(prefix));
  // The lease may have ended during the wait, and another client may hold the lock by now.
  MS_ASSIGN_OR_RETURN(const std::optional<std::string> own, client_.Get(key_));
  return own ? absl::OkStatus() : absl::AbortedError(kSessionExpired);
}

absl::Status DistributedLock::WaitForOlder(const std::string& prefix) {
  pb::RangeRequest older;
  older.set_key(prefix);
  older.set_range_end(client::PrefixEnd(prefix));
  older.set_sort_target(pb::RangeRequest::CREATE);
  older.set_sort_order(pb::RangeRequest::DESCEND);
  older.set_limit(1);
  older.set_max_create_revision(create_revision_ - 1);
  while (true) {
    MS_ASSIGN_OR_RETURN(const auto response, client_.Range(older));
    header_revision_ = response.header().revision();
    if (response.kvs().empty()) {
      return absl::OkStatus();
    }
    client::WatchOptions options;
    options.key = response.kvs(0).key();
    options.start_revision = header_revision_ + 1;
    options.no_put = true;
    const auto watch = client_.StartWatch(std::move(options));
    bool gone = false;
    while (!gone) {
      const auto result = watch->Next(kInterruptPollInterval);
      if (interrupted()) {
        static_cast<void>(Release());
        return absl::CancelledError("context canceled");
      }
      // done() becomes true only when the keeper's responses have been taken.
      if (!keeper_->Next(std::chrono::nanoseconds(1)) && keeper_->done()) {
        return absl::AbortedError(kSessionExpired);
      }
      if (result.has_value() && result->canceled) {
        return result->status;
      }
      gone = result.has_value() && !result->events.empty();
    }
  }
}

absl::Status DistributedLock::Release() {
  return client_.Delete(key_).status();
}

bool DistributedLock::WaitUntilLost() {
  while (!interrupted()) {
    static_cast<void>(keeper_->Next(kInterruptPollInterval));
    if (keeper_->done()) {
      return !interrupted();
    }
  }
  return false;
}

void DistributedLock::Interrupt() {
  interrupted_ = true;
}

}  // namespace mainstay::cmd
