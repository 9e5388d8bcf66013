// Faults injects the failures of a simulated run: crashes, pauses, power loss, partitions, disk
// errors and membership changes. Faults::Kinds() lists them all.
//
// Faults start one after another at random times, and most end after a random duration. They
// overlap when `pause_max` is short. Some faults affect a majority, such as a power loss on all
// members. The cluster may then be unavailable, but it must not lose acknowledged writes.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"

#include "tests/sim/cluster.h"
#include "tests/sim/load_pattern.h"
#include "tests/sim/old_member.h"

namespace mainstay::sim {

struct FaultOptions {
  Span pause_max = std::chrono::seconds(20);  // The longest time between two faults.
  // The longest duration of a fault.
  Span length_max = std::chrono::seconds(10);
  // The names of the enabled faults. An empty list enables all faults.
  std::vector<std::string> only = {};
};

class Faults {
 public:
  Faults(Cluster& cluster, LoadPattern& load, FaultOptions options);
  // Starts injecting faults at random times.
  void Start() { Schedule(); }
  // Injects the fault `name` now. If the fault hits one member, that member is `victim`.
  void Inject(std::string_view name, Node& victim, Span length);
  // Stops injecting faults, heals the network and the disks, and starts all stopped members.
  void End();
  // Returns the number of faults injected so far.
  uint64_t count() const { return count_; }

  // Returns the fault names that --faults accepts.
  static std::vector<std::string_view> Names();

 private:
  // The error of the disk operation that FailDiskSoon() hits. A member does not retry it.
  static constexpr const char* kInjectedDiskError = "input/output error";

  struct Kind {
    std::string_view name;
    void (Faults::*run)(Span length);
  };
  static const std::vector<Kind>& Kinds();

  // Schedules the next fault.
  void Schedule();
  // Each method from here to StartOldMember() injects one fault that lasts about `length`.
  void Kill(Span length);
  void StopGracefully(Span length);
  void StopForLong(Span length);
  void LosePower(Span length);
  void LosePowerInSync(Span length);
  void LoseAllPower(Span length);
  void Pause(Span length);
  void Isolate(Span length);
  void CutOneWay(Span length);
  void Split(Span length);
  void BadNetwork(Span length);
  void StallThread(Span length);
  void StallReader(Span length);
  void StepClock(Span length);
  void MoveLeader(Span length);
  void FailDisk(Span length);
  void FailReads(Span length);
  void FillDisk(Span length);
  void Defragment(Span length);
  void InterruptStoreJob(Span length);
  void DamageLog(Span length);
  void DisturbCopy(Span length);
  void EmptyDirectory(Span length);
  void StartOldMember(Span length);
  Node* StopVictim(Span length);
  void DamageOneFile(Node& node, const std::string& dir);
  void DamageStore(Span length);
  void DamageSegmentInUse(Node& node, const Node& receiver, Span length);
  // Returns true while a member has lost data and has not recovered yet. During that time an
  // acknowledged write may survive on only one member. Callers then skip faults that destroy data,
  // because no cluster could recover from losing that last copy. Damage to `except` does not count.
  bool DataIsMissing(const Node* except = nullptr);
  // Removes a random member from the cluster and adds a new member on the same machine.
  void Replace(Span length);
  // Like Replace(), but may pause another member for `length` before each step.
  void ReplaceWhileFreezing(Span length);
  void FreezeThen(absl::AnyInvocable<void()> step);
  // Sends a membership change to the member on node `via`. Fails the run if the cluster accepts a
  // change that leaves it without a quorum of responsive voters.
  void ChangeMembers(int via, member::MemberChange change, ClientNetwork::Done done);
  // The next four methods are the steps of Replace(), in order. Each step retries until it succeeds
  // and then starts the next step.
  void RemoveMember(MemberId id);
  void AddMember();
  void Join(const member::MembersResult& members);
  void Promote(MemberId id);
  // Returns the number of a random node other than the given one.
  int OtherNode(int than);

  // Each method in this group injects one fault of partial_faults.cc.
  void CutLink(Span length);
  void CutHalfLink(Span length);
  void MakeStar(Span length);
  void Deafen(Span length);
  void FlapLink(Span length);
  void FlapMember(Span length);
  void Blip(Span length);
  void BlockPort(Span length);
  void LimitPackets(Span length);
  void LosePackets(Span length);
  void MakeLossy(Span length);
  void BreakRoute(Span length);
  void MoveAway(Span length);
  void ForgetConnections(Span length);
  void ResetConnections(Span length);
  void SlowDisk(Span length);
  void SlowEverything(Span length);
  void HangApplier(Span length);
  void HangReads(Span length);
  void HangDisk(Span length);
  void Restart(Span length);
  void StallDisk(Span length);

  // The directions that a network fault covers, as seen from its victim.
  enum class Scope : uint8_t { kOneWay, kLink, kInbound, kOutbound, kMember, kOthers, kAll };
  // Each of these three methods chooses a victim.
  void ForDirections(Scope scope, absl::FunctionRef<void(int from, int to)> visit);
  void Impair(Scope scope, PacketFault fault, Span length);
  void Hang(std::initializer_list<const char*> tasks, Span length);

  // The minimal-quorum fault (quorum_faults.cc) changes the network partition at the moment when a
  // certain Raft message is sent or received. A Trigger describes that message.
  struct Trigger {
    raft::MessageType type;
    // If true, the trigger matches messages when they arrive. If false, it matches them when they
    // are sent.
    bool arrives;
    Term after;      // The trigger matches only messages whose term is above this one.
    uint64_t count;  // The trigger fires when this many messages have matched.
  };
  void KeepMinimalQuorum(Span length);
  void IsolateMinority(int isolated);
  int ChooseIsolatedNode();
  Trigger NewTrigger();
  void OnMessage(int from, int to, const raft::Message& message, bool arrives);
  void OnTriggered(int from, int to);
  void CrashOrStall(Node& node);

  // The next three methods do the same as LosePowerInSync(), FailDisk() and FillDisk(), but on the
  // given `node` instead of a random one.
  void LosePowerSoon(Node& node, Span length);
  void FailDiskSoon(Node& node, Span length);
  void LimitDisk(Node& node, uint64_t capacity, Span length);
  void StallThreadOf(Node& node, Span length);
  void DegradeNetwork();
  void CutOff(int node);
  Node& AnyNode();
  Survival AnySurvival();
  void StartLater(Node& node, Span after);
  void StartNow(Node& node);
  static bool DiskFailed(Node& node, const Status& status);

  Cluster& cluster_;
  LoadPattern& load_;
  World& world_;
  const FaultOptions options_;
  std::vector<Kind> kinds_;
  const NetworkQuality quality_;
  uint64_t count_ = 0;
  Node* victim_ = nullptr;      // What AnyNode() returns during Inject().
  Node* replaced_ = nullptr;    // The node whose member is being replaced, or null.
  std::vector<Node*> damaged_;  // The nodes that have lost data and are recovering.
  // True from the injection of read errors until all members have recovered from them.
  bool unreadable_ = false;
  // True if Replace() adds the new member as a learner. It is reset once the learner is promoted.
  bool as_learner_ = false;
  // The members that StartOldMember() has started. Each simulates an operator's mistake: a member
  // that runs on its data from before a restore. Only the last one can still be running.
  std::vector<std::unique_ptr<OldMember>> old_members_;
  // How long FreezeThen() pauses a member during the current member replacement. Zero means no
  // pauses.
  Span freeze_length_{0};
  std::optional<Trigger> trigger_;
  MonoTime minimal_quorum_until_{0};
  // True if the minimal-quorum fault (quorum_faults.cc) currently isolates each new leader.
  bool isolate_leaders_ = false;
  Term newest_term_;  // The highest term seen in an append message.
  uint64_t partition_changes_ = 0;
  bool ended_ = false;
};

}  // namespace mainstay::sim
