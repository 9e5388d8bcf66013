// ResponseStreamer: sends what is read on the pool, ahead of the client by a bounded amount only.
//
// Threads     The call's loop; `produce` runs on the pool, never twice at a time.
// Ownership   Part of the call's StreamHandler. What a running `produce` needs outlives it.
// Limits      ServicesOptions::read_ahead_bytes_max plus one step, sent and not written. A client
//             that hardly reads cannot pin the data of `produce` indefinitely: see EndIfSlow().
#pragma once

#include <chrono>
#include <memory>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "api/rpc/status.h"
#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/status.h"
#include "base/env/executor.h"

namespace mainstay::rpc {

class ResponseStreamer {
 public:
  struct Step {
    std::vector<BufferChain> parts;
    bool done = false;
    GrpcStatus status;  // with `done`
    // Not OK: a read from the store has failed, and the call ends as FinishFailedRead() decides.
    Status read_error = {};
    size_t held_bytes = 0;  // see Start()
  };
  using Produce = absl::AnyInvocable<Step()>;
  using UnderPressure = absl::AnyInvocable<bool()>;
  // kMessages: each part is a message. kParts: parts of the message that SendBegin() announced.
  enum class Mode : uint8_t { kMessages, kParts };

  ResponseStreamer(Call& call, Mode mode, Produce produce);  // on Services::long_response_pool()
  ResponseStreamer(Call& call, Mode mode, WorkPool& pool, Produce produce);
  ResponseStreamer(const ResponseStreamer&) = delete;
  ResponseStreamer& operator=(const ResponseStreamer&) = delete;
  ~ResponseStreamer();
  // `held_bytes` is the memory that `produce` keeps for later steps. It counts in the connection's
  // memory budget until the next step reports a new value. The call ends if it does not fit.
  void Start(size_t held_bytes = 0);
  // From now on, every `period`: if `pressing` says that what is held is missed elsewhere, and the
  // client took less than ServicesOptions::slow_progress_bytes_min since the last look, the call
  // ends with `error` and `produce` is let go of.
  void EndIfSlow(std::chrono::nanoseconds period, UnderPressure under_pressure, Error error);
  // The same where `produce` holds detached cursors that read `read_revision` or later. They are
  // missed once a compaction waits for them, once they keep a store that has been replaced, or, with
  // `uses_sort_budget`, once that budget runs short. If they are missed for
  // ServicesOptions::slow_range_periods_max periods, the call ends however fast its client reads.
  void EndIfSlowWithCursors(int64_t read_revision, bool uses_sort_budget, Error error);
  void OnWritten(size_t bytes);

 private:
  struct Shared {
    ResponseStreamer* owner;  // null once the streamer is gone; the loop's thread
    Produce produce;
    Step step;
  };
  struct Limit {
    std::chrono::nanoseconds period{0};
    UnderPressure under_pressure;
    Error error = Error::kOk;
    int pressure_periods_max = 0;  // 0: no limit
  };
  // Returns false if the bytes do not fit; the call has ended then.
  bool CountHeld(size_t bytes);
  void ScheduleProgressCheck();
  void CheckProgress();
  void Kick();
  void OnStep();

  Call& call_;
  const Mode mode_;
  WorkPool& pool_;
  std::shared_ptr<Shared> shared_;
  Limit limit_;
  size_t unwritten_ = 0;
  size_t written_ = 0;        // since the last look
  int pressure_periods_ = 0;  // in a row
  bool running_ = false;
  bool awaits_capacity_ = false;  // in the memory budget of the connection
  bool done_ = false;
};

// A handler that is nothing but a streamer: for unary answers that are streamed.
class StreamerHandler : public StreamHandler {
 public:
  StreamerHandler(Call& call, ResponseStreamer::Mode mode, ResponseStreamer::Produce produce)
      : streamer_(call, mode, std::move(produce)) {}
  void OnMessage(Buffer) override {}
  void OnWritten(size_t bytes) override { streamer_.OnWritten(bytes); }
  ResponseStreamer& streamer() { return streamer_; }

 private:
  ResponseStreamer streamer_;
};

}  // namespace mainstay::rpc
