// Computes the whole-file checksums of RocksDB's table files, which Backend::CheckFiles() verifies.
// RocksDB's own CRC-32C generator is not used, because Debian builds it without hardware
// acceleration.
#pragma once

#include <memory>

namespace rocksdb {
class FileChecksumGenFactory;
}

namespace mainstay::backend {

// Returns a factory of CRC-32C generators, for rocksdb::Options::file_checksum_gen_factory.
std::shared_ptr<rocksdb::FileChecksumGenFactory> NewFileChecksums();

}  // namespace mainstay::backend
