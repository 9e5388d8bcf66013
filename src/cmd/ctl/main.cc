// mainstayctl. Under the name etcdctl (a link) it calls itself that.
#include <openssl/crypto.h>

#include <csignal>
#include <string>
#include <string_view>
#include <vector>

#include "cmd/ctl/commands.h"
#include "cmd/session/diagnosis.h"

int main(int argc, char** argv) {
  // A server that goes away is an error to report, not a silent death.
  std::signal(SIGPIPE, SIG_IGN);
  // gRPC's threads may still be in a handshake when main() returns.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
  std::string_view name = argc > 0 ? argv[0] : "mainstayctl";
  name = name.substr(name.rfind('/') + 1);
  const std::vector<std::string> args(argv + (argc > 0 ? 1 : 0), argv + argc);
  return mainstay::cli::ExplainFailure(mainstay::cli::RunCommandLine(
      name == "etcdctl" ? "etcdctl" : "mainstayctl", mainstay::cli::MainstayctlRoot(), args));
}
