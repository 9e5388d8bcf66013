// Process-wide settings of gRPC for the command-line tools and the proxy. The client library never
// applies them itself, because the process belongs to the application.
#pragma once

#include <grpc/grpc.h>

#include "absl/synchronization/mutex.h"

namespace mainstay::client {

// Makes gRPC cheaper for the rest of the process. Call it before the first channel is opened.
// Further calls do nothing. Thread-safe.
inline void SetUpGrpcForProcess() {
  [[maybe_unused]] static const bool done = [] {
    // Debian's Abseil is built with a debugging aid that records the order of all locks.
    absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
    // gRPC would otherwise stop its threads with the last channel, and start them for the next one.
    grpc_init();
    return true;
  }();
}

}  // namespace mainstay::client
