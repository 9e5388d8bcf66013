#include "member/backup/full_backup.h"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "base/common/sha256.h"
#include "base/env/this_thread.h"
#include "member/replication/snapshot_file.h"
#include "store/mvcc/request.h"
#include "store/snapshot/bolt_reader.h"

namespace mainstay::backup {
namespace {

constexpr size_t kStepBytes = 256 << 10;
constexpr size_t kStepRevisions = 1000;
constexpr size_t kCachedFrames = 4;  // the leaves are in order, and their parents at the end

struct WrittenFrame {
  uint64_t offset;
  size_t size;
  uint32_t crc;  // of its content
  bool checked = false;
};

// HashKV leaves out a compacted record whose key has changed since. Knowing those keys lets the
// check hash the snapshot in one pass. Returns their sorted hashes.
StatusOr<std::vector<size_t>> ChangedKeys(const mvcc::ReadView& view, const WorkControl& control) {
  std::vector<size_t> out;
  size_t sorted = 0;
  YieldWhenPreempted pace;
  for (int64_t done = view.compact_revision(); done > 0 && done < view.revision();) {
    MS_RETURN_IF_ERROR(control.Check());
    MS_ASSIGN_OR_RETURN(const auto history, view.ReadHistory(done + 1, view.revision(), kStepBytes,
                                                             kStepRevisions, false));
    MS_CHECK(history.ok() && history->last_revision > done);
    done = history->last_revision;
    for (const mvcc::EventBatch& batch : history->batches) {
      for (const mvcc::Event& event : batch.events) {
        out.push_back(std::hash<std::string_view>()(event.key));
      }
    }
    if (out.size() > 2 * sorted || done >= view.revision()) {
      std::sort(out.begin(), out.end());
      out.erase(std::unique(out.begin(), out.end()), out.end());
      sorted = out.size();
    }
    pace.EndStep();
  }
  return out;
}

StatusOr<std::vector<WrittenFrame>> UploadImage(Archive& archive,
                                                std::unique_ptr<ByteStream> image,
                                                const WorkControl& control,
                                                Manifest* manifest) {
  const std::string name = archive.SnapshotName(manifest->label);
  manifest->size = image->size() + kSha256Bytes;
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<Upload> upload,
                      archive.target().BeginUpload(name, manifest->size));
  std::vector<WrittenFrame> frames;
  RunningSha256 sha;
  std::string plain, step;
  for (uint64_t done = 0; done < manifest->size;) {
    MS_RETURN_IF_ERROR(control.Check());
    YieldWhenPreempted pace;
    if (done < image->size()) {
      MS_RETURN_IF_ERROR(image->Read(kStepBytes, &step));
    } else {
      step = sha.Digest();  // etcd's trailer
    }
    sha.Add(step);
    plain += step;
    done += step.size();
    MS_CHECK(!step.empty() && plain.size() <= kFrameBytes);  // An image is whole pages.
    pace.EndStep();
    if (plain.size() == kFrameBytes || done == manifest->size) {
      std::string frame = archive.packer().Pack(name, frames.size(), plain);
      frames.push_back({manifest->packed_size, frame.size(), Crc32c(plain)});
      manifest->packed_size += frame.size();
      plain.clear();
      pace.EndStep();
      MS_RETURN_IF_ERROR(upload->Append(std::move(frame)));
    }
  }
  image.reset();
  manifest->sha256 = Hex(sha.Digest());
  MS_RETURN_IF_ERROR(upload->Finish());
  return frames;
}

// The snapshot on the target as a file that can only be read.
class RemoteSnapshot : public File {
 public:
  RemoteSnapshot(Archive& archive, const Manifest& manifest, std::vector<WrittenFrame> frames)
      : archive_(archive),
        name_(archive.SnapshotName(manifest.label)),
        size_(manifest.size),
        frames_(std::move(frames)) {}

  Status ReadAt(uint64_t offset, size_t length, std::string* out) const override {
    out->clear();
    for (uint64_t at = offset; at < size_ && out->size() < length; at = offset + out->size()) {
      MS_RETURN_IF_ERROR(failure_);
      MS_RETURN_IF_ERROR(failure_ = Fetch(at / kFrameBytes));
      out->append(cache_.front().second, at % kFrameBytes, length - out->size());
    }
    return absl::OkStatus();
  }
  Status WriteAt(uint64_t, std::string_view) override { return ReadOnly(); }
  Status DataSync() override { return ReadOnly(); }
  Status Truncate(uint64_t) override { return ReadOnly(); }
  Status Preallocate(uint64_t) override { return ReadOnly(); }
  StatusOr<uint64_t> Size() const override { return size_; }
  const std::string& path() const override { return name_; }

  // Returns the first error of any read, and checks the frames that no read has touched.
  Status CheckRest() const {
    MS_RETURN_IF_ERROR(failure_);
    for (size_t number = 0; number < frames_.size(); ++number) {
      MS_RETURN_IF_ERROR(frames_[number].checked ? absl::OkStatus() : Fetch(number));
    }
    return absl::OkStatus();
  }

 private:
  Status ReadOnly() const { return FailedPrecondition(name_ + " can only be read"); }

  // Brings the frame to the front of the cache.
  Status Fetch(size_t number) const {
    const auto hit = std::find_if(cache_.begin(), cache_.end(),
                                  [number](const auto& one) { return one.first == number; });
    if (hit != cache_.end()) {
      std::rotate(cache_.begin(), hit, hit + 1);
      return absl::OkStatus();
    }
    pace_.EndStep();
    cache_.resize(std::min(cache_.size(), kCachedFrames - 1));
    WrittenFrame& frame = frames_[number];
    const size_t beyond_end = number + 1 == frames_.size() ? 1 : 0;
    MS_ASSIGN_OR_RETURN(const std::string bytes,
                        archive_.target().Get(name_, frame.offset, frame.size + beyond_end));
    pace_ = YieldWhenPreempted();
    MS_ASSIGN_OR_RETURN(std::string plain,
                        archive_.packer().Unpack(name_, number, bytes, kFrameBytes));
    if (Crc32c(plain) != frame.crc ||
        plain.size() != std::min<uint64_t>(kFrameBytes, size_ - number * kFrameBytes)) {
      return DataLoss(
          fmt::format("{} is damaged: frame {} is not what was written", name_, number));
    }
    frame.checked = true;
    cache_.emplace(cache_.begin(), number, std::move(plain));
    return absl::OkStatus();
  }

  Archive& archive_;
  const std::string name_;
  const uint64_t size_;
  mutable std::vector<WrittenFrame> frames_;
  mutable std::vector<std::pair<size_t, std::string>> cache_;  // most recently used first
  mutable Status failure_;
  mutable YieldWhenPreempted pace_;
};

// etcd's HashKV at the newest revision, of an image whose compaction is finished.
StatusOr<uint32_t> HashImage(const File& file,
                             const Manifest& manifest,
                             const std::vector<size_t>& changed) {
  constexpr size_t kRevisionKeyBytes = 17;  // a tombstone has one more
  uint32_t hash = Crc32c("key");
  uint32_t hash_of_all = hash;  // etcd leaves out no record while no key is alive
  bool any_alive = manifest.keys > 0;
  const auto add = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    if (bucket != "key") {
      return absl::OkStatus();
    }
    mvcc::Record record;
    if (key.size() < kRevisionKeyBytes || !mvcc::DecodeRecord(value, &record)) {
      return DataLoss(file.path() + " is damaged: a record does not decode");
    }
    const bool compacted = static_cast<int64_t>(LoadBE64(key.data())) <= manifest.compact_revision;
    if (compacted && key.size() > kRevisionKeyBytes) {
      return absl::OkStatus();
    }
    if (!any_alive) {
      hash_of_all = Crc32cExtend(Crc32cExtend(hash_of_all, key), value);
    }
    if (!compacted || !std::binary_search(changed.begin(), changed.end(),
                                          std::hash<std::string_view>()(record.key))) {
      hash = Crc32cExtend(Crc32cExtend(hash, key), value);
      any_alive = any_alive || compacted;  // the empty key of --bump-revision is not counted
    }
    return absl::OkStatus();
  };
  MS_ASSIGN_OR_RETURN(snapshot::BoltReader reader, snapshot::BoltReader::Open(file));
  MS_RETURN_IF_ERROR(reader.Walk([](std::string_view) { return absl::OkStatus(); }, add));
  return any_alive ? hash : hash_of_all;
}

}  // namespace

Status WriteBackup(Archive& archive,
                   server::PinnedState state,
                   const WorkControl& control,
                   const WorkControl& hash_control,
                   Manifest* manifest) {
  MS_CHECK_EQ(manifest->label.revision, state.view.revision());
  MS_ASSIGN_OR_RETURN(const std::vector<size_t> changed, ChangedKeys(state.view, control));
  // The hash and the image each let go of their view before they scan the rows. One after the other,
  // the second view would keep all that writes replace in the index during the first scan.
  auto hashing = std::async(std::launch::async, [view = state.view, &hash_control]() mutable {
    return std::move(view).HashKv(0, hash_control);
  });
  auto image = server::OpenSnapshot(std::move(state), control);
  MS_ASSIGN_OR_RETURN(const auto of_store, hashing.get());
  MS_CHECK(of_store.ok());
  manifest->hash = of_store->hash;
  manifest->compact_revision = of_store->compact_revision;
  MS_RETURN_IF_ERROR(control.Check());
  MS_RETURN_IF_ERROR(image.status());
  MS_ASSIGN_OR_RETURN(std::vector<WrittenFrame> frames,
                      UploadImage(archive, *std::move(image), control, manifest));
  const RemoteSnapshot file(archive, *manifest, std::move(frames));
  const StatusOr<uint32_t> hash = HashImage(file, *manifest, changed);
  Status status = file.CheckRest();
  status.Update(hash.status());
  if (status.ok() && *hash != manifest->hash) {
    status = DataLoss(fmt::format("{} has the hash {}, but the store has {}", file.path(), *hash,
                                  manifest->hash));
  }
  return status.ok() ? archive.WriteManifest(*manifest) : status;
}

Status RemoveLeftovers(Archive& archive, const Label& attempted) {
  std::vector<Label> orphans;
  MS_ASSIGN_OR_RETURN(const std::vector<Label> backups, archive.ListBackups(&orphans));
  for (const Label& orphan : orphans) {
    // A snapshot that follows no backup of its series may have lost its manifest, and be all that
    // is left of a history.
    const auto first = std::lower_bound(backups.begin(), backups.end(), Label{orphan.series});
    if (orphan == attempted || (first != backups.end() && *first < orphan)) {
      MS_RETURN_IF_ERROR(archive.target().Remove(archive.SnapshotName(orphan)));
    } else {
      MS_LOG(kWarn, "a snapshot has no manifest; remove it by hand when it is no longer needed")
          .Str("name", orphan.Text());
    }
  }
  return archive.target().AbortUploads(archive.folder());
}

}  // namespace mainstay::backup
