// Reads the server's settings for --env-file from the file that systemd gives to the server.
//
// Threads     Call LoadEnvFile() before any thread starts, because it changes the environment.
// Errors      No message quotes a line, which could hold a credential.
// Sources     "EnvironmentFile=" in systemd.exec(5).
#pragma once

#include <string>

#include "base/common/status.h"

namespace mainstay::cmd {

// Sets the environment variables that the file `path` assigns. If one of them selects credentials,
// first unsets all inherited variables of that kind, so that two identities are never mixed. Prints
// a warning for each line that systemd would ignore. Fails if a quote is not closed.
Status LoadEnvFile(const std::string& path);

}  // namespace mainstay::cmd
