// Adapts a running server::Server to the backup::MemberSource interface, through which the backup
// scheduler reads the member.
#pragma once

#include <memory>

#include "member/backup/member_source.h"
#include "member/server/server.h"

namespace mainstay::main {

// Returns a MemberSource that reads from `server`. The server must outlive the MemberSource, and
// must not be stopped while one of the MemberSource's methods is running.
std::unique_ptr<backup::MemberSource> NewBackupSource(server::Server& server);

}  // namespace mainstay::main
