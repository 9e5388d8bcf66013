// state_hash.h explains the samples, and why members compare the growth of their sums.
#include "member/apply/state_hash.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <set>
#include <utility>

#include "base/common/coding.h"
#include "store/membership/buckets.h"
#include "store/mvcc/entries.h"

namespace mainstay::member {
namespace {

// The first byte of each RocksDB key that describes one revision of a user key (see
// store/mvcc/entries.h). The user's value is stored outside RocksDB, but the RocksDB value includes
// a checksum of it. So hashing the RocksDB value is enough to detect a different user value.
constexpr char kRevisionSpace = 'r';
// For a RocksDB entry that describes one revision of a user key, only this many leading bytes of
// the value are hashed. They hold the checksum and length of the user's key-value. The user key
// follows them, and is skipped because that checksum already covers it.
constexpr size_t kRevisionEntryHeaderBytes = 8;

// The hash only has to notice accidents, and it runs for every change. So it is a fast
// multiplicative hash and not a cryptographic one. Any change to it needs a new kVersion. The
// factor is the usual 2^64 divided by the golden ratio. It is odd, so the multiplication loses no
// bits.
uint64_t Mix(uint64_t hash, uint64_t word) {
  hash = (hash ^ word) * 0x9E3779B97F4A7C15;
  return hash ^ (hash >> 32);
}

uint64_t Mix(uint64_t hash, std::string_view bytes) {
  // The size goes first, so that moving bytes from a key to its value changes the hash.
  hash = Mix(hash, bytes.size());
  if (bytes.size() < 8) {
    uint64_t word = 0;
    for (const char c : bytes) {
      word = word << 8 | static_cast<unsigned char>(c);
    }
    return Mix(hash, word);
  }
  const char* const last = bytes.data() + bytes.size() - 8;
  for (const char* at = bytes.data(); at < last; at += 8) {
    hash = Mix(hash, LoadLE<uint64_t>(at));
  }
  // Mix in the last 8 bytes. If the size is not a multiple of 8, they overlap bytes that were
  // already mixed in.
  return Mix(hash, LoadLE<uint64_t>(last));
}

// Scrambles `hash` so that every output bit depends on every input bit. The state hash is a sum of
// per-entry hashes, and without scrambling, two differences could easily cancel out in the sum. The
// constants are those of MurmurHash3's 64-bit finalizer.
uint64_t Finish(uint64_t hash) {
  hash = (hash ^ (hash >> 33)) * 0xFF51AFD7ED558CCD;
  hash = (hash ^ (hash >> 33)) * 0xC4CEB9FE1A85EC53;
  return hash ^ (hash >> 33);
}

// How much of a change to one of etcd's buckets is hashed.
enum class Coverage : uint8_t { kNothing, kKey, kKeyAndValue };

// Returns the coverage of the bucket entry with the backend key `entry_key`. A bucket is covered
// only if it is listed here, so that a new kind of local state cannot make members look diverged.
Coverage CoverageOf(std::string_view entry_key) {
  static const std::pair<std::string, Coverage> buckets[] = {
      // Each member raises the TTL of a lease to its own minimum.
      {backend::StateKey("lease", ""), Coverage::kKey},
      // Each initial member writes the first Raft entries from its own --initial-cluster. The names
      // in them differ after discovery by DNS, which numbers the other members.
      {backend::StateKey(membership::kMembersBucket, ""), Coverage::kKey},
      {backend::StateKey("auth", ""), Coverage::kKeyAndValue},
      {backend::StateKey("authRoles", ""), Coverage::kKeyAndValue},
      {backend::StateKey("authUsers", ""), Coverage::kKeyAndValue},
  };
  for (const auto& [prefix, coverage] : buckets) {
    if (entry_key.starts_with(prefix)) {
      return coverage;
    }
  }
  return Coverage::kNothing;
}

}  // namespace

StateHash::StateHash(const backend::AppliedPosition& found) : last_(found.index) {
  // The metadata holds the version, the sum, and one sample from each of three ring buffers.
  if (found.metadata[0] == kVersion) {
    sum_ = found.metadata[1];
    for (size_t i = 2; i < found.metadata.size(); ++i) {
      const size_t level = kKeptFrom + i - 2;
      sums_[level][(last_.value() >> (level * kLevelBits)) % kSlots] = found.metadata[i];
    }
  }
  RecordSample();
}

void StateHash::RecordSample() {
  uint64_t number = last_.value();
  for (size_t level = 0; level < kLevels; ++level, number >>= kLevelBits) {
    sums_[level][number % kSlots] = sum_;
    if (number % (uint64_t{1} << kLevelBits) != 0) {
      return;
    }
  }
}

void StateHash::AddStep(raft::EntryId id, const backend::WriteBatch& batch, size_t from) {
  // The index and the term go first. A sum ignores order, so the same changes at other entries
  // would otherwise give the same result.
  uint64_t digest = steps_digest_.value_or(Mix(id.index.value(), id.term.value()));
  for (size_t i = from; i < batch.count(); ++i) {
    const backend::WriteBatch::Change change = batch.at(i);
    const bool is_revision = change.key.front() == kRevisionSpace;
    const Coverage coverage = is_revision ? Coverage::kKeyAndValue : CoverageOf(change.key);
    if (coverage == Coverage::kNothing) {
      continue;
    }
    // Without this bit, the grant and the revocation of a lease would have the same hash.
    digest = Mix(digest ^ (change.is_delete ? 1 : 0), change.key);
    // The common part omits the address in the value log, which differs between healthy members.
    if (is_revision) {
      digest =
          Mix(digest,
              mvcc::CommonPartOfRevisionEntry(change.value).substr(0, kRevisionEntryHeaderBytes));
    } else if (coverage == Coverage::kKeyAndValue) {
      digest = Mix(digest, change.value);
    }
  }
  steps_digest_ = digest;
}

void StateHash::Add(raft::EntryId id, const backend::WriteBatch& batch, size_t from) {
  AddStep(id, batch, from);
  sum_ += Finish(*std::exchange(steps_digest_, std::nullopt));
  last_ = id.index;
  RecordSample();
}

void StateHash::Forget() {
  sums_ = {};
  RecordSample();
}

backend::AppliedMetadata StateHash::metadata() const {
  backend::AppliedMetadata out{kVersion, sum_};
  for (size_t i = 2; i < out.size(); ++i) {
    const size_t level = kKeptFrom + i - 2;
    out[i] = sums_[level][(last_.value() >> (level * kLevelBits)) % kSlots];
  }
  return out;
}

HashSamples StateHash::samples() const {
  std::map<Index, uint64_t> known;
  for (size_t level = 0; level < kLevels; ++level) {
    const uint64_t newest = last_.value() >> (level * kLevelBits);
    for (uint64_t back = 0; back < kSlots && back <= newest; ++back) {
      if (const uint64_t sum = sums_[level][(newest - back) % kSlots]; sum != 0) {
        known[Index((newest - back) << (level * kLevelBits))] = sum;
      }
    }
  }
  HashSamples out;
  out.reserve(known.size());
  for (const auto& [index, sum] : known) {
    out.push_back({index, sum});
  }
  return out;
}

// ---- Exchanging and comparing hashes

// The encoding is a sequence of big-endian 64-bit words:
//   - the hash version and the number of samples
//   - for each sample: its Raft index and its sum
//   - for each compaction: its revision, the previous compact revision, and its hash
std::string EncodeHashSummary(const HashSummary& summary) {
  std::string out;
  AppendBE64(&out, StateHash::kVersion);
  AppendBE64(&out, summary.samples.size());
  for (const HashSample& sample : summary.samples) {
    AppendBE64(&out, sample.index.value());
    AppendBE64(&out, sample.sum);
  }
  for (const mvcc::ReadView::KvHash& compaction : summary.compactions) {
    AppendBE64(&out, static_cast<uint64_t>(compaction.hash_revision));
    AppendBE64(&out, static_cast<uint64_t>(compaction.compact_revision));
    AppendBE64(&out, compaction.hash);
  }
  return out;
}

std::optional<HashSummary> DecodeHashSummary(std::string_view bytes) {
  const auto word = [&bytes] {
    const uint64_t out = LoadBE64(bytes.data());
    bytes.remove_prefix(8);
    return out;
  };
  if (bytes.size() < 16 || word() != StateHash::kVersion) {
    return std::nullopt;
  }
  const uint64_t count = word();
  // A sample has 16 bytes, and a compaction has 24. The bytes come from a peer, so their size is
  // checked before word() reads them. The division keeps a huge count from overflowing.
  if (count > bytes.size() / 16 || (bytes.size() - 16 * count) % 24 != 0) {
    return std::nullopt;
  }
  HashSummary out;
  for (uint64_t i = 0; i < count; ++i) {
    const Index index(word());
    // HashSamples must be sorted, and have one sum for each index.
    if (!out.samples.empty() && index <= out.samples.back().index) {
      return std::nullopt;
    }
    out.samples.push_back({index, word()});
  }
  while (!bytes.empty()) {
    mvcc::ReadView::KvHash& compaction = out.compactions.emplace_back();
    compaction.hash_revision = static_cast<int64_t>(word());
    compaction.compact_revision = static_cast<int64_t>(word());
    compaction.hash = static_cast<uint32_t>(word());
  }
  return out;
}

namespace {

// A table for comparing the members' state hashes. It has one column per member and one row per
// Raft index. A cell is the member's running hash sum at that index. Only indexes that at least two
// members reported get a row.
class Table {
 public:
  explicit Table(std::span<const HashReport> reports) : reports_(reports) {
    std::map<Index, std::vector<std::optional<uint64_t>>> rows;
    for (size_t r = 0; r < reports.size(); ++r) {
      for (const HashSample& sample : reports[r].summary.samples) {
        auto& row = rows[sample.index];
        row.resize(reports.size());
        row[r] = sample.sum;
      }
    }
    for (auto& [index, sums] : rows) {
      if (std::count(sums.begin(), sums.end(), std::nullopt) + 2 <= std::ssize(sums)) {
        rows_.push_back({index, std::move(sums)});
      }
    }
  }
  size_t size() const { return rows_.size(); }
  Index index(size_t row) const { return rows_[row].index; }

  // Returns true if all members made the same changes. Each member's running checksum may start
  // from a different value, so the checksums themselves need not be equal. Instead, the gap between
  // two members' checksums must be the same at every Raft index that both reported.
  bool AllGrewAlike() const {
    for (size_t a = 0; a < reports_.size(); ++a) {
      for (size_t b = a + 1; b < reports_.size(); ++b) {
        std::optional<uint64_t> apart;
        for (const Row& row : rows_) {
          if (!row.sums[a] || !row.sums[b]) {
            continue;
          }
          const uint64_t now = *row.sums[a] - *row.sums[b];
          if (apart.value_or(now) != now) {
            return false;
          }
          apart = now;
        }
      }
    }
    return true;
  }
  // Groups the members by how much their running checksums grew between two Raft indexes. `after`
  // and `to` are the table rows of those indexes. Members in the same group made the same changes
  // in that range. A member is included only if it reported a checksum at both indexes.
  std::map<uint64_t, std::vector<const HashReport*>> Growth(size_t after, size_t to) const {
    std::map<uint64_t, std::vector<const HashReport*>> out;
    for (size_t r = 0; r < reports_.size(); ++r) {
      if (rows_[after].sums[r] && rows_[to].sums[r]) {
        out[*rows_[to].sums[r] - *rows_[after].sums[r]].push_back(&reports_[r]);
      }
    }
    return out;
  }

 private:
  struct Row {
    Index index;
    std::vector<std::optional<uint64_t>> sums;
  };
  const std::span<const HashReport> reports_;
  std::vector<Row> rows_;
};

bool HasQuorum(const std::vector<const HashReport*>& members, size_t quorum) {
  return std::cmp_greater_equal(std::ranges::count(members, true, &HashReport::votes), quorum);
}

bool VotersAgree(std::span<const HashReport> reports) {
  std::vector<HashReport> voters;
  std::ranges::copy_if(reports, std::back_inserter(voters), &HashReport::votes);
  return Table(voters).AllGrewAlike();
}

}  // namespace

HashVerdict CompareStateHashes(std::span<const HashReport> reports, size_t quorum) {
  HashVerdict out;
  const Table table(reports);
  if (table.AllGrewAlike()) {
    return out;
  }
  // A learner has no vote, so its difference alone must not put the voters in doubt.
  out.kind =
      VotersAgree(reports) ? HashVerdict::Kind::kLearnerDiffers : HashVerdict::Kind::kUndecided;
  std::set<MemberId> wrong;
  // Find the members that diverged, and the Raft indexes between which they did. A checksum is a
  // sum over the applied entries, so it grows by the same amount on members that made the same
  // changes. Compare that growth for every pair of Raft indexes (rows of `table`), earliest and
  // closest pair first. Continue after the first difference, because other members may have
  // diverged later.
  for (size_t to = 1; to < table.size(); ++to) {
    for (size_t after = to; after-- > 0;) {
      auto groups = table.Growth(after, to);
      const auto right = std::find_if(groups.begin(), groups.end(), [&](const auto& group) {
        return HasQuorum(group.second, quorum);
      });
      if (groups.size() < 2) {
        continue;
      }
      // Report the first range with a difference, unless a later one is the first to show who is
      // wrong.
      if (out.to == Index(0) || (right != groups.end() && wrong.empty())) {
        out.after = table.index(after);
        out.to = table.index(to);
      }
      // Without a quorum for one result, the larger group could be the wrong one.
      if (right == groups.end()) {
        continue;
      }
      groups.erase(right);
      for (const auto& [growth, outvoted] : groups) {
        for (const HashReport* report : outvoted) {
          wrong.insert(report->member);
        }
      }
    }
  }
  // Suppose that A differs from B and C at one entry, B at a second entry, and C at a third. Each
  // is outvoted once. If all three gave up their stores, no store would be left to copy.
  const bool one_voter_is_right = std::ranges::any_of(reports, [&wrong](const HashReport& report) {
    return report.votes && !wrong.contains(report.member);
  });
  if (!wrong.empty() && one_voter_is_right) {
    out.kind = HashVerdict::Kind::kFound;
    out.wrong.assign(wrong.begin(), wrong.end());
  }
  return out;
}

std::optional<int64_t> OutvotedAtCompaction(const HashSummary& own,
                                            std::span<const HashReport> others,
                                            size_t quorum) {
  for (const mvcc::ReadView::KvHash& mine : own.compactions) {
    std::map<uint32_t, size_t> votes;
    for (const HashReport& report : others) {
      for (const mvcc::ReadView::KvHash& theirs : report.summary.compactions) {
        // A hash covers what the previous compaction kept, and the revisions since then. Healthy
        // members have different hashes unless both ends of that range are equal.
        const bool same_revisions = theirs.hash_revision == mine.hash_revision &&
                                    theirs.compact_revision == mine.compact_revision;
        const bool votes_against = report.votes && same_revisions && theirs.hash != mine.hash;
        if (votes_against && ++votes[theirs.hash] >= quorum) {
          return mine.hash_revision;
        }
      }
    }
  }
  return std::nullopt;
}

}  // namespace mainstay::member
