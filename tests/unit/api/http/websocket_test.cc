// Tests the WebSocket handshake and frame parser with hand-built input. Messages must be
// reassembled however the bytes are split, and frames that RFC 6455 forbids must be rejected.
#include "api/http/websocket.h"

#include <gtest/gtest.h>

#include "api/http/gateway_socket.h"

namespace mainstay::http {
namespace {

// Builds a frame whose first byte is `first`. By default the frame is masked, as clients must do.
std::string Frame(uint8_t first, std::string_view payload, bool masked = true) {
  std::string out(1, static_cast<char>(first));
  const std::string head = FrameHead(SocketOpcode::kText, payload.size()).substr(1);
  out += static_cast<char>(static_cast<uint8_t>(head[0]) | (masked ? 0x80 : 0));
  out += head.substr(1);
  constexpr std::string_view kMask = "\x37\xfa\x21\x3d";
  if (masked) {
    out += kMask;
  }
  for (size_t i = 0; i < payload.size(); ++i) {
    out += static_cast<char>(payload[i] ^ (masked ? kMask[i % 4] : 0));
  }
  return out;
}
constexpr uint8_t kText = 0x81, kTextBegin = 0x01, kMore = 0x00, kLast = 0x80, kBinary = 0x82,
                  kClose = 0x88, kPing = 0x89, kPong = 0x8A;

// Feeds `bytes` to a FrameReader in two chunks, split at `cut`. Returns a description of each
// callback that the reader made, in order.
std::vector<std::string> Read(std::string_view bytes, size_t cut, size_t max = 1000) {
  std::vector<std::string> out;
  FrameReader reader(
      max, {.on_message = [&](std::string_view m) { out.push_back("message " + std::string(m)); },
            .on_ping = [&](std::string_view p) { out.push_back("ping " + std::string(p)); },
            .on_close = [&](std::string_view p) { out.push_back("close " + std::string(p)); },
            .on_error =
                [&](CloseCode why) {
                  out.push_back("error " + std::to_string(static_cast<int>(why)));
                }});
  reader.Add(bytes.substr(0, cut));
  reader.Add(bytes.substr(cut));
  EXPECT_LE(reader.held_bytes(), max + 200);
  return out;
}
std::vector<std::string> Read(std::string_view bytes) {
  return Read(bytes, 0);
}
using Events = std::vector<std::string>;

TEST(FrameReaderTest, ReassemblesMessagesSplitAtAnyByte) {
  const std::string big(300, 'b');
  const std::string bytes = Frame(kText, "one") + Frame(kTextBegin, "t") + Frame(kPing, "p") +
                            Frame(kMore, "w") + Frame(kLast, "o") + Frame(kPong, "ignored") +
                            Frame(kBinary, big) + Frame(kText, "") +
                            Frame(kClose,
                                  "\x03\xe8"
                                  "bye");
  for (size_t cut = 0; cut <= bytes.size(); ++cut) {
    ASSERT_EQ(Read(bytes, cut),
              (Events{"message one", "ping p", "message two", "message " + big, "message ",
                      "close \x03\xe8"
                      "bye"}))
        << "cut at " << cut;
  }
}

TEST(FrameReaderTest, NothingIsReadAfterACloseOrAnError) {
  EXPECT_EQ(Read(Frame(kClose, "") + Frame(kText, "x")), Events{"close "});
  EXPECT_EQ(Read(Frame(kMore, "") + Frame(kText, "x")), Events{"error 1002"});
}

TEST(FrameReaderTest, RejectsProtocolViolations) {
  const std::string bad[] = {
      Frame(kText, "x", false),                    // The frame is not masked.
      Frame(0xC1, "x"),                            // A reserved bit is set.
      Frame(0x83, "x"),                            // The data opcode is undefined.
      Frame(0x8B, ""),                             // The control opcode is undefined.
      Frame(kLast, "x"),                           // A continuation frame has no first frame.
      Frame(kTextBegin, "x") + Frame(kText, "y"),  // A message starts inside another message.
      Frame(0x09, ""),                             // A ping is fragmented.
      Frame(kPing, std::string(126, 'p')),         // A ping is longer than 125 bytes.
      Frame(kClose, "x"),                          // The close code has only one byte.
  };
  for (const std::string& bytes : bad) {
    for (size_t cut = 0; cut <= bytes.size(); ++cut) {
      ASSERT_EQ(Read(bytes, cut), Events{"error 1002"}) << "cut at " << cut;
    }
  }
}

TEST(FrameReaderTest, RejectsALengthThatIsPaddedOrHasItsTopBitSet) {
  using std::string_literals::operator""s;
  for (const std::string& length :
       {"\xfe\0\x7d"s, "\xff\0\0\0\0\0\0\xff\xff"s, "\xff\x80\0\0\0\0\0\0\0"s}) {
    EXPECT_EQ(Read("\x81" + length + "mask"), Events{"error 1002"});
  }
}

TEST(FrameReaderTest, ReadsTheLengthsAtTheEdgesOfEachEncoding) {
  for (const size_t size : {0u, 125u, 126u, 65535u, 65536u}) {
    const std::string payload(size, 'x');
    EXPECT_EQ(Read(Frame(kText, payload), 3, size), Events{"message " + payload}) << size;
  }
}

TEST(FrameReaderTest, RejectsAnOversizedMessageAtItsFirstByte) {
  EXPECT_EQ(Read(Frame(kText, std::string(1000, 'x'))).size(), 1u);
  EXPECT_EQ(Read(Frame(kText, std::string(1001, 'x')).substr(0, 9)), Events{"error 1009"});
  EXPECT_EQ(Read(Frame(kTextBegin, std::string(600, 'x')) + Frame(kLast, std::string(401, 'x'))),
            Events{"error 1009"});
  std::string huge = Frame(kText, std::string(70000, 'x')).substr(0, 15);
  huge.replace(2, 8, "\x7f\xff\xff\xff\xff\xff\xff\xff");
  EXPECT_EQ(Read(huge), Events{"error 1009"});
}

TEST(FrameReaderTest, StopInsideACallbackEndsParsing) {
  int messages = 0;
  FrameReader* self = nullptr;
  FrameReader reader(100, {.on_message =
                               [&](std::string_view) {
                                 ++messages;
                                 self->Stop();
                               },
                           .on_ping = [](std::string_view) {},
                           .on_close = [](std::string_view) {},
                           .on_error = [](CloseCode) {}});
  self = &reader;
  reader.Add(Frame(kText, "a") + Frame(kText, "b"));
  EXPECT_EQ(messages, 1);
}

TEST(WebSocketTest, EncodesFrameHeadersOfAllLengths) {
  EXPECT_EQ(FrameHead(SocketOpcode::kText, 5), "\x81\x05");
  EXPECT_EQ(FrameHead(SocketOpcode::kPing, 125), "\x89\x7d");
  EXPECT_EQ(FrameHead(SocketOpcode::kText, 126), std::string("\x81\x7e\x00\x7e", 4));
  EXPECT_EQ(FrameHead(SocketOpcode::kText, 65536),
            std::string("\x81\x7f\x00\x00\x00\x00\x00\x01\x00\x00", 10));
  EXPECT_EQ(CloseFrame(CloseCode::kNormal), std::string("\x88\x02\x03\xe8", 4));
}

net::RequestHead Handshake(std::string_view without = "") {
  net::RequestHead head;
  head.method = "GET";
  head.path = "/v3/watch";
  const std::pair<std::string_view, std::string_view> fields[] = {
      {"connection", "keep-alive, Upgrade"},
      {"upgrade", "WebSocket"},
      {"sec-websocket-version", "13"},
      {"sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="}};
  for (const auto& [name, value] : fields) {
    if (name != without) {
      head.headers.Add(name, value);
    }
  }
  return head;
}

TEST(WebSocketTest, RecognizesHandshakes) {
  EXPECT_TRUE(WantsWebSocket(Handshake()));
  EXPECT_FALSE(WantsWebSocket(Handshake("connection")));
  EXPECT_FALSE(WantsWebSocket(Handshake("upgrade")));
  net::RequestHead other = Handshake("upgrade");
  other.headers.Add("upgrade", "h2c");
  EXPECT_FALSE(WantsWebSocket(other));
  other.headers.Add("upgrade", "websocket");
  EXPECT_TRUE(WantsWebSocket(other));
}

TEST(WebSocketTest, RejectsInvalidHandshakes) {
  EXPECT_EQ(CheckHandshake(Handshake()), 0);
  EXPECT_EQ(CheckHandshake(Handshake("sec-websocket-version")), 400);
  EXPECT_EQ(CheckHandshake(Handshake("sec-websocket-key")), 400);
  net::RequestHead post = Handshake();
  post.method = "POST";
  EXPECT_EQ(CheckHandshake(post), 405);
  for (const std::string_view key :
       {"", "abc", "dGhlIHNhbXBsZSBub25jZQ=", "dGhlIHNhbXBsZSBub25jZQ===",
        "dGhlIHNhbXBsZ$Bub25jZQ==", "dGhlIHNhbXBsZSBub25jZQQQ"}) {
    net::RequestHead head = Handshake("sec-websocket-key");
    head.headers.Add("sec-websocket-key", key);
    EXPECT_EQ(CheckHandshake(head), 400) << key;
  }
  net::RequestHead body = Handshake();
  body.headers.Add("content-length", "5");
  EXPECT_EQ(CheckHandshake(body), 400);
}

// The key and the expected value are the example in RFC 6455, section 1.3.
TEST(WebSocketTest, AcceptKeyMatchesTheRfcExample) {
  EXPECT_EQ(AcceptKey("dGhlIHNhbXBsZSBub25jZQ=="), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
}

TEST(SocketRequestTest, TheTokenComesFromTheCookieOrTheSubprotocol) {
  using Fields = std::vector<std::pair<std::string, std::string>>;
  const std::pair<Fields, std::string> cases[] = {
      {{{"sec-websocket-protocol", "Bearer, tok.1"}}, "Bearer tok.1"},
      {{{"sec-websocket-protocol", "Bearer,tok.1 "}}, "Bearer tok.1"},
      {{{"cookie", "a=b; token=tok.2; c=d"}}, "Bearer tok.2"},
      {{{"cookie", "a=b"}, {"cookie", "token=tok.2"}}, "Bearer tok.2"},
      {{{"sec-websocket-protocol", "Bearer, tok.1"}, {"cookie", "token=tok.2"}}, "Bearer tok.2"},
      {{{"cookie", "xtoken=no"}, {"sec-websocket-protocol", "chat"}}, ""},
      {{{"authorization", "tok.3"}}, ""},  // The Authorization header is not forwarded.
      {{}, ""}};
  for (const auto& [fields, expected] : cases) {
    net::RequestHead outer = Handshake();
    for (const auto& [name, value] : fields) {
      outer.headers.Add(name, value);
    }
    EXPECT_EQ(SocketRequest(outer, "/v3/watch").headers.Get("authorization"), expected);
  }
}

TEST(SocketRequestTest, BecomesAPostWithOnlyOriginAndReferer) {
  net::RequestHead outer = Handshake();
  outer.query = "method=GET";
  outer.headers.Add("origin", "http://a.example");
  outer.headers.Add("referer", "http://b.example");
  outer.headers.Add("grpc-metadata-hasleader", "true");
  const net::RequestHead inner = SocketRequest(outer, "/v3/watch");
  EXPECT_EQ(inner.method, "POST");
  EXPECT_EQ(inner.path, "/v3/watch");
  EXPECT_EQ(inner.headers.Get("origin"), "http://a.example");
  EXPECT_EQ(inner.headers.Get("referer"), "http://b.example");
  EXPECT_EQ(inner.headers.size(), 2u);
}

}  // namespace
}  // namespace mainstay::http
