// Tests which of two clusters gives way. Each case of two established clusters judges the
// meeting from both sides.
#include "member/repair/split_rules.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "member/repair/split_messages.h"
#include "tests/unit/member/repair/repair_fixture.h"

namespace mainstay::member {
namespace {

using enum LineageStart;
using enum Ruling;

std::string UrlOfHost(int host) {
  return "http://host" + std::to_string(host);
}

// Returns a cluster in which `served` have served, and whose founding directories still run on
// `founders`. `awaited` are initial members that have never started. All such clusters have the same cluster ID.
Side ClusterOn(Lineage lineage,
               uint64_t id,
               const std::vector<int>& served,
               const std::vector<int>& founders,
               const std::vector<int>& awaited = {}) {
  Side side{ClusterId(1), {}, std::move(lineage)};
  side.lineage.id = id;
  const auto list = [&side](int host) -> membership::Member& {
    return side.members.emplace_back(membership::Member{
        .id = MemberId(static_cast<uint64_t>(host)), .peer_urls = {UrlOfHost(host)}, .name = "m"});
  };
  for (const int host : served) {
    list(host).client_urls = {UrlOfHost(host)};
    side.lineage.RecordServiceAt(UrlOfHost(host));
  }
  for (const int host : awaited) {
    list(host);
  }
  for (const int host : founders) {
    side.founders.push_back(UrlOfHost(host));
  }
  return side;
}

struct Circumstances {
  bool first_has_quorum = true;
  bool first_was_serving = false;  // When the two met.
};

std::pair<Ruling, Ruling> Meet(const Side& first, const Side& second, Circumstances when = {}) {
  const auto rule = [](const Side& side, const Side& other, bool has_quorum, bool outlived) {
    OwnSide own{side};
    own.self = side.members.front();
    Rival rival{other, ""};
    rival.has_quorum = has_quorum;
    rival.outlived = outlived;
    return RuleOn(own, rival);
  };
  return {rule(first, second, true, when.first_was_serving),
          rule(second, first, when.first_has_quorum, true)};
}

const Lineage kEmptyStart{.start = kBootstrapped};
const Side kOriginal = ClusterOn(kEmptyStart, 1, {1, 2, 3, 4, 5}, {3});

TEST(SplitRulesTest, AClusterThatBeganOnEmptiedHostsGivesWayOnlyToAQuorum) {
  const Side stray = ClusterOn(kEmptyStart, 2, {1, 2}, {1, 2});
  EXPECT_EQ(Meet(kOriginal, stray), std::pair(kReport, kGiveWay));
  EXPECT_EQ(Meet(kOriginal, stray, {.first_has_quorum = false}), std::pair(kReport, kReport));
}

// Host 1 has left the stray cluster, and has returned to the original with an empty directory.
TEST(SplitRulesTest, AHostThatReturnsDoesNotMakeTheOriginalLookLater) {
  const Side stray = ClusterOn(kEmptyStart, 2, {1, 6, 7}, {});
  EXPECT_EQ(Meet(kOriginal, stray), std::pair(kReport, kReport));
}

// Hosts 1 to 3 have booted without their volumes, and host 3 has then got its volume back.
TEST(SplitRulesTest, NobodyStopsIfEachHasBegunOnAHostOfTheOther) {
  const Side stray = ClusterOn(kEmptyStart, 2, {1, 2, 3}, {1});
  EXPECT_EQ(Meet(kOriginal, stray), std::pair(kReport, kReport));
  EXPECT_EQ(Meet(kOriginal, stray, {.first_has_quorum = false}), std::pair(kReport, kReport));
}

TEST(SplitRulesTest, AnAddressThatIsMerelyListedStopsNobody) {
  Side mistyped = ClusterOn(kEmptyStart, 2, {7, 8, 9}, {7});
  mistyped.members.back().peer_urls = {UrlOfHost(3)};
  EXPECT_EQ(Meet(kOriginal, mistyped), std::pair(kReport, kReport));

  Side added_again = kOriginal;
  added_again.members.back() = {.id = MemberId(6), .peer_urls = {UrlOfHost(5)}};
  EXPECT_EQ(Meet(added_again, ClusterOn(kEmptyStart, 2, {5}, {5})), std::pair(kReport, kReport));

  Side on_a_freed_host = ClusterOn(kEmptyStart, 2, {5}, {5});
  on_a_freed_host.members.push_back({.id = MemberId(7), .peer_urls = {UrlOfHost(1)}});
  EXPECT_EQ(Meet(added_again, on_a_freed_host), std::pair(kReport, kReport));
}

TEST(SplitRulesTest, ARecoveryReplacesAnAncestorUnlessThatHasKeptServing) {
  const Side once = ClusterOn(SuccessorOf(kOriginal.lineage, kRestored), 2, {1}, {1});
  Side twice = ClusterOn(SuccessorOf(once.lineage, kForced), 3, {1}, {});
  EXPECT_EQ(Meet(kOriginal, twice), std::pair(kGiveWay, kReport));
  EXPECT_EQ(Meet(once, twice), std::pair(kGiveWay, kReport));
  EXPECT_EQ(Meet(kOriginal, twice, {.first_has_quorum = false}), std::pair(kGiveWay, kContinue));
  EXPECT_EQ(Meet(kOriginal, twice, {.first_was_serving = true}), std::pair(kReport, kReport));
  twice.lineage.despite_quorum = true;
  EXPECT_EQ(Meet(kOriginal, twice, {.first_was_serving = true}), std::pair(kGiveWay, kReport));
}

TEST(SplitRulesTest, ARestoreFromAFileShowsOnlyInTheHostsThatItHasTaken) {
  const Lineage from_file = SuccessorOf({}, kRestored);
  EXPECT_EQ(Meet(kOriginal, ClusterOn(from_file, 2, {1}, {1})), std::pair(kGiveWay, kReport));
  EXPECT_EQ(Meet(kOriginal, ClusterOn(from_file, 2, {9}, {9})), std::pair(kReport, kReport));
}

TEST(SplitRulesTest, NeitherOfTwoRecoveriesOfOneClusterWins) {
  const Lineage recovery = SuccessorOf(kOriginal.lineage, kRestored);
  EXPECT_EQ(Meet(ClusterOn(recovery, 2, {9}, {9}), ClusterOn(recovery, 3, {1}, {1})),
            std::pair(kReport, kReport));
}

TEST(SplitRulesTest, EmptiedMembersGiveWayToTheRecoveryOfTheirCluster) {
  const Side recovered = ClusterOn(SuccessorOf(kOriginal.lineage, kRestored), 2, {1}, {1});
  EXPECT_EQ(Meet(recovered, ClusterOn(kEmptyStart, 3, {2, 3}, {2}, {1})),
            std::pair(kReport, kGiveWay));
}

// Member 2 of the members 1 to 3 meets a rival with a quorum, and with the same IDs and members.
class OneSideTest : public ::testing::Test {
 protected:
  OneSideTest() {
    own_.self = Served(2);
    rival_.has_quorum = true;
  }
  // Returns the ruling if the rival has these members.
  Ruling Beside(MemberList members) {
    rival_.members = std::move(members);
    return RuleOn(own_, rival_);
  }
  Ruling Rule() { return RuleOn(own_, rival_); }
  bool Explains(std::string_view text) {
    return ExplainGivingWay(own_, rival_).find(text) != std::string::npos;
  }

  OwnSide own_{{kSharedClusterId, {Served(1), Served(2), Served(3)}, kOurs}};
  Rival rival_{own_, UrlOfServer(1)};
};

TEST_F(OneSideTest, AnEmptyMemberCreatesItsClusterUnlessItHasAPastInOneWithData) {
  own_.position = Position::kEmpty;
  EXPECT_EQ(Beside({Served(1), Initial(2)}), kContinue) << "this is its first start";
  EXPECT_EQ(Beside({Initial(1)}), kContinue);
  EXPECT_EQ(Beside({Served(1)}), kGiveWay);
  EXPECT_TRUE(Explains("was removed from") && Explains("--join"));
  rival_.cluster_id = ClusterId(1);
  EXPECT_EQ(Rule(), kContinue) << "the rival is unrelated";
  EXPECT_EQ(Beside({Served(1), Initial(2)}), kRejoin);
  rival_.lineage.RecordServiceAt(UrlOfServer(2));
  EXPECT_EQ(Beside({Served(1)}), kGiveWay);
  rival_.lineage = {.start = kRestored};
  EXPECT_EQ(Beside({Initial(1)}), kGiveWay);
}

TEST_F(OneSideTest, AnEmptyMemberTakesOnlyItsOwnPlace) {
  own_.position = Position::kEmpty;
  EXPECT_EQ(Rule(), kRejoin);
  EXPECT_EQ(Beside({Served(1), MovedTo(6, Served(2))}), kGiveWay);
  EXPECT_TRUE(Explains("has moved to http://h6"));
  EXPECT_EQ(Beside({Served(1), MovedTo(2, Served(4))}), kGiveWay);
  EXPECT_TRUE(Explains("has the place of m4") && Explains("--initial-cluster-state existing"));
  EXPECT_EQ(Beside({Served(1), MovedTo(2, Added(4))}), kGiveWay);
  EXPECT_TRUE(Explains("was added to"));
}

TEST_F(OneSideTest, AnEmptyMemberHelpsToFormAQuorumOnlyIfItHasNeverServedThere) {
  own_.position = Position::kEmpty;
  rival_.has_quorum = false;
  EXPECT_EQ(Rule(), kGiveWay);
  EXPECT_EQ(ExplainGivingWay(own_, rival_), "member 2 has already been bootstrapped");
  rival_.lineage.start = kRestored;
  EXPECT_EQ(Beside({Initial(1), Initial(2), Initial(3)}), kRejoin);
  EXPECT_EQ(RejoinUrls(own_, rival_), (std::vector<std::string>{"http://h1", "http://h3"}));
}

TEST_F(OneSideTest, ARestoreIsNeedlessBesideAQuorumInWhichTheMemberHasServed) {
  own_.position = Position::kRestored;
  EXPECT_EQ(Beside({Served(1), Initial(2)}), kContinue);
  EXPECT_EQ(Beside({Served(1), Served(2)}), kGiveWay);
  rival_.has_quorum = false;
  EXPECT_EQ(Rule(), kContinue);
  rival_.has_quorum = own_.lineage.despite_quorum = true;
  EXPECT_EQ(Rule(), kContinue);
}

TEST_F(OneSideTest, ANewForceFlagYieldsToAQuorumAndALeftoverOneToAnyMember) {
  const auto new_and_leftover = [&] {
    own_.position = Position::kForcing;
    const Ruling first = Rule();
    own_.position = Position::kForcingAgain;
    return std::pair(first, Rule());
  };
  EXPECT_EQ(new_and_leftover(), std::pair(kGiveWay, kGiveWay));
  EXPECT_TRUE(Explains("have a quorum"));
  rival_.has_quorum = false;
  EXPECT_EQ(new_and_leftover(), std::pair(kContinue, kGiveWay));
  EXPECT_TRUE(Explains("the flag is not new"));
  rival_.cluster_id = ClusterId(1);
  rival_.lineage.start = kRestored;
  EXPECT_EQ(new_and_leftover(), std::pair(kContinue, kContinue));
  rival_.has_quorum = true;
  EXPECT_EQ(new_and_leftover(), std::pair(kGiveWay, kGiveWay));
  rival_.lineage.start = kBootstrapped;
  EXPECT_EQ(new_and_leftover(), std::pair(kContinue, kContinue)) << "the rival is unrelated";
}

TEST_F(OneSideTest, TheOnlyVoterGivesWayToAQuorumThatHasGrownWithoutItsKnowledge) {
  own_.members = {Served(2)};
  EXPECT_EQ(Rule(), kContinue) << "its list may come from the replay of the WAL";
  own_.is_only_voter = true;
  EXPECT_EQ(Beside({Served(2)}), kContinue);
  EXPECT_EQ(Beside({Served(1), Served(3)}), kContinue) << "it has never served there";
  EXPECT_EQ(Beside({Served(1), Served(2), Served(3)}), kGiveWay);
  own_.lineage.start = kForced;
  EXPECT_EQ(Rule(), kGiveWay);
  rival_.lineage = {};
  EXPECT_EQ(Rule(), kContinue) << "the recovery may have left these etcd members behind";
  own_.lineage.start = kBootstrapped;
  EXPECT_EQ(Rule(), kGiveWay);
  rival_.has_quorum = false;
  EXPECT_EQ(Rule(), kContinue);
  rival_.has_quorum = true;
  own_.removed = {MemberId(3)};
  EXPECT_EQ(Rule(), kContinue);
}

TEST_F(OneSideTest, WithTheSameIdsOnlyCurrentListsShowASplit) {
  EXPECT_EQ(Beside({Served(1), Served(4)}), kContinue);
  rival_.own_side_serves = true;
  EXPECT_EQ(Rule(), kReport);
  EXPECT_EQ(Beside({Served(1)}), kContinue);
  rival_.serves = true;
  EXPECT_EQ(Rule(), kReport);
  rival_.has_expelled = true;
  EXPECT_EQ(Rule(), kGiveWay);
  EXPECT_EQ(Beside({Served(1), Served(2)}), kContinue);
}

}  // namespace
}  // namespace mainstay::member
