// Measures the memory that OpenSSL allocates. Linking this file replaces OpenSSL's allocation
// functions before main() runs.
//
// Role        A connection reads TlsBytesOfThread() before and after each call into OpenSSL. The
//             difference is what the call has left allocated.
// Invariants  No allocation fails because of a budget. OpenSSL builds shared state on first use, and
//             may keep a failure to do so forever.
// Threads     Each thread has its own count.
#pragma once

#include <cstdint>

namespace mainstay::net {

// Returns false if OpenSSL was in use before the allocation functions could be replaced. The other
// functions then have no effect.
bool TlsMemoryIsMeasured();

// Returns the bytes that OpenSSL has allocated on this thread, minus those that it has freed there.
int64_t TlsBytesOfThread();

// If `refuse` is true, makes OpenSSL's next allocation on this thread fail. This ends a handshake
// from a callback that cannot return an error. Pass false once the call into OpenSSL has returned.
// REQUIRES: The next allocation belongs to one connection.
void RefuseNextTlsAllocation(bool refuse);

}  // namespace mainstay::net
