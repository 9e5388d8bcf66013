// Requests: the messages of each work, encoded.
//
//   Requests requests(options);
//   Request one = requests.Next();   // send it; then, if one.slot >= 0 or one.compaction
//   requests.Learn(one, answer);
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "tests/bench/load/caller.h"
#include "tests/bench/load/keys.h"

namespace mainstay::bench {

struct Request {
  std::string_view path;
  std::string message;
  Kind kind = Kind::kRead;
  int64_t slot = -1;        // the key whose revision the answer tells
  bool compaction = false;  // the answer tells the store's revision
};

// The end of the range of all keys that begin with `prefix`.
std::string PrefixEnd(std::string prefix);

class Requests {
 public:
  explicit Requests(const Options& options);
  static bool Knows(const std::string& work);

  Request Next() { return (this->*next_)(); }
  Request Put(int64_t key);
  // One request of a fill, from the key `*next` on, which it advances.
  Request PutBatch(int64_t* next);
  // Reads of the keys' revisions, for guards, and of the store's, a page each; their answers go to
  // LearnAll().
  std::vector<Request> ListRevisions() const;
  void LearnAll(std::string_view response);
  void Learn(const Request& request, std::string_view response);

 private:
  using Maker = Request (Requests::*)();
  static Maker Find(const std::string& work);

  std::string Key(int64_t i) const;
  std::string_view Value();
  int64_t ExistingKey() { return order_.Next() % o_.keys; }
  Request PutNext() { return Put(order_.Next()); }
  Request Get() { return PointRead(false); }
  Request GetSerializable() { return PointRead(true); }
  Request PointRead(bool serializable);
  Request List() { return Range(o_.prefix, o_.limit, false); }
  Request Page() { return Range(Key(ExistingKey()), o_.limit, false); }
  Request Count() { return Range(o_.prefix, 0, true); }
  Request Range(const std::string& from, int64_t limit, bool count_only) const;
  Request Update() { return GuardedWrite(ExistingKey()); }
  Request GuardedWrite(int64_t slot);
  Request Mixed();
  Request LeaseGrant();
  Request Compact();
  Request Defragment() { return {"/etcdserverpb.Maintenance/Defragment", {}, Kind::kWrite}; }
  Request Snapshot() { return {"/etcdserverpb.Maintenance/Snapshot", {}, Kind::kRead}; }

  const Options o_;
  const Maker next_;
  SeededRandom random_;
  KeyOrder order_;
  std::string letters_;
  // Of each key; 0: it is not there. Those from o_.keys on come and go.
  std::vector<int64_t> revisions_;
  int64_t next_spare_ = 0;
  int64_t store_revision_ = 0;
};

}  // namespace mainstay::bench
