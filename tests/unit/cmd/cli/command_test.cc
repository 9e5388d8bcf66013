// Tests the command tree of mainstayctl: command lookup, help texts, shell completion and endpoint
// discovery. Lookup must select the same command as cobra, the library that etcdctl uses.
#include "cmd/cli/command.h"

#include <gtest/gtest.h>

#include <set>

#include "cmd/cli/completion.h"
#include "cmd/cli/discovery.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"
#include "tests/support/fake_names.h"

namespace mainstay::cmd {
namespace {

std::string PathOf(const std::vector<std::string>& args) {
  static const auto& root = *new Command(MainstayctlRoot());
  const CommandMatch found = FindCommand(root, args);
  std::string out;
  for (size_t i = 1; i < found.path.size(); ++i) {
    out += (i == 1 ? "" : " ") + found.path[i]->name;
  }
  for (const std::string& rest : found.rest) {
    out += "|" + rest;
  }
  return out;
}

TEST(FindCommandTest, UniquePrefixesMatch) {
  EXPECT_EQ(PathOf({"compact", "5"}), "compaction|5");
  EXPECT_EQ(PathOf({"endpoint", "hash"}), "endpoint hashkv");
  EXPECT_EQ(PathOf({"snap", "save", "f"}), "snapshot save|f");
  EXPECT_EQ(PathOf({"mem", "list"}), "member list");
  EXPECT_EQ(PathOf({"le", "k", "1"}), "lease keep-alive|1");
}

TEST(FindCommandTest, AmbiguousPrefixesDoNotMatch) {
  EXPECT_EQ(PathOf({"e"}), "|e");
  EXPECT_EQ(PathOf({"endpoint", "h"}), "endpoint|h");
}

TEST(FindCommandTest, FlagsBeforeTheCommandAreSkipped) {
  EXPECT_EQ(PathOf({"-w", "json", "get", "a"}), "get|-w|json|a");
  EXPECT_EQ(PathOf({"--endpoints", "member", "member", "--hex", "list"}),
            "member list|--endpoints|member|--hex");
  EXPECT_EQ(PathOf({"--write-out=json", "get", "get"}), "get|--write-out=json|get");
  EXPECT_EQ(PathOf({"endpoint", "--cluster", "health"}), "endpoint health|--cluster");
}

TEST(FindCommandTest, LookupStopsAtTheDoubleDash) {
  EXPECT_EQ(PathOf({"--", "get"}), "|--|get");
}

TEST(CommandTreeTest, EveryCommandHasSummaryAndGroup) {
  const Command root = MainstayctlRoot();
  std::set<std::string> names;
  const std::function<void(const Command&)> check = [&](const Command& command) {
    EXPECT_FALSE(command.summary.empty()) << command.name;
    EXPECT_TRUE(command.run || !command.subcommands.empty()) << command.name;
    for (const FlagSpec& flag : command.flags) {
      EXPECT_FALSE(flag.usage.empty()) << command.name << " --" << flag.name;
    }
    for (const Command& sub : command.subcommands) {
      check(sub);
    }
  };
  check(root);
  for (const Command& command : root.subcommands) {
    EXPECT_EQ(command.group.empty(), command.hidden) << command.name;
    EXPECT_TRUE(names.insert(command.name).second) << command.name;
  }
}

TEST(HelpTextTest, HasUsageCommandsAndHint) {
  const Command root = MainstayctlRoot();
  const CommandMatch found = FindCommand(root, {"lease"});
  const std::string help = HelpText("etcdctl", found.path);
  EXPECT_NE(help.find("Usage:\n  etcdctl lease [command]\n\nAvailable Commands:\n  grant       "),
            std::string::npos)
      << help;
  EXPECT_TRUE(
      help.ends_with("Use \"etcdctl options\" for a list of global command-line options (applies "
                     "to all commands).\n"));
  EXPECT_EQ(help.find("--endpoints"), std::string::npos);
}

TEST(HelpTextTest, DoesNotMentionAnOptionsCommandThatIsMissing) {
  const Command root{.name = "tool", .summary = "A binary without subcommands"};
  EXPECT_EQ(HelpText("tool", {&root}).find("tool options"), std::string::npos);
}

TEST(CompletionTest, KnowsCommandsAndFlagsOfEachShell) {
  const Command root = MainstayctlRoot();
  for (const char* shell : {"bash", "zsh", "fish", "powershell"}) {
    const std::string script = CompletionScript("etcdctl", root, shell);
    EXPECT_NE(script.find("keep-alive"), std::string::npos) << shell;
    EXPECT_NE(script.find("--print-value-only"), std::string::npos) << shell;
  }
  EXPECT_EQ(CompletionScript("etcdctl", root, "csh"), "");
}

TEST(DiscoveryTest, EndpointsComeFromSrvRecords) {
  testing::FakeNames names;
  names.services = {{"_etcd-client-ssl-x._tcp.example", {{"a", 1}}},
                    {"_etcd-client-x._tcp.example", {{"b", 2}}}};
  using Urls = std::vector<std::string>;
  EXPECT_EQ(*DiscoverEndpoints(names, "example", "x", true), (Urls{"https://a:1", "http://b:2"}));
  EXPECT_EQ(*DiscoverEndpoints(names, "example", "x", false), Urls{"https://a:1"});
  EXPECT_FALSE(DiscoverEndpoints(names, "example", "", true).ok());
}

}  // namespace
}  // namespace mainstay::cmd
