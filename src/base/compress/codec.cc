#include "base/compress/codec.h"

#include <zstd.h>

#include <cstdint>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"

namespace mainstay::compress {
namespace {

bool StartsWithMagic(std::string_view bytes, uint32_t magic) {
  return bytes.size() >= sizeof magic && LoadLE<uint32_t>(bytes.data()) == magic;
}

// zstd parses a dictionary that starts with its magic number as a trained one. Clients can choose
// the content, so such a dictionary loses its first byte, for compression and decompression alike.
std::string_view AsRawContent(std::string_view dictionary) {
  return dictionary.substr(StartsWithMagic(dictionary, ZSTD_MAGIC_DICTIONARY) ? 1 : 0);
}

// Returns the result of a zstd call that can fail only through a bug or a lack of memory.
size_t Checked(size_t result) {
  MS_CHECK(!ZSTD_isError(result));
  return result;
}

void AppendFrame(ZSTD_CCtx* context, std::string_view plain, std::string& out) {
  const size_t start = out.size();
  const size_t bound = ZSTD_compressBound(plain.size());
  out.resize(start + bound);
  out.resize(start +
             Checked(ZSTD_compress2(context, &out[start], bound, plain.data(), plain.size())));
}

bool AppendFrameIfSmaller(ZSTD_CCtx* context, std::string_view plain, std::string& out) {
  const size_t start = out.size();
  AppendFrame(context, plain, out);
  if ((out.size() - start) * 8 > plain.size() * 7) {
    out.resize(start);
    return false;
  }
  return true;
}

}  // namespace

void ZstdDeleter::operator()(ZSTD_CCtx* context) const {
  ZSTD_freeCCtx(context);
}
void ZstdDeleter::operator()(ZSTD_CDict* dictionary) const {
  ZSTD_freeCDict(dictionary);
}
void ZstdDeleter::operator()(ZSTD_DCtx* context) const {
  ZSTD_freeDCtx(context);
}

Dictionary::Dictionary(std::string_view content, int level) {
  const std::string_view raw = AsRawContent(content);
  indexed_.reset(ZSTD_createCDict(raw.data(), raw.size(), level));
  MS_CHECK(indexed_ != nullptr);
}

ZSTD_CCtx* Compressor::ResetContext() {
  if (context_ == nullptr) {
    context_.reset(ZSTD_createCCtx());
    MS_CHECK(context_ != nullptr);
  }
  Checked(ZSTD_CCtx_reset(context_.get(), ZSTD_reset_session_and_parameters));
  Checked(ZSTD_CCtx_setParameter(context_.get(), ZSTD_c_compressionLevel, level_));
  return context_.get();
}

bool Compressor::Compress(std::string_view plain, std::string& out) {
  return AppendFrameIfSmaller(ResetContext(), plain, out);
}

bool Compressor::Compress(std::string_view plain, const Dictionary& dictionary, std::string& out) {
  ZSTD_CCtx* const context = ResetContext();
  Checked(ZSTD_CCtx_refCDict(context, dictionary.indexed_.get()));
  return AppendFrameIfSmaller(context, plain, out);
}

bool Compressor::Compress(std::string_view plain, std::string_view dictionary, std::string& out) {
  ZSTD_CCtx* const context = ResetContext();
  const std::string_view raw = AsRawContent(dictionary);
  Checked(ZSTD_CCtx_refPrefix(context, raw.data(), raw.size()));
  return AppendFrameIfSmaller(context, plain, out);
}

std::string CompressWithChecksum(std::string_view plain, int level) {
  const std::unique_ptr<ZSTD_CCtx, ZstdDeleter> context(ZSTD_createCCtx());
  MS_CHECK(context != nullptr);
  Checked(ZSTD_CCtx_setParameter(context.get(), ZSTD_c_compressionLevel, level));
  Checked(ZSTD_CCtx_setParameter(context.get(), ZSTD_c_checksumFlag, 1));
  std::string out;
  AppendFrame(context.get(), plain, out);
  return out;
}

StatusOr<size_t> PlainBytes(std::string_view frame, size_t plain_bytes_max) {
  // The magic number keeps skippable frames and zstd's legacy formats away from the decoder.
  const uint64_t size = StartsWithMagic(frame, ZSTD_MAGICNUMBER)
                            ? ZSTD_getFrameContentSize(frame.data(), frame.size())
                            : ZSTD_CONTENTSIZE_ERROR;
  if (size == ZSTD_CONTENTSIZE_ERROR || size == ZSTD_CONTENTSIZE_UNKNOWN) {
    return DataLoss("does not start with a zstd header that states its size");
  }
  if (size > plain_bytes_max) {
    return DataLoss(
        fmt::format("claims to hold {} bytes, but at most {} are allowed", size, plain_bytes_max));
  }
  return size;
}

StatusOr<std::string> Decompressor::Decompress(std::string_view frame,
                                               size_t plain_bytes_max,
                                               std::string_view dictionary) {
  MS_ASSIGN_OR_RETURN(const size_t size, PlainBytes(frame, plain_bytes_max));
  std::string plain(size, '\0');
  MS_RETURN_IF_ERROR(DecompressInto(frame, plain, dictionary));
  return plain;
}

Status Decompressor::DecompressInto(std::string_view frame,
                                    std::span<char> plain,
                                    std::string_view dictionary) {
  MS_RETURN_IF_ERROR(PlainBytes(frame, plain.size()).status());
  if (ZSTD_findFrameCompressedSize(frame.data(), frame.size()) != frame.size()) {
    return DataLoss("is not exactly one zstd frame");
  }
  if (context_ == nullptr) {
    context_.reset(ZSTD_createDCtx());
    MS_CHECK(context_ != nullptr);
  }
  const std::string_view raw = AsRawContent(dictionary);
  const size_t size = ZSTD_decompress_usingDict(context_.get(), plain.data(), plain.size(),
                                                frame.data(), frame.size(), raw.data(), raw.size());
  if (ZSTD_isError(size) != 0) {
    return DataLoss(fmt::format("does not decompress: {}", ZSTD_getErrorName(size)));
  }
  if (size != plain.size()) {
    return DataLoss(fmt::format("holds {} bytes instead of {}", size, plain.size()));
  }
  return absl::OkStatus();
}

}  // namespace mainstay::compress
