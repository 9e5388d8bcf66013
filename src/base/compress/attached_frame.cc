#include "base/compress/attached_frame.h"

#include <algorithm>
#include <string>
#include <utility>

namespace mainstay::compress {
namespace {

// This zstd level skips Huffman coding, which halves the cost of decompression.
constexpr int kAttachedLevel = -1;

// Writes the annex for `frame`, which is one byte longer.
void PutAnnex(char* to, std::string_view frame) {
  *to = '\0';
  std::ranges::copy(frame, to + 1);
}

}  // namespace

std::string_view AttachedFrame(const Buffer& plain) {
  const std::string_view annex = plain.annex();
  return annex.empty() ? annex : annex.substr(1);
}

Buffer FrameAttacher::Attach(Buffer plain) {
  thread_local Compressor compressor(kAttachedLevel);
  std::string frame;
  if (!ShouldTry() || !Record(compressor.Compress(plain.view(), frame))) {
    return plain;
  }
  MutableBuffer both(plain.size() + 1 + frame.size());
  PutAnnex(std::ranges::copy(plain.view(), both.data()).out, frame);
  return std::move(both).FinishWithAnnex(plain.size());
}

bool FrameAttacher::ShouldTry() {
  const MutexLock lock(mu_);
  return backoff_.ShouldTry();
}

bool FrameAttacher::Record(bool compressed) {
  const MutexLock lock(mu_);
  return backoff_.Record(compressed);
}

StatusOr<Buffer> DecompressAndAttach(Decompressor& decompressor,
                                     std::string_view frame,
                                     size_t plain_bytes_max) {
  // The size is the frame's claim, so check it before memory is allocated for it.
  MS_ASSIGN_OR_RETURN(const size_t size, PlainBytes(frame, plain_bytes_max));
  const bool attaches = frame.size() < size;
  MutableBuffer both(size + (attaches ? 1 + frame.size() : 0));
  MS_RETURN_IF_ERROR(decompressor.DecompressInto(frame, {both.data(), size}));
  if (attaches) {
    PutAnnex(both.data() + size, frame);
  }
  return std::move(both).FinishWithAnnex(size);
}

}  // namespace mainstay::compress
