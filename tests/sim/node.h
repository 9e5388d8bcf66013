// sim::Node: one member's machine: its disk and clock, and the process that runs on it now and
// then.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "base/common/metrics.h"
#include "base/env/disk_errors.h"
#include "member/server/server.h"
#include "tests/sim/checked_store.h"
#include "tests/sim/disk.h"
#include "tests/sim/history.h"
#include "tests/sim/machine.h"
#include "tests/sim/network.h"
#include "tests/sim/world.h"

namespace mainstay::sim {

class Node {
 public:
  struct Params {
    World& world;
    Network& network;
    History* history;  // Checks every write to the store. Null: nothing is checked.
    int number = 0;
    server::Options options;
    Latencies latencies;
    int64_t drift_ppm = 0;
  };
  explicit Node(Params params);
  ~Node();

  // Boots the machine if it is off, then the member. REQUIRES: !running().
  Status Start();
  // SIGTERM: the member ends in order.
  void Stop();
  // SIGKILL: files keep what was written.
  void Kill();
  // What was not synced is lost as `survival` says.
  void LosePower(Survival survival);
  void Pause(Span span);
  // For `span`, reads fail on all paths that contain `part`. It replaces an earlier such fault.
  void FailReads(Span span, std::string part = "");
  bool reads_fail() const { return p_.world.now() < reads_fail_until_; }
  // Removes the data directory durably. REQUIRES: !running().
  void EraseDataDir();
  // What is on the disk goes; the next start joins `cluster` as a new member. REQUIRES: !running().
  void Replace(server::JoinedCluster cluster);
  // Its place in the cluster is being given to another: nobody starts it.
  bool absent = false;

  bool running() const { return incarnation_ != nullptr; }
  // Counts starts: what belongs to an earlier one is void.
  uint64_t incarnation() const { return incarnations_; }
  // REQUIRES: running().
  server::Server& server() { return *incarnation_->server; }
  const MetricRegistry& metrics() const { return incarnation_->metrics; }
  Process& process() { return incarnation_->process; }
  const server::Server& server() const { return *incarnation_->server; }
  // Of the member that runs, or ran last.
  MemberId id() const { return id_; }
  ClusterId cluster_id() const { return cluster_id_; }
  // Of the next start.
  server::Options& options() { return p_.options; }
  std::string member_dir() const { return p_.options.data_dir + "/member"; }
  bool ready() const { return running() && incarnation_->server->ready(); }
  Disk& disk() { return disk_; }
  MachineClock& clock() { return clock_; }
  int number() const { return p_.number; }
  // Of the store that was opened last.
  const std::string& store_dir() const { return store_dir_; }
  // Called in front of every end of a process.
  void OnEnd(absl::AnyInvocable<void(bool reset)> then) { on_end_ = std::move(then); }

 private:
  struct Incarnation {
    Incarnation(World& world, const MachineClock& clock, Latencies latencies, uint64_t seed)
        : process(world, clock, latencies), random(seed) {}
    Process process;
    SeededRandom random;
    MetricRegistry metrics;
    std::unique_ptr<transport::Peers> peers;
    std::unique_ptr<server::Server> server;
  };
  StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir);
  void OnFatal(const Status& status);
  void RestartAfterDiskError();
  void End(bool crash, bool reset);

  Params p_;
  MachineClock clock_;
  Disk disk_;
  MonoTime reads_fail_until_{0};
  // No time passes during a call, so a pause between two attempts shortens the fault instead.
  DiskRetry retry_{clock_, [this](Span pause) { reads_fail_until_ -= pause; }};
  const std::unique_ptr<FileSystem> files_ = NewRetryingFileSystem(disk_, retry_);
  Survival survival_ = Survival::kEverything;
  std::unique_ptr<Incarnation> incarnation_;
  uint64_t incarnations_ = 0;
  MemberId id_;
  ClusterId cluster_id_;
  std::string store_dir_;
  uint64_t refusals_ = 0;  // of the disk, when this life began
  absl::AnyInvocable<void(bool reset)> on_end_;
};

}  // namespace mainstay::sim
