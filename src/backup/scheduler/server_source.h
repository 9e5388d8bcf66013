// Implements MemberSource on top of a running member::Server, which gives the backup scheduler
// access to the member's data and status.
#pragma once

#include <memory>

#include "backup/environment.h"
#include "backup/scheduler/member_source.h"
#include "member/server/server.h"

namespace mainstay::backup {

// Returns the object through which the backup scheduler reads data from `server`. Its CatchUp()
// waits by calling `sleep`. The server must outlive the returned object, and must not be stopped
// while one of the object's methods is running.
std::unique_ptr<MemberSource> NewServerSource(member::Server& server, SleepFunction sleep);

}  // namespace mainstay::backup
