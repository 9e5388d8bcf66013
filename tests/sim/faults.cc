#include "tests/sim/faults.h"

#include <algorithm>

#include "fmt/format.h"

#include "base/common/check.h"
#include "tests/sim/stalled_reader.h"

namespace mainstay::sim {

const std::vector<Faults::Kind>& Faults::Kinds() {
  static const std::vector<Kind> kinds = {
      {"kill", &Faults::Kill},
      {"stop", &Faults::StopGracefully},
      {"away", &Faults::StopForLong},
      {"power", &Faults::LosePower},
      {"sync", &Faults::LosePowerInSync},
      {"blackout", &Faults::LoseAllPower},
      {"pause", &Faults::Pause},
      {"isolate", &Faults::Isolate},
      {"oneway", &Faults::CutOneWay},
      {"split", &Faults::Split},
      {"network", &Faults::BadNetwork},
      {"stall", &Faults::StallDisk},
      {"thread", &Faults::StallThread},
      {"reader", &Faults::StallReader},
      {"clock", &Faults::StepClock},
      {"transfer", &Faults::MoveLeader},
      {"eio", &Faults::FailDisk},
      {"unreadable", &Faults::FailReads},
      {"full", &Faults::FillDisk},
      {"defrag", &Faults::Defragment},
      {"job", &Faults::InterruptStoreJob},
      {"damage", &Faults::DamageLog},
      {"rot", &Faults::DamageStore},
      {"copy", &Faults::DisturbCopy},
      {"empty", &Faults::EmptyDirectory},
      {"old", &Faults::StartOldMember},
      {"replace", &Faults::Replace},
      {"freeze", &Faults::ReplaceWhileFreezing},
      {"siege", &Faults::KeepMinimalQuorum},
      {"link", &Faults::CutLink},
      {"halflink", &Faults::CutHalfLink},
      {"star", &Faults::MakeStar},
      {"deaf", &Faults::Deafen},
      {"flaplink", &Faults::FlapLink},
      {"flap", &Faults::FlapMember},
      {"blip", &Faults::Blip},
      {"port", &Faults::BlockPort},
      {"mtu", &Faults::LimitPackets},
      {"loss", &Faults::LosePackets},
      {"lossy", &Faults::MakeLossy},
      {"route", &Faults::BreakRoute},
      {"far", &Faults::MoveAway},
      {"firewall", &Faults::ForgetConnections},
      {"reset", &Faults::ResetConnections},
      {"slowdisk", &Faults::SlowDisk},
      {"slow", &Faults::SlowEverything},
      {"hangapply", &Faults::HangApplier},
      {"hangread", &Faults::HangReads},
      {"hangdisk", &Faults::HangDisk},
      {"restart", &Faults::Restart},
  };
  return kinds;
}

std::vector<std::string_view> Faults::Names() {
  std::vector<std::string_view> out;
  for (const Kind& kind : Kinds()) {
    out.push_back(kind.name);
  }
  return out;
}

Faults::Faults(Cluster& cluster, LoadPattern& load, FaultOptions options)
    : cluster_(cluster),
      load_(load),
      world_(cluster.world),
      options_(std::move(options)),
      quality_(cluster.network.quality()) {
  for (const Kind& kind : Kinds()) {
    if (options_.only.empty() ||
        std::count(options_.only.begin(), options_.only.end(), kind.name) > 0) {
      kinds_.push_back(kind);
    }
  }
  cluster_.network.SetTap([this](int from, int to, const raft::Message& message, bool arrives) {
    if (static_cast<size_t>(std::max(from, to)) < cluster_.nodes.size()) {
      OnMessage(from, to, message, arrives);
    }
  });
}

void Faults::Schedule() {
  world_.After(load_.TimeUntilBusy() + world_.Between(Span(0), options_.pause_max), [this] {
    if (ended_ || kinds_.empty()) {
      return;
    }
    // During a quiet period, usually postpone the fault until clients are active again.
    if (!load_.busy() && world_.Chance(90)) {
      return Schedule();
    }
    ++count_;
    const Kind& kind = kinds_[world_.random().Below(kinds_.size())];
    (this->*kind.run)(world_.Between(std::chrono::milliseconds(1), options_.length_max));
    Schedule();
  });
}

void Faults::Inject(std::string_view name, Node& victim, Span length) {
  const auto kind = std::ranges::find(Kinds(), name, &Kind::name);
  MS_CHECK(kind != Kinds().end());
  ++count_;
  victim_ = &victim;
  (this->*kind->run)(length);
  victim_ = nullptr;
}

void Faults::End() {
  ended_ = true;
  trigger_.reset();
  cluster_.network.OnNextSnapshot(nullptr);
  cluster_.network.HealAll();
  cluster_.network.streams().EndFaults();
  cluster_.network.SetQuality(quality_);
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (node->running() && !node->disk().powered()) {
      node->LosePower(AnySurvival());
    }
    if (node->running() && node->has_latent_damage()) {
      node->Kill();  // Its next start finds the damage.
    }
    node->disk().PowerOffAt(0);
    node->OnNextStoreJob(nullptr);
    node->FailReads(Span(0));
    node->disk().SetCapacity(~uint64_t{0});
    // Cancel any error that FailDisk() has scheduled for one of the next 20 disk operations.
    for (uint64_t step = 1; step <= 20; ++step) {
      node->disk().FailAt(node->disk().steps() + step, absl::OkStatus());
    }
  }
  cluster_.StartAll();
}

Node& Faults::AnyNode() {
  return victim_ != nullptr ? *victim_
                            : *cluster_.nodes[world_.random().Below(cluster_.nodes.size())];
}

Survival Faults::AnySurvival() {
  return world_.Chance(30) ? Survival::kNothing : Survival::kRandom;
}

// Returns true if an injected disk fault or a power loss explains why a startup failed.
// If the WAL is damaged too, the member reports the injected error as a part of a DataLoss status.
bool Faults::DiskFailed(Node& node, const Status& status) {
  return absl::IsResourceExhausted(status) || absl::IsInternal(status) ||
         Message(status).find(kInjectedDiskError) != std::string_view::npos ||
         IsTransientDiskError(status) || !node.disk().powered();
}

void Faults::StartNow(Node& node) {
  if (node.running() || node.absent || ended_) {
    return;
  }
  const Status status = node.Start();
  if (DiskFailed(node, status)) {
    StartLater(node, std::chrono::seconds(1));
  } else if (!status.ok()) {
    world_.Violation(
        fmt::format("member {} does not start: {}", node.number(), std::string(Message(status))));
  }
}

void Faults::StartLater(Node& node, Span after) {
  world_.After(after, [this, &node] { StartNow(node); });
}

// ---- Process and machine faults

void Faults::Kill(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.Kill();
    StartLater(node, length);
  }
}

void Faults::StopGracefully(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.Stop();
    StartLater(node, length);
  }
}

// Stops a member for more than a minute, so that it may need a snapshot to catch up. A minute is
// long enough for the other members to flush their stores and discard old Raft log entries.
void Faults::StopForLong(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.Stop();
    StartLater(node, std::chrono::seconds(62) + length);
  }
}

void Faults::LosePower(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.LosePower(AnySurvival());
    StartLater(node, length);
  }
}

// Cuts the power during one of a member's next 20 disk operations.
void Faults::LosePowerInSync(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    LosePowerSoon(node, length);
  }
}

void Faults::LosePowerSoon(Node& node, Span length) {
  node.disk().PowerOffAt(node.disk().steps() + 1 + world_.random().Below(20));
  world_.After(length / 2, [this, &node, incarnation = node.incarnation(), length] {
    if (ended_) {
      return;
    }
    if (node.running() && node.incarnation() == incarnation) {
      node.LosePower(AnySurvival());
    }
    StartLater(node, length / 2);
  });
}

void Faults::LoseAllPower(Span length) {
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (node->running()) {
      node->LosePower(AnySurvival());
    }
    StartLater(*node, world_.Between(Span(0), length));
  }
}

void Faults::Pause(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    node.Pause(length);
  }
}

void Faults::StallThread(Span length) {
  if (Node& node = AnyNode(); node.running()) {
    StallThreadOf(node, length);
  }
}

void Faults::StallThreadOf(Node& node, Span length) {
  static constexpr const char* kTasks[] = {"raft", "apply", "timer", "watch-0"};
  node.process().Stall(kTasks[world_.random().Below(std::size(kTasks))], world_.now() + length);
}

// Starts a client that requests all keys and then stops reading. The client stalls for four times
// `length`, so that a compaction is likely to run into the unfinished read and have to wait.
void Faults::StallReader(Span length) {
  if (Node& node = AnyNode(); node.ready() && node.server().store_ok()) {
    StartStalledReader(world_, node, 4 * length);
  }
}

void Faults::StepClock(Span) {
  const Span by = world_.Between(Span(0), std::chrono::hours(2));
  AnyNode().clock().StepWall(world_.Chance(50) ? by : -by);
}

// ---- Network faults

void Faults::CutOff(int alone) {
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (node->number() != alone) {
      cluster_.network.Cut(alone, node->number());
      cluster_.network.Cut(node->number(), alone);
    }
  }
}

void Faults::Isolate(Span length) {
  CutOff(AnyNode().number());
  world_.After(length, [this] { cluster_.network.HealAll(); });
}

void Faults::CutOneWay(Span length) {
  const int from = AnyNode().number();
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (node->number() != from && world_.Chance(60)) {
      if (world_.Chance(50)) {
        cluster_.network.Cut(from, node->number());
      } else {
        cluster_.network.Cut(node->number(), from);
      }
    }
  }
  world_.After(length, [this] { cluster_.network.HealAll(); });
}

// Cuts a random set of links in both directions. The result may be a full or a partial partition.
void Faults::Split(Span length) {
  for (const std::unique_ptr<Node>& one : cluster_.nodes) {
    for (const std::unique_ptr<Node>& two : cluster_.nodes) {
      if (one->number() < two->number() && world_.Chance(40)) {
        cluster_.network.Cut(one->number(), two->number());
        cluster_.network.Cut(two->number(), one->number());
      }
    }
  }
  world_.After(length, [this] { cluster_.network.HealAll(); });
}

void Faults::BadNetwork(Span length) {
  DegradeNetwork();
  world_.After(length, [this] { cluster_.network.SetQuality(quality_); });
}

void Faults::DegradeNetwork() {
  NetworkQuality bad = quality_;
  bad.ordered = world_.Chance(30);
  bad.lost_percent = static_cast<double>(world_.random().Below(30));
  bad.duplicated_percent = static_cast<double>(world_.random().Below(20));
  bad.late_percent = static_cast<double>(world_.random().Below(20));
  cluster_.network.SetQuality(bad);
}

}  // namespace mainstay::sim
