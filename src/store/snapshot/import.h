// Imports an etcd snapshot into an empty store. This is the inverse of export.h. It is used by
// `snapshot restore`, by the takeover of an etcd data directory, and by a follower that receives a
// snapshot from its leader.
//
// Role        The importer treats the snapshot as untrusted input. It writes the backend entries
//             that are described in docs/dev/on-disk-format.md.
// Invariants  I1 The applied Raft index and term are written with the last batch. An interrupted
//                import therefore leaves the store at index 0, and no member starts from such a
//                store.
//             I2 When an import returns OK, everything that it wrote has been flushed.
// Threads     The import runs on the calling thread. It verifies the digest while it reads the file, so
//             a file with a wrong digest can leave entries in the store, as any failed import can.
// Errors      A corrupt file gives DataLoss or InvalidArgument (see bolt_reader.h and digest.h).
//             Content that etcd could not have written gives DataLoss. FailedPrecondition means
//             that the store is not empty, that the snapshot has entries in a bucket unknown to
//             etcd 3.7, or that it comes from a newer etcd version.
// Limits      The importer keeps one write batch in memory, in addition to the reader's buffers.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/backend/backend.h"
#include "store/snapshot/digest.h"

namespace mainstay::snapshot {

struct ImportOptions {
  // The applied Raft index and term to store. If unset, they are taken from the snapshot's `meta`
  // bucket.
  std::optional<backend::AppliedPosition> position = std::nullopt;
  DigestCheck digest = DigestCheck::kIfPresent;
  // If false, the members, the removed members and the Raft configuration are not imported.
  bool with_membership = true;
  // A backend entry that the caller adds to the imported store.
  struct Entry {
    std::string bucket, key, value;
  };
  // Extra entries to write after the snapshot's own. An extra entry overwrites a snapshot entry
  // that has the same bucket and key.
  std::vector<Entry> entries = {};
  // If not 0, the store's revision is raised by this amount, and all earlier revisions are marked
  // as compacted. Like etcdutl, the importer does this by writing an empty key-value at the new
  // revision.
  uint64_t bump_revision = 0;
  size_t batch_bytes = 1 << 20;
  // Maximum size of one frame (key plus value) in a snapshot that BeginSegmentImport() receives.
  // The limit bounds memory use, because a frame is buffered until it has arrived completely.
  uint64_t entry_bytes_max = 32 << 20;
  // Called after each batch with the total number of key and value bytes read so far.
  std::function<void(uint64_t bytes)> progress = nullptr;
};

// Describes a finished import.
struct Imported {
  // The applied Raft index and term that were written to the new store.
  backend::AppliedPosition position;
  // The Raft index and term that the snapshot itself records, or zero if it records none. This
  // differs from `position` if ImportOptions::position was set.
  backend::AppliedPosition snapshot_position;
  int64_t snapshot_revision = 0;  // The snapshot's revision, before `bump_revision` is added.
  int64_t revision = 0;
  int64_t compact_revision = -1;
  uint64_t records = 0;  // Number of key-values written, including tombstones.
  // A CRC-32C that identifies the snapshot's content. It covers the key-values, the compacted
  // revision, leases, alarms, users, roles and the cluster version, but not the member list. A
  // restore records it, to identify the snapshot that the cluster was restored from. For a segment
  // stream, it does not cover the key-values.
  uint32_t content_crc = 0;
  // The snapshot's etcd storage version. Empty for a snapshot from etcd before 3.6.
  std::string storage_version;
  // The IDs of the members that the snapshot lists, whether or not they were imported.
  std::vector<uint64_t> members;
  std::string note;  // The note of a snapshot file (bolt_format.h).
};

// Imports the snapshot file at `path` into the empty backend `to`.
StatusOr<Imported> ImportSnapshotFile(FileSystem& files,
                                      const std::string& path,
                                      backend::Backend& to,
                                      const ImportOptions& options);

// Imports a snapshot that arrives in chunks. The object must not be used after an error.
class StreamingImport {
 public:
  virtual ~StreamingImport() = default;
  // Consumes the next chunk of the snapshot. Chunks may be split at any byte.
  virtual Status Feed(std::string_view bytes) = 0;
  // Completes the import after the last chunk.
  virtual StatusOr<Imported> Finish() = 0;
  // Returns the size of the files that this import has written, but that the backend does not
  // count.
  virtual uint64_t loose_bytes() const = 0;
};
// Starts importing a snapshot in the format that Mainstay members send to each other
// (segment_stream.h). The segments are written to `dir`, which is the directory of the backend
// `to`, and then become its value log. The records in them are not verified here, so check the
// store's files before you use it. REQUIRES: options.position is set, and bump_revision is 0.
StatusOr<std::unique_ptr<StreamingImport>> BeginSegmentImport(FileSystem& files,
                                                              std::string dir,
                                                              backend::Backend& to,
                                                              ImportOptions options);
// Starts importing a snapshot in bbolt format. A bbolt database cannot be read sequentially, so the
// chunks are first collected in a new temporary file at `spool`. Finish() then imports that file.
// Destroying the returned object deletes the file.
StatusOr<std::unique_ptr<StreamingImport>> BeginSpooledImport(FileSystem& files,
                                                              const std::string& spool,
                                                              backend::Backend& to,
                                                              ImportOptions options);

}  // namespace mainstay::snapshot
