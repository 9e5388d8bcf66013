// Tests the in-memory Raft log on its own: term lookups, conflicts, snapshots, compaction, memory
// limits, and which entries are persisted or ready to apply.
#include "raft/log.h"

#include <gtest/gtest.h>

#include "raft/random.h"

namespace mainstay::raft {
namespace {

CoreOptions Limits() {
  CoreOptions options;
  options.id = MemberId(1);
  return options;
}

std::vector<Entry> Entries(uint64_t first, std::initializer_list<uint64_t> terms, size_t size = 1) {
  std::vector<Entry> out;
  for (uint64_t term : terms) {
    out.push_back({.term = Term(term),
                   .index = Index(first + out.size()),
                   .data = Buffer::Copy(std::string(size, 'd'))});
  }
  return out;
}

Log Make(std::initializer_list<uint64_t> terms,
         uint64_t commit = 0,
         uint64_t applied = 0,
         const CoreOptions& options = Limits()) {
  InitialState initial;
  initial.hard_state.commit = Index(commit);
  initial.entries = Entries(1, terms);
  initial.applied = Index(applied);
  return Log(options, &initial);
}

EntryId Id(uint64_t term, uint64_t index) {
  return {Term(term), Index(index)};
}

TEST(LogTest, KnowsTheTermOfEveryEntry) {
  const Log log = Make({1, 1, 3, 3, 4});
  EXPECT_EQ(log.TermAt(Index(0)), Term(0));
  EXPECT_EQ(log.TermAt(Index(2)), Term(1));
  EXPECT_EQ(log.TermAt(Index(3)), Term(3));
  EXPECT_EQ(log.TermAt(Index(5)), Term(4));
  EXPECT_EQ(log.TermAt(Index(6)), std::nullopt);
  EXPECT_EQ(log.last_id(), Id(4, 5));
}

TEST(LogTest, UpToDateMeansLaterTermThenLonger) {
  const Log log = Make({1, 2, 2});
  EXPECT_TRUE(log.IsUpToDate(Id(3, 1)));
  EXPECT_TRUE(log.IsUpToDate(Id(2, 3)));
  EXPECT_TRUE(log.IsUpToDate(Id(2, 4)));
  EXPECT_FALSE(log.IsUpToDate(Id(2, 2)));
  EXPECT_FALSE(log.IsUpToDate(Id(1, 9)));
}

TEST(LogTest, AppendAfterAnUnknownEntryIsRejected) {
  Log log = Make({1, 1});
  EXPECT_FALSE(log.MaybeAppend(Id(1, 3), Entries(4, {1})));
  EXPECT_FALSE(log.MaybeAppend(Id(2, 2), Entries(3, {2})));
  EXPECT_EQ(log.last_index(), Index(2));
}

TEST(LogTest, ConflictsAreReplacedAgreementIsKept) {
  Log log = Make({1, 1, 2, 2});
  EXPECT_TRUE(log.MaybeAppend(Id(1, 1), Entries(2, {1, 2})));
  EXPECT_EQ(log.last_index(), Index(4));  // Entry 4 stays, because no entry conflicted.
  EXPECT_TRUE(log.MaybeAppend(Id(1, 2), Entries(3, {3})));
  EXPECT_EQ(log.last_id(), Id(3, 3));
  EXPECT_EQ(log.persisted(), Index(2));
  log.CheckInvariants();
}

TEST(LogDeathTest, ACommittedEntryIsNeverReplaced) {
  Log log = Make({1, 1, 1}, 2);
  EXPECT_DEATH(log.MaybeAppend(Id(1, 1), Entries(2, {2})), "committed entry would be overwritten");
}

TEST(LogDeathTest, RecoveryThatLostCommittedEntriesIsNoticed) {
  EXPECT_DEATH(Make({1, 1}, 3), "ends before the commit index");
}

TEST(LogTest, HintsSkipTermsThatCannotMatch) {
  const Log log = Make({1, 1, 4, 4, 6, 6});
  EXPECT_EQ(log.LastNotAbove(Index(6), Term(5)), Id(4, 4));
  EXPECT_EQ(log.LastNotAbove(Index(6), Term(3)), Id(1, 2));
  EXPECT_EQ(log.LastNotAbove(Index(3), Term(9)), Id(4, 3));
  EXPECT_EQ(log.LastNotAbove(Index(99), Term(9)), Id(6, 6));
  EXPECT_EQ(log.LastNotAbove(Index(6), Term(0)), Id(0, 0));
}

TEST(LogTest, EntriesAreHandedToTheDiskOnce) {
  Log log = Make({});
  log.Append(Entries(1, {1, 1}));
  EXPECT_EQ(log.BeginPersist().size(), 2u);
  EXPECT_TRUE(log.BeginPersist().empty());
  log.RecordWrite(1);
  EXPECT_EQ(log.persisted(), Index(0));
  log.Persisted(1);
  EXPECT_EQ(log.persisted(), Index(2));
}

TEST(LogTest, CompletedWriteDoesNotCoverEntriesThatReplacedIt) {
  Log log = Make({1});
  log.MaybeAppend(Id(1, 1), Entries(2, {1, 1}));
  log.BeginPersist();
  log.RecordWrite(1);
  // Replace entry 3 while write 1 is still in progress. When write 1 completes, only the entries up
  // to 2 may count as persisted.
  log.MaybeAppend(Id(1, 2), Entries(3, {2, 2}));
  log.BeginPersist();
  log.RecordWrite(2);
  log.Persisted(1);
  EXPECT_EQ(log.persisted(), Index(2));
  log.Persisted(2);
  EXPECT_EQ(log.persisted(), Index(4));
}

TEST(LogTest, ApplyWaitsForCommitAndForTheOwnDisk) {
  Log log = Make({});
  log.Append(Entries(1, {1, 1, 1}));
  log.BeginPersist();
  log.RecordWrite(1);
  log.CommitTo(Index(2));
  EXPECT_TRUE(log.BeginApply().empty());
  log.Persisted(1);
  EXPECT_EQ(log.BeginApply().size(), 2u);
  EXPECT_TRUE(log.BeginApply().empty());
}

TEST(LogTest, BytesHandedToApplyAreBounded) {
  CoreOptions options = Limits();
  options.apply_bytes_max = 2 * (Entry::kOverheadBytes + 1);
  Log log = Make({1, 1, 1, 1, 1}, 5, 0, options);
  EXPECT_EQ(log.BeginApply().size(), 2u);
  EXPECT_FALSE(log.has_committed());
  log.AppliedTo(Index(2));
  EXPECT_EQ(log.BeginApply().size(), 2u);
}

TEST(LogTest, MemoryHoldsOnlyTheTailAndUnpersistedEntries) {
  CoreOptions options = Limits();
  options.tail_bytes_max = 4 * (Entry::kOverheadBytes + 1);
  Log log = Make({1, 1, 1, 1, 1}, 5, 5, options);
  // The five entries exceed the memory limit of four. Eviction goes down to half of the limit, so
  // only entries 4 and 5 stay in memory.
  EXPECT_EQ(log.memory_begin(), Index(4));
  log.Append(Entries(6, {2, 2, 2}));
  log.BeginApply();
  // Entries 4 and 5 were evicted to make space. The new entries 6 to 8 stay in memory, because they
  // are not yet persisted and committed.
  EXPECT_EQ(log.memory_begin(), Index(6));
  EXPECT_EQ(log.TermAt(Index(1)), Term(1));
  log.CheckInvariants();
}

TEST(LogTest, ApplyRequestsEvictedEntries) {
  CoreOptions options = Limits();
  options.tail_bytes_max = 0;
  options.apply_bytes_max = 4 * (Entry::kOverheadBytes + 1);
  Log log = Make({1, 1, 1, 1, 1}, 5, 0, options);
  EXPECT_TRUE(log.BeginApply().empty());
  const std::optional<LogRequest> request = log.NeededForApply(MemberId(1));
  ASSERT_TRUE(request);
  EXPECT_EQ(request->first, Index(1));
  EXPECT_EQ(request->end, Index(4));
  log.BeginApplyLoaded(Entries(1, {1, 1}));
  EXPECT_EQ(log.applying(), Index(2));
  EXPECT_EQ(log.NeededForApply(MemberId(1))->first, Index(3));
}

// When the state machine falls behind, its next entries are no longer in memory and must be read
// from disk. After a few such reads it must reach the entries in memory, even though new entries
// keep arriving.
TEST(LogTest, ApplyCatchesUpWhileEntriesCome) {
  constexpr size_t kCost = Entry::kOverheadBytes + 1;
  CoreOptions options = Limits();
  options.tail_bytes_max = 8 * kCost;
  options.apply_bytes_max = 64 * kCost;
  Log log = Make({}, 0, 0, options);
  uint64_t seq = 0;
  const auto arrive = [&](uint64_t count) {
    for (uint64_t i = 0; i < count; ++i) {
      log.Append(Entries(1, {1}));
    }
    log.BeginPersist();
    log.RecordWrite(++seq);
    log.Persisted(seq);
    log.CommitTo(log.last_index());
  };
  // 200 entries are committed before any is applied. BeginApply() returns only the first 64, and
  // most of the others are evicted from memory.
  arrive(200);
  std::vector<Entry> handed = log.BeginApply();
  EXPECT_EQ(handed.size(), 64u);
  EXPECT_GT(log.memory_begin(), log.applying().Next());
  int reads = 0;
  while (log.applying() < log.last_index()) {
    log.AppliedTo(log.applying());
    const std::optional<LogRequest> request = log.NeededForApply(MemberId(1));
    arrive(3);  // These entries arrive during the disk read.
    if (request) {
      ASSERT_LT(++reads, 10);
      std::vector<Entry> read;
      for (Index i = request->first; i < request->end && read.size() < 64; i = i.Next()) {
        read.push_back({.term = Term(1), .index = i, .data = Buffer::Copy("d")});
      }
      log.BeginApplyLoaded(read);
    }
    log.BeginApply();
  }
  log.CheckInvariants();
}

// Entries must be evicted from memory in large batches, so that memory_begin() (the first entry in
// memory) rarely moves. A lagging follower is sent entries from disk until it reaches
// memory_begin(), and it might never reach a target that keeps moving.
TEST(LogTest, EntriesAreEvictedInBatches) {
  CoreOptions options = Limits();
  options.tail_bytes_max = 100 * (Entry::kOverheadBytes + 1);
  Log log = Make({}, 0, 0, options);
  int moves = 0;
  for (uint64_t i = 1; i <= 1000; ++i) {
    const Index before = log.memory_begin();
    log.Append(Entries(i, {1}));
    log.BeginPersist();
    log.RecordWrite(i);
    log.Persisted(i);
    log.CommitTo(Index(i));
    log.BeginApply();
    log.AppliedTo(Index(i));
    moves += log.memory_begin() != before ? 1 : 0;
  }
  // Memory holds 100 entries. When entry 101 arrives, an eviction cuts them down to 50. The 1,000
  // appends therefore move memory_begin() only 18 times.
  EXPECT_EQ(moves, 18);
}

TEST(LogTest, ASnapshotReplacesEverything) {
  Log log = Make({1, 1}, 1);
  log.Restore({.index = Index(9), .term = Term(3)});
  EXPECT_EQ(log.last_id(), Id(3, 9));
  EXPECT_EQ(log.TermAt(Index(9)), Term(3));
  EXPECT_EQ(log.TermAt(Index(2)), std::nullopt);
  EXPECT_TRUE(log.MaybeAppend(Id(3, 9), Entries(10, {3})));
  log.CheckInvariants();
}

TEST(LogTest, CompactionKeepsTheTermJustBelow) {
  Log log = Make({1, 2, 2, 3}, 4, 4);
  log.Compact(Index(2));
  EXPECT_EQ(log.compacted(), Id(2, 2));
  EXPECT_EQ(log.TermAt(Index(1)), std::nullopt);
  EXPECT_EQ(log.TermAt(Index(2)), Term(2));
  EXPECT_EQ(log.TermAt(Index(3)), Term(2));
  log.CheckInvariants();
  log.Compact(Index(4));
  EXPECT_EQ(log.last_id(), Id(3, 4));
  log.CheckInvariants();
}

TEST(LogTest, KnowsOfUnappliedConfChanges) {
  Log log = Make({1});
  std::vector<Entry> change = Entries(2, {1});
  change[0].type = EntryType::kConfChange;
  log.Append(std::move(change));
  // HasUnappliedConfChange() ignores the configuration change until it is committed.
  EXPECT_FALSE(log.HasUnappliedConfChange());
  log.BeginPersist();
  log.RecordWrite(1);
  log.Persisted(1);
  log.CommitTo(Index(2));
  EXPECT_TRUE(log.HasUnappliedConfChange());
  log.BeginApply();
  log.AppliedTo(Index(2));
  EXPECT_FALSE(log.HasUnappliedConfChange());
}

TEST(LogTest, CountsUncommittedPayload) {
  Log log = Make({1, 1}, 1);
  EXPECT_EQ(log.uncommitted_bytes(), 1u);
  log.Append(Entries(3, {1, 1}, 10));
  EXPECT_EQ(log.uncommitted_bytes(), 21u);
  log.CommitTo(Index(3));
  EXPECT_EQ(log.uncommitted_bytes(), 10u);
}

TEST(LogTest, TermLookupsAgreeWithAPlainList) {
  for (uint64_t seed = 1; seed <= 2000; ++seed) {
    SeededJitter random(seed);
    Log log = Make({});
    std::vector<uint64_t> terms{0};
    uint64_t compacted = 0;
    for (int step = 0; step < 12; ++step) {
      const uint64_t term = terms.back() + random.Below(3);
      if (random.Below(4) != 0 && term > 0) {
        // Append at the end of the log, or overwrite a suffix of it.
        const uint64_t keep = compacted + random.Below(terms.size() - compacted);
        std::vector<Entry> entries = Entries(keep + 1, {term, term, term + 1});
        ASSERT_TRUE(log.MaybeAppend(Id(terms[keep], keep), std::move(entries)));
        if (log.last_index() == Index(keep + 3)) {
          terms.resize(keep + 1);
          terms.insert(terms.end(), {term, term, term + 1});
        }
        log.BeginPersist();
        log.RecordWrite(static_cast<uint64_t>(step));
        log.Persisted(static_cast<uint64_t>(step));
      } else {
        compacted += random.Below(terms.size() - compacted);
        log.CommitTo(Index(compacted));
        log.BeginApply();
        log.AppliedTo(Index(compacted));
        log.Compact(Index(compacted));
      }
      log.CheckInvariants();
      for (uint64_t i = compacted; i < terms.size(); ++i) {
        ASSERT_EQ(log.TermAt(Index(i)), Term(terms[i])) << "seed " << seed;
      }
      ASSERT_EQ(log.last_index(), Index(terms.size() - 1)) << "seed " << seed;
    }
  }
}

// The cost of an entry with one byte of payload.
constexpr size_t kSmallEntryCost = Entry::kOverheadBytes + 1;

std::vector<Entry> AsChanges(std::vector<Entry> entries) {
  for (Entry& entry : entries) {
    entry.type = EntryType::kConfChange;
  }
  return entries;
}

void PersistAll(Log& log, uint64_t seq) {
  log.BeginPersist();
  log.RecordWrite(seq);
  log.Persisted(seq);
}

TEST(LogTest, RecoveredEntriesAreDurableAndThoseWithoutDataAreReadBack) {
  InitialState initial{.hard_state = {.commit = Index(3)},
                       .entries = Entries(1, {1, 1, 1}),
                       .unloaded_to = Index(2)};
  Log log(Limits(), &initial);
  EXPECT_EQ(log.unpersisted_bytes(), 0u);
  EXPECT_TRUE(log.BeginApply().empty());
  EXPECT_EQ(log.NeededForApply(MemberId(1)).value().end, Index(3));
}

TEST(LogDeathTest, RecoveredTermsThatDecreaseAreNoticed) {
  InitialState initial{.term_starts = {Id(1, 1), Id(3, 2), Id(2, 3)},
                       .entries = Entries(4, {4}),
                       .applied = Index(3)};
  EXPECT_DEATH(Log(Limits(), &initial), "run.term");
}

TEST(LogTest, HintsKnowOnlyTheTermOfTheLastCompactedEntry) {
  Log log = Make({1, 2, 2, 4}, 4, 4);
  log.Compact(Index(3));
  EXPECT_EQ(log.LastNotAbove(Index(4), Term(3)), Id(2, 3));
  EXPECT_EQ(log.LastNotAbove(Index(4), Term(2)), Id(2, 3));
  EXPECT_EQ(log.LastNotAbove(Index(4), Term(1)), Id(0, 2));
  EXPECT_EQ(log.LastNotAbove(Index(2), Term(2)), Id(0, 2));
}

TEST(LogTest, AChangeIsListedUntilItIsAppliedOrReplaced) {
  InitialState initial{.entries = AsChanges(Entries(1, {1, 1, 1, 1})), .applied = Index(1)};
  Log log(Limits(), &initial);
  EXPECT_EQ(log.conf_changes(), (std::deque{Index(2), Index(3), Index(4)}));
  log.MaybeAppend(Id(1, 3), Entries(4, {2}));
  EXPECT_EQ(log.conf_changes(), (std::deque{Index(2), Index(3)}));
  log.CommitTo(Index(3));
  log.BeginApply();
  log.AppliedTo(Index(2));
  EXPECT_EQ(log.conf_changes(), std::deque{Index(3)});
}

TEST(LogTest, ReplacedEntriesNoLongerCountTowardAnyLimit) {
  Log log = Make({1, 1});
  log.Append(Entries(3, {1}, 10));
  log.MaybeAppend(Id(1, 1), Entries(2, {2}, 100));
  EXPECT_EQ(log.tail_bytes(), 2 * Entry::kOverheadBytes + 101);
  EXPECT_EQ(log.uncommitted_bytes(), 101u);
  EXPECT_EQ(log.unpersisted_bytes(), 100u);
}

TEST(LogTest, ACommitTellsWhetherItHasAdvancedTheIndex) {
  Log log = Make({1, 1});
  EXPECT_TRUE(log.CommitTo(Index(2)));
  EXPECT_FALSE(log.CommitTo(Index(2)));
}

TEST(LogTest, ASnapshotFreesTheMemoryAndCountsAsACompaction) {
  Log log = Make({1, 1}, 1);
  log.Append(AsChanges(Entries(3, {1})));
  log.Restore({.index = Index(9), .term = Term(3)});
  EXPECT_EQ(log.memory_begin(), Index(10));
  EXPECT_EQ(log.tail_bytes(), 0u);
  EXPECT_TRUE(log.conf_changes().empty());
  log.Compact(Index(1));
  log.Compact(Index(9));
  EXPECT_EQ(log.compacted(), Id(3, 9));
}

TEST(LogTest, AWriteFromBeforeASnapshotDoesNotCoverTheEntriesAfterIt) {
  Log log = Make({});
  log.Append(Entries(1, {1, 1, 1}));
  log.BeginPersist();
  log.RecordWrite(1);
  log.Restore({.index = Index(2), .term = Term(2)});
  log.Append(Entries(3, {2}));
  log.Persisted(1);
  EXPECT_EQ(log.persisted(), Index(2));
}

TEST(LogTest, ASnapshotRenewsTheBudgetForApplyingOnce) {
  Log log = Make({1, 1}, 2, 0, {.apply_bytes_max = 2 * kSmallEntryCost});
  log.BeginApply();
  log.Restore({.index = Index(9), .term = Term(2)});
  log.Append(Entries(10, {2, 2, 2}));
  PersistAll(log, 1);
  log.CommitTo(Index(12));
  EXPECT_EQ(log.BeginApply().size(), 2u);
  log.AppliedTo(Index(9));
  EXPECT_TRUE(log.BeginApply().empty());
}

TEST(LogTest, AllUnappliedBatchesShareOneBudget) {
  Log log = Make({1, 1, 1, 1, 1, 1}, 1, 0, {.apply_bytes_max = 3 * kSmallEntryCost});
  EXPECT_EQ(log.BeginApply().size(), 1u);
  log.CommitTo(Index(6));
  EXPECT_EQ(log.BeginApply().size(), 2u);
  log.AppliedTo(Index(1));
  EXPECT_EQ(log.BeginApply().size(), 1u);
}

TEST(LogTest, EntriesThatExactlyFillALimitStayInMemory) {
  constexpr size_t kFour = 4 * kSmallEntryCost;
  EXPECT_EQ(Make({1, 1, 1, 1}, 4, 4, {.tail_bytes_max = kFour}).memory_begin(), Index(1));
  const Log waiting = Make({1, 1, 1, 1}, 4, 0, {.tail_bytes_max = 0, .apply_bytes_max = kFour});
  EXPECT_EQ(waiting.memory_begin(), Index(1));
  EXPECT_FALSE(waiting.NeededForApply(MemberId(1)));
}

TEST(LogTest, UncommittedEntriesStayInMemoryAboveBothLimits) {
  EXPECT_EQ(Make({1, 1, 1}, 1, 0, {.tail_bytes_max = 1, .apply_bytes_max = 1}).memory_begin(),
            Index(2));
}

TEST(LogTest, AFurtherReadWaitsUntilAQuarterOfTheBudgetIsFree) {
  // Returns the size of the next read while one entry of `cost` bytes is being applied.
  const auto next_read = [](size_t budget, size_t cost) -> std::optional<size_t> {
    Log log = Make({1, 1, 1, 1, 1}, 5, 0, {.tail_bytes_max = 0, .apply_bytes_max = budget});
    log.BeginApplyLoaded(Entries(1, {1}, cost - Entry::kOverheadBytes));
    const std::optional<LogRequest> request = log.NeededForApply(MemberId(1));
    return request ? std::optional(request->bytes_max) : std::nullopt;
  };
  EXPECT_EQ(next_read(/*budget=*/100, /*cost=*/75), 25u);
  EXPECT_EQ(next_read(/*budget=*/100, /*cost=*/76), std::nullopt);
  EXPECT_EQ(next_read(/*budget=*/1, /*cost=*/75), std::nullopt);
}

TEST(LogTest, SkippingDoesNotHandOutEntriesAgain) {
  Log log = Make({1, 1, 1}, 3);
  log.BeginApply();
  log.SkipTo(Index(2));
  EXPECT_TRUE(log.BeginApply().empty());
}

TEST(LogTest, AReadFillsItsLimitAndHasAtLeastOneEntry) {
  const Log log = Make({1, 1, 1});
  EXPECT_EQ(log.Read(Index(1), /*bytes_max=*/2).size(), 2u);
  EXPECT_EQ(log.Read(Index(1), /*bytes_max=*/0).size(), 1u);
}

TEST(LogTest, ACompactionFreesTheMemoryOfItsEntries) {
  Log log = Make({1, 1, 1}, 3, 3);
  log.Compact(Index(2));
  EXPECT_EQ(log.memory_begin(), Index(3));
  EXPECT_EQ(log.tail_bytes(), kSmallEntryCost);
}

}  // namespace
}  // namespace mainstay::raft
