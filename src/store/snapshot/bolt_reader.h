// BoltReader reads a bbolt database file. It treats the file as untrusted input and validates every
// page that it reads.
//
// Role        Snapshot import, `snapshot status` and `hashkv` use this reader. It understands
//             bbolt's pages and buckets, but does not interpret etcd's keys and values.
// Invariants  Walk() reads each page at most once. A cycle or a page that is referenced twice is
//             reported as an error.
// Threads     BoltReader is not thread-safe.
// Ownership   The file must outlive the reader.
// Errors      A file that is not a bbolt database gives InvalidArgument. A corrupt page or bucket
//             gives DataLoss, with a message that names it.
// Limits      The reader keeps in memory the pages from the root to the current leaf, one chunk of
//             a ReadAhead, and one bit per page of the file. A tree may be at most kDepthMax levels
//             deep. The page size must be between 512 bytes and 16 MiB.
// Sources     docs/dev/on-disk-format.md.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/snapshot/read_ahead.h"

namespace mainstay::snapshot {

class BoltReader {
 public:
  static constexpr int kDepthMax = 40;
  using BucketVisitor = std::function<Status(std::string_view bucket)>;
  using PairVisitor =
      std::function<Status(std::string_view bucket, std::string_view key, std::string_view value)>;

  // Opens the database, using the newer of its valid meta pages.
  static StatusOr<BoltReader> Open(const File& file);

  // Visits all buckets in name order, and each bucket's entries in key order. Calls the `bucket`
  // callback at the start of a bucket, and the `pair` callback for each entry. Stops at the first
  // error from a callback and returns it. A nested bucket is an error, because etcd has none. The
  // bucket named `skipped` is not read.
  Status Walk(const BucketVisitor& bucket,
              const PairVisitor& pair,
              std::optional<std::string_view> skipped = std::nullopt);
  // The same, but reads the pages from `pages`, which must be over the same file.
  Status Walk(ReadAhead& pages,
              const BucketVisitor& bucket,
              const PairVisitor& pair,
              std::optional<std::string_view> skipped = std::nullopt);

  // Returns the note (bolt_format.h), which is empty in a file that etcd has written. Fails only if
  // the file cannot be read.
  StatusOr<std::string> ReadNote() const;

  uint64_t page_bytes() const { return page_bytes_; }
  // Returns the size of the database in bytes. The file may be larger, because a SHA-256 digest or
  // unused space can follow the database.
  uint64_t database_bytes() const { return page_bytes_ * high_water_; }

 private:
  struct Meta {
    uint64_t page_bytes = 0, root = 0, high_water = 0, txid = 0;
  };
  // The range [low, high) in which all keys of a page must lie, according to its parent page. An
  // unset bound means that the range is unlimited on that side.
  struct Bounds {
    std::optional<std::string_view> low, high;
  };
  struct Element {
    uint32_t flags = 0;
    std::string_view key, value;
    uint64_t child = 0;
  };
  using ElementVisitor = std::function<Status(const Element&)>;

  BoltReader(const File& file, const Meta& meta)
      : file_(&file),
        page_bytes_(meta.page_bytes),
        root_(meta.root),
        high_water_(meta.high_water) {}
  static std::optional<Meta> ReadMeta(const File& file, uint64_t offset);
  StatusOr<std::string> ReadPage(ReadAhead& pages, uint64_t id);
  static Status Elements(std::string_view page,
                         const std::string& where,
                         bool branch,
                         const ElementVisitor& visit);
  Status WalkTree(
      ReadAhead& pages, uint64_t id, int depth, const Bounds& bounds, const ElementVisitor& leaf);
  Status WalkBucket(ReadAhead& pages,
                    const Element& element,
                    const BucketVisitor& bucket,
                    const PairVisitor& pair);

  const File* file_;
  uint64_t page_bytes_;
  uint64_t root_;
  uint64_t high_water_;
  std::vector<bool> used_;
};

}  // namespace mainstay::snapshot
