// The SHA-256 that follows a snapshot file's image.
//
// Threads  Any.
// Errors   As CheckDigest() lists; Status of the disk.
#pragma once

#include <cstdint>

#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::snapshot {

enum class DigestCheck : uint8_t {
  kSkip,       // a file copied from a data directory
  kIfPresent,  // whole pages and 32 bytes more: the 32 bytes are the digest
  kRequired,
};

// DataLoss when the digest is not that of the bytes before it, InvalidArgument when it is required
// and missing: both in etcdutl's words. Reads the whole file, in pieces.
Status CheckDigest(const File& file, DigestCheck check);

}  // namespace mainstay::snapshot
