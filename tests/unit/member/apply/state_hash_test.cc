// Tests StateHash, a running hash of everything that a member applies, and its comparison between
// members. Members that apply the same entries must agree, regardless of batch boundaries, restarts
// and starting points. A member may be declared wrong only if a quorum disagrees with it.
#include "member/apply/state_hash.h"

#include <gtest/gtest.h>

#include <functional>

#include "store/mvcc/entries.h"

namespace mainstay::member {
namespace {

using Kind = HashVerdict::Kind;

// Adds a put of `key` at `revision` to `batch`, in the store's format: a record in the value log,
// and a backend entry that points to that record.
void AddPut(backend::WriteBatch& batch, uint64_t revision, const std::string& key) {
  const Revision id{static_cast<int64_t>(revision), 0};
  const std::string record = key + " at " + std::to_string(revision);
  // Every call uses a new value log address. The hash must not depend on addresses, because they
  // differ between members.
  static uint64_t address = 0;
  mvcc::AddRecord(batch, &address, id, false, {.key = key}, record);
}

// Adds the Raft entry `index` of term 1, which puts `key`, to `hash`.
void ApplyPut(StateHash& hash, uint64_t index, const std::string& key) {
  backend::WriteBatch batch;
  AddPut(batch, index, key);
  hash.Add({Term(1), Index(index)}, batch, 0);
}

// Adds the Raft entries with indexes in (from, to] to `hash`. Each entry is a put in term 1.
void Apply(StateHash& hash, uint64_t from, uint64_t to) {
  for (uint64_t i = from + 1; i <= to; ++i) {
    ApplyPut(hash, i, "key" + std::to_string(i % 7));
  }
}

HashReport Report(uint64_t member, const StateHash& hash, bool votes = true) {
  return {MemberId(member), votes, {.samples = hash.samples()}};
}

TEST(StateHashTest, DependsOnlyOnWhatEachEntryWrote) {
  backend::WriteBatch one, two;
  AddPut(one, 5, "a");
  const size_t first_of_entry = one.count();
  AddPut(one, 6, "b");  // This put shares its batch with an earlier put.
  AddPut(two, 6, "b");  // The same put is alone in its batch.
  StateHash a, b;
  a.Add({Term(1), Index(1)}, one, first_of_entry);
  b.Add({Term(1), Index(1)}, two, 0);
  EXPECT_EQ(a.samples(), b.samples());
  // Each of these changes must alter the hash: a different term, a different value, a different
  // revision, an additional backend entry, and a deletion.
  const std::function<Term(backend::WriteBatch&)> others[] = {
      [](backend::WriteBatch& batch) { return AddPut(batch, 6, "b"), Term(2); },
      [](backend::WriteBatch& batch) { return AddPut(batch, 6, "c"), Term(1); },
      [](backend::WriteBatch& batch) { return AddPut(batch, 7, "b"), Term(1); },
      [](backend::WriteBatch& batch) {
        AddPut(batch, 6, "b");
        return backend::PutBucketEntry(batch, "members", "1", "x"), Term(1);
      },
      [](backend::WriteBatch& batch) {
        return batch.Delete(mvcc::RevisionEntryKey({6, 0}, false)), Term(1);
      },
  };
  for (const auto& write : others) {
    StateHash other;
    backend::WriteBatch batch;
    const Term term = write(batch);
    other.Add({term, Index(1)}, batch, 0);
    EXPECT_NE(a.samples(), other.samples()) << &write - others;
  }
}

// Returns the samples after one Raft entry that puts `key` into `bucket`.
HashSamples AfterPut(const std::string& bucket, const std::string& key, const std::string& value) {
  backend::WriteBatch batch;
  backend::PutBucketEntry(batch, bucket, key, value);
  StateHash hash;
  hash.Add({Term(1), Index(1)}, batch, 0);
  return hash.samples();
}

TEST(StateHashTest, TtlsOfLeasesMayDiffer) {
  EXPECT_EQ(AfterPut("lease", "1", "2 s"), AfterPut("lease", "1", "5 s"));
  EXPECT_NE(AfterPut("lease", "1", "2 s"), AfterPut("lease", "2", "2 s"));
}

TEST(StateHashTest, NamesOfMembersMayDiffer) {
  EXPECT_EQ(AfterPut("members", "a1", R"({"name":"m1"})"),
            AfterPut("members", "a1", R"({"name":"0"})"));
  EXPECT_NE(AfterPut("members", "a1", "{}"), AfterPut("members", "b2", "{}"));
}

TEST(StateHashTest, UsersAndRolesMustBeEqual) {
  for (const char* bucket : {"auth", "authRoles", "authUsers"}) {
    EXPECT_NE(AfterPut(bucket, "key", "one"), AfterPut(bucket, "key", "two")) << bucket;
  }
}

TEST(StateHashTest, OtherBucketsMayDiffer) {
  for (const char* bucket : {"alarm", "cluster", "meta", "a future bucket"}) {
    EXPECT_EQ(AfterPut(bucket, "one", "1"), AfterPut(bucket, "two", "2")) << bucket;
  }
}

TEST(StateHashTest, SamplesGetRarerWithAge) {
  StateHash hash;
  Apply(hash, 0, 10000);
  std::vector<uint64_t> indexes;
  for (const HashSample& sample : hash.samples()) {
    indexes.push_back(sample.index.value());
  }
  EXPECT_EQ(indexes,
            (std::vector<uint64_t>{0, 4096, 8192, 9536, 9600, 9664, 9728, 9792, 9856, 9920, 9984,
                                   9993, 9994, 9995, 9996, 9997, 9998, 9999, 10000}));
}

TEST(StateHashTest, SummaryRoundTripsAndRejectsMalformedBytes) {
  const HashSummary summary{{{Index(1), 5}, {Index(2), ~uint64_t{0}}}, {{7, -1, 20}, {8, 20, 30}}};
  const std::string bytes = EncodeHashSummary(summary);
  const std::optional<HashSummary> decoded = DecodeHashSummary(bytes);
  ASSERT_TRUE(decoded);
  EXPECT_EQ(decoded->samples, summary.samples);
  ASSERT_EQ(decoded->compactions.size(), 2u);
  EXPECT_EQ(decoded->compactions[0].hash, 7u);
  EXPECT_EQ(decoded->compactions[0].compact_revision, -1);
  EXPECT_EQ(decoded->compactions[1].hash_revision, 30);

  for (size_t size = 0; size < bytes.size(); ++size) {
    const bool whole = size == bytes.size() - 24 || size == bytes.size() - 48;
    EXPECT_EQ(DecodeHashSummary(bytes.substr(0, size)).has_value(), whole) << size;
  }
  std::string other = bytes;
  ++other[7];  // Changes the format version.
  EXPECT_FALSE(DecodeHashSummary(other));
  other = bytes;
  other[23] = 2;  // Puts the Raft indexes in the summary out of order.
  EXPECT_FALSE(DecodeHashSummary(other));
  other = bytes;
  other[8] = 1;  // Makes the summary claim more hashes than it contains.
  EXPECT_FALSE(DecodeHashSummary(other));
}

// StateHash covers only what each Raft entry writes when it is applied, so it misses later damage
// to stored data. Members therefore also compare a hash of all key-values at each compaction. A
// member counts as corrupt only if a quorum of voters agrees on a different hash.
TEST(StateHashTest, CompactionHashesAreComparedByQuorum) {
  const HashSummary own{{}, {{1, 10, 20}, {5, 20, 30}}};
  const auto report = [](uint64_t member, uint32_t hash, int64_t compact_revision = 20,
                         bool votes = true) {
    return HashReport{MemberId(member), votes, {{}, {{hash, compact_revision, 30}}}};
  };
  const HashReport against[] = {report(2, 6), report(3, 6)};
  EXPECT_EQ(OutvotedAtCompaction(own, against, 2), 30);
  EXPECT_EQ(OutvotedAtCompaction(own, {against, 1}, 2), std::nullopt);
  const HashReport apart[] = {report(2, 6), report(3, 7)};
  EXPECT_EQ(OutvotedAtCompaction(own, apart, 2), std::nullopt);
  const HashReport other_compact_revision[] = {report(2, 6), report(3, 6, 10)};
  EXPECT_EQ(OutvotedAtCompaction(own, other_compact_revision, 2), std::nullopt);
  const HashReport learner[] = {report(2, 6), report(3, 6, 20, /*votes=*/false)};
  EXPECT_EQ(OutvotedAtCompaction(own, learner, 2), std::nullopt);
}

TEST(StateHashTest, ContinuesFromTheStoredPositionAfterARestart) {
  StateHash never_stopped, before;
  Apply(never_stopped, 0, 5000);
  Apply(before, 0, 4500);
  // Simulate a restart after a crash: resume from the hash that was stored at index 4500, and
  // replay the later entries.
  StateHash after(backend::AppliedPosition{Index(4500), Term(1), before.metadata()});
  Apply(after, 4500, 5000);
  EXPECT_EQ(after.metadata(), never_stopped.metadata());
  const HashReport reports[] = {Report(1, never_stopped), Report(2, after),
                                Report(3, never_stopped)};
  EXPECT_EQ(CompareStateHashes(reports, 2).kind, Kind::kSame);

  // A divergence just before the restart is still detected after the restart.
  StateHash wrong = before;
  ApplyPut(wrong, 4501, "another key");
  StateHash restarted(backend::AppliedPosition{Index(4501), Term(1), wrong.metadata()});
  Apply(restarted, 4501, 5000);
  const HashReport found[] = {Report(1, never_stopped), Report(2, restarted),
                              Report(3, never_stopped)};
  const HashVerdict verdict = CompareStateHashes(found, 2);
  EXPECT_EQ(verdict.kind, Kind::kFound);
  EXPECT_EQ(verdict.wrong, std::vector<MemberId>{MemberId(2)});
  EXPECT_EQ(verdict.after, Index(4096));
}

// StateHash is a running sum over the applied Raft entries. In a store that came from a snapshot,
// from etcd, the sum omits all earlier entries. The resulting difference
// from other members must not count as corruption, but a difference in any later entry must.
TEST(StateHashTest, NewStoreIsComparedFromItsFirstSample) {
  StateHash old, fresh(backend::AppliedPosition{Index(777), Term(1)});
  Apply(old, 0, 900);
  Apply(fresh, 777, 900);
  EXPECT_NE(old.metadata(), fresh.metadata());
  HashReport reports[] = {Report(1, old), Report(2, fresh), Report(3, old)};
  EXPECT_EQ(CompareStateHashes(reports, 2).kind, Kind::kSame);
  ApplyPut(fresh, 901, "x");
  Apply(old, 900, 901);
  reports[0] = Report(1, old);
  reports[1] = Report(2, fresh);
  reports[2] = Report(3, old);
  const HashVerdict verdict = CompareStateHashes(reports, 2);
  EXPECT_EQ(verdict.kind, Kind::kFound);
  EXPECT_EQ(verdict.wrong, std::vector<MemberId>{MemberId(2)});
  EXPECT_EQ(verdict.after, Index(900));
  EXPECT_EQ(verdict.to, Index(901));
}

class CompareStateHashesTest : public ::testing::Test {
 protected:
  // Returns the state hash of a member that has applied `index` entries. If `wrong_at` is not 0,
  // the member diverged at that entry.
  static StateHash At(uint64_t index, uint64_t wrong_at = 0) {
    StateHash hash;
    if (wrong_at != 0) {
      Apply(hash, 0, wrong_at - 1);
      ApplyPut(hash, wrong_at, "something else");
    }
    Apply(hash, wrong_at, index);
    return hash;
  }
};

TEST_F(CompareStateHashesTest, MembersAreComparedWhileTheyLag) {
  const HashReport reports[] = {Report(1, At(20000)), Report(2, At(19000, 12000)),
                                Report(3, At(13000))};
  const HashVerdict verdict = CompareStateHashes(reports, 2);
  EXPECT_EQ(verdict.kind, Kind::kFound);
  EXPECT_EQ(verdict.wrong, std::vector<MemberId>{MemberId(2)});
  EXPECT_EQ(verdict.after, Index(8192));
  EXPECT_EQ(verdict.to, Index(12288));
}

TEST_F(CompareStateHashesTest, NoMemberIsDeclaredWrongWithoutAQuorum) {
  // Two of three voters report different hashes, and the third voter is down. Neither hash has a
  // quorum.
  const HashReport two[] = {Report(1, At(100)), Report(2, At(100, 50))};
  HashVerdict verdict = CompareStateHashes(two, 2);
  EXPECT_EQ(verdict.kind, Kind::kUndecided);
  EXPECT_TRUE(verdict.wrong.empty());
  // A learner cannot break the tie, but the third voter can.
  const HashReport with_learner[] = {two[0], two[1], Report(4, At(100), /*votes=*/false)};
  EXPECT_EQ(CompareStateHashes(with_learner, 2).kind, Kind::kUndecided);
  const HashReport three[] = {two[0], two[1], Report(3, At(100))};
  verdict = CompareStateHashes(three, 2);
  EXPECT_EQ(verdict.kind, Kind::kFound);
  EXPECT_EQ(verdict.wrong, std::vector<MemberId>{MemberId(2)});
  // No quorum exists if all three members differ.
  const HashReport apart[] = {two[0], two[1], Report(3, At(100, 60))};
  EXPECT_EQ(CompareStateHashes(apart, 2).kind, Kind::kUndecided);
}

TEST_F(CompareStateHashesTest, TheLastStoreIsNeverDeclaredWrong) {
  const HashReport two_wrong[] = {Report(1, At(5, 1)), Report(2, At(5, 2)), Report(3, At(5))};
  EXPECT_EQ(CompareStateHashes(two_wrong, 2).wrong,
            (std::vector<MemberId>{MemberId(1), MemberId(2)}));

  const HashReport all_wrong[] = {two_wrong[0], two_wrong[1], Report(3, At(5, 3))};
  const HashVerdict verdict = CompareStateHashes(all_wrong, 2);
  EXPECT_EQ(verdict.kind, Kind::kUndecided);
  EXPECT_TRUE(verdict.wrong.empty());
}

// The other two voters run etcd or another release, and report no hash.
TEST_F(CompareStateHashesTest, ALearnerIsNoEvidenceAgainstTheVoters) {
  const HashReport reports[] = {Report(1, At(100)), Report(4, At(100, 99), /*votes=*/false)};
  EXPECT_EQ(CompareStateHashes(reports, 2).kind, Kind::kLearnerDiffers);
}

TEST_F(CompareStateHashesTest, DivergedLearnerIsDetected) {
  const HashReport reports[] = {Report(1, At(100)), Report(2, At(100)), Report(3, At(100)),
                                Report(4, At(100, 99), /*votes=*/false)};
  const HashVerdict verdict = CompareStateHashes(reports, 2);
  EXPECT_EQ(verdict.kind, Kind::kFound);
  EXPECT_EQ(verdict.wrong, std::vector<MemberId>{MemberId(4)});
}

TEST_F(CompareStateHashesTest, TwoDivergedMembersOfFiveAreDetectedTogether) {
  const HashReport reports[] = {Report(1, At(5000)), Report(2, At(5000, 70)), Report(3, At(5000)),
                                Report(4, At(5000)), Report(5, At(5000, 4990))};
  const HashVerdict verdict = CompareStateHashes(reports, 3);
  EXPECT_EQ(verdict.kind, Kind::kFound);
  EXPECT_EQ(verdict.wrong, (std::vector<MemberId>{MemberId(2), MemberId(5)}));
}

TEST_F(CompareStateHashesTest, ForgottenDifferencesAreNotReported) {
  StateHash a = At(100), b = At(100, 50);
  a.Forget();
  b.Forget();
  Apply(a, 100, 120);
  Apply(b, 100, 120);
  const HashReport reports[] = {Report(1, a), Report(2, b)};
  EXPECT_EQ(CompareStateHashes(reports, 2).kind, Kind::kSame);
  // Restart member 2. The hash mismatch that Forget() discarded above must not be reported again.
  const StateHash again(backend::AppliedPosition{Index(120), Term(1), b.metadata()});
  const HashReport later[] = {Report(1, a), Report(2, again)};
  EXPECT_EQ(CompareStateHashes(later, 2).kind, Kind::kSame);
}

}  // namespace
}  // namespace mainstay::member
