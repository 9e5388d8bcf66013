// Error lists every error that an API client can receive. The names follow etcd's ErrGRPC...
// constants. src/api/rpc/errors.cc maps each error to its gRPC code and exact text.
#pragma once

#include <cstdint>
#include <utility>
#include <variant>

#include "base/common/check.h"

namespace mainstay {

enum class Error : uint8_t {
  kOk = 0,
  kEmptyKey,
  kKeyNotFound,
  kValueProvided,
  kLeaseProvided,
  kTooManyOps,
  kDuplicateKey,
  kInvalidClientApiVersion,
  kInvalidSortOption,
  kCompacted,
  kFutureRev,
  kNoSpace,
  kLeaseNotFound,
  kLeaseExist,
  kLeaseTtlTooLarge,
  kMemberExist,
  kPeerUrlExist,
  kMemberNotEnoughStarted,
  kMemberBadUrls,
  kMemberNotFound,
  kMemberNotLearner,
  kLearnerNotReady,
  kTooManyLearners,
  kRequestTooLarge,
  kTooManyRequests,
  kRootUserNotExist,
  kRootRoleNotExist,
  kUserAlreadyExist,
  kUserEmpty,
  kUserNotFound,
  kRoleAlreadyExist,
  kRoleNotFound,
  kRoleEmpty,
  kAuthFailed,
  kPermissionNotGiven,
  kPermissionDenied,
  kRoleNotGranted,
  kPermissionNotGranted,
  kAuthNotEnabled,
  kInvalidAuthToken,
  kInvalidAuthMgmt,
  kAuthOldRevision,
  kNoLeader,
  kNotLeader,
  kLeaderChanged,
  kStopped,
  kTimeout,
  kTimeoutDueToLeaderFail,
  kTimeoutDueToConnectionLost,
  kUnhealthy,
  kCorrupt,
  kNotSupportedForLearner,
  kBadLeaderTransferee,
  kWrongDowngradeVersionFormat,
  kInvalidDowngradeTargetVersion,
  kClusterVersionUnavailable,
  kDowngradeInProcess,
  kCanceled,
  kDeadlineExceeded,
  // Errors for which etcd has no named constant. Each comment gives the gRPC code and the text.
  kContextDeadlineExceeded,  // DeadlineExceeded "context deadline exceeded"
  kNotPrimaryLessor,         // Unknown "not a primary lessor"
  kLeaderTransferTimeout,  // Unknown "etcdserver: request timed out, leader transfer took too long"
  kUnknownMethod,          // Unknown "etcdserver: unknown method"
  kRangeStreamSortOrder,   // Unimplemented "RangeStream does not support custom sort orders"
  kRangeStreamFilters,     // Unimplemented "RangeStream does not support revision filters"
  // Errors of the Lock and Election services, with their gRPC codes and texts.
  kSessionExpired,     // Unknown "mutex: session is expired"
  kElectionNotLeader,  // Unknown "election: not leader"
  kElectionNoLeader,   // Unknown "election: no leader"
  kLeaderNotProvided,  // Unknown "\"leader\" field must be provided"
  // Further errors of the Auth service, with their gRPC codes and texts.
  kNoPasswordUser,  // Unknown "auth: authentication failed, password was given for no password ..."
  kVerifyOnly,      // Unknown "auth: token signing attempted with verify-only key"
  kPasswordTooLong,  // Unknown "bcrypt: password length exceeds 72 bytes"
  // Errors that only Mainstay returns. Each comment gives the gRPC code and the cause.
  kInternal,  // Internal: an unexpected failure, whose details are in the server log.
  kOverloaded,  // ResourceExhausted: a memory or queue limit was reached.
  kUnknownEnum,  // InvalidArgument: the request has an undefined enum value.
  kStoreFault,  // Unavailable: this member is replacing its store with a snapshot from the leader.
  kLastVoter,  // FailedPrecondition: the change would leave the cluster without a voter.
  kNameTooLong,  // InvalidArgument: the user or role name is longer than etcd can store.
  kCount,
};

// Clients compare etcd's error texts exactly, so an explanation cannot be appended to them. It
// travels in this gRPC trailer. The client library puts it into the absl::Status as a payload under
// the same name.
inline constexpr char kErrorDetailKey[] = "mainstay-error-detail-bin";

// Holds either a value or an Error, like absl::StatusOr.
template <class T>
class [[nodiscard]] ErrorOr {
 public:
  // Both constructors are implicit, like those of absl::StatusOr.
  ErrorOr(T value) : state_(std::in_place_index<0>, std::move(value)) {}  // NOLINT
  ErrorOr(Error error) : state_(std::in_place_index<1>, error) {          // NOLINT
    MS_CHECK(error != Error::kOk);
  }
  bool ok() const { return state_.index() == 0; }
  Error error() const { return ok() ? Error::kOk : std::get<1>(state_); }
  T& operator*() & { return std::get<0>(state_); }
  const T& operator*() const& { return std::get<0>(state_); }
  T&& operator*() && { return std::get<0>(std::move(state_)); }
  T* operator->() { return &std::get<0>(state_); }
  const T* operator->() const { return &std::get<0>(state_); }

 private:
  std::variant<T, Error> state_;
};

}  // namespace mainstay
