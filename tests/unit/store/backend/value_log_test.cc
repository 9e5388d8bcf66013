// Tests the durability of the value log. Once a backend entry has been flushed, the value log
// record that it points to must survive power losses and disk errors. A damaged record must never
// be returned. The tests run random appends, deletions and garbage collections on the simulated
// disk, and compare the value log with a map.
#include "store/backend/value_log.h"

#include <gtest/gtest.h>

#include <map>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "tests/sim/disk.h"
#include "tests/support/block_counts.h"

namespace mainstay::backend {
namespace {

// A value log on a simulated disk, together with a model of the records that it must contain.
class ModeledLog {
 public:
  explicit ModeledLog(uint64_t seed) : random(seed) {
    EXPECT_TRUE(disk.MakeDirs("/store").ok());
    EXPECT_EQ(Open(), absl::OkStatus());
  }
  // Reopens the log at the last flushed state, as after a crash, and verifies all records.
  Status Open(uint64_t store_id = 7) {
    model = durable;
    log.emplace(ValueLogDir{disk, "/store", store_id, /*large_record_bytes=*/128}, 2000);
    MS_RETURN_IF_ERROR(log->Open(model.end, model.index));
    MS_RETURN_IF_ERROR(ReadAll());
    return log->RemoveCoveredSegments();
  }
  void Append(size_t bytes) {
    std::string& record = model.records[model.end];
    // Two records in three start with text, so that all kinds of blocks are written.
    const size_t text_bytes = random.Below(3) == 0 ? 0 : bytes - bytes / 8;
    for (int field = 0; record.size() + 16 < text_bytes; ++field) {
      record += "field" + std::to_string(field);
    }
    while (record.size() < bytes) {
      record.push_back(static_cast<char>(random.Next64()));
    }
    const NewRecord added{model.end, Crc32c(record), Buffer::Copy(record)};
    log->Append({&added, 1});
    model.end = added.ref().end();
  }
  Status Flush() {
    MS_RETURN_IF_ERROR(log->Sync());
    model.index = model.index.Next();
    durable = model;
    return absl::OkStatus();
  }
  Status CollectGarbage(bool everything) {
    log->Seal();
    MS_RETURN_IF_ERROR(Flush());
    WriteBatch batch;
    for (const auto& [address, record] : model.records) {
      std::string entry = "r";
      AppendBE64(&entry, address);
      batch.Put(entry, entry + record);
    }
    const auto entries = NewMemoryBackend();
    MS_RETURN_IF_ERROR(entries->Write(batch, {}));
    const auto decode = [](std::string_view entry) {
      return std::optional(
          RecordRef{LoadBE64(entry.data() + 1), static_cast<uint32_t>(entry.size() - 9)});
    };
    return log->CollectGarbage({"r", "s", decode, everything},
                               *entries->NewIterator(nullptr, "r", "s"), model.end, model.index,
                               {});
  }
  Status Step() {
    for (uint64_t n = random.Below(8); n > 0; --n) {
      Append(random.Below(random.Below(10) == 0 ? 4000 : 400));
    }
    std::erase_if(model.records, [&](const auto&) { return random.Below(12) == 0; });
    const uint64_t what = random.Below(6);
    return what < 2    ? CollectGarbage(what == 0)
           : what == 2 ? Flush()
           : what == 3 ? log->WriteOut()
                       : Status();
  }
  Status ReadAll() const {
    std::vector<RecordRef> refs;
    for (const auto& [address, record] : model.records) {
      refs.push_back({address, static_cast<uint32_t>(record.size()), Crc32c(record), UINT32_MAX});
    }
    size_t visited = 0;
    MS_RETURN_IF_ERROR(log->Read(nullptr, refs, [&](size_t i, std::string_view record) {
      EXPECT_EQ(i, visited++);
      EXPECT_EQ(record, model.records.at(refs[i].address));
    }));
    EXPECT_EQ(visited, refs.size());
    return absl::OkStatus();
  }

  struct Model {
    std::map<uint64_t, std::string> records;
    uint64_t end = 0;
    Index index;
  };
  Model model, durable;
  SeededRandom random;
  sim::Disk disk;
  std::optional<ValueLog> log;
};

TEST(ValueLogTest, SurvivesPowerCutsAndFailedCalls) {
  uint64_t delta_blocks = 0;
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    SCOPED_TRACE(seed);
    ModeledLog m(seed);
    for (int cut = 0; cut < 10; ++cut) {
      m.disk.PowerOffAt(m.disk.steps() + 1 + m.random.Below(80));
      if (m.Open().ok()) {
        m.disk.FailAt(m.disk.steps() + 1 + m.random.Below(200), ResourceExhausted("full"));
        for (int i = 0; i < 40 && m.disk.powered(); ++i) {
          ASSERT_EQ(m.ReadAll(), absl::OkStatus());
          const uint64_t refusals = m.disk.refusals();
          const Status stepped = m.Step();
          ASSERT_TRUE(!stepped.ok() || m.disk.refusals() == refusals) << "an error was swallowed";
          ASSERT_FALSE(absl::IsDataLoss(stepped) && m.disk.powered()) << stepped;
        }
      }
      m.disk.PowerOff();
      m.disk.PowerOn(static_cast<sim::Survival>(m.random.Below(5)), m.random);
    }
    m.disk.PowerOffAt(0);
    Status opened = m.Open();
    while (absl::IsResourceExhausted(opened)) {
      opened = m.Open();
    }
    ASSERT_EQ(opened, absl::OkStatus());
    ASSERT_EQ(m.ReadAll(), absl::OkStatus());
    for (const std::string& path : m.disk.FilesBelow("/store")) {
      delta_blocks += CountBlocks(m.disk.Content(path)).delta;
    }
  }
  EXPECT_GT(delta_blocks, 100U);
}

TEST(ValueLogTest, AnUncompressedSegmentIsRefusedAndLeftUntouched) {
  for (const std::string name : {"0000000000000000.rec", "0000000000000000-0000000000000007.rec"}) {
    SCOPED_TRACE(name);
    ModeledLog m(1);
    m.disk.SetContent("/store/" + name, "records");
    m.durable = {{}, 7, Index(1)};
    const Status refused = m.Open();
    EXPECT_TRUE(absl::IsFailedPrecondition(refused)) << refused;
    EXPECT_EQ(m.disk.Content("/store/" + name), "records");
  }
}

TEST(ValueLogTest, ATruncationAtStartupIsDurableEvenIfThatStartupWasKilled) {
  ModeledLog m(1);
  m.Append(10);
  ASSERT_EQ(m.Flush(), absl::OkStatus());
  m.Append(10);
  ASSERT_EQ(m.log->Sync(), absl::OkStatus());  // No flushed entry refers to the second record.
  m.disk.PowerOffAt(m.disk.steps() + 2);       // Open() truncates the segment and then syncs it.
  ASSERT_FALSE(m.Open().ok());
  m.disk.PowerOn(sim::Survival::kUnsynced, m.random);
  ASSERT_EQ(m.Open(), absl::OkStatus());
  m.log->Seal();
  m.Append(10);
  ASSERT_EQ(m.Flush(), absl::OkStatus());
  m.disk.PowerOff();
  m.disk.PowerOn(sim::Survival::kNothing, m.random);
  EXPECT_EQ(m.Open(), absl::OkStatus());
}

TEST(ValueLogTest, ARemovalAtStartupIsDurableEvenIfThatStartupWasKilled) {
  ModeledLog m(1);
  m.Append(10);
  ASSERT_EQ(m.Flush(), absl::OkStatus());
  m.log->Seal();
  m.Append(10);
  ASSERT_EQ(m.log->Sync(), absl::OkStatus());  // No flushed entry refers to the second segment.
  m.disk.PowerOffWhen(
      [](const sim::DiskStep& step) { return step.kind == sim::DiskStep::Kind::kSyncDir; });
  ASSERT_FALSE(m.Open().ok());
  m.disk.PowerOffWhen([](const sim::DiskStep&) { return false; });
  m.disk.PowerOn(sim::Survival::kUnsynced, m.random);
  ASSERT_EQ(m.Open(), absl::OkStatus());
  m.Append(10);  // The first segment grows past the start of the removed one.
  ASSERT_EQ(m.Flush(), absl::OkStatus());
  m.disk.PowerOff();
  m.disk.PowerOn(sim::Survival::kNothing, m.random);
  EXPECT_EQ(m.Open(), absl::OkStatus());
}

TEST(ValueLogTest, DamageIsDetectedAndTheErrorNamesTheFile) {
  for (uint64_t seed = 1; seed <= 600; ++seed) {
    SCOPED_TRACE(seed);
    ModeledLog m(seed);
    for (int i = 0; i < 20; ++i) {
      ASSERT_EQ(m.Step(), absl::OkStatus());
    }
    ASSERT_EQ(m.Flush(), absl::OkStatus());
    const std::vector<std::string> files = m.disk.FilesBelow("/store");
    const std::string path = files[m.random.Below(files.size())];
    m.disk.Damage(path, static_cast<sim::DamageKind>(seed % sim::kDamageKindCount), m.random);
    // Open() reads all live records and compares them with the model. It must fail with an error
    // that names the damaged file, unless the damage hit only data that is no longer needed.
    const Status found = m.Open();
    EXPECT_TRUE(found.ok() || Message(found).find("/store") != std::string::npos) << found;
  }
}

TEST(ValueLogTest, SegmentsOfAnotherStoreOrALaterStateAreRejected) {
  ModeledLog m(1);
  m.Append(10);
  ASSERT_TRUE(m.Flush().ok());
  EXPECT_TRUE(absl::IsDataLoss(m.Open(8)));
  ASSERT_TRUE(m.Open().ok());
  const ModeledLog::Model earlier = m.durable;
  m.model.records.clear();
  ASSERT_TRUE(m.CollectGarbage(true).ok());
  m.durable = earlier;
  EXPECT_TRUE(absl::IsDataLoss(m.Open()));
}

TEST(ValueLogTest, CompactedSegmentOfADivergedCopyIsRejectedAndNothingIsDeleted) {
  ModeledLog own(1), copy(2);
  for (ModeledLog* m : {&own, &copy}) {
    m->Append(10);
    m->Append(10);
    m->model.records.erase(0);
  }
  ASSERT_TRUE(own.Flush().ok() && copy.CollectGarbage(true).ok());
  const std::string compacted = copy.disk.FilesBelow("/store").front();
  own.disk.SetContent(compacted, copy.disk.Content(compacted));
  EXPECT_TRUE(absl::IsDataLoss(own.Open()));
  ASSERT_TRUE(own.disk.Remove(compacted).ok());
  EXPECT_EQ(own.Open(), absl::OkStatus());
}

TEST(ValueLogDeathTest, GarbageCollectionAbortsBeforeItDropsALiveRecord) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  ModeledLog m(1);
  m.Append(10);
  m.log->Seal();
  ASSERT_EQ(m.Flush(), absl::OkStatus());
  WriteBatch batch;
  batch.Put("r", "");
  const auto entries = NewMemoryBackend();
  ASSERT_EQ(entries->Write(batch, {}), absl::OkStatus());
  // Imitate a bug in the counting: the first scan overlooks the only record.
  const auto decode = [](std::string_view) {
    static int calls = 0;
    return std::optional(RecordRef{++calls == 1 ? 1000U : 0U, 10});
  };
  EXPECT_DEATH(m.log
                   ->CollectGarbage({"r", "s", decode}, *entries->NewIterator(nullptr, "r", "s"),
                                    m.model.end, m.model.index, {})
                   .IgnoreError(),
               "would drop the live record at 0");
}

TEST(ValueLogTest, GarbageCollectionBoundsSpaceAndSegmentCount) {
  ModeledLog m(1);
  m.Append(1);
  m.Append(600'000);  // This record is larger than the garbage collector's copy buffer.
  m.model.records.erase(0);
  ASSERT_EQ(m.CollectGarbage(true), absl::OkStatus());
  for (int i = 0; i < 1000; ++i) {
    m.Append(20);
    const uint64_t garbage = m.model.end;
    m.Append(3000);
    m.model.records.erase(garbage);
    if (i % 10 == 0) {
      ASSERT_EQ(m.CollectGarbage(false), absl::OkStatus());
    }
  }
  EXPECT_LT(m.log->bytes(), 700'000U);
  EXPECT_LT(m.disk.FilesBelow("/store").size(), 12U);
  EXPECT_EQ(m.ReadAll(), absl::OkStatus());
}

}  // namespace
}  // namespace mainstay::backend
