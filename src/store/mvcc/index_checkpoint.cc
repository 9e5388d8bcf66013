#include "store/mvcc/index_checkpoint.h"

#include <algorithm>
#include <atomic>
#include <cstring>
#include <deque>
#include <memory>
#include <optional>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/mutex.h"
#include "base/common/parallel.h"

namespace mainstay::mvcc {
namespace {

// A checkpoint file is a sequence of blocks. The first byte of a block's payload is one of these
// types.
constexpr char kName = 'n';  // The first block, with the ID of the checkpoint.
constexpr char kKeys = 'k';  // Keys in ascending order, with their versions.
// The same, but the versions of the last key continue in the next block.
constexpr char kUnfinishedKeys = 'u';
// The last block, with the number of keys, the size totals and the CheckpointPosition.
constexpr char kTotals = 't';
// A block header holds the payload's length and checksum, 4 bytes each.
constexpr size_t kBlockHeaderBytes = 8;
constexpr size_t kBlockBytes = 128 << 10;

// The number of varints that encode one version. See AppendVersion().
constexpr size_t kNumbers = 8;

void AppendVersion(const KeyVersion& v, bool has_older, std::string* out) {
  char numbers[kNumbers * kVarintMax];
  char* end =
      PutVarint(numbers, uint64_t{v.bytes} << 2 | (v.tombstone ? 2U : 0U) | (has_older ? 1U : 0U));
  const auto mod = static_cast<uint64_t>(v.mod);
  for (const uint64_t number : {mod, uint64_t{v.sub}, mod - static_cast<uint64_t>(v.create),
                                static_cast<uint64_t>(v.version), static_cast<uint64_t>(v.lease),
                                v.address, uint64_t{v.short_crc}}) {
    end = PutVarint(end, number);
  }
  out->append(numbers, static_cast<size_t>(end - numbers));
}

std::string CheckpointName(uint64_t checkpoint_id) {
  return "checkpoint " + std::to_string(checkpoint_id);
}

size_t SharedBytes(std::string_view a, std::string_view b) {
  const size_t size = std::min(a.size(), b.size());
  size_t shared = 0;
  while (shared + 8 <= size &&
         LoadLE<uint64_t>(a.data() + shared) == LoadLE<uint64_t>(b.data() + shared)) {
    shared += 8;
  }
  while (shared < size && a[shared] == b[shared]) {
    ++shared;
  }
  return shared;
}

// Decodes the keys of one block in order, together with the kUnfinishedKeys blocks before it.
class BlockReader {
 public:
  explicit BlockReader(LeafRun& run) : run_(run) {}
  // Adds the keys that end in `block` to the run. Returns false if the block is malformed.
  bool Read(std::string_view block) {
    at_ = block.data() + 1;
    end_ = block.data() + block.size();
    while (at_ != end_) {
      KeyVersion version;
      if ((!inside_key_ && !ReadKey()) || !ReadVersion(version)) {
        return false;
      }
      versions_.Add(version);
      if (!inside_key_) {
        run_.Add(versions_.Finish({key_.data(), key_bytes_}));
        ++keys_;
      }
    }
    return inside_key_ == (block.front() == kUnfinishedKeys);
  }
  uint64_t keys() const { return keys_; }

 private:
  bool ReadKey() {
    uint64_t shared = 0;
    uint64_t rest = 0;
    if (!ConsumeVarint(&at_, end_, &shared) || !ConsumeVarint(&at_, end_, &rest) ||
        shared > key_bytes_ || rest > static_cast<size_t>(end_ - at_)) {
      return false;
    }
    key_bytes_ = shared + rest;
    if (key_bytes_ > key_.size()) {
      key_.resize(key_bytes_);
    }
    std::memcpy(key_.data() + shared, at_, rest);
    at_ += rest;
    return true;
  }
  bool ReadVersion(KeyVersion& v) {
    uint64_t numbers[kNumbers];
    const char* at = at_;  // Use a local copy, which the compiler can keep in a register.
#pragma GCC unroll 8
    for (uint64_t& number : numbers) {
      if (!ConsumeVarint(&at, end_, &number)) {
        return false;
      }
    }
    at_ = at;
    inside_key_ = (numbers[0] & 1) != 0;
    v.tombstone = (numbers[0] & 2) != 0;
    v.bytes = static_cast<uint32_t>(numbers[0] >> 2);
    v.mod = static_cast<int64_t>(numbers[1]);
    v.sub = static_cast<uint32_t>(numbers[2]);
    v.create = static_cast<int64_t>(numbers[1] - numbers[3]);
    v.version = static_cast<int64_t>(numbers[4]);
    v.lease = static_cast<int64_t>(numbers[5]);
    v.address = numbers[6];
    v.short_crc = static_cast<uint16_t>(numbers[7]);
    return true;
  }

  LeafRun& run_;
  uint64_t keys_ = 0;
  const char* at_ = nullptr;
  const char* end_ = nullptr;
  std::string key_;  // Holds the current key in its first key_bytes_ bytes.
  size_t key_bytes_ = 0;
  KeyRecordBuilder versions_;  // Those of the current key.
  bool inside_key_ = false;    // True if the current key has more versions.
};

class BlockWriter {
 public:
  explicit BlockWriter(File& file) : file_(file) {}
  // Returns the number of bytes written so far.
  uint64_t offset() const { return offset_; }
  Status Write(char kind, std::string_view content) {
    block_.assign(kBlockHeaderBytes, '\0');
    block_.push_back(kind);
    block_.append(content);
    const std::string_view payload = std::string_view(block_).substr(kBlockHeaderBytes);
    StoreLE(block_.data(), static_cast<uint32_t>(payload.size()));
    StoreLE(block_.data() + 4, Crc32c(payload));
    MS_RETURN_IF_ERROR(file_.WriteAt(offset_, block_));
    offset_ += block_.size();
    return absl::OkStatus();
  }

 private:
  File& file_;
  uint64_t offset_ = 0;
  std::string block_;
};

// Appends `key` to `*block`, followed by the version `v` and all older versions. Also updates the totals in
// `*sums`. The key is prefix-compressed against the previous key, `before`. One key can have millions of
// versions, so the block is written to `out` and emptied whenever it gets too large.
Status AppendKey(std::string_view key,
                 VersionCursor v,
                 std::string_view before,
                 BlockWriter& out,
                 std::string* block,
                 LoadedIndex* sums) {
  const size_t shared = SharedBytes(key, before);
  AppendVarint(block, shared);
  AppendVarint(block, key.size() - shared);
  block->append(key.substr(shared));
  sums->position.revision = std::max(sums->position.revision, v->mod);
  while (v) {
    const KeyVersion version = *v;
    v.Next();
    AppendVersion(version, /*has_older=*/static_cast<bool>(v), block);
    sums->logical_bytes += LogicalBytes(version);
    sums->size += IndexWeight(key);
    if (v && block->size() >= 2 * kBlockBytes) {
      MS_RETURN_IF_ERROR(out.Write(kUnfinishedKeys, *block));
      block->clear();
    }
  }
  return absl::OkStatus();
}

// Decodes a checkpoint file. Several threads may call Run() concurrently to share the work.
class IndexCheckpointLoader {
 public:
  IndexCheckpointLoader(const File& file, uint64_t file_bytes, std::string_view content)
      : file_(file), file_bytes_(file_bytes), content_(content) {}
  // Reads and decodes blocks until none are left or an error occurs.
  void Run() {
    std::string block;
    std::optional<BlockReader> reader;
    while (NextBlock(&block, &reader)) {
      if (!reader->Read(block)) {
        return Fail(kMalformedKey);
      }
      keys_ += reader->keys();
    }
  }
  // Returns the loaded index or the first error. Call it after every Run() has returned.
  StatusOr<LoadedIndex> Finish() {
    MutexLock lock(mu_);
    LoadedIndex out = totals_;
    for (LeafRun& run : runs_) {
      if (!run.empty()) {
        out.keys.push_back(std::move(run));
      }
    }
    if (status_.ok() && keys_ != keys_expected_) {
      status_ = DataLoss("the checkpoint is missing keys");
    }
    if (!status_.ok()) {
      Free(out);
      return status_;
    }
    return out;
  }

 private:
  static constexpr const char* kMalformedKey = "the checkpoint has a malformed key";

  // Reads the next kKeys block into `*block`, and creates the reader to which the caller passes it.
  // Returns false at the end of the file or after an error.
  bool NextBlock(std::string* block, std::optional<BlockReader>* reader) {
    MutexLock lock(mu_);
    if (!done_ && status_.ok()) {
      status_ = ReadUpToKeys(block, reader->emplace(runs_.emplace_back()));
    }
    return !done_ && status_.ok();
  }
  Status ReadUpToKeys(std::string* block, BlockReader& reader) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    if (offset_ == 0) {
      MS_RETURN_IF_ERROR(Read(block));
      if (*block != kName + content_) {
        return FailedPrecondition("this store did not write it");
      }
    }
    MS_RETURN_IF_ERROR(Read(block));
    // The parts of one key must be decoded in order, so the other threads wait meanwhile.
    while (block->front() == kUnfinishedKeys) {
      if (!reader.Read(*block)) {
        return DataLoss(kMalformedKey);
      }
      MS_RETURN_IF_ERROR(Read(block));
    }
    done_ = block->front() != kKeys;
    return done_ ? ReadTotals(*block) : absl::OkStatus();
  }
  // Reads the payload of the block at offset_, verifies its checksum, and moves past it.
  Status Read(std::string* block) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    MS_RETURN_IF_ERROR(file_.ReadAt(offset_, kBlockHeaderBytes, block));
    if (block->size() < kBlockHeaderBytes) {
      return DataLoss("the checkpoint is truncated");
    }
    const auto length = LoadLE<uint32_t>(block->data());
    const auto crc = LoadLE<uint32_t>(block->data() + 4);
    // Check the length before allocating, because a corrupt length could exhaust memory.
    if (length == 0 || length > file_bytes_ - offset_ - kBlockHeaderBytes) {
      return DataLoss("a block has no valid length");
    }
    MS_RETURN_IF_ERROR(file_.ReadAt(offset_ + kBlockHeaderBytes, length, block));
    offset_ += kBlockHeaderBytes + length;
    return block->size() == length && Crc32c(*block) == crc
               ? absl::OkStatus()
               : DataLoss("a block does not match its checksum");
  }
  Status ReadTotals(std::string_view block) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    const char* at = block.data() + 1;
    const char* const end = block.data() + block.size();
    uint64_t bytes = 0, size = 0, revision = 0;
    CheckpointPosition& position = totals_.position;
    for (uint64_t* number : {&keys_expected_, &bytes, &size, &revision, &position.records_end,
                             &position.removals_from, &position.removals_to}) {
      if (block.front() != kTotals || !ConsumeVarint(&at, end, number)) {
        return DataLoss("a block of an unknown kind");
      }
    }
    totals_.logical_bytes = static_cast<int64_t>(bytes);
    totals_.size = static_cast<int64_t>(size);
    position.revision = static_cast<int64_t>(revision);
    return absl::OkStatus();
  }
  void Fail(std::string_view why) {
    MutexLock lock(mu_);
    status_.Update(DataLoss(std::string(why)));
  }

  const File& file_;
  const uint64_t file_bytes_;
  const std::string content_;
  std::atomic<uint64_t> keys_ = 0;
  Mutex mu_;
  uint64_t offset_ ABSL_GUARDED_BY(mu_) = 0;
  bool done_ ABSL_GUARDED_BY(mu_) = false;
  Status status_ ABSL_GUARDED_BY(mu_);
  // The decoded keys, as one list of B+tree leaves (a LeafRun) for each block, in file order. The
  // thread that read a block fills that block's LeafRun without holding mu_. That is safe, because
  // appending to a deque moves no elements.
  std::deque<LeafRun> runs_ ABSL_GUARDED_BY(mu_);
  uint64_t keys_expected_ ABSL_GUARDED_BY(mu_) = 0;
  // The sizes and the CheckpointPosition, as read from the file's last block. totals_.keys stays
  // empty, because the keys are collected in runs_.
  LoadedIndex totals_ ABSL_GUARDED_BY(mu_);
};

}  // namespace

void Free(const LoadedIndex& index) {
  TreeEditor tree(nullptr);
  tree.BulkLoad(index.keys);
  DestroyTree(tree.root());
}

Status WriteIndex(File& file, uint64_t checkpoint_id, const StateSource& newest) {
  BlockWriter out(file);
  MS_RETURN_IF_ERROR(out.Write(kName, CheckpointName(checkpoint_id)));
  LoadedIndex sums;
  CheckpointPosition& position = sums.position;
  uint64_t keys = 0;
  std::string block;
  for (std::optional<std::string> next = ""; next; block.clear()) {
    MS_ASSIGN_OR_RETURN(std::shared_ptr<const PublishedState> state, newest());
    if (next->empty()) {
      position.records_end = state->totals.next_address;
      position.removals_from = state->totals.next_removal;
    }
    position.removals_to = state->totals.next_removal;
    std::string_view before;
    TreeCursor cursor(state->root);
    // Stop once there is a block to write, or once a long history has been written.
    const auto has_room = [&, began_at = out.offset()] {
      return block.size() < kBlockBytes && out.offset() == began_at;
    };
    for (cursor.Seek(*next); cursor.Valid() && has_room(); cursor.Next()) {
      VersionCursor v = cursor.record()->Versions();
      while (v && v->address >= position.records_end) {
        v.Next();
      }
      if (v) {
        MS_RETURN_IF_ERROR(AppendKey(cursor.record()->key(), v, before, out, &block, &sums));
        before = cursor.record()->key();
        ++keys;
      }
    }
    next = cursor.Valid() ? std::optional<std::string>(cursor.record()->key()) : std::nullopt;
    // Release the store state before the slow disk write. The index is copy-on-write, so holding
    // the state would pin every node that writes replace meanwhile.
    state = nullptr;
    if (!block.empty()) {
      MS_RETURN_IF_ERROR(out.Write(kKeys, block));
    }
  }
  for (const uint64_t number :
       {keys, static_cast<uint64_t>(sums.logical_bytes), static_cast<uint64_t>(sums.size),
        static_cast<uint64_t>(position.revision), position.records_end, position.removals_from,
        position.removals_to}) {
    AppendVarint(&block, number);
  }
  return out.Write(kTotals, block);
}

StatusOr<LoadedIndex> ReadIndex(FileSystem& files,
                                const std::string& path,
                                uint64_t checkpoint_id) {
  MS_ASSIGN_OR_RETURN(const std::unique_ptr<File> file, files.Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(const uint64_t bytes, file->Size());
  IndexCheckpointLoader loader(*file, bytes, CheckpointName(checkpoint_id));
  RunOnThreads(LoadingThreads(), [&] { loader.Run(); });
  return loader.Finish();
}

}  // namespace mainstay::mvcc
