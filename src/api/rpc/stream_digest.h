// StreamDigest: the SHA-256 of a stream, computed on another thread while the stream's next pieces
// are made. Without the processor's SHA instructions, hashing is half the work of a snapshot.
//
// Invariants  Pieces are hashed one at a time, in the order in which they were added.
// Threads     Add() and Finish(): one at a time. They never wait for a job that has not begun, so
//             they may run on `pool` themselves.
// Ownership   A job that runs after the destructor finds nothing to do.
// Limits      What Add() is told may wait, and one piece.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "base/common/buffer.h"
#include "base/env/executor.h"

namespace mainstay::rpc {

class StreamDigest {
 public:
  explicit StreamDigest(WorkPool& pool);

  // Returns when at most `waiting_bytes_max` are not yet hashed. With 0 no other thread is used.
  void Add(BufferChain chunk, size_t waiting_bytes_max);
  // The 32 bytes. Once, at the end.
  std::string Finish();

 private:
  class Queue;
  WorkPool& pool_;
  const std::shared_ptr<Queue> queue_;
};

}  // namespace mainstay::rpc
