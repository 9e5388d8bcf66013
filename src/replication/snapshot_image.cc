#include "replication/snapshot_image.h"

#include <utility>

#include "common/log.h"
#include "request/version.h"
#include "snapshot/export.h"
#include "snapshot/import.h"
#include "storage/conf_state_json.h"
#include "storage/data_dir.h"
#include "storage/etcd_v2.h"
#include "storage/side_state.h"

namespace mainstay::server {
namespace {

Status Fill(const PrepareParams& params,
            const std::string& image,
            std::string_view v2_store,
            PreparedStore* out) {
  MS_ASSIGN_OR_RETURN(out->backend, params.open_backend(out->dir));
  snapshot::ImportOptions import;
  // The message's term, which the log will know: images of before etcd 3.5 bear none. And its
  // configuration, which Raft goes by.
  import.mark = backend::AppliedMark{out->meta.index, out->meta.term};
  import.rows = {{std::string(kMetaBucket), std::string(kConfStateKey),
                  ConfStateToJson(out->meta.conf_state)}};
  MS_ASSIGN_OR_RETURN(const snapshot::Imported imported,
                      snapshot::ImportImage(params.files, image, *out->backend, import));
  if (imported.image_mark.index != out->meta.index) {
    return DataLoss("the snapshot's image is of index " +
                    std::to_string(imported.image_mark.index.value()) + ", its message of index " +
                    std::to_string(out->meta.index.value()));
  }
  // etcd 3.5 goes by the members in its v2 store. Those in its database may be stale.
  if (imported.storage_version.empty() && !v2_store.empty()) {
    MS_ASSIGN_OR_RETURN(const membership::View members,
                        DecodeV2Store(v2_store, /*skip_client_data=*/true));
    MS_RETURN_IF_ERROR(ReplaceMembers(*out->backend, members));
  }
  MS_ASSIGN_OR_RETURN(out->users, LoadUsers(*out->backend));
  MS_ASSIGN_OR_RETURN(
      out->store, mvcc::Store::Open(*out->backend,
                                    {.compaction_batch =
                                         static_cast<size_t>(params.options.compaction_batch_limit),
                                     .saved_index = {&params.files, out->dir + kSavedIndexFile}}));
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
  PinnedImage(std::shared_ptr<const backend::Backend> backend, std::unique_ptr<ByteStream> image)
      : backend_(std::move(backend)), image_(std::move(image)) {}
  uint64_t size() const override { return image_->size(); }
  Status Read(size_t length, std::string* out) override { return image_->Read(length, out); }

 private:
  const std::shared_ptr<const backend::Backend> backend_;
  const std::unique_ptr<ByteStream> image_;  // goes first
};

StatusOr<snapshot::BucketRows> SideRows(const PinnedState& state) {
  return LoadImageRows(*state.backend, state.rows.get(), {state.applied_term, state.applied_index});
}

}  // namespace

StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(PinnedState state,
                                                   const std::function<bool()>& wanted) {
  MS_ASSIGN_OR_RETURN(snapshot::BucketRows rows, SideRows(state));
  state.rows.reset();
  MS_ASSIGN_OR_RETURN(std::unique_ptr<ByteStream> image,
                      snapshot::OpenImage(state.view, std::move(rows), wanted));
  return std::make_unique<PinnedImage>(std::move(state.backend), std::move(image));
}

Status ExportSnapshot(const PinnedState& state, FileSystem& files, const std::string& path) {
  MS_ASSIGN_OR_RETURN(snapshot::BucketRows rows, SideRows(state));
  return snapshot::ExportImage(state.view, std::move(rows), files, path);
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

StatusOr<PreparedStore> PrepareStore(const PrepareParams& params,
                                     const raft::Snapshot& sent,
                                     const std::string& image) {
  PreparedStore out;
  out.meta = sent.meta;
  out.dir = NewStoreDir(params.files, params.member_dir, sent.meta.index);
  if (Status status = Fill(params, image, sent.data.view(), &out); !status.ok()) {
    out.store.reset();
    out.backend.reset();
    if (const Status removed = params.files.RemoveTree(out.dir); !removed.ok()) {
      MS_LOG(kWarn, "failed to remove a store that was half made")
          .Str("path", out.dir)
          .Error(Message(removed));
    }
    return status;
  }
  return out;
}

}  // namespace mainstay::server
