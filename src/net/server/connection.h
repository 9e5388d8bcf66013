// Connection handles one accepted socket. It performs the TLS handshake, detects the HTTP version,
// and then moves bytes between the socket and a Session.
//
// Invariants  I1 In every state, the connection closes within a second of the client's FIN or TCP
//                reset, unless the client is still reading a response of finite length.
//             I2 A connection spends about 0.4 ms per loop iteration on input, and then yields to the
//                other connections.
//             I3 What OpenSSL and the session hold is measured after each call. The HandshakeGate
//                limits it during the handshake, and the OverheadBudget afterwards.
// Threads     Any thread may construct a Connection. It is used and destroyed on its event loop.
// Limits      See ServerOptions. The connection is closed if its output makes no progress for two
//             minutes.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "absl/functional/any_invocable.h"

#include "net/io/loop.h"
#include "net/io/loop_gate.h"
#include "net/io/loop_timer.h"
#include "net/io/socket_io.h"
#include "net/server/connection_shedder.h"
#include "net/server/handshake_gate.h"
#include "net/server/overhead_budget.h"
#include "net/server/session.h"

namespace mainstay::net {

// The limits that the connections of one event loop share.
struct LoopLimits {
  LoopLimits(Loop& loop,
             size_t handshake_bytes,
             size_t overhead_bytes,
             const Shedding& shedding,
             const std::string& port)
      : handshakes(loop, handshake_bytes, port),
        overhead(overhead_bytes, port),
        shedder(shedding.memory_is_exhausted, shedding.spared, port) {}
  HandshakeGate handshakes;
  OverheadBudget overhead;
  ConnectionShedder shedder;
};

class Connection : public Pollable,
                   public SessionHost,
                   public HandshakeGate::Entrant,
                   public OverheadBudget::Holder {
 public:
  // Takes ownership of `fd`. The destructor calls `on_gone`.
  Connection(int fd,
             Loop& loop,
             const ServerOptions& options,
             const ListenerOptions& listener,
             MemoryBudget& budget,
             LoopLimits& limits,
             std::string address,
             absl::AnyInvocable<void()> on_gone);
  ~Connection() override;

  // ---- Pollable
  int fd() const override { return io_.fd(); }
  void OnReadable() override;
  void OnWritable() override;
  void OnHangup() override;
  void OnFlush() override;
  void OnTick(MonoTime now) override;
  bool in_handshake() const override { return phase_ < Phase::kPreface; }
  bool handshake_under_way() const override;

  // ---- SessionHost
  void WantFlush() override;
  Loop& loop() override { return loop_; }
  const Peer& peer() override { return peer_; }
  MemoryAccount& memory() override { return memory_; }

  // ---- HandshakeGate::Entrant
  void OnAdmitted() override;
  bool AwaitsTurn() const override;

  // Registers the connection with its LoopLimits. Call it right after adding the connection to its
  // loop. `source` is the client's IP address.
  void Start(std::string source);
  // Returns true once peer() is final, which is after the TLS handshake if there is one.
  bool identified() const { return phase_ == Phase::kPreface || phase_ == Phase::kServing; }
  // Closes the connection at once, which cancels the requests in progress.
  void Close() override;
  // Closes the connection gracefully, once the requests in progress have finished. If the client
  // has not sent any HTTP data yet, closes the connection immediately.
  void Shutdown();
  // Like Shutdown(), but does nothing if the client has not sent any HTTP data yet.
  void ShutdownIfServing();
  // Makes the connection serve one request and then shut down gracefully, so that the client does
  // not stay with this member (see Server::Trickle()). Call it before adding the connection to its
  // loop.
  void ShutdownAfterFirstRequest() { shutdown_after_first_request_ = true; }

 private:
  enum class Phase { kSniff, kHandshake, kAddressCheck, kPreface, kServing, kLinger };
  bool InputWaits() const;
  void Read();
  void ReadAvailable();
  // Processes the input `bytes` with Feed(), and returns how long that took. Read() uses the time
  // to keep one connection from monopolizing the event loop. Small inputs are not timed, and count
  // as zero.
  std::chrono::nanoseconds TimedFeed(std::string_view bytes);
  // Moves finished responses into the output queue (out_) now, instead of at the end of the loop
  // iteration. This frees the memory of finished requests early. The next requests can then reuse
  // the memory while it is still in the CPU cache.
  void CollectOutput();
  // Writes the session's output to the socket. Returns false if the connection has been closed.
  bool Write();
  void StartHangupTimer();
  bool ShouldYieldSlot();
  bool Sniff();
  bool Handshake();
  static void OnTlsMessage(
      int sent, int version, int type, const void* data, size_t size, SSL* ssl, void* self);
  void HandshakeDone();
  void LeaveGate(bool succeeded);
  // Runs `call`, which uses OpenSSL, and adds what it leaves allocated to tls_bytes_.
  template <class Call>
  auto Measured(Call call);
  // Reports this connection's memory to the OverheadBudget, which may close the connection.
  void ChargeOverhead();
  // Returns how much output to take from the session at a time.
  size_t WriteBytes() const;
  void OnAddressChecked(const std::string& refusal);
  void Feed(std::string_view bytes);
  void FeedSession(std::string_view bytes);
  void Begin(bool http2);
  void Linger();
  void Drain();
  void RejectLog(std::string_view reason);

  SocketIo io_;
  Loop& loop_;
  const ServerOptions& options_;
  const ListenerOptions& listener_;
  LoopLimits& limits_;
  absl::AnyInvocable<void()> on_gone_;
  std::optional<HandshakeGate::Ticket> ticket_;  // Set until the TLS handshake has ended.
  int handshake_reads_ = 0;                      // How many steps of the handshake had input.
  bool message_refused_ = false;                 // True if the gate has refused a large message.
  int64_t tls_bytes_ = 0;                        // The memory that TLS holds for this connection.
  uint64_t number_ = 0;                          // Identifies it in the OverheadBudget.
  size_t overhead_bytes_ = 0;                    // What the OverheadBudget was last told.
  Peer peer_;
  Phase phase_ = Phase::kSniff;
  // Lets the DNS lookup thread of an AddressCheck post its result to this connection's event loop.
  std::shared_ptr<LoopGate> address_check_gate_;
  std::string preface_;  // The first bytes, buffered until they reveal the HTTP version.
  MemoryAccount memory_;
  MemoryCharge out_charge_{memory_};
  std::unique_ptr<Session> session_;
  OutQueue out_;
  MonoTime linger_since_{};
  // The time since which the socket has accepted no output, or kNever if output is not blocked.
  MonoTime stalled_since_ = kNever;
  // Identifies, by its start time, the last event loop iteration in which this connection spent too
  // long on input. Read() reads nothing more during that iteration.
  MonoTime yielded_at_ = kNever;
  // The number of bytes to request in the next read. It is reduced when processing one read takes
  // too long, so that this connection does not delay the others.
  size_t read_bytes_ = kReadChunk;
  LoopTimer hangup_timer_{loop_};
  int unused_ticks_ = 0;  // For how many consecutive seconds this connection has been idle.
  // True once the client has closed its side. Its earlier input may still be unread.
  bool hung_up_ = false;
  bool input_ended_ = false;  // True once a read has returned EOF.
  bool dirty_ = false;
  bool readable_ = false;  // The socket may have unread input.
  bool closing_ = false;   // True if the connection must close once all output is written.
  bool closed_ = false;
  bool shutdown_after_first_request_ = false;
};

}  // namespace mainstay::net
