// Tests the copy-on-write tree of the key index against a std::map with random edits. Older
// versions of the tree, which readers may still hold, must never change.
#include "store/mvcc/tree.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/env/random.h"

namespace mainstay::mvcc {
namespace {

constexpr uint64_t kKeys = 3000;

std::string KeyOf(uint64_t i) {
  return "key" + std::to_string(i * 7919 % 100'003);
}

struct Kept {
  const Node* root;
  std::map<std::string, KeyVersion> model;
};

void Compare(const Kept& kept) {
  Usage usage;
  TreeCursor cursor(kept.root);
  cursor.Seek("");
  for (const auto& [key, version] : kept.model) {
    ASSERT_TRUE(cursor.Valid());
    ASSERT_EQ(cursor.record()->key(), key);
    ASSERT_EQ(cursor.record()->newest.mod, version.mod) << key;
    ASSERT_EQ(FindKey(kept.root, key), cursor.record());
    ASSERT_EQ(UsageBefore(kept.root, key), usage) << key;
    ASSERT_EQ(FindByteOffset(kept.root, usage.bytes()), cursor.record());
    usage += version.tombstone ? Usage{0, 0, LogicalBytes(version)}
                               : Usage{1, LogicalBytes(version), 0, std::ssize(key)};
    cursor.Next();
  }
  EXPECT_FALSE(cursor.Valid());
  EXPECT_EQ(TotalUsage(kept.root), usage);
}

void CompareLargest(const Kept& kept, const std::string& prefix, size_t count) {
  std::vector<uint32_t> expected, found;
  for (const auto& [key, version] : kept.model) {
    if (key.starts_with(prefix) && !version.tombstone) {
      expected.push_back(version.bytes);
    }
  }
  std::ranges::sort(expected, std::greater());
  expected.resize(std::min(expected.size(), count));
  for (const KeyRecord* record : FindLargest(kept.root, prefix, count)) {
    EXPECT_TRUE(record->key().starts_with(prefix)) << record->key();
    found.push_back(record->newest.bytes);
  }
  EXPECT_EQ(found, expected) << prefix;
}

// Returns how many keys a search for changes has visited.
size_t CompareChanges(const Kept& kept, int64_t from) {
  size_t visited = 0;
  ptrdiff_t changed = 0;
  TreeCursor cursor(kept.root);
  for (cursor.Seek(""); cursor.Valid(); cursor.NextChangedFrom(from), ++visited) {
    changed += cursor.record()->newest.mod >= from ? 1 : 0;
  }
  EXPECT_EQ(changed, std::ranges::count_if(
                         kept.model, [from](const auto& key) { return key.second.mod >= from; }))
      << from;
  return visited;
}

TEST(TreeEditorDeathTest, AnEditInvalidatesPositions) {
  TreeEditor tree(nullptr);
  Garbage garbage;
  tree.Set(tree.Find("b"), KeyRecord::Make("b", {}), &garbage);
  const Position old = tree.Find("b");
  tree.Set(tree.Find("a"), KeyRecord::Make("a", {}), &garbage);
  EXPECT_NE(tree.Find("b", old).path, old.path);
  EXPECT_DEATH(tree.Set(old, old.record, &garbage), "edits");
  DestroyTree(tree.root());
}

// An inner node keeps only some bytes of its separators, and pads a short one with zeros.
TEST(TreeEditorTest, OrdersKeysThatDifferLateOrInZeros) {
  SeededRandom random(3);
  TreeEditor tree(nullptr);
  Garbage garbage;
  std::map<std::string, KeyVersion> model;
  for (int step = 0; step < 20'000; ++step) {
    std::string key(1 + 49 * random.Below(5), 'k');
    for (uint64_t runs = random.Below(7); runs > 0; --runs) {
      key.append(1 + 7 * random.Below(2), "\0k\xff"[random.Below(3)]);
    }
    tree.Set(tree.Find(key), KeyRecord::Make(key, model[key]), &garbage);
    // Remove whole leaves now and then, and their separators with them.
    auto at = model.find(key);
    for (int count = 0; step % 500 == 0 && count < 100 && at != model.end(); ++count) {
      tree.Remove(tree.Find(at->first), &garbage);
      at = model.erase(at);
    }
  }
  Compare({tree.root(), model});
  DestroyTree(tree.root());
}

TEST(TreeEditorTest, AgreesWithAMap) {
  SeededRandom random(11);
  TreeEditor tree(nullptr);
  Garbage garbage;
  std::map<std::string, KeyVersion> model;
  std::vector<Kept> versions;
  // The position that an earlier Find() returned. The test passes it to later calls as a search
  // hint. Find() must be correct even if the hint is stale or belongs to another key.
  Position hint;
  for (int64_t step = 1; step <= 60'000; ++step) {
    const std::string key = KeyOf(random.Below(kKeys));
    const auto known = model.find(key);
    if (random.Below(2) == 0) {
      hint = tree.Find(key, hint);
      const KeyRecord* found = hint.record;
      ASSERT_EQ(found != nullptr, known != model.end()) << key;
      ASSERT_TRUE(found == nullptr || found->newest.mod == known->second.mod) << key;
    } else if (random.Below(2) == 0) {
      hint = tree.Find(KeyOf(random.Below(kKeys)));  // This hint is for an unrelated key.
    }
    if (known != model.end() && random.Below(3) == 0) {
      tree.Remove(tree.Find(key), &garbage);
      model.erase(known);
    } else {
      const KeyVersion version{.mod = step,
                               .bytes = static_cast<uint32_t>(random.Below(1000)),
                               .tombstone = random.Below(4) == 0};
      tree.Set(tree.Find(key, hint), KeyRecord::Make(key, version), &garbage);
      model[key] = version;
    }
    if (step % 200 == 0) {
      const size_t visited = CompareChanges({tree.root(), model}, step - 5);
      EXPECT_LT(visited, 600u);
    }
    if (random.Below(100) == 0) {
      tree.NextVersion();
    }
    if (step % 5000 == 0) {
      versions.push_back({tree.root(), model});
      tree.NextVersion();
    }
  }
  for (const Kept& kept : versions) {
    Compare(kept);
    CompareLargest(kept, "", kKeys);
    CompareLargest(kept, "key4", 10);
    CompareLargest(kept, "key77", 100);
    CompareLargest(kept, "other", 1);
  }
  garbage.Free();
  DestroyTree(tree.root());
}

TEST(TreeEditorTest, ABulkLoadedTreeFindsItsLargestValues) {
  SeededRandom random(12);
  Kept kept{};
  for (uint64_t i = 0; i < kKeys; ++i) {
    kept.model[KeyOf(i)] = {.mod = static_cast<int64_t>(random.Below(1000)),
                            .bytes = static_cast<uint32_t>(random.Below(100'000))};
  }
  LeafRun run;
  for (const auto& [key, version] : kept.model) {
    run.Add(KeyRecord::Make(key, version));
  }
  TreeEditor tree(nullptr);
  tree.BulkLoad({&run, 1});
  kept.root = tree.root();
  CompareChanges(kept, 999);
  CompareLargest(kept, "", 200);
  DestroyTree(tree.root());
}

TEST(KeyRecordTest, ASearchFindsEachVersionOfALongHistory) {
  // Give the key so many versions that a linear search would make the test time out.
  constexpr int64_t kVersions = 300'003;
  std::vector<KeyVersion> versions;
  for (int64_t i = kVersions; i-- > 1;) {
    versions.push_back({.mod = 2 * (i / 2), .sub = static_cast<uint32_t>(i % 2)});
  }
  // The older half is loaded at once, and the newer half is written one version at a time.
  KeyRecordBuilder builder;
  const size_t half = versions.size() / 2;
  for (size_t i = half; i < versions.size(); ++i) {
    builder.Add(versions[i]);
  }
  KeyRecord* record = builder.Finish("k");
  for (size_t i = half; i-- > 0;) {
    std::free(std::exchange(record, KeyRecord::Make("k", versions[i], record)));
  }
  for (const KeyVersion& v : versions) {
    ASSERT_EQ(*record->UpTo(v.revision()), v);
    ASSERT_EQ(record->At(v.mod + 1)->mod, v.mod);
  }
  EXPECT_FALSE(record->UpTo({0, 0}));
  EXPECT_EQ(record->key(), "k");
  KeyRecord::Destroy(record);
}

TEST(BulkLoadTest, ShortRunsOfLongKeysShareTheirLeaves) {
  constexpr size_t kKeyBytes = 10'000;
  std::vector<LeafRun> runs(60);
  for (size_t i = 0; i < runs.size(); ++i) {
    runs[i].Add(KeyRecord::Make(std::string(kKeyBytes, static_cast<char>(i)), {.mod = 1}));
  }
  TreeEditor tree(nullptr);
  tree.BulkLoad(runs);
  EXPECT_EQ(TotalUsage(tree.root()).keys, 60);
  EXPECT_NE(FindKey(tree.root(), std::string(kKeyBytes, 45)), nullptr);
  EXPECT_LT(tree.node_bytes(), int64_t{2 * kKeyBytes});
  DestroyTree(tree.root());
}

}  // namespace
}  // namespace mainstay::mvcc
