// How much room a disk has, for work that can wait and must not take the last of it.
#pragma once

#include <cstdint>
#include <string>

#include "common/status.h"

namespace mainstay {

// ResourceExhausted unless the disk of `path` has room for `bytes` and for what a running member
// needs next: a log segment and a flush. OK if the system does not say. Any thread.
Status CheckRoom(const std::string& path, uint64_t bytes = 0);

}  // namespace mainstay
