#include "tests/sim/node.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "member/datadir/data_dir.h"
#include "member/replication/snapshot_file.h"
#include "tests/support/block_counts.h"

namespace mainstay::sim {
namespace {

// Returns true if the member has marked a store as faulty and has emptied one of its segments.
bool HasShrunkFaultyStore(const Disk& disk, const std::string& member_dir) {
  const std::vector<std::string> paths = disk.FilesBelow(member_dir);
  return std::ranges::count(paths, member_dir + "/store.faulty") > 0 &&
         std::ranges::any_of(paths, [&disk](const std::string& path) {
           return path.ends_with(".rec") && disk.Content(path).empty();
         });
}

}  // namespace

Node::Node(Params params) : p_(std::move(params)), clock_(p_.world, p_.drift_ppm) {
  disk_.OnNewPath([this](const std::string& path, bool renamed) { CountNewPath(path, renamed); });
}

Node::~Node() {
  MS_CHECK(!running());
}

StatusOr<std::unique_ptr<backend::Backend>> Node::OpenStore(const std::string& dir) {
  if (incarnation_->server != nullptr) {
    CheckStoreHealth();  // The new store may be about to replace a faulty one.
  }
  store_dir_ = dir;
  had_checkpoint_ = disk_.Exists(dir + member::kIndexCheckpointFile);
  testing::FileBackendOptions options = p_.store;
  options.new_store_id = incarnation_->random.Next64() | 1;
  StatusOr<std::unique_ptr<backend::Backend>> opened =
      testing::FileBackend::Open(*files_, dir, options);
  if (absl::IsDataLoss(opened.status())) {
    OnDataLoss(opened.status());
  }
  if (!opened.ok() || p_.history == nullptr) {
    return opened;
  }
  History::Replica replica = p_.history->OnOpen(p_.number, **opened, !dir.ends_with("/store"));
  return std::make_unique<CheckedStore>(
      *std::move(opened), *p_.history, std::move(replica),
      CheckedStore::Host{.powered = [this] { return disk_.powered(); },
                         .read_disk =
                             [this, path = dir + "/rows"] {
                               return retry_.Run([&] { return disk_.TryRead(path); });
                             },
                         .on_data_loss = [this](const Status& status) { OnDataLoss(status); },
                         .on_job =
                             [this] {
                               if (auto then = std::exchange(on_store_job_, nullptr)) {
                                 then();
                               }
                             },
                         .counts = store_counts_});
}

void Node::OnDataLoss(const Status& status) {
  // A member that is short of space gives up an unreadable store for the arriving snapshot.
  if (!store_damaged_ && !(store_unreadable_ && HasShrunkFaultyStore(disk_, member_dir()))) {
    p_.world.Violation(
        fmt::format("member {} has lost data although no fault damaged its store: {}", p_.number,
                    Message(status)));
  }
}

// Fails the run if the member regards its store as faulty and no injected fault explains that.
// Otherwise the member's self-repair could hide a bug. The check runs after startup, and before the
// two events that would erase the evidence: a replacement of the store and the exit of the process.
void Node::CheckStoreHealth() {
  if (server().store_ok()) {
    // Startup has verified all records, so earlier damage cannot show up later.
    store_damaged_ = latent_damage_;
    store_unreadable_ = reads_fail();
  } else if (server().GetHealth().snapshot_lacks_space) {
    store_damaged_ = true;  // The member gives up its store to make room for the snapshot.
  } else if (!store_damaged_ && !store_unreadable_ && disk_.powered()) {
    p_.world.Violation(
        fmt::format("member {} finds its store faulty although no fault damaged it", p_.number));
  }
}

void Node::CheckStoreAfterStart() {
  latent_damage_ = false;
  CheckStoreHealth();
  if (!server().store_ok()) {
    ++store_counts_.damaged_stores;
    return;
  }
  for (const std::string& path : disk_.FilesBelow(store_dir_)) {
    if (path.ends_with(".rec")) {
      store_counts_.delta_blocks += backend::CountBlocks(disk_.Content(path)).delta;
    }
  }
  // Startup removes a checkpoint that it cannot use.
  if (had_checkpoint_ && disk_.Exists(store_dir_ + member::kIndexCheckpointFile)) {
    ++store_counts_.starts_from_checkpoint;
  }
  if (!reads_fail() && disk_.powered()) {
    CompareStore();
  }
}

void Node::CompareStore() {
  if (p_.history != nullptr) {
    ++store_counts_.comparisons;
    p_.history->CheckStore(p_.number, server().View());
  }
}

void Node::CountNewPath(const std::string& path, bool renamed) {
  const std::string_view name = std::string_view(path).substr(path.rfind('/') + 1);
  if (const std::optional<backend::SegmentName> segment =
          backend::ValueLogSegment::ParseName(name)) {
    store_counts_.compacted_segments += renamed ? 1 : 0;
    store_counts_.sealed_segments += !renamed && segment->begin > 0 ? 1 : 0;
  } else if (path.ends_with(member::kIndexCheckpointFile)) {
    ++store_counts_.checkpoints;
  }
}

void Node::PowerOn() {
  if (!disk_.powered()) {
    disk_.PowerOn(survival_, p_.world.random());
  }
}

Status Node::Start() {
  MS_CHECK(incarnation_ == nullptr);
  PowerOn();
  ++incarnations_;
  refusals_ = disk_.refusals();
  incarnation_ = std::make_unique<Incarnation>(p_.world, clock_, p_.latencies);
  incarnation_->peers = p_.network.NewPeers(p_.number, incarnation_->process, clock_,
                                            [this] { return disk_.powered(); });
  const Status opened = incarnation_->Open(
      p_.options, *files_, [this](const std::string& dir) { return OpenStore(dir); },
      [this](const std::string& url, const char* path) {
        return p_.network.Get(p_.number, url, path);
      });
  if (!opened.ok()) {
    CheckVolume(opened);
    incarnation_.reset();
    return opened;
  }
  id_ = incarnation_->server->Header().member_id;
  cluster_id_ = incarnation_->server->Header().cluster_id;
  incarnation_->server->OnFatal([this, incarnation = incarnations_](const Status& status) {
    if (incarnation == incarnations_ && running()) {
      OnFatal(status);
    }
  });
  CheckStoreAfterStart();
  if (open_companion_) {
    incarnation_->companion = open_companion_(incarnation_->metrics);
  }
  incarnation_->server->Start();
  return absl::OkStatus();
}

void Node::CheckVolume(const Status& status) {
  if (disk_.volume_bytes() != UINT64_MAX && absl::IsResourceExhausted(status)) {
    std::string files;
    for (const std::string& path : disk_.FilesBelow(member_dir())) {
      files += fmt::format("; {} has {}", path, disk_.Content(path).size());
    }
    p_.world.Violation(fmt::format("member {} is down because it has filled its {} bytes: {}{}",
                                   p_.number, disk_.volume_bytes(), Message(status), files));
  }
}

// Handles a fatal server error as main() does: the member exits without further disk writes. Also
// fails the run, unless a disk fault, a power loss or the member's removal explains the error.
void Node::OnFatal(const Status& status) {
  // The receiver of a snapshot checks the free space in steps that exceed a whole small volume.
  if (p_.history == nullptr || p_.history->OnlyReplicaOf(p_.number) != nullptr) {
    CheckVolume(status);
  }
  const bool disk_failed = disk_.refusals() > refusals_;
  const bool repairs = (store_damaged_ || store_unreadable_) && IsRestartNeeded(status);
  if (disk_.powered() && !disk_failed && !on_exit && !repairs && !member::WasRemoved(status)) {
    p_.world.Violation(fmt::format("member {} exited with a fatal error: {}", p_.number,
                                   std::string(Message(status))));
    return;
  }
  p_.world.After(Span(0), [this, incarnation = incarnations_, status] {
    if (!running() || incarnation != incarnations_) {
      return;
    }
    if (!disk_.powered()) {
      // The error comes from a power loss during a disk operation, so unsynced data may be lost.
      return LosePower(Survival::kRandom);
    }
    if (on_exit) {
      on_exit(status);
    }
    const bool restarts_itself = on_exit != nullptr && IsRestartNeeded(status);
    restarts_itself ? Stop() : Kill();
    if (!member::WasRemoved(status)) {
      RestartUntilRunning();
    }
  });
}

// If the startup never succeeds, the final check of the run reports that the member is down.
void Node::RestartUntilRunning() {
  p_.world.After(std::chrono::seconds(1), [this] {
    if (!running() && !absent && !Start().ok()) {
      RestartUntilRunning();
    }
  });
}

void Node::FailReads(Span span, std::string part) {
  reads_fail_until_ = p_.world.now() + span;
  store_unreadable_ = store_unreadable_ || reads_fail();
  disk_.FailReadsWhile([this, part = std::move(part)](const std::string& path) {
    return reads_fail() && path.find(part) != std::string::npos;
  });
}

void Node::Stop() {
  End(false, true);
}

void Node::Kill() {
  survival_ = Survival::kEverything;
  End(true, true);
}

void Node::LosePower(Survival survival) {
  survival_ = survival;
  p_.network.DetachSilently(p_.number);
  End(true, false);
}

void Node::Pause(Span span) {
  incarnation_->process.Pause(p_.world.now() + span);
}

void Node::Replace(member::JoinedCluster cluster) {
  EraseDataDir();
  p_.options.join = std::move(cluster);
}

void Node::EraseDataDir() {
  MS_CHECK(!running());
  disk_.PowerOff();
  disk_.PowerOn(Survival::kEverything,
                p_.world.random());  // The power cycle cancels all scheduled disk faults.
  disk_.SetCapacity(~uint64_t{0});
  MS_CHECK(disk_.RemoveTree(p_.options.data_dir).ok());
  // Make the removal durable before the member writes anything new. A power cycle with
  // Survival::kEverything syncs the whole simulated disk.
  disk_.PowerOff();
  disk_.PowerOn(Survival::kEverything, p_.world.random());
}

std::map<std::string, std::string> Node::CopyDataDir() {
  std::map<std::string, std::string> out;
  for (const std::string& path : disk_.FilesBelow(member_dir())) {
    out[path.substr(member_dir().size())] = disk_.Content(path);
  }
  return out;
}

void Node::PutDataDir(const std::map<std::string, std::string>& files) {
  EraseDataDir();
  for (const auto& [name, content] : files) {
    const std::string path = member_dir() + name;
    MS_CHECK(disk_.MakeDirs(path.substr(0, path.rfind('/'))).ok());
    MS_CHECK(WriteFileAtomically(disk_, path, content).ok());
  }
}

StatusOr<std::string> Node::SaveSnapshot() {
  MS_ASSIGN_OR_RETURN(const auto stream, member::OpenSnapshot(server().PinState()));
  std::string out;
  while (out.size() < stream->size()) {
    std::string chunk;
    MS_RETURN_IF_ERROR(stream->Read(1 << 20, &chunk));
    out += chunk;
  }
  return out;
}

Status Node::Restore(const std::string& snapshot, member::RestoreOptions options) {
  EraseDataDir();
  options.snapshot = "/backup/db";
  options.skip_hash_check = true;
  options.random = &p_.world.random();
  disk_.SetContent(options.snapshot, snapshot);
  MS_RETURN_IF_ERROR(member::RestoreMember(
      disk_, [this](const std::string& dir) { return testing::FileBackend::Open(disk_, dir); },
      options));
  return disk_.Remove(options.snapshot);
}

void Node::End(bool crash, bool reset) {
  MS_CHECK(running());
  incarnation_->server->CheckInvariants();
  CheckStoreHealth();
  if (on_end_) {
    on_end_(reset);
  }
  if (crash) {
    disk_.PowerOff();
  }
  incarnation_->Stop();
  incarnation_.reset();
}

}  // namespace mainstay::sim
