// server::MemberMetrics registers the metrics that describe a member as a whole: its ID, its quota,
// and gauges that are read from its state at each scrape, such as the database size.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/types.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

class MemberMetrics {
 public:
  // Callbacks that return the current values of the gauges. They run on the scraping thread.
  struct Sources {
    std::function<double()> db_size;
    std::function<double()> db_size_in_use;
    std::function<double()> disk_bytes;
    std::function<double()> revision;
    std::function<double()> compact_revision;
    std::function<double()> open_views;
    std::function<mvcc::Store::ReaderCosts()> reader_costs;
    std::function<double()> auth_revision;
  };
  // Registers the metrics. The callbacks in `sources` are called until this object is destroyed.
  MemberMetrics(MetricRegistry& registry, MemberId self, int64_t quota_bytes, Sources sources);
  MemberMetrics(const MemberMetrics&) = delete;
  MemberMetrics& operator=(const MemberMetrics&) = delete;
  ~MemberMetrics();

 private:
  void AddAlwaysZeroMetrics();
  void AddCallbackGauge(const char* name, const char* help, std::function<double()> read);
  MetricRegistry& registry_;
  std::vector<std::string> callback_gauge_names_;
};

}  // namespace mainstay::server
