// Tests the choice of the lineage to restore.
#include <chrono>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/restore/choice.h"
#include "tests/unit/backup/archive_fixture.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;

// Returns a description of one lineage of cluster 1. This one covers the revisions `first` to
// `highest`, began at hour `id` and lasted 30 minutes. `parent` is the lineage from which it was
// restored, or null.
StoredLineage Stored(uint64_t id, const StoredLineage* parent, int64_t first, int64_t highest) {
  const WallTime began = std::chrono::hours(id);
  const Lineage lineage{id, parent != nullptr ? parent->id : 0,
                        parent != nullptr ? LineageStart::kRestored : LineageStart::kBootstrapped,
                        first};
  return {.dir = {ClusterId(1), id},
          .id = id,
          .record = LineageRecord{lineage, "m", parent != nullptr ? parent->last_seen : 0h},
          .backups = {{1, 5, began, first}},
          .highest_revision = highest,
          .last_seen = began + 30min};
}

// Returns the ID of the lineage that ChooseLineage() selects, or 0 if ChooseLineage() fails.
uint64_t Chosen(const Catalog& catalog, const Moment& moment, const LineageFilter& filter = {}) {
  const StatusOr<LineageChoice> choice = ChooseLineage(catalog, filter, moment);
  return choice.ok() ? choice->lineage->id : 0;
}

TEST(BackupCatalogTest, FollowsTheLineageToTheLineageThatContainsTheRestorePoint) {
  const StoredLineage first = Stored(1, nullptr, 1, 50), second = Stored(2, &first, 1020, 1090);
  const Catalog catalog = {second, Stored(3, &second, 1080, 1200), first};
  EXPECT_EQ(Chosen(catalog, {}), 3u);
  EXPECT_EQ(Chosen(catalog, {.time = 1h + 10min}), 1u);
  EXPECT_EQ(Chosen(catalog, {.time = 2h + 40min}), 2u);
  EXPECT_EQ(Chosen(catalog, {.revision = 50}), 1u);
  EXPECT_EQ(Chosen(catalog, {.revision = 1020}), 2u);
  // Revision 1085 is ambiguous: the cluster reached it both before its second restore (lineage 2)
  // and after it (lineage 3). ChooseLineage() must fail unless a filter selects one of the two.
  EXPECT_EQ(Chosen(catalog, {.revision = 1085}), 0u);
  EXPECT_EQ(Chosen(catalog, {.revision = 1085}, {.lineage = 2}), 2u);
  EXPECT_EQ(Chosen(catalog, {.backup = first.backups[0]}), 1u);
  EXPECT_EQ(Chosen(catalog, {}, {.lineage = 9}), 0u);
}

TEST(BackupCatalogTest, AnEarlierEraIsNoRivalForARevisionBeforeItBegan) {
  const StoredLineage first = Stored(1, nullptr, 1080, 1090);
  Catalog catalog = {first, Stored(2, &first, 1020, 1100)};
  EXPECT_EQ(Chosen(catalog, {.revision = 1050}), 2u);
  EXPECT_EQ(Chosen(catalog, {.revision = 1085}), 0u);
  // Now it has had the revision, and only its backups of that time have expired.
  catalog[0].record->lineage.first_revision = 1;
  EXPECT_EQ(Chosen(catalog, {.revision = 1050}), 0u);
}

TEST(BackupCatalogTest, WithoutAProvenLineageTheOperatorChooses) {
  const StoredLineage parent = Stored(1, nullptr, 1, 50), child = Stored(2, &parent, 50, 60);
  StoredLineage still_running = parent, without_backup = child;
  still_running.last_seen += 1ms;
  without_backup.backups.clear();
  for (const Catalog& catalog :
       {Catalog{parent, Stored(2, nullptr, 1, 99)}, Catalog{still_running, child},
        Catalog{parent, child, Stored(3, &parent, 40, 45)}, Catalog{parent, without_backup}}) {
    EXPECT_THAT(Message(ChooseLineage(catalog, {}, {.confirmed = true}).status()),
                ::testing::AllOf(HasSubstr("0000000000000002 in"), HasSubstr("--lineage ID")));
    EXPECT_EQ(Chosen(catalog, {}, {.lineage = 1}), 1u);
  }
}

TEST(BackupCatalogTest, RevisionBumpExceedsEveryPossiblyRelatedLineage) {
  const StoredLineage own = Stored(1, nullptr, 1, 50);
  Catalog catalog = {own, Stored(2, &own, 1020, 1090), Stored(3, nullptr, 1, 7000)};
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 7000);
  catalog[2].dir.cluster = ClusterId(2);
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 1090);
  // Mark the other cluster as restored from an unknown snapshot file. It might now be a copy of our
  // cluster, so our clients may have seen its revisions. HighestRelatedRevision() must therefore
  // count those revisions again.
  catalog[2].record->lineage.start = LineageStart::kRestored;
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 7000);
  catalog[2].error = Unavailable("EIO");
  EXPECT_FALSE(HighestRelatedRevision(catalog, catalog[0]).ok());
  catalog[2].highest_revision = 0;
  catalog[0].record->links = {{.id = 3, .seen = 1h, .revision = 6000}};
  EXPECT_EQ(*HighestRelatedRevision(catalog, catalog[0]), 6000) << "as its successor has recorded";
  EXPECT_EQ(BumpAbove(20, 20, 1000), 1000u);
  EXPECT_EQ(BumpAbove(20, 520, 1000), 1000u);
  EXPECT_EQ(BumpAbove(20, 521, 1000), 2000u);
  EXPECT_EQ(BumpAbove(20, 21, 1), 2u);
}

TEST_F(BackupArchiveTest, TheHighestRevisionOfALineageMayBeInAnEarlierTimeline) {
  AddBackup({1, 1, 1h, 900});
  AddBackup({2, 1, 2h, 5});
  EXPECT_EQ(ReadLineage(archive_).value().highest_revision, 900);
}

}  // namespace
}  // namespace mainstay::backup
