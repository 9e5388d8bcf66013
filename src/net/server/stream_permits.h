// StreamPermits takes and returns the permits (net/io/permit_pool.h) of one HTTP stream.
//
// Role        A large request message needs a permit until its response begins. Each part of a
//             streamed response needs one while it is read from the store.
// Threads     All methods and callbacks run on the stream's event loop.
// Limits      A stream that takes too long loses its permit, so that it cannot hold up the others.
//             It then continues without one, and only the memory budget limits it.
#pragma once

#include <cstddef>
#include <memory>

#include "absl/functional/any_invocable.h"

#include "net/server/session.h"

namespace mainstay::net {

// A request message up to this size needs no permit.
inline constexpr size_t kUnpermittedBytesMax = 16 << 10;

class StreamPermits {
 public:
  explicit StreamPermits(SessionHost& host) : host_(host) {}

  // Implements Stream::MayReceive(). If the message has to wait, `resume` runs when it may continue.
  bool MayReceive(size_t bytes, absl::AnyInvocable<void()> resume);
  // Implements Stream::OnReceived().
  void OnReceived();
  // Implements ResponseMemory::WhenPermitted().
  void WhenPermitted(absl::AnyInvocable<void()> produce);
  // Implements ResponseMemory::scarce().
  bool scarce() const { return host_.memory().scarce(); }
  // Records that `bytes` of the request have arrived.
  void OnInput(size_t bytes) { input_bytes_ += bytes; }
  // Returns the permits that end when the handler has produced output.
  void OnOutput() {
    if (response_ != nullptr && !response_->resume) {
      response_.reset();
    }
    if (!receiving_) {
      request_.reset();
    }
  }
  // Call this once a second. `paused` says that the server itself is holding back the input.
  void OnTick(MonoTime now, bool paused);

  // Returns true while a large message is incomplete.
  bool receiving() const { return receiving_; }
  // Returns true while that message waits for its permit.
  bool input_waits() const { return request_ != nullptr && request_->resume; }
  // Returns true if that message may not advance meanwhile. Check it again after each OnTick().
  bool input_blocked() const { return input_waits() && !host_.memory().budget().roomy(); }
  // Returns true if the client has stopped within a large message, and others need that memory.
  bool input_abandoned() const;
  // Returns true while a part of the response waits for its permit.
  bool output_waits() const { return response_ != nullptr && response_->resume; }

 private:
  struct Claim {
    std::unique_ptr<Permit> permit;
    absl::AnyInvocable<void()> resume;  // Set until the permit is granted.
    int ticks = 0;                      // Since the grant.
  };
  std::shared_ptr<Claim> NewClaim(PermitPool& pool, size_t bytes);

  SessionHost& host_;
  std::shared_ptr<Claim> request_, response_;
  bool receiving_ = false;
  size_t input_bytes_ = 0;  // Since the last tick.
  int slow_ticks_ = 0;      // For how long the client has sent hardly anything.
};

}  // namespace mainstay::net
