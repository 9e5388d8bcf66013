#include "tests/sim/power_cuts/model.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "store/lease/lessor.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

using member::RequestKind;

constexpr size_t kKeys = 24;
constexpr size_t kLeasesMax = 4;
// The TTL of a lease is this many seconds plus its ID. No lease expires during a run.
constexpr int64_t kLeaseSeconds = 1'000'000;
// Values are slices of one string of this size. Its first quarter is random. The rest repeats each
// random block four times, so that most large values compress.
constexpr size_t kValueSourceBytes = 1 << 20;

std::string_view ValueSource() {
  static const std::string source = [] {
    SeededRandom random(1);
    std::string out;
    while (out.size() < kValueSourceBytes) {
      std::string block;
      while (block.size() < 64) {
        AppendBE64(&block, random.Next64());
      }
      block.front() = 'e';  // The value log samples content at this letter to find similar values.
      for (int copies = out.size() < kValueSourceBytes / 4 ? 1 : 4; copies > 0; --copies) {
        out += block;
      }
    }
    return out;
  }();
  return source;
}

std::string_view Abridged(std::string_view key) {
  return key.substr(0, 6);
}

}  // namespace

Model::Model(uint64_t seed) : random_(seed) {
  for (size_t i = 0; i < kKeys; ++i) {
    // Long keys fill RocksDB's memtable, which holds no values.
    key_names_.push_back(fmt::format("key-{:02}", i) + std::string(i % 8 == 0 ? 3000 : 0, 'k'));
  }
}

std::string_view Model::AnyValue() {
  const uint64_t dice = random_.Below(200);
  // The largest values exceed the buffers of the value log and of garbage collection.
  const size_t size = random_.Below(dice == 0 ? 600'000 : dice < 20 ? 12'000 : dice < 30 ? 2 : 900);
  // Half of the values start at almost the same place, so that the value log stores deltas.
  const size_t start = dice % 2 == 1 ? kValueSourceBytes / 2 + random_.Below(100)
                                     : random_.Below(kValueSourceBytes - size);
  return ValueSource().substr(start, size);
}

int64_t Model::AnyLease() {
  const std::set<int64_t>& leases = states_.back().leases;
  const uint64_t at = random_.Below(2 * kLeasesMax);
  return at < leases.size() ? *std::next(leases.begin(), static_cast<ptrdiff_t>(at)) : 0;
}

void Model::Apply(const Change& change, Keys* keys) {
  if (change.version == 0) {
    keys->erase(change.key);
  } else {
    keys->insert_or_assign(change.key, change);
  }
}

void Model::Add(Change change) {
  change.mod_revision = states_.back().revision = revision(newest() - 1) + 1;
  if (change.version == 1) {
    change.create_revision = change.mod_revision;
  }
  changes_.push_back(change);
  Apply(change, &keys_);
}

void Model::Put(std::string_view key, std::string_view value, int64_t lease) {
  const Change before = keys_.contains(key) ? keys_.at(key) : Change{key};
  Add({key, value, 0, before.create_revision, before.version + 1, lease});
}

template <class Predicate>
void Model::DeleteIf(const Predicate& matches) {
  for (const auto& [key, change] : Keys(keys_)) {
    if (matches(change)) {
      Add({key});
    }
  }
}

Model::Write Model::NextTxn() {
  if (random_.Below(2) == 0) {
    std::vector<std::pair<std::string, std::string>> puts;
    for (size_t i = random_.Below(kKeys); i < kKeys; i += 1 + random_.Below(8)) {
      const std::string_view value = AnyValue().substr(0, 20'000);
      puts.emplace_back(key_names_[i], value);
      Put(key_names_[i], value, 0);
    }
    return {RequestKind::kTxn, PutAllBytes(puts)};
  }
  const std::string_view key = AnyKey();
  const std::string_view value = AnyValue();
  const int64_t guard = keys_.contains(key) ? keys_.at(key).mod_revision : 0;
  const bool succeeds = random_.Below(4) != 0;
  const int64_t lease = AnyLease();
  if (succeeds) {
    Put(key, value, lease);
  }
  const std::string copy(value);
  return {RequestKind::kTxn, GuardedBytes(key, succeeds ? guard : guard + 1, &copy, lease)};
}

Model::Write Model::NextDelete() {
  const std::string_view key = AnyKey();
  const std::string_view end = random_.Below(4) == 0 ? AnyKey() : std::string_view();
  DeleteIf([&](const Change& live) {
    return end.empty() ? live.key == key : key <= live.key && live.key < end;
  });
  return {RequestKind::kDeleteRange, DeleteBytes(key, end)};
}

Model::Write Model::NextLeaseWrite() {
  std::set<int64_t>& leases = states_.back().leases;
  if (random_.Below(kLeasesMax) >= leases.size()) {
    leases.insert(++last_lease_);
    return {RequestKind::kLeaseGrant, GrantBytes(last_lease_, kLeaseSeconds + last_lease_)};
  }
  const int64_t lease = leases.extract(leases.begin()).value();
  DeleteIf([&](const Change& live) { return live.lease == lease; });
  return {RequestKind::kLeaseRevoke, RevokeBytes(lease)};
}

Model::Write Model::NextWrite() {
  State& state = states_.emplace_back(State(states_.back()));
  const uint64_t dice = random_.Below(100);
  if (dice < 8 && state.revision > std::max<int64_t>(state.compact_revision, 1)) {
    state.compact_revision = std::max({state.compact_revision + 1, int64_t{1},
                                       state.revision - static_cast<int64_t>(random_.Below(20))});
    return {RequestKind::kCompaction, CompactBytes(state.compact_revision, dice < 4)};
  }
  if (dice < 16) {
    return NextLeaseWrite();
  }
  if (dice < 28) {
    return NextDelete();
  }
  if (dice < 45) {
    return NextTxn();
  }
  const std::string_view key = AnyKey();
  const std::string_view value = AnyValue();
  const int64_t lease = AnyLease();
  Put(key, value, lease);
  return {RequestKind::kPut, PutBytes(key, value, lease)};
}

void Model::RollBackTo(size_t state) {
  states_.resize(state + 1);
  std::erase_if(changes_, [&](const Change& lost) { return lost.mod_revision > revision(state); });
  keys_.clear();
  for (const Change& change : changes_) {
    Apply(change, &keys_);
  }
}

bool Model::Change::Matches(std::string_view encoded) const {
  mvcc::Record found;
  return mvcc::DecodeRecord(encoded, &found) && found.key == key && found.value == value &&
         found.mod_revision == mod_revision && found.create_revision == create_revision &&
         found.version == version && found.lease == LeaseId(lease);
}

Status Model::CompareKeys(const mvcc::ReadView& view, int64_t revision, const Keys& keys) const {
  constexpr std::string_view kAll("\0", 1);
  MS_ASSIGN_OR_RETURN(const ErrorOr<mvcc::RangeResult> range,
                      view.Range({.key = kAll, .range_end = kAll, .revision = revision}));
  if (!range.ok() || range->kvs.size() != keys.size()) {
    return DataLoss(fmt::format("revision {} does not have {} keys", revision, keys.size()));
  }
  auto found = range->kvs.begin();
  for (const auto& [key, change] : keys) {
    if (!change.Matches((found++)->view())) {
      return DataLoss(fmt::format("{} differs at revision {}", Abridged(key), revision));
    }
  }
  return absl::OkStatus();
}

Status Model::CompareEvents(const mvcc::ReadView& view, int64_t from, int64_t to) const {
  MS_ASSIGN_OR_RETURN(const ErrorOr<mvcc::ReadView::History> history,
                      view.ReadHistory(from, to, SIZE_MAX, SIZE_MAX, /*prev_kv=*/false));
  if (!history.ok()) {
    return DataLoss(fmt::format("the events from revision {} on are compacted", from));
  }
  auto next = std::ranges::lower_bound(changes_, from, {}, &Change::mod_revision);
  const auto end = std::ranges::upper_bound(changes_, to, {}, &Change::mod_revision);
  for (const mvcc::EventBatch& batch : history->batches) {
    for (const mvcc::Event& event : batch.events) {
      if (next == end || !(next++)->Matches(event.kv.view())) {
        return DataLoss(fmt::format("the event of {} at revision {} is unexpected",
                                    Abridged(event.key), batch.revision));
      }
    }
  }
  return next == end ? absl::OkStatus()
                     : DataLoss(fmt::format("revision {} lacks an event", next->mod_revision));
}

Status Model::CompareLeases(const State& state,
                            const Keys& keys,
                            const member::Server& member) const {
  std::set<int64_t> listed;
  for (const LeaseId id : member.lessor().Leases()) {
    listed.insert(id.value());
  }
  std::set<int64_t> stored;
  MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(
      *member.PinState().backend, nullptr, "lease",
      [&](std::string_view key, std::string_view value) {
        const auto id = static_cast<int64_t>(LoadBE64(key.data()));
        for (WireReader lease(value); lease.Next();) {
          if (lease.field() == 2 && lease.i64() == kLeaseSeconds + id) {  // Field 2 is the TTL.
            stored.insert(id);
          }
        }
        return Status();
      }));
  if (listed != state.leases || stored != state.leases) {
    return DataLoss("the leases or their TTLs differ");
  }
  for (const int64_t id : state.leases) {
    std::vector<std::string> attached = member.store().KeysOfLease(LeaseId(id));
    std::ranges::sort(attached);
    std::vector<std::string> expected;
    for (const auto& [key, change] : keys) {
      if (change.lease == id) {
        expected.emplace_back(key);
      }
    }
    if (attached != expected) {
      return DataLoss(fmt::format("the keys of lease {} differ", id));
    }
  }
  return absl::OkStatus();
}

Status Model::Compare(size_t number, const member::Server& member) const {
  const State& state = states_[number];
  const mvcc::ReadView view = member.View();
  if (view.revision() != state.revision || view.compact_revision() != state.compact_revision) {
    return DataLoss(fmt::format("the store has the revisions {} to {} instead of {} to {}",
                                view.compact_revision(), view.revision(), state.compact_revision,
                                state.revision));
  }
  Keys keys;
  auto next = changes_.begin();
  for (int64_t at = std::max<int64_t>(state.compact_revision, 1); at <= state.revision; ++at) {
    for (; next != changes_.end() && next->mod_revision <= at; ++next) {
      Apply(*next, &keys);
    }
    MS_RETURN_IF_ERROR(CompareKeys(view, at, keys));
  }
  MS_RETURN_IF_ERROR(
      CompareEvents(view, std::max<int64_t>(state.compact_revision, 1), state.revision));
  return CompareLeases(state, keys, member);
}

}  // namespace mainstay::sim
