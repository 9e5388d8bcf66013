// Implements `check perf` and `check datascale`, which put a write load on the cluster and measure
// its performance or memory use.
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <cmath>
#include <cstdlib>
#include <limits>
#include <map>
#include <random>
#include <thread>

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/common/url.h"
#include "base/fetch/http_client.h"
#include "cmd/cli/progress_bar.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {
namespace {

using SteadyClock = std::chrono::steady_clock;

// The workload that a value of --load selects.
struct Load {
  int writes_per_s;  // Target write rate of `check perf`.
  int clients;       // Number of concurrent clients.
  int keys;          // Number of keys that `check datascale` writes.
};

std::optional<Load> FindLoad(const std::string& name) {
  static const std::map<std::string, Load> loads{{"s", {150, 50, 10'000}},
                                                 {"m", {1000, 200, 100'000}},
                                                 {"l", {8000, 500, 1'000'000}},
                                                 {"xl", {15'000, 1000, 3'000'000}}};
  static const std::map<std::string, std::string> names{
      {"small", "s"}, {"medium", "m"}, {"large", "l"}, {"xLarge", "xl"}};
  const auto alias = names.find(name);
  const auto it = loads.find(alias == names.end() ? name : alias->second);
  return it == loads.end() ? std::nullopt : std::optional(it->second);
}

// The latencies and error counts that all writer threads have collected.
struct Results {
  Mutex mu;
  std::vector<double> latencies_s ABSL_GUARDED_BY(mu);
  std::map<std::string, int> errors ABSL_GUARDED_BY(mu);
};

// Schedules the writes of all writer threads, until the time `end` or until `count_max` writes have
// started. It limits the total rate to `per_s` writes per second, unless `per_s` is 0. This class
// is thread-safe.
class WriteSchedule {
 public:
  WriteSchedule(double per_s, SteadyClock::time_point end, int64_t count_max)
      : start_(SteadyClock::now()), per_s_(per_s), end_(end), count_max_(count_max) {}

  // Blocks until the next write is due and returns true. Returns false if the run is over.
  bool Next() {
    const int64_t n = next_.fetch_add(1, std::memory_order_relaxed);
    if (n >= count_max_) {
      return false;
    }
    if (per_s_ > 0) {
      const auto due = start_ + std::chrono::duration_cast<SteadyClock::duration>(
                                    std::chrono::duration<double>(static_cast<double>(n) / per_s_));
      if (due >= end_) {
        return false;
      }
      std::this_thread::sleep_until(due);  // Sleep to hold the target write rate.
    }
    return SteadyClock::now() < end_;
  }
  int64_t writes_started() const { return next_.load(std::memory_order_relaxed); }

 private:
  const SteadyClock::time_point start_;
  const double per_s_;
  const SteadyClock::time_point end_;
  const int64_t count_max_;
  std::atomic<int64_t> next_{0};  // Sequence number of the next write, shared by all writers.
};

// The body of a writer thread. It puts random keys under `prefix` until `schedule` ends the run.
void Write(client::Client& client,
           const std::string& prefix,
           size_t key_bytes,
           size_t value_bytes,
           WriteSchedule& schedule,
           Results& results) {
  std::random_device seed;
  std::mt19937_64 random(seed());
  pb::PutRequest request;
  request.set_value(std::string(value_bytes, '\0'));
  while (schedule.Next()) {
    std::string key(key_bytes, '\0');
    StoreLE<uint64_t>(key.data(), random());
    request.set_key(prefix + key);
    const auto start = SteadyClock::now();
    const auto response = client.Put(request);
    const std::chrono::duration<double> took = SteadyClock::now() - start;
    MutexLock lock(results.mu);
    if (response.ok()) {
      results.latencies_s.push_back(took.count());
    } else {
      ++results.errors[ErrorText(response.status())];
    }
  }
}

// Deletes the keys that the check wrote. It then compacts if --auto-compact is set, and defragments
// if --auto-defrag is set.
int CleanUp(const Invocation& in,
            Session& session,
            client::Client& client,
            const std::string& prefix) {
  const client::CallOptions timed{.timeout = std::chrono::seconds(30)};
  pb::DeleteRangeRequest request;
  request.set_key(prefix);
  request.set_range_end(client::PrefixEnd(prefix));
  const auto deleted = client.DeleteRange(request, timed);
  if (!deleted.ok()) {
    Out(fmt::format("FAIL: Cleanup failed during key deletion: ERROR({})\n",
                    ErrorText(deleted.status())));
    return kExitOk;
  }
  if (in.flags.Bool("auto-compact")) {
    const int64_t revision = deleted->header().revision();
    Out(fmt::format("Compacting with revision {}\n", revision));
    pb::CompactionRequest compact;
    compact.set_revision(revision);
    compact.set_physical(true);
    MS_RETURN_IF_FAILED(ExitAfterCall(client.Compact(compact, timed).status()));
    Out(fmt::format("Compacted with revision {}\n", revision));
  }
  if (in.flags.Bool("auto-defrag")) {
    for (const std::string& endpoint : session.endpoints()) {
      Out(fmt::format("Defragmenting {}\n", GoQuote(endpoint)));
      std::unique_ptr<client::Client> one;
      MS_RETURN_IF_FAILED(session.Connect(endpoint, one));
      MS_RETURN_IF_FAILED(ExitAfterCall(one->Defragment(timed).status()));
      Out(fmt::format("Defragmented {}\n", GoQuote(endpoint)));
    }
  }
  return kExitOk;
}

// Fails if any key already exists under `prefix`. `check perf` and `check datascale` delete all
// keys under the prefix when they finish, so they would destroy the user's data.
int RefuseExistingKeys(client::Client& client, const std::string& prefix) {
  pb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(client::PrefixEnd(prefix));
  request.set_limit(1);
  const auto response = client.Range(request);
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  if (!response->kvs().empty()) {
    return Fail(kExitInvalidInput,
                fmt::format("prefix {} has keys. Delete with 'etcdctl del --prefix {}' first",
                            GoQuote(prefix), prefix));
  }
  return kExitOk;
}

// Prints each distinct error with its count, and returns true if there were no errors. The writer
// threads must have exited.
bool PrintErrors(const Results& results) ABSL_NO_THREAD_SAFETY_ANALYSIS {
  if (results.errors.empty()) {
    return true;
  }
  Out("FAIL: too many errors\n");
  for (const auto& [text, count] : results.errors) {
    Out(fmt::format("FAIL: ERROR({}) -> {}\n", text, count));
  }
  return false;
}

// Prints a verdict on the throughput, the slowest request and the standard deviation of the
// latency, and returns true if all checks pass. The writer threads must have exited, because
// `results` is read without its lock.
bool EvaluateResults(const Results& results,
                     const Load& load,
                     double seconds) ABSL_NO_THREAD_SAFETY_ANALYSIS {
  bool ok = PrintErrors(results);
  const auto count = static_cast<double>(results.latencies_s.size());
  double sum = 0;
  double slowest = 0;
  for (const double latency : results.latencies_s) {
    sum += latency;
    slowest = std::max(slowest, latency);
  }
  double squares = 0;
  for (const double latency : results.latencies_s) {
    squares += (latency - sum / count) * (latency - sum / count);
  }
  const double rate = count / seconds;
  const double deviation = count > 0 ? std::sqrt(squares / count) : 0;
  const int shown = static_cast<int>(rate) + 1;
  if (rate / load.writes_per_s <= 0.9) {
    Out(fmt::format("FAIL: Throughput too low: {} writes/s\n", shown));
    ok = false;
  } else {
    Out(fmt::format("PASS: Throughput is {} writes/s\n", shown));
  }
  if (slowest > 0.5) {
    Out(fmt::format("Slowest request took too long: {:f}s\n", slowest));
    ok = false;
  } else {
    Out(fmt::format("PASS: Slowest request took {:f}s\n", slowest));
  }
  if (deviation > 0.1) {
    Out(fmt::format("Stddev too high: {:f}s\n", deviation));
    ok = false;
  } else {
    Out(fmt::format("PASS: Stddev is {:f}s\n", deviation));
  }
  return ok;
}

// What both checks need before they begin to write.
struct CheckSetup {
  Load load{};
  Session session;
  std::string prefix;
  std::vector<std::unique_ptr<client::Client>> clients;

  // Reads the flags, connects the clients, and checks that the prefix is empty. Returns an exit code.
  int Open(Invocation& in) {
    const std::optional<Load> found = FindLoad(in.flags.String("load"));
    if (!found.has_value()) {
      return Fail(kExitBadFeature, fmt::format("unknown load option {}", in.flags.String("load")));
    }
    load = *found;
    prefix = in.flags.String("prefix");
    MS_RETURN_IF_FAILED(session.Open(in));
    clients.resize(static_cast<size_t>(load.clients));
    for (auto& client : clients) {
      MS_RETURN_IF_FAILED(session.Connect(client));
    }
    return RefuseExistingKeys(*clients[0], prefix);
  }
};

int RunPerf(Invocation& in) {
  constexpr std::chrono::seconds kDuration(60);
  CheckSetup check;
  MS_RETURN_IF_FAILED(check.Open(in));
  Results results;
  const auto start = SteadyClock::now();
  WriteSchedule schedule(check.load.writes_per_s, start + kDuration,
                         std::numeric_limits<int64_t>::max());
  std::chrono::duration<double> seconds{};
  {
    const ProgressBar bar(kDuration.count(), [start] {
      return std::chrono::round<std::chrono::seconds>(SteadyClock::now() - start).count();
    });
    std::vector<std::jthread> writers;
    for (auto& client : check.clients) {
      writers.emplace_back([&] { Write(*client, check.prefix, 256, 1024, schedule, results); });
    }
    writers.clear();
    seconds = SteadyClock::now() - start;
  }
  MS_RETURN_IF_FAILED(CleanUp(in, check.session, *check.clients[0], check.prefix));
  const bool ok = EvaluateResults(results, check.load, seconds.count());
  Out(ok ? "PASS\n" : "FAIL\n");
  return ok ? kExitOk : kExitError;
}

// Returns the body of the /metrics page of the server at `url`, which is read without TLS.
absl::StatusOr<std::string> FetchMetrics(const UrlParts& url) {
  MS_ASSIGN_OR_RETURN(const auto client, fetch::HttpClient::Create({}));
  const fetch::HttpRequest request{
      .url = fmt::format("http://{}{}/metrics", url.host.empty() ? "127.0.0.1" : "", url.host_port),
      .timeout = std::chrono::seconds(10),
      .response_bytes_max = 16 << 20};
  MS_ASSIGN_OR_RETURN(fetch::HttpResponse response, client->Call(request));
  return std::move(response.body);
}

// Returns the server's resident memory in bytes, read from its /metrics page. On failure, prints
// the reason and returns 0.
double ResidentBytes(std::string_view endpoint) {
  static constexpr std::string_view kName = "process_resident_memory_bytes";
  const UrlParts url = SplitUrlOrAddress(endpoint);
  if (url.scheme == "https") {
    Out("fetch error: metrics over TLS are not read; give the server --listen-metrics-urls\n");
    return 0;
  }
  const absl::StatusOr<std::string> page = FetchMetrics(url);
  if (!page.ok()) {
    Out(fmt::format("fetch error: {}\n", Message(page.status())));
    return 0;
  }
  const size_t at = page->find(fmt::format("\n{} ", kName));
  if (at == std::string::npos) {
    Out(fmt::format("could not find: {}\n", kName));
    return 0;
  }
  return std::strtod(page->c_str() + at + 1 + kName.size(), nullptr);
}

int RunDatascale(Invocation& in) {
  CheckSetup check;
  MS_RETURN_IF_FAILED(check.Open(in));
  const auto measure = [&](std::string_view when) {
    const double bytes = ResidentBytes(check.session.endpoints()[0]);
    if (bytes == 0) {
      Out(fmt::format("FAIL: Could not read process_resident_memory_bytes {} the put operations.\n",
                      when));
    }
    return bytes;
  };
  const double before = measure("before");
  if (before == 0) {
    return kExitError;
  }
  Out(fmt::format(
      "Start data scale check for work load [{} key-value pairs, 1024 bytes per key-value, {} "
      "concurrent clients].\n",
      check.load.keys, check.load.clients));
  Results results;
  WriteSchedule schedule(0, SteadyClock::time_point::max(), check.load.keys);
  {
    const ProgressBar bar(check.load.keys, [&schedule] { return schedule.writes_started(); });
    std::vector<std::jthread> writers;
    for (auto& client : check.clients) {
      writers.emplace_back([&] { Write(*client, check.prefix, 512, 512, schedule, results); });
    }
  }
  const double after = measure("after");
  if (after == 0) {
    return kExitError;
  }
  MS_RETURN_IF_FAILED(CleanUp(in, check.session, *check.clients[0], check.prefix));
  if (!PrintErrors(results)) {
    return kExitError;
  }
  Out(fmt::format("PASS: Approximate system memory used : {:.2f} MB.\n",
                  (after - before) / (1024 * 1024)));
  return kExitOk;
}

}  // namespace

Command CheckCommand() {
  const FlagSpec compact{"auto-compact", 0, FlagType::kBool, "false",
                         "compact all history up to the current revision after the check"};
  const FlagSpec defrag{"auto-defrag", 0, FlagType::kBool, "false",
                        "defragment the endpoints after the check"};
  Command perf{
      .name = "perf",
      .arguments = "[options]",
      .summary = "Writes at a fixed rate for one minute, and checks throughput and latency",
      .flags = {{"load", 0, FlagType::kString, "s",
                 "workload: s (150 writes/s), m (1,000), l (8,000) or xl (15,000)"},
                {"prefix", 0, FlagType::kString, "/etcdctl-check-perf/",
                 "prefix for the test keys, which are deleted afterward; it must contain no keys"},
                compact,
                defrag},
      .run = RunPerf};
  Command datascale{
      .name = "datascale",
      .arguments = "[options]",
      .summary = "Writes many keys, and reports how much the first endpoint's memory use grew",
      .flags = {{"load", 0, FlagType::kString, "s",
                 "workload: s (10,000 keys), m (100,000), l (1,000,000) or xl (3,000,000)"},
                {"prefix", 0, FlagType::kString, "/etcdctl-check-datascale/",
                 "prefix for the test keys, which are deleted afterward; it must contain no keys"},
                compact,
                defrag},
      .run = RunDatascale};
  return {.name = "check",
          .summary = "Commands that test the cluster's performance and memory use",
          .group = "Utility commands",
          .subcommands = {datascale, perf}};
}

}  // namespace mainstay::cmd
