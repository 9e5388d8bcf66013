// Tests which settings members compare, and that settings and log lines leave a member without secrets.
#include "cmd/main/diagnostics.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

#include "base/common/secrets.h"
#include "cmd/config/flag_table.h"
#include "cmd/main/log_output.h"

namespace mainstay::cmd::main {
namespace {

std::map<std::string, Setting> SettingsByName(const Config& config) {
  std::map<std::string, Setting> by_name;
  for (const Setting& setting : EffectiveSettings(config)) {
    by_name[setting.name()] = setting;
  }
  return by_name;
}

// The next two tests fail if a new flag is missing from the lists in cmd/main/diagnostics.cc.
TEST(DiagnosticsTest, NoPathOrUrlIsComparedByItsValue) {
  for (const FlagRow& row : FlagTable()) {
    if (row.help.starts_with("Path of") || row.help.find(" URL") != row.help.npos) {
      Config config;
      if (row.Set(config, "http://host:1").empty()) {
        EXPECT_THAT(SettingsByName(config)[std::string(row.name)].comparable(),
                    ::testing::AnyOf("", "(set)"))
            << row.name;
      }
    }
  }
}

TEST(DiagnosticsTest, NoSettingShowsAPasswordOrAToken) {
  for (const FlagRow& row : FlagTable()) {
    const bool secret = row.name.ends_with("password") || row.name.ends_with("secret") ||
                        (row.name.ends_with("token") && row.name != "auth-token");
    Config config;
    if (row.Set(config, secret ? "hunter2" : "me:hunter2@host").empty()) {
      EXPECT_THAT(SettingsByName(config)[std::string(row.name)].DebugString(),
                  ::testing::Not(::testing::HasSubstr("hunter2")));
    }
  }
}

TEST(DiagnosticsTest, EquivalentSettingsCompareEqual) {
  Config config;
  config.auth_token = "jwt,pub-key=/m1/public,priv-key=/m1/private,sign-method=RS256";
  EXPECT_EQ(SettingsByName(config)["auth-token"].comparable(), "jwt,sign-method=RS256");
  EXPECT_EQ(SettingsByName(config)["quota-backend-bytes"].comparable(), "2147483648");
  EXPECT_EQ(SettingsByName(config)["trusted-ca-file"].comparable(), "(not set)");
}

TEST(DiagnosticsTest, HidesCredentialsButNotOtherUsesOfTheAtSign) {
  EXPECT_EQ(
      HideUrlCredentials(R"(["a=http://h:1,b=https://me:p@ss,@h:2/x","s3://id@b","me:pw@h:3"])"),
      R"j(["a=http://h:1,b=https://(hidden)@h:2/x","s3://(hidden)@b","(hidden)@h:3"])j");
  for (const char* text : {R"({"user":"me@example.org","key":"/a/b@c"})", "", "@", "/"}) {
    EXPECT_EQ(HideUrlCredentials(text), text);
  }
}

TEST(DiagnosticsTest, HidesTokensAndUnknownVariablesInTheLog) {
  Config config;
  config.discovery_token = "t\"1";
  EXPECT_EQ(HideSecretsInLog(config, R"({"a":"t\"1","b":"/_etcd/registry/t\"1/members","c":"x=1"})"
                                     "\n"
                                     R"({"d":"y=2","environment-variable":"ETCD_X=a\"b"})"
                                     "\n"),
            R"j({"a":"(hidden)","b":"/_etcd/registry/(hidden)/members","c":"x=1"})j"
            "\n"
            R"j({"d":"y=2","environment-variable":"ETCD_X=(hidden)"})j"
            "\n");
}

TEST(DiagnosticsTest, KeepsOnlyTheEndOfTheLog) {
  Config config;
  config.log_outputs = {"/dev/null"};
  const StatusOr<std::unique_ptr<LogSink>> sink = OpenLogOutputs(config);
  ASSERT_TRUE(sink.ok());
  const auto line = [](int i) { return std::to_string(i) + std::string(1019, '.'); };
  for (int i = 1000; i < 2000; ++i) {
    (*sink)->Write(LogLevel::kInfo, line(i));
  }
  const std::string kept = RecentLogLines();
  EXPECT_EQ(kept.size(), 512u << 10);
  EXPECT_TRUE(kept.starts_with(line(2000 - 512)) && kept.ends_with(line(1999) + "\n"));
}

}  // namespace
}  // namespace mainstay::cmd::main
