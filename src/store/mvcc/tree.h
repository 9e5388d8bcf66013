// The key index: an in-memory, copy-on-write B+tree of KeyRecords. Inner nodes sum the keys and
// bytes below them, so a range can be measured in O(log n) time. A published tree never changes. The
// writer copies each node the first time that a batch modifies it.
//
// Invariants  Leaves hold their keys in order. In an inner node, usages[i] is the Usage of all
//             keys under child i, and largest[i] is the highest Usage::live_bytes of one of them.
//             A Position is valid only until the next Set() or Remove().
// Threads     Any thread may read a published root while it holds that root's PublishedState. Only
//             the apply thread edits the tree.
// Ownership   Nodes, separators and KeyRecords that an edit replaces are added to a Garbage list.
//             They are freed when no view can reach them any more (see published_state.h).
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "store/mvcc/key_record.h"

namespace mainstay::mvcc {

struct Node;

// A list of memory blocks that are no longer part of the newest tree, but that readers of older
// trees may still use. Free() or the destructor frees the blocks.
class Garbage {
 public:
  Garbage() = default;
  Garbage(const Garbage&) = delete;
  Garbage& operator=(const Garbage&) = delete;
  Garbage(Garbage&&) = default;
  Garbage& operator=(Garbage&&) = default;
  ~Garbage() { Free(); }
  // Takes ownership of one malloc() block of the index, such as a node or a KeyRecord. Free() frees
  // only this block, and not the blocks that it points to.
  void Add(const void* block, size_t bytes) {
    blocks_.push_back(block);
    bytes_ += bytes + sizeof block;
  }
  void Free();
  // Returns the amount of memory that Free() would release.
  size_t bytes() const { return bytes_; }

 private:
  std::vector<const void*> blocks_;
  size_t bytes_ = 0;
};

// Builds the tree's leaves for a sorted sequence of keys, as input for TreeEditor::BulkLoad().
// Several threads can load an index in parallel by each filling their own LeafRun.
class LeafRun {
 public:
  // Appends `record`. REQUIRES: its key is greater than all keys added before.
  void Add(const KeyRecord* record);
  bool empty() const { return leaves_.empty(); }

 private:
  friend class TreeEditor;
  struct Child {
    const Node* node;
    std::string_view first;
    Usage usage;
    uint32_t largest;
  };
  std::vector<Child> leaves_;
};

constexpr int kTreeDepthMax = 16;

// The result of searching the tree for a key: the key's KeyRecord, and the path from the root to
// the key's slot in a leaf.
struct Position {
  const KeyRecord* record = nullptr;          // Null if the key is not in the tree.
  std::array<uint8_t, kTreeDepthMax> path{};  // The child or slot index at each level.
  // The tree's edit counter at the time of the search. The Position becomes stale when the tree is
  // edited again.
  uint64_t edits = 0;
};

// Modifies the tree by copy-on-write. A node that was created since the last NextVersion() is
// edited in place. An older node is copied first, because readers may be using it. To tell them
// apart, Node::birth records the tree version that created each node.
class TreeEditor {
 public:
  explicit TreeEditor(const Node* root) : root_(root) {}
  const Node* root() const { return root_; }
  // Returns the memory of the nodes and separators that this editor has put into the newest tree.
  int64_t node_bytes() const { return static_cast<int64_t>(node_bytes_); }
  // Starts a new tree version. All existing nodes become immutable, so readers can share them.
  void NextVersion() { ++birth_; }
  // Returns the position of `key`. If `hint` is the result of an earlier search for the same key
  // and the tree has not changed since, returns `hint` without searching.
  Position Find(std::string_view key, const Position& hint = {}) const;
  // Stores `record` at the position `at`. If the key already has a KeyRecord (at.record), the old
  // KeyRecord is added to `garbage`. The key's older versions are not added to `garbage`, because
  // `record` may still point to them.
  // REQUIRES: `at` is the result of Find() for the record's key.
  void Set(const Position& at, const KeyRecord* record, Garbage* garbage);
  // Removes a key from the tree. REQUIRES: `at` is the result of a Find() that has found the key.
  void Remove(const Position& at, Garbage* garbage);
  // Builds the tree from the leaves of `runs`, which are in key order. REQUIRES: the tree is empty.
  void BulkLoad(std::span<const LeafRun> runs);

 private:
  struct Split {
    const Node* right = nullptr;
    const char* separator = nullptr;
  };
  // Returns a writable form of `node`. If `node` was created since the last NextVersion(), returns
  // `node` itself. Otherwise returns a new copy, and adds `node` to `garbage`.
  Node* Own(const Node* node, Garbage* garbage);
  // These methods add a block to the tree or remove one, and keep node_bytes() up to date.
  template <class T>
  T* AddNode();
  const char* AddSeparator(std::string_view key);
  void Discard(const void* block, size_t bytes, Garbage* garbage);
  void Replace(const Position& old, const KeyRecord* record, Garbage* garbage);
  Node* InsertInLeaf(Node* owned, const KeyRecord* record, Split* split);
  Node* InsertIn(const Node* node,
                 const uint8_t* path,
                 const KeyRecord* record,
                 Split* split,
                 Garbage* garbage);
  Node* RemoveIn(const Node* node, const uint8_t* path, const Usage& removed, Garbage* garbage);

  const Node* root_;
  uint64_t birth_ = 1;
  uint64_t edits_ = 0;
  size_t node_bytes_ = 0;
};

// Returns the KeyRecord of `key`, or null if the key is not in the tree. A deleted key stays in the
// tree until it is compacted, so the result's newest version may be a tombstone.
const KeyRecord* FindKey(const Node* root, std::string_view key);
// Returns the usage of the keys that sort before `key`.
Usage UsageBefore(const Node* root, std::string_view key);
// Returns the usage of all keys in the tree.
Usage TotalUsage(const Node* root);
// Returns the first KeyRecord at which the running total of Usage::bytes(), in key order, exceeds
// `offset`. Returns null if the whole tree has at most `offset` bytes.
const KeyRecord* FindByteOffset(const Node* root, int64_t offset);
// Returns the `count` live KeyRecords under `prefix` whose newest versions are largest, the largest
// first. It visits only the nodes on the paths to those KeyRecords and to both ends of the prefix.
std::vector<const KeyRecord*> FindLargest(const Node* root, std::string_view prefix, size_t count);
// Frees all memory of the tree, including its KeyRecords and their versions. REQUIRES: the tree has
// no readers.
void DestroyTree(const Node* root);

// Iterates over the KeyRecords of a tree in key order, including those of deleted keys.
class TreeCursor {
 public:
  explicit TreeCursor(const Node* root) : root_(root) {}
  // Moves to the first KeyRecord whose key is at or after `key`.
  void Seek(std::string_view key);
  bool Valid() const { return depth_ > 0; }
  const KeyRecord* record() const;
  void Next();
  // Advances to the nearest key that is not deleted, which may be the current one. Takes O(log n)
  // time, however many deleted keys it passes. Returns Valid().
  bool SkipDeleted();
  // Like Next(), but may also skip keys that were last changed before `revision`.
  void NextChangedFrom(int64_t revision);

 private:
  void Descend(const Node* node);
  void Climb();
  const Node* root_;
  struct Step {
    const Node* node;
    int index;
  };
  Step path_[kTreeDepthMax];
  int depth_ = 0;
};

}  // namespace mainstay::mvcc
