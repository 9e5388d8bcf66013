// GrpcStatus: how a call ends.
#pragma once

#include <string>
#include <string_view>

#include "base/common/status.h"

namespace mainstay::rpc {

// Abseil's status codes are those of gRPC, with the same numbers.
using Code = absl::StatusCode;
inline constexpr int kCodeCount = 17;

struct GrpcStatus {
  Code code = Code::kOk;
  std::string message;
  std::string detail = {};  // if not empty, it is sent in the trailer kErrorDetailKey

  bool ok() const { return code == Code::kOk; }
  static GrpcStatus Ok() { return {}; }
};

}  // namespace mainstay::rpc
