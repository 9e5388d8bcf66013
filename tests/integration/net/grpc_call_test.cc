// Tests CallGrpc() against a net::Server. The tests of --join and of tracing cover real services.
#include "net/client/grpc_call.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "net/grpc/grpc.h"
#include "tests/integration/net/fixture.h"

namespace mainstay::net {
namespace {

using ::testing::HasSubstr;

// Responds according to the method's name, and never to an unknown name.
class ScriptedService : public GrpcRouter {
 public:
  class Sink : public GrpcSink {
   public:
    explicit Sink(GrpcCall& call) : call_(call) {}
    void OnMessage(Buffer message) override { message_ = std::move(message); }
    void OnHalfClose() override {
      const std::string_view method = call_.path();
      if (method == "/s/Fail") {
        return call_.Finish(GrpcCode::kNotFound, "100% \xC3\xA4\n");
      }
      if (method == "/s/Echo" || method == "/s/Twice") {
        call_.Send(BufferChain(message_));
        if (method == "/s/Twice") {
          call_.Send(BufferChain(message_));
        }
        call_.Finish(GrpcCode::kOk, "");
      }
    }
    void OnGone(GrpcCode /*code*/) override {}

   private:
    GrpcCall& call_;
    Buffer message_;
  };

  std::unique_ptr<GrpcSink> OnCall(GrpcCall& call) override { return std::make_unique<Sink>(call); }
  bool HasService(std::string_view /*service*/) const override { return true; }
};

class GrpcCallTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(server_.Listen({.address = "127.0.0.1:0", .grpc = handler_.get()}).ok());
    ASSERT_TRUE(server_.Start().ok());
    server_.Accept();
  }
  StatusOr<std::string> Call(const std::string& method,
                             const std::string& message,
                             std::chrono::nanoseconds timeout = std::chrono::minutes(1)) {
    const Url url = ParseUrl("http://127.0.0.1:" + std::to_string(server_.ports()[0])).value();
    return CallGrpc(url, {.method = "/s/" + method, .message = message, .timeout = timeout});
  }

  ScriptedService service_;
  const std::unique_ptr<Handler> handler_ = NewGrpcHandler(service_, {});
  Server server_{{.loops = 1}, SystemClock()};
};

TEST_F(GrpcCallTest, MessagesMayBeEmptyOrExceedTheFlowControlWindows) {
  for (const size_t size : {size_t{0}, size_t{3 << 20}}) {
    const std::string message(size, 'x');
    const StatusOr<std::string> response = Call("Echo", message);
    ASSERT_TRUE(response.ok()) << response.status();
    EXPECT_TRUE(*response == message);
  }
}

TEST_F(GrpcCallTest, ReturnsTheServersErrorDecoded) {
  EXPECT_EQ(Call("Fail", "x").status(), NotFound("100% \xC3\xA4\n"));
}

TEST_F(GrpcCallTest, RefusesASecondMessageAndAnOversizedResponse) {
  EXPECT_THAT(Call("Twice", "x").status().ToString(), HasSubstr("not exactly one"));
  EXPECT_THAT(Call("Twice", std::string(3 << 20, 'x')).status().ToString(),
              HasSubstr("the response exceeds"));
}

TEST_F(GrpcCallTest, GivesUpOnASilentServer) {
  const Status status = Call("Silent", "x", std::chrono::milliseconds(50)).status();
  EXPECT_TRUE(absl::IsDeadlineExceeded(status)) << status;
}

}  // namespace
}  // namespace mainstay::net
