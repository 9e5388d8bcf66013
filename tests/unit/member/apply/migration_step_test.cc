// `mainstayctl migrate` copies a running cluster's data into an empty Mainstay cluster through a
// series of requests, called steps. These tests cover how a member of the receiving cluster applies
// the steps, including malformed and unauthorized ones.
#include <chrono>
#include <string>
#include <vector>

#include "google/protobuf/text_format.h"

#include "proto/migrationpb/migration.pb.h"
#include "tests/unit/member/harness.h"

namespace mainstay::server {
namespace {

class MigrationStepTest : public MemberTest {
 protected:
  Reply Send(const std::string& text) {
    migrationpb::StepRequest step;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &step)) << text;
    return Do(RequestKind::kMigrate, step.SerializeAsString());
  }
  std::string RejectionOf(const std::string& text) {
    return std::string(std::get<MigrateResult>(Send(text).body).refusal);
  }
  // Starts the member and sends it the first steps of a migration, as `mainstayctl migrate` would.
  // Afterward the store is at revision 9 and has one key, which is attached to lease 7.
  void Fill() {
    Start();
    ASSERT_EQ(RejectionOf("action: AWAIT"), "");
    ASSERT_EQ(RejectionOf("action: BEGIN"), "");
    ASSERT_EQ(RejectionOf("action: CHANGES session: 1 whole: true compact_revision: 9 "
                          "changes { revision: 4 } changes { revision: 5 sub: 3 kv { key: 'a' "
                          "value: 'v' create_revision: 2 mod_revision: 5 version: 3 lease: 7 } }"),
              "");
    ASSERT_EQ(RejectionOf("action: LEASES session: 1 leases { ID: 7 TTL: 10 }"), "");
  }
};

TEST_F(MigrationStepTest, ClusterWithDataRejectsEveryStep) {
  Start();
  Put("a", "v");
  for (int action = 0; action <= migrationpb::StepRequest::Action_ARRAYSIZE; ++action) {
    EXPECT_NE(RejectionOf("compact_revision: 9 action: " + std::to_string(action)), "");
  }
  EXPECT_EQ(Put("b", "v").revision, 3);
}

TEST_F(MigrationStepTest, OnlyStepsChangeTheClusterUntilItOpens) {
  Fill();
  for (int round = 0; round < 2; ++round) {
    Pass(std::chrono::seconds(30));
    EXPECT_EQ(Put("b", "v").error, Error::kUnhealthy);
    EXPECT_EQ(Revoke(7).error, Error::kUnhealthy);
    CrashAndRestart();
  }
  Pass(std::chrono::seconds(30));
  ASSERT_EQ(RejectionOf("action: SEAL session: 1 revision: 9"), "");
  ASSERT_EQ(RejectionOf("action: OPEN session: 1"), "");
  Pass(std::chrono::seconds(9));
  EXPECT_EQ(Get("a"), "v");
  Pass(std::chrono::seconds(2));
  EXPECT_EQ(Revision(), 10) << "the lease has expired and its key was deleted";
  EXPECT_NE(RejectionOf("action: UNSEAL session: 1"), "");
  EXPECT_NE(RejectionOf("action: AWAIT"), "");
}

TEST_F(MigrationStepTest, ALateStepCannotOpenTheCluster) {
  Fill();
  ASSERT_EQ(RejectionOf("action: SEAL session: 1 revision: 9"), "");
  EXPECT_EQ(RejectionOf("action: BEGIN session: 1"), "the copy is sealed");
  ASSERT_EQ(RejectionOf("action: UNSEAL session: 1"), "");
  EXPECT_NE(RejectionOf("action: SEAL session: 1 revision: 9"), "");
  EXPECT_EQ(RejectionOf("action: OPEN session: 2"), "the copy is not sealed");
  ASSERT_EQ(RejectionOf("action: SEAL session: 2 revision: 9"), "");
  EXPECT_NE(RejectionOf("action: OPEN session: 1"), "");
  EXPECT_TRUE(server_->Members()->migrating);
}

TEST_F(MigrationStepTest, OnlyTheClientThatBeganASessionChangesDataInIt) {
  Fill();
  ASSERT_EQ(RejectionOf("action: BEGIN session: 1 session_key: 'secret'"), "");
  for (const std::string action : {"USERS", "CHANGES whole: true", "LEASES", "SEAL revision: 9"}) {
    const std::string step = "session: 2 action: " + action;
    EXPECT_NE(RejectionOf(step), "") << step;
    EXPECT_NE(RejectionOf(step + " session_key: 'guess'"), "") << step;
    EXPECT_EQ(RejectionOf(step + " session_key: 'secret'"), "") << step;
  }
}

TEST_F(MigrationStepTest, AMalformedStepHasNoEffect) {
  Fill();
  const std::string before = server_->Members()->migration;
  const std::string good =
      "action: CHANGES changes { revision: 10 deleted: true kv { key: 'a' } } ";
  for (const std::string& step : std::vector<std::string>{
           good + "changes { revision: 10 }", good + "changes { revision: 11 sub: -1 }",
           good + "changes { revision: 11 sub: 4294967296 }",
           good + "changes { revision: 9223372036854775807 }",
           good + "changes { revision: 11 kv { key: 'b' } }",
           good + "changes { revision: 11 kv { value: 'v' } }",
           good + "changes { revision: 11 deleted: true kv { key: 'b' mod_revision: 11 } }",
           good + "compact_revision: 9223372036854775807",
           "action: CHANGES changes { revision: 9 sub: 9 }",
           "action: LEASES leases { ID: 7 } leases { TTL: 5 }",
           "action: LEASES leases { ID: 7 TTL: 9000000001 }",
           "action: USERS auth_rows { bucket: 'authUsers' name: 'u' value: 'x' }",
           "action: USERS auth_rows { bucket: 'auth' name: 'authEnabled' value: '\\1' }",
           "action: USERS source_cluster_version: '4.0.0'", "action: SEAL revision: 10",
           "action: 99"}) {
    EXPECT_NE(RejectionOf("session: 1 " + step), "") << step;
  }
  EXPECT_EQ(server_->Members()->migration, before);
  EXPECT_EQ(Get("a"), "v");
  EXPECT_EQ(server_->Leases().size(), 1u);
}

TEST_F(MigrationStepTest, StepsRequireRootAfterUsersAreCopied) {
  Fill();
  ASSERT_EQ(
      RejectionOf("action: USERS session: 1 "
                  "auth_rows { bucket: 'auth' name: 'authEnabled' value: '\\1' } "
                  "auth_rows { bucket: 'authUsers' name: 'root' value: '\\n\\4root\\32\\4root' }"),
      "");
  EXPECT_EQ(Send("action: USERS session: 1").error, Error::kUserEmpty);
}

}  // namespace
}  // namespace mainstay::server
