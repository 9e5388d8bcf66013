// ProxyDirectory implements the gRPC proxy's service discovery.
//
// Role        It refreshes the proxy's endpoints from the cluster's member list, and registers the
//             proxy under --resolver-prefix in the same format as etcd's proxies. It also serves
//             MemberList, which lists the registered proxies instead of the real members.
// Threads     All methods run on the proxy's event loop.
// Errors      A failed refresh or registration is logged and retried.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "cmd/proxy/served_call.h"
#include "net/io/loop_timer.h"

namespace mainstay::proxy {

struct DirectoryOptions {
  std::string advertised;  // This proxy's address, from --advertise-client-url.
  std::string resolver_prefix;
  int64_t resolver_ttl_s = 0;
  std::chrono::nanoseconds sync_interval{};  // How often to refresh the endpoints. 0 means never.
};

class ProxyDirectory : public ProxyService {
 public:
  ProxyDirectory(const ProxyContext& context, DirectoryOptions options);
  // Starts the proxy's background work. If `sync_interval` is set, periodically updates the proxy's
  // endpoints from the cluster's member list. If `resolver_prefix` is set, stores this proxy's
  // address in a key under that prefix, so that clients can discover the proxy.
  void Start();
  std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) override;

 private:
  void ScheduleSync();
  Status UseMembers(const StatusOr<Buffer>& list);
  void Register();
  void PutRegistration(int64_t lease);
  void ScheduleRenewal(int64_t lease);
  void RegisterAgain(const Status& why);

  const ProxyContext& context_;
  const DirectoryOptions options_;
  std::vector<std::string> endpoints_;
  net::LoopTimer sync_timer_, registration_timer_;
  std::unique_ptr<UpstreamCall> sync_call_, registration_call_;
};

}  // namespace mainstay::proxy
