// SampleWal is a small WAL on its own simulated disk, for tests that damage or interrupt it.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "store/wal/wal.h"
#include "tests/support/disk_fault.h"

namespace mainstay::wal {

// A simulated disk that reports the files that are evicted from the page cache.
struct EvictionDisk : sim::Disk {
  void Evict(const std::string& path) override { on_evict(path); }
  std::function<void(const std::string&)> on_evict = [](const std::string&) {};
};

struct SampleWal {
  // With these options, a segment holds four entries. The first segment's entries begin near the
  // offsets 60, 1100, 2100 and 3150.
  static inline const LogOptions kDefaults{.segment_bytes = 4 << 10, .marks_dir = "/m"};

  static raft::Entry EntryAt(uint64_t index, char fill = 'a', size_t bytes = 1000) {
    return {Term(1), Index(index), raft::EntryType::kNormal,
            Buffer::Copy(std::string(bytes, fill))};
  }

  // Writes `count` entries from index `first` on. Their payloads consist of `fill`.
  explicit SampleWal(uint64_t count,
                     char fill = 'a',
                     uint64_t first = 1,
                     uint64_t member = 1,
                     const LogOptions& log_options = kDefaults)
      : options(log_options) {
    EXPECT_EQ(disk.MakeDirs("/m/wal"), Status());
    writer = Writer::Create(disk, "/m/wal", {MemberId(member), ClusterId(2)}, options).value();
    for (uint64_t index = first; index < first + count; ++index) {
      Save({EntryAt(index, fill)});
    }
  }
  SampleWal(uint64_t count, const LogOptions& log_options)
      : SampleWal(count, 'a', 1, 1, log_options) {}

  // Appends without writing.
  void Append(const std::vector<raft::Entry>& entries, std::optional<raft::HardState> state = {}) {
    EXPECT_EQ(writer->Append(entries, state), Status());
  }
  // Appends and syncs.
  void Save(const std::vector<raft::Entry>& entries, std::optional<raft::HardState> state = {}) {
    Append(entries, state);
    EXPECT_EQ(writer->Sync(), Status());
  }
  void SaveSnapshot(const raft::SnapshotMeta& meta) {
    EXPECT_EQ(writer->SaveSnapshot(meta), Status());
    EXPECT_EQ(writer->Sync(), Status());
  }

  std::string Path(size_t segment) {
    return "/m/wal/" + ListSegments(disk, "/m/wal").value().at(segment).name;
  }
  size_t SegmentCount() { return ListSegments(disk, "/m/wal").value().size(); }
  SyncMark Mark() { return ReadSyncMark(disk, "/m").value(); }
  // Changes bytes of a segment in place, so that open files see the change.
  void Overwrite(size_t segment, uint64_t offset, std::string_view bytes) {
    const std::unique_ptr<File> file = disk.Open(Path(segment), OpenMode::kReadWrite).value();
    EXPECT_EQ(file->WriteAt(offset, bytes), Status());
  }
  void CopySegmentFrom(SampleWal&& other, size_t segment) {
    disk.SetContent(Path(segment), other.disk.Content(other.Path(segment)));
  }
  StatusOr<Recovered> Reopen(uint64_t after = 0) {
    return Recover(disk, "/m/wal", Index(after), options);
  }
  Salvaged SalvageAfter(uint64_t after) {
    return Salvage(disk, "/m/wal", Index(after), options).value();
  }
  // Returns the error of Recover(), and checks that the call has changed no file.
  std::string RecoveryError() {
    const auto before = testing::ContentsBelow(disk, "/m");
    const Status status = Reopen().status();
    EXPECT_TRUE(testing::ContentsBelow(disk, "/m") == before);
    return status.ToString();
  }

  LogOptions options;
  EvictionDisk disk;
  std::unique_ptr<Writer> writer;
};

}  // namespace mainstay::wal
