#include "base/common/crc32c.h"

#include <array>

#include "base/common/coding.h"

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>
#elif defined(__aarch64__)
#include <arm_acle.h>
#include <sys/auxv.h>
#endif

namespace mainstay {
namespace {

constexpr uint32_t kPolynomial = 0x82F63B78;  // The Castagnoli polynomial, in reversed bit order.

constexpr std::array<uint32_t, 256> MakeTable() {
  std::array<uint32_t, 256> table{};
  for (uint32_t i = 0; i < 256; ++i) {
    uint32_t c = i;
    for (int bit = 0; bit < 8; ++bit) {
      c = c & 1 ? c >> 1 ^ kPolynomial : c >> 1;
    }
    table[i] = c;
  }
  return table;
}
constexpr std::array<uint32_t, 256> kTable = MakeTable();

uint32_t ExtendSoftware(uint32_t state, std::string_view bytes) {
  for (const char c : bytes) {
    state = kTable[(state ^ static_cast<unsigned char>(c)) & 0xFF] ^ state >> 8;
  }
  return state;
}

#if defined(__x86_64__)
uint32_t MultiplyModP(uint32_t a, uint32_t b);

// The CRC32 instruction takes three cycles, but a new one can start in every cycle. A long input is
// therefore processed in three stripes at a time, whose results are joined as in Crc32cCombine().
constexpr size_t kStripeBytes = 512;
constexpr uint32_t kStripePower = [] {  // x^(8 * kStripeBytes) modulo kPolynomial
  uint32_t power = 0x80000000;
  for (size_t i = 0; i < kStripeBytes; ++i) {
    power = kTable[power & 0xFF] ^ power >> 8;
  }
  return power;
}();

__attribute__((target("sse4.2"))) uint32_t ExtendHardware(uint32_t state, std::string_view bytes) {
  const char* at = bytes.data();
  size_t left = bytes.size();
  uint64_t wide = state;
  for (; left >= 3 * kStripeBytes; left -= 3 * kStripeBytes, at += 3 * kStripeBytes) {
    uint64_t first = 0, second = 0, third = 0;
    for (size_t i = 0; i < kStripeBytes; i += 8) {
      first = _mm_crc32_u64(first, LoadLE<uint64_t>(at + i));
      second = _mm_crc32_u64(second, LoadLE<uint64_t>(at + kStripeBytes + i));
      third = _mm_crc32_u64(third, LoadLE<uint64_t>(at + 2 * kStripeBytes + i));
    }
    for (const uint64_t stripe : {first, second, third}) {
      wide = MultiplyModP(kStripePower, static_cast<uint32_t>(wide)) ^ stripe;
    }
  }
  for (; left >= 8; left -= 8, at += 8) {
    wide = _mm_crc32_u64(wide, LoadLE<uint64_t>(at));
  }
  auto narrow = static_cast<uint32_t>(wide);
  for (; left > 0; --left, ++at) {
    narrow = _mm_crc32_u8(narrow, static_cast<unsigned char>(*at));
  }
  return narrow;
}
bool HaveHardware() {
  return __builtin_cpu_supports("sse4.2");
}
#elif defined(__aarch64__)
__attribute__((target("+crc"))) uint32_t ExtendHardware(uint32_t state, std::string_view bytes) {
  const char* at = bytes.data();
  size_t left = bytes.size();
  for (; left >= 8; left -= 8, at += 8) {
    state = __crc32cd(state, LoadLE<uint64_t>(at));
  }
  for (; left > 0; --left, ++at) {
    state = __crc32cb(state, static_cast<unsigned char>(*at));
  }
  return state;
}
bool HaveHardware() {
  return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
}
#else
uint32_t ExtendHardware(uint32_t state, std::string_view bytes) {
  return ExtendSoftware(state, bytes);
}
bool HaveHardware() {
  return false;
}
#endif

// Multiplies `a` and `b` as polynomials over GF(2), modulo kPolynomial. All values are in reversed
// bit order, so the top bit is the coefficient of x^0.
uint32_t MultiplySoftware(uint32_t a, uint32_t b) {
  uint32_t product = 0;
  for (uint32_t bit = 0x80000000; bit != 0; bit >>= 1) {
    if (a & bit) {
      product ^= b;
    }
    b = b & 1 ? b >> 1 ^ kPolynomial : b >> 1;
  }
  return product;
}

#if defined(__x86_64__)
// Computes the same result as MultiplySoftware(), but uses the CPU's carry-less multiplication. The
// 64-bit product must then be reduced modulo kPolynomial. In reversed bit order, the product's low
// half holds the terms x^32 and above. The CRC32 instruction reduces the low half, and the
// remainder is XORed with the high half.
__attribute__((target("sse4.2,pclmul"))) uint32_t MultiplyHardware(uint32_t a, uint32_t b) {
  const __m128i product = _mm_clmulepi64_si128(_mm_cvtsi64_si128(static_cast<int64_t>(a)),
                                               _mm_cvtsi64_si128(static_cast<int64_t>(b)), 0);
  const uint64_t aligned = static_cast<uint64_t>(_mm_cvtsi128_si64(product)) << 1;
  return _mm_crc32_u32(0, static_cast<uint32_t>(aligned)) ^ static_cast<uint32_t>(aligned >> 32);
}
bool CanMultiply() {
  return HaveHardware() && __builtin_cpu_supports("pclmul");
}
#else
uint32_t MultiplyHardware(uint32_t a, uint32_t b) {
  return MultiplySoftware(a, b);
}
bool CanMultiply() {
  return false;
}
#endif

uint32_t MultiplyModP(uint32_t a, uint32_t b) {
  static const bool hardware = CanMultiply();
  return hardware ? MultiplyHardware(a, b) : MultiplySoftware(a, b);
}

// Element [i][n] is x^(8 * n * 256^i) modulo kPolynomial.
using Powers = std::array<std::array<uint32_t, 256>, sizeof(uint64_t)>;

Powers MakePowers() {
  Powers powers{};
  uint32_t step = 0x00800000;  // The polynomial x^8, in reversed bit order.
  for (auto& row : powers) {
    uint32_t power = 0x80000000;  // The polynomial 1.
    for (uint32_t& element : row) {
      element = power;
      power = MultiplyModP(power, step);
    }
    step = power;
  }
  return powers;
}

}  // namespace

uint32_t Crc32cExtend(uint32_t crc, std::string_view bytes) {
  static const bool hardware = HaveHardware();
  return ~(hardware ? ExtendHardware(~crc, bytes) : ExtendSoftware(~crc, bytes));
}

uint32_t Crc32cCombine(uint32_t crc_a, uint32_t crc_b, uint64_t length_b) {
  // A CRC is linear, so crc(A followed by B) = crc(A) * x^(8 * length_b) XOR crc(B), modulo
  // kPolynomial. The loop computes the product, using one precomputed power of x for each byte
  // of length_b. CRC-32C's initial and final bit inversions cancel out in this formula.
  static const Powers powers = MakePowers();
  for (size_t i = 0; length_b != 0; ++i, length_b >>= 8) {
    crc_a = MultiplyModP(powers[i][length_b & 0xFF], crc_a);
  }
  return crc_a ^ crc_b;
}

}  // namespace mainstay
