#include "tests/property/mvcc/model.h"

#include <algorithm>

#include "base/common/crc32c.h"

namespace mainstay::mvcc {
namespace {

bool In(KeyRange range, std::string_view key) {
  if (range.single()) {
    return key == range.key;
  }
  return key >= range.key && (range.open_ended() || key < range.end);
}

template <class T>
bool Satisfies(CompareResult wanted, const T& a, const T& b) {
  return wanted == CompareResult::kEqual     ? a == b
         : wanted == CompareResult::kGreater ? a > b
         : wanted == CompareResult::kLess    ? a < b
                                             : a != b;
}

template <class T>
int Order(const T& a, const T& b) {
  return a < b ? -1 : b < a ? 1 : 0;
}

int OrderBy(SortTarget target, const ModelKv& a, const ModelKv& b) {
  switch (target) {
    case SortTarget::kVersion:
      return Order(a.version, b.version);
    case SortTarget::kCreate:
      return Order(a.create, b.create);
    case SortTarget::kMod:
      return Order(a.mod, b.mod);
    case SortTarget::kValue:
      return Order(a.value, b.value);
    case SortTarget::kKey:
      break;
  }
  return Order(a.key, b.key);
}

}  // namespace

std::string Describe(const ModelKv& kv) {
  return kv.key + "=" + kv.value + "@" + std::to_string(kv.create) + "," + std::to_string(kv.mod) +
         "," + std::to_string(kv.version) + "," + std::to_string(kv.lease) + " ";
}

std::string Describe(const ModelRange& range) {
  std::string out = "range " + std::to_string(range.count) + (range.more ? "+ " : " ");
  for (const ModelKv& kv : range.kvs) {
    out += Describe(kv);
  }
  return out;
}

std::string RevisionBytes(int64_t main, int64_t sub, bool tombstone) {
  std::string out;
  for (int i = 56; i >= 0; i -= 8) {
    out.push_back(static_cast<char>(main >> i));
  }
  out.push_back('_');
  for (int i = 56; i >= 0; i -= 8) {
    out.push_back(static_cast<char>(sub >> i));
  }
  return tombstone ? out + 't' : out;
}

std::string EncodeModelKv(const ModelKv& kv, bool tombstone) {
  Record record{.key = kv.key};
  if (!tombstone) {
    record = {kv.key, kv.value, kv.create, kv.mod, kv.version, LeaseId(kv.lease)};
  }
  std::string out(EncodedSize(record), '\0');
  EncodeRecord(record, out.data());
  return out;
}

std::optional<ModelKv> Model::Get(const std::string& key, int64_t at) const {
  const auto it = keys_.find(key);
  if (it == keys_.end()) {
    return std::nullopt;
  }
  const ModelEntry* newest = nullptr;
  for (const ModelEntry& entry : it->second) {
    if (entry.main <= at) {
      newest = &entry;
    }
  }
  return newest == nullptr || newest->tombstone ? std::nullopt : std::optional(newest->kv);
}

std::vector<ModelKv> Model::LiveIn(KeyRange range, int64_t at) const {
  std::vector<ModelKv> out;
  for (const auto& [key, entries] : keys_) {
    if (In(range, key)) {
      if (const auto kv = Get(key, at)) {
        out.push_back(*kv);
      }
    }
  }
  return out;
}

ModelRange Model::RangeAt(const RangeRequest& request, int64_t at) const {
  ModelRange out;
  std::vector<ModelKv> all = LiveIn({request.key, request.range_end}, at);
  out.count = static_cast<int64_t>(all.size());
  if (request.count_only) {
    return out;
  }
  if (request.has_filters()) {
    std::erase_if(all, [&](const ModelKv& kv) {
      return (request.min_mod_revision != 0 && kv.mod < request.min_mod_revision) ||
             (request.max_mod_revision != 0 && kv.mod > request.max_mod_revision) ||
             (request.min_create_revision != 0 && kv.create < request.min_create_revision) ||
             (request.max_create_revision != 0 && kv.create > request.max_create_revision);
    });
  }
  SortOrder order = request.sort_order;
  if (request.sort_target != SortTarget::kKey && order == SortOrder::kNone) {
    order = SortOrder::kAscend;
  }
  if (order != SortOrder::kNone) {
    std::stable_sort(all.begin(), all.end(), [&](const ModelKv& a, const ModelKv& b) {
      const int o = OrderBy(request.sort_target, a, b);
      return order == SortOrder::kAscend ? o < 0 : o > 0;
    });
  }
  if (request.limit > 0 && static_cast<int64_t>(all.size()) > request.limit) {
    all.resize(static_cast<size_t>(request.limit));
    out.more = true;
  }
  if (request.keys_only) {
    for (ModelKv& kv : all) {
      kv.value.clear();
    }
  }
  out.kvs = std::move(all);
  return out;
}

std::optional<ModelRange> Model::Range(const RangeRequest& request) const {
  if (request.revision > revision_ || (request.revision > 0 && request.revision < compacted_)) {
    return std::nullopt;
  }
  return RangeAt(request, request.revision > 0 ? request.revision : revision_);
}

std::string Model::PutIn(const PutRequest& request, Writing* w) {
  const std::string key(request.key);
  const std::optional<ModelKv> old = Live(key);
  if (w->main == 0) {
    w->main = revision_ + 1;
  }
  ModelEntry entry;
  entry.main = w->main;
  entry.sub = w->sub++;
  entry.kv = {key,
              // `old` can be empty even with ignore_value, if an earlier operation of the same
              // transaction deleted the key.
              request.ignore_value ? (old ? old->value : "") : std::string(request.value),
              old ? old->create : entry.main, entry.main, old ? old->version + 1 : 1,
              request.ignore_lease ? (old ? old->lease : 0) : request.lease.value()};
  keys_[key].push_back(entry);
  return "put " + (request.prev_kv && old ? Describe(*old) : "");
}

std::string Model::DeleteIn(const DeleteRangeRequest& request, Writing* w) {
  const std::vector<ModelKv> gone = LiveIn({request.key, request.range_end}, revision_ + 1);
  std::string out = "del " + std::to_string(gone.size()) + " ";
  for (const ModelKv& kv : gone) {
    if (w->main == 0) {
      w->main = revision_ + 1;
    }
    ModelEntry entry;
    entry.main = w->main;
    entry.sub = w->sub++;
    entry.tombstone = true;
    entry.kv.key = kv.key;
    keys_[kv.key].push_back(entry);
    out += request.prev_kv ? Describe(kv) : "";
  }
  return out;
}

std::optional<std::string> Model::Put(const PutRequest& request) {
  if (request.lease.value() != 0 && !LeaseExists(request.lease.value())) {
    return std::nullopt;
  }
  if ((request.ignore_value || request.ignore_lease) && !Live(std::string(request.key))) {
    return std::nullopt;
  }
  Writing w;
  std::string out = PutIn(request, &w);
  Finish(w);
  return out;
}

std::string Model::DeleteRange(const DeleteRangeRequest& request) {
  Writing w;
  std::string out = DeleteIn(request, &w);
  Finish(w);
  return out;
}

void Model::DeleteLeasedKeys(int64_t lease) {
  Writing w;
  for (const auto& [key, its_lease] : LeasedKeys()) {
    if (its_lease == lease) {
      DeleteIn({.key = key}, &w);
    }
  }
  Finish(w);
}

bool Model::Holds(const Compare& compare) const {
  std::vector<ModelKv> all = LiveIn({compare.key, compare.range_end}, revision_);
  if (all.empty()) {
    if (compare.target == CompareTarget::kValue) {
      return false;
    }
    all.emplace_back();
  }
  return std::all_of(all.begin(), all.end(), [&](const ModelKv& kv) {
    switch (compare.target) {
      case CompareTarget::kVersion:
        return Satisfies(compare.result, kv.version, compare.number);
      case CompareTarget::kCreate:
        return Satisfies(compare.result, kv.create, compare.number);
      case CompareTarget::kMod:
        return Satisfies(compare.result, kv.mod, compare.number);
      case CompareTarget::kLease:
        return Satisfies(compare.result, kv.lease, compare.number);
      case CompareTarget::kValue:
        break;
    }
    return Satisfies<std::string_view>(compare.result, kv.value, compare.value);
  });
}

void Model::Choose(const TxnRequest& request, std::vector<bool>* path) const {
  const bool yes = std::all_of(request.compare.begin(), request.compare.end(),
                               [&](const Compare& c) { return Holds(c); });
  path->push_back(yes);
  for (const Op& op : yes ? request.success : request.failure) {
    if (const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
      Choose(**txn, path);
    }
  }
}

bool Model::Allowed(const TxnRequest& request, const std::vector<bool>& path, size_t* at) const {
  for (const Op& op : path[(*at)++] ? request.success : request.failure) {
    if (const auto* range = std::get_if<RangeRequest>(&op.request)) {
      if (range->revision != 0 && (range->revision > revision_ || range->revision < compacted_)) {
        return false;
      }
    } else if (const auto* put = std::get_if<PutRequest>(&op.request)) {
      if ((put->lease.value() != 0 && !LeaseExists(put->lease.value())) ||
          ((put->ignore_value || put->ignore_lease) && !Live(std::string(put->key)))) {
        return false;
      }
    } else if (const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
      if (!Allowed(**txn, path, at)) {
        return false;
      }
    }
  }
  return true;
}

std::string Model::Run(const TxnRequest& request,
                       const std::vector<bool>& path,
                       size_t* at,
                       Writing* w) {
  const bool yes = path[(*at)++];
  std::string out = yes ? "yes\n" : "no\n";
  for (const Op& op : yes ? request.success : request.failure) {
    if (const auto* range = std::get_if<RangeRequest>(&op.request)) {
      // A range without an explicit revision must see the earlier writes of this transaction, so
      // read it at revision_ + 1.
      out += Describe(RangeAt(*range, range->revision > 0 ? range->revision : revision_ + 1));
    } else if (const auto* put = std::get_if<PutRequest>(&op.request)) {
      out += PutIn(*put, w);
    } else if (const auto* remove = std::get_if<DeleteRangeRequest>(&op.request)) {
      out += DeleteIn(*remove, w);
    } else {
      out += "[" + Run(*std::get<std::unique_ptr<TxnRequest>>(op.request), path, at, w) + "]";
    }
    out += "\n";
  }
  return out;
}

std::optional<ModelTxn> Model::Txn(const TxnRequest& request) {
  std::vector<bool> path;
  Choose(request, &path);
  size_t at = 0;
  if (!Allowed(request, path, &at)) {
    return std::nullopt;
  }
  at = 0;
  Writing w;
  ModelTxn out;
  out.succeeded = path[0];
  out.text = Run(request, path, &at, &w);
  Finish(w);
  return out;
}

bool Model::Compact(int64_t revision) {
  if (revision <= compacted_ || revision > revision_) {
    return false;
  }
  compacted_ = revision;
  for (auto& [key, entries] : keys_) {
    // Of a key's entries up to the compacted revision, keep only the newest. If that entry is a
    // tombstone, keep it only if it lies exactly at the compacted revision.
    size_t newest = entries.size();
    for (size_t i = 0; i < entries.size(); ++i) {
      if (entries[i].main <= revision) {
        newest = i;
      }
    }
    std::vector<ModelEntry> kept;
    for (size_t i = 0; i < entries.size(); ++i) {
      if (entries[i].main > revision ||
          (i == newest && (!entries[i].tombstone || entries[i].main == revision))) {
        kept.push_back(entries[i]);
      }
    }
    entries = std::move(kept);
  }
  std::erase_if(keys_, [](const auto& key) { return key.second.empty(); });
  return true;
}

std::vector<ModelEntry> Model::Entries() const {
  std::vector<ModelEntry> out;
  for (const auto& [key, entries] : keys_) {
    out.insert(out.end(), entries.begin(), entries.end());
  }
  std::sort(out.begin(), out.end(), [](const ModelEntry& a, const ModelEntry& b) {
    return std::pair(a.main, a.sub) < std::pair(b.main, b.sub);
  });
  return out;
}

std::vector<ModelEntry> Model::EntriesAt(int64_t main) const {
  std::vector<ModelEntry> out = Entries();
  std::erase_if(out, [&](const ModelEntry& entry) { return entry.main != main; });
  return out;
}

std::optional<ModelKv> Model::Before(const ModelEntry& entry) const {
  std::optional<ModelKv> out;
  for (const ModelEntry& other : keys_.at(entry.kv.key)) {
    if (std::pair(other.main, other.sub) < std::pair(entry.main, entry.sub)) {
      out = other.tombstone ? std::nullopt : std::optional(other.kv);
    }
  }
  return out;
}

uint32_t Model::Hash(int64_t at) const {
  // As in etcd, a key that revision `at` deletes and puts again does not count as alive.
  const bool any_alive = std::ranges::any_of(keys_, [&](const auto& key) {
    const auto deletes = [&](const ModelEntry& r) { return r.main == at && r.tombstone; };
    return Get(key.first, at) && std::ranges::none_of(key.second, deletes);
  });
  uint32_t crc = Crc32c("key");
  for (const ModelEntry& entry : Entries()) {
    if (entry.main > at || (entry.main == compacted_ && entry.tombstone)) {
      continue;
    }
    if (entry.main <= compacted_ && any_alive) {
      // Match etcd's HashKV: an entry at or below the compacted revision is hashed only if it is
      // still the current version of its key at revision `at`.
      const auto kv = Get(entry.kv.key, at);
      if (!kv || kv->mod != entry.main || entry.tombstone) {
        continue;
      }
      // If the key was written twice in this revision, only the last write is the live version.
      const auto& entries = keys_.at(entry.kv.key);
      const auto later = std::find_if(entries.begin(), entries.end(), [&](const ModelEntry& r) {
        return r.main == entry.main && r.sub > entry.sub;
      });
      if (later != entries.end()) {
        continue;
      }
    }
    crc = Crc32cExtend(crc, RevisionBytes(entry.main, entry.sub, entry.tombstone));
    crc = Crc32cExtend(crc, EncodeModelKv(entry.kv, entry.tombstone));
  }
  return crc;
}

int64_t Model::LogicalBytes() const {
  int64_t out = 0;
  for (const ModelEntry& entry : Entries()) {
    out += (entry.tombstone ? 18 : 17) + 16 +
           static_cast<int64_t>(EncodeModelKv(entry.kv, entry.tombstone).size());
  }
  return out;
}

std::vector<std::pair<std::string, int64_t>> Model::LeasedKeys() const {
  std::vector<std::pair<std::string, int64_t>> out;
  for (const auto& [key, entries] : keys_) {
    if (const auto kv = Get(key, revision_); kv && kv->lease != 0) {
      out.emplace_back(key, kv->lease);
    }
  }
  return out;
}

}  // namespace mainstay::mvcc
