#include "net/io/connection_limit.h"

#include <algorithm>
#include <utility>

namespace mainstay::net {

// Sets aside some connections for each ConnectionKind. The order in reserved_ is client, peer,
// metrics, outgoing. The peer reservation is sized for two Raft streams, two health probes and a
// few POST requests from each other member.
ConnectionLimit::ConnectionLimit(size_t connections_max, Shedding shedding)
    : connections_max_(connections_max),
      shedding_(std::move(shedding)),
      reserved_{connections_max / 2,
                std::min(connections_max / 4, std::clamp<size_t>(connections_max / 32, 24, 1024)),
                std::min<size_t>(connections_max / 16, 4),
                std::min(connections_max / 8, std::clamp<size_t>(connections_max / 64, 8, 1024))} {}

size_t ConnectionLimit::AvailableLocked(ConnectionKind kind) const {
  size_t taken = 0;
  for (size_t i = 0; i < kKinds; ++i) {
    taken += i == static_cast<size_t>(kind) ? used_[i] : std::max(used_[i], reserved_[i]);
  }
  return connections_max_ - taken;
}

size_t ConnectionLimit::Available(ConnectionKind kind) const {
  MutexLock lock(mu_);
  return AvailableLocked(kind);
}

ConnectionLimit::Slot ConnectionLimit::Acquire(ConnectionKind kind) {
  MutexLock lock(mu_);
  if (AvailableLocked(kind) == 0) {
    return nullptr;
  }
  ++used_[static_cast<size_t>(kind)];
  return Slot(this, Release{kind});
}

void ConnectionLimit::Release::operator()(ConnectionLimit* limit) const {
  MutexLock lock(limit->mu_);
  --limit->used_[static_cast<size_t>(kind)];
}

}  // namespace mainstay::net
