// Goal: records that durable rows name are there after any power cut or failed call, and damage is
// never taken for a record.
// Method: random appends, removals and packing on the simulated disk, beside a map.
#include "store/backend/value_log.h"

#include <gtest/gtest.h>

#include <map>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "tests/sim/disk.h"

namespace mainstay::backend {
namespace {

class ModelledLog {
 public:
  explicit ModelledLog(uint64_t seed) : random(seed) {
    EXPECT_TRUE(disk.MakeDirs("/store").ok());
    EXPECT_EQ(Open(), absl::OkStatus());
  }
  // What was not durable is forgotten.
  Status Open(uint64_t store_id = 7) {
    rows = durable;
    log.emplace(ValueLogDir{disk, "/store", store_id}, 2000);
    MS_RETURN_IF_ERROR(log->Open(rows.end, rows.index));
    MS_RETURN_IF_ERROR(ReadAll());
    return log->RemoveCoveredSegments();
  }
  void Append(size_t bytes) {
    std::string& record = rows.records[rows.end];
    while (record.size() < bytes) {
      record.push_back(static_cast<char>(random.Next64()));
    }
    const NewRecord added{rows.end, Crc32c(record), Buffer::Copy(record)};
    log->Append({&added, 1});
    rows.end = added.ref().end();
  }
  Status Flush() {
    MS_RETURN_IF_ERROR(log->Sync());
    rows.index = rows.index.Next();
    durable = rows;
    return absl::OkStatus();
  }
  Status CollectGarbage(bool everything) {
    log->Seal();
    MS_RETURN_IF_ERROR(Flush());
    WriteBatch batch;
    for (const auto& [address, record] : rows.records) {
      std::string row = "r";
      AppendBE64(&row, address);
      batch.Put(row, row + record);
    }
    const auto engine = NewMemoryBackend();
    MS_RETURN_IF_ERROR(engine->Write(batch, {}));
    const auto decode = [](std::string_view row) {
      return std::optional(
          RecordRef{LoadBE64(row.data() + 1), static_cast<uint32_t>(row.size() - 9)});
    };
    return log->CollectGarbage({"r", "s", decode, everything}, *engine->NewIterator(nullptr, "r", "s"),
                        rows.end, rows.index, {});
  }
  Status Step() {
    for (uint64_t n = random.Below(8); n > 0; --n) {
      Append(random.Below(400));
    }
    std::erase_if(rows.records, [&](const auto&) { return random.Below(12) == 0; });
    const uint64_t what = random.Below(6);
    return what < 2    ? CollectGarbage(what == 0)
           : what == 2 ? Flush()
           : what == 3 ? log->WriteOut()
                       : Status();
  }
  Status ReadAll() const {
    std::vector<RecordRef> refs;
    for (const auto& [address, record] : rows.records) {
      refs.push_back({address, static_cast<uint32_t>(record.size()), Crc32c(record), UINT32_MAX});
    }
    size_t visited = 0;
    MS_RETURN_IF_ERROR(log->Read(nullptr, refs, [&](size_t i, std::string_view record) {
      EXPECT_EQ(i, visited++);
      EXPECT_EQ(record, rows.records.at(refs[i].address));
    }));
    EXPECT_EQ(visited, refs.size());
    return absl::OkStatus();
  }

  struct Rows {
    std::map<uint64_t, std::string> records;
    uint64_t end = 0;
    Index index;
  };
  Rows rows, durable;
  SeededRandom random;
  sim::Disk disk;
  std::optional<ValueLog> log;
};

TEST(RecordLogTest, SurvivesPowerCutsAndFailedCalls) {
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    SCOPED_TRACE(seed);
    ModelledLog m(seed);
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
      m.disk.PowerOn(static_cast<sim::Survival>(m.random.Below(3)), m.random);
    }
    m.disk.PowerOffAt(0);
    Status opened = m.Open();
    while (absl::IsResourceExhausted(opened)) {
      opened = m.Open();
    }
    ASSERT_EQ(opened, absl::OkStatus());
    ASSERT_EQ(m.ReadAll(), absl::OkStatus());
  }
}

TEST(RecordLogTest, DamageIsFoundAndNamed) {
  for (uint64_t seed = 1; seed <= 600; ++seed) {
    SCOPED_TRACE(seed);
    ModelledLog m(seed);
    for (int i = 0; i < 20; ++i) {
      ASSERT_EQ(m.Step(), absl::OkStatus());
    }
    ASSERT_EQ(m.Flush(), absl::OkStatus());
    const std::vector<std::string> files = m.disk.FilesBelow("/store");
    const std::string path = files[m.random.Below(files.size())];
    m.disk.Damage(path, static_cast<sim::DamageKind>(seed % sim::kDamageKindCount), m.random);
    // Open() reads all live records and compares them with the model. Damage in others is harmless.
    const Status found = m.Open();
    EXPECT_TRUE(found.ok() || Message(found).find("/store") != std::string::npos) << found;
  }
}

TEST(RecordLogTest, FilesOfAnotherStoreOrALaterStateAreRefused) {
  ModelledLog m(1);
  m.Append(10);
  ASSERT_TRUE(m.Flush().ok());
  EXPECT_TRUE(absl::IsDataLoss(m.Open(8)));
  ASSERT_TRUE(m.Open().ok());
  const ModelledLog::Rows earlier = m.durable;
  m.rows.records.clear();
  ASSERT_TRUE(m.CollectGarbage(true).ok());
  m.durable = earlier;
  EXPECT_TRUE(absl::IsDataLoss(m.Open()));
}

TEST(RecordLogTest, APackedFileOfADivergedCopyIsRefusedAndCostsNoFile) {
  ModelledLog own(1), copy(2);
  for (ModelledLog* m : {&own, &copy}) {
    m->Append(10);
    m->Append(10);
    m->rows.records.erase(0);
  }
  ASSERT_TRUE(own.Flush().ok() && copy.CollectGarbage(true).ok());
  const std::string packed = copy.disk.FilesBelow("/store").front();
  own.disk.SetContent(packed, copy.disk.Content(packed));
  EXPECT_TRUE(absl::IsDataLoss(own.Open()));
  ASSERT_TRUE(own.disk.Remove(packed).ok());
  EXPECT_EQ(own.Open(), absl::OkStatus());
}

TEST(RecordLogTest, SpaceAndFilesStayInProportion) {
  ModelledLog m(1);
  m.Append(1);
  m.Append(600'000);  // longer than what is copied at a time
  m.rows.records.erase(0);
  ASSERT_EQ(m.CollectGarbage(true), absl::OkStatus());
  for (int i = 0; i < 1000; ++i) {
    m.Append(20);
    const uint64_t dead = m.rows.end;
    m.Append(3000);
    m.rows.records.erase(dead);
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
