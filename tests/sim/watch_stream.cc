#include "tests/sim/watch_stream.h"

#include <algorithm>
#include <deque>
#include <functional>
#include <utility>

#include "base/common/check.h"

namespace mainstay::sim {
namespace {

// The interval at which a client checks that its member is still running, like a gRPC keepalive.
constexpr Span kPing = std::chrono::seconds(5);

}  // namespace

// The state of a watch stream, shared by the client's WatchStream and the member's watch::Hub. The
// hub keeps this state alive until it has processed the end of the stream, possibly after the
// WatchStream is gone.
class WatchStream::Connection : public watch::StreamSink,
                                public std::enable_shared_from_this<Connection> {
 public:
  Connection(World& world,
             ClientNetwork& client_network,
             const Node& node,
             size_t fragment_bytes,
             Events events)
      : world_(world),
        client_network_(client_network),
        fragment_bytes_(fragment_bytes),
        node_(node.number()),
        incarnation_(node.incarnation()),
        events_(std::move(events)) {}

  bool Open() {
    member::Server* server = Server();
    id_ = server == nullptr || server->is_learner()
              ? std::nullopt
              : server->hub().OpenStream(shared_from_this(), {fragment_bytes_});
    if (id_) {
      Ping();
    }
    return id_.has_value();
  }
  void Close() {
    closed_ = true;
    SendToMember([](watch::Hub& hub, watch::StreamId id) { hub.CloseStream(id); });
  }
  // Runs the given callback on the member after a network delay. The callbacks of one stream run in
  // order.
  void SendToMember(std::function<void(watch::Hub&, watch::StreamId)> what) {
    to_member_ = std::max(to_member_, world_.now() + client_network_.Delay());
    requests_.push_back(std::move(what));
    world_.At(to_member_, [self = shared_from_this()] {
      // Run the oldest queued request, which need not be the request that scheduled this callback.
      // The callbacks can run out of order after the member was paused, but the requests must stay
      // in order.
      self->client_network_.WhenAwake(self->node_, Span(0), [self] {
        const auto oldest = std::move(self->requests_.front());
        self->requests_.pop_front();
        if (member::Server* server = self->Server()) {
          oldest(server->hub(), *self->id_);
        }
      });
    });
  }
  void StopReading(Span span) { to_client_ = std::max(to_client_, world_.now() + span); }
  void Break() {
    if (!std::exchange(closed_, true)) {
      events_.broken();
    }
  }

  // The member's watch::Hub calls Send() and Fail() from one of its tasks. Both reach the client
  // after a network delay.
  void Send(BufferChain body) override {
    if (Server() == nullptr) {
      return;
    }
    to_client_ = std::max(to_client_, world_.now() + client_network_.Delay());
    world_.At(to_client_,
              [self = shared_from_this(), body = body.Flatten()] { self->Arrive(body); });
  }
  void Fail(Error) override {
    world_.After(client_network_.Delay(), [self = shared_from_this()] {
      self->SendToMember([](watch::Hub& hub, watch::StreamId id) { hub.CloseStream(id); });
      self->Break();
    });
  }

 private:
  member::Server* Server() const { return client_network_.Serving(node_, incarnation_); }

  void Arrive(const Buffer& body) {
    member::Server* server = Server();
    if (server == nullptr) {
      return;  // The member stopped while the response was in flight, so the response is lost.
    }
    server->hub().OnDrained(*id_, body.size());
    if (closed_) {
      return;
    }
    etcdserverpb::WatchResponse response;
    MS_CHECK(response.ParseFromArray(body.data(), static_cast<int>(body.size())));
    events_.message(response);
  }

  void Ping() {
    world_.After(kPing, [self = shared_from_this()] {
      if (self->closed_) {
        return;
      }
      if (self->Server() == nullptr) {
        self->Break();
      } else {
        self->Ping();
      }
    });
  }

  World& world_;
  ClientNetwork& client_network_;
  const size_t fragment_bytes_;
  const int node_;
  const uint64_t incarnation_;
  const Events events_;
  std::optional<watch::StreamId> id_;
  bool closed_ = false;
  MonoTime to_member_{0};
  // The requests in flight, oldest first.
  std::deque<std::function<void(watch::Hub&, watch::StreamId)>> requests_;
  MonoTime to_client_{0};
};

std::unique_ptr<WatchStream> WatchStream::Open(World& world,
                                               ClientNetwork& client_network,
                                               const Node& node,
                                               size_t fragment_bytes,
                                               Events events) {
  auto connection =
      std::make_shared<Connection>(world, client_network, node, fragment_bytes, std::move(events));
  return connection->Open() ? std::unique_ptr<WatchStream>(new WatchStream(std::move(connection)))
                            : nullptr;
}

WatchStream::~WatchStream() {
  connection_->Close();
}

void WatchStream::Create(watch::CreateRequest request) {
  connection_->SendToMember([connection = connection_.get(), request = std::move(request)](
                                watch::Hub& hub, watch::StreamId id) {
    if (!hub.Create(id, request)) {
      connection->Break();
    }
  });
}

void WatchStream::RequestProgress() {
  connection_->SendToMember([connection = connection_.get()](watch::Hub& hub, watch::StreamId id) {
    if (!hub.Progress(id)) {
      connection->Break();
    }
  });
}

void WatchStream::StopReading(Span span) {
  connection_->StopReading(span);
}

}  // namespace mainstay::sim
