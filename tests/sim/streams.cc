#include "tests/sim/streams.h"

#include <algorithm>

namespace mainstay::sim {
namespace {

// These two are the times of transport::LinkTimes for the default election timeout.
constexpr Span kKeepAlive = std::chrono::milliseconds(125);
constexpr Span kSilenceMax = std::chrono::milliseconds(875);
// Linux's shortest retransmission timeout. It doubles with each attempt.
constexpr Span kRetransmission = std::chrono::milliseconds(200);
// Later packets often reveal a loss, and TCP then repeats the packet without a timeout.
constexpr double kFastRetransmitPercent = 75;
constexpr Span kFastRetransmit = std::chrono::milliseconds(20);
constexpr Span kTransitMax = std::chrono::seconds(5);

}  // namespace

void Streams::AddFault(int from, int to, PacketFault fault, Span length) {
  faults_.push_back({from, to, fault, world_.now(), world_.now() + length});
  Direction& direction = DirectionOf(from, to);
  for (Stream* stream : {&direction.messages, &direction.appends}) {
    if (world_.Chance(fault.dead_percent)) {
      Stick(*stream);
    }
  }
  if (fault.blocks_dials) {
    Forget(to, from);
  }
  ScheduleTick();
}

void Streams::Reset(int from, int to) {
  Direction& direction = DirectionOf(from, to);
  for (Stream* stream : {&direction.messages, &direction.appends}) {
    stream->close_at = world_.now();
    Tend(*stream, from, to);
  }
  ScheduleTick();
}

void Streams::Forget(int from, int to) {
  Stick(DirectionOf(from, to).messages);
  Stick(DirectionOf(from, to).appends);
}

void Streams::Stick(Stream& stream) {
  stream.close_at =
      std::min(stream.close_at, std::max(world_.now(), stream.drained_at) + kSilenceMax);
  ScheduleTick();
}

PacketFault Streams::FaultAt(int from, int to, MonoTime at) const {
  PacketFault sum;
  for (const TimedFault& timed : faults_) {
    const PacketFault& fault = timed.fault;
    if (timed.from == from && timed.to == to && at < timed.end &&
        (fault.period == Span(0) || (at - timed.begin) % fault.period < fault.on)) {
      sum.lost_percent += fault.lost_percent;
      sum.bytes_max = std::min(sum.bytes_max, fault.bytes_max);
      sum.delay += fault.delay;
      sum.blocks_dials = sum.blocks_dials || fault.blocks_dials;
      sum.dead_percent += fault.dead_percent;
    }
  }
  return sum;
}

Streams::Direction& Streams::DirectionOf(int from, int to) {
  const auto [found, is_new] = directions_.try_emplace({from, to});
  if (is_new) {
    found->second.messages.connection = next_connection_++;
    found->second.appends.connection = next_connection_++;
  }
  return found->second;
}

std::optional<Span> Streams::Transit(int from, int to, size_t bytes) {
  if (faults_.empty()) {
    return Span(0);
  }
  for (Span waited{0}; waited < kTransitMax;) {
    const PacketFault fault = FaultAt(from, to, world_.now() + waited);
    if (bytes <= fault.bytes_max && !world_.Chance(fault.lost_percent)) {
      return waited + fault.delay;
    }
    const bool fast = waited == Span(0) && world_.Chance(kFastRetransmitPercent);
    waited += fast ? kFastRetransmit : waited + kRetransmission;
  }
  return std::nullopt;
}

bool Streams::CanDial(int from, int to) const {
  const PacketFault fault = FaultOf(from, to);
  return !fault.blocks_dials && fault.lost_percent < 100 && FaultOf(to, from).lost_percent < 100;
}

std::optional<Span> Streams::Request(int from, int to, size_t bytes) {
  const PacketFault fault = FaultOf(from, to);
  if (!CanDial(from, to) || (fault.dead_percent > 0 && world_.Chance(fault.dead_percent))) {
    return std::nullopt;
  }
  return Transit(from, to, bytes);
}

transport::Channel Streams::ChannelFor(int from, int to, bool append) {
  using enum transport::Channel;
  const Direction& direction = DirectionOf(from, to);
  return append && direction.appends.connection != 0 ? kAppends
         : direction.messages.connection != 0        ? kMessages
                                                     : kPosts;
}

std::optional<Streams::Passage> Streams::Send(int from,
                                              int to,
                                              transport::Channel channel,
                                              size_t bytes) {
  Direction& direction = DirectionOf(from, to);
  if (channel != transport::Channel::kPosts) {
    return SendOn(channel == transport::Channel::kAppends ? direction.appends : direction.messages,
                  from, to, bytes);
  }
  if (world_.now() < direction.posts_stuck_until) {
    return std::nullopt;
  }
  const std::optional<Span> delay = Request(from, to, bytes);
  if (bytes > FaultOf(from, to).bytes_max) {
    direction.posts_stuck_until = world_.now() + delay.value_or(kTransitMax);
  }
  return delay ? std::optional(Passage{.delay = *delay}) : std::nullopt;
}

std::optional<Streams::Passage> Streams::SendOn(Stream& stream, int from, int to, size_t bytes) {
  if (stream.connection == 0 || stream.close_at != kNever) {
    return std::nullopt;
  }
  const std::optional<Span> delay = Transit(from, to, bytes);
  if (!delay || *delay > kSilenceMax) {
    Stick(stream);
    // The receiver still reads a replaced stream for a while.
    return delay ? std::optional(Passage{.delay = *delay}) : std::nullopt;
  }
  stream.drained_at = std::max(stream.drained_at, world_.now() + *delay);
  return Passage{stream.drained_at - world_.now(), stream.connection};
}

bool Streams::Lost(int from, int to, const Passage& passage) const {
  if (passage.connection == 0) {
    return false;
  }
  const Direction& direction = directions_.at({from, to});
  return passage.connection != direction.messages.connection &&
         passage.connection != direction.appends.connection;
}

MonoTime Streams::OpenSince(int from, int to) const {
  const auto found = directions_.find({from, to});
  return found == directions_.end() ? MonoTime(0) : found->second.open_since;
}

void Streams::ScheduleTick() {
  if (std::exchange(tick_scheduled_, true)) {
    return;
  }
  world_.After(kKeepAlive, [this] {
    tick_scheduled_ = false;
    std::erase_if(faults_, [this](const TimedFault& timed) { return timed.end <= world_.now(); });
    for (auto& [nodes, direction] : directions_) {
      for (Stream* stream : {&direction.messages, &direction.appends}) {
        Tend(*stream, nodes.first, nodes.second);
        if (!faults_.empty() || stream->connection == 0 || stream->close_at != kNever) {
          ScheduleTick();
        }
      }
    }
  });
}

void Streams::Tend(Stream& stream, int from, int to) {
  Direction& direction = DirectionOf(from, to);
  if (stream.connection == 0) {
    if (Request(to, from, 0) == FaultOf(to, from).delay) {
      stream = {.connection = next_connection_++};
      direction.open_since = std::min(direction.open_since, world_.now());
      on_change_(from, to, true);
    }
  } else if (world_.now() >= stream.close_at) {
    stream = {};
    if (direction.messages.connection == 0 && direction.appends.connection == 0) {
      direction.open_since = kNever;
    }
    on_change_(from, to, false);
  } else {
    SendOn(stream, from, to, 0);
    // Without acknowledgments, the sender's window soon closes.
    if (FaultOf(to, from).lost_percent >= 100 &&
        FaultAt(to, from, world_.now() + kSilenceMax).lost_percent >= 100) {
      Stick(stream);
    }
  }
}

}  // namespace mainstay::sim
