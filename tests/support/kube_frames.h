// Builds the frames in which Kubernetes 1.38 stores objects. See src/kube/encoding.cc.
#pragma once

#include <zlib.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"

namespace mainstay::testing {

// Returns a frame with a correct checksum.
inline std::string KubeFrame(char algorithm, std::string_view body) {
  const std::string head = std::string("\0k8s", 4) + algorithm;
  std::string checksum(4, '\0');
  StoreLE(checksum.data(), Crc32cExtend(Crc32c(head), body));
  return head + checksum + std::string(body);
}

// Returns the body of a compressed frame that claims to hold `size` bytes.
inline std::string DeflatedBody(std::string_view plain, uint64_t size) {
  uLongf length = compressBound(plain.size());
  std::string packed(length, '\0'), body;
  MS_CHECK(compress2(reinterpret_cast<Bytef*>(packed.data()), &length,
                     reinterpret_cast<const Bytef*>(plain.data()), plain.size(), 1) == Z_OK);
  AppendVarint(&body, size);
  return body + packed.substr(2, length - 6);  // This omits zlib's own header and checksum.
}

inline std::string KubeCompressed(std::string_view plain) {
  return KubeFrame(1, DeflatedBody(plain, plain.size()));
}

}  // namespace mainstay::testing
