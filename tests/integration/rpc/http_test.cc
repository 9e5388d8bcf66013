// Tests the HTTP endpoints of the client port: health checks, metrics, the JSON gateway and
// WebSockets. The expected responses were taken from etcd 3.7.1. The file also tests the limits on
// slow clients and large responses. All tests run against an in-process member.
#include <arpa/inet.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <thread>

#include "absl/strings/ascii.h"

#include "tests/integration/rpc/client.h"
#include "tests/support/http2_frames.h"

namespace mainstay::testing {
namespace {

struct Response {
  int status = 0;
  std::string head;
  std::string body;
  bool Has(const std::string& field) const {
    return head.find(field + "\r\n") != std::string::npos;
  }
};

// A minimal blocking HTTP/1.1 client on one persistent connection.
class Http {
 public:
  explicit Http(int port) : fd_(::socket(AF_INET, SOCK_STREAM, 0)) {
    sockaddr_in to{};
    to.sin_family = AF_INET;
    to.sin_port = htons(static_cast<uint16_t>(port));
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    const timeval timeout{.tv_sec = 20, .tv_usec = 0};
    ::setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    EXPECT_EQ(::connect(fd_, reinterpret_cast<sockaddr*>(&to), sizeof to), 0);
  }
  ~Http() { ::close(fd_); }
  Http(const Http&) = delete;
  Http& operator=(const Http&) = delete;

  // Makes a write fail if the server accepts no data for one second.
  void SetSendTimeout() {
    const timeval timeout{.tv_sec = 1, .tv_usec = 0};
    ::setsockopt(fd_, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  }
  // Returns false if `text` could not be written completely.
  bool TryWrite(const std::string& text) {
    return ::send(fd_, text.data(), text.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(text.size());
  }
  void Write(const std::string& text) { EXPECT_TRUE(TryWrite(text)); }
  void SendRequest(const std::string& method,
                   const std::string& target,
                   const std::string& body,
                   const std::string& fields) {
    Write(method + " " + target + " HTTP/1.1\r\nHost: localhost\r\n" + fields +
          "Content-Length: " + std::to_string(body.size()) + "\r\n\r\n" + body);
  }
  Response RoundTrip(const std::string& method,
                     const std::string& target,
                     const std::string& body = "",
                     const std::string& fields = "") {
    SendRequest(method, target, body, fields);
    Response reply = ReadHead();
    const size_t at = absl::AsciiStrToLower(reply.head).find("content-length: ");
    if (at != std::string::npos) {
      reply.body = ReadBytes(std::stoul(reply.head.substr(at + 16)));
    } else if (absl::AsciiStrToLower(reply.head).find("transfer-encoding: chunked") !=
               std::string::npos) {
      for (std::string chunk = ReadChunk(); !chunk.empty(); chunk = ReadChunk()) {
        reply.body += chunk;
      }
    }
    return reply;
  }
  Response ReadHead() {
    size_t end;
    while ((end = in_.find("\r\n\r\n")) == std::string::npos && Fill()) {
    }
    Response reply;
    if (end == std::string::npos) {
      ADD_FAILURE() << "no head: " << in_;
      return reply;
    }
    reply.head = in_.substr(0, end + 2);
    in_.erase(0, end + 4);
    reply.status = std::stoi(reply.head.substr(9, 3));
    return reply;
  }
  std::string ReadBytes(size_t bytes) {
    while (in_.size() < bytes && Fill()) {
    }
    std::string out = in_.substr(0, bytes);
    in_.erase(0, bytes);
    return out;
  }
  std::string ReadChunk() {
    size_t end;
    while ((end = in_.find("\r\n")) == std::string::npos && Fill()) {
    }
    const size_t size = std::stoul(in_.substr(0, end), nullptr, 16);
    in_.erase(0, end + 2);
    std::string chunk = ReadBytes(size + 2);
    return chunk.substr(0, size);
  }

 private:
  bool Fill() {
    char buffer[65536];
    const ssize_t n = ::recv(fd_, buffer, sizeof buffer, 0);
    if (n <= 0) {
      return false;
    }
    in_.append(buffer, static_cast<size_t>(n));
    return true;
  }
  const int fd_;
  std::string in_;
};

class HttpTest : public RpcTest {
 protected:
  HttpTest() : http_(member_.port()) {}
  explicit HttpTest(ThreadedMember::Config config)
      : RpcTest(std::move(config)), http_(member_.port()) {}
  Http http_;
};

TEST_F(HttpTest, HealthEndpointsMatchEtcd) {
  Response reply = http_.RoundTrip("GET", "/health");
  EXPECT_EQ(reply.status, 200);
  EXPECT_EQ(reply.body, "{\"health\":\"true\",\"reason\":\"\"}");
  reply = http_.RoundTrip("GET", "/livez");
  EXPECT_EQ(reply.body, "ok\n");
  reply = http_.RoundTrip("GET", "/readyz?verbose&exclude=non_learner");
  EXPECT_EQ(reply.body,
            "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\nok\n");
  reply = http_.RoundTrip("GET", "/livez/serializable_read?verbose");
  EXPECT_EQ(reply.body, "[+]serializable_read ok\nok\n");
  EXPECT_EQ(http_.RoundTrip("GET", "/readyz/nope").status, 404);
  reply = http_.RoundTrip("POST", "/health");
  EXPECT_EQ(reply.status, 405);
  EXPECT_EQ(reply.body, "Method Not Allowed\n");
}

TEST_F(HttpTest, ANoSpaceAlarmFailsHealthButNotReadiness) {
  pb::AlarmRequest request;
  request.set_action(pb::AlarmRequest::ACTIVATE);
  request.set_alarm(pb::NOSPACE);
  request.set_memberid(1);
  ASSERT_EQ(Call(*maintenance_, &pb::Maintenance::Stub::Alarm, request), kOkOutcome);
  Response reply = http_.RoundTrip("GET", "/health");
  EXPECT_EQ(reply.status, 503);
  EXPECT_EQ(reply.body, "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n");
  EXPECT_EQ(http_.RoundTrip("GET", "/health?exclude=NOSPACE").status, 200);
  EXPECT_EQ(http_.RoundTrip("GET", "/readyz").status, 200);
}

TEST_F(HttpTest, VersionMetricsDebugVarsAndUnknownPaths) {
  Response reply = http_.RoundTrip("GET", "/version");
  EXPECT_EQ(reply.status, 200);
  EXPECT_EQ(reply.body.find("{\"etcdserver\":\"3.7.4\",\"etcdcluster\":\""), 0u) << reply.body;
  reply = http_.RoundTrip("GET", "/metrics");
  EXPECT_EQ(reply.status, 200);
  EXPECT_NE(reply.body.find("grpc_server_started_total"), std::string::npos);
  EXPECT_NE(http_.RoundTrip("GET", "/debug/vars").body.find("\"raft.status\":{"),
            std::string::npos);
  reply = http_.RoundTrip("GET", "/nope");
  EXPECT_EQ(reply.status, 404);
  EXPECT_EQ(reply.body, "404 page not found\n");
  EXPECT_EQ(http_.RoundTrip("OPTIONS", "/v3/kv/range").status, 200);
}

TEST_F(HttpTest, TheGatewayServesUnaryCalls) {
  Response reply = http_.RoundTrip("POST", "/v3/kv/put", R"({"key":"Zm9v","value":"YmFy"})");
  EXPECT_EQ(reply.status, 200);
  EXPECT_NE(reply.body.find("\"revision\":\"2\""), std::string::npos) << reply.body;
  for (const char* path : {"/v3/kv/range", "/v3beta/kv/range"}) {
    reply = http_.RoundTrip("POST", path, R"({"key":"Zm9v"})");
    EXPECT_NE(reply.body.find(R"("kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2",)"
                              R"("version":"1","value":"YmFy"}],"count":"1"})"),
              std::string::npos)
        << reply.body;
  }
  reply = http_.RoundTrip("POST", "/v3/kv/range", "");
  EXPECT_EQ(reply.status, 400);
  EXPECT_EQ(reply.body, R"({"code":3,"message":"etcdserver: key is not provided"})");
  reply = http_.RoundTrip("POST", "/v3/lease/grant", R"({"ID":"-1","TTL":100})");
  EXPECT_NE(reply.body.find(R"("ID":"-1","TTL":"100"})"), std::string::npos) << reply.body;
  reply = http_.RoundTrip("POST", "/v3/kv/lease/timetolive", R"({"ID":"-1"})");
  EXPECT_NE(reply.body.find(R"("grantedTTL":"100")"), std::string::npos) << reply.body;
}

TEST_F(HttpTest, GatewayErrorsMatchEtcd) {
  Response reply = http_.RoundTrip("POST", "/v3/kv/range", R"({"key":)");
  EXPECT_EQ(reply.status, 400);
  EXPECT_EQ(reply.body, R"({"code":3,"message":"unexpected EOF"})");
  reply = http_.RoundTrip("GET", "/v3/kv/range");
  EXPECT_EQ(reply.status, 501);
  EXPECT_EQ(reply.body, R"({"code":12,"message":"Method Not Allowed"})");
  reply = http_.RoundTrip("POST", "/v3/nope");
  EXPECT_EQ(reply.status, 404);
  EXPECT_EQ(reply.body, R"({"code":5,"message":"Not Found"})");
  reply = http_.RoundTrip("POST", "/v3/kv/range", R"({"key":"Zm9v"})", "Grpc-Timeout: xx\r\n");
  EXPECT_EQ(reply.body, R"({"code":3,"message":"invalid grpc-timeout: xx"})");
  reply = http_.RoundTrip("POST", "/v3/auth/user/add", "{}");
  EXPECT_EQ(reply.status, 400);
  EXPECT_EQ(reply.body, R"({"code":3,"message":"etcdserver: user name is empty"})");
}

TEST_F(HttpTest, InvalidTokenIsIgnoredWhileAuthIsDisabled) {
  for (const char* token : {"", "Authorization: none\r\n", "Authorization: Bearer x.1\r\n"}) {
    EXPECT_EQ(http_.RoundTrip("POST", "/v3/kv/range", R"({"key":"Zm9v"})", token).status, 200);
  }
  const Response reply =
      http_.RoundTrip("POST", "/v3/auth/authenticate", R"({"name":"a","password":"b"})");
  EXPECT_EQ(reply.status, 400);
  EXPECT_EQ(reply.body, R"({"code":9,"message":"etcdserver: authentication is not enabled"})");
}

TEST_F(HttpTest, TheGatewayStreamsKeepAlivesAndWatches) {
  http_.RoundTrip("POST", "/v3/lease/grant", R"({"ID":7,"TTL":100})");
  const Response renewed = http_.RoundTrip("POST", "/v3/lease/keepalive", R"({"ID":7}{"ID":"8"})");
  EXPECT_EQ(renewed.status, 200);
  const size_t newline = renewed.body.find('\n');
  EXPECT_EQ(renewed.body.find("{\"result\":{\"header\":"), 0u) << renewed.body;
  EXPECT_NE(renewed.body.substr(0, newline).find(R"("ID":"7","TTL":"100"}})"), std::string::npos);
  EXPECT_NE(renewed.body.substr(newline).find(R"("ID":"8"}})"), std::string::npos) << renewed.body;

  http_.SendRequest("POST", "/v3/watch", R"({"create_request":{"key":"Zm9v"}})", "");
  EXPECT_EQ(http_.ReadHead().status, 200);
  EXPECT_NE(http_.ReadChunk().find("\"created\":true}}\n"), std::string::npos);
  Put("foo", "bar");
  const std::string event = http_.ReadChunk();
  EXPECT_NE(event.find(R"("events":[{"kv":{"key":"Zm9v","create_revision":"2")"), std::string::npos)
      << event;
}

// Tests the gateway over a WebSocket. The behavior matches etcd 3.7.1, except that Mainstay ends a
// stream with a close frame, where etcd only closes the connection.
class SocketTest : public HttpTest {
 protected:
  static constexpr std::string_view kKey = "dGhlIHNhbXBsZSBub25jZQ==";
  static constexpr int kText = 0x81, kClose = 0x88, kPing = 0x89, kPong = 0x8A;
  struct Frame {
    int first = 0;  // The first byte of the frame, or -1 if the connection has ended.
    std::string payload;
  };
  Response Upgrade(const std::string& path, const std::string& fields = "") {
    http_.Write("GET " + path +
                " HTTP/1.1\r\nHost: localhost\r\nConnection: keep-alive, Upgrade\r\n"
                "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: " +
                std::string(kKey) + "\r\n" + fields + "\r\n");
    return http_.ReadHead();
  }
  void SendFrame(int first, const std::string& payload) {
    std::string frame(1, static_cast<char>(first));
    if (payload.size() < 126) {
      frame += static_cast<char>(0x80 | payload.size());
    } else {
      frame += static_cast<char>(0xFF);
      for (int shift = 56; shift >= 0; shift -= 8) {
        frame += static_cast<char>(payload.size() >> shift);
      }
    }
    // An all-zero mask leaves the payload unchanged.
    frame += std::string("\0\0\0\0", 4) + payload;
    http_.Write(frame);
  }
  Frame ReadFrame() {
    const std::string head = http_.ReadBytes(2);
    if (head.size() < 2) {
      return {-1, {}};
    }
    size_t length = static_cast<unsigned char>(head[1]);
    if (length >= 126) {
      const std::string more = http_.ReadBytes(length == 126 ? 2 : 8);
      length = 0;
      for (const char c : more) {
        length = length << 8 | static_cast<unsigned char>(c);
      }
    }
    return {static_cast<unsigned char>(head[0]), http_.ReadBytes(length)};
  }
  std::string ReadText() {
    const Frame frame = ReadFrame();
    EXPECT_EQ(frame.first, kText) << frame.payload;
    return frame.payload;
  }
};

TEST_F(SocketTest, WatchSendsOneJsonDocumentPerFrame) {
  const Response reply = Upgrade("/v3/watch");
  EXPECT_EQ(reply.status, 101);
  EXPECT_TRUE(reply.Has("Upgrade: websocket")) << reply.head;
  EXPECT_TRUE(reply.Has("Connection: Upgrade")) << reply.head;
  EXPECT_TRUE(reply.Has("Sec-Websocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")) << reply.head;
  EXPECT_EQ(reply.head.find("-Protocol"), std::string::npos);
  EXPECT_EQ(reply.head.find("Access-Control"), std::string::npos);
  SendFrame(kText, R"({"create_request":{"key":"Zm9v"}})");
  std::string text = ReadText();
  EXPECT_EQ(text.find("{\"result\":{\"header\":{"), 0u) << text;
  EXPECT_NE(text.find("\"created\":true}}"), std::string::npos) << text;
  EXPECT_EQ(text.find('\n'), std::string::npos);
  Put("foo", "bar");
  text = ReadText();
  EXPECT_NE(text.find(R"("events":[{"kv":{"key":"Zm9v","create_revision":"2")"), std::string::npos)
      << text;
  // Create a second watch in two fragments with a ping between them, and then cancel it.
  SendFrame(0x01, R"({"create_request":{"key":"YQ==",)");
  SendFrame(kPing, "still there?");
  const Frame pong = ReadFrame();
  EXPECT_EQ(pong.first, kPong);
  EXPECT_EQ(pong.payload, "still there?");
  SendFrame(0x80, R"("watch_id":"9"}})");
  EXPECT_NE(ReadText().find(R"("watch_id":"9","created":true)"), std::string::npos);
  SendFrame(kText, R"({"cancel_request":{"watch_id":9}})");
  EXPECT_NE(ReadText().find(R"("watch_id":"9","canceled":true)"), std::string::npos);
  // The server must echo the client's close code and then close the connection.
  SendFrame(kClose,
            "\x03\xe8"
            "bye");
  const Frame close = ReadFrame();
  EXPECT_EQ(close.first, kClose);
  EXPECT_EQ(close.payload, "\x03\xe8");
  EXPECT_EQ(ReadFrame().first, -1);
}

TEST_F(SocketTest, ServesLeaseKeepAlives) {
  http_.RoundTrip("POST", "/v3/lease/grant", R"({"ID":7,"TTL":100})");
  EXPECT_EQ(Upgrade("/v3beta/lease/keepalive").status, 101);
  SendFrame(kText, R"({"ID":7}{"ID":"8"})");
  EXPECT_NE(ReadText().find(R"("ID":"7","TTL":"100"}})"), std::string::npos);
  EXPECT_NE(ReadText().find(R"("ID":"8"}})"), std::string::npos);
}

TEST_F(SocketTest, UnaryResponseClosesTheSocket) {
  EXPECT_EQ(Upgrade("/v3/kv/range").status, 101);
  SendFrame(kText, R"({"key":"Zm9v"})");
  EXPECT_EQ(ReadText().find("{\"header\":"), 0u);
  EXPECT_EQ(ReadFrame().payload, "\x03\xe8");
  EXPECT_EQ(ReadFrame().first, -1);
}

TEST_F(SocketTest, UnknownRouteIsReportedInATextFrame) {
  EXPECT_EQ(Upgrade("/v3/nope").status, 101);
  EXPECT_EQ(ReadText(), R"({"code":5,"message":"Not Found"})");
  EXPECT_EQ(ReadFrame().first, kClose);
  EXPECT_EQ(ReadFrame().first, -1);
}

// Like etcd 3.7.1, the gateway sends no error for invalid JSON on a WebSocket. It keeps the socket
// open and ignores any further requests on it.
TEST_F(SocketTest, InvalidJsonProducesNoErrorFrame) {
  EXPECT_EQ(Upgrade("/v3/watch").status, 101);
  SendFrame(kText, R"({"create_request":{"key":]}})");
  SendFrame(kPing, "here");
  EXPECT_EQ(ReadFrame().first, kPong);
}

TEST_F(SocketTest, InvalidFrameClosesTheSocket) {
  EXPECT_EQ(Upgrade("/v3/watch").status, 101);
  http_.Write("\x81\x02{}");  // Client frames must be masked, and this one is not.
  const Frame close = ReadFrame();
  EXPECT_EQ(close.first, kClose);
  EXPECT_EQ(close.payload, "\x03\xea");
  EXPECT_EQ(ReadFrame().first, -1);
}

TEST_F(SocketTest, InvalidHandshakesAreRejectedAsInEtcd) {
  Response reply =
      http_.RoundTrip("POST", "/v3/watch", "", "Connection: Upgrade\r\nUpgrade: websocket\r\n");
  EXPECT_EQ(reply.status, 405);
  EXPECT_EQ(reply.body, "Method Not Allowed\n");
  reply =
      http_.RoundTrip("GET", "/v3/watch", "",
                      "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 12\r\n");
  EXPECT_EQ(reply.status, 400);
  EXPECT_EQ(reply.body, "Bad Request\n");
  EXPECT_TRUE(reply.Has("Sec-Websocket-Version: 13")) << reply.head;
  // For a path that does not belong to the JSON gateway, the server ignores the WebSocket upgrade
  // and sends a normal response.
  EXPECT_EQ(Upgrade("/version").status, 200);
}

TEST_F(SocketTest, AcceptsTheBearerSubprotocol) {
  const Response reply = Upgrade("/v3/kv/range", "Sec-WebSocket-Protocol: Bearer, token.1\r\n");
  EXPECT_EQ(reply.status, 101);
  EXPECT_TRUE(reply.Has("Sec-Websocket-Protocol: Bearer")) << reply.head;
}

// The server must stop reading from a client that sends requests but never reads the responses.
TEST_F(SocketTest, AppliesBackpressureToAClientThatDoesNotRead) {
  EXPECT_EQ(Upgrade("/v3/lease/keepalive").status, 101);
  http_.SetSendTimeout();
  std::string frames;
  for (int i = 0; i < 1000; ++i) {
    frames += std::string("\x81\x88\0\0\0\0", 6) + R"({"ID":7})";
  }
  constexpr size_t kFlood = size_t{200} << 20;
  size_t taken = 0;
  while (taken < kFlood && http_.TryWrite(frames)) {
    taken += frames.size();
  }
  EXPECT_LT(taken, kFlood);
  // Other clients must still be served.
  Http other(member_.port());
  EXPECT_EQ(other.RoundTrip("GET", "/version").status, 200);
}

// A client that sends all its requests before reading any response must still get every response.
TEST_F(SocketTest, AFloodOfWatchesIsSlowedDownAndNotRefused) {
  EXPECT_EQ(Upgrade("/v3/watch").status, 101);
  constexpr int kWatches = 40000;
  std::string frames;
  for (int i = 0; i < kWatches; ++i) {
    const std::string json = R"({"create_request":{"key":"Zm9v"}})";
    frames += "\x81" + std::string(1, static_cast<char>(0x80 | json.size())) +
              std::string("\0\0\0\0", 4) + json;
  }
  std::thread writer([&] { http_.Write(frames); });
  // Wait half a second before reading, so that the unread responses fill the server's buffers. The
  // test also passes if they do not fill up in that time.
  ::poll(nullptr, 0, 500);
  int created = 0;
  for (std::string text = ReadText(); text.find("\"created\":true") != std::string::npos;
       text = ReadText()) {
    if (++created == kWatches) {
      break;
    }
  }
  writer.join();
  EXPECT_EQ(created, kWatches);
}

// Configures a member that detects slow clients quickly and allows one snapshot at a time.
class SlowClientTest : public HttpTest {
 protected:
  static ThreadedMember::Config Impatient() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.services.slow_range_period = std::chrono::milliseconds(200);
    config.services.slow_snapshot_period = std::chrono::seconds(2);
    config.services.slow_progress_bytes_min = 1;
    config.services.snapshots_max = 1;
    // Serve a 32 MiB snapshot. It exceeds the socket buffers and the flow control windows, so a
    // client that stops reading stalls the transfer.
    config.open_snapshot = [](const auto&, const auto&) {
      return std::make_unique<TextStream>(std::string(32 << 20, 's'));
    };
    return config;
  }
  SlowClientTest() : HttpTest(Impatient()) {
    for (int i = 0; i < 32; ++i) {
      Put("big" + std::to_string(i), std::string(1 << 20, 'v'));
    }
  }
  // Requests all keys over HTTP/2, and never extends the initial window of 65,535 bytes.
  static void RequestAllKeys(Http& http, const std::string& path) {
    const std::string body{0, 0, 0, 0, 6, 0x0a, 1, 0, 0x12, 1, 0};
    const std::string fields =
        HpackRequest("POST", path) +
        HpackFields({{"content-type", "application/grpc"}, {"te", "trailers"}});
    http.Write(Http2Preface() + Http2Frame(Http2Type::kHeaders, kEndHeaders, 1, fields) +
               Http2Frame(Http2Type::kData, kEndStream, 1, body));
    EXPECT_EQ(http.ReadBytes(32768).size(), 32768u) << "the server must have begun to respond";
  }
};

// A compaction cannot delete a revision while a range response is still being read from it.
// Regression test: a client that stopped reading such a response once blocked all later compactions
// forever.
TEST_F(SlowClientTest, AReaderThatStopsDoesNotStopCompactions) {
  for (const std::string method : {"Range", "RangeStream"}) {
    Http stalled(member_.port());
    RequestAllKeys(stalled, "/etcdserverpb.KV/" + method);
    const int64_t revision = Put("big0", "new").header().revision();
    EXPECT_EQ(Compact(revision, /*physical=*/true), kOkOutcome) << method;
  }
}

TEST_F(SlowClientTest, ASlowReaderCannotDelayACompactionForever) {
  member_.Stop();
  // The server aborts a range response if its client reads too slowly or takes too long in total.
  // Turn off the first limit, so that this test exercises the second (slow_range_periods_max).
  member_.config().services.slow_progress_bytes_min = 0;
  member_.config().services.slow_range_periods_max = 2;
  member_.Start();
  Reconnect();
  Http slow(member_.port());
  RequestAllKeys(slow, "/etcdserverpb.KV/Range");
  EXPECT_EQ(Compact(Put("big0", "new").header().revision(), /*physical=*/true), kOkOutcome);
  EXPECT_NE(member_.MetricsText().find("\nmainstay_readers_ended_total 1\n"), std::string::npos);
}

// The server must abort a snapshot download whose client has stopped reading. An open download
// keeps the data at its revision from being freed, and counts toward the limit on concurrent
// snapshots.
TEST_F(SlowClientTest, AStalledSnapshotIsAborted) {
  Http stalled(member_.port());
  stalled.SendRequest("POST", "/v3/maintenance/snapshot", "{}", "");
  EXPECT_EQ(stalled.ReadHead().status, 200);
  const auto whole = [this] {
    CallContext own;
    auto reader = maintenance_->Snapshot(&own, pb::SnapshotRequest());
    pb::SnapshotResponse ignored;
    while (reader->Read(&ignored)) {
    }
    return Of(reader->Finish());
  };
  const Outcome too_many{grpc::StatusCode::RESOURCE_EXHAUSTED, "etcdserver: too many requests"};
  Outcome outcome = whole();
  EXPECT_EQ(outcome, too_many);
  while (outcome == too_many) {
    outcome = whole();
  }
  EXPECT_EQ(outcome, kOkOutcome);
}

class ResponseLimitTest : public RpcTest {
 protected:
  static ThreadedMember::Config Config() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.services.response_bytes_max = 5 << 20;
    return config;
  }
  ResponseLimitTest() : RpcTest(Config()) {}
};

// Regression test: a transaction with 128 ranges over the whole store once crashed the server,
// because its response exceeded the maximum length of a gRPC message.
TEST_F(ResponseLimitTest, OversizedReadsAreRefusedAndOversizedWritesTimeOut) {
  const std::string value(1 << 20, 'v');
  for (const char* key : {"a", "b", "c"}) {
    Put(key, value);
  }
  pb::TxnRequest txn;
  for (int i = 0; i < 2; ++i) {
    pb::RangeRequest* all = txn.add_success()->mutable_request_range();
    all->set_key("a");
    all->set_range_end("d");
  }
  pb::TxnResponse reply;
  const auto is_refused = [](const Outcome& o) {
    return o.code == grpc::StatusCode::RESOURCE_EXHAUSTED &&
           o.text.starts_with("grpc: trying to send message larger than max (");
  };
  Outcome outcome = Txn(txn, &reply);
  EXPECT_TRUE(is_refused(outcome)) << outcome;
  txn.add_success()->mutable_request_put()->set_key("written");
  outcome = Txn(txn, &reply);
  EXPECT_EQ(outcome.text, "etcdserver: request timed out");
  txn.Clear();
  pb::DeleteRangeRequest* remove = txn.add_success()->mutable_request_delete_range();
  remove->set_key("x");
  remove->set_range_end("z");
  remove->set_prev_kv(true);
  ASSERT_EQ(Txn(txn, &reply), kOkOutcome);
  EXPECT_EQ(Get("written").count(), 1)
      << "as in etcd, the write is applied although the response fails";
  for (const char* key : {"d", "e", "f"}) {
    Put(key, value);
  }
  pb::RangeRequest range;
  pb::RangeResponse found;
  range.set_key("a");
  range.set_range_end("z");
  outcome = Range(range, &found);
  EXPECT_TRUE(is_refused(outcome)) << outcome;
  remove->set_key("a");
  outcome = Txn(txn, &reply);
  EXPECT_EQ(outcome.text, "etcdserver: request timed out");
  for (const char* key : {"a", "b", "c", "d", "e", "f"}) {
    Put(key, value);
  }
  outcome = Call(*kv_, &pb::KV::Stub::DeleteRange, *remove);
  EXPECT_EQ(outcome.text, "etcdserver: request timed out");
}

class WhitelistTest : public HttpTest {
 protected:
  static ThreadedMember::Config Config() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.http.host_whitelist = {"good.example"};
    config.http.cors = {"http://a.example"};
    return config;
  }
  WhitelistTest() : HttpTest(Config()) {}
};

TEST_F(WhitelistTest, OtherHostsAreMisdirectedAndOtherOriginsGetNoCors) {
  Response reply = http_.RoundTrip("GET", "/version");
  EXPECT_EQ(reply.status, 421);
  EXPECT_NE(reply.body.find("CVE-2018-5702"), std::string::npos);
  http_.Write("GET /version HTTP/1.1\r\nHost: good.example:99\r\nOrigin: http://b\r\n\r\n");
  reply = http_.ReadHead();
  EXPECT_EQ(reply.status, 200);
  EXPECT_EQ(reply.head.find("ccess-"), std::string::npos);
}

TEST_F(HttpTest, TimersEndWithTheirCalls) {
  // Use a large value, because the server sends a large response in parts and starts an additional
  // timer for it.
  Put("a", std::string(300 << 10, 'v'));
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(http_
                  .RoundTrip("POST", "/v3/kv/range", R"({"key":"YQ==","range_end":"eg=="})",
                             "Grpc-Timeout: 99999999H\r\n")
                  .status,
              200);
  }
  // The StallGuard of each of the two event loops may still have its one timer.
  EXPECT_LE(member_.TimerCount(), 2u);
}

TEST_F(HttpTest, MetricsAreCompressedOnRequest) {
  const Response plain = http_.RoundTrip("GET", "/metrics", "", "Accept-Encoding: gzip;q=0\r\n");
  const Response packed =
      http_.RoundTrip("GET", "/metrics", "", "Accept-Encoding: br, GZIP;q=0.5\r\n");
  EXPECT_TRUE(plain.body.starts_with("# HELP"));
  EXPECT_TRUE(packed.Has("Content-Encoding: gzip"));
  EXPECT_TRUE(packed.body.starts_with("\x1f\x8b"));
  EXPECT_LT(packed.body.size(), plain.body.size() / 5);
}

class AbandonedRequestTest : public RpcTest {
 protected:
  static ThreadedMember::Config SmallBudget() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.services.abandoned_bytes_max = 10'000;
    return config;
  }
  AbandonedRequestTest() : RpcTest(SmallBudget()) {}
  // Repeats a 2 KB put until its outcome is `wanted`. Returns false after 5,000 attempts.
  bool PutUntil(const Outcome& wanted) {
    pb::PutRequest put;
    put.set_key("large");
    put.set_value(std::string(2000, 'v'));
    for (int attempt = 0; attempt < 5000; ++attempt) {
      if (Call(*kv_, &pb::KV::Stub::Put, put) == wanted) {
        return true;
      }
    }
    return false;
  }
};

TEST_F(AbandonedRequestTest, RequestsThatStillWaitAfterTheirClientHasGoneAreLimitedInBytes) {
  // Keep a read view (a consistent snapshot of the store) open. The physical compaction below
  // cannot delete revisions that the view can still read, so its request keeps waiting.
  mvcc::ReadView view = member_.server().View();
  pb::CompactionRequest request;
  request.set_revision(Put("k", "v").header().revision());
  request.set_physical(true);
  request.GetReflection()->MutableUnknownFields(&request)->AddLengthDelimited(
      99, std::string(20'000, '\0'));
  grpc::ClientContext context;
  std::thread client([&] {
    pb::CompactionResponse response;
    EXPECT_EQ(kv_->Compact(&context, request, &response).error_code(), grpc::StatusCode::CANCELLED);
  });
  while (member_.server().View().compact_revision() != request.revision()) {
    std::this_thread::yield();
  }
  context.TryCancel();
  client.join();
  EXPECT_TRUE(PutUntil({grpc::StatusCode::RESOURCE_EXHAUSTED, "etcdserver: too many requests"}));
  Put("small", "requests are still served");
  view = {};
  EXPECT_TRUE(PutUntil(kOkOutcome));
}

using LeaseKeyListTest = RpcTest;

TEST_F(LeaseKeyListTest, CallsBeyondTheConcurrencyLimitAreAllServed) {
  ASSERT_EQ(Grant(7, 600), kOkOutcome);
  Put("leased", "v", 7);
  std::vector<std::jthread> clients;
  for (int i = 0; i < 16; ++i) {
    clients.emplace_back([this] {
      pb::LeaseTimeToLiveRequest request;
      request.set_id(7);
      request.set_keys(true);
      for (int round = 0; round < 20; ++round) {
        pb::LeaseTimeToLiveResponse response;
        ASSERT_EQ(Call(*lease_, &pb::Lease::Stub::LeaseTimeToLive, request, &response), kOkOutcome);
        ASSERT_EQ(response.keys_size(), 1);
      }
    });
  }
}

}  // namespace
}  // namespace mainstay::testing
