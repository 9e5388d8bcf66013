// Which Mainstay this is. The version of etcd that it speaks is in member/state/version.h.
//
// Role  A library of one small object, so that a new commit compiles nothing else again.
#pragma once

namespace mainstay::release {

// "0.1.0", from project() in the top CMakeLists.txt.
extern const char kVersion[];
// Twelve hex digits, and "-dirty" with uncommitted changes. "unknown" in a tree without git.
extern const char kCommit[];

}  // namespace mainstay::release
