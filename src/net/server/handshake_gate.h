// HandshakeGate limits what the unfinished TLS handshakes of one event loop can take: memory,
// connection slots and processor time. Anyone who reaches a port can begin a handshake, so the gate
// never affects a connection that has finished one.
//
// Role        A handshake reserves memory before OpenSSL sees its first byte, and reports its real
//             size after each step. If no memory is left, new handshakes wait, and those that have
//             taken too long are closed to make room. Two rules tell honest clients from a flood:
//             - A handshake is *crowded* if its IP address already had several unfinished ones.
//               Crowded handshakes are admitted last and closed first.
//             - The *patience* is how long a handshake may take while others wait. It shrinks with
//               each one that is closed, and grows with each one that succeeds. A burst of honest
//               clients thus keeps a long patience, and a flood is cleared quickly.
// Invariants  I1 The handshakes hold at most `bytes_max`, plus what a single step allocates.
//             I2 A handshake is closed only if another one needs its memory or its slot.
// Threads     size() is thread-safe. All other methods run on the loop's thread.
// Ownership   The gate must outlive the loop's timers and connections.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "absl/container/flat_hash_map.h"

#include "base/common/log_limit.h"
#include "net/io/loop.h"

namespace mainstay::net {

class HandshakeGate {
 public:
  // The connection that performs a handshake.
  class Entrant {
   public:
    virtual ~Entrant() = default;
    // Reports that a handshake that had to wait may begin. It must not call the gate.
    virtual void OnAdmitted() = 0;
    // Returns true if the client has done its part, and waits for this busy event loop.
    virtual bool AwaitsTurn() const = 0;
    // Closes the connection, which must call Leave().
    virtual void Close() = 0;
  };
  // Identifies a handshake. Tickets sort the crowded handshakes first, and then by arrival.
  struct Ticket {
    bool alone = true;  // False for a crowded handshake.
    uint64_t number = 0;
    auto operator<=>(const Ticket&) const = default;
  };

  // `port` names the server in log lines.
  HandshakeGate(Loop& loop, size_t bytes_max, std::string port)
      : loop_(loop), bytes_max_(bytes_max), port_(std::move(port)) {}

  // Registers a connection that was just accepted from the IP address `source`.
  Ticket Enter(Entrant& entrant, std::string source);
  // Returns true if the handshake may begin. Otherwise Entrant::OnAdmitted() is called later.
  bool Admit(Ticket ticket);
  // Records that an admitted handshake holds `bytes` after a step. If the handshakes then hold too
  // much, closes the largest ones, which may include this one.
  void Charge(Ticket ticket, size_t bytes);
  // Returns true if the handshake may parse an unusually large message, which takes up to `cost` of
  // processor time. If the handshake then fails, the gate refuses such messages for ten times as long.
  bool AdmitLargeMessage(Ticket ticket, std::chrono::nanoseconds cost);
  // Forgets a handshake that has ended.
  void Leave(Ticket ticket, bool succeeded);
  // Closes a few overdue handshakes, because new connections wait for their slots.
  void FreeSlots();
  // Returns the number of unfinished handshakes, including those that have not begun.
  size_t size() const { return size_.load(std::memory_order_relaxed); }

 private:
  static constexpr std::chrono::nanoseconds kPatienceMax = std::chrono::seconds(2);

  struct Entry {
    Entrant* entrant;
    std::string source;
    MonoTime entered;
    MonoTime began = kNever;  // The time of its first step.
    size_t bytes = 0;
    std::chrono::nanoseconds large_message_cost{0};
  };
  using Index = std::map<Ticket, Entry*>;

  bool HasRoom() const;
  void Reserve(Ticket ticket, Entry& entry);
  void AdmitWaitingSoon();
  void AdmitWaiting();
  Entry* FindOverdue();
  void Evict(Entry& entry);

  Loop& loop_;
  const size_t bytes_max_;
  const std::string port_;
  std::map<Ticket, Entry> entries_;
  Index waiting_;   // The handshakes that wait for memory.
  Index admitted_;  // The handshakes that hold memory.
  absl::flat_hash_map<std::string, size_t> count_by_source_;
  std::atomic<size_t> size_{0};
  size_t bytes_ = 0;
  uint64_t entered_ = 0;
  uint64_t evicted_ = 0;
  std::chrono::nanoseconds patience_ = kPatienceMax;
  MonoTime large_messages_resume_{};
  bool timer_set_ = false;
  LogLimit warnings_{std::chrono::seconds(1)};
};

}  // namespace mainstay::net
