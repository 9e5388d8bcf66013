// Tests that the lineages of a shadow, a takeover and a restore form one history on the target, and
// that those of strangers and of copies do not.
#include "backup/restore/eras.h"

#include <algorithm>
#include <chrono>
#include <map>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/restore/choice.h"
#include "backup/restore/links.h"
#include "backup/restore/succession.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;

// The history of a cluster. All clusters have one cluster ID, and no two writes are equal.
struct ModelCluster {
  ModelCluster() { Write(99); }
  int64_t revision() const { return std::ssize(writes); }
  void Write(int64_t count) {
    static uint64_t last = 0;
    for (; count > 0; --count) {
      writes.push_back(++last);
    }
  }
  // Returns the cluster that a restore of `at` creates.
  ModelCluster Restored(int64_t at, int64_t bump = 0) const {
    ModelCluster out = *this;
    out.writes.resize(static_cast<size_t>(at));
    out.writes.resize(static_cast<size_t>(at + bump));
    return out;
  }
  // Returns what the content shows of the `earlier` cluster.
  Comparison After(const ModelCluster& earlier) const {
    auto end = std::ranges::mismatch(earlier.writes, writes).in1;
    const bool is_whole = end == earlier.writes.end();
    while (!is_whole && end != earlier.writes.begin() && end[-1] == 0) {
      --end;
    }
    const int64_t shared = end - earlier.writes.begin();
    return {.shared = shared,
            .is_unique = shared > 1,
            .differs = !is_whole,
            .is_whole = is_whole,
            .is_mostly_shared = true};
  }

  std::vector<uint64_t> writes = {0};  // By revision. 0 stands for a revision without a write.
};

// A backup target on which lineages begin and write as the scheduler makes them.
class ModelTarget {
 public:
  // Adds a lineage that writes for `cluster`, and returns its ID. It has read the catalog `seen`.
  uint64_t Begin(const ModelCluster& cluster, LineageRecord record, const Catalog& seen) {
    const uint64_t id = record.lineage.id = 100 + catalog.size();
    record.lineage.first_revision = cluster.revision();
    const uint64_t parent = record.shadow ? record.lineage.parent : 0;
    const int64_t parent_revision = parent != 0 ? cluster.After(archived_[parent]).shared : 0;
    EXPECT_EQ(LinkerFor(id, cluster, seen).Arrive(parent_revision, &record), Status());
    now += 1min;
    catalog.push_back({.dir = {ClusterId(1), id},
                       .id = id,
                       .record = record,
                       .backups = {{1, 1, now, cluster.revision()}}});
    Write(id, cluster);
    return id;
  }
  uint64_t Begin(const ModelCluster& cluster, const LineageRecord& record) {
    return Begin(cluster, record, catalog);
  }
  // Lets a minute pass, in which `cluster` gets `writes` revisions that `writers` archive.
  void Run(ModelCluster& cluster, int64_t writes, const std::set<uint64_t>& writers) {
    now += 1min;
    cluster.Write(writes);
    for (const uint64_t id : writers) {
      Write(id, cluster);
    }
    for (const uint64_t id : writers) {
      LineageRecord record = *At(id).record;
      EXPECT_EQ(
          LinkerFor(id, cluster, catalog).Review(cluster.revision() - writes, &record).status(),
          Status());
      At(id).record = record;
    }
  }
  void Accept(uint64_t id) { LinkerFor(id, archived_[id], catalog).Accept(&*At(id).record); }

  StoredLineage& At(uint64_t id) { return catalog.at(id - 100); }
  // Returns the lineages that a restore tries for `moment`. There are none if it refuses.
  std::vector<uint64_t> Tried(const Moment& moment = {}) const {
    std::vector<uint64_t> ids;
    if (const StatusOr<LineageChoice> choice = ChooseLineage(catalog, {}, moment); choice.ok()) {
      ids.push_back(choice->lineage->id);
      for (const StoredLineage* other : choice->alternatives) {
        ids.push_back(other->id);
      }
    }
    return ids;
  }
  // Returns the other lineages that `id` reads without --lineage, each with its last revision.
  std::map<uint64_t, int64_t> PastOf(uint64_t id) {
    std::map<uint64_t, int64_t> past;
    for (const Era& era : ErasUpTo(catalog, At(id))) {
      for (const StoredLineage* one : era.lineages) {
        past[one->id] = std::min(one->highest_revision, era.until);
      }
    }
    past.erase(id);
    return past;
  }
  std::string Problem(uint64_t id) {
    return std::string(Message(CheckRestoreFinds(catalog, At(id).dir)));
  }
  std::string Describe() const {
    std::string text;
    for (const StoredLineage& lineage : catalog) {
      text += DescribeLineage(lineage) + "\n";
    }
    return text;
  }

  Catalog catalog;
  WallTime now = 1h;

 private:
  void Write(uint64_t id, const ModelCluster& cluster) {
    At(id).highest_revision = cluster.revision();
    At(id).last_seen = now;
    archived_[id] = cluster;
  }
  Linker LinkerFor(uint64_t id, const ModelCluster& cluster, const Catalog& seen) const {
    const auto compare = [this, &cluster](const StoredLineage& other) {
      return StatusOr<std::optional<Comparison>>(cluster.After(archived_.at(other.id)));
    };
    return {seen, {ClusterId(1), id}, cluster.revision(), /*is_restored=*/true, now, compare};
  }

  std::map<uint64_t, ModelCluster> archived_;
};

LineageRecord ShadowRecord(uint64_t parent = 0) {
  return {.lineage = {.parent = parent}, .shadow = true};
}
LineageRecord MemberRecord(LineageStart start, uint64_t parent = 0) {
  return {.lineage = {.parent = parent, .start = start}};
}

class BackupErasTest : public ::testing::Test {
 protected:
  using Ids = std::vector<uint64_t>;
  using Past = std::map<uint64_t, int64_t>;
  // Adds a lineage that archives `writes` new revisions of `cluster`.
  uint64_t Add(ModelCluster& cluster, const LineageRecord& record, int64_t writes = 10) {
    const uint64_t id = target_.Begin(cluster, record);
    target_.Run(cluster, writes, {id});
    return id;
  }

  ModelTarget target_;
  ModelCluster cluster_;
};

TEST_F(BackupErasTest, ATakeoverContinuesTheShadowWhoseContentItHas) {
  const uint64_t shadow = Add(cluster_, ShadowRecord());
  const WallTime then = target_.now;
  const uint64_t members = Add(cluster_, MemberRecord(LineageStart::kInherited));
  EXPECT_EQ(target_.Tried(), Ids{members});
  EXPECT_EQ(target_.Tried({.time = then}), Ids{shadow});
  EXPECT_EQ(target_.Tried({.revision = 105}), Ids{shadow});
  EXPECT_EQ(target_.Problem(members), "");
}

TEST_F(BackupErasTest, MembersArePreferredToTheirShadowUnlessItHasMoreOrOutlivesThem) {
  const uint64_t shadow = target_.Begin(cluster_, ShadowRecord());
  const uint64_t members = target_.Begin(cluster_, MemberRecord(LineageStart::kInherited));
  target_.Run(cluster_, 10, {shadow, members});
  EXPECT_EQ(target_.Tried(), Ids{members});
  EXPECT_EQ(target_.Tried({.time = target_.now}), (Ids{members, shadow}));
  ++target_.At(shadow).highest_revision;
  EXPECT_EQ(target_.Tried(), Ids{shadow});
  target_.Run(cluster_, 0, {shadow});
  target_.Run(cluster_, 0, {shadow});
  EXPECT_EQ(target_.Tried(), Ids{shadow});
}

TEST_F(BackupErasTest, ANewerLineageWithoutABackupIsNotPassedOver) {
  const uint64_t shadow = target_.Begin(cluster_, ShadowRecord());
  const uint64_t members = target_.Begin(cluster_, MemberRecord(LineageStart::kInherited));
  target_.At(members).backups.clear();
  EXPECT_EQ(target_.Tried(), Ids{shadow}) << "nothing would be lost";
  target_.Run(cluster_, 1, {members});
  EXPECT_EQ(target_.Tried(), Ids{});
  EXPECT_THAT(target_.Problem(shadow), HasSubstr("has no backup yet"));
}

TEST_F(BackupErasTest, AStrangerWithTheSameClusterIdStaysApartUntilItIsAccepted) {
  for (const LineageRecord& second :
       {ShadowRecord(), MemberRecord(LineageStart::kInherited),
        MemberRecord(LineageStart::kBootstrapped), MemberRecord(LineageStart::kRestored)}) {
    for (const int64_t revision : {1, 100, 500}) {
      target_ = {};
      const uint64_t lost = Add(cluster_, ShadowRecord());
      ModelCluster other = cluster_.Restored(1);
      other.Write(revision - 1);
      const uint64_t stranger = Add(other, second);
      EXPECT_EQ(target_.Tried(), Ids{}) << target_.Describe();
      EXPECT_THAT(target_.Problem(stranger), HasSubstr("needs --lineage " + LineageName(stranger)));
      EXPECT_TRUE(ReplacedBy(target_.catalog, target_.At(stranger)).empty());

      target_.Accept(stranger);
      EXPECT_EQ(target_.Tried(), Ids{stranger});
      EXPECT_EQ(target_.PastOf(stranger), Past{});
      EXPECT_EQ(ReplacedBy(target_.catalog, target_.At(stranger)).at(0).since, target_.now);
      target_.Run(cluster_, 0, {lost});
      EXPECT_EQ(target_.Tried(), Ids{}) << "the other cluster has come back";
    }
  }
}

TEST_F(BackupErasTest, AcceptingAHistoryGivesUpNeitherItselfNorItsShadow) {
  ModelCluster other;
  const uint64_t stranger = Add(other, ShadowRecord());
  const uint64_t members = Add(cluster_, MemberRecord(LineageStart::kInherited));
  target_.Begin(cluster_, ShadowRecord());
  target_.Accept(members);
  Ids given_up;
  for (const Link& link : target_.At(members).record->links) {
    if (link.seen != WallTime(0)) {
      given_up.push_back(link.id);
    }
  }
  EXPECT_EQ(given_up, Ids{stranger});
}

TEST_F(BackupErasTest, ARehearsalCopyIsNoAncestorOfALaterRestore) {
  const uint64_t production = Add(cluster_, MemberRecord(LineageStart::kBootstrapped));
  ModelCluster copy = cluster_.Restored(110, 1000);
  const uint64_t rehearsal = Add(copy, MemberRecord(LineageStart::kRestored, production));
  const WallTime then = target_.now;
  target_.Run(cluster_, 10, {production});
  EXPECT_EQ(target_.Tried(), Ids{});
  EXPECT_EQ(target_.PastOf(rehearsal), (Past{{production, 110}})) << "its parent has gone on";

  ModelCluster restored = cluster_.Restored(115, 2000);
  const uint64_t later = Add(restored, MemberRecord(LineageStart::kRestored, production));
  EXPECT_EQ(target_.Tried(), Ids{later});
  EXPECT_EQ(target_.Tried({.time = then}), Ids{production});
  EXPECT_EQ(target_.PastOf(later), (Past{{production, 120}})) << "a bad restore can be undone";
}

TEST_F(BackupErasTest, AStrangerThatHasRepeatedTheFirstWritesIsNoPartOfThePast) {
  const uint64_t production = Add(cluster_, MemberRecord(LineageStart::kBootstrapped));
  ModelCluster scripted = cluster_.Restored(5);
  Add(scripted, MemberRecord(LineageStart::kInherited), 0);
  ModelCluster restored = cluster_.Restored(110, 1000);
  const uint64_t later = Add(restored, MemberRecord(LineageStart::kRestored, production));
  EXPECT_EQ(target_.PastOf(later), (Past{{production, 110}}));
}

TEST_F(BackupErasTest, ContentAloneProvesAPastOnlyUpToTheFork) {
  const uint64_t first = Add(cluster_, ShadowRecord());
  ModelCluster restored = cluster_.Restored(105);
  restored.Write(3);
  const uint64_t second = Add(restored, ShadowRecord());
  EXPECT_EQ(target_.Tried(), Ids{second});
  EXPECT_EQ(target_.PastOf(second), (Past{{first, 105}}));
  EXPECT_EQ(CheckIsShared(target_.At(first), 105, {.revision = 105}, 105), Status());
  EXPECT_THAT(Message(CheckIsShared(target_.At(first), 105, {.time = 1h}, 105)),
              HasSubstr("add --lineage " + LineageName(first)));
}

TEST_F(BackupErasTest, ARevisionAfterTheForkNeverSelectsTheAbandonedHistory) {
  const uint64_t first = Add(cluster_, ShadowRecord());
  ModelCluster restored = cluster_.Restored(102);
  restored.Write(6);  // The shadow loads its new copy only then.
  const uint64_t second = Add(restored, ShadowRecord(first));
  EXPECT_EQ(target_.Tried({.revision = 102}), Ids{first});
  EXPECT_EQ(target_.Tried({.revision = 105}), Ids{});
  EXPECT_EQ(target_.PastOf(second), (Past{{first, 110}})) << "its times remain";
}

TEST_F(BackupErasTest, ACopyThatOutlivesItsOriginalDoesNotDisplaceIt) {
  const uint64_t production = Add(cluster_, ShadowRecord());
  ModelCluster copy = cluster_;
  const uint64_t rehearsal = Add(copy, ShadowRecord());
  target_.Run(copy, 1, {rehearsal});
  target_.Run(cluster_, 0, {production});
  target_.Run(copy, 1, {rehearsal});
  EXPECT_EQ(target_.Tried(), Ids{});
  EXPECT_TRUE(ReplacedBy(target_.catalog, target_.At(rehearsal)).empty());
}

TEST_F(BackupErasTest, AnOldClusterThatKeepsRunningIsNoticedThroughItsShadow) {
  const uint64_t shadow = target_.Begin(cluster_, ShadowRecord());
  const uint64_t members = target_.Begin(cluster_, MemberRecord(LineageStart::kInherited));
  const uint64_t later =
      target_.Begin(cluster_.Restored(100, 1000), MemberRecord(LineageStart::kRestored, members));
  EXPECT_EQ(target_.Tried(), Ids{later});
  target_.Run(cluster_, 1, {shadow});
  EXPECT_EQ(target_.Tried(), Ids{});
  EXPECT_THAT(target_.Problem(later), HasSubstr("may have been in use after"));
}

TEST_F(BackupErasTest, TwoTakeoversOfCopiesOfOneEtcdShareOnlyTheirShadow) {
  const uint64_t shadow = Add(cluster_, ShadowRecord());
  ModelCluster copy = cluster_;
  const uint64_t first = Add(copy, MemberRecord(LineageStart::kInherited));
  const uint64_t second = Add(cluster_, MemberRecord(LineageStart::kInherited));
  EXPECT_EQ(target_.PastOf(second), (Past{{shadow, 110}}));
  target_.Run(copy, 1, {first});
  EXPECT_THAT(target_.Problem(second), HasSubstr("may have been in use after"));
}

TEST_F(BackupErasTest, OfTheRecordsOfTheLastReleaseOnlyThoseOfARestoreCount) {
  const uint64_t first = Add(cluster_, ShadowRecord());
  ModelCluster empty = cluster_.Restored(1);
  const uint64_t second = Add(empty, ShadowRecord());
  LineageRecord& record = *target_.At(second).record;
  record = {.lineage = {second, first}, .parent_seen = target_.At(first).last_seen, .shadow = true};
  EXPECT_EQ(target_.Tried(), Ids{});
  record.lineage.start = LineageStart::kRestored;
  EXPECT_EQ(target_.Tried(), Ids{second});
}

TEST_F(BackupErasTest, TheLossOfADirectoryInTheMiddleBreaksNoChain) {
  uint64_t last = Add(cluster_, MemberRecord(LineageStart::kBootstrapped));
  for (int restores = 0; restores < 2; ++restores) {
    cluster_ = cluster_.Restored(cluster_.revision() - 1, 1000);
    last = Add(cluster_, MemberRecord(LineageStart::kRestored, last));
  }
  target_.catalog.erase(target_.catalog.begin() + 1);
  EXPECT_EQ(target_.Tried(), Ids{last});
}

// Takes random steps of the journey with one cluster, and knows what each lineage has archived.
class RandomJourney {
 public:
  explicit RandomJourney(uint32_t seed) : random_(seed) { arriving_ = {ShadowRecord()}; }

  void Step() {
    switch (Below(7)) {
      case 0:
        arriving_.push_back(ShadowRecord());
        break;
      case 1:
        StopShadow();
        break;
      case 2:
        RestartShadow();
        break;
      case 3:
        TakeOverOrGoBack();
        break;
      case 4:
        Restore();
        break;
      case 5:  // A new shadow and a takeover at once.
        arriving_.push_back(ShadowRecord());
        TakeOverOrGoBack();
        break;
      default:
        break;
    }
    Arrive();
    for (int minute = 0; minute < 2; ++minute) {
      target_.Run(cluster_, Below(3) * Below(20), writers_);
      if (!writers_.empty()) {
        archived_[target_.now] = writers_;
      }
    }
  }

  // Checks the promises that hold while something writes backups.
  void Check() {
    for (const uint64_t writer : writers_) {
      ASSERT_EQ(target_.Problem(writer), "") << target_.Describe();
      const uint64_t latest = target_.Tried().at(0);
      ASSERT_EQ(restores_at_[latest], restores_) << target_.Describe();
      ASSERT_EQ(target_.At(latest).highest_revision, cluster_.revision()) << target_.Describe();
      for (const auto& [id, last] : target_.PastOf(writer)) {
        const bool is_whole = last == target_.At(id).highest_revision;
        ASSERT_TRUE(is_whole || restores_at_[id] < restores_) << id << target_.Describe();
      }
    }
    if (writers_.empty()) {
      return;
    }
    for (const auto& [time, writers] : archived_) {
      // Only a record of the restore makes an abandoned time part of the past.
      if (time < unrecorded_restore_) {
        continue;
      }
      const std::vector<uint64_t> tried = target_.Tried({.time = time});
      ASSERT_THAT(tried, ::testing::IsSupersetOf(writers)) << TimeText(time) << target_.Describe();
    }
  }

 private:
  int64_t Below(int64_t limit) {
    return static_cast<int64_t>(random_() % static_cast<uint64_t>(limit));
  }

  // Lets the new lineages reach the target in a random order, or without seeing each other.
  void Arrive() {
    std::ranges::shuffle(arriving_, random_);
    const Catalog before = target_.catalog;
    const bool at_once = Below(3) == 0;
    for (const LineageRecord& record : std::exchange(arriving_, {})) {
      const uint64_t id = target_.Begin(cluster_, record, at_once ? before : target_.catalog);
      writers_.insert(id);
      restores_at_[id] = restores_;
      members_ = record.shadow ? members_ : id;
    }
  }

  void StopShadow() {
    const auto shadow = std::ranges::find_if(writers_, [&](uint64_t id) { return id != members_; });
    if (shadow != writers_.end()) {
      stopped_.push_back(*shadow);
      writers_.erase(shadow);
    }
  }

  void RestartShadow() {
    if (stopped_.empty()) {
      return;
    }
    std::ranges::shuffle(stopped_, random_);
    if (restores_at_[stopped_.back()] == restores_) {
      writers_.insert(stopped_.back());
    } else {
      arriving_.push_back(ShadowRecord(stopped_.back()));
    }
    stopped_.pop_back();
  }

  void TakeOverOrGoBack() {
    if (members_ == 0) {
      arriving_.push_back(MemberRecord(LineageStart::kInherited));
    }
    writers_.erase(std::exchange(members_, 0));
  }

  void Restore() {
    if (target_.catalog.empty()) {
      return;
    }
    ++restores_;
    cluster_ =
        cluster_.Restored(std::max<int64_t>(cluster_.revision() - Below(50), 2), Below(2) * 1000);
    cluster_.Write(1);
    unrecorded_restore_ = writers_.empty() ? target_.now + 1ms : unrecorded_restore_;
    for (const uint64_t id : std::exchange(writers_, {})) {
      arriving_.push_back(id == members_ ? MemberRecord(LineageStart::kRestored, id)
                                         : ShadowRecord(id));
    }
  }

  std::mt19937 random_;
  ModelTarget target_;
  ModelCluster cluster_;
  int64_t restores_ = 0;
  WallTime unrecorded_restore_{0};
  std::vector<LineageRecord> arriving_;
  std::set<uint64_t> writers_;
  uint64_t members_ = 0;  // The lineage of Mainstay's members, or 0 while etcd runs.
  std::vector<uint64_t> stopped_;
  std::map<uint64_t, int64_t> restores_at_;          // By lineage: the restores before it began.
  std::map<WallTime, std::set<uint64_t>> archived_;  // The lineages that have each time.
};

TEST(BackupJourneyTest, EveryArchivedTimeAndTheNewestStateAreFoundAfterEachStep) {
  for (uint32_t seed = 0; seed < 70; ++seed) {
    RandomJourney journey(seed);
    for (int step = 0; step < 12; ++step) {
      journey.Step();
      ASSERT_NO_FATAL_FAILURE(journey.Check()) << "seed " << seed << ", step " << step;
    }
  }
}

}  // namespace
}  // namespace mainstay::backup
