// Stands in for the connection of an HTTP session. It has no socket, and its clock is fake.
#pragma once

#include "net/io/loop.h"
#include "net/server/session.h"
#include "tests/support/manual_executor.h"

namespace mainstay::net {

class FakeSessionHost : public SessionHost {
 public:
  void WantFlush() override {}
  Loop& loop() override { return loop_; }
  const Peer& peer() override { return peer_; }
  MemoryAccount& memory() override { return memory_; }
  MemoryBudget budget{ServerOptions().memory_bytes_max};
  testing::FakeClock clock;

 private:
  Loop loop_{"test", clock};
  Peer peer_;
  MemoryAccount memory_{budget};
};

}  // namespace mainstay::net
