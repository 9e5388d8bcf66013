// Tests that a set of permissions covers exactly the union of its key ranges. One test compares
// random sets with a model that checks each key of a small alphabet.
#include "store/auth/intervals.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "base/env/random.h"

namespace mainstay::auth {
namespace {

const std::string kAll(1, '\0');

Intervals Of(const std::vector<std::pair<std::string, std::string>>& permissions) {
  Intervals out;
  for (const auto& [key, end] : permissions) {
    out.Add(key, end);
  }
  out.Build();
  return out;
}

TEST(IntervalsTest, PermissionCoversOnlyItsOwnRange) {
  const Intervals k = Of({{"k", ""}});
  EXPECT_TRUE(k.Cover("k", ""));
  EXPECT_FALSE(k.Cover("k", kAll));
  EXPECT_FALSE(k.Cover("k", "l"));
  EXPECT_FALSE(k.Cover("k1", ""));
  const Intervals a_to_c = Of({{"a", "c"}});
  EXPECT_TRUE(a_to_c.Cover("a", "c"));
  EXPECT_TRUE(a_to_c.Cover("b", ""));
  EXPECT_FALSE(a_to_c.Cover("c", ""));
  EXPECT_FALSE(a_to_c.Cover("a", kAll));
  EXPECT_FALSE(a_to_c.Cover("a", "d"));
  EXPECT_TRUE(Of({{"a", kAll}}).Cover("a", kAll));
  EXPECT_FALSE(Of({{"b", kAll}}).Cover("a", kAll));
}

TEST(IntervalsTest, AdjacentRangesMergeAndGapsRemain) {
  const Intervals joined = Of({{"c", "e"}, {"a", "c"}, {"b", "d"}});
  EXPECT_TRUE(joined.Cover("a", "e"));
  const Intervals apart = Of({{"a", "c"}, {"d", "e"}});
  EXPECT_FALSE(apart.Cover("a", "e"));
  EXPECT_TRUE(apart.Cover("d", "e"));
}

TEST(IntervalsTest, AgreesWithAPerKeyModel) {
  const std::string letters = "abcdefgh";
  SeededRandom random(7);
  const auto letter = [&] { return std::string(1, letters[random.Below(letters.size())]); };
  const auto end = [&] {
    const uint64_t kind = random.Below(4);
    return kind == 0 ? std::string() : kind == 1 ? kAll : letter();
  };
  const auto holds = [](const std::string& key, const std::string& from, const std::string& to) {
    return to.empty() ? key == from : key >= from && (to == kAll || key < to);
  };
  for (int run = 0; run < 20000; ++run) {
    std::vector<std::pair<std::string, std::string>> permissions;
    for (uint64_t i = random.Below(4); i > 0; --i) {
      permissions.emplace_back(letter(), end());
    }
    const std::string from = letter(), to = end();
    if (!to.empty() && to != kAll && to <= from) {
      continue;
    }
    // A range without an end (kAll) can be covered only by a permission without an end.
    bool expected = to != kAll || std::any_of(permissions.begin(), permissions.end(),
                                              [](const auto& p) { return p.second == kAll; });
    for (const char c : letters) {
      // Compute the expected result by checking that a permission covers each key in the range.
      // Also check keys between two letters, such as "ax". Otherwise a permission for the single
      // key "a" would seem to cover the range ["a", "b").
      for (const std::string& key : {std::string(1, c), std::string(1, c) + "x"}) {
        if (!holds(key, from, to)) {
          continue;
        }
        expected =
            expected && std::any_of(permissions.begin(), permissions.end(),
                                    [&](const auto& p) { return holds(key, p.first, p.second); });
      }
    }
    ASSERT_EQ(Of(permissions).Cover(from, to), expected) << "run " << run;
  }
}

}  // namespace
}  // namespace mainstay::auth
