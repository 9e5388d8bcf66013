// The clients of a hostile run, which try to take more space than the space rules allow.
#pragma once

#include <memory>
#include <string_view>

#include "tests/sim/client.h"
#include "tests/sim/space_checker.h"

namespace mainstay::sim {

// The prefixes under which the floods write.
inline constexpr std::string_view kFloodPrefixes[] = {
    kTenantsPrefix, "/flood/", "/registry/secrets/", "/registry/leases/", "/clusters/"};

// Returns a client that sends bursts of concurrent writes. It chooses a new attack now and then.
std::unique_ptr<Client> NewFloodClient(ClientContext context, SpaceChecker& space);
// Returns a client that deletes a whole prefix, and then often undeletes it. Like `mainstayctl
// undelete`, it reads all old values first, and then creates each key unless it exists.
std::unique_ptr<Client> NewUndeleteClient(ClientContext context, SpaceChecker& space);

}  // namespace mainstay::sim
