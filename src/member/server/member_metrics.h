// member::MemberMetrics registers the metrics that describe a member as a whole: its ID, its quota,
// and gauges that are read from its state at each scrape, such as the database size.
#pragma once

#include <string>
#include <vector>

#include "base/common/metrics.h"

namespace mainstay::member {

class Components;
struct Context;

class MemberMetrics {
 public:
  // Registers the metrics. The scraping thread reads `member` until this object is destroyed.
  explicit MemberMetrics(const Components& member);
  MemberMetrics(const MemberMetrics&) = delete;
  MemberMetrics& operator=(const MemberMetrics&) = delete;
  ~MemberMetrics();

  // Updates mainstay_failure_tolerance from the connections to the other members.
  void UpdateFailureTolerance(const Context& c);

 private:
  template <class Read>
  void AddCallbackGauge(const char* name, const char* help, Read read);
  MetricRegistry& registry_;
  Gauge& tolerance_;
  Gauge& full_tolerance_;
  std::vector<std::string> callback_gauge_names_;
};

}  // namespace mainstay::member
