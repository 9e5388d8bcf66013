// Converts --auth-token, --auth-token-ttl and --bcrypt-cost to server options.
//
// Sources     etcd, server/auth/options.go.
#pragma once

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "cmd/config/config.h"
#include "member/state/options.h"

namespace mainstay::cmd::main {

// Sets the auth token and password options in `out`, and reads the JWT key files if there are any.
// Fails if a key file cannot be read. Returns InvalidArgument, with etcd's text, if an option is
// invalid.
Status SetLoginTokens(const Config& config, FileSystem& files, member::Options* out);

}  // namespace mainstay::cmd::main
