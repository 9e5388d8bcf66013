// Error: every failure that an API client can receive. Names follow etcd's (ErrGRPCxxx without
// the prefix). The gRPC code and the exact text of each are in one table, src/api/rpc/errors.cc.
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
  // Texts that etcd sends without a declared constant.
  kContextDeadlineExceeded,  // DeadlineExceeded "context deadline exceeded"
  kNotPrimaryLessor,         // Unknown "not a primary lessor"
  kLeaderTransferTimeout,  // Unknown "etcdserver: request timed out, leader transfer took too long"
  kUnknownMethod,          // Unknown "etcdserver: unknown method"
  kRangeStreamSortOrder,   // Unimplemented "RangeStream does not support custom sort orders"
  kRangeStreamFilters,     // Unimplemented "RangeStream does not support revision filters"
  // Of Lock and Election.
  kSessionExpired,     // Unknown "mutex: session is expired"
  kElectionNotLeader,  // Unknown "election: not leader"
  kElectionNoLeader,   // Unknown "election: no leader"
  kLeaderNotProvided,  // Unknown "\"leader\" field must be provided"
  // Of Auth.
  kNoPasswordUser,  // Unknown "auth: authentication failed, password was given for no password ..."
  kVerifyOnly,      // Unknown "auth: token signing attempted with verify-only key"
  kPasswordTooLong,  // Unknown "bcrypt: password length exceeds 72 bytes"
  // Mainstay's own.
  kInternal,     // Internal, the text goes with it in the log
  kOverloaded,   // ResourceExhausted: a memory or queue budget is used up
  kUnknownEnum,  // InvalidArgument: an enum value that no version defines
  kStoreFault,   // Unavailable: this member is fetching a new store from the leader
  kLastVoter,    // FailedPrecondition: the change would leave the cluster without a voter
  kNameTooLong,  // InvalidArgument: etcd could not store a user or role of that name
  kCount,
};

// Clients compare etcd's error texts exactly, so an explanation cannot be appended to them. It
// travels in this gRPC trailer. The client library puts it into the absl::Status as a payload under
// the same name.
inline constexpr char kErrorDetailKey[] = "mainstay-error-detail-bin";

// A value or the Error that kept it from being made.
template <class T>
class [[nodiscard]] ErrorOr {
 public:
  ErrorOr(T value)
      : state_(std::in_place_index<0>, std::move(value)) {}       // NOLINT: as absl::StatusOr
  ErrorOr(Error error) : state_(std::in_place_index<1>, error) {  // NOLINT: as absl::StatusOr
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
