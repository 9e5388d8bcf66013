#include "net/http/http1_parser.h"

#include <boost/beast/http/basic_parser.hpp>
#include <boost/beast/http/status.hpp>
#include <boost/version.hpp>

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

#include "absl/strings/ascii.h"

#include "base/common/http_status.h"

namespace mainstay::net {
namespace {

namespace beast = boost::beast;

constexpr size_t kLineBytesMax = 8 << 10;
constexpr size_t kFieldsMax = 200;
constexpr int kInterimMax = 10;
constexpr std::string_view kCrLf = "\r\n";

// The data that Boost.Beast's parser has extracted from the current HTTP message so far.
struct Parsed {
  RequestHead head;
  int status = 0;
  bool http10 = false;
  int hosts = 0;
  int framings = 0;  // Number of Content-Length and Transfer-Encoding fields.
  bool unknown_encoding = false;
  bool head_done = false;
  bool keep_alive = false;
  bool chunked = false;
  bool ends_at_close = false;
  uint64_t left = 0;  // Bytes remaining in the body, or in the current chunk.
  std::string_view body;
  bool done = false;
};

void SplitTarget(std::string_view target, RequestHead* head) {
  if (const size_t question_mark = target.find('?'); question_mark != std::string_view::npos) {
    head->query = target.substr(question_mark + 1);
    target = target.substr(0, question_mark);
  }
  const size_t scheme = target.find("://");
  if (scheme != std::string_view::npos && !target.starts_with('/')) {
    target.remove_prefix(scheme + 3);
    const size_t path = target.find('/');
    head->authority = target.substr(0, path);
    target = path == std::string_view::npos ? "/" : target.substr(path);
  }
  head->path = target;
}

template <bool kIsRequest>
class BeastParser final : public beast::http::basic_parser<kIsRequest> {
 public:
  BeastParser(Parsed& out, uint64_t body_bytes_max) : out_(out) {
    // Disable Boost.Beast's limit on the header size, because Http1Parser enforces its own.
    this->header_limit(UINT32_MAX);
    this->body_limit(body_bytes_max);
  }

 private:
  using Text = beast::string_view;
  using Code = beast::error_code;
  using Name = beast::http::field;

  void on_request_impl(beast::http::verb, Text method, Text target, int version, Code&) override {
    out_.head.method.assign(method.data(), method.size());
    SplitTarget({target.data(), target.size()}, &out_.head);
    out_.http10 = version == 10;
  }
  void on_response_impl(int status, Text, int version, Code&) override {
    out_.status = status;
    out_.http10 = version == 10;
  }
  void on_field_impl(Name known, Text name, Text value, Code& error) override {
    if (out_.head_done) {
      return;  // Trailer fields are ignored.
    }
    if (out_.head.headers.size() == kFieldsMax) {
      error = beast::http::error::header_limit;
      return;
    }
    out_.hosts += known == Name::host ? 1 : 0;
    out_.framings += known == Name::content_length || known == Name::transfer_encoding ? 1 : 0;
    out_.unknown_encoding |= known == Name::transfer_encoding && !beast::iequals(value, "chunked");
    out_.head.headers.Add(absl::AsciiStrToLower(absl::string_view(name.data(), name.size())),
                          {value.data(), value.size()});
  }
#if BOOST_VERSION >= 109000
  void on_trailer_field_impl(Name, Text, Text, Code&) override {}
#endif
  void on_header_impl(Code&) override {
    out_.head_done = true;
    out_.keep_alive = this->keep_alive();
    out_.chunked = this->chunked();
    out_.ends_at_close = this->need_eof();
    out_.left = out_.ends_at_close ? UINT64_MAX : this->content_length().value_or(0);
  }
  void on_body_init_impl(const boost::optional<uint64_t>&, Code&) override {}
  size_t on_body_impl(Text body, Code&) override {
    out_.body = {body.data(), body.size()};
    out_.left -= body.size();
    return body.size();
  }
  void on_chunk_header_impl(uint64_t size, Text, Code&) override { out_.left = size; }
  size_t on_chunk_body_impl(uint64_t, Text body, Code& error) override {
    return on_body_impl(body, error);
  }
  void on_finish_impl(Code&) override { out_.done = true; }

  Parsed& out_;
};

}  // namespace

class Http1Parser::Impl {
 public:
  void Start(bool request) {
    parsed_ = {};
    if (request) {
      beast_.emplace<BeastParser<true>>(parsed_, limits_.body_bytes_max);
    } else {
      beast_.emplace<BeastParser<false>>(parsed_, limits_.body_bytes_max).skip(skip_body_);
    }
    error_status_ = 0;
    Expect(Part::kStartLine);
  }

  Event Next(std::string_view* input) {
    while (error_status_ == 0) {
      if (parsed_.done) {
        error_status_ = kHttpBadRequest;  // Reject any further input until Start() is called.
        return Event::kEnd;
      }
      if (input->empty()) {
        return Event::kNeedMore;
      }
      if (part_ == Part::kData) {
        input->remove_prefix(Put(*input));
        if (parsed_.chunked && parsed_.left == 0) {
          Expect(Part::kChunkEnd);
        }
        return error_status_ == 0 ? Event::kBody : Event::kBad;
      }
      const bool in_head = !parsed_.head_done;
      if (CollectLine(input)) {
        OnLine();
      }
      if (in_head && parsed_.head_done && error_status_ == 0) {
        return Event::kHead;
      }
    }
    return Event::kBad;
  }

 private:
  friend class Http1Parser;
  enum class Part : uint8_t { kStartLine, kFields, kData, kChunkEnd, kChunkSize, kTrailer };

  bool is_request() const { return beast_.index() == 0; }
  void Expect(Part part) {
    part_ = part;
    lines_.clear();
    if (lines_.capacity() > kLineBytesMax) {
      lines_.shrink_to_fit();
    }
    line_at_ = collected_ = 0;
  }

  // Passes `bytes` to Boost.Beast's parser, and returns how many of them it consumed. Sets
  // error_status_ if the input is invalid.
  size_t Put(std::string_view bytes) {
    using beast::http::error;
    beast::error_code code;
    const boost::asio::const_buffer buffer(bytes.data(), bytes.size());
    const size_t used = std::visit([&](auto& parser) { return parser.put(buffer, code); }, beast_);
    if (code && code != error::need_more) {
      error_status_ = code == error::body_limit     ? kHttpTooLarge
                      : code == error::header_limit ? kHttpHeadersTooLarge
                                                    : kHttpBadRequest;
    }
    return used;
  }
  void Require(bool condition, int status = kHttpBadRequest) {
    if (!condition && error_status_ == 0) {
      error_status_ = status;
    }
  }

  // Moves input into lines_, up to the end of a line. Returns true if the line is complete, in
  // which case it has been normalized to end in CRLF.
  bool CollectLine(std::string_view* input) {
    size_t capacity_left = limits_.head_bytes_max - collected_;
    if (part_ != Part::kFields && part_ != Part::kTrailer) {
      const size_t line_max = part_ == Part::kChunkEnd ? kCrLf.size() : kLineBytesMax;
      capacity_left = std::min(capacity_left, line_max - (lines_.size() - line_at_));
    }
    const size_t end = input->substr(0, capacity_left).find('\n');
    const size_t size =
        end == std::string_view::npos ? std::min(capacity_left, input->size()) : end + 1;
    lines_.append(input->substr(0, size));
    input->remove_prefix(size);
    collected_ += size;
    if (end == std::string_view::npos) {
      Require(size < capacity_left, parsed_.head_done ? kHttpBadRequest : kHttpHeadersTooLarge);
      return false;
    }
    if (!lines_.ends_with(kCrLf)) {
      Require(!parsed_.head_done);
      lines_.back() = '\r';
      lines_ += '\n';
    }
    return error_status_ == 0;
  }

  void OnLine() {
    const bool empty = lines_.size() - line_at_ == kCrLf.size();
    if (lines_[line_at_] == ' ' || lines_[line_at_] == '\t') {
      return Require(false);
    }
    line_at_ = lines_.size();
    if (part_ == Part::kStartLine) {
      if (!empty) {  // RFC 9112, section 2.2, allows empty lines before a request.
        OnStartLine();
      }
      lines_.clear();
      line_at_ = 0;
    } else if (part_ == Part::kChunkEnd) {
      // Leave the CRLF that ends this chunk in the line buffer. Boost.Beast can parse the CRLF only
      // together with the next chunk's size line.
      part_ = Part::kChunkSize;
    } else if (part_ == Part::kChunkSize) {
      // The final, empty chunk is followed by the trailer. Older versions of Boost.Beast consume its
      // size line only together with that trailer, so keep what was not consumed.
      part_ = Part::kTrailer;
      lines_.erase(0, Put(lines_));
      line_at_ = lines_.size();
      if (parsed_.left > 0) {
        Expect(Part::kData);
      }
    } else if (empty) {
      Require(Put(lines_) == lines_.size());
      if (part_ == Part::kFields && error_status_ == 0) {
        OnHead();
      }
    }
  }

  void OnStartLine() {
    part_ = Part::kFields;
    // Some servers send a status line such as "HTTP/1.1 200", without a space after the code.
    // Insert that space, because Beast requires it.
    if (!is_request() && lines_.size() == std::string_view("HTTP/1.1 200\r\n").size()) {
      lines_.insert(lines_.size() - kCrLf.size(), 1, ' ');
    }
    if (Put(lines_) == lines_.size()) {
      return;
    }
    const std::string_view version = std::string_view(lines_).substr(lines_.rfind(' ') + 1);
    if (lines_.find(' ') == lines_.rfind(' ') || version.starts_with("HTTP/1.")) {
      error_status_ = kHttpBadRequest;
    } else {
      error_status_ = version.starts_with("HTTP/") ? kHttpVersionNotSupported : kNotHttp;
    }
  }

  void OnHead() {
    Require(parsed_.framings <= 1 && !(parsed_.chunked && parsed_.http10));
    Require(!parsed_.unknown_encoding, kHttpNotImplemented);
    Expect(parsed_.chunked ? Part::kChunkSize : Part::kData);
    if (is_request()) {
      Require(parsed_.hosts == 1 || (parsed_.hosts == 0 && parsed_.http10));
      if (parsed_.head.authority.empty()) {
        parsed_.head.authority = parsed_.head.headers.Get("host");
      }
    } else if (parsed_.status < kHttpOk) {
      // Skip an interim (1xx) response and wait for the final one. Status 101 (Switching Protocols)
      // is an error, because this client never requests a protocol upgrade.
      Require(parsed_.status >= 100 && parsed_.status != kHttpSwitchingProtocols &&
              ++interim_ <= kInterimMax);
      if (error_status_ == 0) {
        Start(false);
      }
    }
  }

  Http1Limits limits_;
  bool skip_body_ = false;
  int interim_ = 0;
  Parsed parsed_;
  std::variant<BeastParser<true>, BeastParser<false>> beast_{std::in_place_index<0>, parsed_, 0U};
  Part part_ = Part::kStartLine;
  std::string lines_;   // Buffered lines that Beast has not consumed yet.
  size_t line_at_ = 0;  // Offset of the incomplete last line in lines_.
  // The number of bytes buffered for the current header section, chunk size line or trailer. It may
  // not exceed limits_.head_bytes_max.
  size_t collected_ = 0;
  int error_status_ = kHttpBadRequest;
};

Http1Parser::Http1Parser() : impl_(std::make_unique<Impl>()) {}
Http1Parser::~Http1Parser() = default;

void Http1Parser::StartRequest(Http1Limits limits) {
  impl_->limits_ = limits;
  impl_->Start(true);
}

void Http1Parser::StartResponse(std::string_view method) {
  impl_->limits_ = {};
  impl_->skip_body_ = method == "HEAD";
  impl_->interim_ = 0;
  impl_->Start(false);
}

Http1Parser::Event Http1Parser::Next(std::string_view* input) {
  return impl_->Next(input);
}
bool Http1Parser::started() const {
  return impl_->part_ != Impl::Part::kStartLine || !impl_->lines_.empty();
}
bool Http1Parser::EndsAtClose() const {
  return impl_->parsed_.ends_at_close;
}
int Http1Parser::error_status() const {
  return impl_->error_status_;
}
size_t Http1Parser::held_bytes() const {
  return impl_->lines_.capacity();
}
RequestHead Http1Parser::ReleaseHead() {
  return std::exchange(impl_->parsed_.head, {});
}
int Http1Parser::status() const {
  return impl_->parsed_.status;
}
const Headers& Http1Parser::headers() const {
  return impl_->parsed_.head.headers;
}
bool Http1Parser::http10() const {
  return impl_->parsed_.http10;
}
bool Http1Parser::keep_alive() const {
  return impl_->parsed_.keep_alive;
}
std::optional<uint64_t> Http1Parser::body_bytes_left() const {
  const Parsed& parsed = impl_->parsed_;
  if (parsed.done) {
    return 0;
  }
  return parsed.chunked || parsed.ends_at_close ? std::nullopt : std::optional(parsed.left);
}
std::string_view Http1Parser::body() const {
  return impl_->parsed_.body;
}

std::string_view ReasonPhrase(int status) {
  if (status == kHttpTooLarge) {
    // Use the same phrase as Go's HTTP server, which still follows RFC 2616.
    return "Request Entity Too Large";
  }
  const auto known = beast::http::int_to_status(static_cast<unsigned>(status));
  return known == beast::http::status::unknown ? "Status" : beast::http::obsolete_reason(known);
}

}  // namespace mainstay::net
