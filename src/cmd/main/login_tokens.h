// --auth-token, --auth-token-ttl and --bcrypt-cost as the server wants them.
//
// Errors   InvalidArgument with etcd's texts; those of reading the key files.
// Threads  The caller's; reads files.
// Sources  etcd: server/auth/options.go.
#pragma once

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "cmd/main/config.h"
#include "member/state/options.h"

namespace mainstay::main {

Status SetLoginTokens(const Config& config, FileSystem& files, server::Options* out);

}  // namespace mainstay::main
