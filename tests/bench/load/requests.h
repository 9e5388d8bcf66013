// Requests encodes the requests of the load generator's unary workloads.
//
//   Requests requests(options);
//   Request request = requests.Next();
//   // Send the request. Then, if request.slot >= 0:
//   requests.Learn(request, response);
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/env/random.h"
#include "tests/bench/load/caller.h"

namespace mainstay::bench {

inline constexpr std::string_view kRange = "/etcdserverpb.KV/Range";

struct Request {
  std::string_view path;
  std::string message;
  // The number of the key whose mod_revision this transaction compares, or -1 for other requests.
  int64_t slot = -1;
};

// Returns the range_end that selects all keys with `prefix`.
std::string PrefixEnd(std::string prefix);
// Returns a RangeRequest for up to --limit keys with the prefix, starting at the key `from`.
std::string RangeFrom(const std::string& from, const Options& options);
// Makes a unary call and returns its response. Exits the process if the call fails.
std::string CallAndWait(Client& client, std::string_view path, std::string_view message);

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
  // Lists the existing keys and their revisions, if the workload needs them.
  void Prepare(Client& client);
  // Updates the known revisions from the response to `request`.
  void Learn(const Request& request, std::string_view response);

 private:
  using Maker = Request (Requests::*)();
  static Maker FindMaker(const std::string& work);

  std::string Key(int64_t i) const;
  std::string_view Value();
  // Returns the number of the next key. The sequential order keeps counting beyond --keys.
  int64_t NextKey();
  int64_t ExistingKey() { return NextKey() % o_.keys; }
  Request PutNext() { return Put(NextKey()); }
  Request Get() { return PointRead(Key(ExistingKey()), false); }
  Request GetSerializable() { return PointRead(Key(ExistingKey()), true); }
  Request GetListed() { return PointRead(listed_[random_.Below(listed_.size())], false); }
  static Request PointRead(const std::string& key, bool serializable);
  Request List() { return {kRange, RangeFrom(o_.prefix, o_)}; }
  Request Count();
  Request Update() { return GuardedWrite(ExistingKey()); }
  Request GuardedWrite(int64_t slot);
  Request LeaseGrant();
  Request Snapshot() { return {"/etcdserverpb.Maintenance/Snapshot", {}}; }

  const Options o_;
  const Maker next_;
  SeededRandom random_;
  const bool sequential_;
  int64_t next_key_ = 0;
  std::string letters_;
  std::vector<int64_t> revisions_;   // The mod_revision of each key, or 0 if it does not exist.
  std::vector<std::string> listed_;  // The keys that get-listed reads.
};

}  // namespace mainstay::bench
