#include "backup/restore/replay.h"

#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/sha256.h"
#include "member/apply/state_machine.h"
#include "member/datadir/etcd_v2.h"
#include "member/datadir/non_key_state.h"
#include "raft/codec.h"
#include "raft/conf_change.h"
#include "store/snapshot/export.h"
#include "store/snapshot/import.h"

namespace mainstay::backup {
namespace {

constexpr size_t kReplayBatchBytes = 1 << 20;

// Writes the store to the new snapshot file `path`, and appends the snapshot's SHA-256. `view` must
// be the store's newest view.
Status WriteSnapshotFile(FileSystem& files,
                         const backend::Backend& backend,
                         const mvcc::ReadView& view,
                         const std::string& path) {
  const backend::AppliedPosition position = backend.applied();
  MS_ASSIGN_OR_RETURN(snapshot::BucketEntries buckets,
                      member::LoadNonKeyBuckets(backend, nullptr, {position.term, position.index}));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<ByteStream> stream,
                      snapshot::OpenSnapshot(view, std::move(buckets)));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kCreate));
  RunningSha256 sha;
  std::string bytes;
  for (uint64_t offset = 0; offset < stream->size(); offset += bytes.size()) {
    MS_RETURN_IF_ERROR(stream->Read(kReplayBatchBytes, &bytes));
    MS_CHECK(!bytes.empty());
    sha.Add(bytes);
    MS_RETURN_IF_ERROR(file->WriteAt(offset, bytes));
  }
  return file->WriteAt(stream->size(), sha.Digest());
}

class StoreReplay : public Replay {
 public:
  explicit StoreReplay(Environment env) : env_(std::move(env)) {}

  Status Load(std::unique_ptr<backend::Backend> store) {
    // The flags of the original cluster are unknown, so choose options that cannot make the replay
    // differ from the original. Allow any number of learners for a change that names no
    // limit. Use a short election timeout, because a longer one would raise the minimum TTL of
    // replayed leases.
    options_.learners_max = std::numeric_limits<int>::max();
    options_.election_timeout = options_.heartbeat;
    backend_ = std::move(store);
    last_ = {backend_->applied().term, backend_->applied().index};
    MS_ASSIGN_OR_RETURN(store_, mvcc::Store::Open(*backend_, {}));
    store_->KeepEvents(false);
    MS_ASSIGN_OR_RETURN(cluster_, member::LoadCluster(*backend_, ClusterId(0), options_));
    MS_ASSIGN_OR_RETURN(conf_state_, member::LoadConfState(*backend_));
    MS_ASSIGN_OR_RETURN(lessor_, member::LoadLessor(*backend_, options_, metrics_));
    MS_ASSIGN_OR_RETURN(auth::View users, member::LoadUsers(*backend_));
    users_.emplace(std::move(users));
    logins_.emplace(options_, *users_, env_.clock, env_.random);
    authorizer_.emplace(*users_, *store_);
    MS_ASSIGN_OR_RETURN(const std::vector<std::string> alarms, member::LoadAlarmKeys(*backend_));
    for (const std::string& key : alarms) {
      MS_RETURN_IF_ERROR(alarms_.Load(key));
    }
    return absl::OkStatus();
  }

  Index applied() const override { return last_.index; }
  int64_t revision() const override { return store_->revision(); }
  std::shared_ptr<const membership::View> members() const override { return cluster_->view(); }

  Status Apply(const raft::Entry& entry) override {
    MS_CHECK_EQ(entry.index, last_.index.Next());
    last_ = entry.id();
    if (entry.is_conf_change()) {
      return ChangeMembers(entry);
    }
    member::DecodedEntry decoded;
    if (entry.data.empty() || !member::DecodeAnyEntry(entry.data.view(), &decoded)) {
      return absl::OkStatus();  // Skip an empty or undecodable entry, as the original cluster did.
    }
    if (!decoded.supported) {
      return absl::UnimplementedError(
          fmt::format("log entry {} needs a newer version of Mainstay", entry.index.value()));
    }
    {
      const member::StateMachine state{*store_,      *lessor_,    *cluster_,
                                       alarms_,      *users_,     *logins_,
                                       *authorizer_, MemberId(0), /*quota_bytes=*/-1};
      // `effects` must go out of scope before Commit(), because it may hold a read view that would
      // delay a compaction.
      member::ApplyEffects effects;
      state.Apply(decoded, entry.index, MonoTime(0), batch_, &effects);
    }
    return batch_.bytes() < kReplayBatchBytes ? absl::OkStatus() : Commit();
  }

  void DisarmRemovedMembers() override {
    const std::shared_ptr<const membership::View> view = cluster_->view();
    for (const member::AlarmMember& alarm : alarms_.Get(member::AlarmType::kNone)) {
      if (view->removed.contains(alarm.member)) {
        alarms_.Deactivate(alarm, batch_);
      }
    }
  }

  StatusOr<mvcc::ReadView> View() override {
    MS_RETURN_IF_ERROR(Commit());
    return store_->View();
  }

  Status Export(const std::string& path) override {
    MS_RETURN_IF_ERROR(Commit());
    return WriteSnapshotFile(env_.files, *backend_, store_->View(), path);
  }

 private:
  // Applies a membership change. A restore discards the member list, but DisarmRemovedMembers() and
  // the callers of members() need it.
  Status ChangeMembers(const raft::Entry& entry) {
    MS_ASSIGN_OR_RETURN(const raft::ConfChange effect, raft::DecodeChangeOf(entry));
    const StatusOr<raft::ConfState> next = raft::ChangeConfState(conf_state_, effect);
    const membership::Change change{static_cast<membership::ChangeType>(effect.type),
                                    effect.node_id, effect.context.view()};
    if (!next.ok() || cluster_->Validate(change) != Error::kOk) {
      return absl::OkStatus();  // Skip an invalid change, as the original cluster did.
    }
    cluster_->Apply(change, batch_);
    conf_state_ = *next;
    backend::PutBucketEntry(batch_, member::kMetaBucket, member::kConfStateKey,
                            member::ConfStateToJson(conf_state_));
    return absl::OkStatus();
  }

  Status Commit() {
    do {
      MS_RETURN_IF_ERROR(backend_->Write(batch_, {last_.index, last_.term}));
      batch_.Clear();
      store_->Publish([](std::vector<mvcc::EventBatch>&&) {});
    } while (store_->CompactSome(batch_));
    // Drop the auth tokens that replayed logins created. A snapshot does not contain tokens.
    logins_->Clear();
    return absl::OkStatus();
  }

  const Environment env_;
  member::Options options_;
  MetricRegistry metrics_;
  std::unique_ptr<backend::Backend> backend_;
  std::unique_ptr<mvcc::Store> store_;
  std::unique_ptr<membership::Cluster> cluster_;
  std::unique_ptr<lease::Lessor> lessor_;
  std::optional<auth::Store> users_;
  std::optional<member::Logins> logins_;
  std::optional<member::Authorizer> authorizer_;
  member::Alarms alarms_{metrics_};
  raft::ConfState conf_state_;
  raft::EntryId last_;
  backend::WriteBatch batch_;
};

}  // namespace

StatusOr<std::unique_ptr<Replay>> Replay::Open(const Environment& env,
                                               const std::string& snapshot,
                                               const std::string& dir) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<backend::Backend> store, env.open_store(dir));
  MS_RETURN_IF_ERROR(snapshot::ImportSnapshotFile(env.files, snapshot, *store, {}).status());
  return Open(env, std::move(store));
}

StatusOr<std::unique_ptr<Replay>> Replay::Open(const Environment& env,
                                               std::unique_ptr<backend::Backend> store) {
  auto replay = std::make_unique<StoreReplay>(env);
  MS_RETURN_IF_ERROR(replay->Load(std::move(store)));
  return replay;
}

}  // namespace mainstay::backup
