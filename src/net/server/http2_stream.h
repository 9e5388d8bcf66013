// Declares Http2Stream. Its methods are defined in http2_session.cc, because they need the private
// state of the session that owns the stream.
#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/io/block_cache.h"
#include "net/server/http2_memory.h"
#include "net/server/session.h"
#include "net/server/stream_permits.h"

namespace mainstay::net {

// An estimate of the memory that each open stream uses, not counting its headers. It covers the
// Http2Stream object, nghttp2's state and the request handler's state.
inline constexpr size_t kStreamOverheadBytes = 2560;

class Http2Session;

// One request and its response on an HTTP/2 connection.
class Http2Stream final : public Stream, public InCachedBlock {
 public:
  Http2Stream(Http2Session& session, int32_t id, SessionHost& host)
      : session_(session), id_(id), charge_(host.memory()), permits_(host) {
    peer_ = &host.peer();
    loop_ = &host.loop();
    head_.http2 = true;
  }
  void SendHead(int status, const FieldList& fields) override;
  void SendBody(BufferChain body) override;
  void End(const FieldList& trailers) override;
  void RespondHeadOnly(int status, const FieldList& fields) override;
  void Reset(uint32_t http2_error) override;
  size_t unsent_bytes() const override { return body_.bytes(); }
  void SetInputPaused(bool paused) override;
  bool MayReceive(size_t bytes) override;
  void OnReceived() override { permits_.OnReceived(); }
  void WhenPermitted(absl::AnyInvocable<void()> produce) override {
    permits_.WhenPermitted(std::move(produce));
    Recount();
  }
  bool scarce() const override { return permits_.scarce(); }
  bool HasCapacity(Source source) const override;
  void WhenCapacityAvailable(absl::AnyInvocable<void()> resume) override;
  void Expect(size_t bytes) override;
  bool Reserve(size_t bytes) override;
  void Exempt() override { exempt_ = true; }
  void MarkExecuted() override { executed_ = true; }

 private:
  friend class Http2Session;
  void SubmitHead(int status, const FieldList& fields, const nghttp2_data_provider* body);
  void Resume();
  void OnTick(MonoTime now);
  // Lets the client send more on this stream, unless its input is paused.
  void RefillWindow();
  // Recomputes how much memory this stream holds, and updates the connection's totals: its memory
  // usage (MemoryAccount) and its unsent response bytes.
  void Recount();
  void ResetIfOverBudget();
  // Ends the stream because memory is short, and frees the stream's buffers. This destroys the
  // request's handler (sink_), so the handler itself must not call this method.
  void Refuse();
  void FreeHead();
  // Returns the memory that this stream uses apart from its request and response bodies. Header
  // bytes count twice, because a string's capacity can be twice its size.
  size_t fixed_bytes() const { return kStreamOverheadBytes + 2 * header_bytes_; }
  size_t buffered_bytes() const {
    return charge_.bytes() - std::min(charge_.bytes(), fixed_bytes());
  }

  Http2Session& session_;
  const int32_t id_;
  MemoryCharge charge_;
  StreamPermits permits_;
  std::unique_ptr<StreamSink> sink_;
  size_t header_bytes_ = 0;
  bool head_received_ = false;
  bool peer_done_ = false;  // The client has ended or reset the stream.
  bool head_sent_ = false;
  bool ended_ = false;
  bool reset_ = false;
  bool refused_ = false;  // True if the stream has stopped counting toward the memory budget.
  bool deferred_ = false;
  bool input_paused_ = false;
  uint32_t intake_ticket_ = 0;  // From Http2Intake::OnRequest().
  bool grpc_ = false;
  bool exempt_ = false;
  bool executed_ = false;
  bool had_output_ = false;  // True if output was queued at the last tick.
  size_t expected_ = 0;
  size_t reserved_ = 0;
  // The amount that this stream contributes to Http2Session::response_bytes_.
  size_t response_bytes_ = 0;
  size_t postponed_bytes_ = 0;  // Likewise for Http2Session::postponed_bytes_.
  absl::AnyInvocable<void()> on_capacity_;
  BodyQueue body_;
  // True if the trailers are kGrpcOkFields. This common case is not stored in trailers_,
  // which saves an allocation.
  bool ok_trailer_ = false;
  std::vector<std::pair<std::string, std::string>> trailers_;
};

}  // namespace mainstay::net
