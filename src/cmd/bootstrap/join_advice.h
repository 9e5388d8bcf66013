// Recognizes the usual mistakes in the settings of a member that starts with --join.
//
// Threads     The functions block.
#pragma once

#include <string_view>

#include "base/common/status.h"
#include "cmd/config/config.h"

namespace mainstay::cmd {

// Returns FailedPrecondition if the peer certificate fits none of the advertised peer URLs. Such a
// member could become a voter over its own connections, although nobody can connect to it. Only
// logs a warning for the server certificate, because clients may use other names.
Status CheckOwnCertificates(const Config& config);

// Returns the next step for the `error` of a request to the client URL `endpoint`, or an empty
// string if none is known.
std::string_view JoinAdvice(const Config& config, std::string_view endpoint, const Status& error);

}  // namespace mainstay::cmd
