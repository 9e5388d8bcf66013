// sim::Network: the links between members, on a World's time. Stands where rafthttp stands in
// production (member/transport/peers.h).
//
// Model   A direction between two members can be cut, silently: messages vanish, and the links
//         notice after kNoticeMax. A process that ends resets its connections at once; a machine
//         that loses power does not. Messages may be lost, doubled, late, and overtake each other
//         when the run's Quality says so. A paused process finds them when it goes on.
// Spy     Sees every message that leaves a member, also those that never arrive.
// Tap     Hears of messages when they leave and again when they arrive.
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

struct NetworkQuality {
  Span delay_min = std::chrono::microseconds(50);
  Span delay_max = std::chrono::microseconds(500);
  bool ordered = true;  // as one TCP stream; else each message finds its own way
  double lost_percent = 0;
  double duplicated_percent = 0;
  double late_percent = 0;
  Span late_max = std::chrono::milliseconds(500);
};

class Network {
 public:
  using SendObserver = std::function<void(int from, const raft::Message& message)>;

  using Tap = std::function<void(int from, int to, const raft::Message&, bool arrives)>;

  Network(World& world, NetworkQuality quality, SendObserver on_send);
  ~Network();
  void SetTap(Tap tap) { tap_ = std::move(tap); }

  // The links of one process of member `node`. `powered` says whether its machine still runs: what
  // a machine does in the step in which its power goes reaches nobody.
  std::unique_ptr<transport::Peers> NewPeers(int node,
                                             Process& process,
                                             const MachineClock& clock,
                                             std::function<bool()> powered);
  // The power of `node` is gone: its peers hear nothing, not even a reset.
  void DetachSilently(int node);

  void Cut(int from, int to);
  void Heal(int from, int to);
  void HealAll();
  bool IsCut(int from, int to) const { return cuts_.contains({from, to}); }
  // Like etcd, Mainstay 0.1.0 neither sends nor checks claims about its history. Unlike etcd, it
  // responds to Mainstay's other requests.
  enum class Implementation : uint8_t { kCurrent, kOlderMainstay, kEtcd };
  // From now on the links of `node` behave like those of `program`.
  void ActAs(int node, Implementation implementation) { implementations_[node] = implementation; }
  // Dials a stream between two running members, unless one is open. Returns true if it is open.
  bool HaveStream(int a, int b) { return HaveStream(*links_.at(a), *links_.at(b)); }
  void SetQuality(NetworkQuality quality) { quality_ = quality; }
  const NetworkQuality& quality() const { return quality_; }

  static constexpr Span kNoticeMax = std::chrono::seconds(1);
  static constexpr Span kRedial = std::chrono::milliseconds(100);
  static constexpr uint64_t kBytesPerSecond = 50'000'000;  // of snapshots

 private:
  class Links;
  using Incarnation = uint64_t;
  using Direction = std::pair<int, int>;

  Links* Find(int node, Incarnation incarnation) const;
  Links* Find(MemberId id) const;
  Span Delay();
  bool KnowsHistories(int node) { return implementations_[node] == Implementation::kCurrent; }
  // Has `to` judge the history of `from`, as it does for each request.
  bool Admits(Links& to, Links& from);
  // Returns true if the two processes have admitted each other on a stream. A refused stream is
  // dialled again after kRedial.
  bool HaveStream(Links& a, Links& b);
  MonoTime Arrival(Direction direction);
  void Attach(Links& links);
  void Detach(Links& links, bool reset);
  // Looks, a little later, whether the link between the two is up, and tells both of a change.
  void ScheduleLinkCheck(int a, int b, Span within);
  void CheckLink(int a, int b);
  void Deliver(int from, int to, Incarnation incarnation, std::vector<raft::Message> messages);
  void NotifyTap(int from, int to, const std::vector<raft::Message>& messages, bool arrive) const;

  World& world_;
  NetworkQuality quality_;
  const SendObserver on_send_;
  Tap tap_;
  Incarnation next_incarnation_ = 1;
  uint64_t next_transfer_ = 1;
  // Transfers may be dropped after the network, with the world's last events.
  const std::shared_ptr<Network*> self_ = std::make_shared<Network*>(this);
  std::map<int, Links*> links_;  // of processes that run
  std::map<Direction, bool> cuts_;
  std::map<int, Implementation> implementations_;
  // When the stream between two processes is dialled next. kNever: it is open.
  std::map<std::pair<Incarnation, Incarnation>, MonoTime> next_dial_;
  std::map<Direction, MonoTime> up_;         // since when a link is up: smaller node first
  std::map<Direction, MonoTime> last_sent_;  // when the newest message of an ordered way arrives
};

}  // namespace mainstay::sim
