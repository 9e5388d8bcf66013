// backup::Packer: compresses, encrypts and signs what goes to a target, and checks what comes back.
//
// Invariants  I1 without a key, a sequence of frames is an ordinary zstd file.
//             I2 with a key, only what one of the keys made is accepted, and only under the name
//                and at the place for which it was made.
// Threads     Any.
// Errors      DataLoss for damaged or forged bytes. Unauthenticated if they need another key.
// Sources     docs/on-disk-format.md, "Backups".
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/json.h"
#include "base/common/status.h"

namespace mainstay::backup {

inline constexpr size_t kFrameHeadBytes = 12;

// The most that a frame with so many bytes of content takes.
constexpr size_t PackedBytesMax(size_t plain_bytes) {
  return plain_bytes + plain_bytes / 128 + 1024;
}

class FrameCodec {
 public:
  // Each line of the file is a key of 64 hex digits. The first one is used for writing, and all
  // for reading. An empty path means no encryption.
  static StatusOr<FrameCodec> Load(const std::string& key_file);

  bool encrypts() const { return !keys_.empty(); }

  // Makes frame `number` of the object `name`.
  std::string Pack(std::string_view name, uint64_t number, std::string_view plain) const;
  // The size of the frame that begins with these kFrameHeadBytes.
  static size_t FrameBytes(std::string_view head);
  StatusOr<std::string> Unpack(std::string_view name,
                               uint64_t number,
                               std::string_view frame,
                               size_t plain_bytes_max) const;

  // Wraps a JSON object in another one that has its checksum, or with a key its signature.
  std::string Sign(std::string_view name, std::string_view json) const;
  StatusOr<Json> Verify(std::string_view name, std::string_view document) const;

 private:
  // The key with this id. Both are empty for what is not encrypted.
  StatusOr<std::string> FindKey(std::string_view name, std::string_view id) const;

  std::vector<std::string> keys_;
};

}  // namespace mainstay::backup
