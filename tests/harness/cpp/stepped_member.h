// SteppedMember runs a member on the test's thread. Nothing happens until the test calls Step(), or
// runs single tasks through `executor`. See tests/harness/README.md.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "member/repair/start_check.h"
#include "member/server/server.h"
#include "tests/support/default_options.h"
#include "tests/support/file_backend.h"
#include "tests/support/manual_executor.h"

namespace mainstay::testing {

struct SteppedMember {
  // Opens the data directory and sets `server`, without starting it. Returns the error of opening.
  // The arguments must outlive `server`.
  Status Open(Clock& clock, FileSystem& files, transport::Peers& peers) {
    server.reset();
    fatal = absl::OkStatus();
    metrics = std::make_unique<MetricRegistry>();
    member::Environment env{clock, files,    random,       executor, pool,
                            pool,  *metrics, open_backend, peers,    get_from_peer};
    if (!open_backend) {
      env.open_backend = [&files](const std::string& dir) { return FileBackend::Open(files, dir); };
    }
    if (open_log) {
      member::Options own = options;
      MS_ASSIGN_OR_RETURN(member::BootResult boot, member::BootWithoutSplit(own, env, open_log));
      server = std::make_unique<member::Server>(std::move(own), std::move(env), std::move(boot));
    } else {
      MS_ASSIGN_OR_RETURN(server, member::Server::Open(options, std::move(env)));
    }
    server->OnFatal([this](const Status& status) { fatal = status; });
    return absl::OkStatus();
  }
  // Like Open(), but also starts the member.
  Status Start(Clock& clock, FileSystem& files, transport::Peers& peers) {
    MS_RETURN_IF_ERROR(Open(clock, files, peers));
    server->Start();
    return absl::OkStatus();
  }
  // Runs each task once, and then all pool jobs. Returns true if there was any work.
  bool Step() {
    const bool tasks = executor.RunRound();
    return pool.Run() || tasks;
  }
  // Shuts the member down gracefully and clears `server`. Does nothing if `server` is null.
  void Stop() {
    if (server != nullptr) {
      server->Stop();
      server.reset();
    }
  }

  // These settings apply to the next call of Open().
  member::Options options = DefaultOptions();
  member::BackendFactory open_backend = nullptr;  // If null, the store is a FileBackend.
  member::LogOpener open_log = nullptr;           // If null, the member uses the real WAL.
  member::PeerGetter get_from_peer = nullptr;

  SeededRandom random{1};
  ManualExecutor executor{};
  ManualPool pool{};
  std::unique_ptr<MetricRegistry> metrics{};
  Status fatal{};  // The error with which the member has asked to be stopped, or OK.
  std::unique_ptr<member::Server> server{};
};

}  // namespace mainstay::testing
