// Verifies the SHA-256 digest that follows the bbolt database at the end of an etcd snapshot file.
#pragma once

#include <cstdint>

#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::snapshot {

enum class DigestCheck : uint8_t {
  kSkip,  // Do not verify. A database copied from a data directory has no digest.
  // Verify the digest if the file has one. A file has a digest if exactly 32 bytes follow its last
  // whole page.
  kIfPresent,
  kRequired,
};

// Reads the whole file and verifies its digest. Returns DataLoss if the digest does not match, and
// InvalidArgument if a required digest is missing. Both errors use etcdutl's texts. Thread-safe.
Status CheckDigest(const File& file, DigestCheck check);

}  // namespace mainstay::snapshot
