// The fixture for tests of the MVCC store on the in-memory backend.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "tests/unit/store/mvcc/metered_backend.h"

namespace mainstay::mvcc {

class AnyLease : public LeaseLookup {
 public:
  bool Exists(LeaseId id) const override { return known.contains(id.value()); }
  std::set<int64_t> known{17};
};

class StoreTest : public testing::Test {
 protected:
  StoreTest() { Reopen(); }
  void Reopen() {
    store_ = nullptr;
    StatusOr<std::unique_ptr<Store>> opened = Store::Open(meter_, options_);
    ASSERT_TRUE(opened.ok()) << opened.status().ToString();
    store_ = *std::move(opened);
  }
  // Starts again with an empty store.
  void Reset() {
    store_ = nullptr;
    backend_ = backend::NewMemoryBackend();
    batch_.Clear();
    events_.clear();
    Reopen();
  }
  void Publish() {
    store_->WriteOrigins(batch_);
    ASSERT_TRUE(backend_->Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    store_->Publish([this](std::vector<EventBatch>&& events) {
      for (EventBatch& e : events) {
        events_.push_back(std::move(e));
      }
    });
  }
  int64_t Put(std::string_view key, std::string_view value, int64_t lease = 0) {
    const auto out = store_->Put({.key = key, .value = value, .lease = LeaseId(lease)}, context_);
    EXPECT_TRUE(out.ok());
    Publish();
    return out.ok() ? out->revision : 0;
  }
  // Adds a put to the batch, without publishing it.
  void Stage(std::string_view key, std::string_view value = "") {
    EXPECT_TRUE(store_->Put({.key = key, .value = value}, context_).ok());
  }
  // Puts `count` keys in one revision. They begin with "k1000".
  int64_t PutMany(int count, std::string_view value = "") {
    std::vector<std::string> keys(static_cast<size_t>(count));
    TxnRequest txn;
    for (std::string& key : keys) {
      key = "k" + std::to_string(1000 + txn.success.size());
      txn.success.push_back({PutRequest{.key = key, .value = value}});
    }
    EXPECT_TRUE(store_->Txn(txn, context_).ok());
    Publish();
    return store_->revision();
  }
  // Stores a version as the import of an etcd snapshot does, and reopens the store.
  void Import(int64_t revision, const Record& fields, bool tombstone = false) {
    std::string record(EncodedSize(fields), ' ');
    EncodeRecord(fields, record.data());
    uint64_t address = backend_->records_end();
    AddRecord(batch_, &address, {revision, 0}, tombstone, fields, record);
    Publish();
    Reopen();
  }
  int64_t Delete(std::string_view key, std::string_view end = "") {
    const DeleteResult out = store_->DeleteRange({.key = key, .range_end = end}, context_);
    Publish();
    return out.revision;
  }
  // Starts a compaction, without removing any entry.
  void Compact(int64_t revision) {
    EXPECT_EQ(store_->Compact(revision, batch_), Error::kOk);
    Publish();
  }
  void CompactAll(int64_t revision) {
    Compact(revision);
    FinishCompaction();
  }
  void FinishCompaction() {
    while (store_->compacting()) {
      store_->CompactSome(batch_);
      Publish();
    }
  }
  std::string Keys(const RangeRequest& request) {
    std::string out;
    const auto result = store_->View().Range(request);
    EXPECT_TRUE(result.ok());
    if (!result->ok()) {
      return "error";
    }
    for (const Buffer& kv : (*result)->kvs) {
      Record r;
      EXPECT_TRUE(DecodeRecord(kv.view(), &r));
      out += std::string(r.key) + "=" + std::string(r.value) + " ";
    }
    return out;
  }
  uint32_t Hash(int64_t at) {
    const auto hash = store_->View().HashKv(at);
    EXPECT_TRUE(hash.ok() && hash->ok());
    return (*hash)->hash;
  }
  // Returns the number of backend entries whose keys begin with `kind` (see entries.h).
  int CountEntries(char kind) {
    int count = 0;
    const auto entries =
        backend_->NewIterator(nullptr, std::string{kind}, std::string{static_cast<char>(kind + 1)});
    for (; entries->Valid(); entries->Next()) {
      ++count;
    }
    return count;
  }
  // Runs `read` once for each of its backend reads, which then fails. It must report that error.
  void ExpectEachReadErrorIsReported(const std::function<Status()>& read) {
    for (int nth = 1;; ++nth) {
      meter_.FailRead(nth);
      const Status status = read();
      if (!meter_.Heal()) {
        EXPECT_TRUE(status.ok() && nth > 1) << status;
        return;
      }
      EXPECT_EQ(status, meter_.read_failure) << "read " << nth;
    }
  }

  std::unique_ptr<backend::MemoryBackend> backend_ = backend::NewMemoryBackend();
  MeteredBackend meter_{backend_};  // The store reaches `backend_` through it.
  Store::Options options_{.record_cache_bytes = 1 << 20, .compaction_batch = 3};
  std::unique_ptr<Store> store_;
  backend::WriteBatch batch_;
  AnyLease leases_;
  WriteContext context_{batch_, leases_};
  std::vector<EventBatch> events_;
  uint64_t applied_ = 0;
};

}  // namespace mainstay::mvcc
