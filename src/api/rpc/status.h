// GrpcStatus is the final status of a call: a gRPC status code and an error message.
#pragma once

#include <string>
#include <string_view>

#include "base/common/status.h"

namespace mainstay::api {

// Abseil's status codes have the same names and numbers as gRPC's.
using Code = absl::StatusCode;
inline constexpr int kCodeCount = 17;

struct GrpcStatus {
  Code code = Code::kOk;
  std::string message;
  std::string detail = {};  // If not empty, this text is sent in the trailer named kErrorDetailKey.

  bool ok() const { return code == Code::kOk; }
  static GrpcStatus Ok() { return {}; }
};

}  // namespace mainstay::api
