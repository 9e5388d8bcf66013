// Checksums of whole files, for Backend::CheckFiles(): CRC-32C by common/crc32c. The engine's own
// generator of the same sums has no hardware support in Debian's build.
#pragma once

#include <memory>

namespace rocksdb {
class FileChecksumGenFactory;
}

namespace mainstay::backend {

std::shared_ptr<rocksdb::FileChecksumGenFactory> NewFileChecksums();

}  // namespace mainstay::backend
