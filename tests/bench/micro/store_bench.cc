// Microbenchmarks for the MVCC store on RocksDB: applying puts, opening the store and listing keys.
// The put benchmark counts the CPU time of all threads, so it includes RocksDB's flushes and
// compactions.
#include <benchmark/benchmark.h>

#include <filesystem>
#include <memory>

#include "base/common/check.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "tests/bench/micro/keys.h"

namespace mainstay::mvcc {
namespace {

class NoLeases : public LeaseLookup {
 public:
  bool Exists(LeaseId) const override { return false; }
};

class Bench {
 public:
  Bench()
      : dir_(std::filesystem::temp_directory_path() / fmt::format("mainstay-bench-{}", ++made_)) {
    std::filesystem::remove_all(dir_);
    Open();
  }
  ~Bench() {
    Close();
    std::filesystem::remove_all(dir_);
  }
  Bench(const Bench&) = delete;
  Bench& operator=(const Bench&) = delete;

  void Put(std::string_view key) {
    WriteContext context{batch_, leases_, changes_};
    MS_CHECK(store_->Put({.key = key, .value = value_}, context).ok());
  }
  void Fill(int64_t keys) {
    for (int64_t i = 0; i < keys; ++i) {
      Put(bench::ObjectKey(static_cast<uint64_t>(i)));
      if (i % 300 == 299) {
        EndBatch();
      }
    }
    EndBatch();
  }
  void EndBatch() {
    MS_CHECK(backend_->Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    store_->Publish({});
  }
  Store& store() { return *store_; }
  // Closes and reopens the store, as a restart does.
  void Reopen() {
    Close();
    Open();
  }
  void Settle() {
    MS_CHECK(backend_->Flush().ok());
    MS_CHECK(CollectGarbage(*backend_, true).ok());
  }

 private:
  void Open() {
    auto backend = backend::OpenRocks(dir_, {});
    MS_CHECK(backend.ok());
    backend_ = *std::move(backend);
    auto store = Store::Open(*backend_, {});
    MS_CHECK(store.ok());
    store_ = *std::move(store);
  }
  void Close() {
    store_ = nullptr;
    backend_ = nullptr;
  }
  static inline int made_ = 0;
  const std::filesystem::path dir_;
  const std::string value_ = bench::RandomText(256);
  std::unique_ptr<backend::Backend> backend_;
  std::unique_ptr<Store> store_;
  backend::WriteBatch batch_;
  NoLeases leases_;
  std::vector<LeaseChange> changes_;
  uint64_t applied_ = 0;
};

void StorePut(benchmark::State& state) {
  Bench bench;
  SeededRandom random(5);
  int64_t puts = 0;
  for (auto _ : state) {
    bench.Put(bench::ObjectKey(random.Below(20'000)));
    if (++puts % state.range(0) == 0) {
      bench.EndBatch();
    }
  }
  bench.EndBatch();
}
BENCHMARK(StorePut)->ArgName("batch")->Arg(1)->Arg(300)->MeasureProcessCPUTime()->Iterations(
    400'000);

// Measures how long it takes to open RocksDB and the store when their files are in the page cache.
void StoreOpen(benchmark::State& state) {
  Bench bench;
  bench.Fill(state.range(0));
  bench.Settle();
  for (auto _ : state) {
    bench.Reopen();
  }
  state.SetItemsProcessed(state.iterations() * state.range(0));
}
BENCHMARK(StoreOpen)
    ->ArgName("keys")
    ->Arg(1'000'000)
    ->Unit(benchmark::kMillisecond)
    ->UseRealTime()
    ->Iterations(5);

// Measures how many key-values per second a range over all keys returns. With 100,000 keys, the
// values do not all fit into the store's cache.
void StoreList(benchmark::State& state) {
  Bench bench;
  bench.Fill(state.range(0));
  int64_t records = 0;
  for (auto _ : state) {
    auto opened = bench.store().View().OpenRange({.key = "/registry/", .range_end = "/registry0"});
    MS_CHECK(opened.ok() && opened->ok());
    while (!(**opened).done()) {
      BufferChain chain;
      MS_CHECK((**opened).Read(256 << 10, &chain).ok());
    }
    records += (**opened).count();
  }
  state.SetItemsProcessed(records);
}
BENCHMARK(StoreList)->ArgName("keys")->Arg(10'000)->Arg(100'000)->Unit(benchmark::kMillisecond);

void CodeRecord(benchmark::State& state) {
  const std::string key = bench::ObjectKey(77);
  const std::string value = bench::RandomText(256);
  std::string out;
  int64_t revision = 1;
  for (auto _ : state) {
    const Record fields{key, value, 2, revision++, 5, LeaseId(0)};
    out.resize(EncodedSize(fields));
    EncodeRecord(fields, out.data());
    Record inside;
    MS_CHECK(DecodeRecord(out, &inside));
    benchmark::DoNotOptimize(inside);
  }
}
BENCHMARK(CodeRecord);

}  // namespace
}  // namespace mainstay::mvcc
