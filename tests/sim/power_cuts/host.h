// Host is one machine of the power-cut test. It runs a production member with the RocksDB backend
// on a simulated disk, and cuts the power in the middle of a chosen activity.
//
// Threads     All public methods must be called on the World's thread, which also runs the member's
//             tasks. The background threads of the backend and of RocksDB are real threads.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <thread>

#include "base/common/metrics.h"
#include "member/server/server.h"
#include "tests/sim/incarnation.h"
#include "tests/sim/machine.h"
#include "tests/sim/network.h"
#include "tests/sim/power_cuts/journal.h"
#include "tests/sim/rocks_disk.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

// The work that a disk operation belongs to. kOther stands for any other work. A power cut that
// interrupts no disk operation also counts as kOther.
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
    member::Options options;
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
  // Plans a power cut, and replaces the previous plan. The first `skipped` disk operations of
  // `activity` succeed, and the next one triggers the cut. If `delay` is 0, the power fails during
  // that operation. Otherwise it fails `delay` operations later, whatever their activity is.
  void PlanCut(Activity activity, uint64_t skipped, uint64_t delay);
  // Cancels the planned cut. Disk operations are still added to the journal.
  void CancelCut();
  // Cuts the power if it is still on, ends the process, and restores the power. Returns the
  // activity that the cut interrupted.
  Activity PowerCycle(Survival survival, Random& random);
  // Returns true if the member has installed a snapshot since the last call. Disk operations then
  // stop counting as kSnapshotInstall.
  bool TakeInstall();

  bool powered() { return disk_.disk().powered(); }
  bool running() const { return incarnation_ != nullptr; }
  member::Server& server() { return *incarnation_->server; }  // REQUIRES: running().
  member::Options& options() { return p_.options; }

 private:
  StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir);
  // Adds a disk operation of the calling thread to the journal, and returns its activity.
  Activity Observe(const DiskStep& step);
  // Returns the activity of a disk operation on the World's thread, judging by the file's path.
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
  std::unique_ptr<Incarnation> incarnation_;
  uint64_t installs_ = 0;  // The snapshots of this process that TakeInstall() has reported.
};

}  // namespace mainstay::sim
