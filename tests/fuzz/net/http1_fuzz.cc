// Fuzzes the HTTP/1 server session, without a socket. No input may crash it.
#include "tests/fuzz/net/driver.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  mainstay::net::fuzzing::DriveHttp1({reinterpret_cast<const char*>(data), size});
  return 0;
}
