// The parts of backups that need a chosen clock or forged bytes. tests/integration/backup has the rest.
#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/crypto.h"
#include "backup/duty.h"
#include "backup/rebuild.h"
#include "backup/retention.h"
#include "backup/s3_protocol.h"
#include "backup/settings.h"
#include "common/coding.h"
#include "env/file_system.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

// An hourly backup with a piece before it, pruned each time.
struct HourlyBackups {
  void Run(int hours) {
    for (int i = 0; i < hours; ++i) {
      time += 1h;
      index += 10;
      pieces.push_back({series, index + 1, time, 0, index - 8});
      backups.push_back({series, index, time, static_cast<int64_t>(index)});
      const Expired expired = FindExpired(retention, backups, pieces);
      for (const Label& label : expired.backups) {
        std::erase(backups, label);
      }
      for (const Label& label : expired.pieces) {
        std::erase(pieces, label);
      }
      const Label& oldest = pieces.front();
      ASSERT_TRUE(std::any_of(backups.begin(), backups.end(), [&](const Label& base) {
        return base.series == oldest.series && base.index + 1 >= oldest.first &&
               base.index < oldest.index;
      }));
    }
  }
  Retention retention;
  WallTime time = *ParseTimeText("2025-12-31T23:30:00Z");
  uint32_t series = 1;
  uint64_t index = 0;
  std::vector<Label> backups{}, pieces{};
};

TEST(BackupRetentionTest, KeepsTheLastOfEachHourDayAndWeek) {
  HourlyBackups h{*ParseRetention("24h 7d 4w", "1h")};
  h.Run(31 * 24);
  ASSERT_EQ(h.backups.size(), 32u);
  size_t at = 0;
  for (const int day : {11, 18, 25, 26, 27, 28, 29, 30}) {  // the first three are Sundays
    EXPECT_EQ(TimeText(h.backups[at++].time), "2026-01-" + std::to_string(day) + "T23:30:00.000Z");
  }
  EXPECT_EQ(TimeText(h.backups[at].time), "2026-01-31T00:30:00.000Z");
}

TEST(BackupRetentionTest, TheLogKeepsItsBasesAndOutlivesJumpsOfTheClock) {
  HourlyBackups h{*ParseRetention("1h", "7d")};
  h.Run(10 * 24);
  EXPECT_GE(h.pieces.size(), 7u * 24);
  EXPECT_LE(h.pieces.size(), 8u * 24 + 1);
  EXPECT_LE(h.backups.size(), 10u);
  for (const auto jump : {100000h, -200000h}) {
    h.time += jump;
    h.Run(2);
    EXPECT_GE(h.pieces.size(), 6u * 24);
    EXPECT_EQ(h.backups.back().index, h.index);
  }
}

TEST(BackupRetentionTest, AClusterThatStartedEmptyNeverPushesOutTheOldOne) {
  HourlyBackups h{*ParseRetention("2h", "7h")};
  h.Run(20);
  const Label last = h.backups.back();
  h.series = 2;
  h.index = 0;
  h.Run(100);
  EXPECT_EQ(h.backups.front(), last);
}

TEST(BackupSettingsTest, BadValuesAreNamedAndNotQuoted) {
  EXPECT_EQ(CheckSettings({.url = "s3://b/p/?endpoint=https://h:1&region=r&ca-file=/c"}), "");
  for (const char* url : {"/hush", "file://hush", "s3://a:hush@b", "s3://b?secret=hush",
                          "s3:///hush", "s3://b/../hush", "s3://b?endpoint=hush"}) {
    EXPECT_THAT(CheckSettings({.url = url}),
                testing::AllOf(HasSubstr("--backup-to"), testing::Not(HasSubstr("hush"))));
  }
  for (const char* keep : {"", "0h", "24", "h", "1y", "-1d", "1001w"}) {
    EXPECT_THAT(CheckSettings({.keep = keep}), HasSubstr("--backup-keep must"));
  }
  EXPECT_THAT(CheckSettings({.every = 0s}), HasSubstr("--backup-every"));
  EXPECT_THAT(CheckSettings({.keep_log = "99w"}), HasSubstr("raise --backup-log-every"));
}

// The example "GET Bucket Lifecycle" of the S3 API reference.
TEST(S3ProtocolTest, SignsAsAmazonDocuments) {
  S3Request request{.path = "/",
                    .query = {{"lifecycle", ""}},
                    .headers = {{"host", "examplebucket.s3.amazonaws.com"}}};
  EXPECT_EQ(SignS3Request({"id", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}, "us-east-1",
                          *ParseTimeText("2013-05-24T00:00:00Z"), &request),
            "/?lifecycle=");
  EXPECT_THAT(request.headers["authorization"],
              HasSubstr("fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
}

TEST(S3ProtocolTest, XmlEntitiesCannotBeDeclared) {
  EXPECT_EQ(ParseXml("<a><b>x&amp;y</b></a>")->First("/a/b"), "x&y");
  EXPECT_FALSE(ParseXml("<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>").ok());
}

class BackupArchiveTest : public testing::Test, public Clock {
 protected:
  static std::string NewDir() {
    std::string path = testing::TempDir() + "backup-XXXXXX";
    EXPECT_NE(::mkdtemp(path.data()), nullptr);
    EXPECT_EQ(WriteFileAtomically(PosixFileSystem(), path + "/key", std::string(64, 'a')),
              Status());
    return path;
  }
  ~BackupArchiveTest() override { EXPECT_EQ(PosixFileSystem().RemoveTree(dir_), Status()); }
  MonoTime Now() const override { return now_; }
  WallTime WallNow() const override { return now_; }

  Label AddBackup(uint64_t index, WallTime time) {
    const Label label{1, index, time, 1};
    const std::string name = archive_.SnapshotName(label);
    const std::string frame = packer_.Pack(name, 0, "x");
    EXPECT_EQ(target_->Put(name, frame), Status());
    EXPECT_EQ(
        archive_.WriteManifest(
            {.label = label, .size = 1, .packed_size = frame.size(), .sha256 = Hex(Sha256Of("x"))}),
        Status());
    return label;
  }
  // Returns whether the member is on duty.
  bool Round(Duty& duty, uint64_t member, bool offered = false) {
    now_ += 2s;
    EXPECT_EQ(duty.Read(), Status());
    EXPECT_EQ(duty.Write({MemberId(member), offered}, [](const LogPoint&) { return true; }),
              Status());
    return duty.held();
  }

  MonoTime now_{0};
  const std::string dir_ = NewDir();
  const Packer packer_ = *Packer::Load(dir_ + "/key");
  const std::unique_ptr<Target> target_ = OpenDirectoryTarget(dir_, absl::OkStatus);
  Archive archive_{*target_, packer_, ClusterId(1)};
};

TEST_F(BackupArchiveTest, AKeyRefusesWhatIsChangedCutMovedOrNotEncrypted) {
  const std::string frame = packer_.Pack("n", 1, "content");
  const std::string document = packer_.Sign("n", R"({"a":1})");
  EXPECT_EQ(*packer_.Unpack("n", 1, frame, 7), "content");
  EXPECT_EQ((*packer_.Verify("n", document))["a"].Signed(), 1);
  EXPECT_NE(frame, packer_.Pack("n", 1, "content"));
  std::vector<std::string> forged = {
      Packer().Pack("n", 1, "content"),  Packer().Sign("n", "{}"),
      packer_.Pack("m", 1, "content"),   packer_.Pack("n", 2, "content"),
      packer_.Pack("n", 1, "too large"), packer_.Sign("m", "{}")};
  for (const std::string& whole : {frame, document}) {
    for (size_t i = 0; i < whole.size(); ++i) {
      forged.emplace_back(whole)[i] ^= 1;
      forged.push_back(whole.substr(0, i));
    }
  }
  for (const std::string& bytes : forged) {
    EXPECT_TRUE(IsBadObject(packer_.Unpack("n", 1, bytes, 7).status()));
    EXPECT_TRUE(IsBadObject(packer_.Verify("n", bytes).status()));
  }
}

TEST_F(BackupArchiveTest, ForgedBackupsDoNotPushOutGoodOnes) {
  AddBackup(1, 1h);
  std::vector<Label> kept = {AddBackup(2, 2h), AddBackup(3, 3h)};
  for (uint64_t index = 4; index < 8; ++index) {
    kept.push_back({1, index, 9h, 1});
    ASSERT_EQ(Archive(*target_, Packer(), ClusterId(1)).WriteManifest({.label = kept.back()}),
              Status());
  }
  const Retention retention = *ParseRetention("1h", "0");
  EXPECT_TRUE(absl::IsDataLoss(Prune(archive_, retention, {1, 99, 9h, 1})));
  EXPECT_EQ(archive_.ListBackups()->size(), 7u);
  EXPECT_EQ(Prune(archive_, retention, kept[1]), Status());
  EXPECT_EQ(*archive_.ListBackups(), kept);
}

TEST_F(BackupArchiveTest, ATimeThatAClockPassedTwiceIsRefused) {
  const auto error = [this](WallTime time, const char* file) {
    return std::string(Message(Rebuild(archive_, {.time = time}, dir_ + file).status()));
  };
  AddBackup(1, 5h);
  ASSERT_EQ(archive_.WritePiece(
                {.label = {1, 2, 1h, 1, 2}, .before = {1}, .entries = {{Term(1), Index(2)}}}),
            Status());
  EXPECT_THAT(error(6h, "/a"), HasSubstr("a clock went back after revision 1"));
  AddBackup(2, 2h);
  EXPECT_THAT(error(3h, "/b"), HasSubstr("a clock went back, so"));
}

TEST_F(BackupArchiveTest, ATimeLongBeforeARequestWithoutTimeWasSavedIsRefused) {
  AddBackup(1, 1h);
  const raft::Entry request{.term = Term(1), .index = Index(2), .data = Buffer::Static("x")};
  ASSERT_EQ(archive_.WritePiece({.label = {1, 2, 3h, 2, 2}, .before = {1}, .entries = {request}}),
            Status());
  EXPECT_EQ(Rebuild(archive_, {.time = 1h + 5s}, dir_ + "/a").status(), Status());
  EXPECT_TRUE(absl::IsFailedPrecondition(Rebuild(archive_, {.time = 2h}, dir_ + "/b").status()));
}

TEST_F(BackupArchiveTest, DutyMovesOnlyWhenItIsOfferedOrLapses) {
  Duty a(archive_, *this, 4s), b(archive_, *this, 4s);
  EXPECT_FALSE(Round(a, 1));  // a claim is not yet the duty
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(Round(a, 1));
    EXPECT_FALSE(Round(b, 2));
  }
  EXPECT_TRUE(Round(a, 1, /*offered=*/true));
  EXPECT_FALSE(Round(b, 2));
  EXPECT_FALSE(Round(a, 1));
  EXPECT_TRUE(Round(b, 2));
  EXPECT_FALSE(Round(a, 1));
  now_ += 14s;
  EXPECT_FALSE(Round(a, 1));
  EXPECT_TRUE(Round(a, 1));
  EXPECT_FALSE(Round(b, 2));
}

}  // namespace
}  // namespace mainstay::backup
