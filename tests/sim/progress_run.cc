#include "tests/sim/progress_run.h"

#include <algorithm>
#include <numeric>
#include <vector>

#include "fmt/format.h"

#include "base/common/metrics.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using Goal = ProgressScenario::Goal;

// One change of the leader can take several terms, because votes can split.
constexpr uint64_t kOneChange = 3;

constexpr ProgressScenario kProgressScenarios[] = {
    {"link", Goal::kInvisible, kOneChange, kOneChange},
    {"halflink", Goal::kInvisible, kOneChange, kOneChange},
    {"flaplink", Goal::kInvisible, kOneChange, kOneChange},
    {"star", Goal::kInvisible, 0, kOneChange},
    {"blip", Goal::kInvisible, kOneChange, 0},
    {"port", Goal::kInvisible, kOneChange, kOneChange},
    {"firewall", Goal::kInvisible, kOneChange, kOneChange},
    {"route", Goal::kInvisible, kOneChange, kOneChange},
    {"reset", Goal::kInvisible, kOneChange, 0},
    {"loss", Goal::kInvisible, kOneChange, kOneChange},
    {"far", Goal::kInvisible, 1, 0, true},
    {"slowdisk", Goal::kInvisible, 1, 0},
    {"slow", Goal::kInvisible, 0, 0},
    {"transfer", Goal::kInvisible, 1, 1},
    {"flap", Goal::kHidden, kOneChange, 0},
    {"restart", Goal::kHidden, 1, 0, true},
    {"lossy", Goal::kDegraded, kOneChange, 0, true},
    {"isolate", Goal::kContained, kOneChange, 0, true},
    {"deaf", Goal::kContained, kOneChange, 0, true},
    {"mtu", Goal::kContained, kOneChange, 0, true},
    {"stall", Goal::kContained, kOneChange, 0, true},
    {"hangdisk", Goal::kContained, kOneChange, 0, true},
    {"hangread", Goal::kContained, kOneChange, 0, true},
    {"hangapply", Goal::kContained, kOneChange, 0, true},
    {"kill", Goal::kSurvived, kOneChange, 0, true},
    {"power", Goal::kSurvived, kOneChange, 0, true},
    {"pause", Goal::kSurvived, kOneChange, 0, true},
};

constexpr Span kFaultMin = seconds(15);
constexpr Span kVerdictWithin = seconds(4);
// A leader's stall can begin anew after its handover, because it commits the new term's first entry.
constexpr Span kLeaderVerdictWithin = seconds(5);
constexpr Span kRecoveryWithin = seconds(5);
constexpr Span kVerdictInterval = milliseconds(50);

}  // namespace

void ProgressRun::Run(const RunOptions& options) {
  World& world = c_.world;
  std::vector<ProgressScenario> scenarios;
  for (const ProgressScenario& one : kProgressScenarios) {
    if (options.faults.empty() || std::ranges::count(options.faults, one.fault) > 0) {
      scenarios.push_back(one);
    }
  }
  if (scenarios.empty() || c_.members < 3) {
    return world.Violation("this workload needs three members, and a fault that has a goal");
  }
  world.RunFor(seconds(10));
  StartClients();
  WatchVerdicts(world.Between(seconds(1), seconds(4)));
  const int leader = cluster_.Leader();
  if (leader < 0) {
    return world.Violation("there is no leader before the fault");
  }
  const ProgressScenario& scenario = scenarios[options.seed / 2 % scenarios.size()];
  const bool leads = options.seed % 2 == 0;
  const size_t size = cluster_.nodes.size();
  const size_t victim =
      (static_cast<size_t>(leader) + (leads ? 0 : 1 + world.random().Below(size - 1))) % size;
  const Span length = world.Between(kFaultMin, std::max(kFaultMin, options.length));
  const MonoTime began = world.now();
  const uint64_t term = HighestTerm();
  RunFault(scenario, *cluster_.nodes[victim], length);
  if (HighestTerm() > term + (leads ? scenario.leader_terms : scenario.follower_terms)) {
    world.Violation(fmt::format("the term grows from {} to {}", term, HighestTerm()));
  }
  world.ExplainViolation(fmt::format("'{}' at the {} {} from {:.1f} s to {:.1f} s", scenario.fault,
                                     leads ? "leader" : "follower", victim, Seconds(began),
                                     Seconds(began + length)));
}

void ProgressRun::StartClients() {
  std::vector<int> all(cluster_.nodes.size());
  std::iota(all.begin(), all.end(), 0);
  for (const int node : all) {
    clients_.emplace_back(c_, std::vector{node}, milliseconds(300));
  }
  // The allowed number of failures assumes this rate, which is that of tests/go/partial.
  clients_.emplace_back(c_, all, milliseconds(80));
}

void ProgressRun::RunFault(const ProgressScenario& scenario, Node& victim, Span length) {
  const Node* const exempt = scenario.goal == Goal::kInvisible ? nullptr : &victim;
  if (exempt != nullptr) {
    clients_[static_cast<size_t>(victim.number())].Tolerate(std::nullopt);
  }
  if (scenario.goal == Goal::kSurvived) {
    clients_.back().Tolerate(std::nullopt);
  } else if (scenario.goal >= Goal::kDegraded) {
    clients_.back().Tolerate(Tolerance{.failures = 15, .latency = Span::max()});
  }
  const Span grace = cluster_.Leader() == victim.number() ? kLeaderVerdictWithin : kVerdictWithin;
  faults_.Inject(scenario.fault, victim, length);
  WatchVerdicts(grace, exempt);
  WatchVerdicts(length - grace - kVerdictInterval, exempt, scenario.goal == Goal::kContained);
  if (scenario.must_not_lead && cluster_.Leader() == victim.number()) {
    c_.world.Violation("the victim leads at the end of the fault");
  }
  WatchVerdicts(kRecoveryWithin, exempt);
  clients_.emplace_front(c_, std::vector{victim.number()}, milliseconds(300));
  WatchVerdicts(seconds(1));
  for (PacedClient& client : clients_) {
    client.Stop();
  }
  WatchVerdicts(seconds(20));  // The last requests end, and the leases expire.
}

void ProgressRun::WatchVerdicts(Span span, const Node* victim, bool useless) {
  World& world = c_.world;
  for (const MonoTime end = world.now() + span; world.now() < end && !world.failed();) {
    world.RunUntil(std::min(end, world.now() + kVerdictInterval));
    for (const std::unique_ptr<Node>& node : cluster_.nodes) {
      const bool serves = node->ready() && node->server().GetHealth().serving;
      if (node.get() != victim && !serves) {
        world.Violation(fmt::format("the healthy member {} does not serve", node->number()));
      } else if (node.get() == victim && useless && serves) {
        world.Violation("the useless member reports that it serves");
      }
    }
  }
}

uint64_t ProgressRun::HighestTerm() const {
  uint64_t term = 0;
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    term = std::max(term, node->running() ? node->server().GetStatus().raft_term : 0);
  }
  return term;
}

}  // namespace mainstay::sim
