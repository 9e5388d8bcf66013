#include "cmd/main/component_options.h"

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "base/common/limits.h"
#include "base/common/url.h"
#include "net/grpc/grpc.h"

namespace mainstay::main {

namespace {

constexpr size_t kMetricsMemoryBytes = 64 << 20;

// Returns how long former peers need to reach a member that has just opened its peer port. They
// dial every 100 ms. But if the host was down, their current attempt must time out first.
std::chrono::milliseconds FounderWait(const Config& config) {
  constexpr std::chrono::milliseconds kRedials(300);
  const auto is_local = [](const std::string& url) {
    const UrlParts parts = SplitUrl(url);
    return parts.is_unix() || parts.host == "localhost" || parts.host == "::1" ||
           parts.host.starts_with("127.");
  };
  const auto dial_timeout =
      std::max(std::chrono::milliseconds(config.election_ms), std::chrono::milliseconds(1000));
  return std::ranges::all_of(config.initial_advertise_peer_urls, is_local)
             ? kRedials
             : kRedials + 2 * dial_timeout;
}

}  // namespace

server::Options ServerOptions(const Config& config) {
  server::Options out = config.member;
  out.name = config.name;
  out.data_dir = config.data_dir;
  out.wal_dir = config.wal_dir;
  out.force_new_cluster = config.force_new_cluster;
  out.founder_wait = FounderWait(config);
  out.advertise_client_urls = config.advertise_client_urls;
  out.heartbeat = std::chrono::milliseconds(config.heartbeat_ms);
  out.election_timeout = std::chrono::milliseconds(config.election_ms);
  out.initial_corrupt_check = config.gate("InitialCorruptCheck");
  out.compact_hash_check = config.gate("CompactHashCheck");
  out.lease_checkpoint = config.gate("LeaseCheckpoint");
  return out;
}

rpc::ServicesOptions RpcOptions(const Config& config) {
  rpc::ServicesOptions out = config.services;
  out.request_bytes_max = config.member.max_request_bytes;
  out.log.slow_read = config.member.warning_apply_duration;
  out.extensive_metrics = config.metrics == "extensive";
  out.client_certificates = config.client_tls.client_cert_auth;
  return out;
}

size_t MemoryBudgetBytes(const Config& config, size_t wanted) {
  const size_t request = std::min<size_t>(config.member.max_request_bytes, UINT32_MAX);
  return std::max(wanted, 16 * (request + kGrpcOverheadBytes));
}

net::ServerOptions NetOptions(const Config& config, int loops, net::ConnectionLimit& connections) {
  net::ServerOptions out = config.listeners;
  out.loops = loops;
  out.connections = &connections;
  out.memory_bytes_max = MemoryBudgetBytes(config, out.memory_bytes_max);
  return out;
}

net::ServerOptions MetricsNetOptions(const Config& config, net::ConnectionLimit& connections) {
  net::ServerOptions out = NetOptions(config, 1, connections);
  out.name = "metrics";
  out.kind = net::ConnectionKind::kMetrics;
  out.memory_bytes_max = kMetricsMemoryBytes;
  return out;
}

}  // namespace mainstay::main
