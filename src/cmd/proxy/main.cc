// The entry point of the mainstay-proxy binary.
#include "cmd/proxy/commands.h"

int main(int argc, char** argv) {
  return mainstay::cli::RunCommandLine("mainstay", mainstay::proxy::ProxyRoot(),
                                       {argv + (argc > 0 ? 1 : 0), argv + argc});
}
