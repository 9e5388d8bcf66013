// Implements the full scans of the store: etcd's HashKV and Hash, and RevisionSnapshot. Hashing
// reads no values. The backend already stores a CRC-32C for each key-value, and the hash is
// computed by combining these CRCs.
#include <algorithm>

#include "base/common/crc32c.h"
#include "base/env/this_thread.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {
namespace {

// A scan offers the CPU to other threads after this many backend entries, which take a few
// milliseconds to process.
constexpr size_t kEntriesPerStep = 4096;
constexpr uint64_t kJumpBytesMin = 16 << 20;

}  // namespace

// Tells which versions a scan of the backend has to skip. Compaction deletes in small steps, so a scan
// can still meet versions that are compacted.
//
// The filter rejects all versions at or before the revision `compacted`, except for at most one surviving
// version of each key. It lists the rejected versions, or the surviving ones if the rejected outnumber
// the keys. So its memory does not grow with the history.
class CompactionFilter {
 public:
  // `survivor` returns a key's surviving version, or nullopt if none survives.
  CompactionFilter(const PublishedState& state,
                   int64_t compacted,
                   absl::FunctionRef<std::optional<KeyVersion>(const KeyRecord&)> survivor)
      : compacted_(compacted) {
    const auto for_each_key = [&](absl::FunctionRef<bool(const KeyRecord&)> visit) {
      TreeCursor cursor(compacted > 0 ? state.root : nullptr);
      for (cursor.Seek(""); cursor.Valid() && visit(*cursor.record());) {
        cursor.Next();
      }
    };
    for_each_key([&](const KeyRecord& key) {
      const std::optional<KeyVersion> kept = survivor(key);
      for (VersionCursor v = key.At(compacted); v && !lists_survivors_; v.Next()) {
        if (*v != kept) {
          addresses_.push_back(v->address);
          lists_survivors_ = std::ssize(addresses_) > state.totals.keys;
        }
      }
      return !lists_survivors_;
    });
    if (lists_survivors_) {
      addresses_.clear();
      for_each_key([&](const KeyRecord& key) {
        if (const std::optional<KeyVersion> kept = survivor(key)) {
          addresses_.push_back(kept->address);
        }
        return true;
      });
    }
    std::ranges::sort(addresses_);
  }

  bool Keeps(const KeyVersion& version) const {
    return version.mod > compacted_ ||
           std::ranges::binary_search(addresses_, version.address) == lists_survivors_;
  }

 private:
  const int64_t compacted_;
  bool lists_survivors_ = false;
  std::vector<uint64_t> addresses_;  // In the value log.
};

namespace {

// Advances `entries` to its end, and calls visit(key, entry) for each put or delete. Skips those
// that `filter` rejects. `key` is the revision, encoded as in etcd's "key"
// bucket.
template <class Visit>
Status ForEachKept(backend::Iterator& entries, const CompactionFilter& filter, const Visit& visit) {
  YieldWhenPreempted pace;
  for (size_t count = 1; entries.Valid(); entries.Next(), ++count) {
    if (count % kEntriesPerStep == 0) {
      pace.EndStep();
    }
    MS_ASSIGN_OR_RETURN(const RevisionEntry entry,
                        DecodeRevisionEntry(entries.key(), entries.value()));
    if (filter.Keeps(entry.version)) {
      MS_RETURN_IF_ERROR(visit(entries.key().substr(1), entry));
    }
  }
  return entries.status();
}

Status HashEntries(backend::Iterator& entries,
                   const CompactionFilter& filter,
                   const WorkControl& control,
                   uint32_t* crc) {
  return ForEachKept(entries, filter, [&](std::string_view key, const RevisionEntry& entry) {
    *crc = Crc32cCombine(Crc32cExtend(*crc, key), entry.record_crc, entry.version.bytes);
    return control.Check();
  });
}

// Returns true if one of the changes in `revision` deletes `key`.
bool DeletedIn(const KeyRecord& key, int64_t revision) {
  VersionCursor v = key.At(revision);
  while (v && v->mod == revision && !v->tombstone) {
    v.Next();
  }
  return v && v->mod == revision;
}

// Hashes `state` up to revision `at`, as if its compaction revision were `compacted`. With
// `for_compaction`, the result is the hash that etcd records when it compacts at `at`.
StatusOr<ReadView::KvHash> HashUpTo(std::shared_ptr<const PublishedState> state,
                                    int64_t at,
                                    int64_t compacted,
                                    bool for_compaction,
                                    const WorkControl& control) {
  ReadView::KvHash out;
  out.compact_revision = compacted;
  out.hash_revision = at;
  // As in etcd, a negative revision matches no keys, so only the bucket name is hashed.
  if (at < 0) {
    out.hash = Crc32c("key");
    return out;
  }
  // Find out whether a compaction at revision `at` would keep any version. If not, etcd leaves a
  // different set of compacted versions out of its hash (see below). Our hash must equal etcd's.
  // A key that revision `at` deletes counts only for a compaction, which keeps the tombstone.
  // etcd's HashKV does not count such a key, even if the same transaction has put it again.
  bool any_kept = false;
  TreeCursor cursor(state->root);
  for (cursor.Seek(""); cursor.Valid() && !any_kept; cursor.Next()) {
    const KeyRecord& key = *cursor.record();
    any_kept = DeletedIn(key, at) ? for_compaction : key.LiveAt(at).has_value();
  }
  // List the versions that etcd leaves out of its hash. Of a key's versions at or below revision
  // `compacted`, etcd hashes at most one. Normally that is the version that a read at `at` sees. If
  // no version is kept, it is the version that a read at `compacted` sees.
  const CompactionFilter filter(*state, compacted, [&](const KeyRecord& key) {
    return key.LiveAt(any_kept ? at : compacted);
  });
  const std::shared_ptr<const void> worker = state->shared->workers;
  const auto entries = state->shared->backend.NewIterator(nullptr, kRevisionEntries,
                                                          RevisionEntryLowerBound(at + 1));
  state = nullptr;
  out.hash = Crc32c("key");
  MS_RETURN_IF_ERROR(HashEntries(*entries, filter, control, &out.hash));
  return out;
}

}  // namespace

StatusOr<ErrorOr<ReadView::KvHash>> ReadView::HashKv(int64_t at, const WorkControl& control) && {
  const int64_t compacted = published_->compact_revision;
  if (at > published_->revision) {
    return ErrorOr<KvHash>(Error::kFutureRev);
  }
  if (at > 0 && at < compacted) {
    return ErrorOr<KvHash>(Error::kCompacted);
  }
  const int64_t last = at != 0 ? at : revision();
  MS_ASSIGN_OR_RETURN(const KvHash out, HashUpTo(std::move(published_), last, compacted,
                                                 /*for_compaction=*/false, control));
  return ErrorOr<KvHash>(out);
}

StatusOr<ReadView::KvHash> ReadView::HashKvWith(int64_t at,
                                                int64_t compacted,
                                                const WorkControl& control) && {
  return HashUpTo(std::move(published_), at, compacted, /*for_compaction=*/true, control);
}

// Takes a backend snapshot for reading the store as it was in the state `version`. The snapshot may
// also contain later writes, which Scan() excludes by revision. No version that the state needs can
// be missing, because compaction waits while the caller holds the state.
RevisionSnapshot::RevisionSnapshot(const PublishedState& version)
    : backend_(&version.shared->backend),
      content_(backend_->NewSnapshot()),
      revision_(version.revision) {
  const int64_t compacted = version.compact_revision;
  filter_ = std::make_shared<CompactionFilter>(version, compacted, [&](const KeyRecord& key) {
    const VersionCursor v = key.At(compacted);
    return v && (!v->tombstone || v->mod == compacted) ? std::optional(*v) : std::nullopt;
  });
}

std::unique_ptr<backend::Iterator> RevisionSnapshot::Scan(std::string_view from) const {
  return backend_->NewIterator(content_.get(), from, RevisionEntryLowerBound(revision_ + 1));
}

StatusOr<RevisionSnapshot> RevisionSnapshot::Open(
    ReadView view, const std::function<Status(std::string_view, size_t)>& visit) {
  RevisionSnapshot out(*view.published_);
  view = {};
  uint64_t end = 0;
  const std::unique_ptr<backend::Iterator> entries = out.Scan(kRevisionEntries);
  const auto measure = [&](std::string_view key, const RevisionEntry& kept) {
    if (kept.version.address - end >= kJumpBytesMin) {
      out.jumps_[end] = RevisionEntryKey(kept.version.revision(), kept.version.tombstone);
    }
    end = kept.version.ref().end();
    out.entry_bytes_ += entries->value().size();
    return visit(key, kept.version.bytes);
  };
  MS_RETURN_IF_ERROR(ForEachKept(*entries, *out.filter_, measure));
  return out;
}

StatusOr<bool> RevisionSnapshot::ReadEntries(size_t bytes_min, std::vector<StoredVersion>* out) {
  if (entries_ == nullptr) {
    entries_ = Scan(jumps_.contains(0) ? jumps_[0] : kRevisionEntries);
  }
  out->clear();
  for (size_t bytes = 0; bytes < bytes_min && out->size() < kEntriesPerStep && entries_->Valid();) {
    MS_ASSIGN_OR_RETURN(const RevisionEntry next,
                        DecodeRevisionEntry(entries_->key(), entries_->value()));
    const backend::RecordRef record{next.version.address, next.version.bytes, next.record_crc,
                                    UINT32_MAX};
    if (filter_->Keeps(next.version)) {
      out->push_back(
          {std::string(entries_->key().substr(1)), std::string(entries_->value()), record});
      bytes += record.bytes;
    }
    if (const auto jump = jumps_.find(record.end()); jump != jumps_.end()) {
      entries_->Seek(jump->second);
    } else {
      entries_->Next();
    }
  }
  MS_RETURN_IF_ERROR(entries_->status());
  return entries_->Valid();
}

StatusOr<bool> RevisionSnapshot::Read(
    size_t bytes_min, const std::function<Status(std::string_view, std::string_view)>& visit) {
  std::vector<StoredVersion> versions;
  std::vector<backend::RecordRef> refs;
  bool more = true;
  for (size_t bytes = 0; more && bytes < bytes_min; refs.clear()) {
    MS_ASSIGN_OR_RETURN(more, ReadEntries(bytes_min - bytes, &versions));
    for (const StoredVersion& version : versions) {
      refs.push_back(version.record);
      bytes += version.record.bytes;
    }
    Status taken;
    MS_RETURN_IF_ERROR(
        backend_->ReadRecords(content_.get(), refs, [&](size_t i, std::string_view record) {
          if (taken.ok()) {
            taken = visit(versions[i].key, record);
          }
        }));
    MS_RETURN_IF_ERROR(taken);
  }
  return more;
}

Status ReadView::ForEachRevision(
    const std::function<Status(std::string_view, std::string_view)>& visit) const {
  return RevisionSnapshot(*published_).Read(SIZE_MAX, visit).status();
}

StatusOr<uint32_t> ReadView::HashAll(const WorkControl& control) && {
  static constexpr std::string_view kBefore[] = {"alarm", "auth", "authRoles", "authUsers",
                                                 "cluster"};
  static constexpr std::string_view kAfter[] = {"lease", "members", "members_removed", "meta"};
  uint32_t crc = 0;
  const backend::Backend& backend = published_->shared->backend;
  const std::shared_ptr<const void> worker = published_->shared->workers;
  const RevisionSnapshot snapshot(*published_);
  published_ = nullptr;
  const auto bucket = [&](std::string_view name) {
    crc = Crc32cExtend(crc, name);
    return backend::ForEachBucketEntry(
        backend, snapshot.content_.get(), name, [&](std::string_view key, std::string_view value) {
          if (name == "meta" && (key == "consistent_index" || key == "term" ||
                                 key == "storageVersion" || key == "mainstayPlaces")) {
            return absl::OkStatus();
          }
          crc = Crc32cExtend(Crc32cExtend(crc, key), value);
          return absl::OkStatus();
        });
  };
  for (const std::string_view name : kBefore) {
    MS_RETURN_IF_ERROR(bucket(name));
  }
  crc = Crc32cExtend(crc, "key");
  MS_RETURN_IF_ERROR(
      HashEntries(*snapshot.Scan(kRevisionEntries), *snapshot.filter_, control, &crc));
  for (const std::string_view name : kAfter) {
    MS_RETURN_IF_ERROR(bucket(name));
  }
  return crc;
}

}  // namespace mainstay::mvcc
