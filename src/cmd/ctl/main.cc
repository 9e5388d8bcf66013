// The entry point of mainstayctl. When the binary is invoked through a link named etcdctl, it uses
// that name in its output.
#include <openssl/crypto.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

#include "absl/base/config.h"

#include "base/env/signals.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/diagnosis.h"

int main(int argc, char** argv) {
  mainstay::ExitOnStopSignals();
  mainstay::KeepMemoryOutOfCoreFiles();
  // Ignore SIGPIPE, so that a connection closed by the server is reported as an error instead of
  // killing the process.
  std::signal(SIGPIPE, SIG_IGN);
  // Disable OpenSSL's cleanup at exit, because gRPC's threads may still be in a TLS handshake when
  // main() returns.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
  std::string_view name = argc > 0 ? argv[0] : "mainstayctl";
  name = name.substr(name.rfind('/') + 1);
  const std::vector<std::string> args(argv + (argc > 0 ? 1 : 0), argv + argc);
  const int code = mainstay::cmd::ExplainFailure(mainstay::cmd::RunCommandLine(
      name == "etcdctl" ? "etcdctl" : "mainstayctl", mainstay::cmd::MainstayctlRoot(), args));
#if defined(__SANITIZE_ADDRESS__) || ABSL_HAVE_FEATURE(address_sanitizer) || \
    defined(ABSL_HAVE_THREAD_SANITIZER)
  return code;  // A sanitizer gives its verdict at a normal exit.
#else
  // Skip the destructors of the libraries' globals, which only free memory.
  std::fflush(nullptr);
  std::_Exit(code);
#endif
}
