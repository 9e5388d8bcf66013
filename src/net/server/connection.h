// Connection handles one accepted socket. It performs the TLS handshake, detects the HTTP version,
// and then moves bytes between the socket and a Session.
//
// Invariants  I1 In every state, the connection closes within a second of the peer's FIN or reset,
//                unless the peer is still reading a response of finite length.
//             I2 A connection spends about 1 ms per loop iteration on input, and then yields to the
//                other connections.
// Threads     Any thread may construct a Connection. It is used and destroyed on its event loop.
// Limits      See ServerOptions. The connection is closed if its output makes no progress for two
//             minutes.
#pragma once

#include <memory>
#include <string>

#include "absl/functional/any_invocable.h"

#include "net/io/loop.h"
#include "net/io/loop_gate.h"
#include "net/io/loop_timer.h"
#include "net/io/socket_io.h"
#include "net/server/session.h"

namespace mainstay::net {

class Connection : public Pollable, public SessionHost {
 public:
  // Takes ownership of `fd`. The destructor calls `on_gone`.
  Connection(int fd,
             Loop& loop,
             const ServerOptions& options,
             const ListenerOptions& listener,
             MemoryBudget& budget,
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

  // ---- SessionHost
  void WantFlush() override;
  Loop& loop() override { return loop_; }
  const Peer& peer() override { return peer_; }
  MemoryAccount& memory() override { return memory_; }

  // Closes the connection gracefully, after the requests in progress. If the client has not started
  // an HTTP session yet, closes it immediately.
  void Shutdown();
  // Like Shutdown(), but does nothing if the client has not started an HTTP session yet.
  void ShutdownIfServing();
  // Makes the connection respond with GOAWAY or status 503 without reading any request. Call it
  // before adding the connection to its loop.
  void RejectRequests() { reject_requests_ = true; }
  // Makes the connection serve its first request and then shut down gracefully. Call it before
  // adding the connection to its loop.
  void ShutdownAfterFirstRequest() { shutdown_after_first_request_ = true; }

 private:
  enum class Phase { kSniff, kHandshake, kAddressCheck, kPreface, kServing, kLinger };
  bool InputWaits() const;
  void Read();
  // Passes input to Feed() and returns how long that took. Small inputs are not timed and return
  // zero.
  std::chrono::nanoseconds TimedFeed(std::string_view bytes);
  // Moves finished responses into out_ ahead of the pending flush. This frees their calls while
  // they are still in the CPU cache, and lets the next connection's calls reuse that memory.
  void CollectOutput();
  // Writes the session's output to the socket. Returns false if the connection has been closed.
  bool Write();
  void StartHangupTimer();
  bool ShouldYieldSlot();
  bool Sniff();
  bool Handshake();
  void HandshakeDone();
  void OnAddressChecked(const std::string& refusal);
  void Feed(std::string_view bytes);
  void FeedSession(std::string_view bytes);
  void Begin(bool http2);
  void Linger();
  void Drain();
  void Close();
  void RejectLog(std::string_view reason);

  SocketIo io_;
  Loop& loop_;
  const ServerOptions& options_;
  const ListenerOptions& listener_;
  absl::AnyInvocable<void()> on_gone_;
  Peer peer_;
  Phase phase_ = Phase::kSniff;
  std::shared_ptr<LoopGate> address_check_gate_;  // Delivers the result of ListenerOptions::address_check.
  std::string preface_;  // The first bytes, buffered until they reveal the HTTP version.
  MemoryAccount memory_;
  MemoryCharge out_charge_{memory_};
  std::unique_ptr<Session> session_;
  OutQueue out_;
  MonoTime opened_;
  MonoTime linger_since_{};
  MonoTime stalled_since_ = kNever;  // When the socket stopped accepting output.
  // The loop iteration in which the time limit for input was reached.
  MonoTime yielded_at_ = kNever;
  // Size of the next read. It shrinks while input is slow to process.
  size_t read_bytes_ = kReadChunk;
  LoopTimer hangup_timer_{loop_};
  int unused_ticks_ = 0;  // Consecutive seconds without a request or any output.
  bool hung_up_ = false;      // The peer sends no more, but input may still be unread.
  bool input_ended_ = false;  // All input was read.
  bool dirty_ = false;
  bool readable_ = false;  // The socket may have unread input.
  bool closing_ = false;  // Close the connection once all output is written.
  bool closed_ = false;
  bool reject_requests_ = false;
  bool shutdown_after_first_request_ = false;
};

}  // namespace mainstay::net
