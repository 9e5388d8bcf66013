// Tests the nodes of the key index while they split, empty and get copied: their summaries of the
// keys below them, how full they are, and that their memory is counted and freed.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/env/random.h"
#include "store/mvcc/tree.h"
#include "tests/unit/store/mvcc/heap_growth.h"

namespace mainstay::mvcc::tree_nodes {
namespace {

// A tree of numbered keys, which sort by their numbers.
struct NumberedTree {
  explicit NumberedTree(size_t padding_bytes = 0) : padding(padding_bytes, '.') {}
  ~NumberedTree() { DestroyTree(editor.root()); }

  std::string Key(uint64_t i) const { return std::to_string(100'000 + i) + padding; }
  // Returns a record with the next revision and a random size.
  const KeyRecord* NewRecord(uint64_t i, bool deleted = false) {
    const auto bytes = static_cast<uint32_t>(random.Below(1'000'000));
    return KeyRecord::Make(Key(i), {.mod = ++revision, .bytes = bytes, .tombstone = deleted});
  }
  void Set(uint64_t i, bool deleted = false) {
    editor.Set(editor.Find(Key(i)), NewRecord(i, deleted), &garbage);
  }
  void Remove(uint64_t i) {
    if (const Position position = editor.Find(Key(i)); position.record != nullptr) {
      editor.Remove(position, &garbage);
    }
  }
  void Load(uint64_t keys, uint64_t keys_per_run) {
    std::vector<LeafRun> runs(keys / keys_per_run + 1);
    for (uint64_t i = 0; i < keys; ++i) {
      runs[i / keys_per_run].Add(NewRecord(i));
    }
    editor.BulkLoad(runs);
  }

  // Compares the searches that rely on the summaries in the nodes with a scan of all keys.
  void ExpectRightSummaries(const std::string& prefix = "") const {
    const int64_t since[] = {revision, revision - 20};
    size_t live = 0, changed[] = {0, 0};
    TreeCursor cursor(editor.root());
    for (cursor.Seek(""); cursor.Valid(); cursor.Next()) {
      const KeyRecord& record = *cursor.record();
      live += record.live() && (prefix.empty() || record.key().starts_with(prefix));
      changed[0] += record.newest.mod >= since[0];
      changed[1] += record.newest.mod >= since[1];
    }
    for (const int i : {0, 1}) {
      size_t found = 0;
      for (cursor.Seek(""); cursor.Valid(); cursor.NextChangedFrom(since[i])) {
        found += cursor.record()->newest.mod >= since[i];
      }
      EXPECT_EQ(found, changed[i]) << "since revision " << since[i];
    }
    const std::vector<const KeyRecord*> largest = FindLargest(editor.root(), prefix, SIZE_MAX);
    EXPECT_EQ(largest.size(), live);
    EXPECT_TRUE(std::is_sorted(largest.data(), largest.data() + largest.size(),
                               [](auto a, auto b) { return a->newest.bytes > b->newest.bytes; }));
  }

  const std::string padding;
  SeededRandom random{7};
  int64_t revision = 0;
  Garbage garbage;
  TreeEditor editor{nullptr};
};

// So many keys need three levels of nodes.
constexpr uint64_t kKeyCount = 900;

TEST(TreeNodesTest, SummariesAreRightWheneverANodeIsAddedOrRemoved) {
  NumberedTree tree;
  int64_t node_bytes = -1;
  const auto check = [&] {
    if (std::exchange(node_bytes, tree.editor.node_bytes()) != tree.editor.node_bytes()) {
      tree.ExpectRightSummaries();
    }
  };
  for (uint64_t i = 0; i < 3 * kKeyCount; ++i, check()) {
    tree.Set(tree.random.Below(kKeyCount), /*deleted=*/i % 5 == 0);
  }
  tree.ExpectRightSummaries("1004");
  tree.ExpectRightSummaries("10057");
  for (uint64_t i = 0; i < kKeyCount; ++i, check()) {
    tree.Remove((i + kKeyCount / 3) % kKeyCount);
  }
  EXPECT_EQ(tree.editor.root(), nullptr);
  EXPECT_EQ(tree.editor.node_bytes(), 0);
}

TEST(TreeNodesTest, ALoadedTreeOfAnySizeHasRightSummariesAndCanBeEmptied) {
  // A loaded leaf has 30 keys, and a loaded inner node has 17 children.
  for (const uint64_t keys : {0u, 1u, 30u, 31u, 17u * 30, 17u * 30 + 1}) {
    for (const uint64_t keys_per_run : {5u, 1000u}) {
      SCOPED_TRACE(std::to_string(keys) + " keys in runs of " + std::to_string(keys_per_run));
      NumberedTree tree;
      tree.Load(keys, keys_per_run);
      tree.ExpectRightSummaries();
      EXPECT_EQ(TotalUsage(tree.editor.root()).keys, static_cast<int64_t>(keys));
      for (uint64_t i = keys; i-- > 0;) {
        tree.Remove(i);
      }
      EXPECT_EQ(tree.editor.root(), nullptr);
      EXPECT_EQ(tree.editor.node_bytes(), 0);
    }
  }
}

TEST(TreeNodesTest, OneCursorSeeksToTheKeyAfterEachGap) {
  NumberedTree tree;
  tree.Load(100, 100);
  TreeCursor cursor(tree.editor.root());
  for (uint64_t i = 1; i < 100; ++i) {
    cursor.Seek(tree.Key(i - 1) + "+");
    ASSERT_TRUE(cursor.Valid());
    ASSERT_EQ(cursor.record()->key(), tree.Key(i));
  }
  cursor.Seek(tree.Key(100));
  EXPECT_FALSE(cursor.Valid());
}

TEST(TreeNodesTest, ASearchForChangesSkipsTheUnchangedSubtrees) {
  NumberedTree tree;
  tree.Load(10'000, 10'000);
  tree.Set(5000);
  int visited = 0;
  TreeCursor cursor(tree.editor.root());
  for (cursor.Seek(""); cursor.Valid(); cursor.NextChangedFrom(tree.revision)) {
    ++visited;
  }
  EXPECT_LT(visited, 100);
}

// The next two tests repeat a search so often that they would time out if it scanned the tree.
constexpr uint64_t kLargeKeyCount = 60'000;

TEST(TreeNodesTest, DeletedKeysAreSkippedWithoutAScan) {
  NumberedTree tree;
  LeafRun run;
  for (uint64_t i = 0; i <= kLargeKeyCount; ++i) {
    run.Add(tree.NewRecord(i, /*deleted=*/i < kLargeKeyCount));
  }
  tree.editor.BulkLoad({&run, 1});
  const KeyRecord* const last = FindKey(tree.editor.root(), tree.Key(kLargeKeyCount));
  TreeCursor cursor(tree.editor.root());
  for (int i = 0; i < 100'000; ++i) {
    cursor.Seek("");
    ASSERT_TRUE(cursor.SkipDeleted() && cursor.record() == last);
  }
}

TEST(TreeNodesTest, TheLargestKeyIsFoundWithoutAScanAfterLargerOnesHaveGone) {
  NumberedTree tree;
  LeafRun run;
  for (uint64_t i = 0; i < kLargeKeyCount; ++i) {
    run.Add(i % 30 == 0 ? tree.NewRecord(i) : KeyRecord::Make(tree.Key(i), {}));
  }
  tree.editor.BulkLoad({&run, 1});
  for (uint64_t i = 0; i < kLargeKeyCount; i += 60) {
    tree.Set(i, /*deleted=*/true);
    tree.Remove(i + 30);
  }
  for (int i = 0; i < 10'000; ++i) {
    ASSERT_EQ(FindLargest(tree.editor.root(), "", 1).at(0)->newest.bytes, 0u);
  }
}

TEST(TreeNodesTest, ARemovalMakesAHintStale) {
  NumberedTree tree;
  tree.Set(1);
  const Position hint = tree.editor.Find(tree.Key(1));
  tree.Remove(1);
  EXPECT_EQ(tree.editor.Find(tree.Key(1), hint).record, nullptr);
}

TEST(TreeNodesTest, ANodeIsCopiedOnlyByTheFirstEditOfAVersion) {
  NumberedTree tree;
  tree.Set(1);
  tree.Set(2);
  EXPECT_EQ(tree.garbage.bytes(), 0u);
  const Node* const published = tree.editor.root();
  tree.editor.NextVersion();
  tree.Set(3);
  tree.Set(4);
  EXPECT_EQ(TotalUsage(published).keys, 2);
  EXPECT_EQ(TotalUsage(tree.editor.root()).keys, 4);
  // The garbage is the only leaf, and the pointer to it.
  EXPECT_EQ(tree.garbage.bytes(), static_cast<size_t>(tree.editor.node_bytes()) + sizeof(void*));
  tree.garbage.Free();
  EXPECT_EQ(tree.garbage.bytes(), 0u);
}

TEST(TreeNodesTest, AscendingKeysFillTheNodesAndDescendingKeysFillHalfOfEach) {
  constexpr uint64_t kMany = 6000;
  NumberedTree loaded, ascending, descending;
  loaded.Load(kMany, kMany);
  for (uint64_t i = 0; i < kMany; ++i) {
    ascending.Set(i);
    descending.Set(kMany - i);
  }
  EXPECT_LE(ascending.editor.node_bytes(), loaded.editor.node_bytes());
  EXPECT_LE(descending.editor.node_bytes(), loaded.editor.node_bytes() * 5 / 2);
}

TEST(TreeNodesTest, ARunNeedsLittleMemoryBesideItsRecords) {
  NumberedTree tree;
  std::vector<const KeyRecord*> records;
  for (uint64_t i = 0; i < kKeyCount; ++i) {
    records.push_back(tree.NewRecord(i));
  }
  const int64_t before = AllocatedHeapBytes();
  LeafRun run;
  for (const KeyRecord* record : records) {
    run.Add(record);
  }
  EXPECT_LT(AllocatedHeapBytes() - before, 16 * std::ssize(records) + kHeapNoiseBytes);
  tree.editor.BulkLoad({&run, 1});
}

TEST(TreeNodesTest, CopiesOfNodesTakeTheMemoryOfTheOriginalsUntilTheTreeIsDestroyed) {
  const auto copy_all_nodes = [] {
    NumberedTree tree;
    tree.Load(6000, 6000);
    const int64_t before = AllocatedHeapBytes();
    for (uint64_t i = 0; i < 6000; i += 30) {
      tree.Set(i);
      tree.garbage.Free();
    }
    EXPECT_LT(AllocatedHeapBytes() - before, kHeapNoiseBytes);
  };
  EXPECT_LT(HeapBytesLeftBy(copy_all_nodes), kHeapNoiseBytes);
}

TEST(TreeNodesTest, TheGarbageAndTheTreeTogetherFreeAllMemory) {
  const auto edit = [] {
    NumberedTree tree(/*padding_bytes=*/2000);
    tree.Load(kKeyCount, 5);
    for (uint64_t i = 0; i < kKeyCount / 2; ++i) {
      tree.editor.NextVersion();
      tree.Set(2 * i);
      tree.Remove(i);
    }
  };
  EXPECT_LT(HeapBytesLeftBy(edit), kHeapNoiseBytes);
}

}  // namespace
}  // namespace mainstay::mvcc::tree_nodes
