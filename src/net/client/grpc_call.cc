#include "net/client/grpc_call.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <poll.h>

#include <array>
#include <cerrno>
#include <memory>
#include <optional>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/text.h"
#include "base/env/clock.h"
#include "net/io/dial.h"
#include "net/io/socket_io.h"
#include "net/io/unix_address.h"
#include "net/server/http2_fields.h"

namespace mainstay::net {
namespace {

// One call on its own HTTP/2 connection.
class BlockingGrpcCall {
 public:
  // Takes ownership of `fd`, a non-blocking socket.
  explicit BlockingGrpcCall(int fd) : io_(fd) {}

  // Returns Unavailable if the connection cannot be established.
  Status Connect(const SocketAddress& address, MonoTime deadline) {
    deadline_ = deadline;
    if (::connect(io_.fd(), address.get(), address.length) != 0 && errno != EINPROGRESS) {
      return Broken("connect", errno);
    }
    MS_RETURN_IF_ERROR(Await(POLLOUT));
    SetOption(io_.fd(), IPPROTO_TCP, TCP_NODELAY, 1);
    int error = 0;
    socklen_t length = sizeof error;
    ::getsockopt(io_.fd(), SOL_SOCKET, SO_ERROR, &error, &length);
    return error == 0 ? absl::OkStatus() : Broken("connect", error);
  }

  StatusOr<std::string> Run(std::string_view authority,
                            std::string_view path,
                            std::string_view request,
                            MonoTime deadline) {
    deadline_ = deadline;
    request_.assign(kPrefixBytes, '\0');
    StoreBE32(&request_[1], static_cast<uint32_t>(request.size()));
    request_ += request;
    MS_RETURN_IF_ERROR(Submit(authority, path));
    // The loop also ends if the server responds before it has read the whole request.
    while (!stream_closed_ && !code_.has_value()) {
      MS_RETURN_IF_ERROR(Transfer());
    }
    if (!code_.has_value()) {
      return Unavailable("the response has no gRPC status");
    }
    if (*code_ != 0) {
      return Status(static_cast<absl::StatusCode>(*code_), message_);
    }
    return response_.substr(std::min(response_.size(), kPrefixBytes));
  }

 private:
  static constexpr size_t kPrefixBytes = 5;  // A compression flag and a four-byte length.
  static constexpr size_t kResponseBytesMax = 64 << 10;

  static Status Broken(std::string_view operation, int error) {
    return error == 0 ? Unavailable("the server closed the connection")
                      : Annotate(absl::StatusCode::kUnavailable, ErrnoStatus(operation, error));
  }
  static Status Http2Failure(ssize_t error) {
    return Unavailable(fmt::format("HTTP/2: {}", nghttp2_strerror(static_cast<int>(error))));
  }
  static BlockingGrpcCall& Of(void* user_data) {
    return *static_cast<BlockingGrpcCall*>(user_data);
  }
  static std::string_view Text(const uint8_t* bytes, size_t size) {
    return {reinterpret_cast<const char*>(bytes), size};
  }

  // Creates the HTTP/2 session and queues the request.
  Status Submit(std::string_view authority, std::string_view path) {
    nghttp2_session_callbacks* callbacks = nullptr;
    if (const int error = nghttp2_session_callbacks_new(&callbacks); error != 0) {
      return Http2Failure(error);
    }
    nghttp2_session_callbacks_set_on_header_callback(
        callbacks, [](nghttp2_session*, const nghttp2_frame*, const uint8_t* name, size_t name_size,
                      const uint8_t* value, size_t value_size, uint8_t, void* self) {
          Of(self).OnHeader(Text(name, name_size), Text(value, value_size));
          return 0;
        });
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
        callbacks,
        [](nghttp2_session*, uint8_t, int32_t, const uint8_t* data, size_t size,
           void* self) -> int {
          const size_t total = Of(self).response_.append(Text(data, size)).size();
          return total > kResponseBytesMax ? int{NGHTTP2_ERR_CALLBACK_FAILURE} : 0;
        });
    nghttp2_session_callbacks_set_on_stream_close_callback(
        callbacks, [](nghttp2_session*, int32_t, uint32_t, void* self) {
          Of(self).stream_closed_ = true;
          return 0;
        });
    nghttp2_session* session = nullptr;
    int result = nghttp2_session_client_new(&session, callbacks, this);
    nghttp2_session_callbacks_del(callbacks);
    if (result != 0) {
      return Http2Failure(result);
    }
    session_.reset(session);
    const std::array fields = {Field(":method", "POST"),       Field(":scheme", "http"),
                               Field(":path", path),           Field(":authority", authority),
                               ConstantField(kGrpcTypeField),  Field("te", "trailers"),
                               Field("user-agent", "mainstay")};
    nghttp2_data_provider body{};
    body.read_callback = [](nghttp2_session*, int32_t, uint8_t* to, size_t size, uint32_t* flags,
                            nghttp2_data_source*,
                            void* self) { return Of(self).ReadRequest(to, size, flags); };
    result = nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, nullptr, 0);
    if (result == 0) {
      result =
          nghttp2_submit_request(session, nullptr, fields.data(), fields.size(), &body, nullptr);
    }
    return result < 0 ? Http2Failure(result) : absl::OkStatus();
  }

  ssize_t ReadRequest(uint8_t* to, size_t size, uint32_t* flags) {
    const size_t copied = request_.copy(reinterpret_cast<char*>(to), size, request_offset_);
    request_offset_ += copied;
    if (request_offset_ == request_.size()) {
      *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return static_cast<ssize_t>(copied);
  }

  void OnHeader(std::string_view name, std::string_view value) {
    if (name == "grpc-status") {
      code_ = ToInteger<int>(value).value_or(static_cast<int>(absl::StatusCode::kUnknown));
    } else if (name == "grpc-message") {
      message_ = value;
    }
  }

  // Writes what the session has queued, waits for the socket, and passes its input to the session.
  Status Transfer() {
    // Take no frames from the session while earlier ones are unsent. The session then limits the
    // replies that a server can make it queue, for example with PING frames.
    for (bool more = out_.empty(); more;) {
      const uint8_t* frames = nullptr;
      const ssize_t size = nghttp2_session_mem_send(session_.get(), &frames);
      if (size < 0) {
        return Http2Failure(size);
      }
      out_.Copy(Text(frames, static_cast<size_t>(size)));
      more = size > 0;
    }
    if (io_.Write(out_) == IoResult::kClosed) {
      return Broken("write", io_.error());
    }
    if (nghttp2_session_want_read(session_.get()) == 0) {
      return Unavailable("the server does not speak gRPC without TLS, or is shutting down");
    }
    const bool writes = !out_.empty() || nghttp2_session_want_write(session_.get()) != 0;
    MS_RETURN_IF_ERROR(Await(writes ? POLLIN | POLLOUT : POLLIN));
    std::array<char, 4096> input;
    size_t got = 0;
    const IoResult read = io_.Receive(input.data(), input.size(), &got);
    if (read != IoResult::kOk) {
      return read == IoResult::kAgain ? absl::OkStatus() : Broken("read", io_.error());
    }
    const ssize_t used =
        nghttp2_session_mem_recv(session_.get(), reinterpret_cast<uint8_t*>(input.data()), got);
    return used < 0 ? Http2Failure(used) : absl::OkStatus();
  }

  // Waits until the socket is ready for one of `events`, or until the deadline.
  Status Await(int events) {
    pollfd wait{io_.fd(), static_cast<int16_t>(events), 0};
    for (;;) {
      const auto left =
          std::chrono::ceil<std::chrono::milliseconds>(deadline_ - SystemClock().Now());
      if (left.count() <= 0) {
        return Unavailable("timed out");
      }
      const int ready = ::poll(&wait, 1, static_cast<int>(left.count()));
      if (ready > 0) {
        return absl::OkStatus();
      }
      if (ready < 0 && errno != EINTR) {
        return Broken("poll", errno);
      }
    }
  }

  SocketIo io_;
  MonoTime deadline_{};
  std::unique_ptr<nghttp2_session, void (*)(nghttp2_session*)> session_{nullptr,
                                                                        nghttp2_session_del};
  OutQueue out_;
  std::string request_;
  size_t request_offset_ = 0;
  std::string response_;
  std::optional<int> code_;
  std::string message_;
  bool stream_closed_ = false;
};

StatusOr<std::vector<SocketAddress>> AddressesOfGrpcServer(const Url& server) {
  if (!server.unix_socket) {
    return LookUpHost(server.host, std::to_string(server.port));
  }
  MS_ASSIGN_OR_RETURN(const SocketAddress address, UnixAddress(server.host));
  return std::vector{address};
}

}  // namespace

StatusOr<std::string> CallGrpc(const Url& server,
                               std::string_view path,
                               std::string_view request,
                               std::chrono::milliseconds timeout) {
  const StatusOr<std::vector<SocketAddress>> addresses = AddressesOfGrpcServer(server);
  if (!addresses.ok()) {
    return Annotate(absl::StatusCode::kUnavailable, addresses.status());
  }
  Status failure;
  // Try each address briefly at first, so that a silent one does not delay every call.
  for (const auto patience : {std::min(kNextAddressDelay, timeout), timeout}) {
    for (const SocketAddress& address : *addresses) {
      const int fd =
          ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
      if (fd < 0) {
        failure = Annotate(absl::StatusCode::kUnavailable, ErrnoStatus("socket", errno));
        continue;
      }
      BlockingGrpcCall call(fd);
      const MonoTime began = SystemClock().Now();
      failure = call.Connect(address, began + patience);
      if (failure.ok()) {
        return call.Run(server.authority(), path, request, began + timeout);
      }
    }
  }
  return failure;
}

}  // namespace mainstay::net
