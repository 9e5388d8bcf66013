// Tests that tables are drawn in the Unicode style of etcdctl 3.7.1, or on request in the ASCII
// style of etcdctl 3.6.
#include "cmd/cli/table.h"

#include <gtest/gtest.h>

namespace mainstay::cmd {
namespace {

TEST(RenderTableTest, CentersHeadersAndRightAlignsCells) {
  EXPECT_EQ(RenderTable({"ID", "Is Learner", "hash_rev"}, {{"8e9e05", "false", "12345678901"}},
                        TableStyle::kUnicode),
            "┌────────┬────────────┬─────────────┐\n"
            "│   ID   │ IS LEARNER │  HASH REV   │\n"
            "├────────┼────────────┼─────────────┤\n"
            "│ 8e9e05 │      false │ 12345678901 │\n"
            "└────────┴────────────┴─────────────┘\n");
}

TEST(RenderTableTest, AsciiForScriptsThatSplitOnBars) {
  EXPECT_EQ(RenderTable({"a", "b"}, {{"1", " trimmed "}}, TableStyle::kAscii),
            "+---+---------+\n"
            "| A |    B    |\n"
            "+---+---------+\n"
            "| 1 | trimmed |\n"
            "+---+---------+\n");
}

TEST(RenderTableTest, WidthCountsCharactersNotBytes) {
  EXPECT_EQ(RenderTable({"took"}, {{"4.5µs"}}, TableStyle::kAscii),
            "+-------+\n| TOOK  |\n+-------+\n| 4.5µs |\n+-------+\n");
}

}  // namespace
}  // namespace mainstay::cmd
