// Tests how backups and restores handle a backup target that fails, or that holds damaged objects.
#include <chrono>
#include <cstdlib>
#include <map>
#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/format/backup_lease.h"
#include "backup/format/retention.h"
#include "backup/restore/catalog.h"
#include "backup/restore/rebuild.h"
#include "base/env/file_system.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;

// A backup target in memory. It can corrupt what is written, and can fail to read a directory.
class FaultyTarget : public objstore::Target {
 public:
  Status Put(const std::string& name, std::string bytes) override {
    objects[name] = corrupts ? bytes + "?" : bytes;
    return Status();
  }
  StatusOr<std::unique_ptr<objstore::Upload>> BeginUpload(const std::string&, uint64_t) override {
    return Unavailable("this target takes no uploads");
  }
  StatusOr<std::string> Get(const std::string& name, uint64_t offset, size_t length) override {
    MS_RETURN_IF_ERROR(Reach(name));
    if (!objects.contains(name)) {
      return NotFound(name);
    }
    return objects[name].substr(offset, length);
  }
  StatusOr<std::vector<std::string>> List(const std::string& directory,
                                          const std::string& after) override {
    MS_RETURN_IF_ERROR(Reach(directory));
    std::vector<std::string> names;
    for (const auto& [path, bytes] : objects) {
      if (path.starts_with(directory)) {
        const std::string rest = path.substr(directory.size());
        const std::string name = rest.substr(0, rest.find('/'));
        if (name > after && (names.empty() || names.back() != name)) {
          names.push_back(name);
        }
      }
    }
    return names;
  }
  Status Remove(const std::string& name) override {
    objects.erase(name);
    return Status();
  }
  Status AbortUploads(const std::string&) override { return Status(); }

  std::map<std::string, std::string> objects;
  bool corrupts = false;
  std::string unreachable = "nothing";  // Reads of paths with this prefix fail.

 private:
  Status Reach(const std::string& path) const {
    return path.starts_with(unreachable) ? Unavailable("the server is down") : Status();
  }
};

class BackupErrorTest : public ::testing::Test {
 protected:
  // Adds a full backup whose manifest is valid, but whose snapshot is not.
  Label Add(const Label& label) {
    target_.objects[archive_.SnapshotName(label)] = "x";
    EXPECT_EQ(archive_.WriteManifest({.label = label, .packed_size = 1}), Status());
    return label;
  }
  // Returns the error of a restore that fails before it writes a file.
  std::string RestoreError(const Moment& moment) {
    return Rebuild(SystemEnvironment(), archive_, moment, "/nonexistent/snapshot")
        .status()
        .ToString();
  }

  FaultyTarget target_;
  const FrameCodec codec_{};
  Archive archive_{target_, codec_, {ClusterId(1)}};
};

TEST_F(BackupErrorTest, AnObjectThatReadsBackDifferentlyIsDeleted) {
  target_.corrupts = true;
  EXPECT_THAT(archive_.WriteManifest({.label = {1, 1}}).ToString(),
              HasSubstr("differs from what was written"));
  EXPECT_TRUE(target_.objects.empty());
}

TEST_F(BackupErrorTest, DocumentsWithAValidChecksumButUnusableContentAreBadObjects) {
  const Label backup = Add({1, 1, 1h, 1});
  const std::string manifest = archive_.directory() + "snapshots/" + backup.Text() + ".json";
  for (const auto& [json, cause] : {std::pair(R"({"format":99})", "a newer version of Mainstay"),
                                    std::pair(R"({"size":true})", "not a valid manifest")}) {
    target_.objects.at(manifest) = codec_.Sign(manifest, json);
    const Status status = archive_.ReadManifest(backup).status();
    EXPECT_THAT(status.ToString(), HasSubstr(cause));
    EXPECT_TRUE(IsBadObject(status));
  }
  const std::string lease = archive_.directory() + "duty.json";
  target_.objects[lease] = codec_.Sign(lease, R"({"index":true})");
  EXPECT_THAT(ReadBackupLease(archive_).status().ToString(), HasSubstr(lease + " is damaged"));
}

TEST_F(BackupErrorTest, ASegmentWhoseEntriesAreNotThoseOfItsNameIsRejected) {
  const Label label{1, 2, 1h, 1, 2};
  ASSERT_EQ(
      archive_.WriteSegment({.label = label, .before = {1}, .entries = {{Term(1), Index(2)}}}),
      Status());
  const std::string name = target_.objects.begin()->first;
  const std::string plain = codec_.Decode(name, 0, target_.objects[name], 1 << 20).value();
  // The segment's last byte is the index of its entry.
  const std::string truncated = plain.substr(0, plain.size() - 1);
  ASSERT_EQ(plain.back(), 2);
  for (const std::string& forged : {truncated, truncated + "\x07"}) {
    target_.objects[name] = codec_.Encode(name, 0, forged);
    EXPECT_THAT(archive_.ReadSegment(label).status().ToString(),
                HasSubstr("its entries do not match its name"));
  }
}

TEST_F(BackupErrorTest, ARevisionThatOccursBeforeAndAfterARestoreIsAmbiguous) {
  EXPECT_THAT(RestoreError({}), HasSubstr("the target has no backup"));
  const Label before = Add({1, 10, 1h, 10});
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 11, 2h, 50, 11}, .before = {10}, .entries = {{Term(1), Index(11)}}}),
            Status());
  const Label after = Add({2, 5, 3h, 20});
  EXPECT_THAT(RestoreError({.revision = 50}),
              HasSubstr("revision 50 may be in two lineages; choose where to begin with --backup "
                        "(see " +
                        before.Text() + " and " + after.Text()));
  // The first timeline never reached revision 51, so the restore goes on to create its file.
  EXPECT_THAT(RestoreError({.revision = 51}), HasSubstr("/nonexistent/snapshot"));
}

TEST_F(BackupErrorTest, NothingExpiresOnceAnotherMemberHasStartedALaterTimeline) {
  for (uint64_t index = 1; index <= 4; ++index) {
    Add({1, index, static_cast<int>(index) * 24h, 1});
  }
  Add({2, 9, 200h, 1});
  const auto before = target_.objects;
  EXPECT_TRUE(absl::IsAborted(Prune(archive_, *ParseRetention("1h", "0"), {1, 4, 96h, 1})));
  EXPECT_EQ(target_.objects, before);
}

TEST_F(BackupErrorTest, AnUnreadableDirectoryStaysInTheCatalogAndBlocksAnAutomaticChoice) {
  EXPECT_THAT(ChooseLineage({}, {}, {}).status().ToString(), HasSubstr("has no backup"));
  Add({1, 1, 1h, 1});
  target_.unreachable = LineageDir{ClusterId(1), 7}.Path();
  target_.objects[target_.unreachable + "duty.json"] = "x";
  const Catalog catalog = ReadCatalog(target_, codec_).value();
  ASSERT_EQ(catalog.size(), 2u);
  EXPECT_THAT(ChooseLineage(catalog, {}, {}).status().ToString(),
              HasSubstr("unreadable (the server is down)"));
  EXPECT_THAT(FilterLineages(catalog, {.cluster = ClusterId(9)}).status().ToString(),
              HasSubstr("--cluster-id must name"));
}

TEST(BackupDirectoryTest, AFileInPlaceOfADirectoryFailsTheWriteAndIsKept) {
  std::string dir = ::testing::TempDir() + "backup-errors-XXXXXX";
  ASSERT_NE(::mkdtemp(dir.data()), nullptr);
  const std::unique_ptr<objstore::Target> target = objstore::OpenDirectoryTarget(dir, {});
  ASSERT_EQ(target->Put("a/file", "kept"), Status());
  EXPECT_THAT(target->Put("a/file/b/c", "x").ToString(),
              HasSubstr("create directory " + dir + "/a/file/b"));
  EXPECT_EQ(target->Get("a/file", 0, 9).value(), "kept");
  EXPECT_THAT(target->List("a/tmp/", "").value(), ::testing::IsEmpty());
  EXPECT_EQ(PosixFileSystem().RemoveTree(dir), Status());
}

}  // namespace
}  // namespace mainstay::backup
