#include "tests/bench/floor/link.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <cstring>

#include "base/x509/issue.h"

namespace mainstay::bench {
namespace {

size_t PayloadBytes(Kind kind) {
  if (kind == Kind::kEvent) {
    return 2 * kWriteBytes;  // Kubernetes watches with prev_kv.
  }
  return kind == Kind::kRequest || kind == Kind::kAppend ? kWriteBytes : 0;
}

// Returns a context for both ends. They do not verify each other, because that would change only
// the handshake, which is not measured.
SSL_CTX* NewContext() {
  const StatusOr<x509::KeyPair> pair = x509::Issue({.subject = {{"CN", "floor"}}}, {}, nullptr);
  SSL_CTX* const context = SSL_CTX_new(TLS_method());
  Require(pair.ok() && context != nullptr &&
              SSL_CTX_use_certificate(context, pair->chain[0].get()) == 1 &&
              SSL_CTX_use_PrivateKey(context, pair->key.get()) == 1 &&
              SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256") == 1,
          "set up TLS");
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_read_ahead(context, 1);
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  return context;
}

// Returns whether a TLS call succeeded, or false if it has to be repeated when the socket is ready.
bool Succeeded(SSL* ssl, int result) {
  const int error = SSL_get_error(ssl, result);
  Require(result > 0 || error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE, "TLS");
  return result > 0;
}

}  // namespace

void Require(bool ok, const std::string& what) {
  if (!ok) {
    std::perror(("floor: " + what).c_str());
    ERR_print_errors_fp(stderr);
    _exit(1);
  }
}

Link::Link(SSL_CTX* context, int fd) : ssl_(SSL_new(context), SSL_free) {
  const int on = 1;
  Require(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0 &&
              fcntl(fd, F_SETFL, O_NONBLOCK) == 0 && SSL_set_fd(ssl_.get(), fd) == 1,
          "set up a socket");
}

std::pair<Link, Link> Link::Connect() {
  static SSL_CTX* const context = NewContext();
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  auto* const generic = reinterpret_cast<sockaddr*>(&address);
  socklen_t length = sizeof address;
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  const int dialer = socket(AF_INET, SOCK_STREAM, 0);
  Require(bind(listener, generic, length) == 0 && listen(listener, 1) == 0 &&
              getsockname(listener, generic, &length) == 0 && connect(dialer, generic, length) == 0,
          "connect");
  std::pair ends{Link(context, dialer), Link(context, accept(listener, nullptr, nullptr))};
  close(listener);
  SSL* const client = ends.first.ssl_.get();
  SSL* const server = ends.second.ssl_.get();
  for (bool done = false; !done;) {
    const bool connected = Succeeded(client, SSL_connect(client));
    done = Succeeded(server, SSL_accept(server)) && connected;
  }
  return ends;
}

int Link::fd() const {
  return SSL_get_fd(ssl_.get());
}

void Link::Send(Kind kind, Message message) {
  message.kind = kind;
  out_.append(reinterpret_cast<const char*>(&message), sizeof message);
  out_.append(PayloadBytes(kind), 'x');
}

void Link::Flush() {
  size_t written = 0;
  while (!out_.empty() &&
         Succeeded(ssl_.get(), SSL_write_ex(ssl_.get(), out_.data(), out_.size(), &written))) {
    out_.erase(0, written);
  }
}

void Link::Receive(const std::function<void(const Message&)>& handle) {
  std::array<char, 16 << 10> record;
  size_t size = 0;
  // Stop when OpenSSL's buffer is empty, which saves the system call that would find no more data.
  for (bool more = true;
       more && Succeeded(ssl_.get(), SSL_read_ex(ssl_.get(), record.data(), record.size(), &size));
       more = SSL_has_pending(ssl_.get()) == 1) {
    in_.append(record.data(), size);
  }
  size_t used = 0;
  for (Message message; in_.size() - used >= sizeof message;) {
    std::memcpy(&message, &in_[used], sizeof message);
    const size_t end = used + sizeof message + PayloadBytes(message.kind);
    if (end > in_.size()) {
      break;
    }
    used = end;
    handle(message);
  }
  in_.erase(0, used);
}

Loop::Loop(std::vector<Link*> links, std::chrono::nanoseconds period)
    : links_(std::move(links)),
      epoll_(epoll_create1(0)),
      timer_(timerfd_create(CLOCK_MONOTONIC, 0)) {
  const timespec interval{period.count() / 1'000'000'000, period.count() % 1'000'000'000};
  const itimerspec setting{interval, interval};
  Require(timerfd_settime(timer_, 0, &setting, nullptr) == 0, "set the timer");
  for (size_t i = 0; i <= links_.size(); ++i) {
    epoll_event event{EPOLLIN, {.u64 = i}};
    const int fd = i < links_.size() ? links_[i]->fd() : timer_;
    Require(epoll_ctl(epoll_, EPOLL_CTL_ADD, fd, &event) == 0, "epoll_ctl");
  }
}

uint64_t Loop::Turn(const std::function<void(size_t, const Message&)>& handle) {
  for (Link* link : links_) {
    link->Flush();
  }
  std::array<epoll_event, 8> events;
  const int count = epoll_wait(epoll_, events.data(), events.size(), -1);
  Require(count >= 0 || errno == EINTR, "epoll_wait");
  uint64_t periods = 0;
  for (int i = 0; i < count; ++i) {
    const size_t position = events[static_cast<size_t>(i)].data.u64;
    if (position == links_.size()) {
      Require(read(timer_, &periods, sizeof periods) > 0, "read the timer");
    } else {
      links_[position]->Receive([&](const Message& message) { handle(position, message); });
    }
  }
  return periods;
}

}  // namespace mainstay::bench
