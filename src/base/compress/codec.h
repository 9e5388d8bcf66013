// Compresses and decompresses single zstd frames, optionally with a dictionary.
//
// Invariants  I1 A frame states the size of its plaintext. It does not name its dictionary, so the
//                caller must record which one it used.
//             I2 A frame from a Compressor has no checksum. The caller must detect damage, because
//                a damaged frame or a wrong dictionary can decompress to wrong bytes.
//             I3 A dictionary is raw content: any bytes that resemble the plaintext will do.
// Threads     A Compressor or a Decompressor may be used by one thread at a time. A Dictionary is
//             immutable, so threads can share it.
// Errors      Decompression fails with DataLoss. Its message completes a sentence whose subject is
//             the frame, such as "does not decompress: ...". The caller adds the subject.
// Limits      Contexts are allocated on first use. At level 1, a Compressor then holds between
//             30 KiB and 600 KiB, depending on the size of its inputs. A Decompressor holds
//             160 KiB at most.
// Sources     RFC 8878.
#pragma once

#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "base/common/status.h"

struct ZSTD_CCtx_s;
struct ZSTD_CDict_s;
struct ZSTD_DCtx_s;

namespace mainstay::compress {

// zstd's fastest regular level. Negative levels are faster still, because they skip Huffman coding.
inline constexpr int kFastLevel = 1;

// Frees zstd's objects for std::unique_ptr.
struct ZstdDeleter {
  void operator()(ZSTD_CCtx_s* context) const;
  void operator()(ZSTD_CDict_s* dictionary) const;
  void operator()(ZSTD_DCtx_s* context) const;
};

// A dictionary that is indexed once, in order to compress many inputs. Decompression needs only the
// content from which it was made.
class Dictionary {
 public:
  // Copies and indexes `content`. Inputs are compressed at `level`, not at the Compressor's level.
  explicit Dictionary(std::string_view content, int level = kFastLevel);

 private:
  friend class Compressor;
  std::unique_ptr<ZSTD_CDict_s, ZstdDeleter> indexed_;
};

class Compressor {
 public:
  explicit Compressor(int level = kFastLevel) : level_(level) {}

  // Appends `plain` to `out` as one frame, and returns true. If the frame would not be at least an
  // eighth smaller than `plain`, leaves `out` as it was and returns false. `plain` must not point
  // into `out`.
  bool Compress(std::string_view plain, std::string& out);
  // The same, with a dictionary that is used for many inputs.
  bool Compress(std::string_view plain, const Dictionary& dictionary, std::string& out);
  // The same, with a dictionary that is used once, such as an earlier version of `plain`. Each call
  // indexes `dictionary`, which takes time in proportion to its size.
  bool Compress(std::string_view plain, std::string_view dictionary, std::string& out);

 private:
  // Returns the context, set to `level_` and without a dictionary.
  ZSTD_CCtx_s* ResetContext();

  int level_;
  std::unique_ptr<ZSTD_CCtx_s, ZstdDeleter> context_;
};

// Returns `plain` as one frame with a checksum, even if that saves nothing. Thread-safe. This is
// for large inputs, because each call allocates a context.
std::string CompressWithChecksum(std::string_view plain, int level = kFastLevel);

// Returns the size that `frame` claims for its plaintext. Fails if the header is invalid or the
// size exceeds `plain_bytes_max`. Thread-safe.
StatusOr<size_t> PlainBytes(std::string_view frame, size_t plain_bytes_max);

class Decompressor {
 public:
  // Returns the plaintext of `frame`, which must be exactly one frame. Fails without allocating if
  // the plaintext exceeds `plain_bytes_max`. `dictionary` is the content that it was compressed
  // with, if any. The frame may come from an untrusted source.
  StatusOr<std::string> Decompress(std::string_view frame,
                                   size_t plain_bytes_max,
                                   std::string_view dictionary = {});
  // The same, into the caller's buffer. Fails unless the plaintext fills `plain` exactly. After a
  // failure, the content of `plain` is undefined.
  Status DecompressInto(std::string_view frame,
                        std::span<char> plain,
                        std::string_view dictionary = {});

 private:
  std::unique_ptr<ZSTD_DCtx_s, ZstdDeleter> context_;
};

}  // namespace mainstay::compress
