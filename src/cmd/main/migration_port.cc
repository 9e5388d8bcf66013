#include "cmd/main/migration_port.h"

#include <cstdint>
#include <future>
#include <string>
#include <utility>

#include "api/rpc/errors.h"
#include "base/common/limits.h"
#include "base/common/log.h"
#include "base/env/random.h"
#include "proto/migrationpb/migration.pb.h"

namespace mainstay::main {
namespace {

// Maximum number of attempts to propose AWAIT, the Raft entry that makes a new cluster wait for
// `mainstayctl migrate` to copy data into it. Each attempt waits up to the request timeout.
constexpr int kAwaitAttemptsMax = 10;

Error ProposeAwait(server::Server& server) {
  migrationpb::StepRequest step;
  step.set_action(migrationpb::StepRequest::AWAIT);
  step.set_tag(static_cast<uint32_t>(SystemRandom().Next64()));
  const auto done = std::make_shared<std::promise<Error>>();
  std::future<Error> result = done->get_future();
  server::Proposal proposal{
      .kind = server::RequestKind::kMigrate,
      .request = Buffer::Copy(step.SerializeAsString()),
      .responder = server::Responder::Calling(
          [done](const server::Reply& reply) { done->set_value(reply.error); })};
  server.Propose({&proposal, 1});
  const bool responded =
      result.wait_for(server.options().request_timeout()) == std::future_status::ready;
  return responded ? result.get() : Error::kTimeout;
}

Status BeginToWait(server::Server& server) {
  Error error = Error::kTimeout;
  for (int attempt = 0;; ++attempt) {
    // Set `used` if the cluster already has keys, leases or users. `mainstayctl migrate` may copy
    // data only into an empty cluster.
    //
    // `error` == kOk can also prove that the cluster has data. It means that the previous
    // iteration's AWAIT entry was applied, which starts a migration in any empty cluster. If the
    // next check finds no migration, the cluster was not empty.
    const bool used = error == Error::kOk || server.View().revision() > 1 ||
                      !server.Leases().empty() || server.Users()->revision > 1;
    if (!server.Members()->migration.empty()) {
      return absl::OkStatus();
    }
    if (used) {
      return FailedPrecondition(
          "--listen-migration-urls needs a new cluster, but this one has data of its own: remove "
          "the flag, or start all members with it on empty data directories");
    }
    if (attempt == kAwaitAttemptsMax) {
      return Unavailable("cannot begin to wait for a migration: " + std::string(ErrorText(error)));
    }
    error = ProposeAwait(server);
  }
}

}  // namespace

MigrationPort::MigrationPort(const Config& config,
                             rpc::Services& services,
                             std::unique_ptr<net::Server> bound)
    : config_(config),
      services_(services),
      front_(services),
      handler_(net::NewGrpcHandler(
          front_, {.receive_bytes_max = config.member.max_request_bytes + kGrpcOverheadBytes})),
      net_(std::move(bound)) {}

Status MigrationPort::Start() {
  net_->SetHandlers(handler_.get(), nullptr);
  loop_ = std::make_unique<rpc::NetLoop>(services_, *net_->loops().front());
  net_->AddMetrics(services_.metric_registry());
  return net_->Start();
}

Status MigrationPort::Open() {
  MS_RETURN_IF_ERROR(BeginToWait(services_.server()));
  net_->Accept();
  for (const std::string& url : config_.listen_migration_urls) {
    MS_LOG(kInfo, "serving mainstayctl migrate").Str("address", url);
  }
  return absl::OkStatus();
}

}  // namespace mainstay::main
