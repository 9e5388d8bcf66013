#include "store/snapshot/import.h"

#include <algorithm>
#include <limits>
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/newer_etcd.h"
#include "base/common/semver.h"
#include "base/common/text.h"
#include "base/env/spooled_file.h"
#include "store/backend/value_log_segment.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/request.h"
#include "store/snapshot/bolt_reader.h"
#include "store/snapshot/buckets.h"
#include "store/snapshot/segment_stream.h"

namespace mainstay::snapshot {
namespace {

constexpr std::string_view kScheduled = "scheduledCompactRev";
constexpr std::string_view kFinished = "finishedCompactRev";
// The largest revision or key version that a snapshot may contain. The limit is far below
// INT64_MAX, so that later increments cannot overflow.
constexpr int64_t kCounterMax = int64_t{3} << 61;
// The limit for the revision that results from --bump-revision. It is well below kCounterMax, so
// that later snapshots of the restored store can still be imported.
constexpr int64_t kBumpedRevisionMax = int64_t{1} << 62;
// Returns true if `version` is newer than the etcd version that Mainstay implements. Returns false
// for a malformed version, which the member checks later, when it starts from the imported store.
bool IsNewer(std::string_view version) {
  return ParseServerVersion(version) > ParseServerVersion(kEtcdVersion);
}

StatusOr<uint64_t> Number(std::string_view key, std::string_view value) {
  if (value.size() != 8) {
    return DataLoss(fmt::format("snapshot: entry {} of bucket \"meta\" is not a number", key));
  }
  return LoadBE64(value.data());
}

class Importer {
 public:
  Importer(backend::Backend& to, const ImportOptions& options) : to_(to), options_(options) {}

  Status ImportPair(std::string_view bucket, std::string_view key, std::string_view value) {
    read_bytes_ += key.size() + value.size();
    if (bucket == "key") {
      MS_RETURN_IF_ERROR(ImportRecord(key, value));
      return WriteIfFull();
    }
    if (bucket != "meta" && bucket != "members" && bucket != "members_removed") {
      AddToChecksum(bucket, key, value);
    }
    if (const auto id = bucket == "members" ? ToInteger<uint64_t>(key, 16) : std::nullopt) {
      out_.members.push_back(*id);
    }
    if (!IsBucket(bucket)) {
      return FailedPrecondition(fmt::format(
          "snapshot: bucket \"{}\" is unknown to this version, so its data would be lost", bucket));
    } else if (bucket == "meta") {
      MS_RETURN_IF_ERROR(ImportMeta(key, value));
    } else if (bucket == "cluster" && key == "clusterVersion" && IsNewer(value)) {
      return FailedPrecondition(fmt::format(
          "snapshot: the cluster's version \"{}\" is not supported; {}", value, kNewerEtcdAdvice));
    } else if (options_.with_membership || (bucket != "members" && bucket != "members_removed")) {
      backend::PutBucketEntry(batch_, bucket, key, value);
    }
    return WriteIfFull();
  }

  // Imports a version whose record is already in the value log. `key` is as in etcd's "key" bucket.
  Status ImportRevisionEntry(std::string_view key, std::string_view value) {
    read_bytes_ += key.size() + value.size();
    MS_ASSIGN_OR_RETURN(const mvcc::RevisionEntryId id, NextRevision(key));
    const StatusOr<mvcc::RevisionEntry> entry = mvcc::DecodeRevisionEntry(entry_key_, value);
    if (!entry.ok() || entry->version.version > kCounterMax) {
      return Damaged(id, "does not decode");
    }
    // Garbage collection and snapshots rely on addresses that ascend with the revisions.
    const backend::RecordRef record = entry->version.ref();
    const uint64_t end = to_.records_end();
    if (record.address < address_ || record.address > end || record.end() > end) {
      return Damaged(id, "has an invalid address");
    }
    address_ = record.end();
    batch_.Put(entry_key_, value);
    return WriteIfFull();
  }

  StatusOr<Imported> Finish() {
    out_.snapshot_revision = std::max({last_.main, out_.compact_revision, int64_t{0}});
    out_.revision = std::max(out_.snapshot_revision, int64_t{1});
    if (options_.bump_revision > 0) {
      MS_RETURN_IF_ERROR(Bump());
    }
    for (const ImportOptions::Entry& entry : options_.entries) {
      backend::PutBucketEntry(batch_, entry.bucket, entry.key, entry.value);
      if (entry.bucket == "auth") {
        AddToChecksum(entry.bucket, entry.key, entry.value);
      }
    }
    AddToChecksum("meta", kScheduled, std::to_string(out_.compact_revision));
    out_.snapshot_position = out_.position;
    if (options_.position) {
      out_.position = *options_.position;
    } else if (out_.position.index == Index(0)) {
      return DataLoss("snapshot: the snapshot does not record its Raft index (consistent_index)");
    }
    MS_RETURN_IF_ERROR(Write(out_.position));
    MS_RETURN_IF_ERROR(to_.Flush());
    return out_;
  }

 private:
  void AddToChecksum(std::string_view bucket, std::string_view key, std::string_view value) {
    for (const std::string_view part : {bucket, key, value}) {
      out_.content_crc = Crc32cExtend(out_.content_crc, part);
    }
  }

  static Status Damaged(const mvcc::RevisionEntryId& id, std::string_view how) {
    return DataLoss(fmt::format("snapshot: the key-value at revision {}/{} {}", id.revision.main,
                                id.revision.sub, how));
  }

  // Parses and counts the next key of the bucket "key". Sets entry_key_ to its backend key.
  StatusOr<mvcc::RevisionEntryId> NextRevision(std::string_view key) {
    entry_key_.assign("r").append(key);
    const auto id = mvcc::ParseRevisionEntryKey(entry_key_);
    if (!id || id->revision.main < 1 || id->revision.main > kCounterMax || id->revision.sub < 0 ||
        id->revision.sub > std::numeric_limits<uint32_t>::max()) {
      return DataLoss("snapshot: a key of the bucket \"key\" is not a valid revision");
    }
    if (id->revision <= std::exchange(last_, id->revision)) {
      return Damaged(*id, "appears twice");
    }
    ++out_.records;
    return *id;
  }

  Status ImportRecord(std::string_view key, std::string_view record) {
    MS_ASSIGN_OR_RETURN(const mvcc::RevisionEntryId id, NextRevision(key));
    mvcc::Record fields;
    if (!mvcc::DecodeRecord(record, &fields) || fields.version > kCounterMax) {
      return Damaged(id, "does not decode");
    }
    // Check that mod_revision matches the revision in the entry's key. etcd stores a tombstone with
    // mod_revision 0. Skip the check for an empty key-value, which is the placeholder that a
    // restore with --bump-revision writes.
    if (!record.empty() && fields.mod_revision != (id.tombstone ? 0 : id.revision.main)) {
      return Damaged(id, "has the wrong mod_revision");
    }
    mvcc::AddRecord(batch_, &address_, id.revision, id.tombstone, fields, record);
    // The batch has the record's CRC, so the record need not be read again.
    AddToChecksum("key", key, "");
    out_.content_crc = Crc32cCombine(out_.content_crc, batch_.records().back().crc, record.size());
    return absl::OkStatus();
  }

  Status ImportMeta(std::string_view key, std::string_view value) {
    if (key == "consistent_index") {
      MS_ASSIGN_OR_RETURN(const uint64_t index, Number(key, value));
      out_.position.index = Index(index);
      // Do not copy consistent_index (etcd's applied Raft index) into the new store yet. Finish()
      // writes the applied index last, which marks the import as complete.
      return absl::OkStatus();
    }
    if (key == "term") {
      MS_ASSIGN_OR_RETURN(const uint64_t term, Number(key, value));
      out_.position.term = Term(term);
      return absl::OkStatus();
    }
    if (key == kScheduled || key == kFinished) {
      const auto id = mvcc::ParseRevisionEntryKey("r" + std::string(value));
      if (!id || id->tombstone || id->revision.main < 0 || id->revision.main > kCounterMax) {
        return DataLoss(
            fmt::format("snapshot: entry {} of bucket \"meta\" is not a valid revision", key));
      }
      out_.compact_revision = std::max(out_.compact_revision, id->revision.main);
    } else if (key == "storageVersion") {
      if (IsNewer(value)) {
        return FailedPrecondition(
            fmt::format("snapshot: version \"{}\" is not supported; {}", value, kNewerEtcdAdvice));
      }
      out_.storage_version = value;
    } else if (key == "confState" && !options_.with_membership) {
      return absl::OkStatus();
    }
    backend::PutBucketEntry(batch_, "meta", key, value);
    return absl::OkStatus();
  }

  Status Bump() {
    const auto headroom =
        static_cast<uint64_t>(std::max<int64_t>(kBumpedRevisionMax - out_.snapshot_revision, 0));
    if (options_.bump_revision >= headroom) {
      return InvalidArgument(fmt::format("--bump-revision {} on revision {} is out of range",
                                         options_.bump_revision, out_.snapshot_revision));
    }
    const Revision to{out_.snapshot_revision + static_cast<int64_t>(options_.bump_revision), 0};
    mvcc::AddRecord(batch_, &address_, to, /*tombstone=*/false, {}, "");
    ++out_.records;
    backend::PutBucketEntry(batch_, "meta", kScheduled, mvcc::RevisionKey(to, false));
    out_.revision = out_.compact_revision = to.main;
    return absl::OkStatus();
  }

  Status WriteIfFull() {
    return batch_.bytes() < options_.batch_bytes ? absl::OkStatus() : Write({});
  }

  Status Write(backend::AppliedPosition position) {
    MS_RETURN_IF_ERROR(to_.Write(batch_, position));
    batch_.Clear();
    if (options_.progress) {
      options_.progress(read_bytes_);
    }
    return absl::OkStatus();
  }

  backend::Backend& to_;
  const ImportOptions& options_;
  backend::WriteBatch batch_;
  Revision last_;
  uint64_t address_ = 0;
  uint64_t read_bytes_ = 0;
  std::string entry_key_;
  Imported out_;
};

Status RequireEmpty(const backend::Backend& to) {
  if (to.applied().index != Index(0) || to.NewIterator(nullptr, "", "\xFF")->Valid()) {
    return FailedPrecondition("snapshot: the store to load into is not empty");
  }
  return absl::OkStatus();
}

// Writes the segments of a segment stream to their files.
class SegmentFiles {
 public:
  SegmentFiles(FileSystem& files, std::string dir) : files_(files), dir_(std::move(dir)) {}

  // Appends `bytes` to the segment `name`. A new name ends the previous segment.
  Status Append(std::string_view name, std::string_view bytes) {
    if (file_ == nullptr || name != name_) {
      MS_RETURN_IF_ERROR(Begin(name));
    }
    if (file_bytes_ + bytes.size() > UINT32_MAX) {
      return DataLoss("snapshot: a segment is larger than 4 GiB");
    }
    MS_RETURN_IF_ERROR(file_->WriteAt(file_bytes_, bytes));
    file_bytes_ += bytes.size();
    bytes_ += bytes.size();
    return bytes_ - synced_bytes_ < kSyncBytes ? absl::OkStatus() : Sync();
  }
  // Makes the content of all segments durable.
  Status Sync() {
    synced_bytes_ = bytes_;
    return file_ != nullptr ? file_->DataSync() : absl::OkStatus();
  }
  uint64_t bytes() const { return bytes_; }

 private:
  // A sync of the WAL can have to wait for all unsynced data on its disk, so little may pile up.
  static constexpr uint64_t kSyncBytes = 4 << 20;

  Status Begin(std::string_view name) {
    // The name comes from another member, and must not lead to any other file.
    const std::optional<backend::SegmentName> named = backend::ValueLogSegment::ParseName(name);
    if (!named || (named->end != 0 && named->end <= named->begin) || name <= name_) {
      return DataLoss("snapshot: the name of a segment is invalid or out of order");
    }
    if (++count_ > backend::kCopiedSegmentsMax) {
      return DataLoss("snapshot: the value log has too many segments");
    }
    MS_RETURN_IF_ERROR(Sync());
    name_ = name;
    file_bytes_ = 0;
    MS_ASSIGN_OR_RETURN(file_, files_.Open(dir_ + "/" + name_, OpenMode::kCreate));
    return absl::OkStatus();
  }

  FileSystem& files_;
  const std::string dir_;
  std::string name_;
  std::unique_ptr<File> file_;
  size_t count_ = 0;
  uint64_t file_bytes_ = 0;
  uint64_t bytes_ = 0, synced_bytes_ = 0;  // Of all segments.
};

class SegmentImport : public StreamingImport {
 public:
  SegmentImport(FileSystem& files, std::string dir, backend::Backend& to, ImportOptions options)
      : to_(to),
        options_(std::move(options)),
        segments_(std::in_place, files, std::move(dir)),
        importer_(to, options_),
        reader_(std::bind_front(&SegmentImport::Take, this), options_.entry_bytes_max) {}
  Status Feed(std::string_view bytes) override { return reader_.Feed(bytes); }
  StatusOr<Imported> Finish() override {
    MS_RETURN_IF_ERROR(reader_.Finish());
    return segments_ ? WrongIdentity() : importer_.Finish();
  }
  uint64_t loose_bytes() const override { return segments_ ? segments_->bytes() : 0; }

 private:
  static Status WrongIdentity() {
    return DataLoss("snapshot: the identity of the value log is missing, repeated or malformed");
  }

  Status Take(FrameKind kind, std::string_view key, std::string_view value) {
    if (kind == FrameKind::kSegment) {
      return segments_->Append(key, value);  // The reader allows none after kIdentity.
    }
    if (kind == FrameKind::kIdentity) {
      return Adopt(value);
    }
    if (segments_) {
      return WrongIdentity();
    }
    if (kind == FrameKind::kRevision) {
      return importer_.ImportRevisionEntry(key, value);
    }
    const std::string_view bucket = key.substr(0, key.find('\0'));
    if (bucket == "key" || key.size() <= bucket.size() + 1) {
      return DataLoss("snapshot: the key of a bucket entry is malformed");
    }
    return importer_.ImportPair(bucket, key.substr(bucket.size() + 1), value);
  }

  Status Adopt(std::string_view identity) {
    if (!segments_ || identity.size() != kIdentityBytes || LoadBE64(identity.data()) == 0) {
      return WrongIdentity();
    }
    MS_RETURN_IF_ERROR(segments_->Sync());
    segments_.reset();
    return to_.AdoptSegments({LoadBE64(identity.data()), LoadBE64(identity.data() + 8)},
                             options_.position->index);
  }

  backend::Backend& to_;
  const ImportOptions options_;
  std::optional<SegmentFiles> segments_;  // Unset once the backend has adopted them.
  Importer importer_;
  FrameReader reader_;
};

class SpooledImport : public StreamingImport {
 public:
  SpooledImport(FileSystem& files,
                std::unique_ptr<File> file,
                backend::Backend& to,
                ImportOptions options)
      : spool_(files, file->path()),
        file_(std::move(file)),
        to_(to),
        options_(std::move(options)) {}
  Status Feed(std::string_view bytes) override {
    return file_->WriteAt(std::exchange(size_, size_ + bytes.size()), bytes);
  }
  StatusOr<Imported> Finish() override {
    return ImportSnapshotFile(spool_.files(), spool_.path(), to_, options_);
  }
  uint64_t loose_bytes() const override { return size_; }

 private:
  const SpooledFile spool_;
  const std::unique_ptr<File> file_;
  backend::Backend& to_;
  const ImportOptions options_;
  uint64_t size_ = 0;
};

}  // namespace

StatusOr<std::unique_ptr<StreamingImport>> BeginSegmentImport(FileSystem& files,
                                                              std::string dir,
                                                              backend::Backend& to,
                                                              ImportOptions options) {
  MS_CHECK(options.position && options.bump_revision == 0);
  MS_RETURN_IF_ERROR(RequireEmpty(to));
  return std::make_unique<SegmentImport>(files, std::move(dir), to, std::move(options));
}

StatusOr<std::unique_ptr<StreamingImport>> BeginSpooledImport(FileSystem& files,
                                                              const std::string& spool,
                                                              backend::Backend& to,
                                                              ImportOptions options) {
  MS_ASSIGN_OR_RETURN(std::unique_ptr<File> file, files.Open(spool, OpenMode::kCreate));
  return std::make_unique<SpooledImport>(files, std::move(file), to, std::move(options));
}

StatusOr<Imported> ImportSnapshotFile(FileSystem& files,
                                      const std::string& path,
                                      backend::Backend& to,
                                      const ImportOptions& options) {
  MS_RETURN_IF_ERROR(RequireEmpty(to));
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
  Importer importer(to, options);
  std::string note;
  const auto read = [&](ReadAhead& pages) -> Status {
    MS_ASSIGN_OR_RETURN(BoltReader reader, BoltReader::Open(*file));
    MS_ASSIGN_OR_RETURN(note, reader.ReadNote());
    return reader.Walk(
        pages, [](std::string_view) { return absl::OkStatus(); },
        std::bind_front(&Importer::ImportPair, &importer));
  };
  // Only Finish() makes the store usable (I1), so no member can start from unverified data.
  MS_RETURN_IF_ERROR(CheckDigestWhileReading(*file, options.digest, read));
  MS_ASSIGN_OR_RETURN(Imported imported, importer.Finish());
  imported.note = std::move(note);
  return imported;
}

}  // namespace mainstay::snapshot
