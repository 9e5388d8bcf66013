// Tests the parser for HTTP/1.1 responses, with input split at every position, and the URL parser
// of the HTTP client.
#include "net/http/http1_parser.h"

#include <gtest/gtest.h>

#include "net/http/url.h"

namespace mainstay::net {
namespace {

using Event = Http1Parser::Event;

// Parses `bytes` in two chunks, split at `cut`, and returns a summary. Each response appears as its
// status and body, followed by "|" if the connection stays open, "$" if it closes, or "..." if the
// body ends only at the close. "!" marks a parse error.
std::string Parse(std::string_view bytes, size_t cut, std::string_view method = "GET") {
  Http1Parser parser;
  parser.StartResponse(method);
  std::string out;
  for (std::string_view part : {bytes.substr(0, cut), bytes.substr(cut)}) {
    for (Event event = parser.Next(&part); event != Event::kNeedMore; event = parser.Next(&part)) {
      switch (event) {
        case Event::kHead:
          out += std::to_string(parser.status()) + " ";
          break;
        case Event::kBody:
          out += parser.body();
          break;
        case Event::kEnd:
          out += parser.keep_alive() ? "|" : "$";
          parser.StartResponse(method);
          break;
        default:
          return out + "!";
      }
    }
  }
  return out + (parser.EndsAtClose() ? "..." : "");
}

TEST(Http1ParserTest, BodyLengthFollowsTheHeaders) {
  const std::pair<std::string, std::string> cases[] = {
      {"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabcHTTP/1.1 404 Not Found\r\ncontent-length: 0"
       "\r\n\r\n",
       "200 abc|404 |"},
      {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;x=y\r\nde\r\n0\r\nT: "
       "1\r\n\r\n",
       "200 abcde|"},
      {"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204\r\n\r\n", "204 |"},
      {"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx", "200 x$"},
      {"HTTP/1.0 200 OK\r\n\r\nuntil the end", "200 until the end..."},
  };
  for (const auto& [bytes, want] : cases) {
    for (size_t cut = 0; cut <= bytes.size(); ++cut) {
      ASSERT_EQ(Parse(bytes, cut), want) << "cut at " << cut;
    }
  }
  EXPECT_EQ(Parse("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n", 0, "HEAD"), "200 |");
}

TEST(Http1ParserTest, RejectsMalformedResponses) {
  for (const std::string bytes :
       {"SSH-2.0-x\r\n", "HTTP/2 200 OK\r\n", "HTTP/1.1 2x0 OK\r\n",
        "HTTP/1.1 200 OK\r\nno colon\r\n\r\n", "HTTP/1.1 101 Switching Protocols\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n"}) {
    EXPECT_EQ(Parse(bytes, 0), "!") << bytes;
  }
  EXPECT_EQ(Parse("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n", 0), "200 !");
  EXPECT_EQ(Parse("HTTP/1.1 200 OK\r\nA: " + std::string(70000, 'x'), 0), "!");
}

TEST(UrlTest, ParsesTheDialTarget) {
  const auto target = [](std::string_view text) {
    const StatusOr<Url> url = ParseUrl(text);
    return url.ok() ? url->target() + url->path : "";
  };
  EXPECT_EQ(target("http://10.0.0.1:2380"), "http://10.0.0.1:2380");
  EXPECT_EQ(target("https://m1.example/x"), "https://m1.example:443/x");
  EXPECT_EQ(target("https://[fd00::1]:2380"), "https://[fd00::1]:2380");
  EXPECT_EQ(target("unix://m1.sock"), "unix://m1.sock");
  for (const char* bad : {"", "10.0.0.1:2380", "ftp://x:1", "http://", "http://x:99999",
                          "http://a b:1", "http://u@x:1", "http://x:1x", "unix://"}) {
    EXPECT_EQ(target(bad), "") << bad;
  }
}

}  // namespace
}  // namespace mainstay::net
