// Tests the outputs of the server log: flushing, file rotation, and an output that blocks.
#include "cmd/main/log_output.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include <atomic>
#include <cstdio>
#include <fstream>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "cmd/main/rotating_log.h"

namespace mainstay::cmd::main {
namespace {

TEST(LogOutputTest, FlushWritesAllPendingLines) {
  const std::string path = ::testing::TempDir() + "log_output_test." + std::to_string(getpid());
  Config config;
  config.log_outputs = {path};
  const StatusOr<std::unique_ptr<LogSink>> sink = OpenLogOutputs(config);
  ASSERT_TRUE(sink.ok());
  // Keep all cores busy. On an idle machine the logging thread is so fast that the test would pass
  // even if Flush() did not wait for it.
  std::atomic<bool> done{false};
  std::vector<std::thread> busy;
  for (unsigned i = 0; i < std::thread::hardware_concurrency(); ++i) {
    busy.emplace_back([&done] {
      while (!done.load()) {
      }
    });
  }
  std::ifstream log(path);
  std::string line;
  for (int i = 0; i < 20000; ++i) {
    (*sink)->Write(LogLevel::kInfo, std::to_string(i));
    (*sink)->Flush();
    if (!std::getline(log, line) || line != std::to_string(i)) {
      ADD_FAILURE() << "line " << i << " is not there";
      break;
    }
  }
  done.store(true);
  for (std::thread& thread : busy) {
    thread.join();
  }
  std::remove(path.c_str());
}

TEST(LogOutputTest, RotationHonorsEverySetting) {
  struct FixedClock : Clock {
    MonoTime Now() const override { return {}; }
    WallTime WallNow() const override { return std::chrono::days(19); }
  } clock;
  const std::string dir = ::testing::TempDir() + "log_rotation." + std::to_string(getpid()) + "/";
  using Files = std::set<std::string>;
  const auto write = [&](const std::string& json, int lines) {
    {
      RotatingLog log(dir + "m1.log", ParseRotation(json).value(), clock);
      EXPECT_EQ(log.Open(), absl::OkStatus());
      for (int i = 0; i < lines; ++i) {
        EXPECT_EQ(log.Append(std::string(600'000, 'x')), absl::OkStatus());
      }
    }
    Files files;
    for (const auto& file : std::filesystem::directory_iterator(dir)) {
      files.insert(file.path().filename());
    }
    return files;
  };
  EXPECT_EQ(write("{}", 1), Files{"m1.log"});
  const std::string other = "m2-1970-01-02T00-00-00.000.log";
  std::ofstream(dir + other).close();
  std::ofstream(dir + "m1-1970-01-02T00-00-00.000.log.gz").close();
  EXPECT_EQ(write(R"({"MaxSize": 1, "maxage": 7})", 1),
            (Files{"m1.log", other, "m1-1970-01-20T00-00-00.000.log"}));
  EXPECT_EQ(write(R"({"maxsize": 1})", 1), (Files{"m1.log", other, "m1-1970-01-20T00-00-00.000.log",
                                                  "m1-1970-01-20T00-00-00.001.log"}))
      << "a rotated file is not overwritten, although the clock stands still";
  ::setenv("TZ", "EAST-3", 1);
  ::tzset();
  const std::string compressed = "m1-1970-01-20T03-00-00.001.log.gz";
  EXPECT_EQ(write(R"({"maxsize": 1, "maxbackups": 1, "localtime": true, "compress": true})", 2),
            (Files{"m1.log", other, compressed}));
  ::unsetenv("TZ");
  std::string text(1 << 20, '\0');
  const gzFile in = gzopen((dir + compressed).c_str(), "rb");
  EXPECT_EQ(gzread(in, text.data(), 1 << 20), 600'001);
  gzclose(in);
  EXPECT_FALSE(ParseRotation(R"({"maxage": "old"})").ok());
  std::filesystem::remove_all(dir);
}

// The server log goes to a pipe that nobody reads, so the pipe fills up and writes to it block.
// Flush() must return anyway.
TEST(LogOutputTest, FlushReturnsEvenIfTheOutputBlocks) {
  const std::string path = ::testing::TempDir() + "log_output_pipe." + std::to_string(getpid());
  ASSERT_EQ(::mkfifo(path.c_str(), 0600), 0);
  const int reader = ::open(path.c_str(), O_RDONLY | O_NONBLOCK);
  Config config;
  config.log_outputs = {path};
  StatusOr<std::unique_ptr<LogSink>> sink = OpenLogOutputs(config);
  ASSERT_TRUE(sink.ok());
  for (int i = 0; i < 1000; ++i) {
    (*sink)->Write(LogLevel::kInfo, std::string(1000, 'x'));
  }
  (*sink)->Flush();
  std::atomic<bool> done{false};
  std::thread drain([&] {
    std::string bytes(1 << 16, '\0');
    while (!done.load()) {
      [[maybe_unused]] const ssize_t n = ::read(reader, bytes.data(), bytes.size());
    }
  });
  sink->reset();
  done.store(true);
  drain.join();
  ::close(reader);
  std::remove(path.c_str());
}

}  // namespace
}  // namespace mainstay::cmd::main
