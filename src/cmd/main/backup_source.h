// A running member as the source of its backups.
#pragma once

#include <memory>

#include "member/backup/member_source.h"
#include "member/server/server.h"

namespace mainstay::main {

// Borrows the server, which must not stop while a call runs.
std::unique_ptr<backup::MemberSource> NewBackupSource(server::Server& server);

}  // namespace mainstay::main
