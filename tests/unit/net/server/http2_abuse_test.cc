// Tests the HTTP/2 server's defenses against abusive clients. Such a client must lose its stream or
// its connection and may use only bounded resources, while a busy legitimate client is unaffected.
// The tests feed hand-built frames to a session that has no socket and a fake clock.
#include <gtest/gtest.h>
#include <malloc.h>
#include <nghttp2/nghttp2.h>

#include "net/server/session.h"
#include "tests/support/http2_frames.h"
#include "tests/unit/net/server/fake_session_host.h"

namespace mainstay::net {
namespace {

using std::chrono::seconds;
using testing::Be32;
using testing::HpackField;
using testing::HpackRequest;
using testing::Http2Frame;
using testing::Http2Preface;
using testing::Http2Type;
using testing::kAck;
using testing::kEndHeaders;
using testing::kEndStream;

// A handler that counts requests and never responds.
class SilentHandler : public Handler {
 public:
  class Sink : public StreamSink {
   public:
    explicit Sink(SilentHandler& owner) : owner_(owner) {}
    void OnBody(Buffer data) override { owner_.body_bytes += data.size(); }
    void OnEnd() override {}
    void OnClosed() override { --owner_.open; }

   private:
    SilentHandler& owner_;
  };
  std::unique_ptr<StreamSink> OnRequest(Stream& stream) override {
    ++requests;
    most_open = std::max(most_open, ++open);
    streams.push_back(&stream);
    return std::make_unique<Sink>(*this);
  }
  int requests = 0, open = 0, most_open = 0;
  size_t body_bytes = 0;
  std::vector<Stream*> streams;  // In order of arrival. Closed streams are not removed.
};

class Http2AbuseTest : public ::testing::Test {
 protected:
  Http2AbuseTest() { Open(); }
  ~Http2AbuseTest() override { Close(); }
  void Close() {
    if (session_ != nullptr) {
      session_->OnClosed();
    }
  }
  // Closes the current session, if any, and opens a new one.
  void Open() {
    Close();
    frames.clear();
    input_.clear();
    alive = true;
    listener.http = &silent;
    session_ = NewHttp2Session(host, {&options, &listener});
    Send(Http2Preface() + Http2Frame(Http2Type::kSettings, kAck, 0, ""));
  }
  // Feeds `bytes` to the session, and appends the frames that it sends to `frames`.
  void Send(std::string_view bytes) {
    alive = session_->OnBytes(bytes) && alive;
    FillOutput();
  }
  void FillOutput() {
    OutQueue queue;
    alive = session_->FillOutput(&queue, 16 << 20) && alive;
    while (!queue.empty()) {
      input_ += queue.front();
      queue.Consume(queue.front().size());
    }
    while (input_.size() >= 9) {
      const size_t length = LoadBE32(input_.data()) >> 8;
      if (input_.size() < 9 + length) {
        return;
      }
      frames.push_back({static_cast<Http2Type>(input_[3]), LoadBE32(input_.data() + 5),
                        input_.substr(9, length)});
      input_.erase(0, 9 + length);
    }
  }
  std::string Headers(uint32_t id, uint8_t flags = kEndHeaders | kEndStream) {
    return Http2Frame(Http2Type::kHeaders, flags, id, HpackRequest("POST", "/x"));
  }
  std::string Reset(uint32_t id) {
    return Http2Frame(Http2Type::kRstStream, 0, id, Be32(NGHTTP2_CANCEL));
  }
  std::string Ping() { return Http2Frame(Http2Type::kPing, 0, 0, std::string(8, 'p')); }
  struct ReceivedFrame {
    Http2Type type;
    uint32_t id;
    std::string payload;
  };
  size_t Count(Http2Type type) const {
    return static_cast<size_t>(std::count_if(
        frames.begin(), frames.end(), [type](const ReceivedFrame& f) { return f.type == type; }));
  }
  // Returns the error code of the last GOAWAY frame, or -1 if none was sent.
  int64_t GoawayCode() const {
    for (auto it = frames.rbegin(); it != frames.rend(); ++it) {
      if (it->type == Http2Type::kGoaway) {
        return LoadBE32(it->payload.data() + 4);
      }
    }
    return -1;
  }
  void Tick(MonoTime now) {
    host.memory().Tick();
    alive = session_->OnTick(now) && alive;
    FillOutput();
  }
  // Opens stream `id` and responds with `mib` MiB. The client's flow-control window admits only the
  // first 64 KiB, so the rest stays queued.
  void RespondUnread(uint32_t id, int mib) {
    static const Buffer kMib = Buffer::Copy(std::string(1 << 20, 'x'));
    Send(Headers(id));
    silent.streams.back()->SendHead(200, {});
    for (int i = 0; i < mib; ++i) {
      silent.streams.back()->SendBody(BufferChain(kMib));
    }
    FillOutput();
  }
  bool Disconnected() const { return !alive || GoawayCode() > 0; }

  ServerOptions options;
  ListenerOptions listener;
  SilentHandler silent;
  FakeSessionHost host;
  std::vector<ReceivedFrame> frames;
  bool alive = true;

 private:
  std::unique_ptr<Session> session_;
  std::string input_;
};

// This is the HTTP/2 rapid reset attack (CVE-2023-44487).
TEST_F(Http2AbuseTest, RapidResetsCloseTheConnection) {
  uint32_t id = 1;
  for (; id < 200000 && !Disconnected(); id += 2) {
    Send(Headers(id) + Reset(id));
  }
  EXPECT_TRUE(Disconnected());
  EXPECT_LT(silent.requests, 50000);
  EXPECT_LE(silent.most_open, 1);
}

// The server must tolerate thousands of stream resets at once. A legitimate client sends that many
// when all of its calls time out.
TEST_F(Http2AbuseTest, ThousandsOfResetsAtOnceAreTolerated) {
  std::string calls, resets;
  for (uint32_t id = 1; id < 10000; id += 2) {
    calls += Headers(id);
    resets += Reset(id);
  }
  Send(calls);
  EXPECT_EQ(silent.open, 5000);
  Send(resets);
  EXPECT_EQ(silent.open, 0);
  EXPECT_FALSE(Disconnected());
}

// This is the CONTINUATION flood attack (for example CVE-2024-27316).
TEST_F(Http2AbuseTest, EndlessContinuationsCloseTheConnection) {
  Send(Http2Frame(Http2Type::kHeaders, 0, 1, HpackRequest("POST", "/x")));
  int sent = 0;
  for (; sent < 1000 && !Disconnected(); ++sent) {
    Send(Http2Frame(Http2Type::kContinuation, 0, 1, HpackField("a", std::string(100, 'v'))));
  }
  EXPECT_TRUE(Disconnected());
  EXPECT_LT(sent, 50);
  EXPECT_EQ(silent.requests, 0);
}

TEST_F(Http2AbuseTest, EndlessEmptyContinuationsCloseTheConnection) {
  Send(Http2Frame(Http2Type::kHeaders, 0, 1, ""));
  int sent = 0;
  for (; sent < 1000 && !Disconnected(); ++sent) {
    Send(Http2Frame(Http2Type::kContinuation, 0, 1, ""));
  }
  EXPECT_TRUE(Disconnected());
  EXPECT_LT(sent, 50);
}

// A large header block that spans three frames is within the limits.
TEST_F(Http2AbuseTest, LargeHeadersInAFewContinuationsAreAccepted) {
  std::string fields;
  while (fields.size() < 14000) {
    fields += HpackField("a", std::string(120, 'v'));
  }
  Send(Http2Frame(Http2Type::kHeaders, kEndStream, 1, HpackRequest("POST", "/x") + fields) +
       Http2Frame(Http2Type::kContinuation, 0, 1, fields) +
       Http2Frame(Http2Type::kContinuation, kEndHeaders, 1, fields));
  EXPECT_EQ(silent.requests, 1);
  EXPECT_FALSE(Disconnected());
}

TEST_F(Http2AbuseTest, AHeaderListBeyondTheLimitEndsItsStreamOnly) {
  std::string fields;
  while (fields.size() < 16000) {
    // Each field takes 4 bytes on the wire, but counts as 33 bytes toward the header list limit.
    fields += HpackField("a", "");
  }
  Send(Http2Frame(Http2Type::kHeaders, kEndStream, 1, HpackRequest("POST", "/x")) +
       Http2Frame(Http2Type::kContinuation, kEndHeaders, 1, fields));
  EXPECT_EQ(silent.requests, 0);
  EXPECT_EQ(Count(Http2Type::kRstStream), 1u);
  Send(Headers(3));
  EXPECT_EQ(silent.requests, 1);
  EXPECT_FALSE(Disconnected());
}

// A client may open more streams than allowed before it has received the server's limit. The server
// refuses the excess streams, so that the client can retry them.
TEST_F(Http2AbuseTest, NoMoreStreamsThanAllowedAreOpenAtOnce) {
  options.max_concurrent_streams = 3;
  Open();
  std::string all;
  for (uint32_t id = 1; id < 20; id += 2) {
    all += Headers(id);
  }
  Send(all);
  EXPECT_EQ(silent.most_open, 3);
  EXPECT_EQ(silent.requests, 3);
}

TEST_F(Http2AbuseTest, ClosedStreamFreesItsSlot) {
  options.max_concurrent_streams = 3;
  Open();
  for (uint32_t id = 1; id < 2000; id += 2) {
    Send(Headers(id));
    if (id >= 5) {
      Send(Reset(id - 4));
    }
    ASSERT_LE(silent.open, 3);
  }
  EXPECT_EQ(silent.requests, 1000);
  EXPECT_FALSE(Disconnected());
}

TEST_F(Http2AbuseTest, KeepAlivePingsOfACallAreTolerated) {
  Send(Headers(1));
  for (int i = 0; i < 200; ++i) {
    host.clock.Advance(seconds(30));
    Send(Ping());
    ASSERT_FALSE(Disconnected()) << "ping " << i;
  }
  EXPECT_EQ(Count(Http2Type::kPing), 200u);  // Every ping was acknowledged.
}

TEST_F(Http2AbuseTest, PingsFasterThanAllowedAreStrikes) {
  Send(Headers(1));
  host.clock.Advance(seconds(10));
  int sent = 0;
  for (; sent < 10 && !Disconnected(); ++sent) {
    Send(Ping());
    host.clock.Advance(options.ping_min_interval - std::chrono::milliseconds(1));
  }
  // The server allows the first ping and tolerates two more that come too early. It disconnects at
  // the fourth.
  EXPECT_EQ(sent, 4);
  EXPECT_EQ(GoawayCode(), NGHTTP2_ENHANCE_YOUR_CALM);
}

// A client with no open call may ping only once every two hours, as in grpc-go without
// PermitWithoutStream.
TEST_F(Http2AbuseTest, PingsWithoutACallAreStrikes) {
  int sent = 0;
  for (; sent < 10 && !Disconnected(); ++sent) {
    host.clock.Advance(seconds(30));
    Send(Ping());
  }
  EXPECT_EQ(sent, 4);
}

TEST_F(Http2AbuseTest, ResponseClearsPingStrikes) {
  for (uint32_t id = 1; id < 200; id += 2) {
    Send(Headers(id));
    silent.streams.back()->Respond(200, {}, {});
    FillOutput();
    Send(Ping());
    Send(Ping());
    ASSERT_FALSE(Disconnected()) << "stream " << id;
  }
}

// The server must not queue unlimited SETTINGS acknowledgments for a client that does not read.
TEST_F(Http2AbuseTest, SettingsFloodClosesTheConnection) {
  std::string flood;
  for (int i = 0; i < 5000; ++i) {
    flood += Http2Frame(Http2Type::kSettings, 0, 0, "");
  }
  Send(flood);
  EXPECT_TRUE(Disconnected());
}

// A flow-control window above 2^31 - 1 is a connection error (RFC 9113, section 6.9.1).
TEST_F(Http2AbuseTest, WindowOverflowClosesTheConnection) {
  for (int i = 0; i < 2; ++i) {
    Send(Http2Frame(Http2Type::kWindowUpdate, 0, 0, Be32(0x7fffffff)));
  }
  EXPECT_EQ(GoawayCode(), NGHTTP2_FLOW_CONTROL_ERROR);
}

TEST_F(Http2AbuseTest, DataBeyondTheWindowClosesTheConnectionOrTheStream) {
  Send(Headers(1, kEndHeaders));
  silent.streams[0]->SetInputPaused(true);
  const std::string data = Http2Frame(Http2Type::kData, 0, 1, std::string(16384, 'd'));
  for (int i = 0; i < 1000 && !Disconnected(); ++i) {
    Send(data);
    if (Count(Http2Type::kRstStream) > 0) {
      break;
    }
  }
  EXPECT_TRUE(Disconnected() || Count(Http2Type::kRstStream) > 0);
  // The server accepts at most one frame beyond the stream's window.
  EXPECT_LE(silent.body_bytes, static_cast<size_t>(kStreamWindow) + 16384);
}

// As in etcd, HEADERS on a stream that the client has ended close the connection, but DATA does not.
// This must hold however the input is split.
TEST_F(Http2AbuseTest, LateHeadersCloseTheConnectionAndLateDataIsDropped) {
  const std::string data = Http2Frame(Http2Type::kData, 0, 1, "late");
  for (const std::string& late : {data, Headers(1)}) {
    const auto check = [&](const char* when) {
      SCOPED_TRACE(when);
      EXPECT_EQ(silent.body_bytes, 0U);
      if (late == data) {
        EXPECT_FALSE(Disconnected());
      } else {
        EXPECT_EQ(GoawayCode(), NGHTTP2_STREAM_CLOSED);
      }
    };
    Open();
    Send(Headers(1, kEndHeaders) + Reset(1) + late);
    check("after a reset");
    for (const bool resets : {false, true}) {
      Open();
      Send(resets ? Headers(1, kEndHeaders) : Headers(1));
      silent.streams.back()->Respond(200, {}, Buffer::Copy("x"));
      FillOutput();
      for (const char byte : (resets ? Reset(1) : "") + late) {
        Send({&byte, 1});
      }
      check(resets ? "after a reset that crossed the response" : "after the response");
    }
  }
}

TEST_F(Http2AbuseTest, DataAfterTheEndOfARequestResetsOnlyItsStream) {
  Send(Headers(1) + Headers(3) + Http2Frame(Http2Type::kData, kEndStream, 1, "late"));
  EXPECT_FALSE(Disconnected());
  EXPECT_EQ(silent.open, 1);
}

TEST_F(Http2AbuseTest, DataInFlightDuringAServerResetIsIgnored) {
  Send(Headers(1, kEndHeaders));
  silent.streams.back()->Reset(NGHTTP2_CANCEL);
  FillOutput();
  for (int i = 0; i < 10; ++i) {
    Send(Http2Frame(Http2Type::kData, 0, 1, "on its way"));
  }
  Send(Headers(3, kEndHeaders));
  EXPECT_FALSE(Disconnected());
  EXPECT_EQ(silent.requests, 2);
}

// A stream that is reset must free its queued data at once, even if the client reads nothing.
TEST_F(Http2AbuseTest, ResetStreamFreesItsUnsentData) {
  Send(Headers(1));
  Stream* const stream = silent.streams.back();
  stream->SendHead(200, {});
  stream->SendBody(BufferChain(Buffer::Copy(std::string(1 << 20, 'x'))));
  FillOutput();
  EXPECT_GT(stream->unsent_bytes(), 900u << 10) << "the peer's window is 64 KiB";
  stream->Reset(kHttp2EnhanceYourCalm);
  EXPECT_EQ(stream->unsent_bytes(), 0u) << "before the socket takes anything";
  EXPECT_EQ(silent.open, 1);
  frames.clear();
  FillOutput();
  EXPECT_EQ(silent.open, 0);
  ASSERT_EQ(frames.size(), 1u) << "no end of the body, no trailers";
  EXPECT_EQ(frames[0].type, Http2Type::kRstStream);
  EXPECT_EQ(frames[0].payload, Be32(NGHTTP2_ENHANCE_YOUR_CALM));
}

TEST_F(Http2AbuseTest, CompletedRequestsLeakNoMemory) {
  const auto run_requests = [this](uint32_t from, uint32_t to) {
    for (uint32_t id = from; id < to; id += 2) {
      Send(Http2Frame(Http2Type::kHeaders, kEndHeaders | kEndStream, id, HpackRequest("GET", "/")));
      silent.streams.back()->Respond(200, {}, Buffer::Copy("x"));
      silent.streams.clear();
      FillOutput();
      frames.clear();
    }
  };
  run_requests(1, 2001);
  const size_t before = mallinfo2().uordblks;
  run_requests(2001, 42001);
  ASSERT_TRUE(alive);
  EXPECT_EQ(silent.requests, 21000);
  EXPECT_EQ(silent.open, 0);
  // The heap may grow by at most 5 bytes for each of the 20,000 requests since `before`.
  EXPECT_LT(mallinfo2().uordblks, before + 100'000);
}

TEST_F(Http2AbuseTest, HttpOnlyListenerRefusesGrpcStreamsSoThatClientsRetry) {
  listener.protocols = Protocols::kHttpOnly;
  Open();
  Send(Http2Frame(Http2Type::kHeaders, kEndHeaders, 1,
                  HpackRequest("POST", "/a.B/C") + HpackField("content-type", "application/grpc")));
  EXPECT_EQ(silent.requests, 0);
  EXPECT_EQ(GoawayCode(), NGHTTP2_NO_ERROR);
  EXPECT_EQ(frames.back().payload, Be32(NGHTTP2_REFUSED_STREAM));
}

TEST_F(Http2AbuseTest, HeadersMadeOfTableReferencesStayWithinTheBudget) {
  const std::string request = HpackRequest("POST", "/x");
  const std::string into_table = "\x40\x01x\x7f\xa1\x1e" + std::string(4000, 'v');
  Send(Http2Frame(Http2Type::kHeaders, kEndHeaders, 1, request + into_table));
  for (uint32_t id = 3; id < 4000; id += 2) {
    Send(Http2Frame(Http2Type::kHeaders, kEndHeaders, id, request + std::string(15, '\xbe')));
  }
  EXPECT_LT(silent.open, 600);
  EXPECT_LE(host.memory().used(), host.memory().bytes_max() / 4);
  EXPECT_EQ(Count(Http2Type::kHeaders), static_cast<size_t>(2000 - silent.open));
  const int before = silent.open;
  Send(Headers(4001));
  EXPECT_EQ(silent.open, before + 1) << "an ordinary call is still served";
  Close();
  EXPECT_EQ(host.memory().used(), 0u);
}

TEST_F(Http2AbuseTest, UnreadResponsesStayWithinTheBudget) {
  RespondUnread(1, 200);
  RespondUnread(3, 200);
  EXPECT_EQ(silent.open, 1);
  EXPECT_EQ(frames.back().payload, Be32(NGHTTP2_ENHANCE_YOUR_CALM));
  EXPECT_EQ(host.budget.refusals(), 1u);
}

TEST_F(Http2AbuseTest, ReadsWaitForCapacityForALimitedTime) {
  RespondUnread(1, 40);
  Send(Headers(3));
  Stream& next = *silent.streams.back();
  EXPECT_TRUE(next.HasCapacity(ResponseMemory::Source::kMemory));
  ASSERT_FALSE(next.HasCapacity(ResponseMemory::Source::kDisk));
  bool resumed = false;
  next.WhenCapacityAvailable([&] { resumed = true; });
  Tick(seconds(1));
  Tick(seconds(10));
  EXPECT_FALSE(resumed);
  Tick(seconds(12));
  EXPECT_TRUE(resumed);
  EXPECT_EQ(silent.open, 1);
}

TEST_F(Http2AbuseTest, StalledStreamIsResetUnderMemoryPressure) {
  Send(Headers(1));
  RespondUnread(3, 250);
  MemoryAccount other(host.budget);
  MemoryCharge charge(other);
  for (int i = 1; i <= 8; ++i) {
    EXPECT_EQ(silent.open, 2) << i;
    charge.Set(i > 5 ? 150 << 20 : 0);
    Tick(seconds(i));
  }
  EXPECT_EQ(silent.open, 1) << "the quiet stream stays";
  EXPECT_LT(host.memory().used(), kSmallAccountBytes);
}

TEST_F(Http2AbuseTest, SettingsThatVisitEveryStreamAreLimited) {
  for (uint32_t id = 1; id < 4000; id += 2) {
    Send(Headers(id));
  }
  for (int i = 0; i < 600 && alive; ++i) {
    Send(Http2Frame(Http2Type::kSettings, 0, 0, ""));
  }
  EXPECT_EQ(GoawayCode(), NGHTTP2_ENHANCE_YOUR_CALM);
}

}  // namespace
}  // namespace mainstay::net
