// Call: one RPC in progress, whichever way it came in: a gRPC call (grpc_handler.h) or a request of
// the JSON gateway (api/http/gateway.h). Services see only this.
//
// Role        The transport makes a Call, hands it to Services::Begin() and feeds it: Incoming(),
//             HalfClosed(), Written(), Gone(). Services answer with Send() and Finish().
// Invariants  I1 after Finish() or Gone() nothing is sent and the handler gets no more calls.
//             I2 Finish() counts the call once, on whichever side it ends.
// Threads     The loop that the call belongs to, for everything.
// Ownership   Shared by the transport and the slots that wait for an answer; a StreamHandler
//             belongs to its call.
// Limits      What was sent and is not written is the sender's to bound: Written() says what left.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "api/rpc/call_trace.h"
#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/env/clock.h"
#include "net/io/response_memory.h"

namespace mainstay::rpc {

class Loop;
struct Method;

// The server's side of one streaming call. Destroyed when the call is over.
class StreamHandler {
 public:
  virtual ~StreamHandler() = default;
  // One request message, in canonical form. Server-streaming calls get exactly one.
  virtual void OnMessage(Buffer message) = 0;
  // A message was malformed. The call ends with `status` next, unless the handler ends it first.
  virtual void OnMalformed(const GrpcStatus& status) { (void)status; }
  // The client sends no more.
  virtual void OnHalfClose() {}
  // `bytes` of what was sent have left this server's memory, in the order of Send().
  virtual void OnWritten(size_t bytes) { (void)bytes; }
  // The call has ended, on either side. No message is sent or received after this.
  virtual void OnEnd() {}
};

class Call : public std::enable_shared_from_this<Call> {
 public:
  // Measures the loop's work for a call, which must outlive it. Of nested ones the outermost
  // counts. When that one ends, a call that has ended is charged to its client and logged.
  class Work {
   public:
    explicit Work(Call& call);
    Work(const Work&) = delete;
    Work& operator=(const Work&) = delete;
    ~Work();

   private:
    Call& call_;
    MonoTime began_ = kNever;  // stays kNever in a nested one
  };

  // `common_name` is that of the client's certificate, and is used only in the log.
  Call(Loop& loop, const Method& method, std::string_view address, std::string_view common_name);
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;
  virtual ~Call();

  // ---- services
  // The first value of a metadata key (lower case); nullopt if absent. Valid while the call is.
  virtual std::optional<std::string_view> Metadata(std::string_view key) const = 0;
  virtual std::string_view client_address() const = 0;
  // The common name of the client's verified certificate; nullopt without one. The gateway's calls
  // have none: etcd's come with the gateway's own.
  virtual std::optional<std::string_view> certificate_name() const = 0;
  // One whole response message. One above ServicesOptions::response_bytes_max ends the call.
  void Send(BufferChain message);
  // One response message in parts: its length first, then exactly so many bytes.
  void SendBegin(uint64_t length);
  void SendPart(BufferChain part);
  // True if a message of so many bytes must not be sent; the call has ended then.
  bool RefusedAsTooLarge(uint64_t bytes);
  // A unary answer: the message and OK.
  void Reply(BufferChain message);
  void Finish(GrpcStatus status);
  // Like Finish(), but drops the output that the client has not read; the client then sees a reset
  // instead of the status. For calls that must release their memory at once.
  void FinishUnread(GrpcStatus status);
  // While paused, the handler gets no message and no half-close, and the client gets no more
  // flow-control credit. Resuming may call the handler before this returns.
  virtual void SetInputPaused(bool paused) = 0;
  // Paces large answers by what the client's connection has unsent.
  virtual net::ResponseMemory& memory();
  // Ends the call as DeadlineExceeded after `timeout`. For a transport that keeps no deadline itself.
  void SetTimeout(std::chrono::nanoseconds timeout);
  // The handler's one timer: it replaces the one before, and is cancelled when the call ends.
  void After(std::chrono::nanoseconds delay, absl::AnyInvocable<void()> work);
  bool ended() const { return ended_; }
  Loop& loop() { return loop_; }
  const Method& method() const { return method_; }
  MonoTime started() const { return trace_.began; }
  CallTrace& trace() const { return trace_; }
  void set_handler(std::unique_ptr<StreamHandler> handler);

  // ---- the transport
  // The client's next message, unframed. One that Go's protobuf refuses ends the call; the method
  // gets any other in canonical form (base/wire/schema.h).
  void Incoming(Buffer message);
  void HalfClosed();
  void Written(size_t bytes);
  // The call is over for a reason of the transport's: the client went away or reset it
  // (kCancelled), its deadline passed (kDeadlineExceeded). Nothing can be sent any more.
  void Gone(Code code);
  // The transport is about to drop its reference, and the connection's memory budget stops counting
  // the request. If the call still waits in a queue (for Raft, a read barrier or a pool), its
  // request counts against ServicesOptions::abandoned_bytes_max until the call is destroyed.
  // Otherwise a client could fill those queues by sending large requests and canceling them.
  void Release();

 protected:
  // Whole message, or a part of one that DoSendBegin() announced.
  virtual void DoSend(BufferChain message) = 0;
  virtual void DoSendBegin(uint64_t length) = 0;
  virtual void DoSendPart(BufferChain part) = 0;
  virtual void DoFinish(const GrpcStatus& status) = 0;
  virtual void DoFinishUnread(const GrpcStatus& status) = 0;

 private:
  void End(Code code);
  void CountSent(uint64_t bytes);
  void ReleaseRequest();

  Loop& loop_;
  const Method& method_;
  mutable CallTrace trace_;
  std::unique_ptr<StreamHandler> handler_;
  uint64_t deadline_timer_ = 0, handler_timer_ = 0;       // 0 means none
  std::shared_ptr<std::atomic<size_t>> abandoned_total_;  // set while this request counts there
  bool started_request_ = false;
  bool ended_ = false;
  bool working_ = false;
  bool logged_ = false;
  friend class Services;
};

using CallPtr = std::shared_ptr<Call>;

}  // namespace mainstay::rpc
