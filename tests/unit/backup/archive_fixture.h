// BackupArchiveTest provides an encrypted archive in memory, a fake clock and a scratch directory.
#pragma once

#include <chrono>
#include <memory>
#include <string>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/format/backup_lease.h"
#include "backup/restore/replay.h"
#include "base/common/coding.h"
#include "base/common/sha256.h"
#include "base/env/file_system.h"
#include "tests/support/bolt_database.h"
#include "tests/support/bucket.h"
#include "tests/support/test_dir.h"

namespace mainstay::backup {

// Returns one encoded protobuf field.
inline std::string Field(uint32_t number, std::string_view bytes) {
  std::string out;
  AppendBytesField(&out, number, bytes);
  return out;
}

class BackupArchiveTest : public ::testing::Test, public Clock {
 protected:
  FrameCodec KeyedCodec() const {
    EXPECT_EQ(WriteFileAtomically(PosixFileSystem(), dir_ + "/key", std::string(64, 'a')),
              Status());
    return FrameCodec::Load(dir_ + "/key").value();
  }
  MonoTime Now() const override { return now_; }
  WallTime WallNow() const override { return now_; }

  Label AddBackup(uint64_t index, WallTime time) { return AddBackup({1, index, time, 1}); }
  // Entries can be replayed on the backup only if `database` has a Raft index, and this `hash`.
  Label AddBackup(const Label& label,
                  const std::string& database = snapshot::BoltDatabase({}),
                  uint32_t hash = 0) {
    const std::string name = archive_.SnapshotName(label);
    const std::string frame = codec_.Encode(name, 0, database);
    EXPECT_EQ(target_->Put(name, frame), Status());
    EXPECT_EQ(archive_.WriteManifest({.label = label,
                                      .hash = hash,
                                      .size = database.size(),
                                      .packed_size = frame.size(),
                                      .sha256 = Hex(Sha256Of(database))}),
              Status());
    return label;
  }
  // Adds a backup of an empty store at index 1 and hour 1, on which entries can be replayed.
  void AddReplayableBackup() {
    std::string one;
    AppendBE64(&one, 1);
    const std::string database = snapshot::BoltDatabase(
        {{"meta", {{"confState", R"({"voters":[1]})"}, {"consistent_index", one}, {"term", one}}}});
    ASSERT_EQ(WriteFileAtomically(PosixFileSystem(), dir_ + "/db", database), Status());
    const auto original = Replay::Open(env_, dir_ + "/db", dir_ + "/db.store").value();
    AddBackup({1, 1, std::chrono::hours(1), 1}, database,
              original->View()->HashKv(0).value()->hash);
  }
  // Advances the clock by 2 seconds, and lets `member` try once to acquire or renew the backup
  // lease. If `offered` is true, the member offers to hand the lease over. Returns true if the
  // member held the lease at the start of this round.
  bool Round(BackupLease& backup_lease, uint64_t member, bool offered = false) {
    now_ += std::chrono::seconds(2);
    EXPECT_EQ(backup_lease.Read(), Status());
    EXPECT_EQ(backup_lease.Write({MemberId(member), offered}, [](const LogPoint&) { return true; }),
              Status());
    return backup_lease.held();
  }

  MonoTime now_{0};
  const Environment env_ = SystemEnvironment(*this);
  const testing::TestDir scratch_;
  const std::string dir_ = scratch_.path();
  const FrameCodec codec_ = KeyedCodec();
  testing::Bucket bucket_;
  const std::unique_ptr<objstore::Target> target_ = bucket_.Connect();
  Archive archive_{*target_, codec_, {ClusterId(1)}};
};

}  // namespace mainstay::backup
