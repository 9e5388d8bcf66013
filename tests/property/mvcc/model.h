// Model is a naive reference implementation of mvcc::Store for property tests. It keeps every
// version of every key in a map and scans the map for each request. It was written from etcd's
// semantics, independently of the store's code.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "store/mvcc/request.h"

namespace mainstay::mvcc {

struct ModelKv {
  std::string key, value;
  int64_t create = 0, mod = 0, version = 0, lease = 0;
  friend bool operator==(const ModelKv&, const ModelKv&) = default;
};

// One entry of etcd's `key` bucket: a put or a tombstone at the revision (main, sub).
struct ModelEntry {
  int64_t main = 0, sub = 0;
  bool tombstone = false;
  ModelKv kv;
};

struct ModelRange {
  std::vector<ModelKv> kvs;
  int64_t count = 0;
  bool more = false;
};

struct ModelTxn {
  bool succeeded = false;
  // The results as text, one line per operation, with nested transactions in brackets. The tests
  // format the store's results in the same way and compare the two.
  std::string text;
};

class Model {
 public:
  // The write methods return their result as text. They return std::nullopt or false where the
  // store must return an error.
  std::optional<std::string> Put(const PutRequest& request);
  std::string DeleteRange(const DeleteRangeRequest& request);
  std::optional<ModelTxn> Txn(const TxnRequest& request);
  void DeleteLeasedKeys(int64_t lease);
  bool Compact(int64_t revision);

  int64_t revision() const { return revision_; }
  int64_t compacted() const { return compacted_; }
  // Returns the result of a range request, or std::nullopt if the store must return an error.
  std::optional<ModelRange> Range(const RangeRequest& request) const;
  // Returns the entries that etcd's `key` bucket would hold after compaction, in revision order.
  std::vector<ModelEntry> Entries() const;
  // Returns the entries that the revision `main` wrote.
  std::vector<ModelEntry> EntriesAt(int64_t main) const;
  // Returns the key-value of `key` at revision `at`, or std::nullopt if the key did not exist then.
  std::optional<ModelKv> Get(const std::string& key, int64_t at) const;
  // Returns the key-value that `entry` replaced, or std::nullopt if the key did not exist.
  std::optional<ModelKv> Before(const ModelEntry& entry) const;
  // Returns the hash that HashKV must return for revision `at`.
  uint32_t Hash(int64_t at) const;
  // Returns the size in bytes that the store must report for the retained entries.
  int64_t LogicalBytes() const;
  // Returns each existing key that is attached to a lease, together with the lease ID.
  std::vector<std::pair<std::string, int64_t>> LeasedKeys() const;
  bool LeaseExists(int64_t id) const { return id == 7 || id == 8; }

 private:
  struct Writing {
    int64_t main = 0;
    int64_t sub = 0;
  };
  ModelRange RangeAt(const RangeRequest& request, int64_t at) const;
  std::optional<ModelKv> Live(const std::string& key) const { return Get(key, revision_ + 1); }
  std::vector<ModelKv> LiveIn(KeyRange range, int64_t at) const;
  bool Holds(const Compare& compare) const;
  void Choose(const TxnRequest& request, std::vector<bool>* path) const;
  bool Allowed(const TxnRequest& request, const std::vector<bool>& path, size_t* at) const;
  std::string Run(const TxnRequest& request, const std::vector<bool>& path, size_t* at, Writing* w);
  std::string PutIn(const PutRequest& request, Writing* w);
  std::string DeleteIn(const DeleteRangeRequest& request, Writing* w);
  void Finish(const Writing& w) { revision_ += w.main != 0 ? 1 : 0; }

  std::map<std::string, std::vector<ModelEntry>> keys_;  // The entries of each key, oldest first.
  int64_t revision_ = 1;
  int64_t compacted_ = -1;
};

std::string Describe(const ModelKv& kv);
std::string Describe(const ModelRange& range);
// Returns the bytes that etcd's `key` bucket stores as the value for this put or tombstone.
std::string EncodeModelKv(const ModelKv& kv, bool tombstone);
// Returns the bytes that etcd's `key` bucket uses as the key for the revision (main, sub).
std::string RevisionBytes(int64_t main, int64_t sub, bool tombstone);

}  // namespace mainstay::mvcc
