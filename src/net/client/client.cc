#include "net/client/client.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <system_error>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "net/http/http1_parser.h"
#include "net/io/socket_io.h"
#include "net/io/unix_address.h"

namespace mainstay::net {
namespace {

// Limits how much one connection reads per loop iteration, so that it cannot starve the others.
constexpr size_t kResponseBytesPerWakeup = 1 << 20;
// A GET is repeated if the server closes the connection just then, so it can use an old connection.
// This limit is above the interval of the polls between members, which thus need no TLS handshake.
constexpr std::chrono::seconds kIdleTimeoutForGet{15};

std::string ErrorText(int error) {
  std::string text = std::generic_category().message(error);
  text[0] = static_cast<char>(text[0] | 0x20);
  return text;
}

}  // namespace

// An outgoing connection. It carries one Exchange at a time. The event loop owns the connection.
class Exchange::Connection : public Pollable {
 public:
  Connection(Client& client, int fd, std::string target, std::string peer)
      : client_(client),
        io_(fd),
        target_(std::move(target)),
        peer_(std::move(peer)),
        deadline_(client.loop_) {
    client_.all_.push_back(this);
  }
  ~Connection() override = default;

  // Assigns a request to this new connection. The socket's first event starts the work.
  void Assign(Exchange& user) {
    user_ = &user;
    user.connection_ = this;
  }
  // Assigns a request to this connection, and sends the request.
  void Serve(Exchange& user);
  // Closes the connection without notifying the ResponseSink of the current request.
  void Close();
  // Like Close(), but a reusable connection finishes its TLS handshake and serves a later request.
  // A server that is short of processor time would otherwise begin handshakes and never finish one.
  // Such a connection counts towards ClientOptions::idle_max.
  void Abandon();
  bool is_open() const { return phase_ == Phase::kOpen; }
  bool kept() const { return user_ == nullptr && phase_ == Phase::kOpen; }
  MonoTime idle_since() const { return idle_since_; }

  void Send(const Buffer& bytes) {
    drained_ = false;
    out_.Add(bytes);
    WantFlush();
  }
  size_t unsent_bytes() const { return out_.size(); }

  // ---- Pollable
  int fd() const override { return io_.fd(); }
  void OnReadable() override {
    readable_ = true;
    Advance();
  }
  void OnWritable() override {
    Advance();
    if (phase_ == Phase::kOpen && !out_.empty()) {
      WantFlush();
    }
  }
  void OnHangup() override { hung_up_ = true; }
  void OnFlush() override;
  bool in_handshake() const override {
    return handshake_under_way() || (phase_ == Phase::kConnecting && user_->url_.tls);
  }
  bool handshake_under_way() const override { return phase_ == Phase::kHandshake; }
  void OnTick(MonoTime now) override {
    if (kept() && now - idle_since_ > std::max<std::chrono::nanoseconds>(
                                          client_.options_.idle_timeout, kIdleTimeoutForGet)) {
      Close();
    } else if (phase_ == Phase::kOpen && io_.ssl() != nullptr) {
      if (const std::string reason = RecheckTls(io_.ssl(), now); !reason.empty()) {
        Lose(Ended::Kind::kLost, reason);
      }
    }
  }

 private:
  enum class Phase : uint8_t { kConnecting, kHandshake, kOpen, kClosed };
  void WantFlush() {
    if (!dirty_ && phase_ == Phase::kOpen) {
      dirty_ = true;
      client_.loop_.MarkDirty(this);
    }
  }
  void Advance();
  void Connected();
  bool Handshake();
  void Opened();
  void Read();
  void Feed(std::string_view input);
  void Complete();
  // Keeps this connection for a later request, or closes it if there are enough idle ones.
  void Keep();
  // Closes this connection because the TLS handshake has failed. The request then tries the
  // server's other IP addresses.
  void Fail(int error, std::string reason);
  // Closes this established connection after an error. Retries the current request if a retry is
  // safe. Otherwise ends the request with `kind` and `reason`.
  void Lose(Ended::Kind kind, const std::string& reason);

  Client& client_;
  SocketIo io_;
  const std::string target_;
  const std::string peer_;  // The server's address, for error messages.
  Exchange* user_ = nullptr;
  Phase phase_ = Phase::kConnecting;
  Http1Parser parser_;
  bool http2_ = false;  // If true, the bytes bypass `parser_`.
  OutQueue out_;
  LoopTimer deadline_;
  MonoTime idle_since_{};
  bool dirty_ = false;
  bool readable_ = false;
  bool hung_up_ = false;
  bool reused_ = false;            // True if an earlier request has used this connection.
  bool response_started_ = false;  // True once any byte of the current response has arrived.
  bool drained_ = true;
};

void Exchange::Connection::Close() {
  if (phase_ == Phase::kClosed) {
    return;
  }
  if (io_.ssl() != nullptr && phase_ == Phase::kOpen) {
    SSL_shutdown(io_.ssl());
  }
  phase_ = Phase::kClosed;
  deadline_.Cancel();
  if (user_ != nullptr) {
    user_->connection_ = nullptr;
    user_ = nullptr;
  }
  std::erase(client_.all_, this);
  if (const auto idle = client_.idle_.find(target_); idle != client_.idle_.end()) {
    std::erase(idle->second, this);
    if (idle->second.empty()) {
      client_.idle_.erase(idle);
    }
  }
  client_.loop_.Remove(this);
}

void Exchange::Connection::Abandon() {
  const auto is_spare = [this](const Connection* other) {
    return other->user_ == nullptr && other->target_ == target_;
  };
  if (phase_ != Phase::kHandshake || !user_->request_.reuse ||
      std::cmp_greater_equal(std::ranges::count_if(client_.all_, is_spare),
                             client_.options_.idle_max)) {
    return Close();
  }
  std::exchange(user_, nullptr)->connection_ = nullptr;
}

void Exchange::Connection::Keep() {
  std::vector<Connection*>& idle = client_.idle_[target_];
  if (idle.size() >= client_.options_.idle_max) {
    return Close();
  }
  if (user_ != nullptr) {
    std::exchange(user_, nullptr)->connection_ = nullptr;
  }
  idle_since_ = client_.loop_.now();
  idle.push_back(this);
}

void Exchange::Connection::Fail(int error, std::string reason) {
  Exchange* const user = user_;
  Close();
  if (user != nullptr) {
    user->HandshakeFailed(error, fmt::format("dial {}: {}", peer_, reason));
  }
}

void Exchange::Connection::Lose(Ended::Kind kind, const std::string& reason) {
  Exchange* const user = user_;
  // Retry a GET request if a reused connection broke before any response arrived. The server may
  // simply have closed the idle connection at that moment. Other HTTP methods may not be safe to
  // repeat.
  const bool again = reused_ && !response_started_ && kind == Ended::Kind::kLost &&
                     user != nullptr && user->request_.method == "GET";
  if (user != nullptr && !reused_ && (!response_started_ || kind == Ended::Kind::kBadResponse)) {
    client_.backoff_.Failed(target_, reason, client_.loop_.clock().Now());
  }
  Close();
  if (again) {
    user->request_.reuse = false;
    user->Begin();
  } else if (user != nullptr) {
    user->End(kind, fmt::format("{}: {}", peer_, reason));
  }
}

void Exchange::Connection::Advance() {
  if (phase_ == Phase::kConnecting) {
    Connected();
  }
  if (phase_ == Phase::kHandshake && Handshake()) {
    // Try a read now, because OpenSSL may have buffered response data during the handshake, and
    // epoll does not report that data.
    readable_ = true;
    Opened();
  }
  if (phase_ == Phase::kOpen && readable_) {
    Read();
  }
}

void Exchange::Connection::Connected() {
  if (!user_->url_.tls) {
    return Opened();
  }
  if (client_.options_.tls == nullptr) {
    return Fail(EPROTO, "tls: not configured");
  }
  const StatusOr<SSL*> ssl = client_.options_.tls->NewClient(user_->url_.server_name());
  if (!ssl.ok()) {
    return Fail(EPROTO, std::string(Message(ssl.status())));
  }
  SSL_set_connect_state(*ssl);
  io_.StartTls(*ssl);
  static constexpr std::array<unsigned char, 3> kOnlyHttp2 = {2, 'h', '2'};
  if (user_->request_.http2 &&
      SSL_set_alpn_protos(*ssl, kOnlyHttp2.data(), kOnlyHttp2.size()) != 0) {
    return Fail(ENOMEM, "tls: cannot offer HTTP/2");
  }
  phase_ = Phase::kHandshake;
  deadline_.Set(client_.options_.handshake_timeout,
                [this] { Fail(ETIMEDOUT, "tls: handshake timeout"); });
}

bool Exchange::Connection::Handshake() {
  ERR_clear_error();
  errno = 0;
  const int n = SSL_do_handshake(io_.ssl());
  if (n == 1) {
    return true;
  }
  const int saved = errno;
  const int error = SSL_get_error(io_.ssl(), n);
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
    return false;
  }
  const std::string failure = TlsFailure(io_.ssl());
  Fail(EPROTO, !failure.empty() ? failure : "tls: " + (saved != 0 ? ErrorText(saved) : "EOF"));
  return false;
}

void Exchange::Connection::Opened() {
  phase_ = Phase::kOpen;
  deadline_.Cancel();
  if (user_ == nullptr) {
    return Keep();
  }
  user_->OnStepFinished();
  Serve(*user_);
}

void Exchange::Connection::Serve(Exchange& user) {
  reused_ = user_ != &user;
  user_ = &user;
  user.connection_ = this;
  response_started_ = false;
  drained_ = false;
  const ClientRequest& request = user.request_;
  if (request.http2) {
    http2_ = true;
    for (const Buffer& part : request.body) {
      out_.Add(part);
    }
    user.request_.body.clear();
    return WantFlush();
  }
  std::string head = fmt::format("{} {} HTTP/1.1\r\n", request.method, request.path);
  // Add a Host header unless the caller has supplied one. The S3 client supplies its own, because
  // Host is part of the S3 request signature.
  if (std::none_of(request.headers.begin(), request.headers.end(),
                   [](const auto& field) { return field.first == "host"; })) {
    head += fmt::format("Host: {}\r\n", user.url_.authority());
  }
  for (const auto& [name, value] : request.headers) {
    fmt::format_to(std::back_inserter(head), "{}: {}\r\n", name, value);
  }
  const uint64_t length = std::max<uint64_t>(request.body_bytes, request.body.size());
  if (length > 0 || request.method == "POST") {
    fmt::format_to(std::back_inserter(head), "Content-Length: {}\r\n", length);
  }
  if (!request.reuse) {
    head += "Connection: close\r\n";
  }
  head += "\r\n";
  out_.Copy(head);
  for (const Buffer& part : request.body) {
    out_.Add(part);
  }
  // Free the request's own copy of the body, which is now queued for sending. A GET request keeps
  // its copy, because Lose() may retry the request.
  if (request.method != "GET") {
    user.request_.body.clear();
  }
  parser_.StartResponse(request.method);
  WantFlush();
}

void Exchange::Connection::OnFlush() {
  dirty_ = false;
  if (phase_ != Phase::kOpen) {
    return;
  }
  switch (io_.Write(out_)) {
    case IoResult::kClosed:
      // The server may have responded and closed before reading the whole request. Read that
      // response before reporting the write error.
      Read();
      if (phase_ == Phase::kOpen) {
        Lose(Ended::Kind::kLost, "write: " + ErrorText(io_.error()));
      }
      return;
    case IoResult::kAgain:
      break;
    case IoResult::kOk:
      if (!std::exchange(drained_, true) && user_ != nullptr) {
        user_->sink_.OnDrained();
      }
      break;
  }
  if (phase_ == Phase::kOpen && readable_) {
    Read();
  }
}

void Exchange::Connection::Read() {
  static thread_local std::vector<char> buffer(kReadChunk);
  for (size_t total = 0; phase_ == Phase::kOpen;) {
    if (total >= kResponseBytesPerWakeup) {
      return WantFlush();  // Yield to other connections. OnFlush() resumes reading.
    }
    size_t got = 0;
    switch (io_.Receive(buffer.data(), buffer.size(), &got)) {
      case IoResult::kAgain:
        readable_ = false;
        return;
      case IoResult::kClosed:
        if (user_ != nullptr && !http2_ && parser_.EndsAtClose() && io_.error() == 0) {
          return Complete();
        }
        if (io_.ssl() != nullptr && io_.error() == EPROTO) {
          // Report the TLS error as the reason. In TLS 1.3, the client learns that the server has
          // rejected its certificate only here, on the first read after the handshake.
          return Lose(Ended::Kind::kLost, TlsFailure(io_.ssl()));
        }
        return Lose(Ended::Kind::kLost,
                    io_.error() == 0 ? "EOF" : "read: " + ErrorText(io_.error()));
      case IoResult::kOk:
        break;
    }
    total += got;
    Feed({buffer.data(), got});
    if (io_.ssl() == nullptr && got < buffer.size() && !hung_up_) {
      // The read returned less than was requested, so the socket is empty. Wait for the next epoll
      // event.
      readable_ = false;
      return;
    }
  }
}

void Exchange::Connection::Feed(std::string_view input) {
  response_started_ = true;
  if (http2_) {
    return user_->sink_.OnBody(input);
  }
  // Check in every iteration that the connection is still open. A ResponseSink callback may cancel
  // the request, and canceling closes this connection.
  while (phase_ == Phase::kOpen) {
    if (user_ == nullptr) {
      // No request is in progress, so any data from the server is a protocol error.
      return input.empty() ? void() : Close();
    }
    switch (parser_.Next(&input)) {
      case Http1Parser::Event::kNeedMore:
        return;
      case Http1Parser::Event::kHead:
        if (!reused_) {
          client_.backoff_.Reset(target_);
        }
        user_->sink_.OnHead(parser_.status(), parser_.headers());
        break;
      case Http1Parser::Event::kBody:
        user_->sink_.OnBody(parser_.body());
        break;
      case Http1Parser::Event::kEnd:
        Complete();
        break;
      case Http1Parser::Event::kBad:
        return Lose(Ended::Kind::kBadResponse, "malformed HTTP response");
    }
  }
}

void Exchange::Connection::Complete() {
  Exchange* const user = user_;
  if (user->request_.reuse && user->request_.body_bytes == 0 && parser_.keep_alive() &&
      out_.empty()) {
    Keep();
  } else {
    Close();
  }
  user->End(Ended::Kind::kComplete, {});
}

// ---- Exchange

Exchange::Exchange(Client& client, Url url, ClientRequest request, ResponseSink& sink)
    : client_(client),
      url_(std::move(url)),
      request_(std::move(request)),
      sink_(sink),
      deadline_(client.loop_),
      begin_(client.loop_) {
  StartTimeout();
  begin_.Set({}, [this] { Begin(); });
}

Exchange::~Exchange() {
  client_.resolver_.Cancel(lookup_);
  if (connection_ != nullptr) {
    connection_->Abandon();
  }
}

void Exchange::Write(const Buffer& bytes) {
  // Until the connection is open, a failed handshake may replace it with one to another address.
  if (connection_ == nullptr || (request_.http2 && !connection_->is_open())) {
    request_.body.Append(bytes);
  } else {
    connection_->Send(bytes);
  }
}

size_t Exchange::unsent_bytes() const {
  return request_.body.size() + (connection_ != nullptr ? connection_->unsent_bytes() : 0);
}

void Exchange::StartTimeout() {
  if (request_.timeout != std::chrono::nanoseconds::max()) {
    deadline_.Set(request_.timeout, [this] { End(Ended::Kind::kTimeout, "timeout"); });
  }
}

void Exchange::OnStepFinished() {
  if (client_.options_.timeout_per_step) {
    StartTimeout();
  }
}

void Exchange::Begin() {
  if (request_.reuse) {
    if (const auto idle = client_.idle_.find(url_.target()); idle != client_.idle_.end()) {
      Connection* const kept = idle->second.back();
      idle->second.pop_back();
      if (idle->second.empty()) {
        client_.idle_.erase(idle);
      }
      if (request_.method == "GET" ||
          client_.loop_.clock().Now() - kept->idle_since() <= client_.options_.idle_timeout) {
        return kept->Serve(*this);
      }
      kept->Close();
      return Begin();
    }
  }
  if (auto failure = client_.backoff_.Paused(url_.target(), client_.loop_.clock().Now())) {
    return End(Ended::Kind::kNotReached, *std::move(failure));
  }
  if (url_.unix_socket) {
    const StatusOr<SocketAddress> address = UnixAddress(url_.host);
    if (!address.ok()) {
      return End(Ended::Kind::kNotReached, std::string(Message(address.status())));
    }
    addresses_ = {*address};
    return Connect();
  }
  lookup_ =
      client_.resolver_.Resolve(url_.host, [this](StatusOr<std::vector<SocketAddress>> found) {
        if (!found.ok()) {
          return End(Ended::Kind::kNotReached, std::string(Message(found.status())));
        }
        addresses_ = *std::move(found);
        for (SocketAddress& address : addresses_) {
          address.set_port(url_.port);
        }
        Connect();
      });
}

void Exchange::Connect() {
  dial_.emplace(client_.loop_, addresses_,
                DialOptions{client_.options_.dial_timeout, client_.options_.source_ip,
                            client_.options_.redial_interval},
                [this](const DialResult& result) { OnDialed(result); });
}

void Exchange::OnDialed(const DialResult& result) {
  const std::string address = result.address.text();
  const std::string peer = url_.unix_socket ? "unix " + url_.host : "tcp " + address;
  const int fd = result.fd;
  if (fd < 0 && !handshake_failure_.empty()) {
    return End(Ended::Kind::kNotReached, handshake_failure_);
  }
  if (fd < 0) {
    return End(result.refused() ? Ended::Kind::kRefused : Ended::Kind::kNotReached,
               fmt::format("dial {}: {}", peer,
                           result.error == ETIMEDOUT ? "i/o timeout"
                                                     : "connect: " + ErrorText(result.error)));
  }
  OnStepFinished();
  std::erase_if(addresses_, [&](const SocketAddress& each) { return each.text() == address; });
  if (!url_.unix_socket) {
    SetOption(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    SetOption(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    SetOption(fd, IPPROTO_TCP, TCP_KEEPIDLE, 1);
    SetOption(fd, IPPROTO_TCP, TCP_KEEPINTVL, 1);
    SetOption(fd, IPPROTO_TCP, TCP_KEEPCNT, 5);
    if (const auto limit =
            std::chrono::ceil<std::chrono::milliseconds>(client_.options_.unacked_timeout);
        limit.count() > 0) {
      SetOption(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, static_cast<int>(limit.count()));
    }
  }
  auto connection = std::make_unique<Connection>(client_, fd, url_.target(), peer);
  Connection* const raw = connection.get();
  raw->Assign(*this);
  if (!client_.loop_.Add(std::move(connection))) {
    // Loop::Add() destroys the connection when it fails, so remove the dangling pointers to it.
    connection_ = nullptr;
    std::erase(client_.all_, raw);
    End(Ended::Kind::kNotReached, fmt::format("dial {}: cannot watch the socket", peer));
  }
}

void Exchange::HandshakeFailed(int error, std::string reason) {
  if (error == EPROTO) {
    client_.backoff_.Failed(url_.target(), reason, client_.loop_.clock().Now());
  }
  if (addresses_.empty()) {
    return End(Ended::Kind::kNotReached, std::move(reason));
  }
  handshake_failure_ = std::move(reason);
  Connect();
}

void Exchange::End(Ended::Kind kind, std::string reason) {
  client_.resolver_.Cancel(lookup_);
  deadline_.Cancel();
  begin_.Cancel();
  dial_.reset();
  if (connection_ != nullptr) {
    connection_->Abandon();
  }
  sink_.OnEnd({kind, std::move(reason)});
}

// ---- Client

Client::Client(Loop& loop, ClientOptions options)
    : loop_(loop), options_(std::move(options)), resolver_(loop) {}

Client::~Client() {
  while (!all_.empty()) {
    all_.back()->Close();
  }
}

std::unique_ptr<Exchange> Client::Start(Url url, ClientRequest request, ResponseSink& sink) {
  return std::unique_ptr<Exchange>(new Exchange(*this, std::move(url), std::move(request), sink));
}

}  // namespace mainstay::net
