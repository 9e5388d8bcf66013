// A store on the in-memory backend, for the tests of ranges and transactions.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "store/mvcc/store.h"

namespace mainstay::mvcc::ranges {

inline constexpr std::string_view kOpenEnd("\0", 1);

// Returns the operations as one branch of a transaction.
template <class... Requests>
std::vector<Op> Ops(Requests... requests) {
  std::vector<Op> ops;
  (ops.push_back({std::move(requests)}), ...);
  return ops;
}

// Reads the rest of `cursor` as a streamed response would, in chunks of `chunk_bytes`.
inline RangeResult Drain(RangeCursor& cursor, size_t chunk_bytes = 1 << 20) {
  BufferChain chunks;
  while (!cursor.done()) {
    MS_CHECK(cursor.Read(chunk_bytes, &chunks).ok());
  }
  RangeResult out{
      .kvs = {}, .more = cursor.more(), .count = cursor.count(), .revision = cursor.revision()};
  const Buffer wire = chunks.Flatten();
  WireReader reader(wire.view());
  while (reader.Next()) {
    out.kvs.push_back(wire.Within(reader.bytes()));
  }
  EXPECT_TRUE(reader.ok());
  return out;
}

// The store has no cache unless a test asks for one, so every read of a value reaches the backend.
class RangeFixture : public testing::Test, private LeaseLookup {
 protected:
  static constexpr LeaseId kLease{17};  // The only lease that exists.

  RangeFixture() { Reopen(); }
  // Applies `options_`.
  void Reopen() {
    store_ = nullptr;
    store_ = Store::Open(*backend_, options_).value();
  }
  void Publish() {
    MS_CHECK(backend_->Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    store_->Publish(nullptr);
  }
  void Put(std::string_view key, std::string_view value, LeaseId lease = {}) {
    MS_CHECK(store_->Put({.key = key, .value = value, .lease = lease}, context_).ok());
    Publish();
  }
  void Delete(std::string_view key) {
    store_->DeleteRange({.key = key}, context_);
    Publish();
  }
  void Compact(int64_t revision) {
    MS_CHECK(store_->Compact(revision, batch_) == Error::kOk);
    Publish();
  }
  // Returns the key number `i`, which has six bytes.
  static std::string Key(int i) { return std::to_string(100'000 + i); }
  // Puts the first `count` of those keys in one batch.
  void Fill(int count, std::string_view value = "") {
    for (int i = 0; i < count; ++i) {
      MS_CHECK(store_->Put({.key = Key(i), .value = value}, context_).ok());
    }
    Publish();
  }
  // Makes every later read of an existing value from the backend fail with NotFound.
  void LoseValues() { MS_CHECK(backend_->CollectGarbage({}).ok()); }

  ErrorOr<TxnResult> Txn(const TxnRequest& request) {
    ErrorOr<TxnResult> result = store_->Txn(request, context_);
    Publish();
    return result;
  }
  // Executes a transaction without compares.
  template <class... Requests>
  ErrorOr<TxnResult> Apply(Requests... requests) {
    return Txn({.compare = {}, .success = Ops(std::move(requests)...), .failure = {}});
  }
  RangeCursor Open(const RangeRequest& request) {
    return *store_->View().OpenRange(request).value();
  }

  std::unique_ptr<backend::MemoryBackend> backend_ = backend::NewMemoryBackend();
  Store::Options options_{.record_cache_bytes = 0};
  std::unique_ptr<Store> store_;
  backend::WriteBatch batch_;
  WriteContext context_{batch_, *this};

 private:
  bool Exists(LeaseId id) const override { return id == kLease; }
  uint64_t applied_ = 0;
};

}  // namespace mainstay::mvcc::ranges
