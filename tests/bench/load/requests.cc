#include "tests/bench/load/requests.h"

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "tests/bench/responses.h"

namespace mainstay::bench {
namespace {

constexpr size_t kLetters = 1 << 20;

}  // namespace

std::string PrefixEnd(std::string prefix) {
  ++prefix.back();
  return prefix;
}

std::string RangeFrom(const std::string& from, const Options& options) {
  std::string out;
  AppendBytesField(&out, field::range::kKey, from);
  AppendBytesField(&out, field::range::kRangeEnd, PrefixEnd(options.prefix));
  AppendVarintField(&out, field::range::kLimit, static_cast<uint64_t>(options.limit));
  return out;
}

std::string CallAndWait(Client& client, std::string_view path, std::string_view message) {
  std::string response;
  bool done = false;
  Call& call = client.Start(0, path, message);
  call.on_message = [&](std::string_view m) { response = m; };
  call.on_done = [&](Call& c) {
    if (c.grpc_status != 0) {
      std::fprintf(stderr, "load: status %d %s\n", c.grpc_status, c.grpc_message.c_str());
      std::exit(1);
    }
    done = true;
  };
  while (!done) {
    client.RunOnce(1000);
  }
  return response;
}

Requests::Maker Requests::FindMaker(const std::string& work) {
  static const std::map<std::string, Maker> kWorks = {
      {"put", &Requests::PutNext},
      {"watch", &Requests::PutNext},
      {"fill", &Requests::PutNext},
      {"txn", &Requests::Update},
      {"get", &Requests::Get},
      {"get-serializable", &Requests::GetSerializable},
      {"list", &Requests::List},
      {"count", &Requests::Count},
      {"get-listed", &Requests::GetListed},
      {"lease-grant", &Requests::LeaseGrant},
      {"snapshot", &Requests::Snapshot}};
  const auto found = kWorks.find(work);
  return found == kWorks.end() ? nullptr : found->second;
}

bool Requests::Knows(const std::string& work) {
  return FindMaker(work) != nullptr;
}

Requests::Requests(const Options& options)
    : o_(options),
      next_(FindMaker(o_.work)),
      random_(7 + o_.seed),
      // The txn workload visits the keys sequentially by default. Each key then has one writer at a
      // time, as is typical under a kube-apiserver.
      sequential_(o_.order.empty() ? o_.work == "txn" : o_.order == "sequential") {
  letters_.resize((o_.noise ? sizeof(uint64_t) : kLetters) + static_cast<size_t>(o_.value_bytes));
  for (char& c : letters_) {
    c = static_cast<char>('a' + random_.Below(26));
  }
}

int64_t Requests::NextKey() {
  return sequential_ ? next_key_++
                     : static_cast<int64_t>(random_.Below(static_cast<uint64_t>(o_.keys)));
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
  return {"/etcdserverpb.KV/Put", std::move(out)};
}

Request Requests::PutBatch(int64_t* next) {
  constexpr uint32_t kTxnSuccess = 2;
  constexpr uint32_t kRequestPut = 2;
  if (o_.batch == 1) {
    return Put((*next)++);
  }
  std::string out;
  std::string op;
  for (int i = 0; i < o_.batch && *next < o_.keys; ++i, ++*next) {
    op.clear();
    AppendBytesField(&op, kRequestPut, Put(*next).message);
    AppendBytesField(&out, kTxnSuccess, op);
  }
  return {"/etcdserverpb.KV/Txn", std::move(out)};
}

Request Requests::PointRead(const std::string& key, bool serializable) {
  std::string out;
  AppendBytesField(&out, field::range::kKey, key);
  AppendVarintField(&out, field::range::kSerializable, serializable ? 1 : 0);
  return {kRange, std::move(out)};
}

Request Requests::Count() {
  Request request = List();
  AppendVarintField(&request.message, field::range::kCountOnly, 1);
  return request;
}

void Requests::Prepare(Client& client) {
  if (o_.work != "txn" && o_.work != "get-listed") {
    return;
  }
  std::string request = RangeFrom(o_.prefix, o_);
  AppendVarintField(&request, field::range::kKeysOnly, 1);
  const std::string response = CallAndWait(client, kRange, request);
  std::map<std::string, int64_t> revisions;
  for (WireReader r(response); r.Next();) {
    if (r.field() == field::range_response::kKvs) {
      listed_.emplace_back(Find(r.bytes(), field::key_value::kKey).bytes());
      revisions[listed_.back()] = ModRevision(r.bytes());
    }
  }
  if (o_.work == "get-listed" && listed_.empty()) {
    Die("no key has the prefix " + o_.prefix);
  }
  for (int64_t i = 0; i < o_.keys; ++i) {
    revisions_.push_back(revisions[Key(i)]);
  }
}

// Builds a write transaction for key number `slot`, as a kube-apiserver does. The transaction puts
// the key if its mod_revision is unchanged, and reads the key otherwise.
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
  std::string success;
  AppendBytesField(&success, 2, Put(slot).message);
  std::string failure;
  AppendBytesField(&failure, 1, key);
  std::string out;
  AppendBytesField(&out, 1, compare);
  AppendBytesField(&out, 2, success);
  AppendBytesField(&out, 3, failure);
  return {"/etcdserverpb.KV/Txn", std::move(out), slot};
}

void Requests::Learn(const Request& request, std::string_view response) {
  int64_t& known = revisions_[static_cast<size_t>(request.slot)];
  if (Find(response, field::txn_response::kSucceeded).varint() != 0) {
    known = HeaderRevision(response);
    return;
  }
  const std::string_view operation = Find(response, field::txn_response::kResponses).bytes();
  const std::string_view range = Find(operation, field::op::kRange).bytes();
  known = ModRevision(Find(range, field::range_response::kKvs).bytes());
}

Request Requests::LeaseGrant() {
  std::string out;
  AppendVarintField(&out, 1, 3660);
  return {"/etcdserverpb.Lease/LeaseGrant", std::move(out)};
}

}  // namespace mainstay::bench
