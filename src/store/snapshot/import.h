// Imports an etcd snapshot's database image into an empty store, the reverse of export.h. Used by
// `snapshot restore` and by a follower that receives its leader's snapshot.
//
// Role        Reads through bolt_reader.h, which trusts nothing; writes the rows that mvcc and
//             server keep (docs/on-disk-format.md).
// Invariants  I1 the applied mark comes with the last batch: a store whose import was cut off is at
//                index 0 and no member boots from it.
//             I2 what was written when OK is returned is flushed.
// Threads     The caller's; reads the file once, twice with a digest.
// Errors      DataLoss and InvalidArgument as bolt_reader.h and digest.h say; DataLoss where the
//             content is not etcd's. FailedPrecondition: the store is not empty, the image has
//             pairs in a bucket that is none of etcd 3.7's ten, or was made by a newer version.
// Limits      Memory: one batch, and what the reader holds.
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
  // Where the log stands; nullopt: as the image's bucket `meta` says.
  std::optional<backend::AppliedPosition> position = std::nullopt;
  DigestCheck digest = DigestCheck::kIfPresent;
  // False: members, removed members and the Raft configuration are left out.
  bool with_membership = true;
  // Rows that come on top, in the last batch.
  struct Entry {
    std::string bucket, key, value;
  };
  std::vector<Entry> entries = {};
  // Not 0: the store's revision becomes so much greater than the image's, and everything up to it
  // is marked as compacted. As etcdutl, by an empty record at the new revision.
  uint64_t bump_revision = 0;
  size_t batch_bytes = 1 << 20;
  // Of one key and its value in a stream of rows, where they are held in memory while they arrive.
  uint64_t entry_bytes_max = 32 << 20;
  // Called after each batch with the bytes of keys and values that were read so far.
  std::function<void(uint64_t bytes)> progress = nullptr;
};

struct Imported {
  backend::AppliedPosition position;
  backend::AppliedPosition snapshot_position;  // as the image says; of nothing where it does not
  int64_t snapshot_revision = 0;       // before a bump
  int64_t revision = 0;
  int64_t compact_revision = -1;
  uint64_t records = 0;
  // The CRC-32C of all state that decides how a later entry is applied: revisions, the compaction
  // revision, leases, alarms, users, roles and the cluster version. It leaves out the members.
  uint32_t content_crc = 0;
  std::string storage_version;  // empty before etcd 3.6
};

StatusOr<Imported> ImportSnapshotFile(FileSystem& files,
                               const std::string& path,
                               backend::Backend& to,
                               const ImportOptions& options);

// The same for a snapshot that arrives in pieces, cut anywhere. Of no use after an error.
class StreamingImport {
 public:
  virtual ~StreamingImport() = default;
  virtual Status Feed(std::string_view bytes) = 0;
  virtual StatusOr<Imported> Finish() = 0;
};
// Rows (entry_stream.h) go into `to` as they come; the mark follows once their checksum is right.
StatusOr<std::unique_ptr<StreamingImport>> BeginEntryStreamImport(backend::Backend& to,
                                                        ImportOptions options);
// The pages of a database come in any order, so they wait in the new file `spool`, which goes with
// the result.
StatusOr<std::unique_ptr<StreamingImport>> BeginSpooledImport(FileSystem& files,
                                                            const std::string& spool,
                                                            backend::Backend& to,
                                                            ImportOptions options);

}  // namespace mainstay::snapshot
