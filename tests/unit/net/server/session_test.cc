// Tests the server's HTTP/1.1 and HTTP/2 sessions: request parsing, flow control, timeouts, limits
// and the rejection of dangerous input. The sessions run without a socket or a real clock.
#include "net/server/session.h"

#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>

#include <map>

#include "fmt/format.h"

#include "net/http/http_text.h"
#include "net/io/in_queue.h"
#include "tests/unit/net/server/fake_session_host.h"

namespace mainstay::net {
namespace {

using std::chrono::seconds;

// A handler that responds to a complete request with "METHOD path?query body". Some paths are
// special: "/later" leaves the response to the test, "/pause" pauses the input, "/early" and
// "/refused" respond before the body is complete, and "/keep" counts its body against the memory
// budget.
class Echo : public Handler {
 public:
  class Sink : public StreamSink {
   public:
    Sink(Stream& stream, Echo& echo) : stream_(stream), echo_(echo) {}
    void OnBody(Buffer data) override {
      const std::string& path = stream_.head().path;
      if (path == "/pause" && echo_.later == nullptr) {
        echo_.later = &stream_;
        stream_.SetInputPaused(true);
      }
      if (path == "/early" || path == "/refused") {
        return stream_.Respond(path == "/early" ? 200 : 400, {}, {});
      }
      ++echo_.chunks;
      body_ += data.view();
      echo_.kept[path] += data.size();
    }
    size_t held_bytes() const override { return stream_.head().path == "/keep" ? body_.size() : 0; }
    bool mid_message() const override { return !body_.ends_with('\n'); }
    void OnEnd() override {
      if (stream_.head().path == "/later") {
        echo_.later = &stream_;
        return;
      }
      const RequestHead& head = stream_.head();
      stream_.Respond(
          200, {{"content-type", "text/plain"}},
          Buffer::Copy(fmt::format("{} {}?{} {}", head.method, head.path, head.query, body_)));
    }
    void OnClosed() override { ++echo_.closed; }

   private:
    Stream& stream_;
    Echo& echo_;
    std::string body_;
  };
  std::unique_ptr<StreamSink> OnRequest(Stream& stream) override {
    ++requests;
    return std::make_unique<Sink>(stream, *this);
  }
  int requests = 0, closed = 0, chunks = 0;
  Stream* later = nullptr;
  std::map<std::string, size_t> kept;  // Number of body bytes received, by path.
};

std::string Take(Session& session, bool* open) {
  std::string out;
  OutQueue queue;
  for (int i = 0; i < 100; ++i) {
    *open = session.FillOutput(&queue, 1 << 20);
    if (queue.empty()) {
      break;
    }
    while (!queue.empty()) {
      out += queue.front();
      queue.Consume(queue.front().size());
    }
  }
  return out;
}

class Http1SessionTest : public ::testing::Test {
 protected:
  Http1SessionTest() {
    listener.http = &echo;
    Fresh();
  }
  void Fresh() { session = NewHttp1Session(host, {&options, &listener}); }
  std::string Send(std::string_view bytes) {
    open = session->OnBytes(bytes) && open;
    bool pumped = true;
    std::string out = Take(*session, &pumped);
    open = open && pumped;
    return out;
  }
  ServerOptions options;
  ListenerOptions listener;
  Echo echo;
  FakeSessionHost host;
  std::unique_ptr<Session> session;
  bool open = true;
};

size_t Count(std::string_view text, std::string_view part) {
  size_t n = 0;
  for (size_t at = text.find(part); at != std::string_view::npos; at = text.find(part, at + 1)) {
    ++n;
  }
  return n;
}

TEST_F(Http1SessionTest, ParsesARequestSplitAtAnyByte) {
  const std::string request =
      "POST /a/b?c=d HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
      "3\r\nabc\r\n2;ext=1\r\nde\r\n0\r\nTrailer: t\r\n\r\n";
  for (size_t cut = 0; cut <= request.size(); ++cut) {
    Fresh();
    std::string out = Send(request.substr(0, cut));
    out += Send(request.substr(cut));
    ASSERT_TRUE(out.starts_with("HTTP/1.1 200 OK\r\n")) << "cut at " << cut << ": " << out;
    ASSERT_TRUE(out.ends_with("\r\n\r\nPOST /a/b?c=d abcde")) << "cut at " << cut;
    ASSERT_TRUE(open);
  }
}

TEST_F(Http1SessionTest, PipelinedResponsesKeepTheirOrder) {
  std::string all;
  for (int i = 0; i < 20; ++i) {
    all += fmt::format("GET /{} HTTP/1.1\r\nHost: x\r\n\r\n", i);
  }
  const std::string out = Send(all);
  EXPECT_EQ(Count(out, "HTTP/1.1 200 OK"), 20u);
  EXPECT_LT(out.find("GET /3? "), out.find("GET /4? "));
  EXPECT_EQ(echo.closed, 20);
}

TEST_F(Http1SessionTest, HeadHasNoBodyAndCloseCloses) {
  const std::string out = Send("HEAD /x HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
  EXPECT_NE(out.find("Content-Length: "), std::string::npos);
  EXPECT_NE(out.find("Connection: close"), std::string::npos);
  EXPECT_TRUE(out.ends_with("\r\n\r\n"));
  EXPECT_FALSE(open);
}

TEST_F(Http1SessionTest, Sends100ContinueBeforeTheBody) {
  EXPECT_TRUE(Send("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n"
                   "Expect: 100-continue\r\n\r\n")
                  .starts_with("HTTP/1.1 100 Continue"));
  EXPECT_TRUE(Send("ok").ends_with("ok"));
}

TEST_F(Http1SessionTest, RejectsRequestSmuggling) {
  const std::string bad[] = {
      "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n"
      "\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: +3\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 3x\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nA : b\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nA: b\r\n folded\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n",
      "GET / HTTP/1.1\r\n\r\n",
      "GET /\x01 HTTP/1.1\r\nHost: x\r\n\r\n",
      "GET / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip, chunked\r\n\r\n",
  };
  for (const std::string& request : bad) {
    Fresh();
    open = true;
    const std::string out = Send(request + "GET /second HTTP/1.1\r\nHost: x\r\n\r\n");
    EXPECT_TRUE(out.starts_with("HTTP/1.1 4") || out.starts_with("HTTP/1.1 501")) << request << out;
    EXPECT_FALSE(open) << request;
    EXPECT_EQ(echo.requests, 0) << request;
  }
}

TEST_F(Http1SessionTest, MalformedChunkClosesTheConnection) {
  for (const std::string chunk : {"zz\r\n", "-1\r\n", "FFFFFFFFFFFFFFFFF\r\n", "1\r\nabc"}) {
    Fresh();
    open = true;
    Send("POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk);
    EXPECT_FALSE(open) << chunk;
  }
}

TEST_F(Http1SessionTest, LimitsOfLinesHeadersAndBodies) {
  EXPECT_TRUE(Send("GET /" + std::string(9000, 'a')).starts_with("HTTP/1.1 431"));
  Fresh();
  EXPECT_TRUE(Send("GET / HTTP/1.1\r\nA: " + std::string(70000, 'a')).starts_with("HTTP/1.1 431"));
  options.body_bytes_max = 10;
  Fresh();
  EXPECT_TRUE(
      Send("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 11\r\n\r\n").starts_with("HTTP/1.1 413"));
  Fresh();
  EXPECT_TRUE(Send("POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nb\r\n")
                  .starts_with("HTTP/1.1 413"));
}

// A client that sends its headers slowly is disconnected after the header timeout. An idle
// connection has the longer idle timeout.
TEST_F(Http1SessionTest, HeaderTimeoutStartsAtTheFirstByte) {
  Send("GET / HTTP/1.1\r\nHost: x\r\n\r\n");
  options.idle_timeout = seconds(300);
  EXPECT_TRUE(session->OnTick(options.idle_timeout - seconds(1)));
  EXPECT_FALSE(session->OnTick(options.idle_timeout + seconds(1)));
  for (const std::string_view begun :
       {"G", "GET / HTTP/1.1\r\n", "GET / HTTP/1.1\r\nHost: x\r\nA"}) {
    Fresh();
    for (const char c : begun) {
      Send({&c, 1});
    }
    EXPECT_TRUE(session->OnTick(options.header_timeout - seconds(1))) << begun;
    EXPECT_FALSE(session->OnTick(options.header_timeout + seconds(1))) << begun;
  }
}

TEST_F(Http1SessionTest, StreamedResponseUsesChunkedEncoding) {
  Send("GET /later HTTP/1.1\r\nHost: x\r\n\r\n");
  ASSERT_NE(echo.later, nullptr);
  echo.later->SendHead(200, {{"x-injected", "a\r\nB: c"}});
  echo.later->SendBody(BufferChain(Buffer::Static("hello")));
  std::string out = Take(*session, &open);
  EXPECT_NE(out.find("Transfer-Encoding: chunked\r\n"), std::string::npos);
  EXPECT_EQ(out.find("\r\nB: c"), std::string::npos);
  EXPECT_TRUE(out.ends_with("5\r\nhello\r\n"));
  echo.later->End();
  EXPECT_EQ(Take(*session, &open), "0\r\n\r\n");
  EXPECT_TRUE(open);
}

TEST_F(Http1SessionTest, PausedBodyIsNotReadAndDoesNotTimeOut) {
  Send("POST /pause HTTP/1.1\r\nHost: x\r\nContent-Length: 30\r\n\r\n0123456789");
  ASSERT_NE(echo.later, nullptr);
  EXPECT_EQ(echo.kept["/pause"], 10u);
  // More of the body arrives while the input is paused. The handler must not receive it yet.
  Send("0123456789");
  EXPECT_EQ(echo.kept["/pause"], 10u);
  EXPECT_TRUE(session->input_paused());
  EXPECT_TRUE(session->OnTick(options.header_timeout + seconds(1)));
  echo.later->SetInputPaused(false);
  Take(*session, &open);
  EXPECT_EQ(echo.kept["/pause"], 20u);
  EXPECT_FALSE(session->input_paused());
  EXPECT_TRUE(Send("0123456789").ends_with("POST /pause? 012345678901234567890123456789"));
  EXPECT_TRUE(open);
}

TEST_F(Http1SessionTest, HeaderLinesMayEndInABareLineFeed) {
  EXPECT_TRUE(Send("\nGET /lf HTTP/1.1\nHost: x\n\n").ends_with("GET /lf? "));
}

TEST_F(Http1SessionTest, SilentClientTimesOutOnlyInTheMiddleOfAMessage) {
  const std::chrono::hours day(24);
  Send("GET / HTTP/1.1\r\nHost: x\r\n\r\n\r\n");
  EXPECT_TRUE(session->OnTick(day));
  Send("POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n{}\n\r\n");
  EXPECT_TRUE(session->OnTick(day));
  Send("1\r\n{\r\n");
  EXPECT_FALSE(session->OnTick(options.header_timeout + seconds(1)));
}

TEST_F(Http1SessionTest, AfterAnEarlyResponseTheBodyIsDrainedOrTheConnectionCloses) {
  const std::string mib(1 << 20, 'x');
  const std::pair<std::string, std::string> bodies[] = {
      {"Content-Length: 1048577\r\n\r\nx", mib},
      {"Transfer-Encoding: chunked\r\n\r\n100001\r\nx", mib + "\r\n0\r\n\r\n"}};
  for (const auto& [first, rest] : bodies) {
    EXPECT_TRUE(Send("POST /early HTTP/1.1\r\nHost: x\r\n" + first).starts_with("HTTP/1.1 200"));
    EXPECT_TRUE(Send(rest + "GET /next HTTP/1.1\r\nHost: x\r\n\r\n").ends_with("GET /next? "));
    EXPECT_TRUE(open);
  }
  const std::string out =
      Send("POST /refused HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999\r\n\r\nx");
  EXPECT_EQ(Count(out, "Connection: close"), 1u);
  EXPECT_FALSE(open);
}

TEST_F(Http1SessionTest, BodyBeyondTheSharedMemoryBudgetGets429) {
  MemoryAccount other(host.budget);
  MemoryCharge charge(other);
  charge.Set(host.budget.bytes_max());
  EXPECT_TRUE(Send("GET /small HTTP/1.1\r\nHost: x\r\n\r\n").starts_with("HTTP/1.1 200"));
  const std::string out = Send("POST /keep HTTP/1.1\r\nHost: x\r\nContent-Length: 999999\r\n\r\n" +
                               std::string(60000, 'x'));
  EXPECT_TRUE(out.starts_with("HTTP/1.1 429"));
  EXPECT_TRUE(out.ends_with("the memory budget of all connections is used up")) << out;
  EXPECT_LT(host.memory().used(), 1000u);
}

TEST_F(Http1SessionTest, LargeHeadBeyondTheSharedMemoryBudgetGets429) {
  MemoryAccount other(host.budget);
  MemoryCharge charge(other);
  charge.Set(host.budget.bytes_max());
  const std::string out =
      Send("GET /later HTTP/1.1\r\nHost: x\r\nX: " + std::string(60000, 'x') + "\r\n\r\n");
  EXPECT_TRUE(out.starts_with("HTTP/1.1 429")) << out;
}

TEST_F(Http1SessionTest, PipelinedRequestsBeyondTheSharedMemoryBudgetAreDropped) {
  MemoryAccount other(host.budget);
  MemoryCharge charge(other);
  charge.Set(host.budget.bytes_max());
  Send("GET /later HTTP/1.1\r\nHost: x\r\n\r\nGET /" + std::string(60000, 'x'));
  EXPECT_LT(host.memory().used(), 1000u);
}

TEST_F(Http1SessionTest, WorkGrowsNoFasterThanTheInput) {
  const std::string get = "GET / HTTP/1.1\r\nHost: x\r\n\r\n";
  const std::string shapes[][3] = {
      {"", "\r\n", get},
      {"POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n", "1\r\nx\r\n",
       "0\r\n\r\n"},
      {"", get, ""}};
  for (const auto& [first, repeated, last] : shapes) {
    for (const int count : {250, 4000}) {
      // Start with a complete request, so that the session has to buffer all remaining input until
      // it has responded. Working through that backlog must not move the buffered bytes repeatedly.
      std::string input = get + first;
      for (int i = 0; i < count; ++i) {
        input += repeated;
      }
      input += last;
      const uint64_t before = InQueue::moved_bytes();
      echo.chunks = echo.requests = 0;
      Send(input);
      while (!Take(*session, &open).empty()) {
      }
      EXPECT_EQ(echo.requests, repeated == get ? count + 1 : 2);
      EXPECT_LE(InQueue::moved_bytes() - before, input.size());
      EXPECT_LE(echo.chunks, 1);
    }
  }
  EXPECT_TRUE(Send(std::string(70000, '\n')).starts_with("HTTP/1.1 431"));
}

TEST_F(Http1SessionTest, ResponsesHaveADateHeader) {
  EXPECT_EQ(HttpDate(WallTime() + seconds(784111777)), "Sun, 06 Nov 1994 08:49:37 GMT");
  const std::string out = Send("GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
  EXPECT_EQ(Count(out, "\r\nDate: " + HttpDate(host.loop().clock().WallNow())), 1u);
  EXPECT_EQ(Count(out, "\r\nConnection: keep-alive\r\n"), 1u);
}

// ---- HTTP/2 tests, which use nghttp2 as the client.
class Http2SessionTest : public ::testing::Test {
 protected:
  Http2SessionTest() {
    listener.http = &echo;
    nghttp2_session_callbacks* callbacks = nullptr;
    nghttp2_session_callbacks_new(&callbacks);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, OnFrame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, OnData);
    nghttp2_session_client_new(&client, callbacks, this);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_submit_settings(client, NGHTTP2_FLAG_NONE, nullptr, 0);
    session = NewHttp2Session(host, {&options, &listener});
  }
  ~Http2SessionTest() override {
    session->OnClosed();
    session = nullptr;
    nghttp2_session_del(client);
  }
  static int OnFrame(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    auto& me = *static_cast<Http2SessionTest*>(user);
    if (frame->hd.type == NGHTTP2_GOAWAY) {
      me.goaways.push_back(frame->goaway.error_code);
    }
    me.resets += frame->hd.type == NGHTTP2_RST_STREAM ? 1 : 0;
    return 0;
  }
  static int OnData(nghttp2_session*, uint8_t, int32_t, const uint8_t* data, size_t n, void* user) {
    static_cast<Http2SessionTest*>(user)->body.append(reinterpret_cast<const char*>(data), n);
    return 0;
  }
  std::string ClientBytes() {
    std::string out;
    const uint8_t* data = nullptr;
    for (ssize_t n = 0; (n = nghttp2_session_mem_send(client, &data)) > 0;) {
      out.append(reinterpret_cast<const char*>(data), static_cast<size_t>(n));
    }
    return out;
  }
  // Passes bytes between the client and the session until neither has anything to send.
  void Exchange() {
    for (int i = 0; i < 50; ++i) {
      const std::string up = ClientBytes();
      alive = session->OnBytes(up) && alive;
      bool pumped = true;
      const std::string down = Take(*session, &pumped);
      alive = alive && pumped;
      nghttp2_session_mem_recv(client, reinterpret_cast<const uint8_t*>(down.data()), down.size());
      if (up.empty() && down.empty()) {
        return;
      }
    }
  }
  static nghttp2_nv Field(std::string_view name, std::string_view value) {
    return {reinterpret_cast<uint8_t*>(const_cast<char*>(name.data())),
            reinterpret_cast<uint8_t*>(const_cast<char*>(value.data())), name.size(), value.size(),
            NGHTTP2_NV_FLAG_NONE};
  }
  int32_t Get(const std::string& path, const std::string& extra = "") {
    const nghttp2_nv fields[] = {Field(":method", "GET"), Field(":scheme", "http"),
                                 Field(":path", path), Field(":authority", "x"),
                                 Field("extra", extra)};
    return nghttp2_submit_request(client, nullptr, fields, 5, nullptr, nullptr);
  }
  // Submits a POST with a body of `size` bytes and returns its stream ID. body_left[id] holds the
  // number of bytes that the client has not sent yet.
  int32_t Post(const std::string& path, size_t size) {
    const nghttp2_nv fields[] = {Field(":method", "POST"), Field(":scheme", "http"),
                                 Field(":path", path), Field(":authority", "x")};
    nghttp2_data_provider source{};
    source.source.ptr = this;
    source.read_callback = [](nghttp2_session*, int32_t id, uint8_t* to, size_t most,
                              uint32_t* flags, nghttp2_data_source* from, void*) -> ssize_t {
      size_t& left = static_cast<Http2SessionTest*>(from->ptr)->body_left[id];
      const size_t n = std::min(most, left);
      std::fill_n(to, n, uint8_t{'p'});
      left -= n;
      *flags |= left == 0 ? NGHTTP2_DATA_FLAG_EOF : 0;
      return static_cast<ssize_t>(n);
    };
    const int32_t id = nghttp2_submit_request(client, nullptr, fields, 4, &source, nullptr);
    body_left[id] = size;
    return id;
  }
  std::map<int32_t, size_t> body_left;
  ServerOptions options;
  ListenerOptions listener;
  Echo echo;
  FakeSessionHost host;
  std::unique_ptr<Session> session;
  nghttp2_session* client = nullptr;
  std::string body;
  std::vector<uint32_t> goaways;
  int resets = 0;
  bool alive = true;
};

TEST_F(Http2SessionTest, ServesStreamsSideBySide) {
  for (int i = 0; i < 50; ++i) {
    Get("/x?q");
  }
  Exchange();
  EXPECT_EQ(Count(body, "GET /x?q "), 50u);
  EXPECT_TRUE(alive);
  EXPECT_TRUE(session->idle());
}

TEST_F(Http2SessionTest, OversizedHeadersResetOnlyTheirStream) {
  options.header_bytes_max = 1000;
  Get("/x", std::string(2000, 'a'));
  Exchange();
  EXPECT_EQ(echo.requests, 0);
  EXPECT_EQ(resets, 1);
  Get("/y");
  Exchange();
  EXPECT_EQ(body, "GET /y? ");
  // Advance the time by an hour, with keepalive turned off. The connection must stay open, because
  // rejecting the first request must have stopped the header timeout.
  options.keepalive_interval = seconds(0);
  EXPECT_TRUE(session->OnTick(seconds(3600)));
}

TEST_F(Http2SessionTest, UnfinishedHeadersTimeOut) {
  Exchange();
  Get("/x", std::string(40000, 'a'));
  const std::string bytes = ClientBytes();
  session->OnBytes(std::string_view(bytes).substr(0, bytes.size() - 100));
  EXPECT_TRUE(session->OnTick(options.header_timeout - seconds(1)));
  EXPECT_FALSE(session->OnTick(options.header_timeout + seconds(1)));
}

TEST_F(Http2SessionTest, ShutdownLetsActiveStreamsFinish) {
  Get("/later");
  Exchange();
  ASSERT_NE(echo.later, nullptr);
  session->Shutdown();
  Exchange();
  EXPECT_EQ(goaways, std::vector<uint32_t>{NGHTTP2_NO_ERROR});
  EXPECT_TRUE(alive);
  echo.later->Respond(200, {}, Buffer::Static("done"));
  Exchange();
  EXPECT_EQ(body, "done");
  EXPECT_FALSE(alive);
}

TEST_F(Http2SessionTest, SilentPeerIsPingedAndThenDisconnected) {
  options.keepalive_interval = seconds(10);
  options.keepalive_timeout = seconds(5);
  Exchange();
  EXPECT_TRUE(session->OnTick(seconds(11)));
  bool open = true;
  EXPECT_NE(Take(*session, &open), "");
  EXPECT_TRUE(session->OnTick(seconds(15)));
  EXPECT_FALSE(session->OnTick(seconds(17)));
}

TEST_F(Http2SessionTest, ClosedConnectionNotifiesEveryStream) {
  Get("/later");
  Get("/later");
  Exchange();
  session->OnClosed();
  EXPECT_EQ(echo.closed, 2);
}

TEST_F(Http2SessionTest, PausedStreamGetsNoWindowWhileOthersContinue) {
  constexpr size_t kFlood = 64 << 20;
  constexpr size_t kOther = 20 << 20;
  Exchange();
  Post("/pause", kFlood);
  Exchange();
  ASSERT_NE(echo.later, nullptr);
  EXPECT_EQ(echo.kept["/pause"], static_cast<size_t>(kStreamWindow));
  // Another stream on the same connection can still send 20 times the stream window.
  Post("/other", kOther);
  for (int i = 0; i < 20 && echo.kept["/other"] < kOther; ++i) {
    Exchange();
  }
  EXPECT_EQ(echo.kept["/other"], kOther);
  EXPECT_EQ(echo.kept["/pause"], static_cast<size_t>(kStreamWindow));
  echo.later->SetInputPaused(false);
  for (int i = 0; i < 20 && echo.kept["/pause"] < kFlood; ++i) {
    Exchange();
  }
  EXPECT_EQ(echo.kept["/pause"], kFlood);
  EXPECT_TRUE(alive);
  EXPECT_EQ(resets, 0);
}

TEST_F(Http2SessionTest, MemoryOfAllStreamsOfAConnectionIsBounded) {
  MemoryCharge others(host.memory());
  others.Set(host.memory().bytes_max() - (5 << 20));
  Exchange();
  for (int i = 0; i < 16; ++i) {
    Post("/keep", 1 << 19);
  }
  Exchange();
  // The streams that exceeded the connection's memory budget were reset, but the connection stays
  // open.
  EXPECT_GT(resets, 0);
  EXPECT_TRUE(alive);
  const int before = resets;
  Post("/keep", 1 << 19);
  Exchange();
  EXPECT_EQ(resets, before);  // The earlier streams are closed, so their memory is available again.
}

TEST_F(Http2SessionTest, ABigBodyWaitsForThePeersWindow) {
  Get("/later");
  Exchange();
  echo.later->SendHead(200, {});
  echo.later->SendBody(BufferChain(Buffer::Copy(std::string(1 << 20, 'b'))));
  bool open = true;
  const std::string first = Take(*session, &open);
  // The client's flow-control window is 65,535 bytes until it sends a WINDOW_UPDATE.
  EXPECT_LT(first.size(), 70000u);
  EXPECT_GT(echo.later->unsent_bytes(), 900000u);
  nghttp2_session_mem_recv(client, reinterpret_cast<const uint8_t*>(first.data()), first.size());
  echo.later->End();
  Exchange();
  EXPECT_EQ(body.size(), size_t{1} << 20);
}

}  // namespace
}  // namespace mainstay::net
