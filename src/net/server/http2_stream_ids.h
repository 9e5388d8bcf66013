// Helpers that detect HTTP/2 frames with an invalid stream ID. An ID is invalid if the client has
// already ended that stream, or has skipped the ID by opening a higher one. nghttp2 ignores these
// frames, but RFC 9113 (sections 5.1 and 5.1.1) requires a connection error. See decision D9.
//
// Threads     Use these classes only on the connection's event loop.
// Limits      Only the last 16 skipped ranges and the last 64 ended streams are remembered. Frames
//             on older streams are ignored.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string_view>
#include <utility>

#include "base/common/coding.h"

namespace mainstay::net {

// Finds the HTTP/2 frame headers in a client's input. A header may be split across several reads.
class FrameHeads {
 public:
  struct Head {
    uint8_t type;
    int32_t id;
  };
  // Consumes `bytes` up to the end of the next frame header and returns that header. Returns
  // nullopt if the input runs out first.
  std::optional<Head> Next(std::string_view* bytes) {
    while (!bytes->empty()) {
      if (skip_ > 0) {
        const size_t n = std::min(skip_, bytes->size());
        skip_ -= n;
        bytes->remove_prefix(n);
        continue;
      }
      const size_t n = std::min(sizeof head_ - have_, bytes->size());
      std::memcpy(head_ + have_, bytes->data(), n);
      bytes->remove_prefix(n);
      have_ += n;
      if (have_ == sizeof head_) {
        have_ = 0;
        skip_ = LoadBE32(head_) >> 8;
        return Head{static_cast<uint8_t>(head_[3]),
                    static_cast<int32_t>(LoadBE32(head_ + 5) & 0x7fffffff)};
      }
    }
    return std::nullopt;
  }

 private:
  // The number of bytes to skip before the next frame header: the rest of the current frame's
  // payload, or initially the 24-byte HTTP/2 client preface.
  size_t skip_ = 24;
  size_t have_ = 0;
  char head_[9];
};

// Tracks which stream IDs the client has opened, ended or skipped. A client uses odd IDs in
// increasing order, so opening stream 7 right after stream 3 skips ID 5.
class StreamIds {
 public:
  // Records `id` and returns true if it opens a new stream, that is, if it is higher than all
  // earlier IDs.
  bool Open(int32_t id) {
    if (id <= highest_) {
      return false;
    }
    if (id - 2 > highest_) {
      skipped_[skipped_count_++ % skipped_.size()] = {highest_ + 2, id - 2};
    }
    highest_ = id;
    return true;
  }
  void OnEndedByPeer(int32_t id) { ended_[ended_count_++ % ended_.size()] = id; }

  int32_t highest() const { return highest_; }
  bool WasSkipped(int32_t id) const {
    return std::any_of(skipped_.begin(), skipped_.end(),
                       [id](const auto& range) { return range.first <= id && id <= range.second; });
  }
  bool WasEndedByPeer(int32_t id) const {
    return std::find(ended_.begin(), ended_.end(), id) != ended_.end();
  }

 private:
  int32_t highest_ = -1;
  std::array<std::pair<int32_t, int32_t>, 16> skipped_{};
  size_t skipped_count_ = 0;
  std::array<int32_t, 64> ended_{};
  size_t ended_count_ = 0;
};

}  // namespace mainstay::net
