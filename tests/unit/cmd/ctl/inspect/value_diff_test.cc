// Tests the diff that `mainstayctl history --diff` prints.
#include "cmd/ctl/inspect/value_diff.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "base/common/coding.h"
#include "base/common/text.h"
#include "cmd/ctl/inspect/value_lines.h"

namespace mainstay::cli {
namespace {

std::string NumberedLines(int from, int to) {
  std::string text;
  for (int i = from; i <= to; ++i) {
    text += std::to_string(i) + "\n";
  }
  return text;
}

std::string ProtobufField(uint32_t number, std::string_view bytes) {
  std::string out;
  AppendBytesField(&out, number, bytes);
  return out;
}

std::string KubernetesValue(std::string_view object) {
  return std::string("k8s\0", 4) +
         ProtobufField(1, ProtobufField(1, "apps/v1") + ProtobufField(2, "Deployment")) +
         ProtobufField(2, object);
}

TEST(ValueDiffTest, ShowsTextInUnifiedHunks) {
  EXPECT_EQ(
      DiffValues(NumberedLines(1, 20), "1\nnew\n" + NumberedLines(3, 15) + NumberedLines(17, 20)),
      "@@ -1,5 +1,5 @@\n 1\n-2\n+new\n 3\n 4\n 5\n"
      "@@ -13,7 +13,6 @@\n 13\n 14\n 15\n-16\n 17\n 18\n 19\n");
  EXPECT_EQ(DiffValues("", "a"), "@@ -0,0 +1,1 @@\n+a\n");
  EXPECT_EQ(DiffValues("a\nb", ""), "@@ -1,2 +0,0 @@\n-a\n-b\n");
}

TEST(ValueDiffTest, SaysWhyThereAreNoHunks) {
  EXPECT_EQ(DiffValues("a", "a"), "The values are identical.\n");
  EXPECT_THAT(DiffValues("[1, 2]", "[1,2]"), ::testing::HasSubstr("only in white space"));
  EXPECT_THAT(DiffValues("a", "k8s:enc:aescbc:v1:"), ::testing::HasSubstr("has encrypted"));
  EXPECT_THAT(DiffValues(std::string(kValueLinesMax + 1, '\n'), "a"),
              ::testing::HasSubstr("more than 100000 lines"));
}

TEST(ValueDiffTest, IndentsJsonWithoutChangingItsTokens) {
  EXPECT_EQ(Join(ValueLines(R"({"a" :[1.10, {}],"b,\"{":{"c":[ ]}} )").value(), "\n"), R"({
  "a": [
    1.10,
    {}
  ],
  "b,\"{": {
    "c": []
  }
})");
  EXPECT_THAT(ValueLines("[section]\na = 1").value(), ::testing::ElementsAre("[section]", "a = 1"));
}

TEST(ValueDiffTest, ListsTheFieldsOfAKubernetesObject) {
  std::string spec;
  AppendVarintField(&spec, 1, 3);
  const std::string metadata =
      ProtobufField(1, "web") + ProtobufField(11, ProtobufField(1, "app") + ProtobufField(2, "hi"));
  EXPECT_EQ(Join(ValueLines(KubernetesValue(ProtobufField(1, metadata) +
                                            ProtobufField(2, spec + ProtobufField(5, "a\nb"))))
                     .value(),
                 "\n"),
            "type.apiVersion: apps/v1\ntype.kind: Deployment\n.metadata.name: web\n"
            ".metadata.labels.key: app\n.metadata.labels.value: hi\n.2.1: 3\n.2.5: a\n.2.5: b");
}

TEST(ValueDiffTest, HostileValuesGivePrintableLinesOfLimitedWidth) {
  std::string nested = "x";
  for (int i = 0; i < 1000; ++i) {
    nested = ProtobufField(1, nested);
  }
  for (const std::string& value :
       {std::string("\x1b[2J\r\xc2\x9b\xff\xe2\x80\xae"), std::string(5000, '['),
        std::string(300, '\0'), KubernetesValue(nested), KubernetesValue("\x0a\x7f")}) {
    const std::string diff = DiffValues("", value);
    EXPECT_THAT(diff, ::testing::StartsWith("@@ "));
    for (const std::string& line : Split(diff, '\n')) {
      EXPECT_LE(line.size(), 100u);
      EXPECT_TRUE(std::ranges::all_of(line, [](char c) { return c >= ' ' && c <= '~'; })) << line;
    }
  }
  EXPECT_EQ(DiffValues("", "größe"), "@@ -0,0 +1,1 @@\n+größe\n");
}

// Returns the length of the longest common subsequence, by trying all of them.
size_t CommonLength(std::string_view a, std::string_view b) {
  if (a.empty() || b.empty()) {
    return 0;
  }
  return a[0] == b[0] ? 1 + CommonLength(a.substr(1), b.substr(1))
                      : std::max(CommonLength(a.substr(1), b), CommonLength(a, b.substr(1)));
}

TEST(ValueDiffTest, ChangesAsFewLinesAsPossible) {
  // Each word has up to four letters, and its text has one line for each letter.
  std::vector<std::pair<std::string, std::string>> words(1);
  for (size_t i = 0; words[i].first.size() < 4; ++i) {
    for (const char letter : {'a', 'b', 'c'}) {
      words.emplace_back(words[i].first + letter, words[i].second + letter + '\n');
    }
  }
  for (const auto& [a, a_text] : words) {
    for (const auto& [b, b_text] : words) {
      const auto changes = std::ranges::count_if(
          Split(DiffValues(a_text + "end", b_text + "end"), '\n'),
          [](const std::string& line) { return line.starts_with('-') || line.starts_with('+'); });
      ASSERT_EQ(static_cast<size_t>(changes), a.size() + b.size() - 2 * CommonLength(a, b))
          << a << " " << b;
    }
  }
}

TEST(ValueDiffTest, ShowsEveryLineWhenTheSearchGivesUp) {
  const std::string diff = DiffValues(NumberedLines(1, 3000), NumberedLines(3001, 5000));
  EXPECT_THAT(diff, ::testing::StartsWith("@@ -1,3000 +1,2000 @@\n-1\n"));
  EXPECT_THAT(diff, ::testing::EndsWith("\n+5000\n"));
  EXPECT_EQ(std::ranges::count(diff, '\n'), 5001);
}

}  // namespace
}  // namespace mainstay::cli
