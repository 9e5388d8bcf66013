// sim::Faults: what goes wrong in a run: members die, stand still, lose power and each other.
//
// Model  One fault after the other, each ending by itself after a while; several overlap when the
// run's
//        `pause_max` is short. What lies beyond a minority (all members lose power at once) happens
//        too: then nothing is promised but that nothing is lost.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/sim/cluster.h"
#include "tests/sim/old_member.h"
#include "tests/sim/load_pattern.h"

namespace mainstay::sim {

struct FaultOptions {
  Span pause_max = std::chrono::seconds(20);  // between two faults
  Span length_max = std::chrono::seconds(10);
  std::vector<std::string> only = {};  // names; empty = all
};

class Faults {
 public:
  Faults(Cluster& cluster, LoadPattern& load, FaultOptions options);
  void Start() { Schedule(); }
  // No more faults; what is broken is mended now, and every member started.
  void End();
  uint64_t count() const { return count_; }

  static std::vector<std::string_view> Names();

 private:
  struct Kind {
    std::string_view name;
    void (Faults::*run)(Span length);
  };
  static const std::vector<Kind>& Kinds();

  void Schedule();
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
  void StallDisk(Span length);
  void StallThread(Span length);
  void StallReader(Span length);
  void StepClock(Span length);
  void MoveLeader(Span length);
  void FailDisk(Span length);
  void FailReads(Span length);
  void FillDisk(Span length);
  void DamageLog(Span length);
  void EmptyDirectory(Span length);
  void StartOldMember(Span length);
  Node* StopVictim(Span length);
  void DamageOneFile(Node& node, const std::string& dir);
  void DamageStore(Span length);
  // Some member's data is gone for good and not back yet: what it acknowledged may lie with one
  // other only, which must keep its own.
  bool DataIsMissing();
  void Replace(Span length);
  // As Replace(), but before each step another member may freeze.
  void ReplaceWhileFreezing(Span length);
  void FreezeThen(absl::AnyInvocable<void()> step);
  // Asks a member for the change, and checks that an accepted one leaves a quorum.
  void ChangeMembers(int via, server::MemberChange change, ClientNetwork::Done done);
  // Steps of Replace(): each goes on to the next when it has succeeded, and else tries again.
  void RemoveMember(MemberId id);
  void AddMember();
  void Join(const server::MembersResult& members);
  void Promote(MemberId id);
  int OtherNode(int than);

  // Sieges (quorum_faults.cc)
  struct Trigger {
    raft::MessageType type;
    bool arrives;    // or leaves
    Term after;      // messages of later terms count
    uint64_t count;  // it springs at the so many-th
  };
  void KeepMinimalQuorum(Span length);
  void IsolateMinority(int isolated);
  int ChooseIsolatedNode();
  Trigger NewTrigger();
  void OnMessage(int from, int to, const raft::Message& message, bool arrives);
  void OnTriggered(int from, int to);
  void CrashOrStall(Node& node);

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
  Node* replaced_ = nullptr;  // its place is being given to another
  Node* damaged_ = nullptr;   // it has lost data
  bool unreadable_ = false;   // some member may still give up files because of read errors
  bool as_learner_ = false;   // who has to be promoted
  std::vector<std::unique_ptr<OldMember>> old_members_;  // Only the last one can be running.
  Span freeze_length_{0};  // during this replacement; 0: nobody freezes
  std::optional<Trigger> trigger_;
  MonoTime minimal_quorum_until_{0};
  bool isolate_leaders_ = false;  // this siege is about leaders
  Term newest_term_;    // of any leader
  uint64_t partition_changes_ = 0;
  bool ended_ = false;
};

}  // namespace mainstay::sim
