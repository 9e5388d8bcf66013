#include "member/replication/snapshot_file.h"

#include <algorithm>
#include <utility>

#include "base/common/log.h"
#include "member/datadir/conf_state_json.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/etcd_v2.h"
#include "member/datadir/side_state.h"
#include "member/state/version.h"
#include "store/snapshot/export.h"
#include "store/snapshot/import.h"

namespace mainstay::server {
namespace {

Status LoadImported(const PrepareParams& params,
                    const snapshot::Imported& imported,
                    std::string_view v2_store,
                    PreparedStore* out) {
  if (imported.snapshot_position.index != out->meta.index) {
    return DataLoss("the snapshot's image is of index " +
                    std::to_string(imported.snapshot_position.index.value()) + ", its message of index " +
                    std::to_string(out->meta.index.value()));
  }
  // etcd 3.5 goes by the members in its v2 store. Those in its database may be stale.
  if (imported.storage_version.empty() && !v2_store.empty()) {
    std::set<std::string> v2_keys;
    MS_ASSIGN_OR_RETURN(const membership::View members, DecodeV2Store(v2_store, &v2_keys));
    if (!v2_keys.empty()) {
      MS_LOG(kError, "the snapshot holds keys of v2 clients, which Mainstay does not keep");
    }
    MS_RETURN_IF_ERROR(ReplaceMembers(*out->backend, members));
  }
  MS_ASSIGN_OR_RETURN(out->users, LoadUsers(*out->backend));
  MS_ASSIGN_OR_RETURN(
      out->store,
      mvcc::Store::Open(
          *out->backend,
          {.compaction_batch = static_cast<size_t>(params.options.compaction_batch_limit),
           .held_view_bytes_max = params.options.held_view_bytes_max,
           .reader_growth_bytes_max = params.options.reader_growth_bytes(),
           .index_checkpoint = {&params.files, out->dir + kIndexCheckpointFile}}));
  MS_ASSIGN_OR_RETURN(out->cluster, LoadCluster(*out->backend, ClusterId(0), params.options));
  MS_ASSIGN_OR_RETURN(out->lessor,
                      LoadLessor(*out->backend, *out->store, params.options, params.metrics));
  MS_ASSIGN_OR_RETURN(out->alarm_keys, LoadAlarmKeys(*out->backend));
  // The directory's own name.
  return params.files.SyncDir(params.member_dir);
}

// An image and the store that it is made of, which a newer one may replace meanwhile.
class PinnedImage : public ByteStream {
 public:
  PinnedImage(std::shared_ptr<const backend::Backend> backend,
              std::unique_ptr<ByteStream> image,
              std::function<Status()> on_read)
      : backend_(std::move(backend)), image_(std::move(image)), on_read_(std::move(on_read)) {}
  uint64_t size() const override { return image_->size(); }
  Status Read(size_t length, std::string* out) override {
    MS_RETURN_IF_ERROR(on_read_());
    return image_->Read(length, out);
  }

 private:
  const std::shared_ptr<const backend::Backend> backend_;
  const std::unique_ptr<ByteStream> image_;  // goes before the backend
  const std::function<Status()> on_read_;
};

StatusOr<snapshot::BucketEntries> SideRows(const PinnedState& state) {
  return LoadImageRows(*state.backend, state.rows.get(), {state.applied_term, state.applied_index});
}

}  // namespace

StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(PinnedState state,
                                                   const std::function<bool()>& wanted) {
  MS_ASSIGN_OR_RETURN(transport::OutgoingImage image,
                      OpenSnapshotForPeer(std::move(state), wanted, [] { return Status(); }));
  return std::move(image.database);
}

StatusOr<transport::OutgoingImage> OpenSnapshotForPeer(PinnedState state,
                                                       const std::function<bool()>& wanted,
                                                       const std::function<Status()>& on_read) {
  MS_ASSIGN_OR_RETURN(snapshot::BucketEntries rows, SideRows(state));
  state.rows.reset();
  MS_ASSIGN_OR_RETURN(snapshot::SnapshotStreams forms,
                      snapshot::OpenSnapshotStreams(std::move(state.view), std::move(rows), wanted));
  return transport::OutgoingImage{
      std::make_unique<PinnedImage>(state.backend, std::move(forms.database), on_read),
      std::make_unique<PinnedImage>(state.backend, std::move(forms.rows), on_read)};
}

StatusOr<Buffer> SnapshotData(const PinnedState& state) {
  // From the rows, because `state.members` may be one batch ahead of them.
  MS_ASSIGN_OR_RETURN(const auto cluster,
                      LoadCluster(*state.backend, ClusterId(0), {}, state.rows.get()));
  if (ParseServerVersion(cluster->view()->cluster_version) > kEtcd36) {
    return Buffer();
  }
  return Buffer::Copy(EncodeV2Store(*cluster->view()));
}

ArrivingStore::ArrivingStore(const PrepareParams& params, const raft::Snapshot& sent)
    : params_(params), v2_store_(sent.data), made_(std::make_unique<PreparedStore>()) {
  made_->meta = sent.meta;
}

ArrivingStore::~ArrivingStore() {
  if (made_ == nullptr || made_->dir.empty()) {
    return;
  }
  const std::string dir = made_->dir;
  import_.reset();
  made_.reset();
  if (const Status removed = RemoveStore(params_.files, dir); !removed.ok()) {
    MS_LOG(kWarn, "failed to remove a store that was half made")
        .Str("path", dir)
        .Error(Message(removed));
  }
}

Status ArrivingStore::Begin(transport::ImageForm form) {
  MS_ASSIGN_OR_RETURN(made_->dir,
                      NewStoreDir(params_.files, params_.member_dir, made_->meta.index));
  MS_ASSIGN_OR_RETURN(made_->backend, params_.open_backend(made_->dir));
  snapshot::ImportOptions options;
  // The message's term, which the log will know: images of before etcd 3.5 bear none. And its
  // configuration, which Raft goes by.
  options.mark = backend::AppliedPosition{made_->meta.index, made_->meta.term};
  options.rows = {{std::string(kMetaBucket), std::string(kConfStateKey),
                   ConfStateToJson(made_->meta.conf_state)}};
  // A row comes from one request, which may have been accepted under a higher limit.
  options.entry_bytes_max =
      std::max(options.entry_bytes_max,
               4 * std::min<uint64_t>(params_.options.max_request_bytes, UINT32_MAX / 4));
  if (form == transport::ImageForm::kRows) {
    MS_ASSIGN_OR_RETURN(import_, snapshot::BeginEntryStreamImport(*made_->backend, std::move(options)));
    return absl::OkStatus();
  }
  const std::string spool = params_.spool_dir + "/in.snap.db";
  if (params_.files.Exists(spool)) {
    MS_RETURN_IF_ERROR(params_.files.Remove(spool));  // the last one's removal has failed
  }
  MS_ASSIGN_OR_RETURN(import_, snapshot::BeginSpooledImport(params_.files, spool, *made_->backend,
                                                            std::move(options)));
  return absl::OkStatus();
}

StatusOr<std::unique_ptr<PreparedStore>> ArrivingStore::Finish() {
  MS_ASSIGN_OR_RETURN(const snapshot::Imported imported, import_->Finish());
  import_.reset();
  MS_RETURN_IF_ERROR(LoadImported(params_, imported, v2_store_.view(), made_.get()));
  return std::move(made_);
}

}  // namespace mainstay::server
