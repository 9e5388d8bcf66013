// Lets a test read a metric as a monitoring system would.
#pragma once

#include <string>

#include "base/common/check.h"
#include "base/common/metrics.h"

namespace mainstay {

// Returns the value of `series`, which is a metric's name followed by its labels, if it has any.
// REQUIRES: the series exists.
inline double MetricValue(const MetricRegistry& metrics, const std::string& series) {
  const std::string page = metrics.RenderText();
  const size_t at = page.find("\n" + series + " ");
  MS_CHECK_MSG(at != std::string::npos, series);
  return std::stod(page.substr(at + series.size() + 2));
}

}  // namespace mainstay
