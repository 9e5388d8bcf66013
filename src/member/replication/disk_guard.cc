#include "member/replication/disk_guard.h"

#include <algorithm>

#include "base/common/log.h"

namespace mainstay::server {
namespace {

constexpr size_t kHeldForDiskBytesMax = 64 << 20;
// Both times are in election timeouts.
constexpr int kFullDiskHandoverPause = 10;
constexpr int kDiskWaitMax = 3;

}  // namespace

bool DiskGuard::TryCharge(size_t bytes, int64_t kept) {
  const int64_t cost = DiskCostOf(bytes);
  const int64_t unit = c_.options.disk_unit();
  // Small entries, such as lease renewals, get the last space.
  const int64_t budget =
      cost <= unit / 16 ? disk_.budget.load() - unit : disk_.entry_budget.load() - kept;
  if (disk_.logged.load() + admitted_ + cost > budget) {
    disk_.wanted.store(std::max(disk_.wanted.load(), cost));
    return false;
  }
  admitted_ += cost;
  return true;
}

std::optional<raft::Message> DiskGuard::TakeHeld() {
  if (held_.empty() || (c_.core.role() == raft::Role::kLeader &&
                        !TryCharge(held_.front().bytes, c_.options.disk_unit()))) {
    return std::nullopt;
  }
  Held oldest = std::move(held_.front());
  held_.pop_front();
  held_bytes_ -= oldest.bytes + sizeof(Held);
  return std::move(oldest.message);
}

bool DiskGuard::Admit(raft::Message& message, size_t bytes) {
  if (message.type == raft::MessageType::kProp && c_.core.role() == raft::Role::kLeader &&
      !TryCharge(bytes, c_.options.disk_unit())) {
    disk_.needs_ballast.store(true);
    // Hold each entry by itself, because the whole batch may never fit.
    for (raft::Entry& entry : std::exchange(message.entries, {})) {
      if (held_bytes_ < kHeldForDiskBytesMax) {
        held_.push_back({message, entry.cost_bytes(),
                         c_.clock.Now() + kDiskWaitMax * c_.options.election_timeout});
        held_bytes_ += entry.cost_bytes() + sizeof(Held);
        entry.data = Buffer::Copy(entry.data.view());  // Do not keep the network's buffer alive.
        held_.back().message.entries.push_back(std::move(entry));
      }
    }
    return false;
  }
  // Raft takes no entries from an earlier term.
  if (message.type != raft::MessageType::kApp || message.term < c_.shared.leadership.term()) {
    return true;
  }
  // The cluster serves no reads until the empty entry of a new leader is committed.
  if ((message.entries.size() == 1 && message.entries.front().data.empty()) ||
      TryCharge(bytes, 0)) {
    rejecting_since_ = kNever;
    return true;
  }
  const MonoTime now = c_.clock.Now();
  rejecting_since_ = std::min(rejecting_since_, now);
  // Save the ballast if the cluster commits without this member.
  if (message.commit < message.entries.back().index) {
    disk_.needs_ballast.store(true);
  }
  if (warnings_.Allow(now)) {
    MS_LOG(kWarn,
           "the disk is full; this member takes no new entries until there is space; if this "
           "continues, free some space or enlarge the disk")
        .Str("data-dir", c_.options.data_dir);
  }
  return false;
}

void DiskGuard::OnLogged(std::span<const raft::Entry> entries) {
  rejecting_since_ = kNever;
  // Replaced entries will never be applied. Their cost is settled with the entries that follow.
  while (!unapplied_.empty() &&
         (entries.empty() || unapplied_.back().first >= entries.front().index)) {
    unapplied_.pop_back();
  }
  int64_t logged = disk_.logged.load();
  for (const raft::Entry& entry : entries) {
    logged += DiskCostOf(entry.cost_bytes());
  }
  disk_.logged.store(logged, std::memory_order_release);
  unapplied_.emplace_back(entries.empty() ? Index(0) : entries.back().index, logged);
}

void DiskGuard::OnApplied(Index index) {
  for (; !unapplied_.empty() && unapplied_.front().first <= index; unapplied_.pop_front()) {
    disk_.applied.store(unapplied_.front().second, std::memory_order_release);
  }
  if (disk_.applied.load() >= disk_.measure_at.load()) {
    disk_.measure_at.store(kUnlimitedDisk);
    c_.shared.disk_monitor.Wake();
  }
}

void DiskGuard::Tick(MonoTime now) {
  disk_.full.store(rejecting_since_ <= now - kDiskWaitMax * c_.options.election_timeout);
  TrackFollowers(now);
  for (; !held_.empty() && held_.front().deadline <= now; held_.pop_front()) {
    held_bytes_ -= held_.front().bytes + sizeof(Held);  // Its client gets a timeout.
  }
}

bool DiskGuard::MustHandOver() {
  if (!disk_.should_hand_over.load() || c_.core.role() != raft::Role::kLeader ||
      c_.conf_state.voters.size() < 2 || c_.core.transferee() != raft::kNoMember ||
      c_.clock.Now() < next_handover_) {
    return false;
  }
  next_handover_ = c_.clock.Now() + kFullDiskHandoverPause * c_.options.election_timeout;
  return true;
}

// A follower that loses the log needs a snapshot, for which a small disk may have no space.
void DiskGuard::TrackFollowers(MonoTime now) {
  uint64_t slowest = UINT64_MAX;
  if (c_.core.role() == raft::Role::kLeader && disk_.short_of_space()) {
    const raft::CoreStatus status = c_.core.GetStatus();
    for (const raft::PeerStatus& peer : status.peers) {
      auto& [index, moved] = followers_.try_emplace(peer.id, peer.match, now).first->second;
      if (std::exchange(index, peer.match) != peer.match || index == status.last.index) {
        moved = now;
      }
      if (peer.recent_active && now - moved < kDiskWaitMax * c_.options.election_timeout) {
        slowest = std::min(slowest, index.value());
      }
    }
  } else {
    followers_.clear();
  }
  disk_.followers_index.store(slowest);
}

}  // namespace mainstay::server
