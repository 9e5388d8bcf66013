// Http2Intake decides how much a client may send on an HTTP/2 connection.
//
// Role        Large requests are slowed down with the flow-control windows of their streams. Small
//             ones fit into any window, so they are slowed down by not reading from the socket.
// Threads     It is used on the connection's event loop.
// Sources     RFC 9113, section 6.9.
#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "net/server/stream_permits.h"

namespace mainstay::net {

class Http2Intake {
 public:
  // Sends the server's settings on `session`, which must outlive all further calls.
  void Start(nghttp2_session* session, const ServerOptions& options) {
    session_ = session;
    if (options.paced_bytes > 0 && options.paced_bytes < kAmpleBudgetBytes) {
      usual_ = initial_ =
          std::max(kNarrowWindow, static_cast<int32_t>(options.paced_bytes / kWindowsPerBudget));
    }
    const std::array<nghttp2_settings_entry, 3> settings = {
        {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, static_cast<uint32_t>(initial_)},
         {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(options.header_bytes_max)},
         {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, options.max_concurrent_streams}}};
    // If the number of streams is unlimited, omit the last setting, MAX_CONCURRENT_STREAMS. Clients
    // take its absence to mean that there is no limit.
    const bool limited = options.max_concurrent_streams != UINT32_MAX;
    nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), limited ? 3 : 2);
    nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kConnectionWindow);
  }

  // Refills the window of stream `id` if it is half used, unless the stream waits for a permit. Returns
  // false on failure.
  bool Refill(int32_t id, const StreamPermits& permits) {
    const int32_t wanted = permits.input_waits() ? kNarrowWindow
                           : permits.receiving() ? kStreamWindow
                                                 : initial_;
    // This is negative if the initial window has shrunk below what the client had sent.
    const int32_t left = nghttp2_session_get_stream_effective_local_window_size(session_, id) -
                         nghttp2_session_get_stream_effective_recv_data_length(session_, id);
    return permits.input_blocked() || left > wanted / 2 ||
           nghttp2_submit_window_update(session_, NGHTTP2_FLAG_NONE, id, wanted - left) == 0;
  }

  // Narrows the initial window while this connection floods a server that has run out of permits, and
  // restores it afterward. Returns true if that has queued a frame.
  bool AdjustInitialWindow(MemoryAccount& memory, bool may_widen) {
    const bool floods =
        memory.permit_count() >= kManyRequests && memory.budget().request_permits().waiting() > 0;
    const int32_t window = floods ? kNarrowWindow : may_widen ? usual_ : initial_;
    const nghttp2_settings_entry entry{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                                       static_cast<uint32_t>(window)};
    return std::exchange(initial_, window) != window &&
           nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &entry, 1) == 0;
  }

  // Counts a complete request, and returns the ticket for OnAnswered().
  uint32_t OnRequest() {
    ++unanswered_;
    return second_;
  }
  // Stops counting a request, and clears its ticket.
  void OnAnswered(uint32_t* ticket) {
    unanswered_ -= std::exchange(*ticket, 0) == second_ ? 1U : 0U;
  }
  // Forgets the counted requests. They may be waiting for unread input, such as the release of a lock.
  // Returns true if the connection needs a flush.
  bool OnTick(MemoryAccount& memory) {
    ++second_;
    const bool adjusted = AdjustInitialWindow(memory, /*may_widen=*/true);
    return std::exchange(unanswered_, 0) >= kManyRequests || adjusted;
  }
  // Returns true if reading should pause until responses have freed some memory.
  bool ShouldPause(const MemoryAccount& memory) const {
    return unanswered_ >= kManyRequests && memory.causes_scarcity();
  }

 private:
  static constexpr int32_t kConnectionWindow = 8 << 20;
  static constexpr int32_t kNarrowWindow = kUnpermittedBytesMax;
  // With this budget, streams start with the full window, which saves large requests a round trip.
  static constexpr size_t kAmpleBudgetBytes = 512 << 20;
  static constexpr size_t kWindowsPerBudget = 4096;
  static constexpr size_t kManyRequests = 8;

  nghttp2_session* session_ = nullptr;
  int32_t usual_ = kStreamWindow;
  int32_t initial_ = kStreamWindow;  // The initial window that was announced last.
  uint32_t second_ = 1;
  size_t unanswered_ = 0;  // Requests of the current second that have no response yet.
};

}  // namespace mainstay::net
