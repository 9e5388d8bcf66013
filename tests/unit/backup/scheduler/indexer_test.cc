// Tests how the history index and the compactions of a member affect each other.
#include "backup/scheduler/indexer.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "gtest/gtest.h"

#include "backup/format/index_tables.h"
#include "backup/scheduler/server_source.h"
#include "tests/support/bucket.h"
#include "tests/unit/member/harness.h"

namespace mainstay::backup {
namespace {

// Runs a task only when a thread would, and not before `stalled_until`. ManualExecutor alone runs
// it in every round.
class SleepingTask : public Task, public TaskHandle {
 public:
  SleepingTask(Executor& executor,
               const Clock& clock,
               const MonoTime& stalled_until,
               std::string name,
               Task& task)
      : clock_(clock),
        stalled_until_(stalled_until),
        task_(task),
        handle_(executor.Start(std::move(name), *this)) {}
  void Wake() override { is_woken_ = true; }
  bool RunOnce() override {
    if (clock_.Now() < NextWake()) {
      return false;
    }
    is_woken_ = false;
    task_.RunOnce();
    return true;
  }
  MonoTime NextWake() const override {
    return std::max(stalled_until_, is_woken_ ? clock_.Now() : task_.NextWake());
  }

 private:
  const Clock& clock_;
  const MonoTime& stalled_until_;
  Task& task_;
  bool is_woken_ = true;
  const std::unique_ptr<TaskHandle> handle_;
};

class IndexerTest : public member::MemberTest {
 protected:
  void SetUp() override {
    MemberTest::SetUp();
    options_.held_view_bytes_max = 8 << 10;
    options_.reader_growth_bytes_max = 64 << 10;
    Start();
    Put("key", "first");
    env_.start_task = [this](std::string name, Task& task) {
      return std::make_unique<SleepingTask>(executor_, clock_, stalled_until_, std::move(name),
                                            task);
    };
    env_.open_target = [this](const std::string&, const std::string&, const WorkControl&) {
      return bucket_.Connect();
    };
    source_ = NewServerSource(*server_, {});
    indexer_.emplace(env_, *source_, settings_, Retention(), codec_, metrics_);
    indexer_->Follow(dir_, 1);
    Run();
  }
  void TearDown() override {
    indexer_.reset();
    MemberTest::TearDown();
  }

  // Writes, and then compacts all history. Returns the number of that call.
  uint64_t WriteAndCompact(bool physical) {
    Put("key", "next");
    const uint64_t call =
        Propose(member::RequestKind::kCompaction, CompactBytes(Revision(), physical));
    Run();
    return call;
  }

  // Lets the indexer write what it has, and returns the tables.
  IndexChain WaitForIndex() {
    Pass(2 * settings_.log_every);
    const std::unique_ptr<objstore::Target> target = bucket_.Connect();
    Archive archive(*target, codec_, dir_);
    return IndexChain(ListIndexTables(archive).value());
  }

  void ExpectIndexedAfter(int64_t first) {
    const IndexChain chain = WaitForIndex();
    for (int64_t revision = first + 1; revision <= Revision(); ++revision) {
      ASSERT_NE(chain.DeltaOf(revision), nullptr) << revision;
    }
  }

  MonoTime stalled_until_{0};
  Environment env_ = SystemEnvironment(clock_);
  testing::Bucket bucket_;
  const LineageDir dir_{ClusterId(1)};
  const Settings settings_;
  const FrameCodec codec_ = FrameCodec::Load("").value();
  MetricRegistry registry_;
  const BackupMetrics metrics_{registry_, clock_};
  std::unique_ptr<MemberSource> source_;
  std::optional<Indexer> indexer_;
};

TEST_F(IndexerTest, ACompactionDoesNotWaitForTheNextCheck) {
  const int64_t first = Revision();
  for (int i = 0; i < 3; ++i) {
    const uint64_t call = WriteAndCompact(/*physical=*/true);
    Pass(kCutCheckPeriod / 5);
    EXPECT_EQ(Take(call).error, Error::kOk);
  }
  ExpectIndexedAfter(first);
}

TEST_F(IndexerTest, ABurstOfCompactionsLeavesNoGap) {
  const int64_t first = Revision();
  for (int i = 0; i < 300; ++i) {
    ASSERT_EQ(Take(WriteAndCompact(/*physical=*/false)).error, Error::kOk);
    Pass(std::chrono::milliseconds(5));  // Some compactions finish before the index is written.
  }
  ExpectIndexedAfter(first);
}

TEST_F(IndexerTest, KeepsNoMoreMemoryAliveThanAWaitingReader) {
  const int64_t first = Revision();
  for (int i = 0; i < 200; ++i) {
    Put(std::to_string(i), "value");
    ASSERT_LE(server_->store().reader_costs().retained_bytes, options_.held_view_bytes_max);
  }
  EXPECT_EQ(Compact(Revision(), /*physical=*/true).error, Error::kOk);
  ExpectIndexedAfter(first);
}

TEST_F(IndexerTest, ACanceledViewLeavesAGapAndTheIndexContinues) {
  const int64_t first = Revision();
  stalled_until_ = clock_.Now() + std::chrono::seconds(3);
  Put("key", "lost");
  const uint64_t call = WriteAndCompact(/*physical=*/true);
  const int64_t compacted = Revision();
  Pass(std::chrono::seconds(1));
  ASSERT_FALSE(sink_.replies.contains(call));

  Put("large", std::string(2 * options_.reader_growth_bytes_max, 'x'));
  Pass(std::chrono::seconds(1));
  EXPECT_EQ(Take(call).error, Error::kOk);

  const IndexChain chain = WaitForIndex();
  EXPECT_FALSE(chain.TablesOf(first).empty());
  EXPECT_EQ(chain.DeltaOf(first + 1), nullptr);
  EXPECT_TRUE(chain.TablesOf(first + 1).empty());
  EXPECT_FALSE(chain.TablesOf(compacted).empty());
  EXPECT_FALSE(chain.TablesOf(Revision()).empty());
}

TEST_F(IndexerTest, TheMemberCompactsAfterTheIndexerHasEnded) {
  indexer_.reset();
  Put("key", "next");
  EXPECT_EQ(Compact(Revision(), /*physical=*/true).error, Error::kOk);
}

}  // namespace
}  // namespace mainstay::backup
