// The two framings in which Raft messages travel on streams between members, as etcd's rafthttp has
// them (docs/peer-protocol.md).
//
//   message    { u64 big-endian length, raftpb.Message }; a link heartbeat is a kHeartbeat from and
//              to member 0
//   msgappv2   kApp only. Entries that follow the previous ones in the same term are sent without
//              the message around them
//
// Threads    One encoder and one decoder for each stream, each on one thread.
// Ownership  Entries and snapshot data share their bytes: encoding references big ones, decoded
//            ones are slices of what came.
// Errors     DataLoss for malformed bytes; the stream cannot be used afterwards.
// Limits     kFrameBytesMax for one message. Memory grows with the bytes received, not with the
//            announced length.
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

inline constexpr uint64_t kFrameBytesMax = 512 << 20;  // etcd's

class StreamEncoder {
 public:
  virtual ~StreamEncoder() = default;
  // Appends the frame. REQUIRES: a kApp on a kMsgAppV2 stream.
  virtual void Encode(const raft::Message& message, BufferChain* out) = 0;
  virtual void EncodeHeartbeat(BufferChain* out) = 0;
};
std::unique_ptr<StreamEncoder> NewStreamEncoder(StreamType type);

class StreamDecoder {
 public:
  virtual ~StreamDecoder() = default;
  // Takes all of `bytes` and appends the messages that are complete. Link heartbeats are left out.
  virtual Status Feed(std::string_view bytes, std::vector<raft::Message>* out) = 0;
};
// `local` and `remote` are the receiver and sender of messages whose frame omits them.
std::unique_ptr<StreamDecoder> NewStreamDecoder(StreamType type, MemberId local, MemberId remote);

// { u64 big-endian length, raftpb.Message }: also the head of a snapshot's body.
void AppendFrame(const raft::Message& message, BufferChain* out);

// Collects a known number of bytes out of pieces.
class ByteCollector {
 public:
  ByteCollector() = default;
  ByteCollector(const ByteCollector&) = delete;
  ByteCollector& operator=(const ByteCollector&) = delete;
  ~ByteCollector();

  // The next `count` bytes are wanted.
  void Want(uint64_t count) {
    want_ = count;
    got_ = 0;
  }
  // Takes from the front of `in`. True once all are there.
  bool Feed(std::string_view* in);
  // REQUIRES for the rest: Feed() said true. A first byte, a big-endian number, or everything.
  char first() const { return small_[0]; }
  uint64_t number() const;
  Buffer Finish();

 private:
  static constexpr size_t kSmall = 16;
  bool is_small() const { return want_ <= kSmall; }
  uint64_t want_ = 0;
  uint64_t got_ = 0;
  char small_[kSmall] = {};
  BufferOwner* block_ = nullptr;  // null until some bytes beyond kSmall were kept
};

}  // namespace mainstay::transport
