// Where an answer goes: two integers that mean something to the caller, and its sink.
#pragma once

#include <cstdint>

namespace mainstay::server {

class ReplySink;  // reply.h

// Where an answer goes; it is dropped if `sink` is null. The sink must live until Server::Stop()
// has returned.
struct ReplyTo {
  ReplySink* sink = nullptr;
  uint64_t a = 0;
  uint64_t b = 0;
};

}  // namespace mainstay::server
