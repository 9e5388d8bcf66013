// The member's own instruments: its identity, its quota, and what is read from its state at each
// scrape.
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
  struct Sources {
    std::function<double()> db_size;
    std::function<double()> db_size_in_use;
    std::function<double()> revision;
    std::function<double()> compact_revision;
    std::function<double()> open_views;
    std::function<mvcc::Store::ReaderCosts()> reader_costs;
    std::function<double()> auth_revision;
  };
  // The sources are asked until this object goes.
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
