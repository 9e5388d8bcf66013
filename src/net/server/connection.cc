#include "net/server/connection.h"

#include <openssl/err.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <optional>
#include <utility>
#include <vector>

#include "base/common/log.h"
#include "base/x509/verify.h"
#include "net/tls/tls_handshake.h"
#include "net/tls/tls_memory.h"

namespace mainstay::net {
namespace {

constexpr std::string_view kHttp2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
// Limits how much one connection reads at a time, so that it cannot starve the others.
constexpr size_t kReadPerWakeup = 128 << 10;
// After sending its last byte, a connection reads and discards input for up to this long before it
// closes. Closing a socket with unread input would send a TCP reset, and the client could lose the
// response.
constexpr std::chrono::nanoseconds kLingerMax = std::chrono::seconds(2);
// A connection is closed if the client reads none of the pending output for this long.
constexpr std::chrono::nanoseconds kStallMax = std::chrono::minutes(2);
// After a client has closed its sending side, the server closes the connection once it has had
// nothing to write for this long. The delay lets the server finish a response.
constexpr std::chrono::nanoseconds kHangupGrace = std::chrono::milliseconds(750);
// How long one connection may spend processing input in one event loop iteration. The connection
// then stops reading until the next iteration, so that other connections can run.
constexpr std::chrono::nanoseconds kReadTimePerWakeup = std::chrono::microseconds(400);
constexpr size_t kSmallReadBytes = 2 << 10;
constexpr size_t kBytesPerWrite = 128 << 10;
// Replaces kBytesPerWrite while the memory budget is exhausted. Output that has left the session can
// no longer be canceled.
constexpr size_t kBytesPerScarceWrite = 4 << 10;
// What OpenSSL and nghttp2 hold for an idle connection, rounded up. The limit on connections pays
// for this much, and the OverheadBudget for the rest.
constexpr size_t kIdleTlsBytes = 24 << 10;
constexpr size_t kIdleSessionBytes = 32 << 10;
// An honest handshake arrives in a few pieces. A client that sends more is dripping its input.
constexpr int kHandshakeReadsMax = 8;
// The server starts closing idle connections when the ConnectionLimit has room for fewer than this
// many new connections.
constexpr size_t kFewSlots = 4;

size_t Beyond(size_t allowance, size_t bytes) {
  return bytes - std::min(bytes, allowance);
}

}  // namespace

Connection::Connection(int fd,
                       Loop& loop,
                       const ServerOptions& options,
                       const ListenerOptions& listener,
                       MemoryBudget& budget,
                       LoopLimits& limits,
                       std::string address,
                       absl::AnyInvocable<void()> on_gone)
    : io_(fd),
      loop_(loop),
      options_(options),
      listener_(listener),
      limits_(limits),
      on_gone_(std::move(on_gone)),
      memory_(budget) {
  peer_.opened = loop.clock().Now();
  peer_.address = std::move(address);
  if (listener.tls == nullptr) {
    phase_ = Phase::kPreface;
  }
}

Connection::~Connection() {
  LeaveGate(/*succeeded=*/false);
  if (session_ != nullptr) {
    limits_.shedder.Remove(number_);
  }
  if (overhead_bytes_ > 0) {
    limits_.overhead.Release(number_);
  }
  if (address_check_gate_ != nullptr) {
    address_check_gate_->Close();
  }
  if (session_ != nullptr) {
    session_->OnClosed();
  }
  on_gone_();
}

void Connection::Start(std::string source) {
  number_ = limits_.overhead.NextNumber();
  if (listener_.tls != nullptr) {
    ticket_ = limits_.handshakes.Enter(*this, std::move(source));
  }
}

void Connection::Close() {
  if (!closed_) {
    closed_ = true;
    LeaveGate(/*succeeded=*/false);
    limits_.shedder.Remove(number_);
    ChargeOverhead();
    loop_.Remove(this);
  }
}

void Connection::LeaveGate(bool succeeded) {
  if (const std::optional<HandshakeGate::Ticket> ticket = std::exchange(ticket_, std::nullopt)) {
    limits_.handshakes.Leave(*ticket, succeeded);
  }
}

void Connection::OnAdmitted() {
  readable_ = true;
  WantFlush();
}

bool Connection::handshake_under_way() const {
  return phase_ != Phase::kSniff && handshake_reads_ < kHandshakeReadsMax;
}

bool Connection::AwaitsTurn() const {
  int unread = 0;
  return handshake_reads_ < kHandshakeReadsMax && ::ioctl(io_.fd(), FIONREAD, &unread) == 0 &&
         unread > 0;
}

template <class Call>
auto Connection::Measured(Call call) {
  const int64_t before = TlsBytesOfThread();
  auto result = call();
  tls_bytes_ = std::max<int64_t>(tls_bytes_ + TlsBytesOfThread() - before, 0);
  return result;
}

void Connection::ChargeOverhead() {
  const size_t session_bytes = session_ != nullptr ? session_->overhead_bytes() : 0;
  const size_t bytes = closed_ ? 0
                               : Beyond(kIdleTlsBytes, static_cast<size_t>(tls_bytes_)) +
                                     Beyond(kIdleSessionBytes, session_bytes);
  if (std::exchange(overhead_bytes_, bytes) == bytes) {
    return;
  }
  if (bytes == 0) {
    limits_.overhead.Release(number_);
  } else {
    limits_.overhead.Charge(number_, *this, bytes);
  }
}

void Connection::RejectLog(std::string_view reason) {
  MS_LOG(kWarn, "rejected connection on " + options_.name + " endpoint")
      .Str("remote-addr", peer_.address)
      .Str("error", reason);
}

void Connection::WantFlush() {
  if (!dirty_) {
    dirty_ = true;
    loop_.MarkDirty(this);
  }
}

void Connection::Shutdown() {
  if (session_ != nullptr) {
    session_->Shutdown();
  } else {
    closing_ = true;
  }
  WantFlush();
}

void Connection::ShutdownIfServing() {
  if (session_ != nullptr) {
    Shutdown();
  }
}

// Peeks at the first byte to tell TLS from plaintext: a TLS handshake starts with 0x16, and an HTTP
// request with a letter. Returns true if the connection can proceed to the next phase.
bool Connection::Sniff() {
  char first = 0;
  const ssize_t n = ::recv(io_.fd(), &first, 1, MSG_PEEK);
  if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
    Close();
    return false;
  }
  if (n < 0) {
    readable_ = false;
    return false;
  }
  if (first != 0x16) {
    if (!listener_.plaintext) {
      RejectLog("tls: first record does not look like a TLS handshake");
      Close();
      return false;
    }
    LeaveGate(/*succeeded=*/true);
    phase_ = Phase::kPreface;
    return true;
  }
  // A client that has given up cannot finish the handshake. A busy server that signed for such
  // clients first would keep the later ones waiting until they gave up too.
  if (hung_up_) {
    Close();
    return false;
  }
  if (!ticket_ || !limits_.handshakes.Admit(*ticket_)) {
    readable_ = false;
    return false;
  }
  const StatusOr<SSL*> ssl = listener_.tls->NewServer();
  if (!ssl.ok()) {
    RejectLog(Message(ssl.status()));
    Close();
    return false;
  }
  SSL_set_accept_state(*ssl);
  SSL_set_msg_callback(*ssl, OnTlsMessage);
  SSL_set_msg_callback_arg(*ssl, this);
  io_.StartTls(*ssl);
  peer_.tls = true;
  phase_ = Phase::kHandshake;
  return true;
}

// OpenSSL calls this function after it has received a message, and before it parses the message.
void Connection::OnTlsMessage(
    int sent, int, int type, const void* data, size_t size, SSL* ssl, void* self) {
  Connection& me = *static_cast<Connection*>(self);
  if (sent != 0 || type != SSL3_RT_HANDSHAKE || !me.ticket_) {
    return;
  }
  const std::chrono::nanoseconds cost =
      LargeMessageCost({static_cast<const char*>(data), size}, SSL_version(ssl) == TLS1_3_VERSION);
  if (cost.count() > 0 && !me.limits_.handshakes.AdmitLargeMessage(*me.ticket_, cost)) {
    me.message_refused_ = true;
    RefuseNextTlsAllocation(true);
  }
}

bool Connection::Handshake() {
  ERR_clear_error();
  BIO* const input = SSL_get_rbio(io_.ssl());
  const uint64_t read_before = BIO_number_read(input);
  const int n = Measured([this] { return SSL_do_handshake(io_.ssl()); });
  handshake_reads_ += BIO_number_read(input) > read_before ? 1 : 0;
  if (message_refused_) {
    RefuseNextTlsAllocation(false);
    RejectLog(
        "tls: handshakes with unusually large messages are paused, because one has just failed");
    Close();
    return false;
  }
  if (n == 1) {
    HandshakeDone();
    return !closed_;
  }
  const int error = SSL_get_error(io_.ssl(), n);
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
    readable_ = false;
    if (ticket_) {
      limits_.handshakes.Charge(*ticket_, static_cast<size_t>(tls_bytes_));
    }
    return false;
  }
  if (const std::string failure = TlsFailure(io_.ssl()); failure.empty()) {
    MS_LOG(kDebug, "rejected connection on " + options_.name + " endpoint")
        .Str("remote-addr", peer_.address)
        .Str("error", "EOF");
  } else {
    RejectLog(failure);
  }
  Close();
  return false;
}

void Connection::HandshakeDone() {
  LeaveGate(/*succeeded=*/true);
  SSL_set_msg_callback(io_.ssl(), nullptr);
  const size_t saved_chain_bytes = Measured([this] { return ReleaseParsedChain(io_.ssl()); });
  tls_bytes_ += static_cast<int64_t>(saved_chain_bytes);
  ChargeOverhead();
  if (closed_) {
    return;
  }
  X509* const leaf = SSL_get0_peer_certificate(io_.ssl());
  if (leaf != nullptr && listener_.address_check != nullptr) {
    phase_ = Phase::kAddressCheck;
    address_check_gate_ = LoopGate::Open(loop_);
    const std::optional<std::string> refusal = listener_.address_check->Check(
        leaf, peer_.address, [this, gate = address_check_gate_](const std::string& found) {
          gate->Post([this, found] {
            OnAddressChecked(found);
            // Try a read now, because the client may have sent data while reading was suspended for
            // the DNS lookup.
            readable_ = true;
            WantFlush();
          });
        });
    return refusal ? OnAddressChecked(*refusal) : void();
  }
  OnAddressChecked({});
}

void Connection::OnAddressChecked(const std::string& refusal) {
  if (!refusal.empty()) {
    RejectLog(refusal);
    return Close();
  }
  peer_.common_name = ClientCommonName(io_.ssl());
  if (const X509* const leaf = SSL_get0_peer_certificate(io_.ssl())) {
    peer_.certificate_start = x509::ValidityOf(*leaf).begin;
    peer_.certificate_expiry = x509::ValidityOf(*leaf).end;
    peer_.certificate_issuer = TrustedIssuer(io_.ssl());
  }
  const unsigned char* chosen = nullptr;
  unsigned length = 0;
  SSL_get0_alpn_selected(io_.ssl(), &chosen, &length);
  if (length == 2 && chosen[0] == 'h' && chosen[1] == '2') {
    Begin(true);
  } else {
    phase_ = Phase::kPreface;
  }
}

void Connection::Begin(bool http2) {
  phase_ = Phase::kServing;
  if (!closed_) {
    limits_.shedder.Add(number_, *this);
  }
  if (io_.ssl() != nullptr) {
    // If the client closes its sending side without a TLS close_notify alert, make OpenSSL report a
    // normal EOF instead of a fatal error. The response can then still be sent.
    SSL_set_options(io_.ssl(), SSL_OP_IGNORE_UNEXPECTED_EOF);
  }
  session_ = http2 ? NewHttp2Session(*this, {&options_, &listener_})
                   : NewHttp1Session(*this, {&options_, &listener_});
  WantFlush();
}

void Connection::Feed(std::string_view bytes) {
  if (phase_ == Phase::kPreface) {
    preface_.append(bytes);
    const size_t n = std::min(preface_.size(), kHttp2Preface.size());
    const bool may_be_http2 = std::string_view(preface_).substr(0, n) == kHttp2Preface.substr(0, n);
    // Wait until three bytes have arrived. That is enough to recognize the HTTP/2 preface, because
    // no HTTP/1.1 method starts with "PRI".
    if (may_be_http2 && n < 3) {
      return;
    }
    if (may_be_http2 && listener_.protocols == Protocols::kHttpOnly) {
      // This listener does not serve gRPC, so close the HTTP/2 connection, as etcd does. A gRPC
      // client then tries its other addresses.
      return Close();
    }
    Begin(may_be_http2);
    return FeedSession(std::exchange(preface_, {}));
  }
  FeedSession(bytes);
}

void Connection::FeedSession(std::string_view bytes) {
  if (!session_->OnBytes(bytes)) {
    closing_ = true;
  } else if (shutdown_after_first_request_ && !session_->idle()) {
    shutdown_after_first_request_ = false;
    session_->Shutdown();
  }
}

std::chrono::nanoseconds Connection::TimedFeed(std::string_view bytes) {
  if (bytes.size() < kSmallReadBytes) {
    Feed(bytes);
    return {};
  }
  const MonoTime began = loop_.clock().Now();
  Feed(bytes);
  const std::chrono::nanoseconds took = loop_.clock().Now() - began;
  if (took > 2 * kReadTimePerWakeup) {
    read_bytes_ = std::max(kSmallReadBytes, read_bytes_ / 4);
  } else if (took < kReadTimePerWakeup) {
    read_bytes_ = std::min(kReadChunk, read_bytes_ * 2);
  }
  return took;
}

size_t Connection::WriteBytes() const {
  return memory_.budget_exhausted() ? kBytesPerScarceWrite : kBytesPerWrite;
}

void Connection::CollectOutput() {
  if (dirty_ && session_ != nullptr && !closing_) {
    closing_ = !session_->FillOutput(&out_, WriteBytes());
    out_charge_.Set(out_.size());
  }
}

bool Connection::InputWaits() const {
  return session_ != nullptr &&
         (session_->input_paused() || out_.size() >= options_.output_bytes_max);
}

void Connection::Read() {
  ReadAvailable();
  ChargeOverhead();
  limits_.shedder.Check(loop_.now());
}

void Connection::ReadAvailable() {
  // A thread-local array would be cleared for every new thread of every program.
  static thread_local std::vector<char> buffer(kReadChunk);
  size_t total = 0;
  std::chrono::nanoseconds spent{0};
  while (readable_ && !input_ended_ && !closed_ && !closing_ && phase_ != Phase::kAddressCheck) {
    if (InputWaits()) {
      return;  // Input is paused. OnFlush() resumes reading later.
    }
    if (total >= kReadPerWakeup || yielded_at_ == loop_.now()) {
      return WantFlush();  // Yield to other connections. OnFlush() resumes reading.
    }
    const size_t wanted = read_bytes_;
    size_t got = 0;
    switch (Measured([&] { return io_.Receive(buffer.data(), wanted, &got); })) {
      case IoResult::kAgain:
        readable_ = false;
        return;
      case IoResult::kClosed:
        if (io_.error() != 0 || session_ == nullptr) {
          return Close();
        }
        input_ended_ = true;
        return OnHangup();
      case IoResult::kOk:
        break;
    }
    // Count each read as at least kSmallReadBytes toward the read limit (kReadPerWakeup). Otherwise
    // a client could occupy the event loop with many tiny TLS records.
    total += std::max(got, kSmallReadBytes);
    spent += TimedFeed({buffer.data(), got});
    if (spent >= kReadTimePerWakeup) {
      yielded_at_ = loop_.now();
    }
    if (got >= kSmallReadBytes) {
      CollectOutput();
    }
    // Stop reading after a short read without TLS, because the socket is then empty. If the client
    // has closed its side, however, keep reading until EOF, because epoll will report no further
    // event.
    if (io_.ssl() == nullptr && got < wanted && !hung_up_) {
      readable_ = false;
    }
  }
  if (closing_) {
    WantFlush();
  }
}

void Connection::OnHangup() {
  if (!std::exchange(hung_up_, true)) {
    StartHangupTimer();
  }
  WantFlush();
}

void Connection::StartHangupTimer() {
  hangup_timer_.Set(kHangupGrace, [this] {
    // The client has closed its sending side, but may still be reading the response. Close the
    // connection only if no output is queued. Queued output means a slow reader, because a client
    // that had exited would have caused a TCP reset by now.
    if (out_.empty()) {
      Close();
    }
  });
}

void Connection::Linger() {
  if (io_.ssl() != nullptr) {
    SSL_shutdown(io_.ssl());
  }
  ::shutdown(io_.fd(), SHUT_WR);
  if (session_ != nullptr) {
    session_->OnClosed();
    session_ = nullptr;
  }
  phase_ = Phase::kLinger;
  linger_since_ = loop_.now();
  Drain();
}

void Connection::Drain() {
  std::array<char, 16 << 10> dropped;
  for (size_t total = 0; total < kReadPerWakeup;) {
    const ssize_t n = ::recv(io_.fd(), dropped.data(), dropped.size(), 0);
    if (n < 0 && errno == EINTR) {
      continue;
    }
    if (n < 0 && errno == EAGAIN) {
      return;
    }
    if (n <= 0) {
      return Close();
    }
    total += static_cast<size_t>(n);
  }
  WantFlush();  // Yield to other connections. OnFlush() calls Drain() again.
}

void Connection::OnReadable() {
  if (phase_ == Phase::kLinger) {
    return Drain();
  }
  readable_ = true;
  if (phase_ == Phase::kSniff && !Sniff()) {
    return;
  }
  if (phase_ == Phase::kHandshake && !Handshake()) {
    return;
  }
  Read();
}

void Connection::OnWritable() {
  if (phase_ == Phase::kHandshake) {
    if (Handshake()) {
      // Try a read now, because OpenSSL may have buffered request data during the handshake, and
      // epoll does not report that data.
      readable_ = true;
      Read();
    }
    return;
  }
  if (!out_.empty()) {
    WantFlush();
  }
}

bool Connection::Write() {
  const size_t wanted = WriteBytes();
  const bool open = session_->FillOutput(&out_, wanted);
  const size_t before = out_.size();
  const IoResult result = Measured([this] { return io_.Write(out_); });
  out_charge_.Set(out_.size());
  if (memory_.budget_half_used()) {
    out_.Trim();
  }
  ChargeOverhead();
  if (closed_ || result == IoResult::kClosed ||
      (result == IoResult::kAgain && session_->aborted())) {
    Close();
    return false;
  }
  if (out_.size() < before) {
    stalled_since_ = kNever;
    unused_ticks_ = 0;
    if (hung_up_) {
      StartHangupTimer();
    }
  }
  if (result == IoResult::kAgain) {
    // The socket's buffer is full. OnWritable() resumes writing.
    out_.CopySlices();
    stalled_since_ = std::min(stalled_since_, loop_.now());
  } else if (before >= wanted) {
    WantFlush();  // Yield, so that a large response does not delay the other connections.
  }
  closing_ = closing_ || !open;
  return true;
}

void Connection::OnFlush() {
  dirty_ = false;
  if (closed_) {
    return;
  }
  if (phase_ == Phase::kLinger) {
    return Drain();
  }
  if (session_ == nullptr) {
    if (closing_) {
      Close();
    } else if (phase_ == Phase::kPreface) {
      Read();
    } else if (phase_ == Phase::kSniff && readable_) {
      OnReadable();  // The HandshakeGate has admitted this connection.
    }
    return;
  }
  if (!Write()) {
    return;
  }
  const bool cannot_read = hung_up_ && (input_ended_ || InputWaits());
  if (cannot_read) {
    session_->OnHangup();
  }
  if (cannot_read && !session_->owes_response()) {
    if (!session_->idle()) {
      return Close();
    }
    closing_ = true;
  }
  if (!closing_) {
    Read();
  } else if (out_.empty()) {
    Linger();
  }
}

// Returns true if this connection is idle and should be closed because the process is near its
// connection limit. Peers and metrics scrapers reconnect automatically, so all of their idle
// connections qualify. A client connection qualifies only if it has never sent any HTTP data.
bool Connection::ShouldYieldSlot() {
  const bool client = options_.kind == ConnectionKind::kClient;
  const bool unused = session_ == nullptr || (!client && session_->idle() && out_.empty());
  unused_ticks_ = unused ? unused_ticks_ + 1 : 0;
  return unused_ticks_ > (client ? 3 : 1) && options_.connections != nullptr &&
         options_.connections->Available(options_.kind) < kFewSlots;
}

void Connection::OnTick(MonoTime now) {
  if (phase_ == Phase::kLinger) {
    if (now - linger_since_ > kLingerMax) {
      Close();
    }
    return;
  }
  memory_.Tick();
  out_.Trim();
  if (ShouldYieldSlot()) {
    return Close();
  }
  if (io_.ssl() != nullptr && phase_ != Phase::kHandshake) {
    if (const std::string reason = RecheckTls(io_.ssl(), now); !reason.empty()) {
      MS_LOG(kWarn, "closed a connection whose certificate is no longer trusted")
          .Str("endpoint", options_.name)
          .Str("remote-addr", peer_.address)
          .Error(reason);
      return Close();
    }
  }
  if (phase_ != Phase::kServing) {
    // Time out a client that has not finished the TLS handshake or has sent no HTTP data.
    if (now - peer_.opened > options_.handshake_timeout) {
      Close();
    }
    return;
  }
  const auto stalled = now - std::min(now, stalled_since_);
  if (stalled > kStallMax || !session_->OnTick(now)) {
    return Close();
  }
  // Close the connection if it uses too much memory and the client has stopped reading. The call to
  // session_->OnTick() above has already canceled requests to free memory. Only closing can free
  // the output that is queued for the socket.
  if (memory_.MustShed() && stalled > std::chrono::seconds(1)) {
    RecordRefusal();
    Close();
  }
}

}  // namespace mainstay::net
