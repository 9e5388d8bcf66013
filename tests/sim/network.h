// Network simulates the connections between members. It implements transport::Peers
// (src/member/transport/peers.h) and carries Raft messages, peer calls and snapshots.
//
// Each direction of a link can be cut. Messages are then dropped silently, and the members notice
// within kNoticeMax. A process that exits resets its connections at once, but a machine that loses
// power does not. NetworkQuality controls how often messages are lost, duplicated, delayed or
// reordered. A paused process receives its messages when it resumes.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "member/transport/peers.h"
#include "raft/types.h"
#include "tests/sim/machine.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// The delays and error rates of the network between members.
struct NetworkQuality {
  Span delay_min = std::chrono::microseconds(50);
  Span delay_max = std::chrono::microseconds(500);
  bool ordered = true;  // True delivers messages in order, as TCP does. False allows reordering.
  double lost_percent = 0;
  double duplicated_percent = 0;
  double late_percent = 0;
  Span late_max = std::chrono::milliseconds(500);
};

class Network {
 public:
  // Called for every Raft message that a member sends, even if the message never arrives.
  using SendObserver = std::function<void(int from, const raft::Message& message)>;

  // Called when a Raft message enters the network, and again when it arrives.
  using Tap = std::function<void(int from, int to, const raft::Message&, bool arrives)>;

  Network(World& world, NetworkQuality quality, SendObserver on_send);
  ~Network();
  void SetTap(Tap tap) { tap_ = std::move(tap); }

  // Returns the peer transport for a new process on `node`. `powered` reports whether the machine
  // has power. Messages that are sent after a power loss are dropped.
  std::unique_ptr<transport::Peers> NewPeers(int node,
                                             Process& process,
                                             const MachineClock& clock,
                                             std::function<bool()> powered);
  // Disconnects `node` without a connection reset, as a power loss does.
  void DetachSilently(int node);

  // Cut() drops all traffic in one direction until Heal() or HealAll() is called.
  void Cut(int from, int to);
  void Heal(int from, int to);
  void HealAll();
  bool IsCut(int from, int to) const { return cuts_.contains({from, to}); }
  // The server that a node imitates. Like etcd, Mainstay 0.1.0 neither sends nor checks a history
  // ID. Unlike etcd, it responds to Mainstay's other peer requests.
  enum class Implementation : uint8_t { kCurrent, kOlderMainstay, kEtcd };
  // Makes the peer transport of `node` behave like that of `implementation` from now on.
  void ActAs(int node, Implementation implementation) { implementations_[node] = implementation; }
  // Dials a stream between two running members, unless one is open. Returns true if it is open.
  bool HaveStream(int a, int b) { return HaveStream(*links_.at(a), *links_.at(b)); }
  void SetQuality(NetworkQuality quality) { quality_ = quality; }
  const NetworkQuality& quality() const { return quality_; }

  static constexpr Span kNoticeMax = std::chrono::seconds(1);
  static constexpr Span kRedial = std::chrono::milliseconds(100);
  static constexpr uint64_t kBytesPerSecond = 50'000'000;  // The transfer rate of snapshots.

 private:
  class Links;
  using Incarnation = uint64_t;
  using Direction = std::pair<int, int>;

  Links* Find(int node, Incarnation incarnation) const;
  Links* Find(MemberId id) const;
  Span Delay();
  bool KnowsHistories(int node) { return implementations_[node] == Implementation::kCurrent; }
  // Returns true if `to` accepts the history ID that `from` presents with each request.
  bool Admits(Links& to, Links& from);
  // Returns true if the two processes have admitted each other on a stream. A refused stream is
  // dialed again after kRedial.
  bool HaveStream(Links& a, Links& b);
  MonoTime Arrival(Direction direction);
  void Attach(Links& links);
  void Detach(Links& links, bool reset);
  // Schedules CheckLink() after a random delay of at most `within`.
  void ScheduleLinkCheck(int a, int b, Span within);
  // Updates the state of the link between two nodes, and notifies both if it has come up.
  void CheckLink(int a, int b);
  void Deliver(int from, int to, Incarnation incarnation, std::vector<raft::Message> messages);
  void NotifyTap(int from, int to, const std::vector<raft::Message>& messages, bool arrive) const;

  World& world_;
  NetworkQuality quality_;
  const SendObserver on_send_;
  Tap tap_;
  Incarnation next_incarnation_ = 1;
  uint64_t next_transfer_ = 1;
  // Transfers hold a weak pointer to this, because the World's remaining events can keep a transfer
  // alive after the Network is destroyed.
  const std::shared_ptr<Network*> self_ = std::make_shared<Network*>(this);
  std::map<int, Links*> links_;  // The transport of each running process, by node number.
  std::map<Direction, bool> cuts_;
  std::map<int, Implementation> implementations_;
  // The next dial time of the stream between two processes, or kNever if the stream is open.
  std::map<std::pair<Incarnation, Incarnation>, MonoTime> next_dial_;
  // The time at which each working link came up. The smaller node number comes first in the key.
  std::map<Direction, MonoTime> up_;
  // The arrival time of the newest message in each direction. It keeps delivery in order.
  std::map<Direction, MonoTime> last_sent_;
};

}  // namespace mainstay::sim
