// The command-line flags with which the simulators switch on a planted fault. Only a build with
// MAINSTAY_PLANTED_FAULTS has these flags. See base/common/fault_injection.h.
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
#ifdef MAINSTAY_PLANTED_FAULTS
  struct Named {
    Planted fault;
    const char* name;
    const char* what;
  };
  static constexpr Named kFaults[] = {
#define MS_PLANTED_NAME(name, what) {Planted::name, &#name[1], what},
      MS_PLANTED_FAULTS(MS_PLANTED_NAME)
#undef MS_PLANTED_NAME
  };
  const std::string_view flag = *argc > 1 ? (*argv)[1] : "";
  if (flag == "--list-planted") {
    for (const Named& named : kFaults) {
      std::printf("%s\t%s\n", named.name, named.what);
    }
    std::exit(0);
  }
  if (flag == "--plant" && *argc > 2) {
    for (const Named& named : kFaults) {
      if (std::string_view(named.name) == (*argv)[2]) {
        planted = named.fault;
        *argc -= 2;
        *argv += 2;
        return named.name;
      }
    }
    std::fputs("unknown planted fault; run --list-planted to list them\n", stderr);
    std::exit(2);
  }
#endif
  return "";
}

}  // namespace mainstay::sim
