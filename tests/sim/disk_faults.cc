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

bool Faults::DataIsMissing() {
  if (damaged_ != nullptr && damaged_->ready() && !damaged_->server().GetHealth().store_faulty &&
      !damaged_->server().GetHealth().log_incomplete) {
    damaged_ = nullptr;
  }
  const auto has_recovered = [](const std::unique_ptr<Node>& node) {
    return !node->reads_fail() && node->ready() && !node->server().GetHealth().store_faulty &&
           !node->server().GetHealth().log_incomplete;
  };
  unreadable_ =
      unreadable_ && !std::all_of(cluster_.nodes.begin(), cluster_.nodes.end(), has_recovered);
  return replaced_ != nullptr || damaged_ != nullptr || unreadable_ ||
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
  return damaged_ = &node;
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
