// Computes CRC-32C (Castagnoli) checksums, using the CPU's CRC instructions where available.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace mainstay {

// Given the checksum `crc` of some data, returns the checksum of that data followed by `bytes`.
// Pass 0 as `crc` to start a new checksum.
uint32_t Crc32cExtend(uint32_t crc, std::string_view bytes);
// Returns the checksum of `bytes`. For example, Crc32c("123456789") is 0xE3069283.
inline uint32_t Crc32c(std::string_view bytes) {
  return Crc32cExtend(0, bytes);
}

// Returns the checksum of data A followed by data B, given the checksum of each and the length of
// B. Takes O(log length_b) time.
uint32_t Crc32cCombine(uint32_t crc_a, uint32_t crc_b, uint64_t length_b);

}  // namespace mainstay
