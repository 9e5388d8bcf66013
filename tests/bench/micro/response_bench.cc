// Microbenchmarks for encoding range and watch responses, and for matching events to watchers.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <vector>

#include "api/etcd/encode.h"
#include "base/common/check.h"
#include "store/mvcc/request.h"
#include "store/watch/key_index.h"
#include "store/watch/response.h"
#include "tests/bench/micro/keys.h"

namespace mainstay {
namespace {

Buffer MakeRecord(uint64_t i, size_t value_bytes) {
  const std::string key = bench::ObjectKey(i);
  const std::string value = bench::RandomText(value_bytes);
  const mvcc::Record fields{key, value, 2, static_cast<int64_t>(i) + 2, 5, LeaseId(0)};
  std::string bytes(mvcc::EncodedSize(fields), '\0');
  mvcc::EncodeRecord(fields, bytes.data());
  return Buffer::Copy(bytes);
}

void EncodeRangeResponse(benchmark::State& state) {
  mvcc::RangeResult result;
  for (int64_t i = 0; i < state.range(0); ++i) {
    result.kvs.push_back(MakeRecord(static_cast<uint64_t>(i), 256));
  }
  result.count = state.range(0);
  BufferArena arena;
  for (auto _ : state) {
    benchmark::DoNotOptimize(rpc::EncodeRange({ClusterId(1), MemberId(2), 3, 4}, result, &arena));
  }
  state.SetItemsProcessed(state.iterations() * state.range(0));
}
BENCHMARK(EncodeRangeResponse)->ArgName("records")->Arg(1)->Arg(64);

// Measures how long it takes just to copy the bytes of 10,000 key-values. Encoding a range response
// of that size cannot be faster.
void CopyRecords(benchmark::State& state) {
  constexpr uint64_t kRecords = 10'000;
  std::vector<Buffer> records;
  size_t size = 0;
  for (uint64_t i = 0; i < kRecords; ++i) {
    records.push_back(MakeRecord(i, 256));
    size += records.back().size();
  }
  SeededRandom random(5);
  for (size_t i = kRecords; i > 1; --i) {
    std::swap(records[i - 1], records[random.Below(i)]);
  }
  for (auto _ : state) {
    MutableBuffer block(size);
    char* to = block.data();
    for (const Buffer& record : records) {
      to = std::copy_n(record.data(), record.size(), to);
    }
    benchmark::DoNotOptimize(std::move(block).Finish(size));
  }
  state.SetItemsProcessed(state.iterations() * static_cast<int64_t>(kRecords));
}
BENCHMARK(CopyRecords);

void WatchMatch(benchmark::State& state) {
  watch::KeyIndex<int> index;
  std::vector<int> items(static_cast<size_t>(state.range(0)));
  for (size_t i = 0; i < items.size(); ++i) {
    // As in Kubernetes, most watchers watch one key and a few watch a range.
    const std::string key = bench::ObjectKey(i);
    const auto kind =
        i % 100 == 0 ? watch::KeyRange::Kind::kHalfOpen : watch::KeyRange::Kind::kSingle;
    index.Add({kind, key, key + "9"}, &items[i], nullptr);
  }
  SeededRandom random(3);
  int64_t found = 0;
  for (auto _ : state) {
    index.ForEach(bench::ObjectKey(random.Below(items.size())), [&](int*) { ++found; });
  }
  MS_CHECK_GT(found, int64_t{0});
}
BENCHMARK(WatchMatch)->ArgName("watchers")->Arg(100)->Arg(100'000);

void WatchMessage(benchmark::State& state) {
  mvcc::EventBatch batch{.revision = 7, .events = {}};
  mvcc::Event event;
  event.kv = MakeRecord(1, 256);
  batch.events.push_back(event);
  const watch::LoggedBatch logged(std::move(batch));
  BufferArena arena;
  watch::EventEncoder encoder;
  for (auto _ : state) {
    encoder.Clear();
    watch::EventMessages messages({.header = {ClusterId(1), MemberId(2), 7, 4}, .watch_id = 3},
                                  false, 0, &encoder, &arena);
    messages.Build({{&logged, 0}},
                   [](BufferChain body, size_t) { benchmark::DoNotOptimize(body); });
  }
}
BENCHMARK(WatchMessage);

}  // namespace
}  // namespace mainstay
