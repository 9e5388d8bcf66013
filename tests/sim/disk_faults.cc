// Implements the disk faults of the Faults class: I/O errors, full disks and damaged files. A
// member may exit when its disk fails, but it must never return wrong data.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "member/datadir/data_dir.h"
#include "tests/sim/faults.h"

namespace mainstay::sim {

// Makes one of a member's next 20 disk operations fail. If the operation belongs to the WAL, the
// member exits and is restarted later.
void Faults::FailDisk(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    FailDiskSoon(node, length);
  }
}

void Faults::FailDiskSoon(Node& node, Span length) {
  node.disk().FailAt(node.disk().steps() + 1 + world_.random().Below(20),
                     Internal(kInjectedDiskError));
  StartLater(node, length);
}

// Makes disk reads fail for a while, on one member or on all members. Some of the affected members
// are restarted during that time. A member retries a failed read for DiskRetry::kRetryTimeout. If
// the errors last longer, it may discard its store or its WAL as damaged.
void Faults::FailReads(Span length) {
  if (DataIsMissing()) {
    return;
  }
  unreadable_ = true;
  static constexpr const char* kParts[] = {"", "/store", "/wal"};
  const char* const part = kParts[world_.random().Below(std::size(kParts))];
  const Span span = world_.Chance(50) ? length : 3 * length + DiskRetry::kRetryTimeout;
  const Node* const only = world_.Chance(50) ? &AnyNode() : nullptr;
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (only != nullptr && node.get() != only) {
      continue;
    }
    node->FailReads(span, part);
    if (node->running() && world_.Chance(30)) {
      node->Kill();
      StartLater(*node, world_.Between(Span(0), length));
    }
  }
}

void Faults::FillDisk(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    LimitDisk(node, 1, length);
  }
}

void Faults::LimitDisk(Node& node, uint64_t capacity, Span length) {
  node.disk().SetCapacity(capacity);
  world_.After(length, [this, &node] {
    node.disk().SetCapacity(~uint64_t{0});
    StartNow(node);
  });
}

// Requests a defragmentation, which collects all garbage in the value log.
void Faults::Defragment(Span) {
  if (Node& node = AnyNode(); node.ready()) {
    node.server().Defragment(member::Responder::Calling([](member::Reply&&) {}));
  }
}

// Lets a power loss, an I/O error or a full disk interrupt a member's next garbage collection or
// index checkpoint. These jobs take no simulated time, so other faults rarely hit them.
void Faults::InterruptStoreJob(Span length) {
  Node& node = AnyNode();
  node.OnNextStoreJob([this, &node, length] {
    const uint64_t dice = world_.random().Below(100);
    if (dice < 60) {
      LosePowerSoon(node, length);
    } else if (dice < 80) {
      FailDiskSoon(node, length);
    } else {
      uint64_t capacity = world_.random().Below(32 << 10);
      for (const std::string& path : node.disk().FilesBelow(node.member_dir())) {
        capacity += node.disk().Content(path).size();
      }
      LimitDisk(node, capacity, length);
    }
  });
}

bool Faults::DataIsMissing(const Node* except) {
  std::erase_if(damaged_, [](Node* node) {
    return node->ready() && !node->has_latent_damage() &&
           !node->server().GetHealth().store_faulty && !node->server().GetHealth().log_incomplete;
  });
  const auto has_recovered = [](const std::unique_ptr<Node>& node) {
    return !node->reads_fail() && node->ready() && !node->server().GetHealth().store_faulty &&
           !node->server().GetHealth().log_incomplete;
  };
  unreadable_ =
      unreadable_ && !std::all_of(cluster_.nodes.begin(), cluster_.nodes.end(), has_recovered);
  const bool damaged = std::ranges::count(damaged_, except) < std::ssize(damaged_);
  return replaced_ != nullptr || damaged || unreadable_ ||
         (!old_members_.empty() && old_members_.back()->running());
}

// Stops a random member so that the caller can damage its files, and schedules its restart. Returns
// null if the cluster might not survive the damage, for example because another member is still
// recovering from lost data.
Node* Faults::StopVictim(Span length) {
  Node& node = AnyNode();
  // Skip the fault if the member list in the member's members.copy file is outdated. A member that
  // has lost its store needs that file to find its peers. The file can lag for a second after a
  // membership change.
  membership::Cluster noted(membership::Cluster::Options{});
  if (!node.running() || DataIsMissing() || cluster_.nodes.size() < 3 ||
      !member::LoadMembersCopy(node.disk(), node.member_dir(), &noted).ok() ||
      noted.view()->Voters().size() != cluster_.nodes.size()) {
    return nullptr;
  }
  world_.Chance(50) ? node.Stop() : node.Kill();
  node.disk().PowerOn(Survival::kEverything, world_.random());
  StartLater(node, length);
  return damaged_.emplace_back(&node);
}

void Faults::DamageOneFile(Node& node, const std::string& dir) {
  Random& random = world_.random();
  if (const std::vector<std::string> paths = node.disk().FilesBelow(dir); !paths.empty()) {
    const std::string& path = paths[random.Below(paths.size())];
    node.disk().Damage(path, static_cast<DamageKind>(random.Below(kDamageKindCount)), random);
  }
}

void Faults::DamageLog(Span length) {
  if (Node* node = StopVictim(length)) {
    if (const std::string dir = node->member_dir() + "/wal"; world_.Chance(20)) {
      MS_CHECK(node->disk().RemoveTree(dir).ok() && node->disk().SyncDir(dir).ok());
    } else {
      DamageOneFile(*node, dir);
    }
  }
}

// Makes a member need a snapshot, and disturbs the next transfer. One of the two members loses
// power or has an I/O error, or a segment of the sender is damaged just before it is read.
void Faults::DisturbCopy(Span length) {
  if (DataIsMissing()) {
    return;
  }
  world_.Chance(80) ? DamageStore(length) : StopForLong(length);
  cluster_.network.OnNextSnapshot([this, length](int from, int to) {
    if (static_cast<size_t>(std::max(from, to)) >= cluster_.nodes.size()) {
      return;  // One of them is an old member.
    }
    Node& sender = *cluster_.nodes[static_cast<size_t>(from)];
    Node& receiver = *cluster_.nodes[static_cast<size_t>(to)];
    const uint64_t dice = world_.random().Below(100);
    if (dice < 50) {
      DamageSegmentInUse(sender, receiver, length);
    } else if (dice < 75) {
      LosePowerSoon(receiver, length);
    } else if (dice < 90) {
      FailDiskSoon(receiver, length);
    } else {
      LosePowerSoon(sender, length);
    }
  });
}

// Flips a bit in a segment of a running member. The member may never read that bit, so it is
// restarted later. Its check at startup then settles whether it has lost data.
void Faults::DamageSegmentInUse(Node& node, const Node& receiver, Span length) {
  std::vector<std::string> paths = node.disk().FilesBelow(node.store_dir());
  std::erase_if(paths, [&node](const std::string& path) {
    return !path.ends_with(".rec") || node.disk().Content(path).empty();
  });
  // The store of `receiver` may be faulty too, if a third member is up to date and stays so. An
  // outdated one could not help, and other faults could make it outdated at any time.
  const auto keeps_up = [&receiver](const std::unique_ptr<Node>& other) {
    return other.get() == &receiver || other->ready();
  };
  const bool has_intact_copy = kinds_.size() == 1 && std::ranges::all_of(cluster_.nodes, keeps_up);
  if (paths.empty() || DataIsMissing(has_intact_copy ? &receiver : nullptr) ||
      cluster_.nodes.size() < 3) {
    return;
  }
  Random& random = world_.random();
  const std::string& path = paths[random.Below(paths.size())];
  node.disk().FlipBit(path, random.Below(node.disk().Content(path).size()), 0);
  node.ExpectLatentDamage();
  damaged_.push_back(&node);
  world_.After(length + std::chrono::seconds(5), [this, &node] {
    if (!ended_ && node.running() && node.has_latent_damage()) {
      node.Kill();
      StartNow(node);
    }
  });
}

// Damages a file of the store or, less often, any file in the member directory.
void Faults::DamageStore(Span length) {
  if (Node* node = StopVictim(length)) {
    node->ExpectStoreDamage();
    DamageOneFile(*node, world_.Chance(60) ? node->store_dir() : node->member_dir());
  }
}

// Simulates an operator who empties the data directory and restarts the member with its old ID.
void Faults::EmptyDirectory(Span length) {
  if (Node* node = StopVictim(length)) {
    member::JoinedCluster cluster{node->cluster_id(), node->id(), {}, /*served_before=*/true};
    for (const std::unique_ptr<Node>& member : cluster_.nodes) {
      cluster.members.push_back({member->id(), {}});
    }
    node->Replace(std::move(cluster));
  }
}

}  // namespace mainstay::sim
