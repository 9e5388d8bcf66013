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

// Appends `key` to the block `*out`, followed by the version `newest` and all older versions. Also
// updates the totals in `*sums`. The key is prefix-compressed against the previous key, `before`.
void AppendKey(std::string_view key,
               const VersionInfo* newest,
               std::string_view before,
               std::string* out,
               LoadedIndex* sums) {
  const size_t shared = SharedBytes(key, before);
  AppendVarint(out, shared);
  AppendVarint(out, key.size() - shared);
  out->append(key.substr(shared));
  sums->position.revision = std::max(sums->position.revision, newest->mod);
  for (const VersionInfo* packed = newest; packed != nullptr; packed = packed->older()) {
    const KeyVersion v = packed->Unpack();
    AppendVersion(v, packed->has_older, out);
    sums->logical_bytes += LogicalBytes(v);
    sums->size += IndexWeight(key);
  }
}

// Decodes the keys of one block in order.
class BlockReader {
 public:
  explicit BlockReader(std::string_view block)
      : at_(block.data()), end_(block.data() + block.size()) {}
  bool done() const { return at_ == end_; }
  // Returns a newly allocated KeyRecord for the next key, or null if the block is malformed.
  const KeyRecord* Next() {
    uint64_t shared = 0;
    uint64_t rest = 0;
    if (!ConsumeVarint(&at_, end_, &shared) || !ConsumeVarint(&at_, end_, &rest) ||
        shared > key_bytes_ || rest > static_cast<size_t>(end_ - at_)) {
      return nullptr;
    }
    key_bytes_ = shared + rest;
    if (key_bytes_ > key_.size()) {
      key_.resize(key_bytes_);
    }
    std::memcpy(key_.data() + shared, at_, rest);
    at_ += rest;
    // One key can have millions of versions, so keep only their positions, and decode them twice.
    versions_.clear();
    KeyVersion version;
    bool more = true;
    while (more) {
      versions_.push_back(at_);
      if (!ReadVersion(&at_, version, &more)) {
        return nullptr;
      }
    }
    return KeyRecord::MakeWithHistory({key_.data(), key_bytes_}, versions_.size(), [&](size_t i) {
      MS_CHECK(i + 1 == versions_.size() || ReadVersion(&versions_[i], version, &more));
      return version;
    });
  }

 private:
  bool ReadVersion(const char** from, KeyVersion& v, bool* more) const {
    uint64_t numbers[kNumbers];
    const char* at = *from;  // Use a local copy, which the compiler can keep in a register.
#pragma GCC unroll 8
    for (uint64_t& number : numbers) {
      if (!ConsumeVarint(&at, end_, &number)) {
        return false;
      }
    }
    *from = at;
    *more = (numbers[0] & 1) != 0;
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
  const char* at_;
  const char* const end_;
  std::string key_;  // Holds the current key in its first key_bytes_ bytes.
  size_t key_bytes_ = 0;
  std::vector<const char*> versions_;  // The encoded versions of the current key.
};

class BlockWriter {
 public:
  explicit BlockWriter(File& file) : file_(file) {}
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

// Decodes a checkpoint file. Several threads may call Run() concurrently to share the work.
class IndexCheckpointLoader {
 public:
  IndexCheckpointLoader(const File& file, uint64_t file_bytes, std::string_view content)
      : file_(file), file_bytes_(file_bytes), content_(content) {}
  // Reads and decodes blocks until none are left or an error occurs.
  void Run() {
    std::string block;
    while (LeafRun* run = NextBlock(&block)) {
      BlockReader reader(std::string_view(block).substr(1));
      uint64_t keys = 0;
      for (; !reader.done(); ++keys) {
        const KeyRecord* record = reader.Next();
        if (record == nullptr) {
          Fail("the checkpoint has a malformed key");
          return;
        }
        run->Add(record);
      }
      keys_ += keys;
    }
  }
  // Returns the loaded index or the first error. Call it after every Run() has returned.
  StatusOr<LoadedIndex> Finish() {
    MutexLock lock(mu_);
    LoadedIndex out = totals_;
    for (LeafRun& run : runs_) {
      out.keys.push_back(std::move(run));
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
  // Reads the next block of keys into `*block`. Returns a new, empty LeafRun, to which the caller
  // adds the keys of that block. Returns null at the end of the file or after an error.
  LeafRun* NextBlock(std::string* block) {
    MutexLock lock(mu_);
    if (done_ || !status_.ok()) {
      return nullptr;
    }
    status_ = Read(block);
    if (status_.ok() && offset_ == 0) {
      status_ = *block == kName + content_ ? absl::OkStatus()
                                           : FailedPrecondition("this store did not write it");
      offset_ += kBlockHeaderBytes + block->size();
      if (status_.ok()) {
        status_ = Read(block);
      }
    }
    if (!status_.ok()) {
      return nullptr;
    }
    offset_ += kBlockHeaderBytes + block->size();
    if (block->front() == kKeys) {
      return &runs_.emplace_back();
    }
    done_ = true;
    status_ = ReadTotals(*block);
    return nullptr;
  }
  // Reads the payload of the block at offset_ and verifies its checksum.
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
    for (cursor.Seek(*next); cursor.Valid() && block.size() < kBlockBytes; cursor.Next()) {
      const VersionInfo* v = &cursor.record()->newest;
      while (v != nullptr && v->address >= position.records_end) {
        v = v->older();
      }
      if (v != nullptr) {
        AppendKey(cursor.record()->key(), v, before, &block, &sums);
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
