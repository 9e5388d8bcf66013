// Builds a small store, and takes its segment stream apart, so that a test can change single
// frames.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "store/mvcc/store.h"
#include "store/snapshot/export.h"
#include "store/snapshot/import.h"
#include "store/snapshot/segment_stream.h"
#include "tests/sim/disk.h"
#include "tests/support/file_backend.h"

namespace mainstay::snapshot {

// A store on a simulated disk, with tiny segments.
class SmallStore : mvcc::LeaseLookup {
 public:
  static constexpr char kDir[] = "/store";

  explicit SmallStore(uint64_t id) : id_(id) { MS_CHECK(OpenBackend().ok()); }
  Status OpenBackend() {
    store.reset();
    MS_ASSIGN_OR_RETURN(backend, testing::FileBackend::Open(
                                     disk, kDir, {.segment_bytes_min = 2000, .new_store_id = id_}));
    return absl::OkStatus();
  }
  Status OpenStore() {
    MS_ASSIGN_OR_RETURN(store, mvcc::Store::Open(*backend, {.record_cache_bytes = 0}));
    return absl::OkStatus();
  }
  void Put(const std::string& key, const std::string& value) {
    backend::WriteBatch batch;
    mvcc::WriteContext context{batch, *this};
    MS_CHECK(store->Put({.key = key, .value = value}, context).ok());
    Apply(batch);
  }
  void Compact() {
    backend::WriteBatch batch;
    MS_CHECK(store->Compact(store->revision(), batch) == Error::kOk);
    for (Apply(batch); store->compacting(); Apply(batch)) {
      store->CompactSome(batch);
    }
  }
  // Leaves compacted, sealed and active segments, with raw, base and delta blocks and some garbage.
  void Fill() {
    MS_CHECK(OpenStore().ok());
    for (int i = 0; i < 24; ++i) {
      const std::string value(i % 3 == 0 ? 20 : 400, static_cast<char>('a' + i % 2));
      Put("k" + std::to_string(i % 2 == 0 ? i : 1), value);
      if (i == 10 || i == 20) {
        Compact();
      }
      if (i == 10) {
        MS_CHECK(mvcc::CollectGarbage(*backend, /*everything=*/true).ok());
      }
    }
  }
  // Returns the store's snapshot in both formats.
  StatusOr<SnapshotStreams> Export() {
    BucketEntries buckets;
    AppendBE64(&buckets["meta"]["consistent_index"], backend->applied().index.value());
    MS_ASSIGN_OR_RETURN(auto copy, backend->CopySegments(*backend->NewSnapshot()));
    return OpenSnapshotStreams(store->View(), buckets, std::move(copy), {});
  }
  // Imports a segment stream of a store at `index`, and opens the result as a member would.
  Status Import(std::string_view stream, Index index, size_t chunk_bytes = 1000) {
    const ImportOptions options{.position = backend::AppliedPosition{index, Term(1)}};
    MS_ASSIGN_OR_RETURN(const auto import, BeginSegmentImport(disk, kDir, *backend, options));
    for (size_t at = 0; at < stream.size(); at += chunk_bytes) {
      MS_RETURN_IF_ERROR(import->Feed(stream.substr(at, chunk_bytes)));
    }
    MS_RETURN_IF_ERROR(import->Finish().status());
    return OpenStore();
  }

  sim::Disk disk;
  std::unique_ptr<backend::Backend> backend;
  std::unique_ptr<mvcc::Store> store;

 private:
  bool Exists(LeaseId) const override { return true; }
  void Apply(backend::WriteBatch& batch) {
    MS_CHECK(backend->Write(batch, {backend->applied().index.Next(), Term(1)}).ok());
    store->Publish([](std::vector<mvcc::EventBatch>&&) {});
    batch.Clear();
  }

  const uint64_t id_;
};

inline StatusOr<std::string> ReadToEnd(ByteStream& stream) {
  std::string bytes;
  MS_RETURN_IF_ERROR(stream.Read(stream.size() + 1, &bytes));
  MS_CHECK_EQ(bytes.size(), stream.size());
  return bytes;
}

struct Frame {
  FrameKind kind;
  std::string key, value;
};

// Returns all frames of a valid stream but kEnd.
inline std::vector<Frame> DecodeFrames(std::string_view stream) {
  std::vector<Frame> frames;
  const auto add = [&frames](FrameKind kind, std::string_view key, std::string_view value) {
    frames.push_back({kind, std::string(key), std::string(value)});
    return absl::OkStatus();
  };
  FrameReader reader(add, UINT32_MAX);
  MS_CHECK(reader.Feed(stream).ok() && reader.Finish().ok());
  return frames;
}

inline std::string EncodeFrames(const std::vector<Frame>& frames) {
  std::string stream;
  FrameWriter writer;
  for (const Frame& frame : frames) {
    writer.Add(frame.kind, frame.key, frame.value, &stream);
  }
  writer.Add(FrameKind::kEnd, {}, {}, &stream);
  return stream;
}

}  // namespace mainstay::snapshot
