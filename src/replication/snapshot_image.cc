#include "replication/snapshot_image.h"

#include <utility>

#include "common/coding.h"
#include "common/log.h"
#include "snapshot/export.h"
#include "snapshot/import.h"
#include "storage/conf_state_json.h"
#include "storage/data_dir.h"
#include "storage/side_state.h"

namespace mainstay::server {
namespace {

Status Fill(const PrepareParams& params, const std::string& image, PreparedStore* out) {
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
  MS_ASSIGN_OR_RETURN(out->users, LoadUsers(*out->backend));
  MS_ASSIGN_OR_RETURN(
      out->store, mvcc::Store::Open(*out->backend, {.compaction_batch = static_cast<size_t>(
                                                        params.options.compaction_batch_limit)}));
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

// What an image has beside the keys.
StatusOr<snapshot::BucketRows> SideRows(const PinnedState& state) {
  snapshot::BucketRows rows;
  for (const std::string_view bucket : {"alarm", "auth", "authRoles", "authUsers", "cluster",
                                        "lease", "members", "members_removed", "meta"}) {
    MS_RETURN_IF_ERROR(backend::ForEachRow(*state.backend, state.rows.get(), bucket,
                                           [&](std::string_view key, std::string_view value) {
                                             rows[std::string(bucket)].emplace(key, value);
                                             return absl::OkStatus();
                                           }));
  }
  std::string index;
  AppendBE64(&index, state.applied_index.value());
  std::string term;
  AppendBE64(&term, state.applied_term.value());
  rows["meta"]["consistent_index"] = index;
  rows["meta"]["term"] = term;
  // Mainstay's own marks are nothing that etcd's tools know.
  std::erase_if(rows["meta"], [](const auto& row) { return row.first.starts_with("mainstay"); });
  return rows;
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

StatusOr<PreparedStore> PrepareStore(const PrepareParams& params,
                                     const raft::SnapshotMeta& meta,
                                     const std::string& image) {
  PreparedStore out;
  out.meta = meta;
  out.dir = NewStoreDir(params.files, params.member_dir, meta.index);
  if (Status status = Fill(params, image, &out); !status.ok()) {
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
