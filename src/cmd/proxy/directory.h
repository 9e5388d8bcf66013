// ProxyDirectory: which members this proxy uses, and which proxies its clients see as members.
//
// Role     Follows the member list, registers this proxy under the resolver prefix in the form that
//          etcd's proxies use, and serves MemberList.
// Threads  The loop's.
// Errors   What fails is logged and tried again.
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
  std::string advertised;  // this proxy's address
  std::string resolver_prefix;
  int64_t resolver_ttl_s = 0;
  std::chrono::nanoseconds sync_interval{};  // 0 keeps the endpoints as they are
};

class ProxyDirectory : public ProxyService {
 public:
  ProxyDirectory(const ProxyContext& context, DirectoryOptions options);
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
