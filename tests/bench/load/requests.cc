#include "tests/bench/load/requests.h"

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <map>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"

namespace mainstay::bench {
namespace {

constexpr size_t kLetters = 1 << 20;

// Decodes a KeyValue. Returns its mod_revision and stores its key in `key`.
int64_t ReadKeyValue(std::string_view message, std::string_view* key) {
  int64_t revision = 0;
  for (WireReader kv(message); kv.Next();) {
    if (kv.field() == 1) {
      *key = kv.bytes();
    } else if (kv.field() == 3) {
      revision = kv.i64();
    }
  }
  return revision;
}

int64_t HeaderRevision(std::string_view header) {
  int64_t revision = 0;
  for (WireReader r(header); r.Next();) {
    revision = r.field() == 3 ? r.i64() : revision;
  }
  return revision;
}

// Returns the mod_revision of the key that a transaction read in its failure branch, or 0 if the
// key does not exist. `response_op` is an encoded ResponseOp.
int64_t RevisionInFailureBranch(std::string_view response_op) {
  std::string_view key;
  int64_t revision = 0;
  for (WireReader op(response_op); op.Next();) {
    for (WireReader range(op.bytes()); range.Next();) {
      revision = range.field() == 2 ? ReadKeyValue(range.bytes(), &key) : revision;
    }
  }
  return revision;
}

}  // namespace

std::string PrefixEnd(std::string prefix) {
  ++prefix.back();
  return prefix;
}

Requests::Maker Requests::Find(const std::string& work) {
  static const std::map<std::string, Maker> kWorks = {
      {"put", &Requests::PutNext},       {"watch", &Requests::PutNext},
      {"fill", &Requests::PutNext},      {"txn", &Requests::Update},
      {"get", &Requests::Get},           {"get-serializable", &Requests::GetSerializable},
      {"list", &Requests::List},         {"count", &Requests::Count},
      {"mixed", &Requests::Mixed},       {"lease-grant", &Requests::LeaseGrant},
      {"compact", &Requests::Compact},   {"defragment", &Requests::Defragment},
      {"snapshot", &Requests::Snapshot}, {"page", &Requests::Page}};
  const auto found = kWorks.find(work);
  return found == kWorks.end() ? nullptr : found->second;
}

bool Requests::Knows(const std::string& work) {
  return Find(work) != nullptr;
}

Requests::Requests(const Options& options)
    : o_(options),
      next_(Find(o_.work)),
      random_(7 + o_.seed),
      // The txn and fill workloads visit the keys sequentially by default. Each key then has one
      // writer at a time, as is typical under a kube-apiserver.
      order_(!o_.order.empty()                       ? o_.order
             : o_.work == "txn" || o_.work == "fill" ? "sequential"
                                                     : "random",
             o_.keys,
             11 + o_.seed) {
  letters_.resize((o_.noise ? sizeof(uint64_t) : kLetters) + static_cast<size_t>(o_.value_bytes));
  for (char& c : letters_) {
    c = static_cast<char>('a' + random_.Below(26));
  }
  if (o_.work == "txn" || o_.work == "mixed" || o_.work == "compact") {
    // Track some spare keys beyond o_.keys, which the mixed workload creates and deletes. There are
    // many more spare keys than workers, so no spare key has two requests in flight.
    revisions_.resize(static_cast<size_t>(o_.keys + 1000 + 4 * o_.workers()));
  }
}

std::string Requests::Key(int64_t i) const {
  return fmt::format("{}{:012}", o_.prefix, i);
}

// Returns the value for the next put. With --noise, the value is a timestamp followed by fresh
// random bytes. Otherwise it is a slice of a fixed random string. Such slices are cheaper to
// produce, but some stores can compress them.
std::string_view Requests::Value() {
  const auto bytes = static_cast<size_t>(o_.value_bytes);
  if (!o_.noise) {
    return std::string_view(letters_).substr(random_.Below(kLetters), bytes);
  }
  StoreLE(letters_.data(),
          static_cast<uint64_t>(std::chrono::steady_clock::now().time_since_epoch().count()));
  for (size_t at = sizeof(uint64_t); at < bytes; at += sizeof(uint64_t)) {
    StoreLE(letters_.data() + at, random_.Next64());
  }
  return std::string_view(letters_).substr(0, bytes);
}

Request Requests::Put(int64_t key) {
  std::string out;
  AppendBytesField(&out, 1, Key(key));
  AppendBytesField(&out, 2, Value());
  return {"/etcdserverpb.KV/Put", std::move(out), Kind::kWrite};
}

Request Requests::PutBatch(int64_t* next) {
  constexpr uint32_t kTxnSuccess = 2;
  constexpr uint32_t kRequestPut = 2;
  if (o_.batch == 1) {
    return Put(std::exchange(*next, *next + o_.step));
  }
  std::string out;
  std::string op;
  for (int i = 0; i < o_.batch && *next < o_.keys; ++i, *next += o_.step) {
    op.clear();
    AppendBytesField(&op, kRequestPut, Put(*next).message);
    AppendBytesField(&out, kTxnSuccess, op);
  }
  return {"/etcdserverpb.KV/Txn", std::move(out), Kind::kWrite};
}

Request Requests::PointRead(bool serializable) {
  std::string out;
  AppendBytesField(&out, 1, Key(ExistingKey()));
  AppendVarintField(&out, 7, serializable ? 1 : 0);
  return {"/etcdserverpb.KV/Range", std::move(out), Kind::kRead};
}

Request Requests::Range(const std::string& from, int64_t limit, bool count_only) const {
  std::string out;
  AppendBytesField(&out, 1, from);
  AppendBytesField(&out, 2, PrefixEnd(o_.prefix));
  AppendVarintField(&out, 3, static_cast<uint64_t>(limit));
  AppendVarintField(&out, 9, count_only ? 1 : 0);
  return {"/etcdserverpb.KV/Range", std::move(out), Kind::kList};
}

std::vector<Request> Requests::ListRevisions() const {
  // List in pages, because one large response would inflate the server's measured memory.
  constexpr int64_t kPage = 10000;
  std::vector<Request> pages;
  for (int64_t from = 0; from < static_cast<int64_t>(revisions_.size()); from += kPage) {
    std::string out;
    AppendBytesField(&out, 1, Key(from));
    AppendBytesField(&out, 2, Key(std::min(from + kPage, static_cast<int64_t>(revisions_.size()))));
    AppendVarintField(&out, 8, 1);  // RangeRequest.keys_only
    pages.push_back({"/etcdserverpb.KV/Range", std::move(out), Kind::kList});
  }
  return pages;
}

void Requests::LearnAll(std::string_view response) {
  for (WireReader r(response); r.Next();) {
    if (r.field() == 1) {
      // Aim the first compaction one below the current revision, because the second compaction may
      // target the current revision. The server would reject two compactions at the same revision.
      store_revision_ = HeaderRevision(r.bytes()) - 1;
    } else if (r.field() == 2) {
      std::string_view key;
      const int64_t revision = ReadKeyValue(r.bytes(), &key);
      revisions_[std::strtoull(std::string(key.substr(o_.prefix.size())).c_str(), nullptr, 10)] =
          revision;
    }
  }
}

// Builds a write transaction for key number `slot`, as a kube-apiserver does. The transaction puts
// the key if its mod_revision is unchanged, and reads the key otherwise.
// The mixed workload creates and deletes spare keys, which have numbers from o_.keys upward. If
// such a key exists, the transaction deletes it instead of putting it.
Request Requests::GuardedWrite(int64_t slot) {
  const int64_t revision = revisions_[static_cast<size_t>(slot)];
  std::string compare;
  AppendVarintField(&compare, 2, 2);  // Compare.target = MOD
  AppendBytesField(&compare, 3, Key(slot));
  // Encode Compare.mod_revision by hand. AppendVarintField() would omit a value of 0, but this
  // field is part of a oneof and must be present.
  AppendVarint(&compare, WireTag(6, WireType::kVarint));
  AppendVarint(&compare, static_cast<uint64_t>(revision));
  std::string key;
  AppendBytesField(&key, 1, Key(slot));
  const bool remove = slot >= o_.keys && revision != 0;
  std::string success;
  AppendBytesField(&success, remove ? 3 : 2, remove ? key : Put(slot).message);
  std::string failure;
  AppendBytesField(&failure, 1, key);
  std::string out;
  AppendBytesField(&out, 1, compare);
  AppendBytesField(&out, 2, success);
  AppendBytesField(&out, 3, failure);
  return {"/etcdserverpb.KV/Txn", std::move(out), Kind::kWrite, slot};
}

void Requests::Learn(const Request& request, std::string_view response) {
  int64_t revision = 0;
  int64_t revision_read = 0;
  bool succeeded = false;
  for (WireReader r(response); r.Next();) {
    if (r.field() == 1) {
      revision = HeaderRevision(r.bytes());
    } else if (r.field() == 2) {
      succeeded = r.varint() != 0;
    } else if (r.field() == 3) {
      revision_read = RevisionInFailureBranch(r.bytes());
    }
  }
  if (request.compaction) {
    store_revision_ = revision;
    return;
  }
  int64_t& known = revisions_[static_cast<size_t>(request.slot)];
  const bool removed = succeeded && request.slot >= o_.keys && known != 0;
  known = removed ? 0 : succeeded ? revision : revision_read;
}

// Imitates a Kubernetes control plane: 60 % updates, 25 % point reads, 10 % list pages, and 5 %
// creations and deletions.
Request Requests::Mixed() {
  const uint64_t dice = random_.Below(100);
  if (dice < 60) {
    return Update();
  }
  if (dice < 85) {
    return PointRead(false);
  }
  if (dice < 95) {
    return Range(Key(ExistingKey()), 500, false);
  }
  const int64_t spare = static_cast<int64_t>(revisions_.size()) - o_.keys;
  return GuardedWrite(o_.keys + next_spare_++ % spare);
}

Request Requests::LeaseGrant() {
  std::string out;
  AppendVarintField(&out, 1, 3660);
  return {"/etcdserverpb.Lease/LeaseGrant", std::move(out), Kind::kWrite};
}

// Compacts to the store revision that the response to the previous compaction reported. This keeps
// the history since the previous compaction, as a kube-apiserver does.
Request Requests::Compact() {
  std::string out;
  AppendVarintField(&out, 1, static_cast<uint64_t>(store_revision_));
  Request request{"/etcdserverpb.KV/Compact", std::move(out), Kind::kWrite};
  request.compaction = true;
  return request;
}

}  // namespace mainstay::bench
