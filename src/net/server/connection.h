// Connection: an accepted socket, its TLS state and its session.
//
// Invariants  I1 it ends within a second of the peer's FIN or reset, in every state, unless the
//             peer is still reading a response that has an end.
//             I2 it uses about a millisecond of a wake-up for input, then the others have a turn.
// Threads     Made on any thread; used and destroyed on its loop.
// Limits      ServerOptions. Output that does not move for two minutes ends the connection.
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
  // Takes over the descriptor. `on_gone` runs when this one goes.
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

  // Ends politely; at once if nothing was said yet.
  void Shutdown();
  // The same, but lets one in that is still saying hello.
  void SendAway();
  // The client will be told to come again, and none of its requests is read. Call it first.
  void TurnAway() { turned_away_ = true; }
  // The first request is served, and the client is told to connect again for the next. Call it first.
  void SendAwayAtFirstRequest() { sends_away_at_request_ = true; }

 private:
  enum class Phase { kSniff, kHandshake, kVetting, kPreface, kServing, kLinger };
  bool InputWaits() const;
  void Read();
  // Passes input on and returns the time that it took, or zero if it was too little to measure.
  std::chrono::nanoseconds TimedFeed(std::string_view bytes);
  // Queues the answers that are ready, for the flush that is due. Their calls end while they are
  // still in the processor's cache, and the next connection's calls use the same memory.
  void CollectOutput();
  // Writes what the session has. False if the connection has ended.
  bool Write();
  void StartHangupTimer();
  bool ShouldYieldSlot();
  bool Sniff();
  bool Handshake();
  void HandshakeDone();
  void Vetted(const std::string& refusal);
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
  std::shared_ptr<LoopGate> vetting_;  // for the answer of ListenerOptions::address_check
  std::string preface_;                // first bytes, until they say which protocol
  MemoryAccount memory_;
  MemoryCharge out_charge_{memory_};
  std::unique_ptr<Session> session_;
  OutQueue out_;
  MonoTime opened_;
  MonoTime linger_since_{};
  MonoTime stalled_since_ = kNever;  // output waits for the peer
  MonoTime yielded_at_ = kNever;     // the wake-up whose time for input is used up
  size_t read_bytes_ = kReadChunk;   // smaller while the input is expensive
  LoopTimer hangup_timer_{loop_};
  int unused_ticks_ = 0;      // in a row without a request or any output
  bool hung_up_ = false;      // The peer sends no more, but input may still be unread.
  bool input_ended_ = false;  // All input was read.
  bool dirty_ = false;
  bool readable_ = false;  // the kernel may hold more input
  bool closing_ = false;   // close once output is out
  bool closed_ = false;
  bool turned_away_ = false;
  bool sends_away_at_request_ = false;
};

}  // namespace mainstay::net
