// What Mainstay 0.3.0's live migration (`mainstayctl migrate`) may have left in a member's data.
//
// This version cannot continue a migration, so it refuses an unfinished one. A finished migration
// leaves the key "mainstayMigrated" in the bucket "cluster". That key is ignored but never deleted,
// so that the store has the same hash on all members.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// The key in the bucket "cluster" that marks an unfinished migration.
inline constexpr std::string_view kUnfinishedMigrationKey = "mainstayMigrating";
inline constexpr char kUnfinishedMigrationError[] =
    "the data belongs to an unfinished live migration, which this version cannot continue; finish "
    "`mainstayctl migrate` with Mainstay 0.3.0, and stop each member with SIGTERM to upgrade it";

// The field of InternalRaftRequest that held one step of a migration.
inline constexpr uint32_t kMigrationStepField = 18000;

// Returns the error text for a member that has yet to apply the step in the Raft entry `index`.
inline std::string UnappliedMigrationStepError(uint64_t index) {
  return "Raft entry " + std::to_string(index) +
         " is a step of a live migration, which this version cannot apply; run this member with "
         "Mainstay 0.3.0 until it serves clients, and stop it with SIGTERM to upgrade it";
}

}  // namespace mainstay
