// Node is the simulated machine of one member. It owns the disk and the clock, which persist across
// restarts, and it starts and stops the production member::Server that runs on them.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "base/common/metrics.h"
#include "base/env/disk_errors.h"
#include "member/datadir/restore.h"
#include "member/server/server.h"
#include "tests/sim/checked_store.h"
#include "tests/sim/disk.h"
#include "tests/sim/history.h"
#include "tests/sim/incarnation.h"
#include "tests/sim/machine.h"
#include "tests/sim/network.h"
#include "tests/sim/world.h"
#include "tests/support/file_backend.h"

namespace mainstay::sim {

class Node {
 public:
  struct Params {
    World& world;
    Network& network;
    History* history;  // Checks every write to the store. Null disables the checks.
    int number = 0;
    member::Options options;
    Latencies latencies;
    int64_t drift_ppm = 0;
    testing::FileBackendOptions store = {};
  };
  explicit Node(Params params);
  ~Node();

  // Powers the machine on if it is off.
  void PowerOn();
  // Powers the machine on and starts the member. Returns the error if the server
  // cannot be opened. REQUIRES: !running().
  Status Start();
  // Tries Start() once a second until it succeeds, as main() or a process supervisor would.
  void RestartUntilRunning();
  // Shuts the member down gracefully, as SIGTERM does.
  void Stop();
  // Kills the member, as SIGKILL does. All data written to files survives.
  void Kill();
  // Cuts the power. `survival` selects how much unsynced data survives.
  void LosePower(Survival survival);
  // Suspends the process for `span`, as SIGSTOP does.
  void Pause(Span span);
  // Makes reads fail for the duration `span` on all paths that contain `part`. A new call replaces
  // the effect of the previous one.
  void FailReads(Span span, std::string part = "");
  bool reads_fail() const { return p_.world.now() < reads_fail_until_; }
  // Allows the member to find its store damaged, until it next has an intact store. Without this
  // call, damage fails the run, even if the member could repair it.
  void ExpectStoreDamage() { store_damaged_ = true; }
  // The same for damage under a running member, which may go unnoticed until its next start.
  void ExpectLatentDamage() { store_damaged_ = latent_damage_ = true; }
  bool has_latent_damage() const { return latent_damage_; }
  // Sets a callback that runs once, just before the next garbage collection or before the next
  // index checkpoint is made durable.
  void OnNextStoreJob(absl::AnyInvocable<void()> then) { on_store_job_ = std::move(then); }
  // Compares the whole store with the History. REQUIRES: running().
  void CompareStore();
  const StoreCounts& store_counts() const { return store_counts_; }
  // Removes the data directory durably. REQUIRES: !running().
  void EraseDataDir();
  // Returns the content of each file in the member's directory, by its path within that directory.
  std::map<std::string, std::string> CopyDataDir();
  // Replaces the data directory with a result of CopyDataDir(). REQUIRES: !running().
  void PutDataDir(const std::map<std::string, std::string>& files);
  // Returns the content of a snapshot file of the member. REQUIRES: running().
  StatusOr<std::string> SaveSnapshot();
  // Replaces the data directory with one that is restored from `snapshot`. REQUIRES: !running().
  Status Restore(const std::string& snapshot, member::RestoreOptions options);
  // Erases the data directory and makes the next startup join `cluster`. REQUIRES: !running().
  void Replace(member::JoinedCluster cluster);
  // While this is true, the simulator does not restart the member, because it is being replaced.
  bool absent = false;
  // If set, a fatal error does not fail the run. It is passed to this function, and the member exits.
  std::function<void(const Status&)> on_exit;

  bool running() const { return incarnation_ != nullptr && incarnation_->server != nullptr; }
  // Returns the number of startups so far. Callbacks compare it to detect a restart.
  uint64_t incarnation() const { return incarnations_; }
  // server(), metrics() and process() may be called only while the member is running.
  member::Server& server() { return *incarnation_->server; }
  const MetricRegistry& metrics() const { return incarnation_->metrics; }
  Process& process() { return incarnation_->process; }
  const member::Server& server() const { return *incarnation_->server; }
  // The member ID and the cluster ID. While the member is stopped, they keep the values of its last
  // run.
  MemberId id() const { return id_; }
  ClusterId cluster_id() const { return cluster_id_; }
  // Returns the options for the next startup.
  member::Options& options() { return p_.options; }
  std::string member_dir() const { return p_.options.data_dir + "/member"; }
  bool ready() const { return running() && incarnation_->server->ready(); }
  Disk& disk() { return disk_; }
  MachineClock& clock() { return clock_; }
  int number() const { return p_.number; }
  // Returns the directory of the most recently opened store.
  const std::string& store_dir() const { return store_dir_; }
  // Sets a callback that runs just before the process exits. `reset` is false after a power loss,
  // when clients get no connection reset.
  void OnEnd(absl::AnyInvocable<void(bool reset)> then) { on_end_ = std::move(then); }
  // Sets a function that runs at each startup, after the server is opened. It returns an object,
  // such as the backup scheduler, that belongs to the member's process. That object is destroyed
  // just before the server stops.
  void SetCompanion(std::function<std::shared_ptr<void>(MetricRegistry&)> open) {
    open_companion_ = std::move(open);
  }

 private:
  StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir);
  void OnDataLoss(const Status& status);
  void CheckStoreAfterStart();
  void CheckStoreHealth();
  void CountNewPath(const std::string& path, bool renamed);
  // Fails the run if `status` says that the member has filled its own volume.
  void CheckVolume(const Status& status);
  void OnFatal(const Status& status);
  void End(bool crash, bool reset);

  Params p_;
  MachineClock clock_;
  Disk disk_;
  MonoTime reads_fail_until_{0};
  // Retries failed disk reads. A real member sleeps between attempts, but simulated time cannot
  // advance during a call. So instead of sleeping, the callback shortens the read fault by the
  // length of the sleep.
  DiskRetry retry_{clock_, [this](Span pause) { reads_fail_until_ -= pause; }};
  const std::unique_ptr<FileSystem> files_ = NewRetryingFileSystem(disk_, retry_);
  Survival survival_ = Survival::kEverything;
  std::unique_ptr<Incarnation> incarnation_;
  uint64_t incarnations_ = 0;
  MemberId id_;
  ClusterId cluster_id_;
  std::string store_dir_;
  bool had_checkpoint_ = false;  // True if `store_dir_` had an index checkpoint when it was opened.
  // These two fields are true if a fault has damaged the store or has made it unreadable, and the
  // member has not been seen with an intact store since.
  bool store_damaged_ = false, latent_damage_ = false, store_unreadable_ = false;
  StoreCounts store_counts_;
  absl::AnyInvocable<void()> on_store_job_;
  // The value of Disk::refusals() at the last startup. If the disk's count is higher, a disk
  // operation has failed since then.
  uint64_t refusals_ = 0;
  absl::AnyInvocable<void(bool reset)> on_end_;
  std::function<std::shared_ptr<void>(MetricRegistry&)> open_companion_;
};

}  // namespace mainstay::sim
