// Tests that the server releases a connection in every state and for every way in which it can end,
// and that it does not close a quiet connection too early.
//
// The main test tries all combinations of states, endings and protocols over loopback. The server's
// clock advances only when a test moves it, so the results do not depend on the machine's speed.
#include <netinet/tcp.h>
#include <openssl/ssl.h>

#include <future>

#include "fmt/format.h"

#include "net/io/loop_timer.h"
#include "net/io/socket_io.h"
#include "tests/integration/net/fixture.h"
#include "tests/support/http2_frames.h"

namespace mainstay::net {
namespace {

using std::chrono::milliseconds;

class ManualClock : public Clock {
 public:
  MonoTime Now() const override { return MonoTime(++nanoseconds); }
  WallTime WallNow() const override { return {}; }
  mutable std::atomic<int64_t> nanoseconds{0};
};

// An HTTP handler whose behavior depends on the request path:
// - "/now" gets a response at once, and "/soon" after 100 ms.
// - "/watch" is a stream that stays open, like a watch.
// - "/paused" makes the handler stop reading the request body.
// - "/flood" gets more data than a socket can buffer.
// Only the responses to "/now" and "/soon" ever finish.
class Waits : public Handler {
 public:
  class Sink : public StreamSink {
   public:
    Sink(Stream& stream, Waits& owner) : stream_(stream), owner_(owner), timer_(stream.loop()) {}
    void OnBody(Buffer) override {}
    void OnEnd() override {
      const auto respond = [this] { stream_.Respond(200, {}, Buffer::Static("done")); };
      if (stream_.head().path == "/now") {
        respond();
      } else if (stream_.head().path == "/soon") {
        timer_.Set(milliseconds(100), respond);
      } else if (stream_.head().path == "/flood") {
        static const Buffer kFlood = Buffer::Copy(std::string(32 << 20, 'f'));
        stream_.SendHead(200, {});
        stream_.SendBody(BufferChain(kFlood));
      }
    }
    bool open_ended() const override {
      return stream_.head().path == "/watch" || stream_.head().path == "/flood";
    }
    void OnClosed() override { --owner_.open; }

   private:
    Stream& stream_;
    Waits& owner_;
    LoopTimer timer_;
  };
  std::unique_ptr<StreamSink> OnRequest(Stream& stream) override {
    ++open;
    ++requests;
    stream.SetInputPaused(stream.head().path == "/paused");
    return std::make_unique<Sink>(stream, *this);
  }
  std::atomic<int> open{0}, requests{0};
};

struct ConnectionState {
  const char* name;
  const char* path;  // The request path, or null if the client never finishes its handshake.
  bool whole_body = true;
  // The number of extra bytes that the client sends after its HTTP/1.1 request.
  size_t extra_bytes = 0;
  bool half_closed = false;
  // The server must close an HTTP/1.1 connection in this state after this many seconds of client
  // silence. 0 means never.
  int http1_timeout_s = 0;
};
constexpr ConnectionState kConnectionStates[] = {
    {.name = "handshake", .path = nullptr, .http1_timeout_s = 10},
    {.name = "idle", .path = "/now"},
    {.name = "mid-message", .path = "/slow", .whole_body = false, .http1_timeout_s = 30},
    {.name = "waiting", .path = "/slow"},
    {.name = "watching", .path = "/watch"},
    {.name = "body paused", .path = "/paused", .whole_body = false},
    {.name = "next request paused", .path = "/slow", .extra_bytes = 1},
    {.name = "a byte behind a watch", .path = "/watch", .extra_bytes = 1},
    {.name = "a full socket behind a watch", .path = "/watch", .extra_bytes = 1 << 20},
    {.name = "not reading", .path = "/flood", .http1_timeout_s = 120},
    {.name = "half-closed", .path = "/slow", .half_closed = true},
};
enum class PeerEnd { kFin, kFinWithData, kReset, kSilence };

std::string BytesFor(const ConnectionState& state, bool http2) {
  using testing::Http2Type;
  if (!http2) {
    return fmt::format("POST {} HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\nb{}", state.path,
                       state.whole_body ? 1 : 9, std::string(state.extra_bytes, 'x'));
  }
  return testing::Http2Preface() +
         testing::Http2Frame(Http2Type::kHeaders, testing::kEndHeaders, 1,
                             testing::HpackRequest("POST", state.path)) +
         testing::Http2Frame(Http2Type::kData, state.whole_body ? testing::kEndStream : 0, 1, "b");
}

class ConnectionEndTest : public NetTest {
 protected:
  ConnectionEndTest() {
    TlsOptions files;
    files.cert_file = dir + "/cert";
    files.key_file = dir + "/key";
    MS_CHECK(WriteSelfSigned(files.cert_file, files.key_file, {"127.0.0.1"}, 1).ok());
    tls_ = *NewTlsContext(files);
    Start({.loops = 1});
  }
  ~ConnectionEndTest() override {
    server = nullptr;
    SSL_CTX_free(client_tls_);
  }
  void Start(ServerOptions options, Protocols protocols = Protocols::kAll) {
    server = std::make_unique<Server>(std::move(options), still_);
    MS_CHECK(server
                 ->Listen({.address = "127.0.0.1:0",
                           .tls = tls_.get(),
                           .protocols = protocols,
                           .http = &waits_})
                 .ok());
    MS_CHECK(server->Start().ok());
    server->Accept();
    port = server->ports()[0];
  }
  // Waits until the event loop has handled all pending events.
  void RunLoop() {
    for (int i = 0; i < 4; ++i) {
      std::promise<void> ran;
      const std::future<void> done = ran.get_future();
      server->loops()[0]->Post([ran = std::move(ran)]() mutable { ran.set_value(); });
      done.wait();
    }
  }
  void Pass(std::chrono::nanoseconds time) {
    RunLoop();
    still_.nanoseconds += time.count();
    RunLoop();
  }
  bool AllReleased() {
    return Eventually([&] { return server->connection_count() == 0 && waits_.open == 0; });
  }
  // Sends a FIN by shutting down the socket for writing. Waits until the server's kernel has
  // acknowledged the FIN or the connection has closed.
  static void SendFin(const Socket& socket) {
    ::shutdown(socket.fd(), SHUT_WR);
    ASSERT_TRUE(Eventually([&] {
      tcp_info info{};
      socklen_t size = sizeof info;
      return ::getsockopt(socket.fd(), IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
             info.tcpi_state != TCP_FIN_WAIT1;
    }));
  }

  void Try(const ConnectionState& state, PeerEnd end, bool tls, bool http2) {
    auto socket = std::make_unique<Socket>(port);
    ASSERT_TRUE(Eventually([&] {
      RunLoop();
      return server->connection_count() == 1;
    }));
    SetOption(socket->fd(), IPPROTO_TCP, TCP_NODELAY, 1);
    const std::unique_ptr<SSL, decltype(&SSL_free)> ssl(SSL_new(client_tls_), SSL_free);
    const bool encrypt = tls && state.path != nullptr;
    if (encrypt) {
      SSL_set_fd(ssl.get(), socket->fd());
      ASSERT_EQ(SSL_connect(ssl.get()), 1);
    }
    const int requests = waits_.requests + (state.path != nullptr ? 1 : 0);
    // For kFinWithData, set TCP_CORK so that the request bytes and the FIN arrive in one TCP
    // segment.
    SetOption(socket->fd(), IPPROTO_TCP, TCP_CORK, end == PeerEnd::kFinWithData ? 1 : 0);
    const std::string bytes = state.path != nullptr ? BytesFor(state, http2)
                              : tls                 ? "\x16\x03"
                                                    : "P";
    if (encrypt) {
      ASSERT_GT(SSL_write(ssl.get(), bytes.data(), static_cast<int>(bytes.size())), 0);
    } else {
      socket->Send(bytes);
    }
    if (end != PeerEnd::kFinWithData) {
      ASSERT_TRUE(Eventually([&] {
        RunLoop();
        return waits_.requests == requests;
      }));
    }
    if (state.half_closed || end == PeerEnd::kFin || end == PeerEnd::kFinWithData) {
      SendFin(*socket);
    }
    if (end == PeerEnd::kSilence && !state.half_closed) {
      return StaySilent(state, http2, std::move(socket));
    }
    if (end == PeerEnd::kReset) {
      Reset(std::move(socket));
    }
    Pass(milliseconds(999));
    ASSERT_TRUE(AllReleased());
  }
  void StaySilent(const ConnectionState& state, bool http2, std::unique_ptr<Socket> socket) {
    const bool pinged = http2 && state.path != nullptr;
    const int timeout_s = pinged ? 7200 : state.http1_timeout_s;
    Pass(seconds(timeout_s == 0 ? 1'000'000 : timeout_s - 1));
    ASSERT_EQ(server->connection_count(), 1u) << "the connection was closed too early";
    Pass(seconds(2));
    if (timeout_s == 0) {
      Reset(std::move(socket));
      return Pass(milliseconds(999));
    }
    if (pinged) {
      Pass(ServerOptions().keepalive_timeout + seconds(1));
    } else if (state.path != nullptr && state.path == std::string_view("/flood")) {
      // Advance the clock by one timeout at a time until the connection closes. One timeout may not
      // be enough: the kernel's socket buffers grow for a while, and each write that succeeds
      // restarts the server's timeout.
      ASSERT_TRUE(Eventually([&] {
        Pass(seconds(timeout_s));
        return server->connection_count() == 0;
      }));
    }
    ASSERT_TRUE(AllReleased());
  }
  static void Reset(std::unique_ptr<Socket> socket) {
    const linger abort{1, 0};
    ::setsockopt(socket->fd(), SOL_SOCKET, SO_LINGER, &abort, sizeof abort);
  }

  ManualClock still_;
  Waits waits_;
  ConnectionLimit limit_{32};

 private:
  std::unique_ptr<TlsContext> tls_;
  SSL_CTX* const client_tls_ = SSL_CTX_new(TLS_client_method());
};

TEST_F(ConnectionEndTest, ReleasesTheConnectionForEveryEndingInEveryState) {
  for (const ConnectionState& state : kConnectionStates) {
    for (const PeerEnd end :
         {PeerEnd::kFin, PeerEnd::kFinWithData, PeerEnd::kReset, PeerEnd::kSilence}) {
      for (const bool tls : {false, true}) {
        for (const bool http2 : {false, true}) {
          SCOPED_TRACE(fmt::format("{}, end {}, TLS {}, HTTP/2 {}", state.name,
                                   static_cast<int>(end), tls, http2));
          ASSERT_NO_FATAL_FAILURE(Try(state, end, tls, http2));
          ASSERT_TRUE(AllReleased());
        }
      }
    }
  }
}

TEST_F(ConnectionEndTest, HalfCloseEndsAWatchButNotAShortRequest) {
  Socket waiting(port), brief(port);
  SetOption(waiting.fd(), IPPROTO_TCP, TCP_CORK, 1);
  waiting.Send("GET /watch HTTP/1.1\r\nHost: x\r\n\r\n");
  SendFin(waiting);
  EXPECT_EQ(waiting.Rest(), "");
  EXPECT_FALSE(waiting.timed_out());
  brief.Send("GET /soon HTTP/1.1\r\nHost: x\r\n\r\n");
  SendFin(brief);
  Pass(milliseconds(200));
  EXPECT_TRUE(brief.Rest().ends_with("done"));
  EXPECT_TRUE(AllReleased());
}

TEST_F(ConnectionEndTest, FloodedPortLeavesSlotsForOtherPortsAndRecovers) {
  Start({.loops = 1, .connections = &limit_, .kind = ConnectionKind::kPeer});
  std::vector<std::unique_ptr<Socket>> flood;
  for (int i = 0; i < 40; ++i) {
    flood.push_back(std::make_unique<Socket>(port));
  }
  // The others wait in the kernel's backlog for the slots of these unfinished handshakes.
  EXPECT_TRUE(Eventually([&] { return server->connection_count() == 10; }));
  RunLoop();
  EXPECT_EQ(server->connection_count(), 10u);
  EXPECT_EQ(limit_.Available(ConnectionKind::kClient), 16u);
  EXPECT_EQ(limit_.Available(ConnectionKind::kMetrics), 2u);
  for (int i = 0; i < 20; ++i) {
    Pass(seconds(1));
  }
  EXPECT_TRUE(AllReleased());
}

TEST_F(ConnectionEndTest, HttpOnlyListenerRejectsGrpcClients) {
  Start({.loops = 1}, Protocols::kHttpOnly);
  Socket socket(port);
  socket.Send(testing::Http2Preface());
  EXPECT_EQ(socket.Rest(), "");
  EXPECT_FALSE(socket.timed_out());
}

}  // namespace
}  // namespace mainstay::net
