// Intervals: the union of the key ranges that a user may read, or write.
//
// Threads  Immutable once built; any.
// Sources  etcd: server/auth/range_perm_cache.go. An inverted range counts as its first key. etcd
//          agrees for one permission; with several, its answer depends on the shape of its tree.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace mainstay::auth {

class Intervals {
 public:
  // `range_end` as in a range request. Empty intervals are left out.
  void Add(std::string_view key, std::string_view range_end);
  // To be called once all are added. Intervals that touch become one.
  void Build();
  // True if all keys of [key, range_end) are in.
  bool Cover(std::string_view key, std::string_view range_end) const;

 private:
  struct Interval {
    std::string begin;
    std::string end;  // empty: without an end
  };
  std::vector<Interval> intervals_;  // after Build(): ascending, with gaps between them
};

}  // namespace mainstay::auth
