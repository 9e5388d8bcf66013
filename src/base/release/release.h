// Declares Mainstay's version and the Git commit that it was built from. The build generates a
// small separate library that defines both constants, so that a new commit causes nothing else to
// be recompiled.
#pragma once

namespace mainstay::release {

// The release version, such as "0.4.0". It is set by project() in the top-level CMakeLists.txt.
extern const char kVersion[];
// The commit hash as 12 hex digits, followed by "-dirty" if there were uncommitted changes. It is
// "unknown" if the source tree was not a Git checkout.
extern const char kCommit[];

}  // namespace mainstay::release
