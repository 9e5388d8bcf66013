// A Call is one RPC in progress. It hides from the service handlers whether the request arrived
// over gRPC (grpc_handler.h) or through the JSON gateway (api/http/gateway.h).
//
// Role        The transport creates a Call, passes it to Services::Begin(), and reports events with
//             Incoming(), HalfClosed(), Written() and Gone(). Handlers respond with Send() and
//             Finish().
// Invariants  I1 After Finish() or Gone(), nothing is sent and the handler is not called again.
//             I2 Each call is counted once in the metrics, whether the server or the client ends
//                it.
// Threads     All methods must be called on the event loop that the call belongs to.
// Ownership   The transport and the pending callbacks share the Call. The Call owns its
//             StreamHandler.
// Limits      Call does not limit buffered output. A streaming handler must pace itself with
//             StreamHandler::OnWritten().
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "api/rpc/call_observer.h"
#include "api/rpc/call_trace.h"
#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/common/work_control.h"
#include "base/env/clock.h"
#include "net/http/http.h"
#include "net/io/response_memory.h"

namespace mainstay::api {

class ClientRecord;
class Loop;
struct Method;

// What a call waits for. This decides what a stall does to it (see stall_guard.h).
enum class Awaits : uint8_t {
  kNothing,
  kWrite,       // The result of a proposal.
  kBarrier,     // A read barrier.
  kDisk,        // A read on the worker pool.
  kEvents,      // The events of a watch stream.
  kKeepAlives,  // The next request of a keep-alive stream.
  kRenewal,     // The renewal of a lease.
};

// The memory of all calls that still wait in a queue after their clients have gone. Each total has the
// limit ServicesOptions::abandoned_bytes_max, and refuses only the calls that would add to it.
struct AbandonedBytes {
  std::atomic<size_t> requests{0};
  std::atomic<size_t> reserved{0};  // See Call::Reserve().
};

// Handles the server side of one streaming call. It is destroyed after the call ends.
class StreamHandler {
 public:
  virtual ~StreamHandler() = default;
  // Receives one request message. It has been validated, and is encoded exactly as protobuf's C++
  // library would encode it. A server-streaming call receives exactly one message.
  virtual void OnMessage(Buffer message) = 0;
  // Reports a malformed request message. The call then ends with `status`, unless this method ends
  // it first.
  virtual void OnMalformed(const GrpcStatus& status) { (void)status; }
  // Reports that the client will send no more messages.
  virtual void OnHalfClose() {}
  // Reports that `bytes` more bytes of response data have been written to the connection. Messages
  // are written in the order in which they were passed to Send().
  virtual void OnWritten(size_t bytes) { (void)bytes; }
  // Reports that the server or the client has ended the call. No message is sent or received
  // afterwards.
  virtual void OnEnd() {}
};

class Call : public std::enable_shared_from_this<Call> {
 public:
  // A scoped timer that measures how long the event loop works on a call, for the server log's
  // reports on slow requests and expensive clients. Create a timer wherever the event loop works on
  // a call. If timers are nested, only the outermost one measures. The call must outlive the timer.
  //
  // If the call has ended, the outermost timer's destructor also reports the finished call to the
  // CostTable and the RequestLog.
  class Work {
   public:
    explicit Work(Call& call);
    Work(const Work&) = delete;
    Work& operator=(const Work&) = delete;
    ~Work();

   private:
    Call& call_;
    // When the measurement began. It stays kNever if an enclosing Work timer already measures the
    // call, so that the time is not counted twice.
    MonoTime began_ = kNever;
  };

  // `peer` is the connection on which the call has arrived. The call keeps no reference to it.
  Call(Loop& loop, const Method& method, const net::Peer& peer);
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;
  virtual ~Call();

  // ---- Methods for service handlers.
  // Returns the first value of the lowercase metadata key `key`, or nullopt if the key is absent.
  // The result is valid until the call ends.
  virtual std::optional<std::string_view> Metadata(std::string_view key) const = 0;
  virtual std::string_view client_address() const = 0;
  // Returns the common name of the client's verified certificate, or nullopt if there is none.
  // Gateway calls always return nullopt, because etcd's gateway does not forward the client's
  // certificate either.
  virtual std::optional<std::string_view> certificate_name() const = 0;
  // Sends one complete response message. A message larger than ServicesOptions::response_bytes_max
  // ends the call with ResourceExhausted.
  void Send(BufferChain message);
  // Sends one response message incrementally. SendBegin() announces the length in bytes, and the
  // following SendPart() calls must supply exactly that many bytes.
  void SendBegin(uint64_t length);
  void SendPart(BufferChain part);
  // If a message of `bytes` bytes exceeds ServicesOptions::response_bytes_max, ends the call with
  // ResourceExhausted and returns true.
  bool RefusedAsTooLarge(uint64_t bytes);
  // Records that the call's write has been applied. If the response then cannot be sent, the client
  // gets etcd's timeout error, which means that the outcome is unknown. Any other error would
  // suggest a refusal.
  void MarkApplied();
  // Sends the response of a unary call and ends the call with status OK.
  void Reply(BufferChain message);
  // Ends the call with `status`. Does nothing if the call has already ended.
  void Finish(GrpcStatus status);
  // Like Finish(), but discards output that the client has not read yet. The client then sees a
  // stream reset instead of the status. Use it when the call must release its memory immediately.
  void FinishUnread(GrpcStatus status);
  // Pauses or resumes the input. While the input is paused, the handler receives no messages and no
  // half-close, and the client gets no more flow-control credit. Resuming may invoke the handler
  // before this method returns.
  virtual void SetInputPaused(bool paused) = 0;
  // Returns the object that limits the memory used by unsent responses on the client's connection.
  // A handler checks it before producing more of a large response. The default implementation has
  // no limit.
  virtual net::ResponseMemory& memory();
  // Charges the connection for `bytes` that the handler is about to allocate, until the call sends data
  // or charges another amount. If they do not fit, ends the call with kOverloaded and returns false.
  [[nodiscard]] bool Reserve(size_t bytes);
  // Returns a WorkControl that cancels work on any thread once the call has ended.
  WorkControl control() { return WorkControl(ended_); }
  // Ends the call with DeadlineExceeded after `timeout`. This method is for transports that do not
  // enforce deadlines themselves, such as the JSON gateway.
  void SetTimeout(std::chrono::nanoseconds timeout);
  // Runs `work` after `delay`, unless the call ends first. A call has only one timer for this
  // purpose, so a second After() cancels the first.
  void After(std::chrono::nanoseconds delay, absl::AnyInvocable<void()> work);
  bool ended() const { return ended_; }
  // Returns the flag that is set by Abandon() and by the end of the call. Any thread may read it.
  const std::atomic<bool>& abandoned() const { return abandoned_; }
  Loop& loop() { return loop_; }
  const Method& method() const { return method_; }
  MonoTime started() const { return trace_.began; }
  // Returns the statistics of the call's connection. They stay valid after the connection has closed.
  ClientRecord& client() const { return *client_; }
  CallTrace& trace() const { return trace_; }
  // Returns the observers of the audit log and the tracer. Without these features, there are none.
  const std::vector<std::unique_ptr<CallObserver>>& observers() const { return observers_; }
  // Installs the handler for the call's stream events. Does nothing if the call has ended.
  void set_handler(std::unique_ptr<StreamHandler> handler);

  // ---- Methods for the transport.
  // Delivers the client's next message, without its gRPC framing. A message that Go's protobuf
  // library would reject ends the call. Any other message is converted to canonical encoding
  // (base/wire/schema.h) and passed to the handler.
  void Incoming(Buffer message);
  // Reports that the client will send no more messages.
  void HalfClosed();
  // Reports that `bytes` more bytes of response data have been written to the connection.
  void Written(size_t bytes);
  // Reports that the client has probably left, although a response can still be sent.
  void Abandon() { abandoned_.store(true, std::memory_order_release); }
  // Reports that the transport has ended the call, so nothing more can be sent. `code` is
  // kCancelled if the client disconnected or reset the stream, and kDeadlineExceeded if the
  // deadline passed.
  void Gone(Code code);
  // Must be called by the transport just before it drops its reference to the call.
  //
  // The call may live on in a queue, for example while it waits for Raft. Its request then no
  // longer counts toward the connection's memory budget, so this method counts it toward
  // ServicesOptions::abandoned_bytes_max instead. Without that limit, a client could exhaust the
  // memory by sending large requests and canceling them.
  void Release();

 protected:
  // The transport implements these methods. Each does the I/O for the public method of the same
  // name without the "Do" prefix.
  virtual void DoSend(BufferChain message) = 0;
  virtual void DoSendBegin(uint64_t length) = 0;
  virtual void DoSendPart(BufferChain part) = 0;
  virtual void DoFinish(const GrpcStatus& status) = 0;
  virtual void DoFinishUnread(const GrpcStatus& status) = 0;
  virtual bool DoReserve(size_t bytes) { return memory().Reserve(bytes); }
  // Returns `status`, or the error that replaces it after MarkApplied() or within a message.
  GrpcStatus ForClient(GrpcStatus status) const;

 private:
  void End(const GrpcStatus& status);
  void CountSent(uint64_t bytes);
  void ReleaseRequest();

  Loop& loop_;
  const Method& method_;
  const std::shared_ptr<ClientRecord> client_;
  mutable CallTrace trace_;
  std::unique_ptr<StreamHandler> handler_;
  std::vector<std::unique_ptr<CallObserver>> observers_;
  uint64_t deadline_timer_ = 0, handler_timer_ = 0;  // Timer IDs; 0 means that no timer is set.
  size_t reserved_bytes_ = 0;
  // Null until Release() adds this call to the totals. The destructor subtracts it again.
  std::shared_ptr<AbandonedBytes> abandoned_total_;
  uint64_t unsent_part_bytes_ = 0;  // What is missing of the message that a stream has begun.
  bool started_request_ = false;
  std::atomic<bool> ended_ = false;
  std::atomic<bool> abandoned_ = false;
  bool applied_ = false;
  bool working_ = false;
  bool logged_ = false;
  struct {
    Awaits what = Awaits::kNothing;
    bool insisted = false;
    MonoTime since{0};
    std::optional<size_t> position;  // The call's index in StallGuard, while that observes it.
  } wait_;
  friend class Services;
  friend class StallGuard;
};

using CallPtr = std::shared_ptr<Call>;

}  // namespace mainstay::api
