// Implements the faults in which a link or a disk misbehaves while every member keeps running.
// Their strengths reach those of the scenarios in tests/go/partial.
#include "base/common/check.h"
#include "member/server/components.h"
#include "tests/sim/faults.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr PacketFault kBlackHole{.lost_percent = 100};
constexpr Span kFlapPeriod = seconds(4);

PacketFault Flapping(Span down) {
  return {.lost_percent = 100, .period = kFlapPeriod, .on = down};
}

}  // namespace

void Faults::Impair(Scope scope, PacketFault fault, Span length) {
  ForDirections(scope, [&](int from, int to) {
    cluster_.network.streams().AddFault(from, to, fault, length);
  });
}

void Faults::ForDirections(Scope scope, absl::FunctionRef<void(int from, int to)> visit) {
  const int size = static_cast<int>(cluster_.nodes.size());
  if (size == 1) {
    return;
  }
  const int victim = AnyNode().number();
  const int leader = cluster_.Leader();
  // A link between two followers carries almost nothing.
  const int other = leader >= 0 && leader != victim ? leader : OtherNode(victim);
  const auto covers = [&](int from, int to) {
    switch (scope) {
      case Scope::kOneWay:
        return from == victim && to == other;
      case Scope::kLink:
        return (from == victim && to == other) || (from == other && to == victim);
      case Scope::kInbound:
        return to == victim;
      case Scope::kOutbound:
        return from == victim;
      case Scope::kMember:
        return from == victim || to == victim;
      case Scope::kOthers:
        return from != victim && to != victim;
      case Scope::kAll:
        break;
    }
    return true;
  };
  for (int from = 0; from < size; ++from) {
    for (int to = 0; to < size; ++to) {
      if (from != to && covers(from, to)) {
        visit(from, to);
      }
    }
  }
}

void Faults::CutLink(Span length) {
  Impair(Scope::kLink, kBlackHole, length);
}

void Faults::CutHalfLink(Span length) {
  Impair(Scope::kOneWay, kBlackHole, length);
}

void Faults::MakeStar(Span length) {
  Impair(Scope::kOthers, kBlackHole, length);
}

void Faults::Deafen(Span length) {
  Impair(Scope::kInbound, kBlackHole, length);
}

void Faults::FlapLink(Span length) {
  Impair(Scope::kLink, Flapping(world_.Between(seconds(1), seconds(2))), length);
}

void Faults::FlapMember(Span length) {
  Impair(Scope::kMember, Flapping(world_.Between(seconds(1), seconds(2))), length);
}

void Faults::Blip(Span length) {
  Impair(Scope::kMember, Flapping(world_.Between(milliseconds(100), milliseconds(700))), length);
}

void Faults::BlockPort(Span length) {
  Impair(world_.Chance(50) ? Scope::kInbound : Scope::kOutbound, {.blocks_dials = true}, length);
}

// The limit is low, because the simulated clients write small values.
void Faults::LimitPackets(Span length) {
  Impair(Scope::kMember, {.bytes_max = 400 + world_.random().Below(1050)}, length);
}

void Faults::LosePackets(Span length) {
  Impair(Scope::kAll, {.lost_percent = static_cast<double>(1 + world_.random().Below(10))}, length);
}

void Faults::MakeLossy(Span length) {
  Impair(Scope::kMember, {.lost_percent = 20}, length);
}

void Faults::BreakRoute(Span length) {
  Impair(Scope::kAll, {.dead_percent = 25}, length);
}

void Faults::MoveAway(Span length) {
  Impair(Scope::kMember, {.delay = milliseconds(50)}, length);
}

void Faults::ForgetConnections(Span) {
  ForDirections(Scope::kAll,
                [this](int from, int to) { cluster_.network.streams().Forget(from, to); });
}

// Each reset follows a short interruption, so that messages are in flight.
void Faults::ResetConnections(Span length) {
  ForDirections(Scope::kMember, [&](int from, int to) {
    for (Span at{0}; at < length; at += world_.Between(milliseconds(500), seconds(4))) {
      world_.After(at, [this, from, to] {
        const Span interruption = world_.Between(Span(0), milliseconds(100));
        cluster_.network.streams().AddFault(from, to, kBlackHole, interruption);
        world_.After(interruption,
                     [this, from, to] { cluster_.network.streams().Reset(from, to); });
      });
    }
  });
}

// ---- Disks

void Faults::SlowDisk(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.process().SlowDown(world_.Between(milliseconds(50), milliseconds(300)), Span(0),
                            world_.now() + length);
  }
}

// Gives all members equally slow disks, processors or links.
void Faults::SlowEverything(Span length) {
  const uint64_t which = 1 + world_.random().Below(7);
  const auto draw = [&](uint64_t bit, Span max) {
    return (which & bit) != 0 ? world_.Between(max / 4, max) : Span(0);
  };
  const Span sync = draw(1, milliseconds(400));
  const Span wake = draw(2, milliseconds(40));
  Impair(Scope::kAll, {.delay = draw(4, milliseconds(50))}, length);
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (node->running()) {
      node->process().SlowDown(sync, wake, world_.now() + length);
    }
  }
}

void Faults::Hang(std::initializer_list<const char*> tasks, Span length) {
  if (Node& node = AnyNode(); node.running()) {
    for (const char* task : tasks) {
      node.process().Stall(task, world_.now() + length);
    }
  }
}

void Faults::StallDisk(Span length) {
  Hang({"wal"}, length);
}

void Faults::HangApplier(Span length) {
  Hang({"apply"}, length);
}

// The watches of a real member wait for a read in the pool. An empty job stands for that read.
void Faults::HangReads(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.process().Stall("watch-0", world_.now() + length);
    node.process().Stall(Process::kPool, world_.now() + length);
    MS_CHECK(node.server().components().health_monitor.read_pool().TrySubmit([] {}));
  }
}

void Faults::HangDisk(Span length) {
  Hang({"wal", "apply", "disk", "watch-0", Process::kPool}, length);
}

// Hands over the leadership and then restarts the member, as SIGTERM and a supervisor do.
void Faults::Restart(Span) {
  Node& node = AnyNode();
  if (!node.running()) {
    return;
  }
  const auto restart = [&node, incarnation = node.incarnation()] {
    if (node.running() && node.incarnation() == incarnation) {
      node.Stop();
      node.RestartUntilRunning();
    }
  };
  node.server().HandOver(
      [&world = world_, restart](bool) { world.After(milliseconds(100), restart); });
}

}  // namespace mainstay::sim
