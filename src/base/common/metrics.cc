#include "base/common/metrics.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <limits>

#include "absl/strings/str_replace.h"
#include "fmt/format.h"

#include "base/common/check.h"

namespace mainstay {
namespace {

std::string RenderLabels(const MetricLabels& labels) {
  std::string out;
  for (const auto& [key, value] : labels) {
    if (!out.empty()) {
      out.push_back(',');
    }
    const std::string escaped =
        absl::StrReplaceAll(value, {{"\\", "\\\\"}, {"\"", "\\\""}, {"\n", "\\n"}});
    out += fmt::format("{}=\"{}\"", key, escaped);
  }
  return out;
}

// Formats a number as Prometheus's Go client does: with the fewest digits that represent it
// exactly, and with an exponent if its magnitude is below 1e-4 or at least 1e6.
std::string Number(double v) {
  if (std::isinf(v)) {
    return v > 0 ? "+Inf" : "-Inf";
  }
  if (std::isnan(v)) {
    return "NaN";
  }
  const bool plain = v == 0 || (std::fabs(v) >= 1e-4 && std::fabs(v) < 1e6);
  const auto format = plain ? std::chars_format::fixed : std::chars_format::scientific;
  char text[32];
  return {text, std::to_chars(text, text + sizeof text, v == 0 ? 0 : v, format).ptr};
}

// Appends the line of one sample. `bound` is the label "le" of a histogram's bucket, or is empty.
void AppendSample(std::string_view name,
                  std::string_view suffix,
                  std::string_view labels,
                  std::string_view bound,
                  std::string_view value,
                  std::string& out) {
  out.append(name).append(suffix);
  if (!bound.empty()) {
    out.append("{").append(labels).append(labels.empty() ? "le=\"" : ",le=\"");
    out.append(bound).append("\"}");
  } else if (!labels.empty()) {
    out.append("{").append(labels).append("}");
  }
  out.append(" ").append(value).append("\n");
}

}  // namespace

Histogram::Histogram(std::vector<double> bounds)
    : bounds_(std::move(bounds)), buckets_(new std::atomic<uint64_t>[bounds_.size() + 1]()) {
  MS_CHECK(std::is_sorted(bounds_.begin(), bounds_.end()));
}

void Histogram::Observe(double v) {
  const auto bucket = std::lower_bound(bounds_.begin(), bounds_.end(), v) - bounds_.begin();
  buckets_[static_cast<size_t>(bucket)].fetch_add(1, std::memory_order_relaxed);
  sum_.fetch_add(v, std::memory_order_relaxed);
}

std::vector<double> ExponentialBuckets(double start, double factor, int count) {
  std::vector<double> out;
  for (int i = 0; i < count; ++i) {
    out.push_back(start);
    start *= factor;
  }
  return out;
}

MetricRegistry::Instrument& MetricRegistry::Find(std::string_view name,
                                                 std::string_view help,
                                                 Type type,
                                                 const MetricLabels& labels) {
  auto family = families_.find(name);
  if (family == families_.end()) {
    family = families_.emplace(std::string(name), Family{type, std::string(help), {}}).first;
  }
  MS_CHECK_MSG(family->second.type == type, std::string(name));
  return family->second.by_labels[RenderLabels(labels)];
}

Counter& MetricRegistry::AddCounter(std::string_view name,
                                    std::string_view help,
                                    MetricLabels labels) {
  MutexLock lock(mu_);
  Instrument& at = Find(name, help, Type::kCounter, labels);
  if (at.counter == nullptr) {
    at.counter = std::make_unique<Counter>();
  }
  return *at.counter;
}

Gauge& MetricRegistry::AddGauge(std::string_view name, std::string_view help, MetricLabels labels) {
  MutexLock lock(mu_);
  Instrument& at = Find(name, help, Type::kGauge, labels);
  if (at.gauge == nullptr) {
    at.gauge = std::make_unique<Gauge>();
  }
  return *at.gauge;
}

Histogram& MetricRegistry::AddHistogram(std::string_view name,
                                        std::string_view help,
                                        std::vector<double> bounds,
                                        MetricLabels labels) {
  MutexLock lock(mu_);
  Instrument& at = Find(name, help, Type::kHistogram, labels);
  if (at.histogram == nullptr) {
    at.histogram = std::make_unique<Histogram>(std::move(bounds));
  }
  return *at.histogram;
}

void MetricRegistry::AddGaugeFn(std::string_view name,
                                std::string_view help,
                                std::function<double()> read,
                                MetricLabels labels) {
  MutexLock lock(mu_);
  Find(name, help, Type::kGauge, labels).read = std::move(read);
}

void MetricRegistry::AddCounterFn(std::string_view name,
                                  std::string_view help,
                                  std::function<double()> read,
                                  MetricLabels labels) {
  MutexLock lock(mu_);
  Find(name, help, Type::kCounter, labels).read = std::move(read);
}

void MetricRegistry::Remove(std::string_view name, const MetricLabels& labels) {
  MutexLock lock(mu_);
  if (const auto family = families_.find(name); family != families_.end()) {
    family->second.by_labels.erase(RenderLabels(labels));
  }
}

std::string MetricRegistry::RenderText() const {
  static constexpr std::string_view kTypeNames[] = {"counter", "gauge", "histogram"};
  std::string out;
  MutexLock lock(mu_);
  for (const auto& [name, family] : families_) {
    out += fmt::format("# HELP {} {}\n# TYPE {} {}\n", name, family.help, name,
                       kTypeNames[static_cast<size_t>(family.type)]);
    for (const auto& [labels, at] : family.by_labels) {
      if (at.histogram != nullptr) {
        const Histogram& h = *at.histogram;
        uint64_t below = 0;
        for (size_t i = 0; i <= h.bounds_.size(); ++i) {
          below += h.buckets_[i].load(std::memory_order_relaxed);
          const double bound =
              i < h.bounds_.size() ? h.bounds_[i] : std::numeric_limits<double>::infinity();
          AppendSample(name, "_bucket", labels, Number(bound), fmt::format_int(below).c_str(), out);
        }
        AppendSample(name, "_sum", labels, {}, Number(h.sum_.load(std::memory_order_relaxed)), out);
        AppendSample(name, "_count", labels, {}, fmt::format_int(below).c_str(), out);
        continue;
      }
      const double value = at.read      ? at.read()
                           : at.counter ? at.counter->value_.load()
                           : at.gauge   ? at.gauge->value_.load()
                                        : 0;
      AppendSample(name, "", labels, {}, Number(value), out);
    }
  }
  return out;
}

}  // namespace mainstay
