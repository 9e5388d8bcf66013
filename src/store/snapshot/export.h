// The whole state as an etcd snapshot's database image: the ten buckets of etcd 3.7, readable by
// etcdutl.
//
// Threads  One at a time, bg-N.
// Errors   Status of the disk; DataLoss when a record fails its checksum.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "base/common/status.h"
#include "base/env/byte_stream.h"
#include "base/env/file_system.h"
#include "store/mvcc/store.h"

namespace mainstay::snapshot {

// Rows of the buckets beside `key`, by bucket and key, as of the same applied index as the view.
using BucketEntries = std::map<std::string, std::map<std::string, std::string>, std::less<>>;

// The image, made while it is read: it needs no room on the disk. It begins with its size and its
// root, so all rows but no records are walked over first; ends with Cancelled as soon as `wanted`
// says no to that. Must not outlive the view's backend. The SHA-256 trailer is the caller's.
StatusOr<std::unique_ptr<ByteStream>> OpenSnapshot(
    mvcc::ReadView view, BucketEntries entries, const std::function<bool()>& wanted = [] {
      return true;
    });

// The same in both forms, for a reader that chooses later. Only one of them may be read.
struct SnapshotStreams {
  std::unique_ptr<ByteStream> database;
  std::unique_ptr<ByteStream> entries;  // entry_stream.h
};
StatusOr<SnapshotStreams> OpenSnapshotStreams(mvcc::ReadView view,
                                    BucketEntries entries,
                                    const std::function<bool()>& wanted);

// The image into the new file `path`.
Status ExportSnapshotFile(const mvcc::ReadView& view,
                   BucketEntries entries,
                   FileSystem& files,
                   const std::string& path);

}  // namespace mainstay::snapshot
