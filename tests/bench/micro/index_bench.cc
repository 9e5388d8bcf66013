// Microbenchmarks for single operations on the MVCC key index. The benchmark argument is the number
// of keys.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <vector>

#include "store/mvcc/tree.h"
#include "tests/bench/micro/keys.h"

namespace mainstay::mvcc {
namespace {

class FilledIndex {
 public:
  explicit FilledIndex(int64_t count) : editor_(nullptr) {
    std::vector<std::string> keys;
    for (int64_t i = 0; i < count; ++i) {
      keys.push_back(bench::ObjectKey(static_cast<uint64_t>(i)));
    }
    std::sort(keys.begin(), keys.end());
    std::vector<LeafRun> run(1);
    for (const std::string& key : keys) {
      run[0].Add(KeyRecord::Make(key, {.mod = 2, .create = 2, .version = 1}));
    }
    editor_.BulkLoad(run);
    SeededRandom random(3);
    for (size_t i = 0; i < 4096; ++i) {
      sample_keys_.push_back(keys[random.Below(keys.size())]);
    }
  }
  ~FilledIndex() {
    garbage_.Free();
    DestroyTree(editor_.root());
  }
  FilledIndex(const FilledIndex&) = delete;
  FilledIndex& operator=(const FilledIndex&) = delete;

  TreeEditor& editor() { return editor_; }
  Garbage& garbage() { return garbage_; }
  const std::string& Next() { return sample_keys_[at_++ % sample_keys_.size()]; }

 private:
  TreeEditor editor_;
  Garbage garbage_;
  std::vector<std::string> sample_keys_;
  size_t at_ = 0;
};

void IndexUpdate(benchmark::State& state) {
  FilledIndex index(state.range(0));
  int64_t revision = 3;
  for (auto _ : state) {
    const std::string& key = index.Next();
    const Position at = index.editor().Find(key);
    index.editor().Set(at, KeyRecord::Make(key, {.mod = revision++, .version = 2}),
                       &index.garbage());
    if (revision % 256 == 0) {  // Simulate the end of a write batch.
      index.editor().NextVersion();
      index.garbage().Free();
    }
  }
}
void IndexLookup(benchmark::State& state) {
  FilledIndex index(state.range(0));
  for (auto _ : state) {
    benchmark::DoNotOptimize(FindKey(index.editor().root(), index.Next()));
  }
}
void IndexRank(benchmark::State& state) {
  FilledIndex index(state.range(0));
  for (auto _ : state) {
    benchmark::DoNotOptimize(UsageBefore(index.editor().root(), index.Next()).keys);
  }
}
void IndexScan(benchmark::State& state) {
  FilledIndex index(state.range(0));
  TreeCursor cursor(index.editor().root());
  for (auto _ : state) {
    if (!cursor.Valid()) {
      cursor.Seek("");
    }
    benchmark::DoNotOptimize(cursor.record()->newest.mod);
    cursor.Next();
  }
}
BENCHMARK(IndexUpdate)->Arg(10'000)->Arg(1'000'000);
BENCHMARK(IndexLookup)->Arg(10'000)->Arg(1'000'000);
BENCHMARK(IndexRank)->Arg(10'000)->Arg(1'000'000);
BENCHMARK(IndexScan)->Arg(10'000)->Arg(1'000'000);

}  // namespace
}  // namespace mainstay::mvcc
