// WatchStream simulates one gRPC watch stream between a client and a member. It connects the client
// to the member's real watch::Hub and adds network delays.
#pragma once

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
    // Called when the member ends or rejects the stream, or when a keepalive finds the member gone.
    std::function<void()> broken;
  };
  // Opens a stream to `node`. Returns null if the member is not serving watches.
  static std::unique_ptr<WatchStream> Open(World& world,
                                           ClientNetwork& client_network,
                                           const Node& node,
                                           size_t fragment_bytes,
                                           Events events);
  // Closes the stream. No callback runs afterward.
  ~WatchStream();

  // Sends a request to create a watch on this stream.
  void Create(watch::CreateRequest request);
  // Sends a progress request on this stream.
  void RequestProgress();
  // Holds back further responses for `span`, as if the client had stopped reading.
  void StopReading(Span span);

 private:
  class Connection;
  explicit WatchStream(std::shared_ptr<Connection> connection)
      : connection_(std::move(connection)) {}
  const std::shared_ptr<Connection> connection_;
};

}  // namespace mainstay::sim
