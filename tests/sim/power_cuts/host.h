// Host is one machine of the power-cut test. It runs a production member with the RocksDB backend
// on a simulated disk, and cuts the power in the middle of a chosen activity.
//
// Threads     The member's tasks run on the World's thread, which also makes all calls. The threads
//             of the backend and of RocksDB are real.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <thread>

#include "base/common/metrics.h"
#include "member/server/server.h"
#include "tests/sim/machine.h"
#include "tests/sim/network.h"
#include "tests/sim/power_cuts/journal.h"
#include "tests/sim/rocks_disk.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// The work that a disk operation belongs to. kOther includes the time between operations.
enum class Activity : uint8_t {
  kWal,
  kValueLog,
  kFlush,
  kTableCompaction,
  kGarbageCollection,
  kCheckpoint,
  kSnapshotInstall,
  kShutdown,
  kRecovery,
  kOther,
};
inline constexpr std::array<std::string_view, 10> kActivityNames = {"WAL",
                                                                    "value log",
                                                                    "flush",
                                                                    "RocksDB compaction",
                                                                    "garbage collection",
                                                                    "index checkpoint",
                                                                    "snapshot install",
                                                                    "shutdown",
                                                                    "recovery",
                                                                    "other"};

class Host {
 public:
  struct Params {
    World& world;
    Network& network;
    Journal& journal;
    int number = 0;
    server::Options options;
    backend::RocksOptions rocks;
  };
  explicit Host(Params params);
  ~Host();

  // Opens the data directory and starts the member's tasks, which run with the World. All disk
  // operations count as kRecovery until EndRecovery() is called.
  Status Start();
  void EndRecovery() { phase_ = Activity::kOther; }
  // Ends the process. This is a graceful shutdown if the power is on.
  void Stop();
  // Lets `skipped` disk operations of `activity` pass, and cuts the power `delay` operations of any
  // kind after the next one. Replaces the previous plan.
  void PlanCut(Activity activity, uint64_t skipped, uint64_t delay);
  void CancelCut();
  // Cuts the power if it is still on, ends the process, and restores the power. Returns the
  // activity that the cut interrupted.
  Activity PowerCycle(Survival survival, Random& random);
  // Returns true if the member has installed a snapshot since the last call.
  bool TakeInstall();

  bool powered() { return disk_.disk().powered(); }
  bool running() const { return process_ != nullptr; }
  server::Server& server() { return *process_->server; }  // REQUIRES: running().
  server::Options& options() { return p_.options; }

 private:
  struct MemberProcess {
    MemberProcess(World& world, const MachineClock& clock)
        : tasks(world, clock, {}), random(world.random().Next64()) {}
    Process tasks;
    SeededRandom random;
    MetricRegistry metrics;
    std::unique_ptr<transport::Peers> peers;
    std::unique_ptr<server::Server> server;
    uint64_t installs = 0;
  };
  StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir);
  // Returns the activity of a step that the calling thread takes, and adds the step to the journal.
  Activity Observe(const DiskStep& step);
  Activity ActivityOfMember(const DiskStep& step) const;

  Params p_;
  const std::thread::id world_thread_ = std::this_thread::get_id();
  MachineClock clock_;
  RocksDisk disk_;
  // Unless this is kOther, it is the activity of all disk operations.
  std::atomic<Activity> phase_ = Activity::kOther;
  std::atomic<Activity> interrupted_ = Activity::kOther;
  Activity previous_ = Activity::kOther;  // The activity of the last step on the World's thread.
  std::string store_dir_;                 // The most recently opened store.
  std::unique_ptr<MemberProcess> process_;
};

}  // namespace mainstay::sim
