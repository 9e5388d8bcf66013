// Streams models what faults of single packets do to the TCP connections between members.
//
// As in the real transport, each direction has one stream for appends and one for other messages,
// and the receiver dials both. TCP repeats a lost packet after growing pauses, and everything behind
// that packet waits. A receiver closes a silent stream, which loses the messages in flight, and
// dials again. While both streams are down, the sender dials and uses POST requests.
//
// Role        Network asks it when each message, call and snapshot chunk arrives. It adds no delay
//             and schedules no events while there is no fault.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "member/transport/peers.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// What happens to the packets in one direction between two nodes.
struct PacketFault {
  double lost_percent = 0;
  size_t bytes_max = SIZE_MAX;  // A larger message needs a packet that is always lost.
  Span delay{0};
  bool blocks_dials = false;  // The connections that the sending node opens carry nothing.
  double dead_percent = 0;    // The share of the connections that carry nothing.
  Span period{0}, on{0};      // If set, the fault exists only for the first `on` of each `period`.
};

class Streams {
 public:
  // Called when a stream from the node `from` to the node `to` has been opened or closed.
  using OnChange = std::function<void(int from, int to, bool open)>;
  // How one message travels.
  struct Passage {
    Span delay{0};  // The delay that faults add.
    // The connection that carries the message, or 0 if no reset can affect it.
    uint64_t connection = 0;
  };

  Streams(World& world, OnChange on_change) : world_(world), on_change_(std::move(on_change)) {}

  // Applies `fault` to the packets from `from` to `to`, beginning now.
  void AddFault(int from, int to, PacketFault fault, Span length);
  void EndFaults() { faults_.clear(); }
  // Closes the streams from `from` to `to` at once, as a TCP reset does.
  void Reset(int from, int to);
  // Makes the open streams from `from` to `to` carry nothing more, and tells nobody.
  void Forget(int from, int to);

  // Returns the channel that the transport would use for a Raft message.
  transport::Channel ChannelFor(int from, int to, bool append);
  // Sends a message. Returns nullopt if the message will never arrive.
  std::optional<Passage> Send(int from, int to, transport::Channel channel, size_t bytes);
  // Returns true if the connection of `passage` has been closed, so that its message is lost.
  bool Lost(int from, int to, const Passage& passage) const;
  // Returns false if no connection that `from` dials now can work.
  bool CanDial(int from, int to) const;
  // Returns the added delay of a request for which `from` dials, or nullopt if it never arrives.
  std::optional<Span> Request(int from, int to, size_t bytes);
  // Like Request(), but for bytes on a connection that works.
  std::optional<Span> Transit(int from, int to, size_t bytes);
  // Returns since when some stream from `from` to `to` has been open, or kNever.
  MonoTime OpenSince(int from, int to) const;

 private:
  struct TimedFault {
    int from, to;
    PacketFault fault;
    MonoTime begin, end;
  };
  struct Stream {
    uint64_t connection = 0;     // 0 while the stream is closed.
    MonoTime drained_at{0};      // When all that was sent has arrived.
    MonoTime close_at = kNever;  // If the stream is stuck, when its receiver gives it up.
  };
  struct Direction {
    Stream messages, appends;
    MonoTime open_since{0};
    MonoTime posts_stuck_until{0};
  };

  // These two return the sum of the faults in one direction.
  PacketFault FaultOf(int from, int to) const { return FaultAt(from, to, world_.now()); }
  PacketFault FaultAt(int from, int to, MonoTime at) const;
  Direction& DirectionOf(int from, int to);
  std::optional<Passage> SendOn(Stream& stream, int from, int to, size_t bytes);
  void Stick(Stream& stream);
  // Sends keep-alives, closes stuck streams and dials closed ones, until all is well again.
  void ScheduleTick();
  void Tend(Stream& stream, int from, int to);

  World& world_;
  const OnChange on_change_;
  std::vector<TimedFault> faults_;
  std::map<std::pair<int, int>, Direction> directions_;
  uint64_t next_connection_ = 1;
  bool tick_scheduled_ = false;
};

}  // namespace mainstay::sim
