// Tests the POSIX file system, the thread executor, inline execution of tasks and the thread pool.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <sys/resource.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <latch>
#include <optional>
#include <thread>
#include <vector>

#include "base/env/background_task.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "base/env/this_thread.h"

namespace mainstay {
namespace {

class FileSystemTest : public testing::Test {
 protected:
  FileSystemTest() {
    std::string name = testing::TempDir() + "mainstay-env-XXXXXX";
    dir_ = mkdtemp(name.data());
  }
  ~FileSystemTest() override { std::filesystem::remove_all(dir_); }
  FileSystem& fs_ = PosixFileSystem();
  std::string dir_;
};

TEST_F(FileSystemTest, WriteReadTruncate) {
  auto file = fs_.Open(dir_ + "/a", OpenMode::kCreate);
  ASSERT_TRUE(file.ok());
  ASSERT_TRUE((*file)->WriteAt(4, "data").ok());
  ASSERT_TRUE((*file)->DataSync().ok());
  std::string out;
  ASSERT_TRUE((*file)->ReadAt(0, 100, &out).ok());
  EXPECT_EQ(out, std::string_view("\0\0\0\0data", 8));
  ASSERT_TRUE((*file)->Preallocate(100).ok());
  EXPECT_EQ((*file)->Size().value(), 100u);
  ASSERT_TRUE((*file)->Truncate(6).ok());
  EXPECT_EQ((*file)->Size().value(), 6u);
}

TEST_F(FileSystemTest, OpenModes) {
  EXPECT_TRUE(absl::IsNotFound(fs_.Open(dir_ + "/a", OpenMode::kRead).status()));
  EXPECT_TRUE(fs_.Open(dir_ + "/a", OpenMode::kCreate).ok());
  EXPECT_TRUE(absl::IsAlreadyExists(fs_.Open(dir_ + "/a", OpenMode::kCreate).status()));
  EXPECT_TRUE(fs_.Open(dir_ + "/a", OpenMode::kCreateOrOpen).ok());
}

TEST_F(FileSystemTest, AtomicWriteReplaces) {
  ASSERT_TRUE(WriteFileAtomically(fs_, dir_ + "/a", "old and long").ok());
  ASSERT_TRUE(WriteFileAtomically(fs_, dir_ + "/a", "new").ok());
  EXPECT_EQ(ReadWholeFile(fs_, dir_ + "/a", 100).value(), "new");
  EXPECT_THAT(fs_.List(dir_).value(), testing::ElementsAre("a"));
}

// A deleted file must stay readable while it is open. Mainstay frees a large deleted file by
// truncating it step by step on a background thread. That thread must leave the file alone if a
// reader still has it open.
TEST_F(FileSystemTest, RemovedFileStaysReadableWhileOpen) {
  const std::string path = dir_ + "/a";
  const std::string text(40 << 20, 'x');
  {
    auto file = fs_.Open(path, OpenMode::kCreate);
    ASSERT_TRUE((*file)->WriteAt(0, text).ok());
  }
  auto reader = fs_.Open(path, OpenMode::kRead);
  const auto descriptors = [&path] {
    int count = 0;
    for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
      std::error_code gone_meanwhile;
      count += std::filesystem::read_symlink(entry, gone_meanwhile) == path + " (deleted)";
    }
    return count;
  };
  ASSERT_TRUE(fs_.Remove(path).ok());
  EXPECT_FALSE(fs_.Exists(path));
  while (descriptors() > 1) {
  }
  std::string out;
  ASSERT_TRUE((*reader)->ReadAt(0, text.size(), &out).ok());
  EXPECT_TRUE(out == text);
  reader->reset();
  while (descriptors() > 0) {
  }
}

TEST(ThisThreadTest, ShortTimeSliceKeepsThePriority) {
  std::thread([] {
    ASSERT_EQ(setpriority(PRIO_PROCESS, 0, 19), 0);
    UseShortTimeSlice();
    EXPECT_EQ(getpriority(PRIO_PROCESS, 0), 19);
  }).join();
}

// Keeps the calling thread busy until another thread has taken its core.
void RunUntilPreempted() {
  cpu_set_t core;
  CPU_ZERO(&core);
  CPU_SET(static_cast<size_t>(sched_getcpu()), &core);
  ASSERT_EQ(sched_setaffinity(0, sizeof core, &core), 0);
  std::atomic<int> turn{0};
  const std::jthread rival([&] {  // It inherits the affinity.
    while (turn.load() != 1) {
    }
    turn.store(2);
  });
  turn.store(1);
  while (turn.load() != 2) {
  }
}

TEST(ThisThreadTest, LongWorkGivesWayOnlyToUrgentWorkOfItsOwnProcess) {
  std::thread([] {
    NoteUrgentWork();
    YieldWhenPreempted pace;
    RunUntilPreempted();
    EXPECT_FALSE(pace.EndStep());
    YieldWhenPreempted other;
    NoteUrgentWork();
    RunUntilPreempted();
    EXPECT_TRUE(pace.EndStep());
    EXPECT_TRUE(other.EndStep());
    RunUntilPreempted();
    EXPECT_FALSE(pace.EndStep());
    for (const uint64_t added : {101U, 100U}) {
      NoteUrgentWork();
      NoteBacklog(added, 800);
      RunUntilPreempted();
      EXPECT_EQ(pace.EndStep(), added == 100);
    }
  }).join();
}

TEST_F(FileSystemTest, RemoveTreeAbortsUnlessThePathEndsInAName) {
  ASSERT_TRUE(fs_.MakeDirs(dir_ + "/a/b").ok());
  for (const std::string& path : {std::string(), dir_ + "/a/", dir_ + "/a/.", dir_ + "/a/b/.."}) {
    EXPECT_DEATH(fs_.RemoveTree(path).IgnoreError(), "cannot remove") << path;
  }
}

TEST_F(FileSystemTest, LockIsExclusive) {
  auto first = fs_.Lock(dir_ + "/lock");
  ASSERT_TRUE(first.ok());
  EXPECT_TRUE(absl::IsUnavailable(fs_.Lock(dir_ + "/lock").status()));
  *first = nullptr;
  EXPECT_TRUE(fs_.Lock(dir_ + "/lock").ok());
}

class CountingTask : public Task {
 public:
  bool RunOnce() override {
    const int wanted = wanted_.load();
    if (done_.load() == wanted) {
      return false;
    }
    done_.store(wanted);
    done_.notify_all();
    return true;
  }
  std::atomic<int> wanted_{0};
  std::atomic<int> done_{0};
};

TEST(ThreadExecutorTest, NoWakeIsLost) {
  CountingTask task;
  auto executor = NewThreadExecutor(SystemClock());
  auto handle = executor->Start("counting", task);
  for (int i = 1; i <= 20000; ++i) {
    task.wanted_.store(i);
    handle->Wake();
    for (int seen = task.done_.load(); seen < i; seen = task.done_.load()) {
      task.done_.wait(seen);
    }
  }
}

// A task that records which thread last ran it, and checks that two threads never run it at once.
class ThreadRecordingTask : public Task {
 public:
  explicit ThreadRecordingTask(bool is_short) : is_short_(is_short) {}
  bool RunOnce() override {
    EXPECT_EQ(inside_.exchange(true), false);
    const int requested = requested_.load();
    const bool any = requested != done_.load();
    if (any) {
      thread_.store(std::this_thread::get_id());
      done_.store(requested);
      done_.notify_all();
    }
    inside_.store(false);
    return any;
  }
  bool MayRunInline() const override { return is_short_; }
  void Request(TaskHandle& handle) {
    ++requested_;
    handle.Wake();
  }
  void Await(int count) {
    for (int seen = done_.load(); seen < count; seen = done_.load()) {
      done_.wait(seen);
    }
  }
  bool ran_here() const { return thread_.load() == std::this_thread::get_id(); }

 private:
  const bool is_short_;
  std::atomic<bool> inside_{false};
  std::atomic<int> requested_{0}, done_{0};
  std::atomic<std::thread::id> thread_;
};

TEST(InlineExecutionTest, LongTaskRunsOnItsOwnThread) {
  ThreadRecordingTask task(/*is_short=*/false);
  auto executor = NewThreadExecutor(SystemClock());
  auto handle = executor->Start("long", task);
  for (int i = 1; i <= 100; ++i) {
    {
      const InlineRunner inline_runner;
      task.Request(*handle);
    }
    task.Await(i);
    EXPECT_FALSE(task.ran_here());
  }
}

// A task can run inline, which means on the thread that wakes it. That happens only while the
// task's own thread is asleep, which the test cannot control. So the test makes 2,000 requests and
// requires at least one inline run.
TEST(InlineExecutionTest, ShortTaskRunsInlineWhileItsThreadSleeps) {
  ThreadRecordingTask task(/*is_short=*/true);
  auto executor = NewThreadExecutor(SystemClock());
  auto handle = executor->Start("short", task);
  int here = 0;
  for (int i = 1; i <= 2000; ++i) {
    {
      const InlineRunner inline_runner;
      task.Request(*handle);
    }
    task.Await(i);
    here += task.ran_here() ? 1 : 0;
  }
  EXPECT_GT(here, 0);
}

// If the background thread ran tasks inline, the woken task would wait for the end of RunOnce(), and
// RunOnce() would wait for that task forever.
TEST(BackgroundTaskTest, KeepsThePriorityAndCanWaitForATaskThatItWakes) {
  struct Waiting : Task {
    bool RunOnce() override {
      for (int i = 0; i < 50; ++i) {
        other.Request(*other_handle);
        other.Await(++requests);
      }
      nice = ::getpriority(PRIO_PROCESS, 0);
      nice.notify_all();
      return false;
    }
    ThreadRecordingTask other{/*is_short=*/true};
    std::unique_ptr<TaskHandle> other_handle;
    int requests = 0;
    std::atomic<int> nice{-100};
  } task;
  task.other_handle = NewThreadExecutor(SystemClock())->Start("short", task.other);
  const auto handle = StartBackgroundTask("waiting", task, SystemClock());
  task.nice.wait(-100);
  EXPECT_EQ(task.nice.load(), ::getpriority(PRIO_PROCESS, 0));
}

// The second thread must neither wait for the inline run nor wake the task's own thread, which would
// only block on the task's lock.
TEST(InlineExecutionTest, WakeUpDuringAnInlineRunIsHandledByTheSameThread) {
  struct Pausing : Task {
    bool RunOnce() override {
      if (std::this_thread::get_id() == test_thread && runs_here++ == 0) {
        std::thread([this] {
          const InlineRunner inline_runner;
          handle->Wake();
        }).join();
      }
      return false;
    }
    bool MayRunInline() const override { return true; }
    const std::thread::id test_thread = std::this_thread::get_id();
    int runs_here = 0;
    TaskHandle* handle = nullptr;
  };
  auto executor = NewThreadExecutor(SystemClock());
  // The task runs inline only while its own thread is asleep, which the test cannot control.
  int runs_here = 0;
  for (int round = 0; round < 100 && runs_here < 2; ++round) {
    Pausing task;
    const auto handle = executor->Start("short", task);
    task.handle = handle.get();
    while (task.runs_here == 0) {
      std::this_thread::yield();
      const InlineRunner inline_runner;
      handle->Wake();
    }
    runs_here = task.runs_here;
  }
  EXPECT_EQ(runs_here, 2);
}

TEST(InlineExecutionTest, TaskMovesToItsOwnThreadAfterTheRunLimit) {
  struct Greedy : InlineTask, std::enable_shared_from_this<Greedy> {
    void RunInline() override {
      ++runs;
      EXPECT_TRUE(InlineRunner::Offer(shared_from_this()));
    }
    void RunOnOwnThread() override { ++own_thread_runs; }
    int runs = 0, own_thread_runs = 0;
  };
  const auto greedy = std::make_shared<Greedy>();
  {
    const InlineRunner inline_runner;
    EXPECT_TRUE(InlineRunner::Offer(greedy));
    // Offer() queues a task to run on this thread when `inline_runner` is destroyed. Offering the
    // same task again succeeds, but does not queue it twice.
    EXPECT_TRUE(InlineRunner::Offer(greedy));
    EXPECT_EQ(greedy->runs, 0);
  }
  EXPECT_EQ(greedy->runs, InlineRunner::kRunsMax);
  EXPECT_EQ(greedy->own_thread_runs, 1);
  EXPECT_FALSE(InlineRunner::Offer(greedy)) << "this thread has no InlineRunner";
}

TEST(InlineExecutionTest, StalledInlineRunnerDoesNotBlockOtherWakeUps) {
  ThreadRecordingTask task(/*is_short=*/true);
  auto executor = NewThreadExecutor(SystemClock());
  auto handle = executor->Start("short", task);
  for (int i = 0; i < 100; ++i) {
    std::latch woken(1), hold(1);
    std::thread slow([&] {
      const InlineRunner inline_runner;
      task.Request(*handle);
      woken.count_down();
      hold.wait();
    });
    woken.wait();
    task.Request(*handle);
    task.Await(2 * i + 2);
    hold.count_down();
    slow.join();
  }
}

// Four threads concurrently request work from two tasks, and every request must be processed. Two
// of the threads have an InlineRunner, so they may run a task themselves instead of waking the
// task's thread.
TEST(InlineExecutionTest, ConcurrentWakeUpsAreNotLost) {
  auto executor = NewThreadExecutor(SystemClock());
  for (int round = 0; round < 20; ++round) {
    ThreadRecordingTask first(/*is_short=*/true), second(/*is_short=*/true);
    auto first_handle = executor->Start("first", first);
    auto second_handle = executor->Start("second", second);
    std::vector<std::thread> callers;
    for (int caller = 0; caller < 4; ++caller) {
      callers.emplace_back([&, runs_inline = caller % 2 == 0] {
        for (int i = 0; i < 500; ++i) {
          std::optional<InlineRunner> inline_runner;
          if (runs_inline) {
            inline_runner.emplace();
          }
          first.Request(*first_handle);
          second.Request(*second_handle);
        }
      });
    }
    for (std::thread& caller : callers) {
      caller.join();
    }
    first.Await(2000);
    second.Await(2000);
  }
}

TEST(ThreadPoolTest, RunsAcceptedJobsAndRejectsWhenFull) {
  std::latch hold(1);
  std::atomic<int> ran{0};
  {
    auto pool = NewThreadPool("bg", 1, 2);
    std::latch started(1);
    ASSERT_TRUE(pool->TrySubmit([&] {
      started.count_down();
      hold.wait();
      ++ran;
    }));
    started.wait();
    EXPECT_TRUE(pool->TrySubmit([&] { ++ran; }));
    EXPECT_TRUE(pool->TrySubmit([&] { ++ran; }));
    EXPECT_FALSE(pool->TrySubmit([&] { ++ran; }));
    hold.count_down();
  }
  EXPECT_EQ(ran, 3);
}

}  // namespace
}  // namespace mainstay
