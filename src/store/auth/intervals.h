// Intervals is a union of key ranges. Each user has two of these sets: the keys that the user may
// read, and the keys that the user may write.
//
// Threads     After Build(), the object is immutable and can be read from any thread.
// Sources     etcd: server/auth/range_perm_cache.go. There is one difference. If a requested range
//             ends before its start key, Cover() checks only the start key, whereas etcd's result
//             depends on the shape of its interval tree.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace mainstay::auth {

class Intervals {
 public:
  // Adds the range [key, range_end), with `range_end` interpreted as in a RangeRequest. An empty
  // range is ignored.
  void Add(std::string_view key, std::string_view range_end);
  // Sorts the ranges and merges those that overlap or touch. Call this after the last Add().
  void Build();
  // Returns true if the added ranges together contain every key of [key, range_end).
  // REQUIRES: Build() was called.
  bool Cover(std::string_view key, std::string_view range_end) const;
  // Returns the first key after `key` that the ranges do not contain, or an empty string if there is
  // none. REQUIRES: Cover(key, "").
  std::string_view EndOfRangeAround(std::string_view key) const { return LastFrom(key)->end; }
  bool empty() const { return intervals_.empty(); }

 private:
  struct Interval {
    std::string begin;
    std::string end;  // Exclusive end. Empty means that there is no upper bound.
  };
  // Returns the last range that begins at or before `key`, or null if there is none.
  const Interval* LastFrom(std::string_view key) const;

  // The ranges. Build() sorts them and merges those that overlap or touch.
  std::vector<Interval> intervals_;
};

}  // namespace mainstay::auth
