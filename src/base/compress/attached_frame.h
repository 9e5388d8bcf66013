// Lets a Buffer carry the zstd frame of its bytes in its Buffer::annex(). A Raft entry is thus
// compressed once, and the peer transport and the WAL of every member use that frame. The annex is
// a zero byte and the frame, which is the form that the peer transport sends without a copy.
//
// Invariants  I1 An attached frame has no dictionary, and is smaller than the bytes.
// Sources     Decision D205.
#pragma once

#include <cstddef>
#include <string_view>

#include "absl/base/thread_annotations.h"

#include "base/common/buffer.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/compress/backoff.h"
#include "base/compress/codec.h"

namespace mainstay::compress {

// Returns the frame that is attached to `plain`, or nothing. The view lives as long as `plain`.
std::string_view AttachedFrame(const Buffer& plain);

class FrameAttacher {
 public:
  // Returns the bytes of `plain` with their frame. Returns `plain` itself if the frame would save
  // too little, or if recent inputs did not compress. Thread-safe.
  Buffer Attach(Buffer plain);

 private:
  bool ShouldTry();
  bool Record(bool compressed);

  Mutex mu_;
  Backoff backoff_ ABSL_GUARDED_BY(mu_);
};

// Returns the plaintext of `frame`, with the frame attached unless that would break I1. Fails as
// Decompressor::Decompress() does.
StatusOr<Buffer> DecompressAndAttach(Decompressor& decompressor,
                                     std::string_view frame,
                                     size_t plain_bytes_max);

}  // namespace mainstay::compress
