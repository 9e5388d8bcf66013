// Writes a key with a lease, reads it back, and watches the key disappear when the lease is revoked.
// Usage: client_example [ENDPOINT]
#include <mainstay/client.h>

#include <chrono>
#include <iostream>

namespace {

using mainstay::client::Client;
using namespace std::chrono_literals;

constexpr char kKey[] = "/services/web/1";

absl::Status Run(Client& client) {
  const auto lease = client.LeaseGrant(/*ttl_s=*/60);
  if (!lease.ok()) {
    return lease.status();
  }
  if (absl::Status put = client.Put(kKey, "10.0.0.5:8080", lease->id()); !put.ok()) {
    return put;
  }

  // Requests and responses are the protobuf messages of etcd's API.
  etcdserverpb::RangeRequest request;
  request.set_key("/services/");
  request.set_range_end(mainstay::client::PrefixEnd("/services/"));
  const auto range = client.Range(request);
  if (!range.ok()) {
    return range.status();
  }
  for (const mvccpb::KeyValue& kv : range->kvs()) {
    std::cout << kv.key() << " = " << kv.value() << "\n";
  }

  // Starting right after the revision of the read guarantees that the watch misses no change.
  const auto watch =
      client.StartWatch({.key = kKey, .start_revision = range->header().revision() + 1});
  if (const auto revoked = client.LeaseRevoke(lease->id()); !revoked.ok()) {
    return revoked.status();
  }
  const auto response = watch->Next(/*timeout=*/30s);
  if (!response) {
    return absl::DeadlineExceededError("the watch delivered no event");
  }
  for (const mvccpb::Event& event : response->events) {
    std::cout << mvccpb::Event::EventType_Name(event.type()) << " " << event.kv().key() << "\n";
  }
  return response->status;
}

}  // namespace

int main(int argc, char** argv) {
  mainstay::client::Options options;
  options.endpoints = {argc > 1 ? argv[1] : "127.0.0.1:2379"};
  options.command_timeout = 30s;
  const auto client = Client::Create(options);
  const absl::Status status = client.ok() ? Run(**client) : client.status();
  if (!status.ok()) {
    std::cerr << status << "\n";
  }
  return status.ok() ? 0 : 1;
}
