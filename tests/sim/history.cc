#include "tests/sim/history.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/request.h"

namespace mainstay::sim {
namespace {

// Returns the backend key that stores the revision of the last finished compaction. Members may
// store different values under this key, because each member compacts at its own pace.
const std::string& FinishedCompaction() {
  static const std::string key = backend::StateKey("meta", "finishedCompactRev");
  return key;
}

const std::string& ScheduledCompaction() {
  static const std::string key = backend::StateKey("meta", "scheduledCompactRev");
  return key;
}

// Returns true if this backend entry may differ between healthy members:
// - the revision of the last finished compaction;
// - Mainstay's per-member metadata;
// - the auth revision. A member that never changed its auth data has no such entry, unless it has
//   installed a snapshot in etcd's format.
bool IsMemberLocal(std::string_view entry_key) {
  static const std::string local_metadata = backend::StateKey("meta", "mainstay");
  static const std::string auth = backend::StateKey("auth", "authRevision");
  return entry_key == FinishedCompaction() || entry_key == auth ||
         entry_key.starts_with(local_metadata);
}

uint64_t Mix(uint64_t hash, std::string_view bytes) {
  for (; bytes.size() >= 8; bytes.remove_prefix(8)) {
    uint64_t word;
    std::copy_n(bytes.data(), 8, reinterpret_cast<char*>(&word));
    hash = (hash ^ word) * 0x9E3779B97F4A7C15;
    hash ^= hash >> 32;
  }
  for (const char c : bytes) {
    hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001B3;
  }
  return (hash ^ bytes.size()) * 0x9E3779B97F4A7C15;
}

Change ReadChange(const mvcc::RevisionEntry& entry, std::string_view record) {
  mvcc::Record fields;
  MS_CHECK(mvcc::DecodeRecord(record, &fields));
  Change out;
  out.key = entry.user_key;
  out.tombstone = fields.mod_revision == 0;
  out.create = fields.create_revision;
  out.version = fields.version;
  out.lease = fields.lease.value();
  out.value = std::string(fields.value);
  return out;
}

void TrackEntry(History::Replica* replica, const backend::WriteBatch::Change& change) {
  if (const bool begun = change.key == ScheduledCompaction();
      begun || change.key == FinishedCompaction()) {
    const auto to = mvcc::ParseRevisionEntryKey("r" + std::string(change.value));
    MS_CHECK(to.has_value());
    (begun ? replica->compaction_begun : replica->compaction_finished) = to->revision.main;
  }
  if (IsMemberLocal(change.key)) {
    return;
  }
  uint64_t& hash = replica->entry_hashes[std::string(change.key)];
  static const std::string leases = backend::StateKey("lease", "");
  if (change.key.starts_with(leases)) {
    replica->leases += (change.is_delete ? 0 : 1) - (hash == 0 ? 0 : 1);
  }
  replica->state -= hash;
  hash = change.is_delete ? 0 : Mix(Mix(1, change.key), change.value);
  replica->state += hash;
}

}  // namespace

bool InRange(std::string_view key, std::string_view from, std::string_view end) {
  if (end.empty()) {
    return key == from;
  }
  return key >= from && (end == std::string_view("\0", 1) || key < end);
}

void History::OnWrite(const backend::WriteBatch& batch,
                      backend::AppliedPosition position,
                      Replica* replica) {
  std::map<int64_t, Commit> commits;
  size_t records = 0;
  for (size_t i = 0; i < batch.count(); ++i) {
    const backend::WriteBatch::Change change = batch.at(i);
    if (change.key.front() == 's') {
      TrackEntry(replica, change);
    } else if (change.key.front() == 'r' && !change.is_delete) {
      const mvcc::RevisionEntry entry = mvcc::DecodeRevisionEntry(change.key, change.value).value();
      MS_CHECK_LT(records, batch.records().size());
      const backend::NewRecord& record = batch.records()[records++];
      MS_CHECK_EQ(record.address, entry.version.address);
      Commit& commit = commits[entry.version.mod];
      commit.hash = Mix(Mix(commit.hash, change.key), record.bytes.view());
      commit.changes.push_back(ReadChange(entry, record.bytes.view()));
    }
  }
  if (replica->loads) {
    for (const auto& [revision, commit] : commits) {
      CheckLoaded(revision, commit, replica);
      for (const Change& change : commit.changes) {
        int64_t& newest = replica->loaded[change.key];
        newest = std::max(newest, revision);
      }
    }
    if (position.index != Index(0)) {
      FinishLoading(position, replica);
    }
  } else {
    for (auto& [revision, commit] : commits) {
      TakeCommit(revision, std::move(commit), position.index, replica);
    }
  }
  leases_max_ = std::max(leases_max_, replica->leases);
  if (replica->compaction_begun > compacted_) {
    compacted_ = replica->compaction_begun;
    if (on_compaction_ && !world_.failed()) {
      on_compaction_(compacted_);
    }
  }
  // Compare the member with the others only if this batch advanced its applied index. Batches that
  // continue a compaction or load part of a snapshot leave the index unchanged.
  if (position.index != replica->position.index) {
    replica->position = position;
    Compare(*replica);
    if (on_applied_) {
      on_applied_(position);
    }
  }
}

const History::Replica* History::OnlyReplicaOf(int node) const {
  return std::ranges::count(replicas_, node, &Replica::node) == 1
             ? *std::ranges::find(replicas_, node, &Replica::node)
             : nullptr;
}

void History::TakeCommit(int64_t revision, Commit&& commit, Index index, Replica* replica) {
  if (revision != replica->revision + 1) {
    return world_.Violation(fmt::format("member {} writes revision {} after {}", replica->node,
                                        revision, replica->revision));
  }
  replica->revision = revision;
  commit.index = index;
  if (revision > this->revision()) {
    Add(revision, std::move(commit));
  } else if (this->commit(revision).hash != commit.hash) {
    world_.Violation(
        fmt::format("member {} differs from the others at revision {}", replica->node, revision));
  }
}

void History::CheckLoaded(int64_t revision, const Commit& loaded, Replica* replica) {
  const auto is_known = [&](const Change& change) {
    const auto& known = commit(revision).changes;
    return std::find(known.begin(), known.end(), change) != known.end();
  };
  if (revision > this->revision() ||
      !std::all_of(loaded.changes.begin(), loaded.changes.end(), is_known)) {
    replica->differs_at = revision;
  }
}

void History::FinishLoading(backend::AppliedPosition position, Replica* replica) {
  replica->loads = false;
  // Until now, the member could still have rejected a damaged snapshot by its checksum.
  if (replica->differs_at) {
    return world_.Violation(
        fmt::format("member {} loads a snapshot that differs from the history at revision {}",
                    replica->node, *replica->differs_at));
  }
  const auto loaded = std::exchange(replica->loaded, {});
  const auto known = applied_.find(position.index.value());
  if (known == applied_.end()) {
    return world_.Violation(
        fmt::format("member {} loads a snapshot of index {}, where no batch has ended",
                    replica->node, position.index.value()));
  }
  replica->revision = known->second.revision;
  const std::string_view all("\0", 1);
  for (const Version& version : Range(all, all, replica->revision)) {
    const auto found = loaded.find(version.change->key);
    if (found == loaded.end() || found->second != version.revision) {
      return world_.Violation(fmt::format(
          "member {} loads a snapshot of index {} without revision {} of {}", replica->node,
          position.index.value(), version.revision, version.change->key));
    }
  }
}

void History::Compare(const Replica& replica) {
  const Applied here{replica.position.term, replica.revision, replica.state};
  const auto [known, is_new] = applied_.emplace(replica.position.index.value(), here);
  const Applied& there = known->second;
  if (!is_new &&
      (there.term != here.term || there.revision != here.revision || there.state != here.state)) {
    world_.Violation(fmt::format(
        "member {} differs at applied index {}: term {} revision {}, others term {} revision {}{}",
        replica.node, replica.position.index.value(), here.term.value(), here.revision,
        there.term.value(), there.revision, Differences(replica)));
  }
}

// Returns a list of the backend entries in which `replica` differs from the other members, for use
// in a violation message. The list may contain false differences, because another member may be at
// a different applied index.
std::string History::Differences(const Replica& replica) const {
  const auto printable = [](std::string_view key) {
    std::string out;
    for (const char c : key) {
      out += c >= ' ' && c <= '~' ? std::string(1, c)
                                  : fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    }
    return out;
  };
  std::string out;
  for (const Replica* other : replicas_) {
    for (const auto& [key, hash] : replica.entry_hashes) {
      const auto theirs = other->entry_hashes.find(key);
      if (hash != (theirs == other->entry_hashes.end() ? 0 : theirs->second)) {
        out += fmt::format("; entry {} differs from member {} at index {}", printable(key),
                           other->node, other->position.index.value());
      }
    }
  }
  return out;
}

History::Replica History::OnOpen(int node, const backend::Backend& store, bool from_snapshot) {
  Replica out;
  out.node = node;
  out.loads = from_snapshot && store.applied().index == Index(0);
  out.position = store.applied();
  const auto entries = store.NewIterator(nullptr, "s", "t");
  for (; entries->Valid(); entries->Next()) {
    TrackEntry(&out, {false, entries->key(), entries->value()});
  }
  if (out.position.index != Index(0)) {
    const auto known = applied_.find(out.position.index.value());
    if (known == applied_.end()) {
      world_.Violation(fmt::format("member {} finds a store at index {}, where no batch has ended",
                                   node, out.position.index.value()));
      return out;
    }
    out.revision = known->second.revision;
    Compare(out);
  }
  return out;
}

void History::CheckStore(int node, const mvcc::ReadView& view) {
  const std::string_view all("\0", 1);
  const int64_t oldest = std::max<int64_t>(view.compact_revision(), 1);
  CheckRange(node, view, all, all, oldest);
  CheckRange(node, view, all, all, view.revision());
  for (int64_t at = oldest + 1; at <= view.revision() && !world_.failed(); ++at) {
    for (const Change& change : commit(at).changes) {
      CheckRange(node, view, change.key, "", at);
    }
  }
}

void History::CheckRange(
    int node, const mvcc::ReadView& view, std::string_view key, std::string_view end, int64_t at) {
  mvcc::RangeRequest request;
  request.key = key;
  request.range_end = end;
  request.revision = at;
  const StatusOr<ErrorOr<mvcc::RangeResult>> found = view.Range(request);
  const auto matches = [](const Version& version, const Buffer& record) {
    return version.Matches(record);
  };
  if (at > revision() || !found.ok() || !found->ok() ||
      !std::ranges::equal(Range(key, end, at), (*found)->kvs, matches)) {
    world_.Violation(
        fmt::format("the store of member {} differs from the history at revision {} in {}: {}",
                    node, at, end.empty() ? key : "the range of all keys",
                    found.ok() ? "wrong content" : Message(found.status())));
  }
}

bool History::Version::Matches(const Buffer& record) const {
  mvcc::Record found;
  return mvcc::DecodeRecord(record.view(), &found) && live() && found.key == change->key &&
         found.value == change->value && found.mod_revision == revision &&
         found.create_revision == change->create && found.version == change->version &&
         found.lease.value() == change->lease;
}

void History::Add(int64_t revision, Commit&& commit) {
  commit.first_seen = world_.now();
  world_.AddToTrace(commit.hash);
  for (uint32_t i = 0; i < commit.changes.size(); ++i) {
    keys_[commit.changes[i].key].push_back({revision, i});
  }
  commits_.push_back(std::move(commit));
  for (const auto& then : on_commit_) {
    then(revision, commits_.back());
  }
}

History::Version History::Find(std::string_view key, int64_t at) const {
  const auto versions = keys_.find(key);
  if (versions == keys_.end()) {
    return {};
  }
  const auto after = std::upper_bound(
      versions->second.begin(), versions->second.end(), at,
      [](int64_t revision, const ChangeRef& ref) { return revision < ref.revision; });
  if (after == versions->second.begin()) {
    return {};
  }
  const ChangeRef& ref = *std::prev(after);
  return {ref.revision, &commit(ref.revision).changes[ref.change]};
}

std::vector<History::Version> History::Range(std::string_view key,
                                             std::string_view end,
                                             int64_t at) const {
  std::vector<Version> out;
  for (auto it = keys_.lower_bound(key); it != keys_.end() && InRange(it->first, key, end); ++it) {
    if (const Version version = Find(it->first, at); version.live()) {
      out.push_back(version);
    }
  }
  return out;
}

}  // namespace mainstay::sim
