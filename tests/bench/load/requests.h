// Requests encodes the requests of the load generator's unary workloads.
//
//   Requests requests(options);
//   Request request = requests.Next();
//   // Send the request. Then, if request.slot >= 0 or request.compaction is true:
//   requests.Learn(request, response);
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
  // The number of the key whose mod_revision this transaction compares, or -1 for other requests.
  int64_t slot = -1;
  bool compaction = false;  // True for a compaction, whose response reports the store's revision.
};

// Returns the range_end that selects all keys with `prefix`.
std::string PrefixEnd(std::string prefix);

class Requests {
 public:
  explicit Requests(const Options& options);
  // Returns true if `work` names a unary workload.
  static bool Knows(const std::string& work);

  // Returns the next request of the workload that the options select.
  Request Next() { return (this->*next_)(); }
  // Returns a put of the key with the number `key`.
  Request Put(int64_t key);
  // Returns a request that writes the next --batch keys, starting at `*next`, and advances `*next`.
  Request PutBatch(int64_t* next);
  // Returns range requests that list the revisions of all keys, one page each. Pass each response
  // to LearnAll().
  std::vector<Request> ListRevisions() const;
  // Records the mod_revision of each key in a response to one of the ListRevisions() requests.
  void LearnAll(std::string_view response);
  // Updates the known revisions from the response to `request`.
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
  // The mod_revision of each key, or 0 if the key does not exist. The keys from o_.keys upward are
  // spare keys, which the mixed workload creates and deletes.
  std::vector<int64_t> revisions_;
  int64_t next_spare_ = 0;
  int64_t store_revision_ = 0;
};

}  // namespace mainstay::bench
