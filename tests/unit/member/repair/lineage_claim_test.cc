// Tests the encoding of a claim, and the rules that compare two claims.
#include "member/repair/lineage_claim.h"

#include <gtest/gtest.h>

#include "tests/unit/member/repair/lineage_fixture.h"

namespace mainstay::member {
namespace {

// Returns true if the two claims conflict, which must not depend on their order.
bool Conflict(const LineageClaim& a, const LineageClaim& b) {
  EXPECT_EQ(LineageConflict(a, b), LineageConflict(b, a));
  return !LineageConflict(a, b).empty();
}

TEST(LineageClaimTest, WithoutIdsOnlyKnownDifferencesOfTheFirstDataConflict) {
  EXPECT_TRUE(Conflict({{.origin = "a"}}, {{.origin = "b"}}));
  EXPECT_FALSE(Conflict({{.origin = "a"}}, {{.origin = "a"}}));
  EXPECT_FALSE(Conflict({{.origin = "a"}}, {kOurs}));
  EXPECT_TRUE(Conflict({{.first_revision = 1}}, {{.first_revision = 2}}));
  EXPECT_FALSE(Conflict({{.id = 7, .origin = "a"}}, {{.id = 7, .origin = "b"}}));
}

TEST(LineageClaimTest, AMemberBelowTheFirstRevisionConflictsOnlyIfItHasServed) {
  const LineageClaim restored{{.first_revision = 100}};
  EXPECT_TRUE(Conflict(restored, {.lineage = {}, .served = true, .revision = 99}));
  EXPECT_FALSE(Conflict(restored, {.lineage = {}, .served = true, .revision = 100}));
  EXPECT_FALSE(Conflict(restored, {.lineage = {}, .served = false, .revision = 99}));
  EXPECT_FALSE(Conflict(restored, {.lineage = {}, .served = true, .revision = 0}))
      << "the revision of etcd and of a faulty store is unknown";
}

TEST(LineageClaimTest, UnseenServiceConflictsUnlessBothBeganWithTheSameData) {
  const auto conflict = [](const Lineage& witness, const Lineage& suspect) {
    return Conflict({.lineage = witness, .receiver = Service::kNever},
                    {.lineage = suspect, .served = true});
  };
  const Lineage restore{.start = LineageStart::kRestored, .origin = "a"};
  EXPECT_FALSE(conflict(restore, restore));
  EXPECT_TRUE(conflict(restore, kFreshRestore));
  EXPECT_TRUE(conflict(kFreshRestore, kFreshRestore));
  EXPECT_TRUE(conflict(restore, {.start = LineageStart::kForced, .origin = "a"}));
  EXPECT_TRUE(conflict({.origin = "a"}, {.origin = "a"}));
}

TEST(LineageClaimTest, AMemberThatHasNeverServedAnywhereIsNoSuspect) {
  EXPECT_FALSE(Conflict({.lineage = kOurs, .receiver = Service::kNever}, EmptyClaimOf(1)));
}

TEST(LineageClaimTest, CopiesAreOtherProcessesOfOneMemberOnOneKnownDirectory) {
  const auto of = [](uint64_t member, raft::DirectoryId directory, const char* process) {
    return LineageClaim{
        .lineage = {}, .member = MemberId(member), .directory = directory, .process = process};
  };
  EXPECT_TRUE(AreCopies(of(1, 5, "a"), of(1, 5, "b")));
  EXPECT_FALSE(AreCopies(of(1, 5, "a"), of(1, 5, "a")));
  EXPECT_FALSE(AreCopies(of(1, 5, "a"), of(1, 6, "b")));
  EXPECT_FALSE(AreCopies(of(1, 5, "a"), of(2, 5, "b")));
  EXPECT_FALSE(AreCopies(of(1, 0, "a"), of(1, 0, "b")));
}

TEST(LineageClaimTest, AClaimMayHave16Kibibytes) {
  std::string text = EncodeClaim(ClaimOf(1, kOurs));
  text.resize(16 << 10, ' ');
  EXPECT_TRUE(DecodeClaim(text));
  EXPECT_FALSE(DecodeClaim(text + ' '));
}

TEST(LineageClaimTest, TheOptionalFieldsAreLeftOutUnlessTheyAreSet) {
  EXPECT_EQ(EncodeClaim({kOurs}),
            R"({"history":)" + LineageToJson(kOurs) +
                R"(,"unused":false,"awaits_id":false,"served":false,"receiver":"unknown",)"
                R"("revision":0,"recovering":false})");
}

TEST(LineageClaimTest, ADescriptionGivesTheIdAndHowTheLineageBegan) {
  EXPECT_EQ(DescribeLineage({.id = 5}),
            "lineage 0000000000000005, and its cluster began under etcd");
  EXPECT_EQ(DescribeLineage(kFreshRestore), "no lineage ID yet, restored from a snapshot");
  EXPECT_EQ(DescribeLineage({.id = 5, .start = LineageStart::kForced, .origin = "member 1"}),
            "lineage 0000000000000005, forced from member 1");
}

}  // namespace
}  // namespace mainstay::member
