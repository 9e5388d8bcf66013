// Tests rejoining after data loss on five Raft cores. With five voters, a candidate can be outside
// the majority that confirms the leader. docs/internals/raft.md explains why that matters.
#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "tests/unit/raft/core_harness.h"

namespace mainstay::raft {
namespace {

class FiveVotersTest : public testing::Test {
 protected:
  static constexpr uint64_t kA = 1, kB = 2, kC = 3, kD = 4, kE = 5;

  FiveVotersTest() {
    for (const uint64_t id : {kA, kB, kC, kD, kE}) {
      StartEmpty(id);
    }
  }

  CoreHarness& member(uint64_t id) { return members_.at(id); }

  // Starts the member `id` with an empty log, in place of any earlier member with that ID.
  void StartEmpty(uint64_t id) {
    members_.erase(id);
    members_.try_emplace(id, CoreSetup{.id = id, .voters = {kA, kB, kC, kD, kE}});
  }

  // Delivers messages among the members in `connected` until none is left. B receives no
  // messages of the type `hidden_from_b`. Returns the undelivered messages.
  std::vector<Message> Deliver(const std::set<uint64_t>& connected,
                               std::optional<MessageType> hidden_from_b = std::nullopt) {
    std::vector<Message> undelivered;
    for (bool busy = true; std::exchange(busy, false);) {
      for (auto& [from, sender] : members_) {
        sender.Settle();
        for (Message& message : std::exchange(sender.messages, {})) {
          const uint64_t to = message.to.value();
          if (connected.contains(from) && connected.contains(to) &&
              (to != kB || message.type != hidden_from_b)) {
            member(to).Step(std::move(message));
            busy = true;
          } else {
            undelivered.push_back(std::move(message));
          }
        }
      }
    }
    return undelivered;
  }

  // Lets the member `id` go without a heartbeat for so long that it accepts vote requests.
  void ExpireLease(uint64_t id) {
    member(id).Tick(CoreOptions().election_ticks);
    member(id).messages.clear();
  }

 private:
  std::map<uint64_t, CoreHarness> members_;
};

TEST_F(FiveVotersTest, ForgottenVoteCannotElectALeaderThatLacksACommittedEntry) {
  member(kA).core().Campaign();
  Deliver({kA, kB, kC, kD, kE});
  ASSERT_EQ(member(kA).core().role(), Role::kLeader);

  // E campaigns three times with the pre-votes of B and C. Only C receives the vote requests.
  ExpireLease(kB);
  ExpireLease(kC);
  std::vector<Message> delayed;
  for (int campaign = 0; campaign < 3; ++campaign) {
    member(kE).core().Campaign();
    delayed = Deliver({kB, kC, kE}, MessageType::kVote);
  }
  ASSERT_EQ(member(kC).core().term(), Term(4));
  ASSERT_EQ(member(kC).core().GetStatus().vote, MemberId(kE));
  const auto request = std::ranges::find_if(delayed, [](const Message& message) {
    return message.to == MemberId(kB) && message.type == MessageType::kVote;
  });
  ASSERT_NE(request, delayed.end());

  // C loses its data. The others go on without E, and B receives no entries. If B still confirms A
  // as the leader of term 1, C rejoins in a term below 4 and helps A to commit an entry.
  StartEmpty(kC);
  member(kC).core().BeginRecovery();
  for (int heartbeat = 0; heartbeat < 3; ++heartbeat) {
    member(kA).Tick();
    Deliver({kA, kB, kC, kD}, MessageType::kApp);
  }
  member(kA).Propose("x");
  Deliver({kA, kC, kD});

  // B receives E's last request. E wins with the votes of B and E, and the vote that C forgot.
  ExpireLease(kB);
  member(kB).Step(*request);
  Deliver({kB, kE}, MessageType::kApp);
  ASSERT_EQ(member(kE).core().role(), Role::kLeader);
  ASSERT_EQ(member(kA).committed.back().term, Term(1)) << "E has only the entry of term 1";

  // C rejoins under the new leader.
  for (int heartbeat = 0; heartbeat < 3; ++heartbeat) {
    member(kE).Tick();
    Deliver({kA, kB, kC, kD, kE});
  }
  EXPECT_FALSE(member(kC).core().recovering());
  EXPECT_GT(member(kC).core().term(), Term(4));
}

}  // namespace
}  // namespace mainstay::raft
