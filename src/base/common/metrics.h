// Counters, gauges and histograms, and a registry that exports them in the Prometheus text format.
//
// Role        Each member has one MetricRegistry, which main() or the simulator creates. A module
//             registers its metrics in its constructor and keeps references to them.
// Invariants  I1 Metrics are output only. Code that needs a value gets it from the value's owner.
// Threads     All classes are thread-safe. Updating a metric uses relaxed atomics and takes no
//             lock.
// Errors      Registering an existing name with a different metric type aborts the process.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/mutex.h"

namespace mainstay {

class Counter {
 public:
  void Add(double n = 1) { value_.fetch_add(n, std::memory_order_relaxed); }

 private:
  friend class MetricRegistry;
  std::atomic<double> value_{0};
};

class Gauge {
 public:
  void Set(double v) { value_.store(v, std::memory_order_relaxed); }
  void Add(double n) { value_.fetch_add(n, std::memory_order_relaxed); }

 private:
  friend class MetricRegistry;
  std::atomic<double> value_{0};
};

class Histogram {
 public:
  explicit Histogram(std::vector<double> bounds);
  void Observe(double v);

 private:
  friend class MetricRegistry;
  // Upper bounds of the buckets in ascending order, without +Inf.
  const std::vector<double> bounds_;
  std::unique_ptr<std::atomic<uint64_t>[]> buckets_;
  std::atomic<double> sum_{0};
};

// Returns `count` histogram bucket bounds: start, start * factor, start * factor^2, and so on.
std::vector<double> ExponentialBuckets(double start, double factor, int count);

// Converts a duration to seconds, the unit of all time metrics.
inline double Seconds(std::chrono::nanoseconds span) {
  return std::chrono::duration<double>(span).count();
}

using MetricLabels = std::vector<std::pair<std::string, std::string>>;

class MetricRegistry {
 public:
  // Each Add...() method returns the metric with this name and these labels, and creates it if
  // necessary. The reference stays valid until Remove(). Metrics that differ only in their labels
  // form one family, which keeps the help text that was registered first.
  Counter& AddCounter(std::string_view name, std::string_view help, MetricLabels labels = {});
  Gauge& AddGauge(std::string_view name, std::string_view help, MetricLabels labels = {});
  Histogram& AddHistogram(std::string_view name,
                          std::string_view help,
                          std::vector<double> bounds,
                          MetricLabels labels = {});
  // Registers a gauge or counter whose value is computed by calling `read` at each scrape. `read`
  // may run on any thread and must not block.
  void AddGaugeFn(std::string_view name,
                  std::string_view help,
                  std::function<double()> read,
                  MetricLabels labels = {});
  void AddCounterFn(std::string_view name,
                    std::string_view help,
                    std::function<double()> read,
                    MetricLabels labels = {});
  // Removes the metric with this name and these labels, for example when a peer leaves the cluster.
  // REQUIRES: no reference to the metric is still in use.
  void Remove(std::string_view name, const MetricLabels& labels);
  // Returns all metrics in the Prometheus text format (version 0.0.4), sorted by name.
  std::string RenderText() const;

 private:
  enum class Type : uint8_t { kCounter, kGauge, kHistogram };
  struct Instrument {
    std::unique_ptr<Counter> counter;
    std::unique_ptr<Gauge> gauge;
    std::unique_ptr<Histogram> histogram;
    std::function<double()> read;
  };
  struct Family {
    Type type;
    std::string help;
    // The family's metrics, keyed by their labels in Prometheus text format.
    std::map<std::string, Instrument> by_labels;
  };
  Instrument& Find(std::string_view name,
                   std::string_view help,
                   Type type,
                   const MetricLabels& labels) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  mutable Mutex mu_;
  std::map<std::string, Family, std::less<>> families_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay
