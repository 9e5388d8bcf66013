#include "api/rpc/errors.h"

#include <string>

#include "base/common/error_table.h"
#include "base/env/disk_errors.h"

namespace mainstay::api {
GrpcStatus ToStatus(Error error) {
  return {ErrorCode(error), std::string(ErrorText(error))};
}

std::string_view FixedErrorText(const GrpcStatus& status) {
  return ErrorText(ErrorFromText(status.message).value_or(Error::kOk));
}

GrpcStatus ReadFailureStatus(const absl::Status& cause) {
  if (absl::IsDataLoss(cause) || IsTransientDiskError(cause)) {
    return {Code::kUnavailable,
            "mainstay: this member cannot read its store; retry, or use another member"};
  }
  return ToStatus(Error::kInternal);
}

}  // namespace mainstay::api
