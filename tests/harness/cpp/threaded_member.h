// ThreadedMember runs a single-member cluster inside the test process. It uses real threads,
// RocksDB and a temporary data directory, and serves gRPC and HTTP on an ephemeral loopback port.
//
// A test connects to address(). It can restart the member on the same data with Stop() and Start().
#pragma once

#include <future>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "api/admin/service.h"
#include "api/etcd/methods.h"
#include "api/http/front.h"
#include "api/rpc/grpc_handler.h"
#include "api/rpc/services.h"
#include "base/common/check.h"
#include "base/common/limits.h"
#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "member/server/server.h"
#include "net/grpc/grpc.h"
#include "net/server/server.h"
#include "store/backend/backend.h"
#include "tests/support/default_options.h"
#include "tests/support/silent_peers.h"
#include "tests/support/test_dir.h"

namespace mainstay::testing {

// A ByteStream over a string, which tests use as a fake snapshot.
class TextStream : public ByteStream {
 public:
  explicit TextStream(std::string text) : text_(std::move(text)) {}
  uint64_t size() const override { return text_.size(); }
  Status Read(size_t length, std::string* out) override {
    *out = text_.substr(read_, length);
    read_ += out->size();
    return absl::OkStatus();
  }

 private:
  const std::string text_;
  size_t read_ = 0;
};

// A gRPC front end that lets a test replace the handler of Maintenance.Snapshot.
class TestFront : public api::GrpcFront {
 public:
  TestFront(api::Services& services, api::StreamFn snapshot)
      : GrpcFront(services),
        services_(services),
        snapshot_(*services.methods().Find("/etcdserverpb.Maintenance/Snapshot")) {
    snapshot_.stream = snapshot;
  }
  std::unique_ptr<net::GrpcSink> OnCall(net::GrpcCall& call) override {
    return snapshot_.stream != nullptr && call.path() == snapshot_.path
               ? api::BeginGrpcCall(services_, snapshot_, call)
               : GrpcFront::OnCall(call);
  }

 private:
  api::Services& services_;
  api::Method snapshot_;
};

class ThreadedMember {
 public:
  static constexpr int kMaintenanceThreads = 2;
  struct Config {
    member::Options server = testing::DefaultOptions();
    api::ServicesOptions services;
    http::FrontOptions http;
    api::SnapshotOpener open_snapshot;
    api::StreamFn snapshot_handler = nullptr;
    int loops = 2;
    // The thread pool that builds large responses. If it is null, the member uses the same pool as
    // for other reads.
    WorkPool* long_response_pool = nullptr;
  };
  static Config DefaultConfig() {
    Config config;
    config.server.heartbeat = std::chrono::milliseconds(20);
    config.server.election_timeout = std::chrono::milliseconds(200);
    config.server.initial_cluster = {{"default", {"http://127.0.0.1:2380"}}};
    config.server.advertise_client_urls = {"http://127.0.0.1:2379"};
    // Replace the real snapshot, which has its own tests, with a fake one. The fake is slightly
    // larger than two response messages of 32 KiB.
    config.open_snapshot = [](const auto&, const auto&) {
      return std::make_unique<TextStream>(std::string(2 * 32768 + 512, 's'));
    };
    return config;
  }

  explicit ThreadedMember(Config config = DefaultConfig()) : config_(std::move(config)) {
    config_.server.data_dir = dir_.path() + "/data";
    config_.services.request_bytes_max = config_.server.max_request_bytes;
    Start();
  }
  ThreadedMember(const ThreadedMember&) = delete;
  ThreadedMember& operator=(const ThreadedMember&) = delete;
  ~ThreadedMember() { Stop(); }

  // Starts the member with the current config(), on the data of its previous run if there was one.
  void Start() {
    MS_CHECK(server_ == nullptr);
    metrics_ = std::make_unique<MetricRegistry>();
    pool_ = NewThreadPool("read", 2, 10000);
    maintenance_pool_ = NewThreadPool("bg", kMaintenanceThreads, 10000);
    executor_ = NewThreadExecutor(SystemClock());
    const auto open_rocks = [](const std::string& dir) { return backend::OpenRocks(dir, {}); };
    StatusOr<std::unique_ptr<member::Server>> opened = member::Server::Open(
        config_.server, {SystemClock(), PosixFileSystem(), SystemRandom(), *executor_, *pool_,
                         *maintenance_pool_, *metrics_, open_rocks, peers_});
    MS_CHECK_MSG(opened.ok(), opened.status().ToString());
    server_ = *std::move(opened);
    StartFront();
    std::promise<void> ready;
    server_->OnReady([&ready] { ready.set_value(); });
    server_->OnFatal([](const Status& status) { MS_CHECK_MSG(false, status.ToString()); });
    server_->Start();
    ready.get_future().wait();
    net_->Accept();
  }

  // Shuts the member down gracefully: first the listeners, and then the server. Does nothing if the
  // member is already stopped.
  void Stop() {
    if (server_ == nullptr) {
      return;
    }
    net_->Shutdown(std::chrono::seconds(0));
    server_->Stop();
    pool_.reset();
    maintenance_pool_.reset();
    net_.reset();
    net_loops_.clear();
    grpc_handler_.reset();
    grpc_front_.reset();
    http_front_.reset();
    admin_.reset();
    services_.reset();
    server_.reset();
    executor_.reset();
    metrics_.reset();
  }

  std::string address() const { return "127.0.0.1:" + std::to_string(net_->ports().at(0)); }
  int port() const { return net_->ports().at(0); }
  member::Server& server() { return *server_; }
  // Returns the number of pending timers on all event loops.
  size_t TimerCount() {
    size_t count = 0;
    for (const std::unique_ptr<net::Loop>& loop : net_->loops()) {
      std::packaged_task<size_t()> query([&loop] { return loop->timer_count(); });
      std::future<size_t> result = query.get_future();
      loop->Post(std::move(query));
      count += result.get();
    }
    return count;
  }
  Config& config() { return config_; }
  std::string MetricsText() const { return metrics_->RenderText(); }

 private:
  void StartFront() {
    services_ = std::make_unique<api::Services>(api::Services::Params{
        config_.services, *server_, SystemClock(), *pool_,
        config_.long_response_pool != nullptr ? *config_.long_response_pool : *pool_,
        *maintenance_pool_, *metrics_, config_.open_snapshot});
    api::RegisterEtcdServices(services_->methods());
    admin_ = std::make_unique<api::admin::Service>(*services_, nullptr);
    grpc_front_ = std::make_unique<TestFront>(*services_, config_.snapshot_handler);
    http_front_ = std::make_unique<http::HttpFront>(*services_, admin_->status(), config_.http);
    net::GrpcOptions grpc;
    grpc.receive_bytes_max = config_.services.request_bytes_max + kGrpcOverheadBytes;
    grpc_handler_ = net::NewGrpcHandler(*grpc_front_, grpc);
    net::ServerOptions options;
    options.loops = config_.loops;
    net_ = std::make_unique<net::Server>(options, SystemClock());
    net::ListenerOptions listener;
    listener.address = "127.0.0.1:0";
    listener.grpc = grpc_handler_.get();
    listener.http = http_front_.get();
    const Status listening = net_->Listen(listener);
    MS_CHECK_MSG(listening.ok(), listening.ToString());
    for (const std::unique_ptr<net::Loop>& loop : net_->loops()) {
      net_loops_.push_back(std::make_unique<api::NetLoop>(*services_, *loop));
    }
    const Status started = net_->Start();
    MS_CHECK_MSG(started.ok(), started.ToString());
  }

  TestDir dir_;
  Config config_;
  std::unique_ptr<MetricRegistry> metrics_;
  std::unique_ptr<WorkPool> pool_;
  std::unique_ptr<WorkPool> maintenance_pool_;
  std::unique_ptr<Executor> executor_;
  testing::SilentPeers peers_;
  std::unique_ptr<member::Server> server_;
  std::unique_ptr<api::Services> services_;
  std::unique_ptr<api::admin::Service> admin_;
  std::unique_ptr<api::GrpcFront> grpc_front_;
  std::unique_ptr<http::HttpFront> http_front_;
  std::unique_ptr<net::Handler> grpc_handler_;
  std::unique_ptr<net::Server> net_;
  std::vector<std::unique_ptr<api::NetLoop>> net_loops_;
};

}  // namespace mainstay::testing
