#include "tests/bench/grpc_client.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "base/common/coding.h"
#include "base/x509/key_exchanges.h"

namespace mainstay::bench {
namespace {

// Returns false if `fd` has not become readable within `timeout`. epoll_wait() can wait only for
// whole milliseconds, and epoll_pwait2() needs glibc 2.35 and Linux 5.11.
bool WaitUntilReadable(int fd, std::chrono::nanoseconds timeout) {
  const timespec wait{.tv_sec = timeout.count() / 1000000000,
                      .tv_nsec = timeout.count() % 1000000000};
  pollfd readable{.fd = fd, .events = POLLIN, .revents = 0};
  return ppoll(&readable, 1, &wait, nullptr) > 0;
}

std::string Frame(std::string_view message) {
  std::string out;
  out.reserve(5 + message.size());
  out.resize(5);
  StoreBE32(out.data() + 1, static_cast<uint32_t>(message.size()));
  out += message;
  return out;
}

[[noreturn]] void DieOfStatus(const Call& call) {
  Die("a call ended with status " + std::to_string(call.grpc_status) + " " + call.grpc_message);
}

constexpr int32_t kWindow = 1 << 28;
constexpr size_t kTurnBytes = 128 << 10;  // RunOnce() reads about this much from one connection.

// Passes the whole fields that have arrived of the call's only response to `on_message`. The
// message's prefix stays in `partial`, and holds the number of bytes that are still to be passed.
void DeliverPiece(Call& call) {
  if (call.partial.size() < 5) {
    return;
  }
  const uint32_t left = LoadBE32(call.partial.data() + 1);
  const std::string_view arrived = std::string_view(call.partial).substr(5);
  size_t whole = 0;
  for (WireReader reader(arrived); reader.Next();) {
    if (const std::string_view bytes = reader.bytes(); !bytes.empty()) {
      whole = static_cast<size_t>(bytes.data() - arrived.data()) + bytes.size();
    }
  }
  whole = arrived.size() == left ? left : whole;
  if (whole > 0) {
    call.on_message(arrived.substr(0, whole));
    call.partial.erase(5, whole);
    StoreBE32(call.partial.data() + 1, left - static_cast<uint32_t>(whole));
  }
}

}  // namespace

void Die(const std::string& text) {
  std::fprintf(stderr, "%s: %s\n", program_invocation_short_name, text.c_str());
  std::exit(1);
}

class Connection {
 public:
  Connection(int port, SSL_CTX* tls) : authority_("127.0.0.1:" + std::to_string(port)) {
    Connect(port);
    if (tls != nullptr) {
      Handshake(tls);
    }
    fcntl(fd_, F_SETFL, O_NONBLOCK);
    nghttp2_session_callbacks* callbacks = nullptr;
    nghttp2_session_callbacks_new(&callbacks);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, OnHeader);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, OnData);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, OnClose);
    nghttp2_session_client_new(&session_, callbacks, this);
    nghttp2_session_callbacks_del(callbacks);
    const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kWindow},
                                               {NGHTTP2_SETTINGS_ENABLE_PUSH, 0}};
    nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, 2);
    nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kWindow);
  }
  ~Connection() {
    nghttp2_session_del(session_);
    SSL_free(ssl_);
    close(fd_);
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  int fd() const { return fd_; }
  bool waits_for_flush = true;  // Initially true, because the HTTP/2 settings are unsent.
  bool waits_for_read = false;

  Call& Start(std::string_view path, std::string_view message) {
    auto owned = std::make_unique<Call>();
    Call& call = *owned;
    call.request = Frame(message);
    const auto field = [](std::string_view name, std::string_view value) {
      return nghttp2_nv{reinterpret_cast<uint8_t*>(const_cast<char*>(name.data())),
                        reinterpret_cast<uint8_t*>(const_cast<char*>(value.data())), name.size(),
                        value.size(), NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE};
    };
    const nghttp2_nv headers[] = {field(":method", "POST"),
                                  field(":scheme", ssl_ != nullptr ? "https" : "http"),
                                  field(":path", path),
                                  field(":authority", authority_),
                                  field("content-type", "application/grpc"),
                                  field("te", "trailers")};
    nghttp2_data_provider body{{.ptr = &call}, ReadBody};
    const int32_t id =
        nghttp2_submit_request(session_, nullptr, headers, std::size(headers), &body, &call);
    if (id < 0) {
      Die(std::string("submit: ") + nghttp2_strerror(id));
    }
    call.stream = id;
    call.position = calls_.size();
    calls_.push_back(std::move(owned));
    return call;
  }

  void Send(Call& call, std::string_view message) {
    if (call.sent == call.request.size()) {
      call.request.clear();
      call.sent = 0;
    }
    call.request += Frame(message);
    nghttp2_session_resume_data(session_, call.stream);
  }

  // Returns true if it has used up its turn, so that more may be left to read.
  bool Read() {
    char buffer[64 << 10];
    for (size_t total = 0; total < kTurnBytes;) {
      const ssize_t n =
          ssl_ != nullptr ? SslRead(buffer, sizeof buffer) : recv(fd_, buffer, sizeof buffer, 0);
      if (n == 0) {
        Die("the server closed a connection");
      }
      if (n < 0) {
        if (errno == EAGAIN || errno == EINTR) {
          return false;
        }
        Die(std::string("read: ") + std::strerror(errno));
      }
      const ssize_t used = nghttp2_session_mem_recv(session_, reinterpret_cast<uint8_t*>(buffer),
                                                    static_cast<size_t>(n));
      if (used < 0) {
        Die(std::string("protocol: ") + nghttp2_strerror(static_cast<int>(used)));
      }
      if (ssl_ == nullptr && static_cast<size_t>(n) < sizeof buffer) {
        return false;
      }
      total += static_cast<size_t>(n);
    }
    return true;
  }

  void Flush() {
    while (true) {
      while (out_.size() - out_at_ < (64 << 10)) {
        const uint8_t* data = nullptr;
        const ssize_t n = nghttp2_session_mem_send(session_, &data);
        if (n < 0) {
          Die(std::string("protocol: ") + nghttp2_strerror(static_cast<int>(n)));
        }
        if (n == 0) {
          break;
        }
        out_.append(reinterpret_cast<const char*>(data), static_cast<size_t>(n));
      }
      if (out_at_ == out_.size()) {
        out_.clear();
        out_at_ = 0;
        return;
      }
      const ssize_t n = ssl_ != nullptr
                            ? SslWrite(out_.data() + out_at_, out_.size() - out_at_)
                            : send(fd_, out_.data() + out_at_, out_.size() - out_at_, MSG_NOSIGNAL);
      if (n < 0) {
        if (errno == EAGAIN || errno == EINTR) {
          return;
        }
        Die(std::string("write: ") + std::strerror(errno));
      }
      out_at_ += static_cast<size_t>(n);
    }
  }

 private:
  void Connect(int port) {
    fd_ = socket(AF_INET, SOCK_STREAM, 0);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(static_cast<uint16_t>(port));
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (connect(fd_, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
      Die(std::string("connect: ") + std::strerror(errno));
    }
    const int on = 1;
    setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  }
  void Handshake(SSL_CTX* tls) {
    ssl_ = SSL_new(tls);
    SSL_set_fd(ssl_, fd_);
    X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl_), "127.0.0.1");
    static constexpr unsigned char kAlpn[] = "\x02h2";
    SSL_set_alpn_protos(ssl_, kAlpn, 3);
    if (SSL_connect(ssl_) != 1) {
      ERR_print_errors_fp(stderr);
      Die("TLS handshake");
    }
  }
  ssize_t SslRead(char* to, size_t size) {
    const int n = SSL_read(ssl_, to, static_cast<int>(size));
    return n > 0 ? n : Again(n);
  }
  ssize_t SslWrite(const char* from, size_t size) {
    SSL_set_mode(ssl_, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    const int n = SSL_write(ssl_, from, static_cast<int>(size));
    return n > 0 ? n : Again(n);
  }
  ssize_t Again(int n) {
    const int error = SSL_get_error(ssl_, n);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
      errno = EAGAIN;
      return -1;
    }
    return 0;
  }

  static ssize_t ReadBody(nghttp2_session*,
                          int32_t,
                          uint8_t* to,
                          size_t length,
                          uint32_t* flags,
                          nghttp2_data_source* source,
                          void*) {
    Call& call = *static_cast<Call*>(source->ptr);
    const size_t left = call.request.size() - call.sent;
    const size_t n = left < length ? left : length;
    std::memcpy(to, call.request.data() + call.sent, n);
    call.sent += n;
    if (call.sent == call.request.size()) {
      if (!call.keep_open) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
      } else if (n == 0) {
        return NGHTTP2_ERR_DEFERRED;
      }
    }
    return static_cast<ssize_t>(n);
  }
  static int OnHeader(nghttp2_session* session,
                      const nghttp2_frame* frame,
                      const uint8_t* name,
                      size_t name_length,
                      const uint8_t* value,
                      size_t value_length,
                      uint8_t,
                      void*) {
    auto* call =
        static_cast<Call*>(nghttp2_session_get_stream_user_data(session, frame->hd.stream_id));
    const std::string_view key(reinterpret_cast<const char*>(name), name_length);
    const std::string_view text(reinterpret_cast<const char*>(value), value_length);
    if (call != nullptr && key == "grpc-status") {
      call->grpc_status = std::atoi(std::string(text).c_str());
    } else if (call != nullptr && key == "grpc-message") {
      call->grpc_message = text;
    }
    return 0;
  }
  static int OnData(
      nghttp2_session* session, uint8_t, int32_t id, const uint8_t* data, size_t length, void*) {
    auto* call = static_cast<Call*>(nghttp2_session_get_stream_user_data(session, id));
    if (call == nullptr) {
      return 0;
    }
    call->response_bytes += length;
    if (!call->on_message) {
      return 0;
    }
    call->partial.append(reinterpret_cast<const char*>(data), length);
    if (call->in_pieces) {
      DeliverPiece(*call);
      return 0;
    }
    size_t at = 0;
    while (call->partial.size() - at >= 5) {
      const uint32_t size = LoadBE32(call->partial.data() + at + 1);
      if (call->partial.size() - at - 5 < size) {
        break;
      }
      call->on_message(std::string_view(call->partial).substr(at + 5, size));
      at += 5 + size;
    }
    call->partial.erase(0, at);
    return 0;
  }
  static int OnClose(nghttp2_session* session, int32_t id, uint32_t, void* self) {
    auto* closed = static_cast<Call*>(nghttp2_session_get_stream_user_data(session, id));
    if (closed == nullptr) {
      return 0;
    }
    auto& calls = static_cast<Connection*>(self)->calls_;
    std::swap(calls[closed->position], calls.back());
    calls[closed->position]->position = closed->position;
    const std::unique_ptr<Call> call = std::move(calls.back());
    calls.pop_back();
    if (call->on_done) {
      call->on_done(*call);
    }
    return 0;
  }

  int fd_ = -1;
  SSL* ssl_ = nullptr;
  nghttp2_session* session_ = nullptr;
  std::string authority_;
  std::vector<std::unique_ptr<Call>> calls_;  // The calls in flight, in no particular order.
  std::string out_;
  size_t out_at_ = 0;
};

Client::Client(int port, const TlsFiles& tls, int connections) {
  epoll_ = epoll_create1(EPOLL_CLOEXEC);
  if (!tls.ca.empty()) {
    tls_ = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_verify(tls_, SSL_VERIFY_PEER, nullptr);
    SSL_CTX_set_read_ahead(tls_, 1);
    // This is the cipher that Go's clients prefer.
    SSL_CTX_set_ciphersuites(tls_, "TLS_AES_128_GCM_SHA256");
    // Offer Go's key exchanges too. Otherwise the host's openssl.cnf decides what a handshake costs.
    if (SSL_CTX_set1_groups_list(tls_, x509::kKeyExchanges) != 1) {
      SSL_CTX_set1_groups_list(tls_, x509::kClassicalKeyExchanges);
      ERR_clear_error();
    }
    if (SSL_CTX_load_verify_locations(tls_, tls.ca.c_str(), nullptr) != 1 ||
        (!tls.cert.empty() &&
         (SSL_CTX_use_certificate_chain_file(tls_, tls.cert.c_str()) != 1 ||
          SSL_CTX_use_PrivateKey_file(tls_, tls.key.c_str(), SSL_FILETYPE_PEM) != 1))) {
      ERR_print_errors_fp(stderr);
      Die("TLS files");
    }
  }
  for (int i = 0; i < connections; ++i) {
    Connect(port);
  }
}

void Client::Connect(int port) {
  epoll_event event{};
  event.events = EPOLLIN | EPOLLOUT | EPOLLET;
  event.data.u32 = static_cast<uint32_t>(connections_.size());
  connections_.push_back(std::make_unique<Connection>(port, tls_));
  to_flush_.push_back(connections_.back().get());
  epoll_ctl(epoll_, EPOLL_CTL_ADD, connections_.back()->fd(), &event);
}

Client::~Client() {
  connections_.clear();
  SSL_CTX_free(tls_);
  close(epoll_);
}

Call& Client::Start(int index, std::string_view path, std::string_view message) {
  return Touch(index).Start(path, message);
}

Call& Client::OpenStream(int index, std::string_view path, std::string_view message) {
  Call& call = Start(index, path, message);
  call.keep_open = true;
  call.on_done = DieOfStatus;
  return call;
}

std::string Client::CallAndWait(std::string_view path, std::string_view message) {
  std::string response;
  bool done = false;
  Call& call = Start(0, path, message);
  call.on_message = [&](std::string_view m) { response = m; };
  call.on_done = [&](Call& ended) {
    if (ended.grpc_status != 0) {
      DieOfStatus(ended);
    }
    done = true;
  };
  while (!done) {
    RunOnce(std::chrono::seconds(1));
  }
  return response;
}

void Client::Send(int index, Call& call, std::string_view message) {
  Touch(index).Send(call, message);
}

Connection& Client::Touch(int index) {
  Connection& connection = *connections_[static_cast<size_t>(index)];
  if (!connection.waits_for_flush) {
    connection.waits_for_flush = true;
    to_flush_.push_back(&connection);
  }
  return connection;
}

void Client::RunOnce(std::chrono::nanoseconds timeout) {
  for (Connection* connection : std::exchange(to_flush_, {})) {
    connection->waits_for_flush = false;
    connection->Flush();
  }
  epoll_event events[64];
  int n = epoll_wait(epoll_, events, 64, 0);
  if (n == 0 && to_read_.empty() && WaitUntilReadable(epoll_, timeout)) {
    n = epoll_wait(epoll_, events, 64, 0);
  }
  for (int i = 0; i < n; ++i) {
    Connection& connection = *connections_[events[i].data.u32];
    if ((events[i].events & (EPOLLIN | EPOLLHUP | EPOLLERR)) == 0) {
      connection.Flush();
    } else if (!std::exchange(connection.waits_for_read, true)) {
      to_read_.push_back(&connection);
    }
  }
  std::erase_if(to_read_, [](Connection* connection) {
    connection->waits_for_read = connection->Read();
    connection->Flush();
    return !connection->waits_for_read;
  });
}

}  // namespace mainstay::bench
