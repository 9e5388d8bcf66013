// Microbenchmarks for appending 300-byte entries to the WAL. LogAppend measures batches without
// fsync. LogSync syncs each entry, in a segment that was prepared in advance as on a running
// member.
#include <benchmark/benchmark.h>

#include <filesystem>

#include "base/common/check.h"
#include "store/wal/wal.h"
#include "tests/bench/micro/keys.h"

namespace mainstay::wal {
namespace {

class LogDir {
 public:
  LogDir() {
    std::filesystem::remove_all(path_);
    std::filesystem::create_directories(path_);
  }
  LogDir(const LogDir&) = delete;
  LogDir& operator=(const LogDir&) = delete;
  ~LogDir() { std::filesystem::remove_all(path_); }
  std::unique_ptr<Writer> NewLog(LogOptions options) const {
    auto writer = Writer::Create(PosixFileSystem(), path_, {MemberId(1), ClusterId(1)}, options);
    MS_CHECK(writer.ok());
    return std::move(*writer);
  }

 private:
  const std::filesystem::path path_ = std::filesystem::temp_directory_path() / "mainstay-bench-log";
};

raft::Entry EntryOf(size_t bytes) {
  raft::Entry entry;
  entry.term = Term(1);
  entry.data = Buffer::Copy(bench::RandomText(bytes));
  return entry;
}

void LogAppend(benchmark::State& state) {
  const LogDir dir;
  const std::unique_ptr<Writer> writer = dir.NewLog({.unsafe_no_fsync = true});
  raft::Entry entry = EntryOf(300);
  uint64_t index = 0;
  for (auto _ : state) {
    entry.index = Index(++index);
    MS_CHECK(writer->Append({&entry, 1}, std::nullopt).ok());
    if (index % static_cast<uint64_t>(state.range(0)) == 0) {
      MS_CHECK(writer->Sync().ok());
      MS_CHECK(writer->Release(Index(index)).ok());
    }
  }
}
BENCHMARK(LogAppend)->ArgName("batch")->Arg(1)->Arg(300);

void LogSync(benchmark::State& state) {
  const LogDir dir;
  const std::unique_ptr<Writer> writer = dir.NewLog({});
  uint64_t index = 0;
  const auto write = [&](raft::Entry entry) {
    entry.index = Index(++index);
    MS_CHECK(writer->Append({&entry, 1}, std::nullopt).ok());
    MS_CHECK(writer->Sync().ok());
  };
  const raft::Entry small = EntryOf(300);
  for (auto _ : state) {
    write(small);
  }
}
BENCHMARK(LogSync);

}  // namespace
}  // namespace mainstay::wal
