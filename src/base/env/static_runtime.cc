// Makes the static binaries independent of the machine's distribution. Only they link this file.
//
// A static binary must never load a shared library. That library would bring the machine's glibc
// into a process that already has another version, which can crash the process.
#include <nss.h>
#include <openssl/crypto.h>
#include <unwind.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>

#include "base/common/ca_bundle.h"

namespace mainstay {
namespace {

std::atomic<bool> libc_is_ready = false;

// Runs before main() and before the constructors of global objects.
[[gnu::constructor(101)]] void InitializeStaticBinary() {
  libc_is_ready = true;
  // Override /etc/nsswitch.conf. Only the sources "files" and "dns" are built into glibc.
  bool done = ::__nss_configure_lookup("hosts", "files dns") == 0;
  for (const char* database : {"passwd", "group", "initgroups", "services"}) {
    done = done && ::__nss_configure_lookup(database, "files") == 0;
  }
  // The machine's openssl.cnf is written for another OpenSSL, and can name providers and engines.
  // The first call also decides about the cleanup at exit, when other threads may still use TLS.
  if (!done ||
      OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr) != 1) {
    std::fputs("failed to initialize glibc or OpenSSL; check the limit on memory\n", stderr);
    std::_Exit(1);
  }
}

}  // namespace
}  // namespace mainstay

// The linker's option --wrap=NAME sends all calls of NAME to __wrap_NAME.
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
void* __wrap_dlopen(const char*, int) {
  return nullptr;
}
const char* __wrap_X509_get_default_cert_file() {
  return mainstay::SystemCaBundle();
}
const char* __wrap_X509_get_default_cert_dir() {
  return "/etc/ssl/certs";
}

// glibc allocates memory while it initializes itself, which starts jemalloc. jemalloc's profiler
// then takes a trial backtrace, which would abort because glibc cannot find unwind tables yet.
_Unwind_Reason_Code __real__Unwind_Backtrace(_Unwind_Trace_Fn, void*);
_Unwind_Reason_Code __wrap__Unwind_Backtrace(_Unwind_Trace_Fn visit, void* argument) {
  return mainstay::libc_is_ready ? __real__Unwind_Backtrace(visit, argument) : _URC_END_OF_STACK;
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
