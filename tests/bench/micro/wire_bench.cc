// A microbenchmark for the network stack alone. It echoes 300-byte gRPC messages over loopback,
// with 100 concurrent calls on one connection. The reported CPU time includes the client, which
// accounts for about half of it.
#include <benchmark/benchmark.h>

#include "base/common/check.h"
#include "base/env/clock.h"
#include "net/grpc/grpc.h"
#include "net/server/server.h"
#include "tests/bench/grpc_client.h"
#include "tests/bench/micro/keys.h"

namespace mainstay::net {
namespace {

class Echo : public GrpcSink {
 public:
  explicit Echo(GrpcCall& call) : call_(call) {}
  void OnMessage(Buffer message) override { call_.Send(BufferChain(std::move(message))); }
  void OnHalfClose() override { call_.Finish(GrpcCode::kOk, ""); }
  void OnGone(GrpcCode) override {}

 private:
  GrpcCall& call_;
};

class EchoService : public GrpcRouter {
 public:
  std::unique_ptr<GrpcSink> OnCall(GrpcCall& call) override { return std::make_unique<Echo>(call); }
  bool HasService(std::string_view) const override { return true; }
};

void WireEcho(benchmark::State& state) {
  EchoService service;
  const auto grpc = NewGrpcHandler(service, {});
  Server server({.loops = 1}, SystemClock());
  MS_CHECK(server.Listen({.address = "127.0.0.1:0", .grpc = grpc.get()}).ok());
  MS_CHECK(server.Start().ok());
  server.Accept();
  bench::Client client("127.0.0.1", server.ports()[0], {}, 1);
  const std::string message = bench::RandomText(300);
  int left = 0;
  for (auto _ : state) {
    for (left = 0; left < 100; ++left) {
      client.Start(0, "/echo.Echo/Echo", message).on_done = [&](bench::Call&) { --left; };
    }
    while (left > 0) {
      client.RunOnce(1000);
    }
  }
  state.SetItemsProcessed(state.iterations() * 100);
}
BENCHMARK(WireEcho)->MeasureProcessCPUTime()->Unit(benchmark::kMicrosecond);

}  // namespace
}  // namespace mainstay::net
