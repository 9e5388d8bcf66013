// sim::Stream: one watch stream between a client and a member, with a network between them.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "proto/etcdserverpb/rpc.pb.h"
#include "store/watch/hub.h"
#include "tests/sim/client_network.h"

namespace mainstay::sim {

class WatchStream {
 public:
  struct Events {
    std::function<void(const etcdserverpb::WatchResponse&)> message;
    // The stream is over: the member ended or refused it, or nothing was heard for too long.
    std::function<void()> broken;
  };
  // Null: the member serves nobody now.
  static std::unique_ptr<WatchStream> Open(
      World& world, ClientNetwork& client_network, const Node& node, size_t fragment_bytes, Events events);
  // Nothing is told from here on.
  ~WatchStream();

  void Create(watch::CreateRequest request);
  void RequestProgress();
  // The client reads nothing for a while.
  void StopReading(Span span);

 private:
  class Connection;
  explicit WatchStream(std::shared_ptr<Connection> connection) : connection_(std::move(connection)) {}
  const std::shared_ptr<Connection> connection_;
};

}  // namespace mainstay::sim
