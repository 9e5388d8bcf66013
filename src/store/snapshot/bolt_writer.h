// BoltWriter: makes a bbolt database image of buckets whose pairs come in key order.
//
// Role        The codec of etcd's snapshot files; knows pages, not what is in them.
// Invariants  The image is a function of the pairs alone: equal content, equal bytes. It passes
//             bbolt's own checker. Measuring gives the same layout as writing. Each bucket is
//             ended before the next one begins.
// Threads     One.
// Limits      Memory: one leaf, one branch page for each level of the tree, and what the caller
//             leaves in `pages`.
// Sources     docs/on-disk-format.md, "Snapshot file".
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay::snapshot {

inline constexpr size_t kPageBytes = 4096;

class BoltWriter {
 public:
  // Appends pages to `pages`, from the image's third on; the caller may take them away at any time.
  explicit BoltWriter(std::string* pages) : pages_(pages) {}
  // Makes nothing: only finds out the layout that the same pairs have in an image.
  BoltWriter() = default;

  // Buckets in bytewise order of their names, each once.
  void BeginBucket(std::string_view name);
  // Keys ascending, not empty.
  void Add(std::string_view key, std::string_view value);
  // The same for a value of which only the size is known. REQUIRES: nothing is made.
  void AddSizeOnly(std::string_view key, size_t value_bytes);
  void EndBucket();

  struct Layout {
    uint64_t root_page = 0;
    uint64_t pages = 0;  // with the first two
    uint64_t bytes() const { return pages * kPageBytes; }
    friend bool operator==(const Layout&, const Layout&) = default;
  };
  // Once, at the end.
  Layout Finish();
  // The two pages that come first in the image, and can only be known last.
  static std::string MetaPages(const Layout& layout);

 private:
  struct Element {
    uint32_t key_bytes, value_bytes;
  };
  struct Bucket {
    std::string name, header;
  };
  struct Child {
    std::string first;
    uint64_t page;
  };
  // The children of a branch page that is not made yet.
  struct Level {
    std::vector<Child> children;
    size_t bytes = 0;
  };
  void Place(std::string_view key, size_t value_bytes);
  void Append(std::string_view key, size_t value_bytes);
  void TakeLeaf(uint32_t element_flags, std::string* out);
  void FlushLeaf(uint32_t element_flags);
  void AddChild(size_t height, Child child);
  void FlushBranch(size_t height, size_t count);
  uint64_t FinishTree();
  void BeginPage(uint16_t flags, size_t count, size_t bytes);
  uint64_t EndPage(size_t bytes);

  std::string* const pages_ = nullptr;
  uint64_t next_page_ = 2;
  std::string bucket_;
  // The leaf that is being filled: keys and values one after the other.
  std::vector<Element> elements_;
  std::string data_;
  size_t leaf_bytes_ = 16;
  std::string first_key_, last_key_;
  std::vector<Level> levels_;    // from the leaves up
  std::vector<Bucket> buckets_;  // for the root
};

}  // namespace mainstay::snapshot
