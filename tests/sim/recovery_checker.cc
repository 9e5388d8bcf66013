#include "tests/sim/recovery_checker.h"

#include <algorithm>

#include "fmt/format.h"

#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

// The time between two writes through a host. A write that takes longer is not prompt.
constexpr Span kWriteInterval = std::chrono::milliseconds(100);
// How long a member may serve after it has met a cluster to which it must give way.
constexpr Span kGiveWayWithin = std::chrono::seconds(4);
// How long a leader stays in office without a quorum. A member that returns sooner keeps it there.
constexpr Span kStepDownWithin = std::chrono::seconds(2);

}  // namespace

const membership::Member* MemberAt(const membership::View& view, const Node& node) {
  for (const auto& [id, member] : view.members) {
    if (member.peer_urls.front() == Network::PeerUrlOf(node.number())) {
      return &member;
    }
  }
  return nullptr;
}

void RecoveryChecker::Start(uint64_t original) {
  original_ = original;
  Tick();
}

void RecoveryChecker::Tick() {
  for (RecoveryHost& host : hosts_) {
    Node& node = *host.node;
    const bool paused = node.running() && node.process().paused_until() > world_.now();
    for (int other = 0; other < std::ssize(hosts_); ++other) {
      // A member that has missed a move does not dial the new address.
      const bool unlisted =
          host.state == DataState::kSound && node.running() &&
          MemberAt(*node.server().Members(), *hosts_[static_cast<size_t>(other)].node) == nullptr;
      if (paused || unlisted || cluster_.network.IsCut(node.number(), other)) {
        apart_at_[std::minmax(node.number(), other)] = world_.now() + kWriteInterval;
      }
    }
    if (host.served_at + kWriteInterval < world_.now()) {
      host.serving_since = kNever;
    }
    if (node.ready() && node.server().lineage().id != 0) {
      Write(host);
    }
  }
  world_.After(kWriteInterval, [this] { Tick(); });
}

void RecoveryChecker::Write(RecoveryHost& host) {
  const int number = host.node->number();
  const Lineage lineage = host.node->server().lineage();
  if (host.state == DataState::kMovedAway && lineage.id == original_) {
    return world_.Violation(fmt::format("host {} serves although its member has moved", number));
  }
  std::map<int64_t, std::string>& writes = writes_[lineage.id];
  const int64_t newest = writes.empty() ? 0 : writes.rbegin()->first;
  const std::string key = std::to_string(++sent_);
  const auto done = [=, this, &host, &writes](const Response& response) {
    if (!response.ok()) {
      return;
    }
    if (response.revision <= newest || !writes.emplace(response.revision, key).second) {
      return world_.Violation(
          fmt::format("a write is lost: host {} acknowledges revision {} after {} in one lineage",
                      number, response.revision, writes.rbegin()->first));
    }
    ++acknowledged_;
    if (lineage.id == original_) {
      if (const MonoTime last = std::exchange(original_served_at_, world_.now());
          world_.now() - last > kStepDownWithin) {
        outage_began_ = last;
        outage_ended_ = world_.now();
      }
    }
    host.lineage = lineage;
    host.served_at = world_.now();
    host.serving_since = std::min(host.serving_since, world_.now());
    for (const RecoveryHost& other : hosts_) {
      if (lineage.id == original_ && other.lineage.id != original_ &&
          other.serving_since != kNever && host.node->ready() && other.node->ready()) {
        CheckBothServe(host, other);
      }
    }
  };
  cluster_.client_network.Write(number, member::RequestKind::kPut, PutBytes(key, ""),
                                std::chrono::seconds(2), done);
}

void RecoveryChecker::CheckBothServe(const RecoveryHost& old, const RecoveryHost& newcomer) {
  if (MemberAt(*old.node->server().Members(), *newcomer.node) == nullptr) {
    return;  // The two never meet.
  }
  const MonoTime linked = apart_at_[std::minmax(old.node->number(), newcomer.node->number())];
  const bool lasts =
      world_.now() - kGiveWayWithin > std::max({linked, old.serving_since, newcomer.serving_since});
  const bool alone = newcomer.node->server().Members()->members.size() == 1;
  const bool recognized =
      newcomer.lineage.parent == original_ || newcomer.node->cluster_id() == old.node->cluster_id();
  const auto fail = [&](std::string_view why) {
    world_.Violation(fmt::format("hosts {} and {} serve two clusters, although the second {}",
                                 old.node->number(), newcomer.node->number(), why));
  };
  if (alone && !newcomer.overrides && std::max(linked, old.serving_since) < newcomer.changed_at) {
    fail("began within reach of a quorum");
  } else if (newcomer.lineage.start == LineageStart::kBootstrapped) {
    if (lasts && alone) {
      fail("began empty and has met a quorum since");
    }
  } else if (lasts && recognized && newcomer.overrides) {
    fail("has overridden the quorum");
  } else if (lasts && recognized && outage_began_ < newcomer.changed_at + kWriteInterval &&
             std::max(linked, newcomer.serving_since) + kStepDownWithin < outage_ended_) {
    fail("had been recovered before the first returned");
  }
}

void RecoveryChecker::CheckExit(const RecoveryHost& host, const Status& status) {
  const auto explains = [&](const RecoveryHost& other) {
    const bool was_serving =
        host.serving_since < std::max(other.changed_at, world_.now() - kGiveWayWithin);
    return other.state == DataState::kRecovered && (other.overrides || !was_serving);
  };
  // The old host of a moved member and an emptied member can be a majority that starts empty.
  const auto has = [this](DataState state) {
    return std::ranges::count(hosts_, state, &RecoveryHost::state) > 0;
  };
  const bool outvoted =
      has(DataState::kMovedAway) && has(DataState::kEmptied) &&
      Message(status).find("a majority of the members has lost") != std::string::npos;
  if (host.state == DataState::kSound && !outvoted && std::ranges::none_of(hosts_, explains)) {
    world_.Violation(
        fmt::format("the sound member on host {} stops: {}", host.node->number(), Message(status)));
  }
}

void RecoveryChecker::CheckWrites(const RecoveryHost& host) {
  const mvcc::ReadView view = host.node->server().View();
  const auto check = [&](uint64_t lineage, int64_t up_to) {
    for (const auto& [revision, key] : writes_[lineage]) {
      mvcc::RangeRequest request;
      request.key = key;
      if (revision <= up_to && view.Range(request).value()->kvs.empty()) {
        return world_.Violation(fmt::format("host {} lacks the acknowledged write of revision {}",
                                            host.node->number(), revision));
      }
    }
  };
  // Write() has checked that a serving host is not behind, apart from the writes in flight.
  check(host.lineage.id, view.revision());
  check(original_, host.kept_revision);
}

}  // namespace mainstay::sim
