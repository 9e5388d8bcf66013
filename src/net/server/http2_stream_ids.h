// Helpers for the frames that nghttp2 and etcd treat differently: HEADERS with an old stream ID, and
// DATA after the end of a request. See decision D9.
//
// Threads     Use these classes only on the connection's event loop.
// Limits      Only the last 16 skipped ranges and the last 64 ended streams are remembered. Frames
//             on older streams are ignored.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>
#include <utility>

#include "base/common/coding.h"

namespace mainstay::net {

// Splits a client's input at the headers of its HTTP/2 frames. A header may span several reads.
class FrameSplitter {
 public:
  struct Piece {
    std::string_view bytes;   // Valid until the next call.
    int32_t data_stream = 0;  // The stream's ID, if `bytes` is the header of a DATA frame.
  };
  // Consumes the front of `input`. Returns either a whole frame header, or bytes between two
  // headers. The result is empty while a header is incomplete.
  Piece Next(std::string_view* input) {
    const std::string_view front = input->substr(0, skip_ > 0 ? skip_ : sizeof head_ - have_);
    input->remove_prefix(front.size());
    if (skip_ > 0) {
      skip_ -= front.size();
      return {front};
    }
    have_ += front.copy(head_ + have_, front.size());
    if (have_ < sizeof head_) {
      return {};
    }
    have_ = 0;
    skip_ = LoadBE32(head_) >> 8;
    const bool is_data = head_[3] == 0;
    return {{head_, sizeof head_},
            is_data ? static_cast<int32_t>(LoadBE32(head_ + 5) & 0x7fffffff) : 0};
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
