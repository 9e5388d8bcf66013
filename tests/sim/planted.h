// The command-line flags with which the simulators switch on a planted fault. Only a build with
// MAINSTAY_FAILPOINTS has these flags. See base/common/fault_injection.h.
#pragma once

#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

#include "base/common/fault_injection.h"

namespace mainstay::sim {

// Handles a leading `--plant NAME`: switches the fault on, removes both arguments, and returns
// NAME. Returns an empty string if the flag is absent. Exits the process after `--list-planted`,
// which prints all faults, and exits with status 2 if NAME is unknown.
inline std::string ConsumePlantFlag([[maybe_unused]] int* argc, [[maybe_unused]] char*** argv) {
#ifdef MAINSTAY_FAILPOINTS
  const std::string_view flag = *argc > 1 ? (*argv)[1] : "";
  if (flag == "--list-planted") {
    for (const PlantedFault& fault : kPlantedFaults) {
      std::printf("%s\t%s\n", fault.name, fault.description);
    }
    std::exit(0);
  }
  if (flag == "--plant" && *argc > 2) {
    const std::string name = (*argv)[2];
    if (!Plant(name)) {
      std::fputs("unknown planted fault; run --list-planted to list them\n", stderr);
      std::exit(2);
    }
    *argc -= 2;
    *argv += 2;
    return name;
  }
#endif
  return "";
}

}  // namespace mainstay::sim
