// Imports an etcd snapshot into an empty store. This is the inverse of export.h. It is used by
// `snapshot restore`, by the takeover of an etcd data directory, and by a follower that receives a
// snapshot from its leader.
//
// Role        The importer treats the snapshot as untrusted input. It writes the backend entries
//             that are described in docs/internals/on-disk-format.md.
// Invariants  I1 The applied position is written with the last batch. An interrupted import
//                therefore leaves the store at index 0, and no member starts from it.
//             I2 When an import returns OK, everything that it wrote has been flushed.
// Threads     The import runs on the calling thread. It reads the file once, plus once more if it
//             verifies the digest.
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
  // An additional backend entry. The last batch writes `entries`, which overwrite any entries of
  // the snapshot that have the same bucket and key.
  struct Entry {
    std::string bucket, key, value;
  };
  std::vector<Entry> entries = {};
  // If not 0, the store's revision is raised by this amount, and all earlier revisions are marked
  // as compacted. Like etcdutl, the importer does this by writing an empty key-value at the new
  // revision.
  uint64_t bump_revision = 0;
  size_t batch_bytes = 1 << 20;
  // Maximum size of one entry (key plus value) in an entry stream. An entry is buffered in memory
  // until it has arrived completely.
  uint64_t entry_bytes_max = 32 << 20;
  // Called after each batch with the total number of key and value bytes read so far.
  std::function<void(uint64_t bytes)> progress = nullptr;
};

// Describes a finished import.
struct Imported {
  backend::AppliedPosition position;  // The applied position that was stored.
  // The applied position that the snapshot itself records, or zero if it records none.
  backend::AppliedPosition snapshot_position;
  int64_t snapshot_revision = 0;  // The snapshot's revision, before `bump_revision` is added.
  int64_t revision = 0;
  int64_t compact_revision = -1;
  uint64_t records = 0;  // Number of key-values written, including tombstones.
  // A CRC-32C of the state that determines how later Raft entries are applied: the key-values, the
  // compacted revision, leases, alarms, users, roles and the cluster version. The member list is
  // not included.
  uint32_t content_crc = 0;
  std::string storage_version;  // Empty for a snapshot from etcd before 3.6.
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
};
// Starts importing an entry stream (entry_stream.h). Entries are written to `to` as they arrive.
// The applied position is written only after the stream's checksum has been verified.
StatusOr<std::unique_ptr<StreamingImport>> BeginEntryStreamImport(backend::Backend& to,
                                                        ImportOptions options);
// Starts importing a bbolt database. Its pages cannot be processed in file order, so the chunks are
// collected in a new temporary file at `spool`, and Finish() imports that file. Destroying the
// returned object deletes the file.
StatusOr<std::unique_ptr<StreamingImport>> BeginSpooledImport(FileSystem& files,
                                                            const std::string& spool,
                                                            backend::Backend& to,
                                                            ImportOptions options);

}  // namespace mainstay::snapshot
