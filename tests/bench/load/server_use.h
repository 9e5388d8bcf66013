// Measures the CPU time, memory and disk writes of server processes, as the kernel reports them.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace mainstay::bench {

struct ServerUse {
  double cpu_us = 0;          // User plus system CPU time of the server that the clients use.
  double cluster_cpu_us = 0;  // CPU time of all measured server processes together.
  uint64_t disk_bytes = 0;
  uint64_t rss_kb = 0;
  uint64_t peak_rss_kb = 0;  // The peak since the process started.
  std::map<std::string, uint64_t> counted;
};

// Measures the processes `pids` from construction until Stop(). With no processes, all results are
// zero. `events` is an optional comma-separated list of perf events to count in the first process.
// The program exits with a message if a process disappears or perf fails.
class ServerProbe {
 public:
  ServerProbe(std::vector<int> pids, const std::string& events);
  // Ends the measurement and returns the resources that the processes have used.
  ServerUse Stop();

 private:
  void StartPerf(const std::string& events);
  std::map<std::string, uint64_t> StopPerf();

  const std::vector<int> pids_;
  ServerUse before_;
  pid_t perf_ = 0;
  int control_ = -1;  // The pipe that carries commands to perf.
  int acks_ = -1;     // The pipe that carries perf's acknowledgments.
  int output_ = -1;   // The pipe that carries perf's output.
};

}  // namespace mainstay::bench
