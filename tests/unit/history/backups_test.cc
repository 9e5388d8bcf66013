// Tests which backups a question about the past may use.
#include "history/backups.h"

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "tests/unit/backup/archive_fixture.h"
#include "tests/unit/history/stub_cluster.h"

namespace mainstay::history {
namespace {

using namespace std::chrono_literals;

// A cluster that does not report its lineage ID.
struct UnnamedCluster final : StubCluster {
  Status Admin(const google::protobuf::Message&, google::protobuf::Message*) const override {
    return absl::OkStatus();
  }
};

class HistoryBackupsTest : public backup::BackupArchiveTest {
 protected:
  // Opens the archive as --lineage does.
  std::unique_ptr<Backups> Open() {
    const auto open = [this] {
      return BackupSource{.target = bucket_.Connect(),
                          .codec = KeyedCodec(),
                          .catalog = backup::ReadCatalog(*target_, codec_).value()};
    };
    const Sources sources{.open_backups = open,
                          .filter = backup::LineageFilter{.lineage = archive_.dir().id()},
                          .scratch = dir_};
    return Backups::Open(cluster_, sources, /*any_lineage=*/true).value();
  }

  // Writes `record` as the backup lease, and then reads revision 1.
  Status ReadUnder(const backup::BackupLeaseRecord& record) {
    backup::BackupLease lease(archive_, env_, 1s);
    MS_RETURN_IF_ERROR(lease.Read());
    MS_RETURN_IF_ERROR(lease.Write(record, [](const backup::LogPoint&) { return true; }));
    ValueFile values;
    return Open()->ReadState({.revision = 1}, 0, {.name = "key"}, values).status();
  }

 private:
  const UnnamedCluster cluster_{};
};

TEST_F(HistoryBackupsTest, TheBackupsFromBeforeARestoreInTheSameDirectoryAreNotSearched) {
  AddBackup({1, 10, 1h, 50});
  AddBackup({1, 20, 2h, 100});
  const std::vector<backup::Label> restored = {AddBackup({2, 1, 3h, 60}),
                                               AddBackup({2, 9, 4h, 70})};
  const std::unique_ptr<Backups> backups = Open();
  std::vector<backup::Label> searched;
  for (const Base& base : backups->BasesOf(0)) {
    searched.push_back(base.label);
  }
  EXPECT_EQ(searched, restored);
}

TEST_F(HistoryBackupsTest, AnAlarmStopsAReadOfKeysButOutdatedUsersDoNot) {
  AddReplayableBackup();
  EXPECT_EQ(ReadUnder({.outdated_users = {.since = 30min}}), absl::OkStatus());
  EXPECT_TRUE(absl::IsDataLoss(ReadUnder({.corrupt_alarm = true})));
}

}  // namespace
}  // namespace mainstay::history
