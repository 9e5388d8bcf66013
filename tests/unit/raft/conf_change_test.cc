// Tests configuration changes against section 4.1 of the Raft thesis and etcd's rules for learners.
#include "raft/conf_change.h"

#include <gtest/gtest.h>

namespace mainstay::raft {
namespace {

using enum ConfChangeType;

Voters Ids(std::initializer_list<uint64_t> ids) {
  Voters out;
  for (uint64_t id : ids) {
    out.emplace_back(id);
  }
  return out;
}

ConfChange Change(ConfChangeType type, uint64_t id) {
  return {.type = type, .node_id = MemberId(id)};
}

ConfState Plain(std::initializer_list<uint64_t> voters,
                std::initializer_list<uint64_t> learners = {}) {
  return {.voters = Ids(voters), .learners = Ids(learners)};
}

ConfState After(const ConfState& config, const ConfChange& change) {
  const StatusOr<ConfState> after = ChangeConfState(config, change);
  EXPECT_TRUE(after.ok()) << ::mainstay::Message(after.status());
  EXPECT_TRUE(CheckedConfState(after.value_or(config)).ok());
  return after.value_or(config);
}

std::string ChangeError(const ConfState& config, const ConfChange& change) {
  return std::string(::mainstay::Message(ChangeConfState(config, change).status()));
}

TEST(ConfChangeTest, AddsRemovesPromotesAndDemotes) {
  EXPECT_EQ(After(Plain({1}), Change(kAddNode, 2)), Plain({1, 2}));
  EXPECT_EQ(After(Plain({1, 2}), Change(kRemoveNode, 2)), Plain({1}));
  EXPECT_EQ(After(Plain({1}), Change(kAddLearnerNode, 2)), Plain({1}, {2}));
  EXPECT_EQ(After(Plain({1}, {2}), Change(kAddNode, 2)), Plain({1, 2}));
  EXPECT_EQ(After(Plain({1, 2}), Change(kAddLearnerNode, 2)), Plain({1}, {2}));
  EXPECT_EQ(After(Plain({1}, {2}), Change(kRemoveNode, 2)), Plain({1}));
}

TEST(ConfChangeTest, RedundantChangesAndId0HaveNoEffect) {
  EXPECT_EQ(After(Plain({1, 2}), Change(kAddNode, 2)), Plain({1, 2}));
  EXPECT_EQ(After(Plain({1}), Change(kRemoveNode, 7)), Plain({1}));
  EXPECT_EQ(After(Plain({1}), Change(kUpdateNode, 1)), Plain({1}));
  EXPECT_EQ(After(Plain({1}), Change(kAddNode, 0)), Plain({1}));
}

TEST(ConfChangeTest, LastVoterCannotBeRemoved) {
  EXPECT_EQ(ChangeError(Plain({1}), Change(kRemoveNode, 1)), "removed all voters");
  EXPECT_EQ(ChangeError(Plain({1}, {2}), Change(kAddLearnerNode, 1)), "removed all voters");
}

TEST(ConfChangeTest, APlaceLastsUntilItsMemberIsRemoved) {
  const Places places{{{MemberId(2), {.directory = ~0ull, .reserved = true}}}};
  const ConfState placed = After(Plain({1}, {2}), ChangeOfPlaces(places));
  EXPECT_EQ(After(placed, Change(kAddNode, 2)).places, places);
  EXPECT_EQ(After(placed, Change(kUpdateNode, 0)), placed);
  EXPECT_EQ(After(placed, Change(kRemoveNode, 2)), Plain({1}));
}

TEST(ConfStateTest, IsSortedAndValidatedWhenLoaded) {
  const StatusOr<ConfState> sorted = CheckedConfState({.voters = Ids({3, 1, 2, 1})});
  ASSERT_TRUE(sorted.ok());
  EXPECT_EQ(*sorted, Plain({1, 2, 3}));
  EXPECT_FALSE(CheckedConfState({.voters = Ids({1, 2}), .learners = Ids({2})}).ok());
  EXPECT_FALSE(CheckedConfState({.voters = Ids({0, 1})}).ok());
}

TEST(ConfChangeTest, OnlyAnUpdateOfMember0WithAWellFormedListSetsPlaces) {
  const auto places_of = [](ConfChangeType type, uint64_t id, std::string_view context) {
    return PlacesOf({.type = type, .node_id = MemberId(id), .context = Buffer::Copy(context)});
  };
  EXPECT_EQ(places_of(kUpdateNode, 0, R"({"places":[]})"), Places());
  EXPECT_EQ(places_of(kUpdateNode, 1, R"({"places":[]})"), std::nullopt);
  EXPECT_EQ(places_of(kAddNode, 0, R"({"places":[]})"), std::nullopt);
  EXPECT_EQ(places_of(kUpdateNode, 0, R"({"id":1})"), std::nullopt);
  EXPECT_EQ(places_of(kUpdateNode, 0, R"({"places":[{"member":"one"}]})"), std::nullopt);
}

}  // namespace
}  // namespace mainstay::raft
