// Implements `gateway start`, a TCP proxy. It connects each client to a member, chosen round-robin,
// and copies bytes in both directions. TLS passes through without being decrypted. A connection
// buffers at most one chunk in each direction.
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/log.h"
#include "base/common/text.h"
#include "base/common/url.h"
#include "cmd/proxy/commands.h"
#include "net/http/url.h"
#include "net/io/dial.h"
#include "net/io/resolver.h"
#include "net/io/socket_io.h"

namespace mainstay::proxy {
namespace {

constexpr std::chrono::seconds kGatewayDialTimeout{2};
// A socket copies at most this many chunks, or accepts at most this many connections, before it
// lets the event loop serve other sockets.
constexpr int kStepsPerWakeup = 16;

struct GatewayState {
  struct Remote {
    net::Url url;
    MonoTime inactive_until{};
  };
  net::Loop loop{"gateway", SystemClock()};
  net::Resolver resolver{loop};
  std::vector<Remote> remotes;
  std::chrono::nanoseconds retry_delay{};
  size_t next_remote = 0;
  size_t tunnels_left = 0;
};

// A socket that calls its `on_event` callback whenever it is readable or writable, or the event
// loop asks it to flush. The event loop owns the socket.
class GatewaySocket : public net::Pollable {
 public:
  // Adds a socket to `loop` and takes ownership of `fd`. Returns null if epoll rejects it.
  static GatewaySocket* Add(net::Loop& loop, int fd, std::function<void()> on_event) {
    net::SetOption(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    net::SetOption(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    net::SetOption(fd, IPPROTO_TCP, TCP_KEEPIDLE, 15);
    net::SetOption(fd, IPPROTO_TCP, TCP_KEEPINTVL, 15);
    auto socket = std::make_unique<GatewaySocket>(fd, std::move(on_event));
    GatewaySocket* const added = socket.get();
    return loop.Add(std::move(socket)) ? added : nullptr;
  }
  GatewaySocket(int fd, std::function<void()> on_event) : io_(fd), on_event_(std::move(on_event)) {}
  int fd() const override { return io_.fd(); }
  void OnReadable() override { on_event_(); }
  void OnWritable() override { on_event_(); }
  void OnFlush() override { on_event_(); }

  // Copies the available bytes from `source` to this socket. Returns false if either connection has
  // ended.
  bool CopyFrom(GatewaySocket& source, net::Loop& loop) {
    static thread_local std::vector<char> chunk(net::kReadChunk);
    for (int i = 0; i < kStepsPerWakeup; ++i) {
      size_t got = 0;
      net::IoResult result = io_.Write(out_);
      if (result == net::IoResult::kOk) {
        result = source.io_.Receive(chunk.data(), chunk.size(), &got);
      }
      if (result != net::IoResult::kOk) {
        return result == net::IoResult::kAgain;
      }
      out_.Add(Buffer::Copy({chunk.data(), got}));
    }
    if (!resume_) {
      resume_ = std::make_unique<net::LoopTimer>(loop);
    }
    resume_->Set(std::chrono::nanoseconds(1), [this, &loop] { loop.MarkDirty(this); });
    return true;
  }

 private:
  net::SocketIo io_;
  net::OutQueue out_;
  const std::function<void()> on_event_;
  std::unique_ptr<net::LoopTimer> resume_;
};

// Connects one client to a member. The Tunnel is owned by the callback of the client's socket, so
// it is destroyed together with that socket.
class Tunnel {
 public:
  explicit Tunnel(GatewayState& gateway) : gateway_(gateway) { --gateway_.tunnels_left; }
  ~Tunnel() { ++gateway_.tunnels_left; }

  static void Open(GatewayState& gateway, int fd) {
    const auto tunnel = std::make_shared<Tunnel>(gateway);
    tunnel->client_ = GatewaySocket::Add(gateway.loop, fd, [tunnel] { tunnel->Copy(); });
    if (tunnel->client_ != nullptr) {
      tunnel->DialNextRemote();
    }
  }

 private:
  // Returns the next member to connect this client to, or null if all members have been tried.
  // Members that failed recently are tried last. They are not skipped, because they may have
  // recovered in the meantime.
  GatewayState::Remote* PickRemote() {
    for (const bool any : {false, true}) {
      for (size_t i = 0; i < gateway_.remotes.size(); ++i) {
        GatewayState::Remote& remote =
            gateway_.remotes[gateway_.next_remote++ % gateway_.remotes.size()];
        if ((any || remote.inactive_until <= gateway_.loop.now()) &&
            tried_.insert(&remote).second) {
          return &remote;
        }
      }
    }
    return nullptr;
  }

  void DialNextRemote() {
    remote_ = PickRemote();
    if (remote_ == nullptr) {
      return Close();
    }
    gateway_.resolver.Resolve(
        remote_->url.host, [this](StatusOr<std::vector<SocketAddress>> found) {
          if (!found.ok()) {
            return OnRemoteFailed(found.status());
          }
          for (SocketAddress& address : *found) {
            address.set_port(remote_->url.port);
          }
          dial_.emplace(gateway_.loop, *std::move(found), net::DialOptions{kGatewayDialTimeout},
                        [this](const net::DialResult& result) { OnDialed(result); });
        });
  }

  void OnRemoteFailed(const Status& error) {
    if (remote_->inactive_until <= gateway_.loop.now()) {
      remote_->inactive_until = gateway_.loop.now() + gateway_.retry_delay;
      MS_LOG(kWarn, "deactivated endpoint")
          .Str("address", remote_->url.authority())
          .Duration("interval", gateway_.retry_delay)
          .Error(Message(error));
    }
    DialNextRemote();
  }

  void OnDialed(const net::DialResult& result) {
    if (result.fd >= 0) {
      member_ = GatewaySocket::Add(gateway_.loop, result.fd, [this] { Copy(); });
    }
    if (member_ == nullptr) {
      return OnRemoteFailed(ErrnoStatus("connect", result.error != 0 ? result.error : ENOMEM));
    }
    if (std::exchange(remote_->inactive_until, {}) != MonoTime{}) {
      MS_LOG(kInfo, "activated").Str("address", remote_->url.authority());
    }
    Copy();
  }

  void Copy() {
    if (member_ != nullptr && !(client_->CopyFrom(*member_, gateway_.loop) &&
                                member_->CopyFrom(*client_, gateway_.loop))) {
      Close();
    }
  }

  void Close() {
    gateway_.loop.Remove(member_);
    gateway_.loop.Remove(client_);
  }

  GatewayState& gateway_;
  GatewaySocket* client_ = nullptr;
  GatewaySocket* member_ = nullptr;
  GatewayState::Remote* remote_ = nullptr;
  std::set<GatewayState::Remote*> tried_;
  std::optional<net::Dial> dial_;
};

// Accepts pending client connections. While the gateway is at its connection limit, new connections
// wait in the kernel's listen backlog.
void AcceptClients(GatewayState& gateway, int listener, net::LoopTimer& again) {
  int accepted = 0;
  for (; accepted < kStepsPerWakeup && gateway.tunnels_left > 0; ++accepted) {
    const int fd = ::accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0 && errno == EAGAIN) {
      return;
    }
    if (fd < 0) {
      const Status status = ErrnoStatus("accept", errno);
      MS_LOG(kWarn, "failed to accept a connection").Error(Message(status));
      break;
    }
    Tunnel::Open(gateway, fd);
  }
  again.Set(std::chrono::milliseconds(accepted > 0 ? 1 : 100),
            [&gateway, listener, &again] { AcceptClients(gateway, listener, again); });
}

// Parses "host:port" with an optional scheme. An empty host, as in ":2379", is replaced by
// `default_host`.
StatusOr<net::Url> ParseTcpAddress(std::string text, std::string_view default_host) {
  const size_t host_at = text.size() - SplitUrlOrAddress(text).location.size();
  if (text.compare(host_at, 1, ":") == 0) {
    text.insert(host_at, default_host);
  }
  StatusOr<net::Url> url = net::ParseUrl(host_at == 0 ? "http://" + text : text);
  if (!url.ok() || url->unix_socket || SplitUrlOrAddress(text).port != std::to_string(url->port)) {
    return InvalidArgument(fmt::format("error parsing endpoint \"{}\"", text));
  }
  return url;
}

// Resolves the host of `url` synchronously. Returns an empty list on failure. IPv4 addresses come
// first, so that the gateway listens on IPv4 if possible, as etcd's gateway does.
std::vector<SocketAddress> LookUpNow(const net::Url& url) {
  auto out = LookUpHost(url.host, std::to_string(url.port)).value_or(std::vector<SocketAddress>());
  std::partition(out.begin(), out.end(),
                 [](const SocketAddress& each) { return each.storage.ss_family == AF_INET; });
  return out;
}

}  // namespace

Status RunTcpGateway(const ProxySetup& setup) {
  const std::string& listen = setup.flags.String("listen-addr");
  const StatusOr<net::Url> listen_url = ParseTcpAddress(listen, "0.0.0.0");
  if (!listen_url.ok()) {
    return InvalidArgument("failed to validate listen address: " + listen);
  }
  std::vector<SocketAddress> own = LookUpNow(*listen_url);
  if (own.empty()) {
    return InvalidArgument("failed to resolve listen host: " + listen_url->host);
  }
  GatewayState gateway;
  gateway.tunnels_left = setup.descriptors_max / 2;
  gateway.retry_delay = setup.flags.Duration("retry-delay");
  if (gateway.retry_delay.count() <= 0) {
    // etcd's gateway also uses five minutes if --retry-delay is not set to a positive value.
    gateway.retry_delay = std::chrono::minutes(5);
  }
  for (const std::string& endpoint : setup.endpoints) {
    MS_ASSIGN_OR_RETURN(gateway.remotes.emplace_back().url, ParseTcpAddress(endpoint, "localhost"));
    for (const SocketAddress& address : LookUpNow(gateway.remotes.back().url)) {
      if (address.text() == own[0].text()) {
        return InvalidArgument(fmt::format(
            "SRV or endpoint ({}->{}) should not resolve to the gateway listen addr ({})", endpoint,
            address.text(), listen));
      }
    }
  }
  const int fd = OpenListeningSocket(own[0]);
  if (fd < 0) {
    return ErrnoStatus("socket", errno);
  }
  net::SetOption(fd, SOL_SOCKET, SO_REUSEADDR, 1);
  if (::bind(fd, own[0].get(), own[0].length) != 0 || ::listen(fd, SOMAXCONN) != 0) {
    return ErrnoStatus("listen tcp " + listen, errno);
  }
  MS_RETURN_IF_ERROR(gateway.loop.Start());
  net::LoopTimer again(gateway.loop);
  gateway.loop.Post([&] {
    const auto* const listener =
        GatewaySocket::Add(gateway.loop, fd, [&] { AcceptClients(gateway, fd, again); });
    MS_CHECK(listener != nullptr);
  });
  MS_LOG(kInfo, "ready to proxy client requests").Str("endpoints", Join(setup.endpoints, ","));
  setup.serve();
  return absl::OkStatus();
}

}  // namespace mainstay::proxy
