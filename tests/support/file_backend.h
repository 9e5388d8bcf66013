// FileBackend is an in-memory backend that saves its whole content to one file at each flush.
// Unlike RocksDB it works on any FileSystem, so a test can run members on a simulated disk, cut the
// power, and keep several stores side by side.
//
// Errors      Open() returns DataLoss if the file is truncated or fails its checksum.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/mutex.h"
#include "base/env/file_system.h"
#include "store/backend/backend.h"

namespace mainstay::testing {

class FileBackend : public backend::Backend {
 public:
  // Creates `dir` if necessary, and loads the content that was last flushed there.
  static StatusOr<std::unique_ptr<backend::Backend>> Open(FileSystem& files,
                                                          const std::string& dir) {
    MS_RETURN_IF_ERROR(files.MakeDirs(dir));
    auto out = std::make_unique<FileBackend>(files, dir + "/rows");
    MS_RETURN_IF_ERROR(out->Load());
    return out;
  }
  FileBackend(FileSystem& files, std::string path) : files_(files), path_(std::move(path)) {}

  Status Write(const backend::WriteBatch& batch, backend::AppliedPosition position) override {
    return memory_->Write(batch, position);
  }
  backend::AppliedPosition applied() const override { return memory_->applied(); }
  Index flushed_applied_index() const override { return memory_->flushed_applied_index(); }
  void RequestFlush() override {
    // Flush immediately and ignore any error. If the disk keeps failing, the next explicit Flush()
    // reports the error.
    (void)Flush();
  }
  Status Flush() override {
    MutexLock lock(flush_mu_);
    std::string bytes;
    const backend::AppliedPosition position = applied();
    AppendBE64(&bytes, position.index.value());
    AppendBE64(&bytes, position.term.value());
    for (const uint64_t word : position.metadata) {
      AppendBE64(&bytes, word);
    }
    const auto it = memory_->NewIterator(nullptr, "", "\xFF");
    for (; it->Valid(); it->Next()) {
      for (const std::string_view part : {it->key(), it->value()}) {
        AppendBE64(&bytes, part.size());
        bytes.append(part);
      }
    }
    AppendBE64(&bytes, Crc32c(bytes));
    MS_RETURN_IF_ERROR(WriteFileAtomically(files_, path_, bytes));
    return memory_->Flush();
  }
  uint64_t unflushed_bytes() const override { return memory_->unflushed_bytes(); }
  std::shared_ptr<const backend::Snapshot> NewSnapshot() const override {
    return memory_->NewSnapshot();
  }
  StatusOr<bool> Get(const backend::Snapshot* snapshot,
                     std::string_view key,
                     std::string* value) const override {
    return memory_->Get(snapshot, key, value);
  }
  std::unique_ptr<backend::Iterator> NewIterator(const backend::Snapshot* snapshot,
                                                 std::string_view lower,
                                                 std::string_view upper) const override {
    return memory_->NewIterator(snapshot, lower, upper);
  }
  uint64_t FilesBytes() const override { return memory_->FilesBytes(); }
  Status CollectGarbage(const backend::GarbageCollectionJob& job) override {
    return memory_->CollectGarbage(job);
  }
  uint64_t records_end() const override { return memory_->records_end(); }
  Status ReadRecords(const backend::Snapshot* snapshot,
                     std::span<const backend::RecordRef> refs,
                     backend::RecordVisitor visit) const override {
    return memory_->ReadRecords(snapshot, refs, visit);
  }

 private:
  Status Load() {
    StatusOr<std::string> bytes = ReadWholeFile(files_, path_, uint64_t{1} << 30);
    if (absl::IsNotFound(bytes.status())) {
      return absl::OkStatus();
    }
    MS_RETURN_IF_ERROR(bytes.status());
    if (bytes->size() <= sizeof(uint64_t)) {
      return DataLoss(path_ + ": too short");
    }
    const size_t crc_at = bytes->size() - sizeof(uint64_t);
    const uint64_t crc = LoadBE64(bytes->data() + crc_at);
    bytes->resize(crc_at);
    if (crc != Crc32c(*bytes)) {
      return DataLoss(path_ + ": checksum mismatch");
    }
    backend::WriteBatch batch;
    backend::AppliedPosition position{Index(LoadBE64(bytes->data())),
                                      Term(LoadBE64(bytes->data() + 8))};
    for (size_t i = 0; i < position.metadata.size(); ++i) {
      position.metadata[i] = LoadBE64(bytes->data() + 16 + 8 * i);
    }
    const size_t header_bytes = 16 + 8 * position.metadata.size();
    auto take = [rest = std::string_view(*bytes).substr(header_bytes)]() mutable {
      const size_t size = LoadBE64(rest.data());
      const std::string_view part = rest.substr(8, size);
      rest.remove_prefix(8 + size);
      return std::pair(part, rest.empty());
    };
    for (bool done = bytes->size() == header_bytes; !done;) {
      const std::string_view key = take().first;
      const auto [value, end] = take();
      batch.Put(key, value);
      done = end;
    }
    MS_RETURN_IF_ERROR(memory_->Write(batch, position));
    return memory_->Flush();
  }

  FileSystem& files_;
  const std::string path_;
  const std::unique_ptr<backend::MemoryBackend> memory_ = backend::NewMemoryBackend();
  Mutex flush_mu_;
};

}  // namespace mainstay::testing
