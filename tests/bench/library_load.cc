// The `library_load` command repeats one kind of call through the C++ client library. The scorecard
// compares its CPU time with that of tests/go/library, which does the same with etcd's Go client.
//
//   library_load ENDPOINT WORK TIMES KEY VALUE_BYTES
//
// KEY is a prefix for the works list, stream and watch. The command prints how many results the
// calls had, and exits with status 1 if one fails. A result is a key, an event, or a call that had
// the intended effect.
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <map>
#include <random>
#include <string>
#include <string_view>
#include <utility>

#include "mainstay/client.h"

namespace mainstay::bench {
namespace {

namespace pb = etcdserverpb;

void Check(const absl::Status& status) {
  if (!status.ok()) {
    std::fprintf(stderr, "library_load: %s\n", status.ToString().c_str());
    std::_Exit(1);
  }
}

template <class Response>
Response Checked(absl::StatusOr<Response> response) {
  Check(response.status());
  return *std::move(response);
}

// Each public method is one work, and returns the number of its results.
class Works {
 public:
  Works(client::Client& client, std::string key, size_t value_bytes)
      : client_(client), key_(std::move(key)), value_bytes_(value_bytes) {
    letters_.resize(kValueOffsets + value_bytes_);
    for (char& letter : letters_) {
      letter = static_cast<char>('a' + random_() % 26);
    }
  }

  int64_t Get() { return Checked(client_.Get(key_)).has_value() ? 1 : 0; }
  int64_t List() { return Checked(client_.Range(PrefixRange())).kvs_size(); }
  int64_t Stream() { return Checked(client_.RangeStream(PrefixRange())).kvs_size(); }

  int64_t Put() {
    Check(client_.Put(key_, Value()));
    return 1;
  }

  // Creates the key if it does not exist, and deletes it.
  int64_t Txn() {
    pb::TxnRequest request;
    pb::Compare& absent = *request.add_compare();
    absent.set_key(key_);
    absent.set_target(pb::Compare::CREATE);
    absent.set_create_revision(0);
    pb::PutRequest& put = *request.add_success()->mutable_request_put();
    put.set_key(key_);
    put.set_value(std::string(Value()));
    return Checked(client_.Txn(request)).succeeded() ? Checked(client_.Delete(key_)) : 0;
  }

  // Replays the whole history. The store's last write must have the prefix.
  int64_t Watch() {
    pb::RangeRequest any_read;
    any_read.set_key(key_);
    const int64_t last = Checked(client_.Range(any_read)).header().revision();
    const auto watch = client_.StartWatch(
        {.key = key_, .range_end = client::PrefixEnd(key_), .start_revision = 1, .prev_kv = true});
    int64_t events = 0;
    while (const auto result = watch->Next()) {
      Check(result->status);
      events += std::ssize(result->events);
      if (!result->events.empty() && result->events.back().kv().mod_revision() == last) {
        break;
      }
    }
    return events;
  }

  int64_t Lease() {
    const int64_t id = Checked(client_.LeaseGrant(900)).id();
    const int64_t ttl = Checked(client_.LeaseKeepAliveOnce(id)).ttl();
    Checked(client_.LeaseRevoke(id));
    return ttl > 0 ? 1 : 0;
  }

  int64_t Role() {
    Checked(client_.RoleAdd(key_));
    Checked(client_.RoleDelete(key_));
    return 1;
  }

  int64_t Status() {
    return Checked(client_.Status()).dbsize() > 0 ? Checked(client_.MemberList()).members_size()
                                                  : 0;
  }

  int64_t Snapshot() {
    const auto discard = [](std::string_view) { return absl::OkStatus(); };
    return Checked(client_.Snapshot(discard)).bytes > 0 ? 1 : 0;
  }

 private:
  static constexpr size_t kValueOffsets = 1 << 17;

  // Values differ, because a store could compress a repeated one to nothing.
  std::string_view Value() {
    return std::string_view(letters_).substr(random_() % kValueOffsets, value_bytes_);
  }

  pb::RangeRequest PrefixRange() const {
    pb::RangeRequest request;
    request.set_key(key_);
    request.set_range_end(client::PrefixEnd(key_));
    return request;
  }

  client::Client& client_;
  const std::string key_;
  const size_t value_bytes_;
  std::minstd_rand random_{std::random_device{}()};
  std::string letters_;
};

int Run(int argc, char** argv) {
  const std::map<std::string, int64_t (Works::*)()> methods = {
      {"get", &Works::Get},          {"list", &Works::List}, {"stream", &Works::Stream},
      {"put", &Works::Put},          {"txn", &Works::Txn},   {"watch", &Works::Watch},
      {"lease", &Works::Lease},      {"role", &Works::Role}, {"status", &Works::Status},
      {"snapshot", &Works::Snapshot}};
  if (argc != 6 || !methods.contains(argv[2])) {
    std::fputs("usage: library_load ENDPOINT WORK TIMES KEY VALUE_BYTES\n", stderr);
    return 2;
  }
  client::Options options;
  options.endpoints = {argv[1]};
  const auto client = Checked(client::Client::Create(options));
  Works works(*client, argv[4], std::stoul(argv[5]));
  const auto method = methods.at(argv[2]);
  int64_t results = 0;
  for (int times = std::stoi(argv[3]); times > 0; --times) {
    results += std::invoke(method, works);
  }
  std::puts(std::to_string(results).c_str());
  return 0;
}

}  // namespace
}  // namespace mainstay::bench

int main(int argc, char** argv) {
  return mainstay::bench::Run(argc, argv);
}
