// Tree: the ordered, counted key index. A persistent B+tree: what is published never changes, and a
// writer copies the nodes on its path once per version.
//
// Invariants  Leaves hold keys in order; counts_[i] of an inner node is the number of live keys
//             under child i.
//             A Position is used only until the next Set() or Remove().
// Threads     A published root: any, while its version lives. Editing: "apply".
// Ownership   Nodes, separators and records replaced by an edit go to the editor's garbage and are
//             freed when no view that can reach them is left (published_state.h).
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "store/mvcc/key_record.h"

namespace mainstay::mvcc {

struct Node;

// What edits replaced; freed by Free().
class Garbage {
 public:
  Garbage() = default;
  Garbage(const Garbage&) = delete;
  Garbage& operator=(const Garbage&) = delete;
  Garbage(Garbage&&) = default;
  Garbage& operator=(Garbage&&) = default;
  ~Garbage() { Free(); }
  // A node, a separator, a version, or a record without its older versions.
  void Add(const void* block, size_t bytes) {
    blocks_.push_back(block);
    bytes_ += bytes + sizeof block;
  }
  void Free();
  // The memory that Free() releases.
  size_t bytes() const { return bytes_; }

 private:
  std::vector<const void*> blocks_;
  size_t bytes_ = 0;
};

// The leaves of some keys, from which trees are built. Several threads may fill one each.
class LeafRun {
 public:
  // REQUIRES: its key is greater than all before it.
  void Add(const KeyRecord* record);

 private:
  friend class TreeEditor;
  struct Child {
    const Node* node;
    std::string_view first;
    int64_t live;
  };
  std::vector<Child> leaves_;
};

constexpr int kTreeDepthMax = 16;

// The result of a search: the key's record, and the path to it.
struct Position {
  const KeyRecord* record = nullptr;          // null if the key is not in the tree
  std::array<uint8_t, kTreeDepthMax> path{};  // the slot on each level
  uint64_t edits = 0;                         // the tree's count at the time
};

// Edits one working version. `birth` numbers versions; nodes born in this one are edited in place.
class TreeEditor {
 public:
  explicit TreeEditor(const Node* root) : root_(root) {}
  const Node* root() const { return root_; }
  // Starts the next version: every node that exists now is shared with readers.
  void NextVersion() { ++birth_; }
  // Searches for `key`, unless `hint` is still valid and is the position of that key.
  Position Find(std::string_view key, const Position& hint = {}) const;
  // Inserts `record`, or replaces at.record without another search. The old record goes to the
  // garbage, without its older versions. REQUIRES: `at` is the position of the record's key.
  void Set(const Position& at, const KeyRecord* record, Garbage* garbage);
  // Takes the key out. REQUIRES: it is there.
  void Remove(std::string_view key, Garbage* garbage);
  // Builds a tree of leaves in key order. REQUIRES: it has none.
  void BulkLoad(std::span<const LeafRun> runs);

 private:
  struct Split {
    const Node* right = nullptr;
    const char* separator = nullptr;
  };
  Node* Own(const Node* node, Garbage* garbage);
  void Replace(const Position& old, const KeyRecord* record, Garbage* garbage);
  Node* InsertIn(const Node* node,
                 const uint8_t* path,
                 const KeyRecord* record,
                 Split* split,
                 Garbage* garbage);
  Node* RemoveIn(const Node* node, std::string_view key, int* live_delta, Garbage* garbage);

  const Node* root_;
  uint64_t birth_ = 1;
  uint64_t edits_ = 0;
};

const KeyRecord* FindKey(const Node* root, std::string_view key);
// Live keys before `key`.
int64_t LiveBefore(const Node* root, std::string_view key);
int64_t LiveTotal(const Node* root);
// Frees every node, separator, record and version. REQUIRES: the tree has no readers.
void DestroyTree(const Node* root);

// Walks records in key order.
class TreeCursor {
 public:
  explicit TreeCursor(const Node* root) : root_(root) {}
  // To the first record at or after `key`.
  void Seek(std::string_view key);
  bool Valid() const { return depth_ > 0; }
  const KeyRecord* record() const;
  void Next();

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
