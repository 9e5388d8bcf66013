// sim::Stream: one watch stream between a client and a member, with a network between them.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "proto/etcdserverpb/rpc.pb.h"
#include "store/watch/hub.h"
#include "tests/sim/gate.h"

namespace mainstay::sim {

class Stream {
 public:
  struct Events {
    std::function<void(const etcdserverpb::WatchResponse&)> message;
    // The stream is over: the member ended or refused it, or nothing was heard for too long.
    std::function<void()> broken;
  };
  // Null: the member serves nobody now.
  static std::unique_ptr<Stream> Open(
      World& world, Gate& gate, const Node& node, size_t fragment_bytes, Events events);
  // Nothing is told from here on.
  ~Stream();

  void Create(watch::CreateRequest request);
  void AskProgress();
  // The client reads nothing for a while.
  void StopReading(Span span);

 private:
  class Tube;
  explicit Stream(std::shared_ptr<Tube> tube) : tube_(std::move(tube)) {}
  const std::shared_ptr<Tube> tube_;
};

}  // namespace mainstay::sim
