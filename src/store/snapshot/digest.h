// Verifies the SHA-256 digest that follows the bbolt database at the end of an etcd snapshot file.
#pragma once

#include <cstdint>

#include "absl/functional/function_ref.h"

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/snapshot/read_ahead.h"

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
// Like CheckDigest(), but shares its pass over the file with `read`, which therefore gets bytes that
// are not verified yet. Returns the error of `read` only if the digest gives none, because a wrong
// digest is the better explanation. `read` is not called if a required digest is missing.
Status CheckDigestWhileReading(const File& file,
                               DigestCheck check,
                               absl::FunctionRef<Status(ReadAhead&)> read);

}  // namespace mainstay::snapshot
