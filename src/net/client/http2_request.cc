#include "net/client/http2_request.h"

#include <nghttp2/nghttp2.h>

#include <cstdint>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/text.h"

namespace mainstay::net {

// The functions that libnghttp2 calls. Their last argument is the Http2Request.
struct Http2Request::Callbacks {
  static Http2Request& Self(void* self) { return *static_cast<Http2Request*>(self); }
  static std::string_view Text(const uint8_t* bytes, size_t size) {
    return {reinterpret_cast<const char*>(bytes), size};
  }

  static ssize_t ReadRequestBody(nghttp2_session* /*session*/,
                                 int32_t /*stream*/,
                                 uint8_t* to,
                                 size_t size,
                                 uint32_t* flags,
                                 nghttp2_data_source* /*source*/,
                                 void* self) {
    Http2Request& request = Self(self);
    const size_t copied =
        request.request_body_.copy(reinterpret_cast<char*>(to), size, request.sent_bytes_);
    request.sent_bytes_ += copied;
    if (request.sent_bytes_ == request.request_body_.size()) {
      *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return static_cast<ssize_t>(copied);
  }

  static int OnField(nghttp2_session* /*session*/,
                     const nghttp2_frame* /*frame*/,
                     const uint8_t* name,
                     size_t name_size,
                     const uint8_t* value,
                     size_t value_size,
                     uint8_t /*flags*/,
                     void* self) {
    constexpr size_t kFieldOverheadBytes = 32;  // RFC 9113, section 6.5.2.
    Http2Request& request = Self(self);
    request.received_bytes_ += name_size + value_size + kFieldOverheadBytes;
    if (request.received_bytes_ > kHttp2ResponseBytesMax) {
      return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    if (Text(name, name_size) == ":status") {
      request.response_.status = ToInteger<int>(Text(value, value_size)).value_or(0);
    } else {
      request.response_.headers.Add(Text(name, name_size), Text(value, value_size));
    }
    return 0;
  }

  static int OnData(nghttp2_session* /*session*/,
                    uint8_t /*flags*/,
                    int32_t /*stream*/,
                    const uint8_t* bytes,
                    size_t size,
                    void* self) {
    Self(self).response_.body += Text(bytes, size);
    return 0;
  }

  static int OnFrame(nghttp2_session* /*session*/, const nghttp2_frame* frame, void* self) {
    Self(self).speaks_http2_ = true;
    const bool is_response = frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA;
    if (is_response && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
      Self(self).complete_ = true;
    }
    return 0;
  }

  static int OnClose(nghttp2_session* /*session*/, int32_t /*stream*/, uint32_t code, void* self) {
    Self(self).reset_ = nghttp2_http2_strerror(code);
    return 0;
  }
};

Http2Request::Http2Request(const Url& url, const ClientRequest& request)
    : request_body_(request.body.ToString()) {
  nghttp2_session_callbacks* callbacks = nullptr;
  MS_CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, Callbacks::OnField);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, Callbacks::OnData);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, Callbacks::OnFrame);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, Callbacks::OnClose);
  MS_CHECK(nghttp2_session_client_new(&session_, callbacks, this) == 0);
  nghttp2_session_callbacks_del(callbacks);

  const nghttp2_settings_entry no_push{NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
  MS_CHECK(nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &no_push, 1) == 0);

  std::vector<std::pair<std::string, std::string>> fields = {
      {":method", request.method},
      {":scheme", url.tls ? "https" : "http"},
      {":authority", url.authority()},
      {":path", request.path}};
  fields.insert(fields.end(), request.headers.begin(), request.headers.end());
  std::vector<nghttp2_nv> list;
  list.reserve(fields.size());
  for (auto& [name, value] : fields) {
    list.push_back({reinterpret_cast<uint8_t*>(name.data()),
                    reinterpret_cast<uint8_t*>(value.data()), name.size(), value.size(),
                    NGHTTP2_NV_FLAG_NONE});
  }
  const nghttp2_data_provider body{.source = {}, .read_callback = Callbacks::ReadRequestBody};
  MS_CHECK(nghttp2_submit_request(session_, nullptr, list.data(), list.size(), &body, nullptr) > 0);
}

Http2Request::~Http2Request() {
  nghttp2_session_del(session_);
}

StatusOr<std::string> Http2Request::Advance(std::string_view input) {
  received_bytes_ += input.size();
  ssize_t result = nghttp2_session_mem_recv(
      session_, reinterpret_cast<const uint8_t*>(input.data()), input.size());
  if (received_bytes_ > kHttp2ResponseBytesMax) {
    return Unavailable(fmt::format("the response exceeds {} bytes", kHttp2ResponseBytesMax));
  }
  std::string output;
  const uint8_t* bytes = nullptr;
  while (result >= 0 && (result = nghttp2_session_mem_send(session_, &bytes)) > 0) {
    output += Callbacks::Text(bytes, static_cast<size_t>(result));
  }
  if (complete_) {
    return output;
  }
  if (!reset_.empty()) {
    return Unavailable("the HTTP/2 stream was reset with " + reset_);
  }
  // After most protocol errors, libnghttp2 only ends the session and reports no failure.
  if (result < 0 || nghttp2_session_want_read(session_) == 0) {
    return Unavailable(speaks_http2_ ? "malformed HTTP/2 response" : "the response is not HTTP/2");
  }
  return output;
}

}  // namespace mainstay::net
