#include "store/snapshot/snapshot_status.h"

#include <algorithm>
#include <map>
#include <unordered_set>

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

// The result of FindNewest().
struct Newest {
  // The newest version of each key at or below the requested revision.
  std::map<std::string, RevisionEntryId, std::less<>> entries;
  int64_t revision = 0;    // The snapshot's current revision.
  int64_t compacted = -1;  // The snapshot's compacted revision, or -1 if there is none.
};

StatusOr<Newest> FindNewest(BoltReader& reader, int64_t at) {
  Newest out;
  MS_RETURN_IF_ERROR(reader.Walk(
      [](std::string_view) { return absl::OkStatus(); },
      [&](std::string_view bucket, std::string_view key, std::string_view value) -> Status {
        if (bucket == "meta" && (key == "finishedCompactRev" || key == "scheduledCompactRev")) {
          MS_ASSIGN_OR_RETURN(const RevisionEntryId compaction, ParseRevisionKey(value));
          out.compacted = std::max(out.compacted, compaction.revision.main);
        } else if (bucket == "key") {
          MS_ASSIGN_OR_RETURN(const RevisionEntryId id, ParseRevisionKey(key));
          MS_ASSIGN_OR_RETURN(const std::string_view user_key, UserKey(value));
          out.revision = std::max(out.revision, id.revision.main);
          if (at == 0 || id.revision.main <= at) {
            out.entries.insert_or_assign(std::string(user_key), id);
          }
        }
        return absl::OkStatus();
      }));
  // Report at least the compacted revision as the snapshot's revision. The revision found so far is
  // that of the newest entry in the "key" bucket. That can be too low, because compaction may have
  // removed a newer tombstone.
  out.revision = std::max({out.revision, out.compacted, int64_t{1}});
  return out;
}

}  // namespace

StatusOr<SnapshotFileStatus> ReadSnapshotFileStatus(FileSystem& files, const std::string& path) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(BoltReader reader, BoltReader::Open(*file));
  MS_RETURN_IF_ERROR(CheckDigest(*file, DigestCheck::kIfPresent));
  SnapshotFileStatus out;
  std::unordered_set<std::string> alive;
  MS_RETURN_IF_ERROR(reader.Walk(
      [&](std::string_view bucket) {
        out.hash = Crc32cExtend(out.hash, bucket);
        return absl::OkStatus();
      },
      [&](std::string_view bucket, std::string_view key, std::string_view value) -> Status {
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
            alive.emplace(user_key);
          }
        }
        return absl::OkStatus();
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
  MS_ASSIGN_OR_RETURN(const Newest newest, FindNewest(reader, revision));
  if (revision > 0 && revision < newest.compacted) {
    return InvalidArgument(InternalErrorText(Error::kCompacted));
  }
  if (revision > newest.revision) {
    return InvalidArgument(InternalErrorText(Error::kFutureRev));
  }
  SnapshotFileHash out;
  out.hash_revision = revision > 0 ? revision : newest.revision;
  out.compact_revision = newest.compacted;
  const bool any_alive = std::any_of(newest.entries.begin(), newest.entries.end(),
                                     [](const auto& entry) { return !entry.second.tombstone; });
  out.hash = Crc32c("key");
  MS_RETURN_IF_ERROR(reader.Walk(
      [](std::string_view) { return absl::OkStatus(); },
      [&](std::string_view bucket, std::string_view key, std::string_view value) -> Status {
        if (bucket != "key") {
          return absl::OkStatus();
        }
        MS_ASSIGN_OR_RETURN(const RevisionEntryId id, ParseRevisionKey(key));
        MS_ASSIGN_OR_RETURN(const std::string_view user_key, UserKey(value));
        if (id.revision.main > out.hash_revision ||
            (id.revision.main == newest.compacted && id.tombstone)) {
          return absl::OkStatus();
        }
        if (id.revision.main <= newest.compacted && any_alive) {
          // This entry is at or below the compacted revision. Like etcd's HashKV, include it only
          // if it is still the live version of its key at the requested revision.
          const auto entry = newest.entries.find(user_key);
          if (entry == newest.entries.end() || entry->second.tombstone ||
              entry->second.revision != id.revision) {
            return absl::OkStatus();
          }
        }
        out.hash = Crc32cExtend(Crc32cExtend(out.hash, key), value);
        return absl::OkStatus();
      }));
  return out;
}

}  // namespace mainstay::snapshot
