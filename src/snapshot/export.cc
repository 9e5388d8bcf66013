#include "snapshot/export.h"

#include <optional>
#include <utility>

#include "common/check.h"
#include "common/coding.h"
#include "mvcc/rows.h"
#include "snapshot/bolt_writer.h"
#include "snapshot/buckets.h"

namespace mainstay::snapshot {
namespace {

constexpr size_t kPieceBytes = 256 << 10;

void AddBucket(BoltWriter& writer,
               std::string_view name,
               const std::map<std::string, std::string>& rows) {
  writer.BeginBucket(name);
  for (const auto& [key, value] : rows) {
    writer.Add(key, value);
  }
  writer.EndBucket();
}

class Image : public ByteStream {
 public:
  explicit Image(BucketRows rows) : rows_(std::move(rows)), writer_(&ready_) {}

  // Finds out what the image begins with.
  Status Measure(const mvcc::ReadView& view, const std::function<bool()>& wanted) {
    BoltWriter writer;
    for (const std::string_view name : kBuckets) {
      if (name != "key") {
        AddBucket(writer, name, rows_[std::string(name)]);
        continue;
      }
      writer.BeginBucket(name);
      MS_ASSIGN_OR_RETURN(revisions_,
                          mvcc::RevisionImage::Open(view, [&](std::string_view key, size_t bytes) {
                            writer.AddUnread(key, bytes);
                            return wanted() ? absl::OkStatus()
                                            : absl::CancelledError("the image is no longer needed");
                          }));
      writer.EndBucket();
    }
    layout_ = writer.Finish();
    ready_ = BoltWriter::FirstPages(layout_);
    return absl::OkStatus();
  }

  uint64_t size() const override { return layout_.bytes(); }

  Status Read(size_t length, std::string* out) override {
    while (ready_.size() - taken_ < length && !complete_) {
      ready_.erase(0, std::exchange(taken_, 0));
      if (const Status made = Make(); !made.ok()) {
        complete_ = true;
        ready_.clear();
        return made;
      }
    }
    out->assign(ready_, taken_, length);
    taken_ += out->size();
    return absl::OkStatus();
  }

 private:
  // A bucket, or a piece of the one that is large.
  Status Make() {
    if (bucket_ == kBuckets.size()) {
      complete_ = true;
      revisions_.reset();
      const BoltWriter::Layout made = writer_.Finish();
      return made.root_page == layout_.root_page && made.pages == layout_.pages
                 ? absl::OkStatus()
                 : Internal("the image is not what was measured");
    }
    const std::string_view name = kBuckets[bucket_];
    if (name != "key") {
      AddBucket(writer_, name, rows_[std::string(name)]);
      ++bucket_;
      return absl::OkStatus();
    }
    if (!std::exchange(in_keys_, true)) {
      writer_.BeginBucket(name);
    }
    MS_ASSIGN_OR_RETURN(
        const bool more,
        revisions_->Read(kPieceBytes, [this](std::string_view key, std::string_view record) {
          writer_.Add(key, record);
          return absl::OkStatus();
        }));
    if (!more) {
      writer_.EndBucket();
      ++bucket_;
    }
    return absl::OkStatus();
  }

  std::optional<mvcc::RevisionImage> revisions_;
  BucketRows rows_;
  BoltWriter::Layout layout_;
  std::string ready_;  // made, from `taken_` on not read
  size_t taken_ = 0;
  BoltWriter writer_;
  size_t bucket_ = 0;     // of kBuckets, the next one
  bool in_keys_ = false;  // the large one has begun
  bool complete_ = false;
};

}  // namespace

StatusOr<std::unique_ptr<ByteStream>> OpenImage(const mvcc::ReadView& view,
                                                BucketRows rows,
                                                const std::function<bool()>& wanted) {
  std::map<std::string, std::string>& meta = rows["meta"];
  // What the image holds is what a finished compaction leaves, however far this store's own removal
  // is.
  if (view.compact_revision() >= 0) {
    meta["scheduledCompactRev"] = meta["finishedCompactRev"] =
        mvcc::RevisionKey({view.compact_revision(), 0}, false);
  }
  std::map<std::string, std::string>& auth = rows["auth"];
  if (!auth.contains("authRevision")) {
    auth["authRevision"] = std::string("\0\0\0\0\0\0\0\1", 8);
  }
  // All ten buckets always: etcdutl takes them for granted.
  auto image = std::make_unique<Image>(std::move(rows));
  MS_RETURN_IF_ERROR(image->Measure(view, wanted));
  return image;
}

Status ExportImage(const mvcc::ReadView& view,
                   BucketRows rows,
                   FileSystem& files,
                   const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<ByteStream> image, OpenImage(view, std::move(rows)));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kCreate));
  std::string piece;
  for (uint64_t at = 0; at < image->size(); at += piece.size()) {
    MS_RETURN_IF_ERROR(image->Read(kPieceBytes, &piece));
    MS_CHECK(!piece.empty());  // The image has the size that it announced.
    MS_RETURN_IF_ERROR(file->WriteAt(at, piece));
  }
  return absl::OkStatus();
}

}  // namespace mainstay::snapshot
