// Tests that exporting a store to a snapshot file and importing it again preserves every retained
// revision, the hashes, the leases and the members.
//
// Each test applies random changes to a store and to the reference model. It then exports and
// imports the store, compares it with the model, and continues to modify both. One test writes the
// snapshot from the model with an unfinished compaction, as etcd may leave it. Set SNAPSHOT_SEED=n
// to run a single seed.
#include <gtest/gtest.h>

#include <cstdlib>
#include <memory>

#include "base/env/random.h"
#include "store/backend/backend.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "store/snapshot/bolt_writer.h"
#include "store/snapshot/export.h"
#include "store/snapshot/import.h"
#include "store/snapshot/snapshot_status.h"
#include "tests/property/mvcc/model.h"
#include "tests/sim/disk.h"

namespace mainstay::snapshot {
namespace {

using mvcc::Describe;
using mvcc::Model;
using mvcc::ModelEntry;

constexpr char kPath[] = "/image";
constexpr std::string_view kAll("\0", 1);

class AnyLease : public mvcc::LeaseLookup {
 public:
  bool Exists(LeaseId id) const override { return Model().LeaseExists(id.value()); }
};

// Returns sample content for all buckets other than `key`.
BucketEntries NonKeyBuckets() {
  BucketEntries out;
  out["lease"][std::string("\0\0\0\0\0\0\0\7", 8)] = "\x08\x07\x10\x3c";
  out["lease"][std::string("\0\0\0\0\0\0\0\x08", 8)] = "\x08\x08\x10\x3c\x18\x05";
  out["members"]["8e9e05c52164694d"] =
      R"({"id":10276657743932975437,"peerURLs":["http://localhost:2380"],"name":"default"})";
  out["members_removed"]["1f"] = "removed";
  out["cluster"]["clusterVersion"] = "3.7.0";
  out["auth"]["authRevision"] = std::string("\0\0\0\0\0\0\0\1", 8);
  out["authUsers"]["root"] = "\x0a\x04root";
  out["meta"]["confState"] = R"({"voters":[10276657743932975437]})";
  out["meta"]["storageVersion"] = "3.7.0";
  return out;
}

class RoundTrip {
 public:
  explicit RoundTrip(uint64_t seed) : random_(seed) {
    for (const auto& [bucket, entries] : NonKeyBuckets()) {
      for (const auto& [key, value] : entries) {
        backend::PutBucketEntry(batch_, bucket, key, value);
      }
    }
    Open();
    Write();
  }

  void ApplyRandomChanges(int changes) {
    for (int i = 0; i < changes; ++i) {
      Change();
      if (random_.Below(3) == 0) {
        store_->CompactSome(batch_);
      }
      Write();
    }
  }

  // Exports the store to a snapshot file, and replaces the store with an import of that file.
  void ExportAndImport() {
    disk_ = std::make_unique<sim::Disk>();
    BucketEntries entries = NonKeyBuckets();
    entries["meta"]["consistent_index"] = std::string("\0\0\0\0\0\0\1\0", 8);
    entries["meta"]["term"] = std::string("\0\0\0\0\0\0\0\5", 8);
    ASSERT_TRUE(ExportSnapshotFile(store_->View(), entries, *disk_, kPath).ok());
    const int64_t revision = store_->revision();
    Import();
    EXPECT_EQ(imported_.position, (backend::AppliedPosition{Index(256), Term(5)}));
    EXPECT_EQ(imported_.revision, std::max(revision, int64_t{1}));
    EXPECT_EQ(imported_.compact_revision, model_.compacted());
    EXPECT_EQ(imported_.storage_version, "3.7.0");
    applied_ = 256;
  }

  // Checks that a snapshot stream keeps the content that it had when it was opened, while the store
  // is modified and compacted.
  void ReadSlowly() {
    disk_ = std::make_unique<sim::Disk>();
    ASSERT_TRUE(ExportSnapshotFile(store_->View(), NonKeyBuckets(), *disk_, kPath).ok());
    const std::string whole = disk_->Content(kPath);
    const auto stream = OpenSnapshot(store_->View(), NonKeyBuckets());
    ASSERT_TRUE(stream.ok()) << stream.status();
    EXPECT_EQ((*stream)->size(), whole.size());
    std::string read;
    for (std::string chunk; read.size() < whole.size(); read += chunk) {
      ApplyRandomChanges(static_cast<int>(Below(20)));
      ASSERT_TRUE((*stream)->Read(1 + Below(20000), &chunk).ok());
      ASSERT_FALSE(chunk.empty());
      for (int i = 0; store_->compacting(); ++i) {
        ASSERT_LT(i, 100000) << "the snapshot reader blocks compaction";
        store_->CompactSome(batch_);
        Write();
      }
    }
    EXPECT_TRUE(read == whole);
  }

  // Builds a snapshot that was taken in the middle of a compaction at revision `at`, so that it
  // still contains some of the entries that the compaction removes. Then replaces the store with an
  // import of that snapshot.
  void ImportHalfCompactedSnapshot(int64_t at) {
    std::vector<ModelEntry> entries = model_.Entries();
    const int64_t before = model_.compacted();
    ASSERT_TRUE(model_.Compact(at));
    const std::vector<ModelEntry> kept = model_.Entries();
    std::erase_if(entries, [&](const ModelEntry& entry) {
      const bool stays = std::any_of(kept.begin(), kept.end(), [&](const ModelEntry& k) {
        return k.main == entry.main && k.sub == entry.sub;
      });
      return !stays && entry.main < at / 2;
    });
    disk_ = std::make_unique<sim::Disk>();
    const std::unique_ptr<File> file = disk_->Open(kPath, OpenMode::kCreate).value();
    std::string pages;
    BoltWriter writer(&pages);
    writer.BeginBucket("key");
    for (const ModelEntry& entry : entries) {
      writer.Add(mvcc::RevisionBytes(entry.main, entry.sub, entry.tombstone),
                 mvcc::EncodeModelKv(entry.kv, entry.tombstone));
    }
    writer.EndBucket();
    BucketEntries side = NonKeyBuckets();
    if (before >= 0) {
      side["meta"]["finishedCompactRev"] = mvcc::RevisionBytes(before, 0, false);
    }
    side["meta"]["scheduledCompactRev"] = mvcc::RevisionBytes(at, 0, false);
    side["meta"]["consistent_index"] = std::string("\0\0\0\0\0\0\1\0", 8);
    for (const std::string_view bucket : {"lease", "members", "members_removed", "meta"}) {
      writer.BeginBucket(bucket);
      for (const auto& [key, value] : side[std::string(bucket)]) {
        writer.Add(key, value);
      }
      writer.EndBucket();
    }
    const std::string first = BoltWriter::MetaPages(writer.Finish());
    ASSERT_TRUE(file->WriteAt(0, first + pages).ok());
    Import();
    EXPECT_EQ(imported_.compact_revision, at);
    applied_ = 256;
  }

  void CompareAll() {
    for (int i = 0; store_->compacting(); ++i) {
      ASSERT_LT(i, 10'000);
      store_->CompactSome(batch_);
      Write();
    }
    ASSERT_EQ(store_->revision(), model_.revision());
    ASSERT_EQ(store_->compact_revision(), model_.compacted());
    ASSERT_EQ(store_->logical_bytes(), model_.LogicalBytes());
    const mvcc::ReadView view = store_->View();
    for (int64_t at = std::max<int64_t>(model_.compacted(), 1); at <= model_.revision(); ++at) {
      SCOPED_TRACE(testing::Message() << "revision " << at);
      const mvcc::RangeRequest all{.key = kAll, .range_end = kAll, .revision = at};
      const auto range = view.Range(all);
      ASSERT_TRUE(range.ok() && range->ok());
      ASSERT_EQ(DescribeRange(**range), Describe(*model_.Range(all)));
      const auto hash = view.HashKv(at);
      ASSERT_TRUE(hash.ok() && hash->ok());
      ASSERT_EQ((*hash)->hash, model_.Hash(at));
    }
    std::vector<std::pair<std::string, int64_t>> leased;
    for (const int64_t lease : {7, 8}) {
      for (const std::string& key : store_->KeysOfLease(LeaseId(lease))) {
        leased.emplace_back(key, lease);
      }
    }
    std::sort(leased.begin(), leased.end());
    ASSERT_EQ(leased, model_.LeasedKeys());
    const size_t entries = model_.Entries().size();
    ASSERT_EQ(CountEntries("r", "s"), entries);
    ASSERT_TRUE(mvcc::CollectGarbage(*backend_, true).ok());
    ASSERT_EQ(CountEntries("v", "w"), entries) << "value log records of the in-memory backend";
  }

  void CompareNonKeyBuckets(bool with_auth) {
    for (const auto& [bucket, wanted] : NonKeyBuckets()) {
      if (bucket == "meta" || (!with_auth && (bucket.starts_with("auth") || bucket == "cluster"))) {
        continue;
      }
      std::map<std::string, std::string> found;
      ASSERT_TRUE(backend::ForEachBucketEntry(*backend_, nullptr, bucket,
                                              [&](std::string_view key, std::string_view value) {
                                                found.emplace(key, value);
                                                return absl::OkStatus();
                                              })
                      .ok());
      EXPECT_EQ(found, wanted) << bucket;
    }
    std::string conf_state;
    EXPECT_TRUE(*backend_->Get(nullptr, backend::StateKey("meta", "confState"), &conf_state));
    EXPECT_EQ(conf_state, NonKeyBuckets()["meta"]["confState"]);
    // The import must not copy etcd's "consistent_index" and "term" entries. Mainstay's backend
    // stores the applied index and term separately.
    EXPECT_FALSE(
        *backend_->Get(nullptr, backend::StateKey("meta", "consistent_index"), &conf_state));
    EXPECT_FALSE(*backend_->Get(nullptr, backend::StateKey("meta", "term"), &conf_state));
  }
  const Model& model() const { return model_; }
  uint64_t Below(uint64_t n) { return random_.Below(n); }

 private:
  static std::string DescribeRange(const mvcc::RangeResult& range) {
    std::string out = "range " + std::to_string(range.count) + (range.more ? "+ " : " ");
    for (const Buffer& kv : range.kvs) {
      mvcc::Record r;
      EXPECT_TRUE(mvcc::DecodeRecord(kv.view(), &r));
      out += Describe(mvcc::ModelKv{std::string(r.key), std::string(r.value), r.create_revision,
                                    r.mod_revision, r.version, r.lease.value()});
    }
    return out;
  }
  size_t CountEntries(std::string_view lower, std::string_view upper) {
    size_t out = 0;
    for (auto scan = backend_->NewIterator(nullptr, lower, upper); scan->Valid(); scan->Next()) {
      ++out;
    }
    return out;
  }

  void Import() {
    auto to = backend::NewMemoryBackend();
    const auto imported =
        ImportSnapshotFile(*disk_, kPath, *to, {.batch_bytes = 1 + random_.Below(500)});
    ASSERT_TRUE(imported.ok()) << imported.status().ToString();
    imported_ = *imported;
    ASSERT_EQ(to->applied(), imported_.position);
    ASSERT_EQ(to->flushed_applied_index(), imported_.position.index);
    store_ = nullptr;
    backend_ = std::move(to);
    Open();
  }
  void Open() {
    auto opened = mvcc::Store::Open(*backend_, {.record_cache_bytes = 512, .compaction_batch = 3});
    ASSERT_TRUE(opened.ok()) << opened.status().ToString();
    store_ = *std::move(opened);
  }

  std::string Key() {
    static const std::string keys[] = {"a", "aa", "b", std::string("a\0b", 3), "c", "\xff", "d"};
    return keys[random_.Below(std::size(keys))];
  }
  void Change() {
    mvcc::WriteContext context{batch_, leases_};
    switch (random_.Below(10)) {
      case 0:
      case 1: {
        const std::string key = Key();
        const mvcc::DeleteRangeRequest remove{
            .key = key, .range_end = random_.Below(4) == 0 ? kAll : std::string_view()};
        store_->DeleteRange(remove, context);
        model_.DeleteRange(remove);
        break;
      }
      case 2: {
        const int64_t at =
            1 + static_cast<int64_t>(random_.Below(static_cast<uint64_t>(model_.revision()) + 1));
        if (random_.Below(3) == 0) {
          EXPECT_EQ(store_->Compact(at, batch_) == Error::kOk, model_.Compact(at));
        }
        break;
      }
      case 3: {
        const std::string keys[] = {Key(), Key() + "x", Key() + "xy"};
        mvcc::TxnRequest txn;
        for (const std::string& key : keys) {
          txn.success.push_back({mvcc::PutRequest{.key = key, .value = "t"}});
        }
        txn.success.push_back({mvcc::DeleteRangeRequest{.key = "z"}});
        if (mvcc::CheckTxn(txn, 128) == Error::kOk) {
          store_->Txn(txn, context).ok();
          model_.Txn(txn);
        }
        break;
      }
      default: {
        const std::string key = Key();
        const std::string value(random_.Below(40) == 0 ? 9000 : random_.Below(30), 'v');
        mvcc::PutRequest put{.key = key, .value = value};
        put.lease = LeaseId(random_.Below(3) == 0 ? 7 + static_cast<int64_t>(random_.Below(2)) : 0);
        EXPECT_TRUE(store_->Put(put, context).ok());
        model_.Put(put);
      }
    }
  }
  void Write() {
    ASSERT_TRUE(backend_->Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    store_->Publish([](std::vector<mvcc::EventBatch>&&) {});
  }

  SeededRandom random_;
  Model model_;
  AnyLease leases_;
  std::unique_ptr<backend::Backend> backend_ = backend::NewMemoryBackend();
  std::unique_ptr<mvcc::Store> store_;
  std::unique_ptr<sim::Disk> disk_;
  backend::WriteBatch batch_;
  uint64_t applied_ = 0;
  Imported imported_;
};

void ForSeeds(uint64_t count, const std::function<void(uint64_t)>& run) {
  const char* one = std::getenv("SNAPSHOT_SEED");
  const uint64_t first = one != nullptr ? std::strtoull(one, nullptr, 10) : 1;
  for (uint64_t seed = first; seed < first + (one != nullptr ? 1 : count); ++seed) {
    SCOPED_TRACE(testing::Message() << "SNAPSHOT_SEED=" << seed);
    run(seed);
    if (testing::Test::HasFatalFailure() || testing::Test::HasNonfatalFailure()) {
      return;
    }
  }
}

TEST(SnapshotRoundTripTest, ExportAndImportPreserveTheStore) {
  ForSeeds(60, [](uint64_t seed) {
    RoundTrip trip(seed);
    trip.ApplyRandomChanges(static_cast<int>(trip.Below(150)));
    trip.ExportAndImport();
    trip.CompareAll();
    trip.CompareNonKeyBuckets(true);
    trip.ApplyRandomChanges(40);
    trip.CompareAll();
    trip.ExportAndImport();
    trip.CompareAll();
  });
}

TEST(SnapshotRoundTripTest, SnapshotIsUnaffectedByLaterWrites) {
  ForSeeds(60, [](uint64_t seed) {
    RoundTrip trip(seed);
    trip.ApplyRandomChanges(static_cast<int>(trip.Below(150)));
    trip.ReadSlowly();
  });
}

TEST(SnapshotRoundTripTest, ACompactionThatWasOnlyScheduledIsFinished) {
  ForSeeds(60, [](uint64_t seed) {
    RoundTrip trip(seed);
    trip.ApplyRandomChanges(60);
    const int64_t low = std::max<int64_t>(trip.model().compacted() + 1, 1);
    if (low > trip.model().revision()) {
      return;
    }
    const auto candidates = static_cast<uint64_t>(trip.model().revision() - low + 1);
    trip.ImportHalfCompactedSnapshot(low + static_cast<int64_t>(trip.Below(candidates)));
    trip.CompareAll();
    trip.CompareNonKeyBuckets(false);
    trip.ApplyRandomChanges(40);
    trip.CompareAll();
  });
}

}  // namespace
}  // namespace mainstay::snapshot
