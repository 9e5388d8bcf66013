#include "store/snapshot/export.h"

#include <optional>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "store/mvcc/entries.h"
#include "store/snapshot/bolt_writer.h"
#include "store/snapshot/buckets.h"
#include "store/snapshot/entry_stream.h"

namespace mainstay::snapshot {
namespace {

constexpr size_t kExportChunkBytes = 256 << 10;

template <class Writer>
void AddBucket(Writer& writer,
               std::string_view name,
               const std::map<std::string, std::string>& entries) {
  writer.BeginBucket(name);
  for (const auto& [key, value] : entries) {
    writer.Add(key, value);
  }
  writer.EndBucket();
}

// The data that goes into a snapshot. OpenSnapshotStreams() creates one stream per snapshot format,
// and both streams read from the same SnapshotContent.
struct SnapshotContent {
  BucketEntries entries;
  // The source of the key-values in etcd's "key" bucket. It is released when the snapshot has been
  // generated completely.
  std::optional<mvcc::RevisionSnapshot> revisions;
};

// A ByteStream that generates a snapshot as it is read. `Writer` selects the format, and is
// BoltWriter or EntryStreamWriter.
template <class Writer>
class SnapshotStream : public ByteStream {
 public:
  using Measured = decltype(Writer().Finish());
  // Creates a stream that returns the bytes of `head`, followed by the encoded `content`.
  // `measured` is the page layout or size that Measure() has computed in a dry run. `size` and
  // `head` were derived from `measured`, so the stream fails if its real output does not match.
  SnapshotStream(std::shared_ptr<SnapshotContent> content,
                 Measured measured,
                 uint64_t size,
                 std::string head)
      : content_(std::move(content)),
        measured_(measured),
        size_(size),
        ready_(std::move(head)),
        writer_(&ready_) {}

  uint64_t size() const override { return size_; }

  Status Read(size_t length, std::string* out) override {
    while (ready_.size() - taken_ < length && !complete_) {
      ready_.erase(0, std::exchange(taken_, 0));
      if (const Status made = EncodeNext(); !made.ok()) {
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
  // Appends more output to `ready_`: one small bucket, or one chunk of the large `key` bucket.
  Status EncodeNext() {
    if (bucket_ == kBuckets.size()) {
      complete_ = true;
      content_->revisions.reset();
      return writer_.Finish() == measured_
                 ? absl::OkStatus()
                 : Internal("the snapshot does not match the layout that was computed for it");
    }
    const std::string_view name = kBuckets[bucket_];
    if (name != "key") {
      AddBucket(writer_, name, content_->entries[std::string(name)]);
      ++bucket_;
      return absl::OkStatus();
    }
    if (!std::exchange(in_keys_, true)) {
      writer_.BeginBucket(name);
    }
    MS_ASSIGN_OR_RETURN(const bool more, content_->revisions->Read(
                                             kExportChunkBytes,
                                             [this](std::string_view key, std::string_view record) {
                                               writer_.Add(key, record);
                                               return absl::OkStatus();
                                             }));
    if (!more) {
      writer_.EndBucket();
      ++bucket_;
    }
    return absl::OkStatus();
  }

  const std::shared_ptr<SnapshotContent> content_;
  const Measured measured_;
  const uint64_t size_;
  // Generated output. The bytes from offset `taken_` on have not been read yet.
  std::string ready_;
  size_t taken_ = 0;
  Writer writer_;
  size_t bucket_ = 0;     // Index in kBuckets of the bucket to encode next.
  bool in_keys_ = false;  // True once encoding has reached the bucket named "key".
  bool complete_ = false;
};

// Creates two streams of the same snapshot: one in bbolt format, and one in the format that
// Mainstay members send to each other. Each stream must know its size in advance, and the bbolt
// stream also its page layout. To compute them, this function does a dry run that encodes the
// snapshot without producing output.
StatusOr<SnapshotStreams> Measure(mvcc::ReadView view,
                                  BucketEntries side,
                                  const WorkControl& control) {
  const auto content =
      std::make_shared<SnapshotContent>(SnapshotContent{std::move(side), std::nullopt});
  BoltWriter pages;
  EntryStreamWriter entries;
  const auto add = [&](std::string_view key, size_t bytes) {
    pages.AddSizeOnly(key, bytes);
    entries.AddSizeOnly(key, bytes);
    return control.Check();
  };
  // Write every bucket of etcd's schema, even an empty one, because etcdutl expects all of them.
  for (const std::string_view name : kBuckets) {
    if (name != "key") {
      AddBucket(pages, name, content->entries[std::string(name)]);
      AddBucket(entries, name, content->entries[std::string(name)]);
      continue;
    }
    pages.BeginBucket(name);
    entries.BeginBucket(name);
    // NOLINTNEXTLINE(bugprone-use-after-move): `view` is moved only once, for the "key" bucket.
    MS_ASSIGN_OR_RETURN(content->revisions, mvcc::RevisionSnapshot::Open(std::move(view), add));
    pages.EndBucket();
  }
  const BoltWriter::Layout layout = pages.Finish();
  const uint64_t bytes = entries.Finish();
  return SnapshotStreams{
      std::make_unique<SnapshotStream<BoltWriter>>(content, layout, layout.bytes(),
                                                   BoltWriter::MetaPages(layout)),
      std::make_unique<SnapshotStream<EntryStreamWriter>>(content, bytes, bytes, "")};
}

}  // namespace

StatusOr<SnapshotStreams> OpenSnapshotStreams(mvcc::ReadView view,
                                              BucketEntries entries,
                                              const WorkControl& control) {
  std::map<std::string, std::string>& meta = entries["meta"];
  // Record the last compaction as finished, even if this store is still deleting the compacted
  // revisions. The snapshot contains none of those revisions, so its reader has nothing left to
  // delete.
  if (view.compact_revision() >= 0) {
    meta["scheduledCompactRev"] = meta["finishedCompactRev"] =
        mvcc::RevisionKey({view.compact_revision(), 0}, false);
  }
  std::map<std::string, std::string>& auth = entries["auth"];
  if (!auth.contains("authRevision")) {
    auth["authRevision"] = std::string("\0\0\0\0\0\0\0\1", 8);
  }
  return Measure(std::move(view), std::move(entries), control);
}

StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(mvcc::ReadView view,
                                                   BucketEntries entries,
                                                   const WorkControl& control) {
  MS_ASSIGN_OR_RETURN(SnapshotStreams forms,
                      OpenSnapshotStreams(std::move(view), std::move(entries), control));
  return std::move(forms.database);
}

Status ExportSnapshotFile(const mvcc::ReadView& view,
                          BucketEntries entries,
                          FileSystem& files,
                          const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<ByteStream> snapshot,
                      OpenSnapshot(view, std::move(entries)));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kCreate));
  std::string chunk;
  for (uint64_t at = 0; at < snapshot->size(); at += chunk.size()) {
    MS_RETURN_IF_ERROR(snapshot->Read(kExportChunkBytes, &chunk));
    MS_CHECK(!chunk.empty());  // The stream must not end before size() bytes.
    MS_RETURN_IF_ERROR(file->WriteAt(at, chunk));
  }
  return absl::OkStatus();
}

}  // namespace mainstay::snapshot
