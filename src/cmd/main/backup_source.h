// Adapts a running server::Server to the backup::MemberSource interface, through which the backup
// scheduler reads the member.
#pragma once

#include <memory>

#include "member/backup/member_source.h"
#include "member/server/server.h"

namespace mainstay::main {

// Returns a MemberSource that reads from `server`. The server must outlive it, and must not be
// stopped while a call is in progress.
std::unique_ptr<backup::MemberSource> NewBackupSource(server::Server& server);

}  // namespace mainstay::main
