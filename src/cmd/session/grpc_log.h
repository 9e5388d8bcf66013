// Captures the log of the gRPC library, which has a different interface since gRPC 1.65.
#pragma once

#include <string_view>

namespace mainstay::cmd {

using GrpcLogReceiver = void (*)(std::string_view message);

// Passes gRPC's log messages to `receiver` instead of printing them. gRPC calls `receiver` on any
// thread. Only the first call has an effect, and it must precede the first connection.
void RedirectGrpcLog(GrpcLogReceiver receiver);

}  // namespace mainstay::cmd
