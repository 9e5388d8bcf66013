// Tests net::Client over real sockets, against a net::Server and against endpoints that refuse or
// never respond. Each request must return a response or a precise failure reason.
#include "net/client/client.h"

#include <gtest/gtest.h>

#include <thread>

#include "tests/integration/net/fixture.h"

namespace mainstay::net {
namespace {

using std::chrono::hours;
using std::chrono::milliseconds;
using std::chrono::minutes;

// Records one HTTP exchange. The event loop thread fills it in while the test thread waits.
class Record : public ResponseSink {
 public:
  void OnHead(int status, const Headers&) override { status_ = status; }
  void OnBody(std::string_view bytes) override { body_ += bytes; }
  void OnDrained() override {
    if (more_ > 0) {
      --more_;
      exchange->Write(Buffer::Copy(std::string(100000, 'x')));
    }
  }
  void OnEnd(const Ended& ended) override {
    MutexLock lock(mu_);
    ended_ = ended;
    changed_.notify_all();
  }
  // Waits for the exchange to end. Returns the status and the body, such as "200 body", or the kind
  // of failure.
  std::string Wait() {
    MutexLock lock(mu_);
    const auto deadline = std::chrono::steady_clock::now() + seconds(20);
    while (!ended_.has_value()) {
      if (changed_.wait_until(mu_, deadline) == std::cv_status::timeout && !ended_.has_value()) {
        return "nothing";
      }
    }
    return ended_->ok() ? std::to_string(status_) + " " + body_
                        : "ended " + std::to_string(static_cast<int>(ended_->kind));
  }
  std::unique_ptr<Exchange> exchange;
  int more_ = 0;

 private:
  int status_ = 0;
  std::string body_;
  Mutex mu_;
  CondVar changed_;
  std::optional<Ended> ended_ ABSL_GUARDED_BY(mu_);
};

std::string HowEnded(Ended::Kind kind) {
  return "ended " + std::to_string(static_cast<int>(kind));
}

// Returns a socket that is bound to a free loopback port but does not listen yet. Stores the
// socket's address in `url`.
int BindLoopback(std::string* url) {
  const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t length = sizeof address;
  EXPECT_EQ(::bind(fd, reinterpret_cast<sockaddr*>(&address), length), 0);
  ::getsockname(fd, reinterpret_cast<sockaddr*>(&address), &length);
  *url = "http://127.0.0.1:" + std::to_string(ntohs(address.sin_port));
  return fd;
}

class ClientTest : public NetTest {
 protected:
  ClientTest() {
    EXPECT_TRUE(loop_.Start().ok());
    OnLoop([this] {
      client_ = std::make_unique<Client>(
          loop_, ClientOptions{.tls = tls_.get(), .dial_timeout = seconds(5)});
    });
  }
  ~ClientTest() override {
    OnLoop([this] {
      records_.clear();
      client_ = nullptr;
    });
    loop_.Stop();
  }
  void OnLoop(const std::function<void()>& work) {
    Mutex mu;
    CondVar changed;
    bool done = false;
    loop_.Post([&] {
      work();
      MutexLock lock(mu);
      done = true;
      changed.notify_all();
    });
    MutexLock lock(mu);
    changed.wait(mu, [&] { return done; });
  }
  std::string RoundTrip(const std::string& url, ClientRequest request, int more = 0) {
    Record* record = nullptr;
    OnLoop([&] {
      records_.push_back(std::make_unique<Record>());
      record = records_.back().get();
      record->more_ = more;
      record->exchange = client_->Start(*ParseUrl(url), std::move(request), *record);
    });
    return record->Wait();
  }
  std::string url() const { return "http://127.0.0.1:" + std::to_string(port); }

  const std::unique_ptr<TlsDialer> tls_ = NewTlsDialer({}).value();
  ShiftClock client_clock_;
  Loop loop_{"client", client_clock_};
  std::unique_ptr<Client> client_;
  std::vector<std::unique_ptr<Record>> records_;
};

TEST_F(ClientTest, ReusesConnectionsWhenAllowed) {
  Serve({.loops = 1});
  for (int i = 0; i < 20; ++i) {
    ASSERT_EQ(RoundTrip(url(), {.path = "/a", .reuse = true}), "200 /a");
    ASSERT_EQ(server->connection_count(), 1u);
  }
  EXPECT_EQ(RoundTrip(url(), {.path = "/b"}), "200 /b");
  EXPECT_EQ(RoundTrip("http://localhost:" + std::to_string(port), {.path = "/c"}), "200 /c");
  // After the server closes the idle connection, the next request must open a new one.
  clock.Advance(std::chrono::minutes(6));
  ASSERT_TRUE(Eventually([&] { return server->connection_count() == 0; }));
  EXPECT_EQ(RoundTrip(url(), {.path = "/d", .reuse = true}), "200 /d");
}

TEST_F(ClientTest, OnlyAGetReusesAConnectionThatEtcdMayBeClosing) {
  std::string target;
  const int listener = BindLoopback(&target);
  ASSERT_EQ(::listen(listener, 10), 0);
  // Each response has the number of its connection.
  std::jthread peer([listener] {
    for (int number = 1, left = 3; left > 0; ++number) {
      const int fd = ::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
      const std::string response =
          "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n" + std::to_string(number);
      for (char request[512]; left > 0 && ::read(fd, request, sizeof request) > 0; --left) {
        EXPECT_EQ(::write(fd, response.data(), response.size()), std::ssize(response));
      }
      ::close(fd);
    }
    ::close(listener);
  });
  for (const std::string method : {"GET", "GET", "POST"}) {
    EXPECT_EQ(RoundTrip(target, {.method = method, .reuse = true}),
              method == "GET" ? "200 1" : "200 2");
    client_clock_.Advance(seconds(5));
  }
}

TEST_F(ClientTest, AFewReusableConnectionsContinueTheirHandshakesAfterTheirRequestsHaveEnded) {
  std::string target;
  const int listener = BindLoopback(&target);
  ASSERT_EQ(::listen(listener, 10), 0);
  target.replace(0, 4, "https");
  // The first request is not reusable, and the last one exceeds the limit.
  std::vector<int> accepted;
  for (size_t i = 0; i <= ClientOptions().idle_max + 1; ++i) {
    const bool reuse = i > 0, continues = reuse && i <= ClientOptions().idle_max;
    Record record;
    OnLoop([&] { record.exchange = client_->Start(*ParseUrl(target), {.reuse = reuse}, record); });
    const int fd = accepted.emplace_back(::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC));
    char hello[16384];
    EXPECT_GT(::read(fd, hello, sizeof hello), 0);
    OnLoop([&] { record.exchange = nullptr; });
    // The loop closes a socket at the end of an iteration, and this request takes several.
    EXPECT_EQ(RoundTrip("unix:///nonexistent", {}), HowEnded(Ended::Kind::kRefused));
    EXPECT_EQ(::recv(fd, hello, sizeof hello, MSG_DONTWAIT), continues ? -1 : 0) << i;
  }
  for (const int fd : accepted) {
    ::close(fd);
  }
  ::close(listener);
}

TEST_F(ClientTest, OutgoingHandshakesWaitInTheQueueForHandshakes) {
  // Each handshake takes a millisecond of the loop's time, which is more than one slice.
  struct SlowDialer : TlsDialer {
    SlowDialer(ShiftClock& its_clock, Loop& its_loop) : clock(its_clock), loop(its_loop) {}
    StatusOr<SSL*> NewClient(const std::string&) override {
      clock.Advance(milliseconds(1));
      most_waiting = std::max(most_waiting, loop.waiting_handshakes());
      return Unavailable("no handshake");
    }
    ShiftClock& clock;
    Loop& loop;
    size_t most_waiting = 0;
  } dialer(client_clock_, loop_);
  std::string target;
  const int listener = BindLoopback(&target);
  ASSERT_EQ(::listen(listener, 100), 0);
  target.replace(0, 4, "https");
  OnLoop([&] {
    client_ = std::make_unique<Client>(loop_, ClientOptions{.tls = &dialer});
    for (int i = 0; i < 50; ++i) {
      Record& record = *records_.emplace_back(std::make_unique<Record>());
      record.exchange = client_->Start(*ParseUrl(target), {}, record);
    }
  });
  for (const auto& record : records_) {
    EXPECT_EQ(record->Wait(), HowEnded(Ended::Kind::kNotReached));
  }
  EXPECT_GT(dialer.most_waiting, 0u);
  ::close(listener);
}

// Plays a server that closes an idle connection just as the client reuses it. It responds to the
// first request, closes the connection upon the second, and then responds to the retry. Each
// response repeats the request's one-byte body, or is "-" if the request had no body.
void CloseOnSecondRequest(int listener) {
  const auto accept = [listener] {
    const int fd = ::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
    const timeval timeout{20, 0};
    ::setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    return fd;
  };
  const auto read_request = [](int fd) {
    std::string head;
    for (char c = 0; !head.ends_with("\r\n\r\n") && ::read(fd, &c, 1) == 1;) {
      head += c;
    }
    char body = 0;
    return head.find("Content-Length: 1\r\n") != std::string::npos && ::read(fd, &body, 1) == 1
               ? std::string(1, body)
               : "-";
  };
  const auto echo = [&](int fd) {
    const std::string response = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n" + read_request(fd);
    EXPECT_EQ(::write(fd, response.data(), response.size()), std::ssize(response));
  };
  const int first = accept();
  echo(first);
  read_request(first);
  ::close(first);
  const int second = accept();
  echo(second);
  ::close(second);
}

// A retried GET must send its body again. Members depend on this, because GET /members/hashkv
// carries the revision in its body.
TEST_F(ClientTest, ARetriedGetKeepsItsBody) {
  std::string target;
  const int listener = BindLoopback(&target);
  ASSERT_EQ(::listen(listener, 10), 0);
  std::jthread peer(CloseOnSecondRequest, listener);
  for (const std::string body : {"a", "b"}) {
    ClientRequest request{.reuse = true};
    request.body.Append(Buffer::Copy(body));
    EXPECT_EQ(RoundTrip(target, std::move(request)), "200 " + body);
  }
  // Unblocks the peer thread's accept() if the client never retried.
  ::shutdown(listener, SHUT_RDWR);
  peer.join();
  ::close(listener);
}

TEST_F(ClientTest, StreamsLargeBodiesInBothDirections) {
  Serve({.loops = 1});
  EXPECT_EQ(RoundTrip(url(), {.method = "POST", .path = "/p", .body_bytes = 5000000}, 50),
            "200 /p");
  EXPECT_EQ(pages.body_bytes, 5000000u);
  const std::string big = RoundTrip(url(), {.path = "/big?3000000"});
  EXPECT_EQ(big.size(), 3000004u);
}

// A server whose distance makes each step of a request take `step` on the client's clock.
class DistantServerTest : public ClientTest, public TlsDialer, public Handler {
 protected:
  DistantServerTest() {
    EXPECT_TRUE(WriteSelfSigned(dir + "/cert", dir + "/key", {"127.0.0.1"}, 1).ok());
    context_ = NewTlsContext({.cert_file = dir + "/cert", .key_file = dir + "/key"}).value();
    dialer_ = NewTlsDialer({.ca_file = dir + "/cert"}).value();
    server = std::make_unique<Server>(ServerOptions{.loops = 1}, clock);
    EXPECT_TRUE(
        server->Listen({.address = "127.0.0.1:0", .tls = context_.get(), .http = this}).ok());
    EXPECT_TRUE(server->Start().ok());
    server->Accept();
  }
  ~DistantServerTest() override { server = nullptr; }

  // Sends a request with a timeout of an hour.
  std::string Get(bool timeout_per_step, std::chrono::minutes step) {
    const std::string target = "https://127.0.0.1:" + std::to_string(server->ports()[0]);
    step_ = step;
    Record* record = nullptr;
    OnLoop([&] {
      records_.clear();
      client_ =
          std::make_unique<Client>(loop_, ClientOptions{.tls = this,
                                                        .dial_timeout = hours(9),
                                                        .handshake_timeout = hours(9),
                                                        .timeout_per_step = timeout_per_step});
      record = records_.emplace_back(std::make_unique<Record>()).get();
      record->exchange = client_->Start(*ParseUrl(target), {.timeout = hours(1)}, *record);
      client_clock_.Advance(step);
    });
    return record->Wait();
  }

  StatusOr<SSL*> NewClient(const std::string& name) override {
    client_clock_.Advance(step_.load());
    return dialer_->NewClient(name);
  }
  std::unique_ptr<StreamSink> OnRequest(Stream& stream) override {
    client_clock_.Advance(step_.load());
    // The client's timers must run before the response arrives.
    OnLoop([] {});
    OnLoop([] {});
    return pages.OnRequest(stream);
  }

  std::unique_ptr<TlsContext> context_;
  std::unique_ptr<TlsDialer> dialer_;
  std::atomic<std::chrono::minutes> step_{};
};

TEST_F(DistantServerTest, OneTimeoutCoversAllSteps) {
  EXPECT_EQ(Get(/*timeout_per_step=*/false, minutes(15)), "200 /");
  EXPECT_EQ(Get(/*timeout_per_step=*/false, minutes(40)), HowEnded(Ended::Kind::kTimeout));
}

TEST_F(DistantServerTest, ATimeoutPerStepLimitsOnlyEachStep) {
  EXPECT_EQ(Get(/*timeout_per_step=*/true, minutes(40)), "200 /");
  EXPECT_EQ(Get(/*timeout_per_step=*/true, minutes(70)), HowEnded(Ended::Kind::kTimeout));
}

TEST_F(ClientTest, DistinguishesKindsOfFailure) {
  std::string silent;
  const int listener = BindLoopback(&silent);
  EXPECT_EQ(RoundTrip(silent, {}), HowEnded(Ended::Kind::kRefused));
  ASSERT_EQ(::listen(listener, 10), 0);
  EXPECT_EQ(RoundTrip(silent, {.timeout = milliseconds(50)}), HowEnded(Ended::Kind::kTimeout));
  ::close(listener);
  EXPECT_EQ(RoundTrip("http://no-such-host.invalid:1", {}), HowEnded(Ended::Kind::kNotReached));
  EXPECT_EQ(RoundTrip("https://127.0.0.1:1", {}), HowEnded(Ended::Kind::kRefused));
  EXPECT_EQ(RoundTrip("unix:///nowhere.sock", {}), HowEnded(Ended::Kind::kRefused));
}

}  // namespace
}  // namespace mainstay::net
