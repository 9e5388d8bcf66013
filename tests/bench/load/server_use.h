// ServerUse: what a server process spent between two moments, as the kernel counts it.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace mainstay::bench {

struct ServerUse {
  double cpu_us = 0;          // user and system, of the first process
  double cluster_cpu_us = 0;  // of all
  uint64_t disk_bytes = 0;
  uint64_t rss_kb = 0;
  uint64_t peak_rss_kb = 0;  // since the process began
  std::map<std::string, uint64_t> counted;
};

// Counts from its construction until Stop(). `pids` may be empty: then all is zero. `events`: of
// perf, with commas between, counted in the first process; may be empty.
// Errors   A process that is gone, or a perf that cannot count, ends the program with a message.
class ServerProbe {
 public:
  ServerProbe(std::vector<int> pids, const std::string& events);
  ServerUse Stop();

 private:
  void StartPerf(const std::string& events);
  std::map<std::string, uint64_t> StopPerf();

  const std::vector<int> pids_;
  ServerUse before_;
  pid_t perf_ = 0;
  int control_ = -1;  // commands to perf
  int acks_ = -1;  // its acknowledgements
  int output_ = -1;   // what it prints
};

}  // namespace mainstay::bench
