// Sieges: never more than a bare majority is connected, and who belongs to it changes at moments
// that chance alone seldom meets: just when a message of some kind leaves or arrives. Whatever was
// promised on the strength of one copy, one vote or one answer is then needed.
//
// Coups: the same, but each time it is a new leader that is cut off, after a few messages, so that
// elections follow each other with entries that are partly replicated (Raft paper, figure 8).
#include <iterator>

#include "tests/sim/faults.h"

namespace mainstay::sim {
namespace {

using raft::MessageType;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Span kStepMin = seconds(1);  // a trap that nothing springs is given up
constexpr Span kStepMax = seconds(6);
constexpr Span kStallTimeMax = seconds(3);
constexpr uint64_t kCountMax = 8;
// Messages that a new leader sends to its followers before it is cut off: none arrives; some
// entries of earlier terms do; it reigns for a while.
constexpr uint64_t kLeaderMessageLimits[] = {1, 2, 6, 100};

constexpr MessageType kTriggerTypes[] = {
    MessageType::kApp,      MessageType::kApp,           MessageType::kAppResp,
    MessageType::kAppResp,  MessageType::kVote,          MessageType::kVoteResp,
    MessageType::kVoteResp, MessageType::kHeartbeatResp, MessageType::kTimeoutNow,
};

}  // namespace

// Clients are not besieged: they go on asking everybody, deposed leaders too.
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

// `apart` and others, up to a minority, are cut off from now on.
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

// The leader, often: votes are as worth looking at as writes.
int Faults::ChooseIsolatedNode() {
  const int leader = cluster_.Leader();
  return leader >= 0 && world_.Chance(50) ? leader : AnyNode().number();
}

Faults::Trigger Faults::NewTrigger() {
  if (isolate_leaders_) {
    const uint64_t max = kLeaderMessageLimits[world_.random().Below(std::size(kLeaderMessageLimits))];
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
    // Not from inside the member; but mostly before the message is anywhere else.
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
