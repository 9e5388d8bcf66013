#include "store/snapshot/snapshot_status.h"

#include <algorithm>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "absl/functional/function_ref.h"

#include "base/common/crc32c.h"
#include "base/common/error_table.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/request.h"
#include "store/snapshot/bolt_reader.h"
#include "store/snapshot/digest.h"

namespace mainstay::snapshot {
namespace {

using mvcc::RevisionEntryId;

// Parses a key of etcd's `key` bucket: an 8-byte main revision, '_', and an 8-byte sub revision. A
// tombstone has an additional 't' at the end.
StatusOr<RevisionEntryId> ParseRevisionKey(std::string_view key) {
  if (const auto id = mvcc::ParseRevisionEntryKey("r" + std::string(key))) {
    return *id;
  }
  return DataLoss("snapshot: a key of the bucket \"key\" is not a valid revision");
}

StatusOr<std::string_view> UserKey(std::string_view record) {
  mvcc::Record fields;
  if (!mvcc::DecodeRecord(record, &fields)) {
    return DataLoss("snapshot: a key-value does not decode");
  }
  return fields.key;
}

// Returns the snapshot's compacted revision, or -1 if there is none.
StatusOr<int64_t> ReadCompactedRevision(BoltReader& reader) {
  int64_t compacted = -1;
  MS_RETURN_IF_ERROR(reader.Walk(
      [](std::string_view) { return absl::OkStatus(); },
      [&](std::string_view bucket, std::string_view key, std::string_view value) -> Status {
        if (bucket == "meta" && (key == "finishedCompactRev" || key == "scheduledCompactRev")) {
          MS_ASSIGN_OR_RETURN(const RevisionEntryId compaction, ParseRevisionKey(value));
          compacted = std::max(compacted, compaction.revision.main);
        }
        return absl::OkStatus();
      },
      /*skipped=*/"key"));
  return compacted;
}

// One entry of the bucket "key".
struct BucketVersion {
  RevisionEntryId id;
  std::string_view user_key, key, value;
};

Status ForEachVersion(BoltReader& reader, absl::FunctionRef<void(const BucketVersion&)> visit) {
  return reader.Walk(
      [](std::string_view) { return absl::OkStatus(); },
      [&](std::string_view bucket, std::string_view key, std::string_view value) -> Status {
        if (bucket == "key") {
          MS_ASSIGN_OR_RETURN(const RevisionEntryId id, ParseRevisionKey(key));
          MS_ASSIGN_OR_RETURN(const std::string_view user_key, UserKey(value));
          visit({id, user_key, key, value});
        }
        return absl::OkStatus();
      });
}

using LiveVersions = absl::flat_hash_map<std::string, Revision>;

// Returns the version of each key that exists at the revision `at`, or at the end if `at` is 0.
StatusOr<LiveVersions> FindLiveVersions(BoltReader& reader, int64_t at) {
  LiveVersions live;
  MS_RETURN_IF_ERROR(ForEachVersion(reader, [&](const BucketVersion& version) {
    if (at != 0 && version.id.revision.main > at) {
      return;
    }
    if (version.id.tombstone) {
      live.erase(std::string(version.user_key));
    } else {
      live[std::string(version.user_key)] = version.id.revision;
    }
  }));
  return live;
}

}  // namespace

StatusOr<SnapshotFileStatus> ReadSnapshotFileStatus(FileSystem& files, const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(BoltReader reader, BoltReader::Open(*file));
  SnapshotFileStatus out;
  absl::flat_hash_set<std::string> alive;
  const auto add_bucket = [&](std::string_view bucket) {
    out.hash = Crc32cExtend(out.hash, bucket);
    return absl::OkStatus();
  };
  const auto add_pair = [&](std::string_view bucket, std::string_view key,
                            std::string_view value) -> Status {
    out.hash = Crc32cExtend(Crc32cExtend(out.hash, key), value);
    if (bucket == "meta" && key == "storageVersion") {
      out.version = value;
    } else if (bucket == "key") {
      MS_ASSIGN_OR_RETURN(const RevisionEntryId id, ParseRevisionKey(key));
      MS_ASSIGN_OR_RETURN(const std::string_view user_key, UserKey(value));
      out.revision = id.revision.main;
      if (id.tombstone) {
        alive.erase(std::string(user_key));
      } else {
        alive.insert(std::string(user_key));
      }
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(CheckDigestWhileReading(*file, DigestCheck::kIfPresent, [&](ReadAhead& pages) {
    return reader.Walk(pages, add_bucket, add_pair);
  }));
  out.total_keys = static_cast<int64_t>(alive.size());
  out.total_bytes = static_cast<int64_t>(reader.database_bytes());
  return out;
}

StatusOr<SnapshotFileHash> ReadSnapshotFileHash(FileSystem& files,
                                                const std::string& path,
                                                int64_t revision) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(BoltReader reader, BoltReader::Open(*file));
  MS_ASSIGN_OR_RETURN(const int64_t compacted, ReadCompactedRevision(reader));
  if (revision > 0 && revision < compacted) {
    return InvalidArgument(InternalErrorText(Error::kCompacted));
  }
  LiveVersions live;
  if (compacted >= 0) {
    MS_ASSIGN_OR_RETURN(live, FindLiveVersions(reader, revision));
  }
  SnapshotFileHash out;
  out.compact_revision = compacted;
  out.hash = Crc32c("key");
  // The newest entry can be older than the compaction, which may have removed a newer tombstone.
  int64_t newest = std::max(compacted, int64_t{1});
  MS_RETURN_IF_ERROR(ForEachVersion(reader, [&](const BucketVersion& version) {
    const Revision at = version.id.revision;
    newest = std::max(newest, at.main);
    if ((revision > 0 && at.main > revision) || (at.main == compacted && version.id.tombstone)) {
      return;
    }
    if (at.main <= compacted && !live.empty()) {
      // This entry is at or below the compacted revision. Like etcd's HashKV, include it only if it
      // is still the live version of its key at the requested revision.
      const auto entry = live.find(std::string(version.user_key));
      if (entry == live.end() || entry->second != at) {
        return;
      }
    }
    out.hash = Crc32cExtend(Crc32cExtend(out.hash, version.key), version.value);
  }));
  if (revision > newest) {
    return InvalidArgument(InternalErrorText(Error::kFutureRev));
  }
  out.hash_revision = revision > 0 ? revision : newest;
  return out;
}

}  // namespace mainstay::snapshot
