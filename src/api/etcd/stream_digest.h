// StreamDigest computes the SHA-256 of a byte stream on a second thread, while the caller produces
// the next chunks. Snapshot downloads use it because hashing is half of their work on CPUs without
// SHA instructions.
//
// Invariants  Chunks are hashed one at a time, in the order in which they were added.
// Threads     Add() and Finish() must not run concurrently. They never wait for a pool job that has
//             not started, so they can safely run on `pool` themselves.
// Ownership   A pool job that starts after the StreamDigest is destroyed does nothing.
// Limits      At most `waiting_bytes_max` bytes plus one chunk wait to be hashed.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "base/common/buffer.h"
#include "base/env/executor.h"

namespace mainstay::api {

class StreamDigest {
 public:
  explicit StreamDigest(WorkPool& pool);

  // Appends `chunk` to the stream, and blocks until at most `waiting_bytes_max` bytes remain
  // unhashed. If `waiting_bytes_max` is 0, the calling thread does the hashing.
  void Add(BufferChain chunk, size_t waiting_bytes_max);
  // Hashes the remaining chunks and returns the 32-byte digest. Call it only once.
  std::string Finish();

 private:
  class Queue;
  WorkPool& pool_;
  const std::shared_ptr<Queue> queue_;
};

}  // namespace mainstay::api
