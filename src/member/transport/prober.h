// Prober: probes a member every kProbeInterval, to measure round-trip time and clock difference.
//
// Threads  The loop's.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "member/transport/link_context.h"
#include "member/transport/url_picker.h"

namespace mainstay::transport {

class Prober : public net::ResponseSink {
 public:
  Prober(const LinkContext& context, MemberId remote, UrlPicker& urls);
  ~Prober() override;

  void OnHead(int status, const net::Headers& headers) override;
  void OnBody(std::string_view bytes) override;
  void OnEnd(const net::Ended& ended) override;

 private:
  void Later();
  void Probe();
  void Answered();

  const LinkContext& context_;
  const MemberId remote_;
  const MetricLabels labels_;
  Histogram& round_trips_;
  UrlPicker& urls_;
  net::Url url_;
  std::unique_ptr<net::Exchange> exchange_;
  int status_ = 0;
  std::string body_;
  MonoTime asked_at_{};
  std::chrono::nanoseconds smoothed_{};  // 0: no answer yet
  bool healthy_ = true;                  // as the log has it
  net::LoopTimer timer_;
};

// GET /raft/probing: {"OK":true,"Now":"2026-01-02T03:04:05.678901234Z"}.
std::string ProbeAnswer(WallTime now);
// Its time; nullopt if the answer is no such thing.
std::optional<WallTime> ParseProbeAnswer(std::string_view json);

}  // namespace mainstay::transport
