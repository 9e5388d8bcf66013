// Loading: the index that the last stop saved, or else one walk over the record rows, which lie in
// key order, newest version first; by several threads, each with a part of the keys.
#include <algorithm>
#include <atomic>
#include <deque>
#include <thread>
#include <utility>

#include "common/log.h"
#include "common/parallel.h"
#include "mvcc/saved_index.h"
#include "mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

StatusOr<int64_t> ReadMark(const backend::Backend& backend, std::string_view name) {
  std::string bytes;
  MS_ASSIGN_OR_RETURN(const bool found,
                      backend.Get(nullptr, backend::StateKey("meta", name), &bytes));
  if (!found) {
    return -1;
  }
  const auto id = ParseRevisionRowKey("r" + bytes);
  if (!id) {
    return DataLoss("store: " + std::string(name) + " does not decode");
  }
  return id->revision.main;
}

// None waits long for the last.
constexpr size_t kPartsPerThread = 16;

// Loads the records whose rows lie in [lower, upper). A cut never parts the rows of one key.
class Loader {
 public:
  Loader(const backend::Backend& backend, std::string lower, std::string upper)
      : backend_(backend), lower_(std::move(lower)), upper_(std::move(upper)) {}
  // Any thread.
  void Run() { status_ = Walk(); }

  const Status& status() const { return status_; }
  LeafRun& keys() { return keys_; }
  int64_t bytes() const { return bytes_; }
  int64_t revision() const { return revision_; }

 private:
  Status Walk() {
    const auto scan = backend_.NewWalk(nullptr, lower_, upper_);
    for (; scan->Valid(); scan->Next()) {
      const auto row = SplitRecordRowKey(scan->key());
      if (!row) {
        return DataLoss("store: a record row's key does not decode");
      }
      if (row->head != head_) {
        Finish();
        head_ = row->head;
        if (!DecodeRecordRowHead(head_, &key_)) {
          return DataLoss("store: a record row's key does not decode");
        }
      }
      MS_RETURN_IF_ERROR(Add(row->revision, scan->value()));
    }
    MS_RETURN_IF_ERROR(scan->status());
    Finish();
    return absl::OkStatus();
  }
  // Takes one version of key_; they come newest first.
  Status Add(Revision revision, std::string_view value) {
    VersionInfo& v = versions_.emplace_back();
    v.mod = revision.main;
    v.sub = static_cast<uint32_t>(revision.sub);
    v.bytes = static_cast<uint32_t>(value.size()) & 0x7FFFFFFF;
    Record fields;
    if (!DecodeRecord(value, &fields) || fields.key != key_) {
      return DataLoss("store: the record at revision " + std::to_string(v.mod) +
                      " does not fit its key");
    }
    // A tombstone is the one record without a mod_revision.
    v.tombstone = fields.mod_revision == 0 ? 1 : 0;
    if (value.empty()) {
      // What `snapshot restore --bump-revision` leaves: no field at all. Its revision row says what
      // it is.
      std::string unused;
      MS_ASSIGN_OR_RETURN(const bool deletes,
                          backend_.Get(nullptr, RevisionRowKey(revision, true), &unused));
      v.tombstone = deletes ? 1 : 0;
    } else if (!v.tombstone && fields.mod_revision != v.mod) {
      return DataLoss("store: the record at revision " + std::to_string(v.mod) +
                      " claims another revision");
    }
    v.create = fields.create_revision;
    v.version = fields.version;
    v.lease = fields.lease.value();
    bytes_ += RowBytes(v);
    revision_ = std::max(revision_, v.mod);
    return absl::OkStatus();
  }
  void Finish() {
    if (versions_.empty()) {
      return;
    }
    keys_.Add(KeyRecord::MakeWithHistory(key_, versions_));
    versions_.clear();
  }

  const backend::Backend& backend_;
  const std::string lower_, upper_;
  Status status_;
  std::string head_, key_;  // of the rows at hand
  std::vector<VersionInfo> versions_;
  LeafRun keys_;
  int64_t bytes_ = 0;
  int64_t revision_ = 1;
};

// One for each part, as far as the engine can part the rows.
std::deque<Loader> MakeLoaders(const backend::Backend& backend, size_t parts) {
  std::deque<Loader> out;
  std::string lower = "k";
  for (const std::string& cut : backend.Cuts("k", "l", parts)) {
    const auto next = backend.NewIterator(nullptr, cut, "l");
    const auto row = next->Valid() ? ParseRecordRowKey(next->key()) : std::nullopt;
    if (!row) {
      continue;  // the end, or a row that its loader will complain of
    }
    std::string upper = RecordRowPrefix(row->user_key);
    if (lower < upper) {
      out.emplace_back(backend, std::exchange(lower, upper), upper);
    }
  }
  out.emplace_back(backend, lower, "l");
  return out;
}

StatusOr<LoadedIndex> LoadRecords(const backend::Backend& backend) {
  std::deque<Loader> loaders = MakeLoaders(backend, LoadingThreads() * kPartsPerThread);
  std::atomic<size_t> next = 0;
  RunOnThreads(std::min(LoadingThreads(), loaders.size()), [&] {
    for (size_t i = next++; i < loaders.size(); i = next++) {
      loaders[i].Run();
    }
  });
  LoadedIndex out;
  Status status;
  for (Loader& loader : loaders) {
    status.Update(loader.status());
    out.keys.push_back(std::move(loader.keys()));
    out.bytes += loader.bytes();
    out.revision = std::max(out.revision, loader.revision());
  }
  if (!status.ok()) {
    Free(out);  // a member with a store that cannot be read lives on
    return status;
  }
  return out;
}

// Loads the index that the last shutdown saved, if it matches the store's content. The records are
// still checked, to find damage before a client reads it.
StatusOr<LoadedIndex> UseSavedIndex(const backend::Backend& backend, const IndexFile& saved) {
  if (saved.files == nullptr || !saved.files->Exists(saved.path)) {
    return NotFound("no index was saved");
  }
  const std::string content = backend.ContentName();
  if (content.empty()) {
    return FailedPrecondition("the store's content has no name");
  }
  Status checked;
  std::thread checks([&] { checked = backend.CheckFiles(); });
  StatusOr<LoadedIndex> index = LoadIndex(*saved.files, saved.path, content);
  checks.join();
  if (checked.ok()) {
    return index;
  }
  if (index.ok()) {
    Free(*index);
  }
  return checked;
}

StatusOr<LoadedIndex> LoadKeys(const backend::Backend& backend, const IndexFile& saved) {
  StatusOr<LoadedIndex> index = UseSavedIndex(backend, saved);
  if (absl::IsNotFound(index.status())) {
    return LoadRecords(backend);
  }
  // From the first write on it is of no use.
  if (const Status removed = saved.files->Remove(saved.path); !removed.ok()) {
    MS_LOG(kWarn, "the saved key index stays on the disk").Error(Message(removed));
  }
  if (index.ok() || !backend.failure().ok()) {
    return index;
  }
  MS_LOG(kWarn, "the saved key index is of no use; reading all records instead")
      .Str("path", saved.path)
      .Error(Message(index.status()));
  return LoadRecords(backend);
}

}  // namespace

Status Store::SaveIndex(const IndexFile& to, const std::function<bool()>& go_on) const {
  const Impl& s = *impl_;
  const std::string content = s.backend.ContentName();
  if (content.empty()) {
    return FailedPrecondition("the store's content has no name");
  }
  return mvcc::SaveIndex(*to.files, to.path, content, s.tree.root(), {s.logical_bytes, s.revision},
                         go_on);
}

StatusOr<std::unique_ptr<Store>> Store::Open(backend::Backend& backend, Options options) {
  auto impl = std::make_unique<Impl>(backend, options);
  MS_ASSIGN_OR_RETURN(impl->compact_revision, ReadMark(backend, "scheduledCompactRev"));
  MS_ASSIGN_OR_RETURN(impl->finished, ReadMark(backend, "finishedCompactRev"));
  impl->compact_revision = std::max(impl->compact_revision, impl->finished);
  MS_ASSIGN_OR_RETURN(const LoadedIndex loaded, LoadKeys(backend, options.saved_index));
  impl->tree.BulkLoad(loaded.keys);
  impl->logical_bytes = loaded.bytes;
  // The newest rows may have been deletes that a compaction took: the revision never goes back.
  impl->revision = std::max({int64_t{1}, loaded.revision, impl->compact_revision});
  auto version = std::make_shared<PublishedState>();
  version->shared = impl->shared;
  version->root = impl->tree.root();
  version->revision = impl->revision;
  version->compact_revision = impl->compact_revision;
  version->logical_bytes = impl->logical_bytes;
  impl->tree.NextVersion();
  return std::unique_ptr<Store>(new Store(std::move(impl), std::move(version)));
}

}  // namespace mainstay::mvcc
