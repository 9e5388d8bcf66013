// ResponseStreamer sends a large response with bounded memory. It repeatedly runs a `produce`
// function on a worker pool and sends the output, but only as fast as the client reads it.
//
// Threads     All methods run on the call's event loop. `produce` runs on the pool, one step at a
//             time.
// Ownership   The call's StreamHandler owns the streamer. A running step can outlive the streamer,
//             so `produce` must own the state that it uses.
// Limits      At most ServicesOptions::read_ahead_bytes_max bytes plus one step are buffered.
//             An unfinished response can delay a compaction, so EndIfSlow() can end the call of a
//             slow client.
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

namespace mainstay::api {

class ResponseStreamer {
 public:
  // The output of one step. A step is one run of the `produce` function, which generates the next
  // parts of the response.
  struct Step {
    std::vector<BufferChain> parts;
    bool done = false;
    GrpcStatus status;  // The final status of the call. It is used only if `done` is true.
    // The error of a failed read from the store. If it is not OK, FinishFailedRead() ends the call.
    Status read_error = {};
    // Bytes that the `produce` function keeps in memory for its later steps. See Start().
    size_t held_bytes = 0;
  };
  using Produce = absl::AnyInvocable<Step()>;
  using UnderPressure = absl::AnyInvocable<bool()>;
  // With kMessages, each part is sent as a separate message. With kParts, all parts form the single
  // message that Call::SendBegin() has announced.
  enum class Mode : uint8_t { kMessages, kParts };

  ResponseStreamer(Call& call, Mode mode, Produce produce);  // Uses Services::long_response_pool().
  ResponseStreamer(Call& call, Mode mode, WorkPool& pool, Produce produce);
  ResponseStreamer(const ResponseStreamer&) = delete;
  ResponseStreamer& operator=(const ResponseStreamer&) = delete;
  ~ResponseStreamer();
  // Starts sending the response. `held_bytes` is the amount of memory that the `produce` function
  // holds at the start. This memory counts toward the connection's memory budget, and each step
  // updates the amount through Step::held_bytes. The call ends if the budget is exceeded.
  void Start(size_t held_bytes = 0);
  // Ends the call of a client that reads too slowly. An unfinished response keeps the revision that
  // it reads in the store, which ties up memory and disk space. Once per `period`, the call ends
  // with `error` if both of these conditions hold:
  //   - under_pressure() returns true, meaning that the store needs that memory or space back.
  //   - The client has read less than ServicesOptions::slow_progress_bytes_min in that period.
  void EndIfSlow(std::chrono::nanoseconds period, UnderPressure under_pressure, Error error);
  // Like EndIfSlow(), but with a built-in `under_pressure` check for responses that read key ranges
  // through cursors. `read_revision` is the oldest revision that the cursors read. The cursors
  // count as harmful in any of these cases:
  //   - They keep a compaction from deleting `read_revision`.
  //   - A Raft snapshot has replaced the store, and they keep the old store from being deleted.
  //   - They hold sorted keys in memory (`uses_sort_budget`), and half of the store's memory budget
  //     for sorting is in use.
  // If the cursors are harmful for ServicesOptions::slow_range_periods_max periods in a row, the
  // call ends even if the client reads quickly.
  void EndIfSlowWithCursors(int64_t read_revision, bool uses_sort_budget, Error error);
  // Reports that `bytes` bytes of the response have been written to the connection. The
  // StreamHandler that owns this streamer must call it from its own OnWritten().
  void OnWritten(size_t bytes);

 private:
  struct Shared {
    // The streamer, or null after it has been destroyed. Only the event loop uses this field.
    ResponseStreamer* owner;
    Produce produce;
    Step step;
  };
  struct Limit {
    std::chrono::nanoseconds period{0};
    UnderPressure under_pressure;
    Error error = Error::kOk;
    // The call ends after the response has held up the store (`under_pressure`) for this many
    // periods in a row, even if the client reads quickly. 0 means no limit.
    int pressure_periods_max = 0;
  };
  // Reserves `bytes` in the connection's memory budget. If they do not fit, ends the call and
  // returns false.
  bool CountHeld(size_t bytes);
  void ScheduleProgressCheck();
  void CheckProgress();
  // Runs the `produce` function on the worker pool to generate more output. Does nothing if the
  // function is already running or too much output is buffered.
  void Kick();
  void StartStep();
  void OnStep();

  Call& call_;
  const Mode mode_;
  WorkPool& pool_;
  std::shared_ptr<Shared> shared_;
  Limit limit_;
  size_t unwritten_ = 0;
  size_t written_ = 0;  // Bytes written to the connection since the last CheckProgress().
  // Number of consecutive periods in which this response has held up the store, for example by
  // delaying a compaction (see EndIfSlow()).
  int pressure_periods_ = 0;
  bool running_ = false;
  // True while the streamer is paused because the client's connection has too much unsent output.
  bool awaits_capacity_ = false;
  bool done_ = false;
};

// A StreamHandler that only wraps a ResponseStreamer. Unary calls use it to send a large response
// in parts.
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

}  // namespace mainstay::api
