// Tests that the gRPC layer frames messages, rejects bad requests and ends calls as grpc-go does.
// The tests use a fake HTTP/2 stream instead of a connection.
#include "net/grpc/grpc.h"

#include <gtest/gtest.h>
#include <zlib.h>

#include <map>
#include <thread>

#include "base/common/coding.h"
#include "net/io/in_queue.h"
#include "net/io/loop.h"
#include "tests/support/manual_executor.h"

namespace mainstay::net {
namespace {

using std::chrono::nanoseconds;

class FakeStream : public Stream {
 public:
  FakeStream(Loop& loop, const Peer& peer, const std::string& content_type = "application/grpc") {
    loop_ = &loop;
    peer_ = &peer;
    head_.method = "POST";
    head_.path = "/pkg.Service/Echo";
    head_.http2 = true;
    head_.headers.Add("content-type", content_type);
  }
  RequestHead& request() { return head_; }
  void SendHead(int code, const FieldList& list) override {
    status = code;
    Keep(list);
  }
  void SendBody(BufferChain part) override { body += part.ToString(); }
  void End(const FieldList& list) override {
    ended = true;
    Keep(list);
  }
  void RespondHeadOnly(int code, const FieldList& list) override {
    SendHead(code, list);
    ended = head_only = true;
  }
  void Reset(uint32_t error) override { reset = error; }
  size_t unsent_bytes() const override { return unsent; }
  void SetInputPaused(bool to) override { paused = to; }

  int status = 0;
  bool ended = false, head_only = false, paused = false;
  std::optional<uint32_t> reset;
  size_t unsent = 0;
  std::string body;
  std::map<std::string, std::string> fields;

 private:
  void Keep(const FieldList& list) {
    for (const auto& [name, value] : list) {
      fields[std::string(name)] = value;
    }
  }
};

class EchoRouter : public GrpcRouter {
 public:
  class Sink : public GrpcSink {
   public:
    Sink(GrpcCall& call, EchoRouter& router) : call_(call), router_(router) {}
    void OnMessage(Buffer message) override {
      router_.received.emplace_back(message.view());
      if (router_.received.size() == router_.pause_after) {
        call_.SetInputPaused(true);
        router_.paused = &call_;
      }
      call_.Send(BufferChain(std::move(message)));
    }
    void OnHalfClose() override { call_.Finish(GrpcCode::kOk, ""); }
    void OnGone(GrpcCode code) override { router_.gone.push_back(code); }

   private:
    GrpcCall& call_;
    EchoRouter& router_;
  };
  std::unique_ptr<GrpcSink> OnCall(GrpcCall& call) override {
    last = &call;
    deadline = call.deadline();
    if (call.path() != "/pkg.Service/Echo") {
      return nullptr;
    }
    return std::make_unique<Sink>(call, *this);
  }
  bool HasService(std::string_view service) const override { return service == "pkg.Service"; }

  size_t pause_after = 0;  // Pause the input after this many messages. 0 means never.
  GrpcCall* last = nullptr;
  GrpcCall* paused = nullptr;
  std::vector<std::string> received;
  std::vector<GrpcCode> gone;
  std::optional<MonoTime> deadline;
};

std::string Framed(std::string_view message, char flag = 0) {
  std::string out(1, flag);
  char length[4];
  StoreBE32(length, static_cast<uint32_t>(message.size()));
  out.append(length, 4);
  out.append(message);
  return out;
}

std::string Gzip(std::string_view text) {
  z_stream z{};
  EXPECT_EQ(deflateInit2(&z, 9, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY), Z_OK);
  std::string out(deflateBound(&z, text.size()), '\0');
  z.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(text.data()));
  z.avail_in = static_cast<uInt>(text.size());
  z.next_out = reinterpret_cast<Bytef*>(out.data());
  z.avail_out = static_cast<uInt>(out.size());
  EXPECT_EQ(deflate(&z, Z_FINISH), Z_STREAM_END);
  out.resize(z.total_out);
  deflateEnd(&z);
  return out;
}

class GrpcTest : public ::testing::Test {
 protected:
  std::unique_ptr<StreamSink> Start() { return handler->OnRequest(stream); }
  std::string Field(const std::string& name) { return stream.fields[name]; }

  testing::FakeClock clock;
  Loop loop{"test", clock};
  Peer peer;
  EchoRouter router;
  std::unique_ptr<Handler> handler = NewGrpcHandler(router, {.receive_bytes_max = 1000});
  FakeStream stream{loop, peer};
};

TEST_F(GrpcTest, ReassemblesMessagesSplitAtAnyByte) {
  const std::string bytes = Framed("one") + Framed("") + Framed(std::string(300, 'x'));
  for (size_t cut = 0; cut <= bytes.size(); ++cut) {
    router.received.clear();
    FakeStream one(loop, peer, "application/grpc+proto");
    const auto sink = handler->OnRequest(one);
    sink->OnBody(Buffer::Copy(std::string_view(bytes).substr(0, cut)));
    sink->OnBody(Buffer::Copy(std::string_view(bytes).substr(cut)));
    sink->OnEnd();
    ASSERT_EQ(router.received, (std::vector<std::string>{"one", "", std::string(300, 'x')}))
        << "cut at " << cut;
    EXPECT_EQ(one.body, bytes);
    EXPECT_EQ(one.fields["grpc-status"], "0");
  }
}

TEST_F(GrpcTest, OversizedMessageIsRejectedByItsLengthPrefix) {
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed(std::string(1001, 'x')).substr(0, 5)));
  EXPECT_EQ(Field("grpc-status"), "8");
  EXPECT_EQ(Field("grpc-message"), "grpc: received message larger than max (1001 vs. 1000)");
  EXPECT_EQ(router.gone.size(), 1u);
  EXPECT_TRUE(stream.head_only);
}

TEST_F(GrpcTest, CompressedMessageWithoutAnEncodingIsRejected) {
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed("x", 1)));
  EXPECT_EQ(Field("grpc-status"), "13");
}

TEST_F(GrpcTest, PausedCallQueuesItsMessages) {
  const std::string bytes = Framed("one") + Framed("two") + Framed("") + Framed("four");
  for (size_t cut = 0; cut <= bytes.size(); ++cut) {
    router.received.clear();
    router.pause_after = 1;
    FakeStream one(loop, peer);
    const auto sink = handler->OnRequest(one);
    sink->OnBody(Buffer::Copy(std::string_view(bytes).substr(0, cut)));
    sink->OnBody(Buffer::Copy(std::string_view(bytes).substr(cut)));
    sink->OnEnd();
    ASSERT_EQ(router.received, std::vector<std::string>{"one"}) << "cut at " << cut;
    EXPECT_TRUE(one.paused);
    EXPECT_GE(sink->held_bytes(), bytes.size() - 8);
    EXPECT_FALSE(one.ended);  // The half-close is delivered only after the queued messages.
    router.pause_after = 3;
    router.paused->SetInputPaused(false);
    ASSERT_EQ(router.received, (std::vector<std::string>{"one", "two", ""})) << "cut at " << cut;
    EXPECT_TRUE(one.paused);
    router.paused->SetInputPaused(false);
    ASSERT_EQ(router.received, (std::vector<std::string>{"one", "two", "", "four"}));
    EXPECT_FALSE(one.paused);
    EXPECT_EQ(sink->held_bytes(), 0u);
    EXPECT_EQ(one.fields["grpc-status"], "0");
    EXPECT_EQ(one.body, bytes);
  }
}

TEST_F(GrpcTest, TruncatedMessageAfterAPauseIsStillAnError) {
  router.pause_after = 1;
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed("one") + "xyz"));
  sink->OnEnd();
  EXPECT_FALSE(stream.ended);
  router.paused->SetInputPaused(false);
  EXPECT_EQ(Field("grpc-status"), "2");
}

TEST_F(GrpcTest, InputPausesWhileTheClientDoesNotRead) {
  const auto sink = Start();
  stream.unsent = kUnsentPauseBytes + 1;
  sink->OnBody(Buffer::Copy(Framed("one") + Framed("two")));
  EXPECT_EQ(router.received, std::vector<std::string>{"one"});
  EXPECT_TRUE(stream.paused);
  stream.unsent = kUnsentPauseBytes - 1;
  sink->OnWritten(2);
  EXPECT_TRUE(stream.paused);
  stream.unsent = kUnsentPauseBytes / 2;
  sink->OnWritten(1);
  EXPECT_EQ(router.received, (std::vector<std::string>{"one", "two"}));
  EXPECT_FALSE(stream.paused);
}

// If a call ends while the client is not reading its responses, the server must reset the stream
// instead of sending trailers. The trailers would wait behind the unread data, and that data would
// never be freed.
TEST_F(GrpcTest, CallThatEndsWithUnreadDataIsReset) {
  using C = GrpcCode;
  for (const auto& [code, error] : {std::pair(C::kResourceExhausted, kHttp2EnhanceYourCalm),
                                    {C::kInternal, kHttp2InternalError},
                                    {C::kUnavailable, kHttp2Cancel}}) {
    FakeStream unread(loop, peer);
    router.pause_after = 1;
    router.received.clear();
    const auto sink = handler->OnRequest(unread);
    sink->OnBody(Buffer::Copy(Framed("one")));
    unread.unsent = 8;
    router.paused->FinishUnread(code, "text");
    EXPECT_EQ(unread.reset, error);
    EXPECT_FALSE(unread.ended);
    sink->OnClosed();
  }
  EXPECT_TRUE(router.gone.empty()) << "a handler that ends a call itself gets no OnGone()";
  // If no data is pending, the status is sent normally.
  router.received.clear();
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed("one")));
  router.paused->FinishUnread(C::kInternal, "text");
  EXPECT_EQ(Field("grpc-status"), "13");
  EXPECT_EQ(stream.reset, std::nullopt);
}

TEST_F(GrpcTest, MalformedRequestOnACallWithUnreadDataResetsIt) {
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed("one")));
  stream.unsent = 8;
  sink->OnBody(Buffer::Copy(Framed("two", 7)));  // 7 is not a valid payload format.
  EXPECT_EQ(stream.reset, kHttp2InternalError);
  EXPECT_EQ(router.gone.size(), 1u);
}

TEST_F(GrpcTest, AnUnknownEncodingIsUnimplemented) {
  stream.request().headers.Add("grpc-encoding", "snappy");
  const auto sink = Start();
  EXPECT_EQ(Field("grpc-status"), "12");
  EXPECT_EQ(Field("grpc-message"),
            "grpc: Decompressor is not installed for grpc-encoding \"snappy\"");
  EXPECT_EQ(Field("grpc-accept-encoding"), "identity,gzip");
}

TEST_F(GrpcTest, DecompressionPerLoopIterationIsLimited) {
  // Run on a new thread, so that the per-thread limit on decompressed bytes starts fresh. An event
  // loop would reset that limit at each iteration. This test runs no event loop, so decompression
  // must stop for good at the limit.
  std::thread([this] {
    stream.request().headers.Add("grpc-encoding", "gzip");
    auto sink = Start();
    std::string bytes;
    for (int i = 0; i < 1000; ++i) {
      bytes += Framed(Gzip(std::string(1000, 'z')), 1);
    }
    sink->OnBody(Buffer::Copy(bytes));
    sink->OnEnd();
    EXPECT_EQ(router.received.size(), 66u);
    EXPECT_TRUE(stream.paused && !stream.ended);
    EXPECT_EQ(loop.timer_count(), 1u);
    sink.reset();
    EXPECT_EQ(loop.timer_count(), 0u);
  }).join();
}

// The expected codes and texts are those that etcd 3.7.1 returns for the same bytes.
TEST_F(GrpcTest, DecodesGzipAndReportsItsErrors) {
  const std::string good = Gzip("hello");
  std::string wrong_sum = good;
  wrong_sum[wrong_sum.size() - 8] = static_cast<char>(wrong_sum[wrong_sum.size() - 8] ^ 1);
  const struct {
    std::string bytes, received, code, text;
  } cases[] = {
      {good, "hello", "0", ""},
      {Gzip(""), "", "0", ""},
      {Gzip("a") + Gzip("b"), "ab", "0", ""},
      {Gzip(std::string(1000, 'z')), std::string(1000, 'z'), "0", ""},
      {"", "", "13", "grpc: failed to decompress the message: EOF"},
      {"junkjunkjunkjunk", "", "13",
       "grpc: failed to decompress the message: gzip: invalid header"},
      {good.substr(0, 5), "", "13", "grpc: failed to decompress the message: unexpected EOF"},
      {good.substr(0, good.size() - 6), "", "13",
       "grpc: failed to read decompressed data: unexpected EOF"},
      {wrong_sum, "", "13", "grpc: failed to read decompressed data: gzip: invalid checksum"},
      {Gzip(std::string(50 << 20, '\0')).substr(0, 990), "", "8",
       "grpc: received message after decompression larger than max 1000"},
  };
  for (const auto& one : cases) {
    router.received.clear();
    FakeStream call(loop, peer);
    call.request().headers.Add("grpc-encoding", "gzip");
    const auto sink = handler->OnRequest(call);
    // A call may mix uncompressed and compressed messages.
    sink->OnBody(Buffer::Copy(Framed("plain") + Framed(one.bytes, 1)));
    sink->OnEnd();
    EXPECT_EQ(call.fields["grpc-status"], one.code) << one.text;
    EXPECT_EQ(call.fields["grpc-message"], one.text);
    ASSERT_EQ(router.received.size(), one.code == "0" ? 2u : 1u) << one.text;
    EXPECT_EQ(router.received.back(), one.code == "0" ? one.received : "plain");
  }
}

TEST_F(GrpcTest, UnknownPayloadFormatIsRejected) {
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed("x", 2)));
  EXPECT_EQ(Field("grpc-status"), "13");
  EXPECT_EQ(Field("grpc-message"), "grpc: received unexpected payload format 2");
}

TEST_F(GrpcTest, DistinguishesUnknownMethodsFromUnknownServices) {
  const std::pair<std::string, std::string> cases[] = {
      {"/pkg.Service/Nope", "unknown method Nope for service pkg.Service"},
      {"/pkg.Other/Echo", "unknown service pkg.Other"},
      {"nonsense", "malformed method name: \"nonsense\""}};
  for (const auto& [path, text] : cases) {
    FakeStream one(loop, peer);
    one.request().path = path;
    const auto sink = handler->OnRequest(one);
    EXPECT_EQ(one.fields["grpc-status"], "12");
    EXPECT_EQ(one.fields["grpc-message"], text);
  }
}

TEST_F(GrpcTest, OtherContentTypesAre415AndOtherMethods405) {
  for (const std::string type : {"application/json", "application/grpcx", "", "text/plain"}) {
    FakeStream one(loop, peer, type);
    const auto sink = handler->OnRequest(one);
    EXPECT_EQ(one.status, 415) << type;
  }
  stream.request().method = "GET";
  const auto sink = Start();
  EXPECT_EQ(stream.status, 405);
}

TEST_F(GrpcTest, BytesMissingAtTheEndAreAnError) {
  const auto sink = Start();
  sink->OnBody(Buffer::Copy(Framed("whole") + "\0\0"));
  sink->OnBody(Buffer::Static("x"));
  sink->OnEnd();
  EXPECT_EQ(Field("grpc-status"), "2");
  EXPECT_EQ(Field("grpc-message"), "unexpected EOF");
  EXPECT_EQ(router.gone.size(), 1u);  // The handler is notified.
}

TEST_F(GrpcTest, ClosedStreamNotifiesTheHandlerOnce) {
  const auto sink = Start();
  sink->OnClosed();
  EXPECT_EQ(router.gone, std::vector<GrpcCode>{GrpcCode::kCancelled});
}

TEST_F(GrpcTest, TheLongestTimeoutDoesNotOverflow) {
  stream.request().headers.Add("grpc-timeout", "99999999H");
  const auto sink = Start();
  ASSERT_TRUE(router.deadline.has_value());
  EXPECT_GT(*router.deadline, clock.Now() + std::chrono::hours(1000000));
  EXPECT_FALSE(stream.ended);
}

TEST_F(GrpcTest, AMalformedTimeoutIs400) {
  stream.request().headers.Add("grpc-timeout", "5x");
  const auto sink = Start();
  EXPECT_EQ(stream.status, 400);
  EXPECT_EQ(Field("grpc-status"), "13");
}

TEST(GrpcTimeoutTest, UnitsAndLimits) {
  EXPECT_EQ(ParseGrpcTimeout("1H"), std::chrono::hours(1));
  EXPECT_EQ(ParseGrpcTimeout("2M"), std::chrono::minutes(2));
  EXPECT_EQ(ParseGrpcTimeout("3S"), std::chrono::seconds(3));
  EXPECT_EQ(ParseGrpcTimeout("4m"), std::chrono::milliseconds(4));
  EXPECT_EQ(ParseGrpcTimeout("5u"), std::chrono::microseconds(5));
  EXPECT_EQ(ParseGrpcTimeout("12345678n"), nanoseconds(12345678));
  EXPECT_EQ(ParseGrpcTimeout("99999999H"), nanoseconds::max());
  for (const std::string_view bad : {"", "1", "H", "123456789n", "-1S", "1.5S", "1s", " 1S"}) {
    EXPECT_EQ(ParseGrpcTimeout(bad), std::nullopt) << bad;
  }
}

TEST(PercentEncodeTest, OnlyPrintableAsciiStays) {
  EXPECT_EQ(PercentEncode("etcdserver: key is not found"), "etcdserver: key is not found");
  EXPECT_EQ(PercentEncode("100%\n\t\xE2\x98\xBA~\x7f"), "100%25%0A%09%E2%98%BA~%7F");
  EXPECT_EQ(PercentEncode(""), "");
}

TEST_F(GrpcTest, AHalfSentMessageEndsInAResetAndNeverInTrailers) {
  const std::pair<GrpcCode, uint32_t> ends[] = {
      {GrpcCode::kDeadlineExceeded, kHttp2Cancel},
      {GrpcCode::kUnavailable, kHttp2Cancel},
      {GrpcCode::kInternal, kHttp2InternalError},
      {GrpcCode::kResourceExhausted, kHttp2EnhanceYourCalm}};
  for (const auto finish : {&GrpcCall::Finish, &GrpcCall::FinishUnread}) {
    for (const auto& [code, reset] : ends) {
      for (const std::string_view sent : {"", "12", "1234"}) {
        FakeStream one(loop, peer);
        const auto sink = handler->OnRequest(one);
        router.last->SendBegin(4);
        if (!sent.empty()) {
          router.last->SendPart(BufferChain(Buffer::Static(sent)));
        }
        (router.last->*finish)(code, "why");
        EXPECT_EQ(one.ended, sent != "12");
        EXPECT_EQ(one.reset.value_or(0), sent == "12" ? reset : 0);
      }
    }
  }
}

TEST_F(GrpcTest, AnnouncedLengthsAndDeliveredMessagesHoldNoMemory) {
  const auto sink = Start();
  const std::string bytes = Framed(std::string(1000, 'x'));
  sink->OnBody(Buffer::Copy(bytes.substr(0, 6)));
  EXPECT_LT(sink->held_bytes(), 100u);
  sink->OnBody(Buffer::Copy(bytes.substr(6)));
  EXPECT_EQ(sink->held_bytes(), 0u);
}

TEST_F(GrpcTest, QueuedMessagesAreDecodedInLinearTime) {
  const auto sink = Start();
  for (const size_t count : {1000U, 16000U}) {
    router.received.clear();
    const uint64_t before = InQueue::moved_bytes();
    router.last->SetInputPaused(true);
    sink->OnBody(Buffer::Copy(std::string(5 * count, '\0')));
    router.last->SetInputPaused(false);
    EXPECT_EQ(router.received.size(), count);
    EXPECT_LE(InQueue::moved_bytes() - before, 5 * count);
  }
}

}  // namespace
}  // namespace mainstay::net
