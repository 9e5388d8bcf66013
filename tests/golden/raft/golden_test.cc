// Replays the Raft scenarios in this directory's *.txt files and compares their output with the
// recorded output. Any change in the core's behavior then appears as a diff.
//
// A scenario file is a sequence of blocks that share one cluster. A block has comments and
// commands, a line "----", the expected output, and an empty line. scenario.h lists the commands.
// Set MAINSTAY_REWRITE_GOLDEN=1 to record new output, and review the diff.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>
#include <vector>

#include "tests/golden/raft/scenario.h"

namespace mainstay::raft {
namespace {

namespace fs = std::filesystem;

std::vector<std::string> Files() {
  std::vector<std::string> files;
  for (const auto& entry : fs::directory_iterator(RAFT_GOLDEN_DIR)) {
    if (entry.path().extension() == ".txt" && entry.path().stem() != "CMakeLists") {
      files.push_back(entry.path().stem().string());
    }
  }
  std::sort(files.begin(), files.end());
  return files;
}

std::string Replay(const std::string& text) {
  Scenario scenario;
  std::string result;
  std::string output;
  std::stringstream in(text);
  bool in_output = false;
  for (std::string line; std::getline(in, line);) {
    if (line == "----") {
      result += "----\n" + (output.empty() ? std::string("nothing\n") : output);
      output.clear();
      in_output = true;
    } else if (line.empty()) {
      in_output = false;
      result += "\n";
    } else if (!in_output) {
      result += line + "\n";
      if (line[0] != '#') {
        output += scenario.Run(line);
      }
    }
  }
  return result;
}

class RaftGoldenTest : public testing::TestWithParam<std::string> {};

TEST_P(RaftGoldenTest, OutputMatchesTheGoldenFile) {
  const fs::path path = fs::path(RAFT_GOLDEN_DIR) / (GetParam() + ".txt");
  std::stringstream text;
  text << std::ifstream(path).rdbuf();
  const std::string replayed = Replay(text.str());
  if (std::getenv("MAINSTAY_REWRITE_GOLDEN") != nullptr) {
    std::ofstream(path) << replayed;
    return;
  }
  EXPECT_EQ(replayed, text.str());
}

INSTANTIATE_TEST_SUITE_P(Scenarios,
                         RaftGoldenTest,
                         testing::ValuesIn(Files()),
                         [](const auto& scenario) { return scenario.param; });

TEST(RaftGoldenFilesTest, ScenarioFilesAreFound) {
  EXPECT_GE(Files().size(), 15u);
}

}  // namespace
}  // namespace mainstay::raft
