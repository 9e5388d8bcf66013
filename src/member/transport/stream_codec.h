// Encoders and decoders for the two stream formats of etcd's rafthttp (see
// docs/internals/peer-protocol.md):
//
// - "message" carries any Raft message. Each frame is a big-endian 64-bit length followed by a
//   raftpb.Message. A kHeartbeat from and to member 0 is a link heartbeat, which only shows that
//   the connection is alive.
// - "msgappv2" carries only append messages (kApp). If the entries directly follow the previous
//   ones in the same term, they are sent without the surrounding message.
//
// Threads     Each stream has its own encoder and decoder. They are not thread-safe.
// Ownership   Large payloads are not copied. Encoded frames refer to the entries' buffers, and
//             decoded entries are slices of the frame's buffer.
// Errors      Malformed input causes DataLoss, after which the stream must be closed.
// Limits      A message may have kFrameBytesMax bytes. Memory grows with the bytes received, not
//             with the announced length.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "raft/types.h"

namespace mainstay::transport {

enum class StreamType : uint8_t { kMessage, kMsgAppV2 };

inline constexpr uint64_t kFrameBytesMax = 512 << 20;  // The same limit as in etcd.

class StreamEncoder {
 public:
  virtual ~StreamEncoder() = default;
  // Appends the frame for `message` to `out`. REQUIRES: On a kMsgAppV2 stream, `message` has the
  // type kApp.
  virtual void Encode(const raft::Message& message, BufferChain* out) = 0;
  // Appends a link heartbeat to `out`.
  virtual void EncodeHeartbeat(BufferChain* out) = 0;
};
std::unique_ptr<StreamEncoder> NewStreamEncoder(StreamType type);

class StreamDecoder {
 public:
  virtual ~StreamDecoder() = default;
  // Consumes all of `bytes` and appends each completed message to `out`. Link heartbeats are
  // skipped.
  virtual Status Feed(std::string_view bytes, std::vector<raft::Message>* out) = 0;
};
// Returns a decoder. Compact msgappv2 frames omit the receiver and the sender, so the decoder fills
// in `local` and `remote`.
std::unique_ptr<StreamDecoder> NewStreamDecoder(StreamType type, MemberId local, MemberId remote);

// Appends a big-endian 64-bit length and the encoded `message` to `out`. The body of a snapshot
// request also starts with such a frame.
void AppendFrame(const raft::Message& message, BufferChain* out);

// Accumulates a known number of bytes from input that arrives in arbitrary parts.
class ByteCollector {
 public:
  ByteCollector() = default;
  ByteCollector(const ByteCollector&) = delete;
  ByteCollector& operator=(const ByteCollector&) = delete;
  ~ByteCollector();

  // Starts collecting the next `count` bytes.
  void Want(uint64_t count) {
    want_ = count;
    got_ = 0;
  }
  // Consumes bytes from the front of `in`. Returns true once all wanted bytes have been collected.
  bool Feed(std::string_view* in);
  // The next three methods return the collected data as a single byte, a big-endian 64-bit number,
  // or a buffer. REQUIRES: Feed() has returned true.
  char first() const { return small_[0]; }
  uint64_t number() const;
  Buffer Finish();

 private:
  static constexpr size_t kSmall = 16;
  bool is_small() const { return want_ <= kSmall; }
  uint64_t want_ = 0;
  uint64_t got_ = 0;
  char small_[kSmall] = {};
  BufferOwner* block_ = nullptr;  // Holds the data if more than kSmall bytes are wanted.
};

}  // namespace mainstay::transport
