// RandomCluster runs several raft::Core instances under random faults that a seed determines.
// Messages are lost, duplicated and reordered, and the network is partitioned. Members crash and
// lose unsynced writes, configurations change, and disks and state machines lag. In some runs, one
// member at a time loses its data directory, with or without knowing it.
//
// After every step it checks these properties, of which the first four come from figure 3 of the
// Raft paper:
// - Election safety: a term has at most one leader.
// - Log matching: if two logs have an entry with the same index and term, they are equal up to that
//   entry.
// - Leader completeness: a new leader has every entry that was committed in earlier terms.
// - State machine safety: all members go through the same sequence of states.
// - A vote or an acknowledgment is sent only after the state behind it is on disk.
// - An applied entry is on the disks of a majority (checked only if members and disks stay).
// - A read index is at least the highest index that any member had applied when the read began.
//
// Finally it heals all faults and checks liveness: all members must converge on one state, in which
// their directories hold their places.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "raft/random.h"
#include "tests/property/raft/member.h"

namespace mainstay::raft {

struct ClusterPlan {
  size_t voter_count = 3;
  size_t member_count = 3;  // Includes members that may join later through a configuration change.
  size_t steps = 1500;
  bool change_configs = false;
  bool lose_directories = false;
  CoreOptions options;
};

class RandomCluster {
 public:
  RandomCluster(uint64_t seed, const ClusterPlan& plan);
  // Injects faults and then heals them. Returns a description of the first failed check, or an
  // empty string.
  std::string Run();
  Index committed() const { return Index(states_.size() - 1); }
  size_t leader_count() const { return leaders_.size(); }
  size_t reads_done() const { return reads_done_; }
  size_t losses() const { return losses_; }
  size_t snapshots() const { return snapshots_; }

 private:
  bool Chance(uint64_t percent) { return random_.Below(100) < percent; }
  TestMember& Any() { return *members_[random_.Below(members_.size())]; }
  TestMember& At(MemberId id) { return *members_[id.value() - 1]; }
  void Fail(const std::string& what);

  void RunRound();
  void Step();
  void StepFaults(TestMember& member);
  void StepClient(TestMember& member);
  void Start(TestMember& member);
  void Crash(TestMember& member);
  void MaybeLoseDirectory(TestMember& member);
  void Pump(TestMember& member);
  void Deliver();
  void DeliverNow(const Message& message);
  void Lose(const Message& message);
  void ProposeChange(TestMember& member);
  void Heal();
  bool Converged();
  const StoreState& NewestStore() const;
  bool AllHoldTheirPlaces();
  bool StrandedByRemoval();
  bool LostQuorum();

  void Check(TestMember& member);
  void CheckWritten(TestMember& member);
  void CheckApplied(TestMember& member);
  void CheckLeaders(TestMember& member);
  void CheckReads(TestMember& member);
  void CheckDurable(EntryId id);
  void CheckDurableBeforeSend(const TestMember& member, const Message& message);

  const uint64_t seed_;
  const ClusterPlan plan_;
  SeededJitter random_;
  std::vector<std::unique_ptr<TestMember>> members_;
  std::vector<Message> network_;
  std::vector<bool> cut_;  // For each member, the side of the partition that it is on.
  ConfState first_;
  MemberId lost_{};             // The last member that has lost its directory.
  bool knows_of_loss_ = false;  // True if `lost_` must recover at its next start.
  bool stranded_ = false;
  std::string broken_;

  struct KnownEntry {
    uint64_t content;
    Term before;
  };
  struct KnownState {
    uint64_t hash;
    EntryId id;
    // An upper bound on the term in which the entry was committed. Every leader of a later term
    // must have the entry.
    Term seen_in;
  };
  std::map<std::pair<uint64_t, uint64_t>, KnownEntry> entries_;
  // states_[i] is the state that a member must have after applying index i.
  std::vector<KnownState> states_;
  std::map<Term, MemberId> leaders_;
  // Maps a read's token to the highest index that any member had applied when the read began.
  std::map<uint64_t, Index> reads_;
  uint64_t next_token_ = 1;
  size_t reads_done_ = 0;
  size_t losses_ = 0;
  size_t snapshots_ = 0;
};

}  // namespace mainstay::raft
