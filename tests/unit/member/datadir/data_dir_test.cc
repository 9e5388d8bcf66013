// Tests how a data directory is opened and maintained. Mainstay must use a directory only if it is
// complete, has a supported format and is not locked by another process. The tests use real
// temporary directories.
#include "member/datadir/data_dir.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include "member/datadir/log_salvage.h"
#include "tests/sim/disk.h"
#include "tests/support/large_wal.h"
#include "tests/support/test_dir.h"

namespace mainstay::member {
namespace {

class DataDirTest : public ::testing::Test {
 protected:
  DataDirTest() { options_.data_dir = root_ + "/data"; }
  void Touch(const std::string& path) {
    ASSERT_TRUE(files_.MakeDirs(path.substr(0, path.rfind('/'))).ok());
    ASSERT_TRUE(WriteFileAtomically(files_, path, "x").ok());
  }
  std::string OpenError() {
    StatusOr<DataDir> dir = OpenDataDir(files_, options_);
    return dir.ok() ? "" : std::string(Message(dir.status()));
  }

  FileSystem& files_ = PosixFileSystem();
  testing::TestDir test_dir_;
  const std::string root_ = test_dir_.path() + "/missing";
  Options options_;
};

TEST_F(DataDirTest, CreatesMissingDirectoriesWithMode0700) {
  StatusOr<DataDir> dir = OpenDataDir(files_, options_);
  ASSERT_TRUE(dir.ok()) << dir.status();
  EXPECT_FALSE(dir->has_log);
  EXPECT_FALSE(dir->has_store);
  EXPECT_EQ(files_.Permissions(options_.data_dir), 0700u);
  EXPECT_EQ(files_.Permissions(dir->wal), 0700u);
  EXPECT_FALSE(files_.Exists(options_.data_dir + "/.touch"));
}

TEST_F(DataDirTest, SecondOpenFailsWhileTheDirectoryIsLocked) {
  {
    StatusOr<DataDir> first = OpenDataDir(files_, options_);
    ASSERT_TRUE(first.ok());
    StatusOr<DataDir> second = OpenDataDir(files_, options_);
    EXPECT_EQ(second.status().code(), absl::StatusCode::kUnavailable);
  }
  EXPECT_TRUE(OpenDataDir(files_, options_).ok());
}

TEST_F(DataDirTest, EtcdDirectoryIsRejected) {
  Touch(options_.data_dir + "/member/snap/db");
  Touch(options_.data_dir + "/member/wal/0000000000000000-0000000000000000.wal");
  EXPECT_NE(OpenError().find("was made by etcd"), std::string::npos) << OpenError();
}

TEST_F(DataDirTest, WalWithoutAStoreIsRejected) {
  Touch(options_.data_dir + "/member/wal/0000000000000000-0000000000000000.wal");
  EXPECT_NE(OpenError().find("of the backend is missing"), std::string::npos) << OpenError();
}

TEST_F(DataDirTest, LargeWalWithoutAStoreIsRejectedWithoutLoadingItsEntries) {
  ASSERT_EQ(testing::WriteLargeWal(files_, options_.data_dir + "/member/wal"), Status());
  const uint64_t before = testing::PeakMemoryBytes();
  EXPECT_NE(OpenError().find("of the backend is missing"), std::string::npos) << OpenError();
  EXPECT_LT(testing::PeakMemoryBytes() - before, testing::kLargeWalBytes / 4);
}

TEST_F(DataDirTest, FindsASeparateWalDirectory) {
  options_.wal_dir = root_ + "/elsewhere";
  Touch(options_.wal_dir + "/0000000000000000-0000000000000000.wal");
  Touch(options_.data_dir + "/member/store/CURRENT");
  StatusOr<DataDir> dir = OpenDataDir(files_, options_);
  ASSERT_TRUE(dir.ok()) << dir.status();
  EXPECT_TRUE(dir->has_log);
  EXPECT_TRUE(dir->has_store);
}

TEST_F(DataDirTest, InstalledStoreBecomesCurrentAndOthersAreDeleted) {
  const std::string member = options_.data_dir + "/member";
  Touch(member + "/store/CURRENT");
  Touch(member + "/spool/in-1.snap.db");
  const std::string installed = NewStoreDir(files_, member, Index(0x50)).value();
  EXPECT_EQ(installed, member + "/store-0000000000000050-1");
  Touch(installed + "/CURRENT");
  const std::string unwanted = NewStoreDir(files_, member, Index(0x50)).value();
  EXPECT_EQ(unwanted, member + "/store-0000000000000050-2");
  Touch(unwanted + "/CURRENT");
  ASSERT_TRUE(SetCurrentStore(files_, member, installed, {Term(3), Index(0x50)}).ok());
  const StatusOr<DataDir> dir = OpenDataDir(files_, options_);
  ASSERT_TRUE(dir.ok()) << dir.status();
  EXPECT_EQ(dir->store, installed);
  EXPECT_EQ(dir->installed, (raft::EntryId{Term(3), Index(0x50)}));
  EXPECT_TRUE(dir->has_store);
  EXPECT_EQ(*files_.List(member), (std::vector<std::string>{"spool", "store-0000000000000050-1",
                                                            "store.current", "store.lock"}));
  EXPECT_TRUE(files_.List(dir->spool)->empty());
}

TEST_F(DataDirTest, DamagedCurrentStoreFileIsAFaultAndNothingIsDeleted) {
  const std::string member = options_.data_dir + "/member";
  Touch(member + "/store/CURRENT");
  for (const char* content : {"", "store-1", "store-1 5", "store-1 5 3", "../store-1 5 3\n",
                              "store-1 x 3\n", "store-1 5 3\nmore"}) {
    ASSERT_TRUE(WriteFileAtomically(files_, member + "/store.current", content).ok());
    EXPECT_TRUE(
        Message(OpenDataDir(files_, options_).value().fault).ends_with("does not name a store"))
        << content;
    EXPECT_TRUE(files_.Exists(member + "/store/CURRENT"));
  }
}

TEST_F(DataDirTest, MissingCurrentStoreFileDeletesNoStore) {
  const std::string member = options_.data_dir + "/member";
  Touch(member + "/store-0000000000000050-1/CURRENT");
  ASSERT_TRUE(WriteMemberId(files_, member, {MemberId(1), ClusterId(2), 3}).ok());
  EXPECT_TRUE(Message(OpenDataDir(files_, options_).value().fault).ends_with("is missing"));
  EXPECT_TRUE(files_.Exists(member + "/store-0000000000000050-1/CURRENT"));
  Touch(member + "/store-0000000000000050-1" + kMemberIdFile);
  EXPECT_NE(StoreRepairAdvice(files_, OpenDataDir(files_, options_).value())
                .find("write the line \"store-0000000000000050-1 0 0\" to"),
            std::string::npos);
}

TEST_F(DataDirTest, DamagedFaultyStoreMarkerDeletesNothing) {
  const std::string member = options_.data_dir + "/member";
  Touch(member + "/wal/0.wal");
  for (const std::string& content : {std::string(20, '\0'), std::string("wal x")}) {
    ASSERT_TRUE(WriteFileAtomically(files_, member + "/store.faulty", content).ok());
    ASSERT_TRUE(MarkStoreFaulty(files_, member, member + "/store", {.detail = "rotten"}).ok());
    EXPECT_TRUE(files_.Exists(member + "/wal/0.wal"));
  }
}

TEST_F(DataDirTest, OnlyAFaultyStoreIsShrunkAndOnlyAsFarAsRequested) {
  constexpr uint64_t kMoreThanAnyDisk = uint64_t{1} << 60;
  const std::string member = options_.data_dir + "/member";
  const std::string store = member + "/store";
  const std::string records = store + "/0000000000000000.z.rec";
  Touch(records);
  Touch(store + "/000007.sst");
  const auto left = [&](const std::string& spared, uint64_t bytes) {
    EXPECT_TRUE(ShrinkFaultyStore(files_, member, spared, {.free_bytes = bytes}).ok());
    return ReadWholeFile(files_, records, 10).value();
  };
  EXPECT_EQ(left("", kMoreThanAnyDisk), "x") << "the store is not marked as faulty";
  ASSERT_TRUE(MarkStoreFaulty(files_, member, store, {.detail = "rotten"}).ok());
  EXPECT_EQ(left("", 0), "x") << "there is enough free space";
  EXPECT_EQ(left(store, kMoreThanAnyDisk), "x") << "entries are still applied to it";
  const std::string newer = store + "/0000000000000001.z.rec";
  Touch(newer);
  EXPECT_EQ(ShrinkFaultyStore(files_, member, "", {.kept_bytes_max = 1}).value(), 1u);
  EXPECT_EQ(left("", 0), "") << "the oldest segment is truncated first";
  EXPECT_EQ(ShrinkFaultyStore(files_, member, "", {.free_bytes = kMoreThanAnyDisk}).value(), 0u);
  EXPECT_EQ(ReadWholeFile(files_, newer, 10).value(), "");
  EXPECT_EQ(ReadWholeFile(files_, store + "/000007.sst", 10).value(), "x");
  ASSERT_TRUE(files_.RemoveTree(store).ok());
  EXPECT_TRUE(ShrinkFaultyStore(files_, member, "", {.kept_bytes_max = 0}).ok())
      << "the store no longer exists";
}

TEST_F(DataDirTest, OnlyAStoreThatIsNotCurrentIsRemoved) {
  const std::string member = options_.data_dir + "/member";
  const std::string first = member + "/store", second = member + "/store-0000000000000050-1";
  Touch(first + "/0000000000000000.z.rec");
  Touch(second + "/0000000000000000.z.rec");
  EXPECT_TRUE(absl::IsFailedPrecondition(RemoveStore(files_, first)));
  EXPECT_TRUE(files_.Exists(first + "/0000000000000000.z.rec"));
  ASSERT_EQ(SetCurrentStore(files_, member, second, {Term(3), Index(0x50)}), Status());
  EXPECT_TRUE(absl::IsFailedPrecondition(RemoveStore(files_, second)));
  EXPECT_TRUE(files_.Exists(second + "/0000000000000000.z.rec"));
  EXPECT_EQ(RemoveStore(files_, first), Status());
  EXPECT_FALSE(files_.Exists(first));
  EXPECT_DEATH(RemoveStore(files_, member + "/wal").IgnoreError(), "is not a store");
}

TEST_F(DataDirTest, OldStoresAreRemovedOnlyUnderTheLockAndBesideTheCurrentStore) {
  const std::string member = options_.data_dir + "/member";
  const std::string other = member + "/store-0000000000000050-1";
  Touch(member + "/store/CURRENT");
  Touch(other + kMemberIdFile);
  const DataDir unlocked = SurveyDataDir(files_, options_).value();
  EXPECT_DEATH(ConfirmDataDir(files_, unlocked, {}).IgnoreError(), "dir.lock");
  const DataDir dir = OpenDataDir(files_, options_).value();
  ASSERT_TRUE(files_.RemoveTree(dir.store).ok());
  EXPECT_TRUE(absl::IsFailedPrecondition(ConfirmDataDir(files_, dir, {})));
  EXPECT_TRUE(files_.Exists(other));
}

TEST_F(DataDirTest, AMissingOrFaultyStoreDoesNotBecomeCurrent) {
  const std::string member = options_.data_dir + "/member";
  const std::string store = member + "/store-0000000000000050-1";
  Touch(member + "/store/CURRENT");
  EXPECT_TRUE(Message(SetCurrentStore(files_, member, store, {})).ends_with("missing"));
  Touch(store + "/CURRENT");
  ASSERT_EQ(MarkStoreFaulty(files_, member, store, {.detail = "rotten"}), Status());
  EXPECT_TRUE(Message(SetCurrentStore(files_, member, store, {})).ends_with("marked as faulty"));
  EXPECT_EQ(OpenDataDir(files_, options_).value().store, member + "/store");
}

TEST_F(DataDirTest, ANewStoreDoesNotGetTheNameOfAMissingCurrentStore) {
  const std::string member = options_.data_dir + "/member";
  const std::string store = member + "/store-0000000000000050-1";
  Touch(store + "/CURRENT");
  ASSERT_EQ(SetCurrentStore(files_, member, store, {Term(3), Index(0x50)}), Status());
  ASSERT_TRUE(files_.RemoveTree(store).ok());
  EXPECT_EQ(NewStoreDir(files_, member, Index(0x50)).value(), member + "/store-0000000000000050-2");
}

TEST_F(DataDirTest, TheMarkerOfADivergedStoreIsNeitherOverwrittenNorRemoved) {
  const std::string member = options_.data_dir + "/member";
  Touch(member + "/store/CURRENT");
  ASSERT_EQ(MarkStoreFaulty(files_, member, member + "/store",
                            {StoreFault::Kind::kDiverged, "another state"}),
            Status());
  EXPECT_EQ(MarkStoreFaulty(files_, member, member + "/store", {.detail = "rotten"}), Status());
  EXPECT_TRUE(absl::IsFailedPrecondition(UnmarkStoreFaulty(files_, member)));
  EXPECT_EQ(Message(OpenDataDir(files_, options_).value().fault), "another state");
}

TEST(FaultyStoreTest, AnUnreadableMarkerIsNeitherOverwrittenNorRemoved) {
  sim::Disk disk;
  const std::string member = "/data/member";
  ASSERT_EQ(disk.MakeDirs(member + "/store"), Status());
  const StoreFault diverged{StoreFault::Kind::kDiverged, "another state"};
  ASSERT_EQ(MarkStoreFaulty(disk, member, member + "/store", diverged), Status());

  disk.FailReadsWhile([](const std::string& path) { return path.ends_with("/store.faulty"); });
  EXPECT_FALSE(MarkStoreFaulty(disk, member, member + "/store", {.detail = "rotten"}).ok());
  EXPECT_FALSE(UnmarkStoreFaulty(disk, member).ok());
  EXPECT_FALSE(SetCurrentStore(disk, member, member + "/store", {Term(1), Index(1)}).ok());

  disk.FailReadsWhile(nullptr);
  EXPECT_EQ(ReadWholeFile(disk, member + "/store.faulty", 100).value(), "store another state");
}

TEST_F(DataDirTest, RebuildingAnIntactWalAborts) {
  LogSalvage plan;
  plan.member_dir = plan.wal_dir = root_;
  EXPECT_DEATH(RebuildLog(files_, options_, plan).IgnoreError(), "an intact WAL");
}

TEST_F(DataDirTest, NewerFormatIsRejected) {
  const std::string path = options_.data_dir + "/member/member.id";
  Touch(path);
  ASSERT_TRUE(WriteFileAtomically(files_, path, "format 6 and what else it holds").ok());
  EXPECT_NE(OpenError().find("says format 6"), std::string::npos) << OpenError();
}

TEST_F(DataDirTest, OlderFormatIsRejectedInEitherCopy) {
  const std::string member = options_.data_dir + "/member";
  const LogIdentity identity{MemberId(1), ClusterId(2), 3};
  const std::string line = LineWithChecksum("format 3 " + identity.ToString());
  Touch(member + "/wal/0.wal");
  Touch(member + "/store/CURRENT");
  ASSERT_TRUE(WriteFileAtomically(files_, member + kMemberIdFile, line).ok());
  ASSERT_TRUE(WriteFileAtomically(files_, member + "/store" + kMemberIdFile, line).ok());
  const std::vector<std::string> before = files_.List(member).value();
  EXPECT_NE(OpenError().find("member/member.id says format 3"), std::string::npos) << OpenError();
  EXPECT_EQ(files_.List(member).value(), before);
  ASSERT_TRUE(WriteMemberId(files_, member, identity).ok());
  EXPECT_NE(OpenError().find("store/member.id says format 3"), std::string::npos) << OpenError();
  ASSERT_TRUE(WriteMemberId(files_, member + "/store", identity).ok());
  EXPECT_EQ(OpenDataDir(files_, options_).value().identity, identity);
}

TEST_F(DataDirTest, FlippedBitIsNotMistakenForANewerFormat) {
  const std::string member = options_.data_dir + "/member";
  Touch(member + kMemberIdFile);
  const LogIdentity identity{MemberId(1), ClusterId(2), 3};
  std::string text = LineWithChecksum("format 4 " + identity.ToString());
  text[text.find(' ') + 1] |= 2;
  ASSERT_TRUE(WriteFileAtomically(files_, member + kMemberIdFile, text).ok());
  EXPECT_EQ(ReadMemberId(files_, member).value(), std::nullopt) << text;
}

TEST_F(DataDirTest, KeepsStoreCopiesMadeByAnOperator) {
  const std::string member = options_.data_dir + "/member";
  const char* const copies[] = {"/store-2026-12-25/CURRENT", "/store-bad/CURRENT", "/store-1-1/x"};
  for (const char* file : {"/wal/0.wal", "/store/CURRENT", copies[0], copies[1], copies[2]}) {
    Touch(member + file);
  }
  ASSERT_TRUE(ConfirmDataDir(files_, OpenDataDir(files_, options_).value(), {}).ok());
  for (const char* file : copies) {
    EXPECT_TRUE(files_.Exists(member + file)) << file;
  }
}

TEST(PredatesInstallTest, OnlyALogThatHasNotCommittedTheSnapshotMayBeDropped) {
  const raft::EntryId installed{Term(3), Index(50)};
  DataDir dir;
  EXPECT_FALSE(PredatesInstall(dir, installed, Index(40), Index(40)));
  dir.installed = installed;
  EXPECT_TRUE(PredatesInstall(dir, installed, Index(40), Index(40))) << "a follower that lagged";
  EXPECT_TRUE(PredatesInstall(dir, installed, Index(50), Index(40))) << "a deposed leader's tail";
  EXPECT_FALSE(PredatesInstall(dir, installed, Index(60), Index(40)));
  EXPECT_FALSE(PredatesInstall(dir, installed, Index(50), Index(50)));
}

TEST_F(DataDirTest, LoosePermissionsAndUnknownFilesAreNotErrors) {
  ASSERT_TRUE(files_.MakeDirs(options_.data_dir + "/lost+found").ok());
  ASSERT_EQ(::chmod(options_.data_dir.c_str(), 0755), 0);
  EXPECT_TRUE(OpenDataDir(files_, options_).ok());
}

TEST_F(DataDirTest, ErrorNamesAFileThatBlocksTheDirectory) {
  Touch(root_ + "/data");
  EXPECT_NE(OpenError().find(root_ + "/data"), std::string::npos) << OpenError();
}

TEST_F(DataDirTest, TheKindOfAFaultDoesNotDependOnItsDetail) {
  using enum StoreFault::Kind;
  const std::string member = options_.data_dir + "/member";
  Touch(member + "/store/CURRENT");
  const std::pair<StoreFault, std::string> cases[] = {
      {{kDamaged, "rotten"}, "store rotten"},
      {{kDamaged, "another disk/member is rotten"}, "store store: another disk/member is rotten"},
      {{kDiverged, "another history"}, "store another history"},
      {{kDiverged, "outvoted"}, "store another state: outvoted"}};
  for (const auto& [fault, marker] : cases) {
    ASSERT_EQ(MarkStoreFaulty(files_, member, member + "/store", fault), Status());
    EXPECT_EQ(ReadWholeFile(files_, member + "/store.faulty", 100).value(), marker);
    EXPECT_EQ(OpenDataDir(files_, options_).value().fault_may_have_passed, fault.kind == kDamaged);
    EXPECT_EQ(OpenDataDir(files_, options_).value().fault_kind, fault.kind);
    ASSERT_EQ(files_.Remove(member + "/store.faulty"), Status());
  }
}

}  // namespace
}  // namespace mainstay::member
