// Implements the minimal-quorum fault, which is named "siege" on the command line.
//
// The fault keeps only a bare majority connected. It changes that majority just as a Raft message
// of a chosen type is sent or received, and often crashes the sender or the receiver too. Random
// faults rarely hit these moments. Safety then depends on every single vote and acknowledgment.
//
// A variant isolates each new leader after it has sent a few append messages. This causes repeated
// elections with partly replicated entries, as in figure 8 of the Raft paper.
#include <iterator>

#include "tests/sim/faults.h"

namespace mainstay::sim {
namespace {

using raft::MessageType;
using std::chrono::milliseconds;
using std::chrono::seconds;

// The minimal-quorum fault keeps only a bare majority connected. It normally switches to another
// majority when it sees a chosen Raft message. If that message never comes, it switches after a
// random time between kStepMin and kStepMax.
constexpr Span kStepMin = seconds(1);
constexpr Span kStepMax = seconds(6);
constexpr Span kStallTimeMax = seconds(3);
constexpr uint64_t kCountMax = 8;
// One variant of the minimal-quorum fault isolates each new leader after a number of append
// messages, picked at random from this list. With 1 the leader replicates nothing, and with 100 it
// works normally for a while. With 2 or 6 it replicates only some entries of earlier terms.
constexpr uint64_t kLeaderMessageLimits[] = {1, 2, 6, 100};

constexpr MessageType kTriggerTypes[] = {
    MessageType::kApp,      MessageType::kApp,           MessageType::kAppResp,
    MessageType::kAppResp,  MessageType::kVote,          MessageType::kVoteResp,
    MessageType::kVoteResp, MessageType::kHeartbeatResp, MessageType::kTimeoutNow,
};

}  // namespace

// Keeps only a bare majority of the members connected for `length`. If this fault is already
// active, only its end time changes. Clients can still reach all members, including deposed
// leaders.
void Faults::KeepMinimalQuorum(Span length) {
  const bool already_active = minimal_quorum_until_ > world_.now();
  minimal_quorum_until_ = world_.now() + length;
  if (already_active) {
    return;
  }
  isolate_leaders_ = world_.Chance(40);
  if (world_.Chance(40)) {
    DegradeNetwork();
  }
  IsolateMinority(ChooseIsolatedNode());
}

// Replaces the current network partition with one that cuts off a minority, including the node
// `isolated`. Then chooses the Raft message that will trigger the next partition change. If the
// fault has ended, heals the network instead.
void Faults::IsolateMinority(int isolated) {
  cluster_.network.HealAll();
  const uint64_t step = ++partition_changes_;
  if (ended_ || minimal_quorum_until_ <= world_.now()) {
    trigger_.reset();
    cluster_.network.SetQuality(quality_);
    return;
  }
  CutOff(isolated);
  for (size_t more = (cluster_.nodes.size() - 1) / 2; more > 1; --more) {
    CutOff(OtherNode(isolated));
  }
  trigger_ = NewTrigger();
  if (world_.Chance(20)) {
    MoveLeader(Span(0));
  }
  world_.After(world_.Between(kStepMin, kStepMax), [this, step] {
    if (step == partition_changes_) {
      IsolateMinority(ChooseIsolatedNode());
    }
  });
}

// Chooses the node to isolate next. Half of the time this is the leader, which forces an election.
int Faults::ChooseIsolatedNode() {
  const int leader = cluster_.Leader();
  return leader >= 0 && world_.Chance(50) ? leader : AnyNode().number();
}

Faults::Trigger Faults::NewTrigger() {
  if (isolate_leaders_) {
    const uint64_t max =
        kLeaderMessageLimits[world_.random().Below(std::size(kLeaderMessageLimits))];
    return {.type = MessageType::kApp,
            .arrives = false,
            .after = newest_term_,
            .count = 1 + world_.random().Below(max)};
  }
  return {.type = kTriggerTypes[world_.random().Below(std::size(kTriggerTypes))],
          .arrives = world_.Chance(50),
          .after = Term(0),
          .count = world_.Chance(60) ? 1 : 1 + world_.random().Below(kCountMax)};
}

void Faults::OnMessage(int from, int to, const raft::Message& message, bool arrives) {
  if (trigger_ && trigger_->type == message.type && trigger_->arrives == arrives &&
      message.term > trigger_->after && --trigger_->count == 0) {
    trigger_.reset();
    // Inject the fault in a separate simulator event, because the fault may crash a member whose
    // code is still on the call stack. Usually schedule that event without delay, so that the fault
    // strikes right at the triggering message.
    const Span delay =
        isolate_leaders_ || world_.Chance(60) ? Span(0) : world_.Between(Span(0), milliseconds(2));
    world_.After(delay, [this, from, to, step = partition_changes_] {
      if (step == partition_changes_ && !ended_) {
        OnTriggered(from, to);
      }
    });
  }
  if (message.type == MessageType::kApp) {
    newest_term_ = std::max(newest_term_, message.term);
  }
}

void Faults::OnTriggered(int from, int to) {
  ++count_;
  if (isolate_leaders_) {
    return IsolateMinority(from);
  }
  const int victim = world_.Chance(50) ? from : to;
  if (Node& node = *cluster_.nodes[static_cast<size_t>(victim)];
      node.running() && world_.Chance(60)) {
    CrashOrStall(node);
  }
  IsolateMinority(world_.Chance(50) ? from : to);
}

void Faults::CrashOrStall(Node& node) {
  const uint64_t dice = world_.random().Below(100);
  if (dice < 10) {
    node.Pause(world_.Between(Span(0), kStallTimeMax));
  } else if (dice < 25) {
    StallThreadOf(node, world_.Between(Span(0), kStallTimeMax));
  } else {
    dice < 90 ? node.LosePower(AnySurvival()) : node.Kill();
    StartLater(node, world_.Between(Span(0), world_.Chance(50) ? milliseconds(5) : seconds(1)));
  }
}

}  // namespace mainstay::sim
