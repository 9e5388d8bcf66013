// Gives the backup scheduler access to this member's data and status. The adapter in this file
// implements the backup::MemberSource interface on top of a running server::Server.
#pragma once

#include <memory>

#include "member/backup/member_source.h"
#include "member/server/server.h"

namespace mainstay::main {

// Returns the object through which the backup scheduler reads data from `server`. The server must
// outlive the returned object, and must not be stopped while one of the object's methods is
// running.
std::unique_ptr<backup::MemberSource> NewBackupSource(server::Server& server);

}  // namespace mainstay::main
