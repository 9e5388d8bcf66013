// Resolves the flag --at of `get` to a revision.
//
// Errors      Functions that return int return an exit code. If the code is not kExitOk, the function has
//             already printed the error.
#pragma once

#include <cstdint>

#include "cmd/session/session.h"

namespace mainstay::cli {

// Parses the flag --at into `time_ms`, in the form of RevisionAtTimeRequest.time_ms.
int ParseAtFlag(const FlagSet& flags, int64_t& time_ms);
// Asks the cluster for its revision at `time_ms`, and stores the answer in `revision`.
int FindRevisionAt(const ConnectedSession& to,
                   int64_t time_ms,
                   bool serializable,
                   int64_t& revision);

}  // namespace mainstay::cli
