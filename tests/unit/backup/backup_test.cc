// Tests the backup logic that needs a fake clock or forged data. That includes retention, the
// redaction of secrets, the choice of which backups to restore, and the choice of the member that
// writes backups. tests/integration/backup tests backups end to end.
#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/format/backup_lease.h"
#include "backup/format/redact.h"
#include "backup/format/retention.h"
#include "backup/restore/catalog.h"
#include "backup/restore/rebuild.h"
#include "backup/scheduler/placement.h"
#include "backup/scheduler/wal_archiver.h"
#include "backup/settings.h"
#include "base/common/coding.h"
#include "base/common/sha256.h"
#include "base/env/file_system.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "objstore/s3_protocol.h"
#include "store/backend/backend.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;
using server::RequestKind;
using testing::HasSubstr;
using testing::Not;

// Simulates a backup schedule. Every hour it adds an archived WAL segment and a full backup, and
// then deletes the objects that have expired.
struct HourlyBackups {
  void Run(int hours) {
    for (int i = 0; i < hours; ++i) {
      time += 1h;
      index += 10;
      segments.push_back({timeline, index + 1, time, 0, index - 8});
      backups.push_back({timeline, index, time, static_cast<int64_t>(index)});
      const Expired expired = FindExpired(retention, backups, segments);
      for (const Label& label : expired.backups) {
        std::erase(backups, label);
      }
      for (const Label& label : expired.segments) {
        std::erase(segments, label);
      }
      const Label& oldest = segments.front();
      ASSERT_TRUE(std::any_of(backups.begin(), backups.end(), [&](const Label& base) {
        return base.timeline == oldest.timeline && base.index + 1 >= oldest.first &&
               base.index < oldest.index;
      }));
    }
  }
  Retention retention;
  WallTime time = *ParseTimeText("2025-12-31T23:30:00Z");
  uint32_t timeline = 1;
  uint64_t index = 0;
  std::vector<Label> backups{}, segments{};
};

TEST(BackupRetentionTest, KeepsTheLastOfEachHourDayAndWeek) {
  HourlyBackups h{*ParseRetention("24h 7d 4w", "1h")};
  h.Run(31 * 24);
  ASSERT_EQ(h.backups.size(), 32u);
  size_t at = 0;
  for (const int day : {11, 18, 25, 26, 27, 28, 29, 30}) {  // January 11, 18 and 25 are Sundays.
    EXPECT_EQ(TimeText(h.backups[at++].time), "2026-01-" + std::to_string(day) + "T23:30:00.000Z");
  }
  EXPECT_EQ(TimeText(h.backups[at].time), "2026-01-31T00:30:00.000Z");
}

TEST(BackupRetentionTest, KeepsTheBaseBackupsOfTheWalAndSurvivesClockJumps) {
  HourlyBackups h{*ParseRetention("1h", "7d")};
  h.Run(10 * 24);
  EXPECT_GE(h.segments.size(), 7u * 24);
  EXPECT_LE(h.segments.size(), 8u * 24 + 1);
  EXPECT_LE(h.backups.size(), 10u);
  for (const auto jump : {100000h, -200000h}) {
    h.time += jump;
    h.Run(2);
    EXPECT_GE(h.segments.size(), 6u * 24);
    EXPECT_EQ(h.backups.back().index, h.index);
  }
}

TEST(BackupRetentionTest, NewEmptyClusterNeverExpiresTheLastBackupOfTheOldOne) {
  HourlyBackups h{*ParseRetention("2h", "7h")};
  h.Run(20);
  const Label last = h.backups.back();
  h.timeline = 2;
  h.index = 0;
  h.Run(100);
  EXPECT_EQ(h.backups.front(), last);
}

TEST(BackupRetentionTest, WritesAfterTheLastBackupOfAReplacedLineageStay) {
  // Timeline 1 ended 100 hours ago with a restore. It has one backup of an empty store, and one WAL
  // segment with all later writes. Retention must keep both, because restoring those writes needs
  // both.
  HourlyBackups h{*ParseRetention("2h", "7h")};
  const Label backup{1, 5, h.time, 1}, writes{1, 105, h.time, 101, 6};
  h.timeline = 2;
  h.Run(100);
  h.backups.insert(h.backups.begin(), {backup, {2, 5, backup.time + 1min, 1}});
  h.segments.insert(h.segments.begin(), writes);
  const Expired expired = FindExpired(h.retention, h.backups, h.segments);
  EXPECT_THAT(expired.backups, Not(testing::Contains(backup)));
  EXPECT_THAT(expired.segments, Not(testing::Contains(writes)));
}

// ---- Redaction of secrets in archived Raft entries

std::string Field(uint32_t number, std::string_view bytes) {
  std::string out;
  AppendBytesField(&out, number, bytes);
  return out;
}

raft::Entry RawEntry(std::string_view data) {
  return {.term = Term(1), .index = Index(1), .data = Buffer::Copy(data)};
}

raft::Entry RequestEntry(RequestKind kind, std::string_view request, std::string_view user = "") {
  const server::EntryHeader header{
      .id = 7, .username = user, .auth_revision = user.empty() ? 0u : 3u, .wall_time_ns = 9};
  return RawEntry(server::EncodeEntry(header, static_cast<uint32_t>(kind), request).view());
}

TEST(BackupRedactionTest, RemovesSecretsAndKeepsFingerprints) {
  const raft::Entry put = RequestEntry(RequestKind::kPut, Field(1, "key"));
  const std::string put_bytes(put.data.view());
  const raft::Entry change = RequestEntry(RequestKind::kAuthUserChangePassword,
                                          Field(1, "u") + Field(2, "secret") + Field(3, "hash"));
  const std::vector<std::pair<raft::Entry, std::string>> requests_left = {
      {RequestEntry(RequestKind::kAuthenticate, Field(1, "u") + Field(3, "secret")), ""},
      {RequestEntry(RequestKind::kAuthenticate, Field(1, "u") + Field(2, "secret")), ""},
      {RequestEntry(RequestKind::kAuthUserAdd, Field(1, "u") + Field(2, "secret") + Field(3, "")),
       Field(1, "u") + Field(3, "")},
      {change, Field(1, "u") + Field(3, "hash")},
      {RequestEntry(RequestKind::kRange, Field(1, "secret")), ""},
      {RequestEntry(RequestKind::kPut, Field(1, "key") + Field(99, "secret")), Field(1, "key")},
      {RawEntry(put_bytes + Field(30000, "secret")), Field(1, "key")},
      // The secret is inside the entry's header.
      {RawEntry(put_bytes + Field(100, Field(9, "secret"))), Field(1, "key")},
      // The secret is in a second request in the same entry.
      {RawEntry(put_bytes + Field(1012, Field(3, "secret"))), Field(1, "key")},
      {RawEntry("secret, and not a request"), ""}};
  for (const auto& [original, request] : requests_left) {
    raft::Entry entry = original;
    RedactEntries({&entry, 1}, false);
    EXPECT_THAT(entry.data.view(), Not(HasSubstr("secret")));
    EXPECT_EQ(Advance({}, {&entry, 1}), Advance({}, {&original, 1}));
    server::DecodedEntry decoded;
    ASSERT_TRUE(server::DecodeEntry(entry.data.view(), &decoded));
    EXPECT_EQ(decoded.request, request);
  }
  raft::Entry unchanged = put;
  RedactEntries({&unchanged, 1}, false);
  EXPECT_EQ(unchanged, put);
}

TEST(BackupRedactionTest, RemovesAnonymousWritesOnlyWhileAuthIsKnownToBeEnabled) {
  const raft::Entry put = RequestEntry(RequestKind::kPut, Field(1, "key"));
  const std::vector<raft::Entry> originals = {
      put, RequestEntry(RequestKind::kAuthDisable, ""), put,
      RequestEntry(RequestKind::kPut, Field(1, "key"), "root"),
      // This lease revocation has no user name, but it must stay in the archived WAL. An etcd 3.5
      // leader revokes expired leases without a user name, and the cluster applies those entries.
      RequestEntry(RequestKind::kLeaseRevoke, "\x08\x01"),
      RequestEntry(RequestKind::kAuthDisable, "", "root"), put};
  std::vector<raft::Entry> entries = originals;
  EXPECT_FALSE(RedactEntries(entries, true));
  for (size_t i = 0; i < entries.size(); ++i) {
    EXPECT_EQ(entries[i] == originals[i], i > 2) << i;
  }
  EXPECT_THAT(entries[2].data.view(), Not(HasSubstr("key")));
  // A client certificate without a common name produces a put with an auth revision but no user
  // name. The cluster rejects that put as anonymous, so its content must be removed before the
  // entry is archived.
  raft::Entry nameless =
      RawEntry(server::EncodeEntry({.id = 7, .auth_revision = 3},
                                   static_cast<uint32_t>(RequestKind::kPut), Field(1, "key"))
                   .view());
  RedactEntries({&nameless, 1}, true);
  EXPECT_THAT(nameless.data.view(), Not(HasSubstr("key")));
}

// ---- Choosing which lineage to restore.

// Returns a description of one lineage of cluster 1. This one covers the revisions `first` to
// `highest`, began at hour `id` and lasted 30 minutes. `parent` is the lineage from which it was
// restored, or null.
StoredLineage Stored(uint64_t id, const StoredLineage* parent, int64_t first, int64_t highest) {
  const WallTime began = std::chrono::hours(id);
  const Lineage lineage{id, parent != nullptr ? parent->id : 0,
                        parent != nullptr ? LineageStart::kRestored : LineageStart::kBootstrapped,
                        first};
  return {.dir = {ClusterId(1), id},
          .id = id,
          .record = LineageRecord{lineage, "m", parent != nullptr ? parent->last_seen : 0h},
          .backups = {{1, 5, began, first}},
          .highest_revision = highest,
          .last_seen = began + 30min};
}

// Returns the ID of the lineage that ChooseLineage() selects, or 0 if ChooseLineage() fails.
uint64_t Chosen(const Catalog& catalog, const Moment& moment, const LineageFilter& filter = {}) {
  const StatusOr<LineageChoice> choice = ChooseLineage(catalog, filter, moment);
  return choice.ok() ? choice->lineage->id : 0;
}

TEST(BackupCatalogTest, FollowsTheLineageToTheLineageThatContainsTheRestorePoint) {
  const StoredLineage first = Stored(1, nullptr, 1, 50), second = Stored(2, &first, 1020, 1090);
  const Catalog catalog = {second, Stored(3, &second, 1080, 1200), first};
  EXPECT_EQ(Chosen(catalog, {}), 3u);
  EXPECT_EQ(Chosen(catalog, {.time = 1h + 10min}), 1u);
  EXPECT_EQ(Chosen(catalog, {.time = 2h + 40min}), 2u);
  EXPECT_EQ(Chosen(catalog, {.revision = 50}), 1u);
  EXPECT_EQ(Chosen(catalog, {.revision = 1020}), 2u);
  // Revision 1085 is ambiguous: the cluster reached it both before its second restore (lineage 2)
  // and after it (lineage 3). ChooseLineage() must fail unless a filter selects one of the two.
  EXPECT_EQ(Chosen(catalog, {.revision = 1085}), 0u);
  EXPECT_EQ(Chosen(catalog, {.revision = 1085}, {.lineage = 2}), 2u);
  EXPECT_EQ(Chosen(catalog, {.backup = first.backups[0]}), 1u);
  EXPECT_EQ(Chosen(catalog, {}, {.lineage = 9}), 0u);
}

TEST(BackupCatalogTest, WithoutAProvenLineageTheOperatorChooses) {
  const StoredLineage parent = Stored(1, nullptr, 1, 50), child = Stored(2, &parent, 50, 60);
  StoredLineage still_running = parent, without_backup = child;
  still_running.last_seen += 1ms;
  without_backup.backups.clear();
  for (const Catalog& catalog :
       {Catalog{parent, Stored(2, nullptr, 1, 99)}, Catalog{still_running, child},
        Catalog{parent, child, Stored(3, &parent, 40, 45)}, Catalog{parent, without_backup}}) {
    EXPECT_THAT(Message(ChooseLineage(catalog, {}, {.confirmed = true}).status()),
                testing::AllOf(HasSubstr("0000000000000002 in"), HasSubstr("--lineage ID")));
    EXPECT_EQ(Chosen(catalog, {}, {.lineage = 1}), 1u);
  }
}

TEST(BackupCatalogTest, RevisionBumpExceedsEveryPossiblyRelatedLineage) {
  const StoredLineage own = Stored(1, nullptr, 1, 50);
  Catalog catalog = {own, Stored(2, &own, 1020, 1090), Stored(3, nullptr, 1, 7000)};
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 7000);
  catalog[2].dir.cluster = ClusterId(2);
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 1090);
  // Mark the other cluster as restored from an unknown snapshot file. It might now be a copy of our
  // cluster, so our clients may have seen its revisions. HighestRelatedRevision() must therefore
  // count those revisions again.
  catalog[2].record->lineage.start = LineageStart::kRestored;
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 7000);
  catalog[2].error = Unavailable("EIO");
  EXPECT_FALSE(HighestRelatedRevision(catalog, catalog[0]).ok());
  EXPECT_EQ(BumpAbove(20, 20, 1000), 1000u);
  EXPECT_EQ(BumpAbove(20, 520, 1000), 1000u);
  EXPECT_EQ(BumpAbove(20, 521, 1000), 2000u);
  EXPECT_EQ(BumpAbove(20, 21, 1), 2u);
}

TEST(BackupSettingsTest, ErrorsNameTheFlagWithoutEchoingItsValue) {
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

// The request and its signature are the "GET Bucket Lifecycle" example in the S3 API reference.
TEST(S3ProtocolTest, SignsAsAmazonDocuments) {
  objstore::S3Request request{.path = "/",
                              .query = {{"lifecycle", ""}},
                              .headers = {{"host", "examplebucket.s3.amazonaws.com"}}};
  EXPECT_EQ(objstore::SignS3Request({"id", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}, "us-east-1",
                                    *ParseTimeText("2013-05-24T00:00:00Z"), &request),
            "/?lifecycle=");
  EXPECT_THAT(request.headers["authorization"],
              HasSubstr("fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"));
}

TEST(S3ProtocolTest, XmlEntitiesCannotBeDeclared) {
  EXPECT_EQ(objstore::ParseXml("<a><b>x&amp;y</b></a>")->First("/a/b"), "x&y");
  EXPECT_FALSE(objstore::ParseXml("<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>").ok());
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

  Label AddBackup(uint64_t index, WallTime time) { return AddBackup({1, index, time, 1}); }
  Label AddBackup(const Label& label) {
    const std::string name = archive_.SnapshotName(label);
    const std::string frame = codec_.Encode(name, 0, "x");
    EXPECT_EQ(target_->Put(name, frame), Status());
    EXPECT_EQ(
        archive_.WriteManifest(
            {.label = label, .size = 1, .packed_size = frame.size(), .sha256 = Hex(Sha256Of("x"))}),
        Status());
    return label;
  }
  // Advances the clock by 2 seconds, and lets `member` try once to acquire or renew the backup
  // lease. If `offered` is true, the member offers to hand the lease over. Returns true if the
  // member held the lease at the start of this round.
  bool Round(BackupLease& backup_lease, uint64_t member, bool offered = false) {
    now_ += 2s;
    EXPECT_EQ(backup_lease.Read(), Status());
    EXPECT_EQ(backup_lease.Write({MemberId(member), offered}, [](const LogPoint&) { return true; }),
              Status());
    return backup_lease.held();
  }

  MonoTime now_{0};
  const Environment env_ = SystemEnvironment(*this);
  const std::string dir_ = NewDir();
  const FrameCodec codec_ = *FrameCodec::Load(dir_ + "/key");
  const std::unique_ptr<objstore::Target> target_ = objstore::OpenDirectoryTarget(dir_, {});
  Archive archive_{*target_, codec_, {ClusterId(1)}};
};

TEST_F(BackupArchiveTest, KeyedCodecRejectsModifiedTruncatedMovedOrPlaintextObjects) {
  const std::string frame = codec_.Encode("n", 1, "content");
  const std::string document = codec_.Sign("n", R"({"a":1})");
  EXPECT_EQ(*codec_.Decode("n", 1, frame, 7), "content");
  EXPECT_EQ((*codec_.Verify("n", document))["a"].Signed(), 1);
  EXPECT_NE(frame, codec_.Encode("n", 1, "content"));
  std::vector<std::string> forged = {
      FrameCodec().Encode("n", 1, "content"), FrameCodec().Sign("n", "{}"),
      codec_.Encode("m", 1, "content"),       codec_.Encode("n", 2, "content"),
      codec_.Encode("n", 1, "too large"),     codec_.Sign("m", "{}")};
  for (const std::string& whole : {frame, document}) {
    for (size_t i = 0; i < whole.size(); ++i) {
      forged.emplace_back(whole)[i] ^= 1;
      forged.push_back(whole.substr(0, i));
    }
  }
  for (const std::string& bytes : forged) {
    EXPECT_TRUE(IsBadObject(codec_.Decode("n", 1, bytes, 7).status()));
    EXPECT_TRUE(IsBadObject(codec_.Verify("n", bytes).status()));
  }
}

TEST_F(BackupArchiveTest, ForgedBackupsDoNotExpireValidOnes) {
  AddBackup(1, 1h);
  std::vector<Label> kept = {AddBackup(2, 2h), AddBackup(3, 3h)};
  for (uint64_t index = 4; index < 8; ++index) {
    kept.push_back({1, index, 9h, 1});
    ASSERT_EQ(Archive(*target_, FrameCodec(), {ClusterId(1)}).WriteManifest({.label = kept.back()}),
              Status());
  }
  const Retention retention = *ParseRetention("1h", "0");
  EXPECT_TRUE(absl::IsDataLoss(Prune(archive_, retention, {1, 99, 9h, 1})));
  EXPECT_EQ(archive_.ListBackups()->size(), 7u);
  EXPECT_EQ(Prune(archive_, retention, kept[1]), Status());
  EXPECT_EQ(*archive_.ListBackups(), kept);
}

TEST(BackupRetentionTest, DeletionsThatTheTwoNewestBackupsNeedAreRefused) {
  const std::vector<Label> backups = {{1, 10}, {1, 20}, {1, 30}};
  const std::vector<Label> segments = {{1, 20, 0s, 0, 11}, {1, 25, 0s, 0, 21}, {1, 40, 0s, 0, 26}};
  EXPECT_EQ(CheckNewestAreKept(backups, segments, {{backups[0]}, {segments[0]}}), Status());
  for (const size_t needed : {1u, 2u}) {
    EXPECT_TRUE(absl::IsInternal(CheckNewestAreKept(backups, segments, {{backups[needed]}, {}})));
    EXPECT_TRUE(absl::IsInternal(CheckNewestAreKept(backups, segments, {{}, {segments[needed]}})));
  }
}

TEST_F(BackupArchiveTest, TargetRefusesToChangeAnythingOutsideABackupDirectory) {
  for (const char* name : {"key", "a/../key", "/key", "a/", ""}) {
    EXPECT_TRUE(absl::IsInternal(target_->Remove(name))) << name;
    EXPECT_TRUE(absl::IsInternal(target_->Put(name, "x"))) << name;
    EXPECT_TRUE(absl::IsInternal(target_->BeginUpload(name, 1).status())) << name;
  }
  for (const char* directory : {"", "/", "../", "a", "a/b/"}) {
    EXPECT_TRUE(absl::IsInternal(target_->AbortUploads(directory))) << directory;
  }
  EXPECT_EQ(FrameCodec::Load(dir_ + "/key").status(), Status());
}

TEST_F(BackupArchiveTest, AnIncompleteUploadDoesNotReplaceAnObject) {
  ASSERT_EQ(target_->Put("a/b", "old"), Status());
  const std::unique_ptr<objstore::Upload> upload = *target_->BeginUpload("a/b", 4);
  ASSERT_EQ(upload->Append("ne"), Status());
  const std::string part = dir_ + "/a/tmp/" + target_->List("a/tmp/", "")->at(0);
  ASSERT_EQ(WriteFileAtomically(PosixFileSystem(), part, "n"), Status());
  EXPECT_TRUE(absl::IsDataLoss(upload->Finish()));
  EXPECT_EQ(*target_->Get("a/b", 0, 9), "old");
}

TEST_F(BackupArchiveTest, ASnapshotIsNotDeletedAsAnOrphanOnceItHasAManifest) {
  const Label backup = AddBackup(1, 1h);
  EXPECT_EQ(archive_.RemoveOrphan(backup), Status());
  EXPECT_EQ(archive_.ReadManifest(backup).status(), Status());
}

TEST_F(BackupArchiveTest, RestoreSkipsABackupWithoutASnapshotOnlyIfNothingIsLost) {
  const auto restore = [this](const Moment& moment, const char* file) {
    return Rebuild(SystemEnvironment(), archive_, moment, dir_ + file);
  };
  const Label complete = AddBackup(1, 1h), incomplete = AddBackup(1, 2h);
  ASSERT_EQ(target_->Remove(archive_.SnapshotName(incomplete)), Status());
  const StatusOr<Rebuilt> rebuilt = restore({}, "/a");
  ASSERT_EQ(rebuilt.status(), Status());
  EXPECT_EQ(rebuilt->base.label, complete);
  EXPECT_TRUE(absl::IsDataLoss(restore({.backup = incomplete}, "/b").status()));
  // No archived WAL leads from the complete backup to this one.
  ASSERT_EQ(target_->Remove(archive_.SnapshotName(AddBackup({1, 2, 3h, 2}))), Status());
  EXPECT_THAT(Message(restore({}, "/c").status()), HasSubstr("does not reach the backup"));
}

TEST_F(BackupArchiveTest, RestoreDoesNotUseOrDeleteAnExistingPath) {
  AddBackup(1, 1h);
  ASSERT_EQ(PosixFileSystem().MakeDirs(dir_ + "/a.store"), Status());
  for (const char* path : {"/a", "/key"}) {
    EXPECT_TRUE(
        absl::IsAlreadyExists(Rebuild(SystemEnvironment(), archive_, {}, dir_ + path).status()));
  }
}

// A backup target whose first listing omits the names that start with `hidden`.
class ForgetfulTarget : public objstore::Target {
 public:
  ForgetfulTarget(objstore::Target& real, std::string hidden)
      : real_(real), hidden_(std::move(hidden)) {}
  StatusOr<std::vector<std::string>> List(const std::string& directory,
                                          const std::string& after) override {
    MS_ASSIGN_OR_RETURN(std::vector<std::string> names, real_.List(directory, after));
    if (!std::exchange(listed_, true)) {
      std::erase_if(names, [this](const std::string& name) { return name.starts_with(hidden_); });
    }
    return names;
  }
  Status Put(const std::string& name, std::string bytes) override { return real_.Put(name, bytes); }
  StatusOr<std::unique_ptr<objstore::Upload>> BeginUpload(const std::string& name,
                                                          uint64_t bytes) override {
    return real_.BeginUpload(name, bytes);
  }
  StatusOr<std::string> Get(const std::string& name, uint64_t offset, size_t length) override {
    return real_.Get(name, offset, length);
  }
  Status Remove(const std::string& name) override { return real_.Remove(name); }
  Status AbortUploads(const std::string& directory) override {
    return real_.AbortUploads(directory);
  }

 private:
  objstore::Target& real_;
  const std::string hidden_;
  bool listed_ = false;
};

TEST_F(BackupArchiveTest, ABackupThatIsMissedOrUnreadableOnceKeepsItsWal) {
  const Label base = AddBackup(1, 1h);
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 2, 2h, 1, 2}, .before = {1}, .entries = {{Term(1), Index(2)}}}),
            Status());
  AddBackup(3, 3h);
  const Label newest = AddBackup(4, 4h);
  const Retention retention = *ParseRetention("1h", "1d");
  ForgetfulTarget forgetful(*target_, base.Text());
  Archive stale(forgetful, codec_, archive_.dir());
  EXPECT_EQ(Prune(stale, retention, newest), Status());
  EXPECT_EQ(archive_.ListSegments({})->size(), 1u);
  ASSERT_EQ(target_->Put(archive_.SnapshotName(base), ""), Status());
  EXPECT_EQ(Prune(archive_, retention, newest), Status());
  EXPECT_EQ(archive_.ListSegments({})->size(), 1u);
}

TEST_F(BackupArchiveTest, AnOlderVersionsLineageDoesNotEndAtItsLastBackup) {
  const Label first = AddBackup(1, 1h);
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 2, 2h, 101, 2}, .before = {1}, .entries = {{Term(1), Index(2)}}}),
            Status());
  AddBackup({2, 5, 3h, 1});
  EXPECT_THAT(
      Message(Rebuild(SystemEnvironment(), archive_, {}, dir_ + "/a").status()),
      HasSubstr("reached revision 101; add --at latest for the later lineage, or --backup " +
                first.Text()));
  EXPECT_THAT(Rebuild(SystemEnvironment(), archive_, {.confirmed = true}, dir_ + "/b")->doubt,
              HasSubstr("lease"));
}

TEST_F(BackupArchiveTest, RestoreWarnsIfTheLeaseOrLaterSegmentsShowNewerWrites) {
  AddBackup(1, 1h);
  int files = 0;
  const auto doubt = [&](uint64_t index, int64_t revision, std::chrono::milliseconds log_every) {
    BackupLease backup_lease(archive_, env_, 1s);
    EXPECT_EQ(backup_lease.Read(), Status());
    EXPECT_EQ(backup_lease.Write({.point = {index}, .revision = revision, .log_every = log_every},
                                 [](const LogPoint&) { return true; }),
              Status());
    return Rebuild(SystemEnvironment(), archive_, {}, dir_ + "/" + std::to_string(++files))->doubt;
  };
  EXPECT_THAT(doubt(3, 2, 5s), HasSubstr("2 Raft entries"));
  // With log_every = 0 the cluster does not archive its WAL. The restore then expects the newest
  // entries to be missing from the backup, and must not warn about them.
  EXPECT_EQ(doubt(3, 2, 0s), "");
  EXPECT_EQ(doubt(1, 1, 5s), "");
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {2, 9, 2h, 5, 9}, .before = {8}, .entries = {{Term(1), Index(9)}}}),
            Status());
  EXPECT_THAT(doubt(1, 1, 5s), HasSubstr("later WAL segments"));
}

// A fake member whose WAL contains only puts. Append() derives the request IDs from `seed`, so
// different seeds produce different WALs.
class FakeMember : public MemberSource {
 public:
  void Append(uint64_t seed, int count, size_t value_bytes = 1) {
    for (int i = 0; i < count; ++i) {
      const uint64_t index = wal.size() + 1;
      wal.push_back({.term = Term(1),
                     .index = Index(index),
                     .data = server::EncodeEntry(
                         {.id = seed * 1000 + index}, static_cast<uint32_t>(RequestKind::kPut),
                         Field(1, "k") + Field(2, std::string(value_bytes, 'v')))});
    }
  }
  Condition condition() const override { return {.healthy = true}; }
  Lineage lineage() const override { return own_lineage; }
  std::string member_names() const override { return "m"; }
  Status CatchUp(const WorkControl&) override { return absl::OkStatus(); }
  server::PinnedState Pin() const override {
    return {store_->View(), Index(wal.size()), Term(1), {}, nullptr, backend_, nullptr};
  }
  StatusOr<std::vector<raft::Entry>> ReadLog(Index from, Index to, size_t) const override {
    MS_RETURN_IF_ERROR(read_error);
    if (from.value() < first_index || from.value() > wal.size()) {
      return NotFound("not in the WAL");
    }
    return std::vector(&wal[from.value() - 1], &wal[to.value() - 2] + 1);
  }

  Lineage own_lineage;
  std::vector<raft::Entry> wal;
  uint64_t first_index = 1;
  Status read_error;

 private:
  const std::shared_ptr<backend::Backend> backend_ = backend::NewMemoryBackend();
  const std::unique_ptr<mvcc::Store> store_ = *mvcc::Store::Open(*backend_, {});
};

class BackupMemberTest : public BackupArchiveTest {
 protected:
  LogHead Head() { return *FindLogHead(member_, member_.Pin(), {}, env_, {}); }
  // Archives two WAL entries of `member_` into a backup directory of the kind that older Mainstay
  // versions wrote. Such a directory is not named after a lineage ID.
  void SetUp() override {
    member_.Append(1, 2);
    ASSERT_TRUE(archiver_.Resume(Head(), {}, false)->ready);
    member_.Append(1, 2);
    ASSERT_TRUE(*archiver_.ArchiveNextSegment(Head(), {}, 1 << 20));
  }
  // Returns the directory on the backup target to which `member` would write its backups.
  // Placement::Find() may return no directory at first. In that case this method sets `waited_`,
  // and calls Find() again a minute later.
  LineageDir Placed(MemberSource& member) {
    Placement placement(*target_, codec_, member, ClusterId(1), env_, 1s);
    std::optional<Destination> destination = *placement.Find({});
    waited_ = !destination;
    now_ += 1min;
    return (destination ? destination : *placement.Find({})).value().dir;
  }

  FakeMember member_;
  WalArchiver archiver_{archive_, member_};
  bool waited_ = false;
};

TEST_F(BackupMemberTest, ReusingAnOlderVersionsDirectoryNeedsAnInheritedLineageAndMatchingWal) {
  member_.Append(1, 3);
  for (const uint64_t id : {0u, 7u}) {
    member_.own_lineage.id = id;
    EXPECT_EQ(Placed(member_), archive_.dir());
    EXPECT_FALSE(waited_);
  }
  const LineageDir own{ClusterId(1), 7};
  member_.own_lineage.start = LineageStart::kForced;
  EXPECT_EQ(Placed(member_), own);
  member_.own_lineage.start = LineageStart::kInherited;
  member_.first_index = 6;
  EXPECT_EQ(Placed(member_), own);
  // Placement::Find() must not have chosen the new backup directory on its first call. This member
  // no longer has the WAL entries that would prove that the old directory belongs to its cluster.
  // Find() therefore gives other members time to supply that proof.
  EXPECT_TRUE(waited_);
}

TEST_F(BackupMemberTest, AClusterWithoutALineageIdDoesNotTakeOverAnotherOnesDirectory) {
  FakeMember other;
  other.Append(2, 9);
  EXPECT_NE(Placed(other), archive_.dir());
  EXPECT_TRUE(waited_);
}

TEST_F(BackupMemberTest, AFailedReadOfTheWalLeavesNoGap) {
  member_.Append(1, 2);
  const LogHead head = Head();
  member_.read_error = DataLoss("crc mismatch");
  EXPECT_TRUE(absl::IsOutOfRange(archiver_.ArchiveNextSegment(head, {}, 1 << 20).status()));
  EXPECT_FALSE(archiver_.Resume(head, {}, false)->ready);
  member_.read_error = Internal("EIO");
  EXPECT_FALSE(archiver_.Resume(head, {}, true).ok());
  member_.read_error = absl::OkStatus();
  EXPECT_TRUE(archiver_.Resume(head, {}, true)->ready);
  EXPECT_EQ(archiver_.timeline(), 1u);
  EXPECT_EQ(archiver_.archived_index(), 4u);
}

TEST_F(BackupMemberTest, AnEmptyListingDoesNotOverruleTheLease) {
  Archive empty(*target_, codec_, {ClusterId(2)});
  WalArchiver archiver(empty, member_);
  EXPECT_FALSE(archiver.Resume(Head(), {3, 4}, false)->ready);
  EXPECT_TRUE(archiver.Resume(Head(), {3, 4}, true)->ready);
  EXPECT_EQ(archiver.timeline(), 4u);
}

TEST_F(BackupMemberTest, AVeryLargeLastEntryLeavesNoGap) {
  member_.Append(1, 1, 33 << 20);
  ASSERT_TRUE(*archiver_.ArchiveNextSegment(Head(), {}, 1 << 20));
  EXPECT_TRUE(archiver_.Resume(Head(), {}, false)->ready);
}

TEST_F(BackupArchiveTest, TheLeaseGoesToTheLeaderRatherThanToAMemberThatWouldLeaveAGap) {
  BackupLease leader(archive_, env_, 4s), behind(archive_, env_, 4s);
  const auto round_behind = [&] {
    EXPECT_EQ(behind.Read(), Status());
    EXPECT_EQ(behind.Write({.member = MemberId(2), .offered = true, .gap = true},
                           [](const LogPoint&) { return true; }),
              Status());
    return behind.held();
  };
  round_behind();
  now_ += 1min;
  round_behind();
  EXPECT_TRUE(round_behind());
  Round(leader, 1, /*offered=*/true);
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(Round(leader, 1, /*offered=*/true));
    EXPECT_FALSE(round_behind());
  }
}

TEST_F(BackupArchiveTest, RestoreRejectsATimeThatIsAmbiguousAfterAClockJump) {
  const auto error = [this](WallTime time, const char* file) {
    return std::string(
        Message(Rebuild(SystemEnvironment(), archive_, {.time = time}, dir_ + file).status()));
  };
  AddBackup(1, 5h);
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 2, 1h, 1, 2}, .before = {1}, .entries = {{Term(1), Index(2)}}}),
            Status());
  EXPECT_THAT(error(6h, "/a"), HasSubstr("a clock went back after revision 1"));
  AddBackup(2, 2h);
  EXPECT_THAT(error(3h, "/b"), HasSubstr("a clock went back, so"));
}

TEST_F(BackupArchiveTest, RestoreRejectsATimeLongBeforeAnUntimedRequestWasArchived) {
  AddBackup(1, 1h);
  const raft::Entry request{.term = Term(1), .index = Index(2), .data = Buffer::Static("x")};
  ASSERT_EQ(archive_.WriteSegment({.label = {1, 2, 3h, 2, 2}, .before = {1}, .entries = {request}}),
            Status());
  EXPECT_EQ(Rebuild(SystemEnvironment(), archive_, {.time = 1h + 5s}, dir_ + "/a").status(),
            Status());
  EXPECT_TRUE(absl::IsFailedPrecondition(
      Rebuild(SystemEnvironment(), archive_, {.time = 2h}, dir_ + "/b").status()));
}

TEST_F(BackupArchiveTest, LeaseMovesOnlyWhenItIsOfferedOrExpires) {
  BackupLease a(archive_, env_, 4s), b(archive_, env_, 4s);
  // In the first round, member 1 only writes the lease file. It holds the backup lease once it has
  // read the file back in the second round.
  EXPECT_FALSE(Round(a, 1));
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
